//! JSON Patch (RFC 6902) for modelled objects. Patches apply atomically, and a `test` for `null`
//! passes if the key is absent.

use serde_json::Value;
use sluice::controller::transport::PatchOperation;

/// Applies a patch. The error names the operation that failed.
pub(super) fn apply(object: &mut Value, operations: &[PatchOperation]) -> Result<(), String> {
    for operation in operations {
        match operation {
            PatchOperation::Test { path, value } => {
                let found = object.pointer(path).unwrap_or(&Value::Null);
                if found != value {
                    return Err(format!("test {path}: {found} is not {value}"));
                }
            }
            PatchOperation::Add { path, value } => {
                let (parent, key) = split(path);
                match object.pointer_mut(parent) {
                    Some(Value::Object(fields)) => {
                        fields.insert(key, value.clone());
                    }
                    Some(Value::Array(items)) if key == "-" => items.push(value.clone()),
                    _ => return Err(format!("add {path}: there is nothing to add to")),
                }
            }
            PatchOperation::Remove { path } => {
                let (parent, key) = split(path);
                let fields = object.pointer_mut(parent).and_then(Value::as_object_mut);
                if fields.and_then(|it| it.remove(&key)).is_none() {
                    return Err(format!("remove {path}: absent"));
                }
            }
        }
    }
    Ok(())
}

/// The path of the parent of a value, and the value's key there, without the escapes of JSON pointers (RFC 6901).
fn split(path: &str) -> (&str, String) {
    let (parent, key) = path.rsplit_once('/').unwrap_or_default();
    (parent, key.replace("~1", "/").replace("~0", "~"))
}
