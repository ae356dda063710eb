//! Reads labels and annotations, and builds the JSON patch operations that change them.

use serde_json::{Value, json};

use crate::controller::translate::{add, metadata_path, remove};
use crate::controller::transport::PatchOperation;

/// Returns the value of a label or annotation.
pub(super) fn metadata_value<'a>(object: &'a Value, map: &str, key: &str) -> Option<&'a str> {
    object.get("metadata")?.get(map)?.get(key)?.as_str()
}

/// Returns an operation that sets a label or annotation, creating the map if necessary.
pub(super) fn set(object: &Value, map: &str, key: &str, value: &str) -> PatchOperation {
    let all = format!("/metadata/{map}");
    if object.pointer(&all).is_some_and(Value::is_object) {
        add(&metadata_path(map, key), value.into())
    } else {
        add(&all, json!({key: value}))
    }
}

/// Returns operations that remove the annotations listed in `record`, where present.
pub(super) fn remove_annotations(object: &Value, record: &[&str]) -> Vec<PatchOperation> {
    let mut patch = Vec::new();
    for key in record {
        if metadata_value(object, "annotations", key).is_some() {
            patch.push(remove(&metadata_path("annotations", key)));
        }
    }
    patch
}
