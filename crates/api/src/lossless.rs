//! A wrapper that retains the fields that a resource type cannot represent.

use std::borrow::Cow;
use std::ops::{Deref, DerefMut};

use kube::Resource;
use kube::core::ObjectMeta;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};
use serde_json::Value;

/// A resource that can be read, modified and replaced without losing fields.
///
/// A newer version of Sluice can have fields that [`ConcurrencyLimit`](crate::ConcurrencyLimit),
/// [`Lock`](crate::Lock) and [`SlotClaim`](crate::SlotClaim) lack. Use
/// `Api<Lossless<ConcurrencyLimit>>`, which serializes the object as it was read, with your changes.
/// A list that you change is replaced as a whole.
///
/// ```
/// use sluice_api::{ConcurrencyLimit, Lossless};
///
/// let json = r#"{"metadata": {"name": "db"}, "spec": {"slots": 2, "newerField": 60}}"#;
/// let mut limit: Lossless<ConcurrencyLimit> = serde_json::from_str(json)?;
/// limit.spec.slots = 3;
/// let spec = &serde_json::to_value(&limit)?["spec"];
/// assert!(spec["slots"] == 3 && spec["newerField"] == 60);
/// # Ok::<(), serde_json::Error>(())
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct Lossless<K> {
    object: K,
    /// The JSON that was read.
    original: Value,
    /// The part of it that `K` represents, from which changes are detected.
    baseline: Value,
}

/// Applies the difference between `before` and `after` to `target`.
fn apply_changes(target: &mut Value, before: &Value, after: Value) {
    match (target, before, after) {
        (Value::Object(target), Value::Object(before), Value::Object(after)) => {
            target.retain(|key, _| after.contains_key(key) || !before.contains_key(key));
            for (key, after) in after {
                let before = before.get(&key).unwrap_or(&Value::Null);
                if *before != after {
                    apply_changes(target.entry(key).or_insert(Value::Null), before, after);
                }
            }
        }
        (target, _, after) => *target = after,
    }
}

impl<K: Serialize> Serialize for Lossless<K> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let current = serde_json::to_value(&self.object).map_err(ser::Error::custom)?;
        let mut json = self.original.clone();
        apply_changes(&mut json, &self.baseline, current);
        json.serialize(serializer)
    }
}

impl<'de, K: Serialize + de::DeserializeOwned> Deserialize<'de> for Lossless<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let original = Value::deserialize(deserializer)?;
        let object = K::deserialize(&original).map_err(de::Error::custom)?;
        let baseline = serde_json::to_value(&object).map_err(de::Error::custom)?;
        Ok(Self {
            object,
            original,
            baseline,
        })
    }
}

impl<K> Deref for Lossless<K> {
    type Target = K;

    fn deref(&self) -> &K {
        &self.object
    }
}

impl<K> DerefMut for Lossless<K> {
    fn deref_mut(&mut self) -> &mut K {
        &mut self.object
    }
}

impl<K: Resource> Resource for Lossless<K> {
    type DynamicType = K::DynamicType;
    type Scope = K::Scope;

    fn kind(dynamic: &K::DynamicType) -> Cow<'_, str> {
        K::kind(dynamic)
    }

    fn group(dynamic: &K::DynamicType) -> Cow<'_, str> {
        K::group(dynamic)
    }

    fn version(dynamic: &K::DynamicType) -> Cow<'_, str> {
        K::version(dynamic)
    }

    fn plural(dynamic: &K::DynamicType) -> Cow<'_, str> {
        K::plural(dynamic)
    }

    fn meta(&self) -> &ObjectMeta {
        self.object.meta()
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        self.object.meta_mut()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{ConcurrencyLimit, Lock, SlotClaim, all_crds};

    /// Returns a value in which every field of a schema is set. Enums have their newest variant.
    fn example(schema: &Value) -> Value {
        if let Some(variants) = schema["enum"].as_array() {
            return variants.iter().rfind(|it| !it.is_null()).unwrap().clone();
        }
        match (schema["type"].as_str(), schema["properties"].as_object()) {
            (_, Some(fields)) => fields
                .iter()
                .map(|(name, it)| (name, example(it)))
                .collect(),
            (Some("object"), _) => json!({"key": example(&schema["additionalProperties"])}),
            (Some("array"), _) => json!([example(&schema["items"])]),
            (Some("integer"), _) => json!(7),
            (Some("boolean"), _) => json!(true),
            _ => json!("2026-01-02T03:04:05Z"),
        }
    }

    fn assert_round_trip<K>(edit: fn(&mut K))
    where
        K: Resource<DynamicType = ()> + Serialize + de::DeserializeOwned,
    {
        let crd = json!(
            all_crds()
                .iter()
                .find(|it| it.spec.names.kind == Lossless::<K>::kind(&()))
        );
        let mut json = example(&crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]);
        json["metadata"] = json!({"name": "db"});
        json["spec"]["newerField"] = json!(60);
        let mut object: Lossless<K> = serde_json::from_value(json.clone()).unwrap();
        assert_eq!(json!(object), json);
        edit(&mut object);
        object.meta_mut().name = Some("gpu".to_owned());
        json["metadata"]["name"] = json!("gpu");
        json["spec"]
            .as_object_mut()
            .unwrap()
            .remove("leaseDurationSeconds")
            .unwrap();
        assert_eq!(json!(object), json);
    }

    #[test]
    fn every_known_and_unknown_field_survives_an_edit() {
        assert_round_trip::<ConcurrencyLimit>(|it| it.spec.lease_duration_seconds = None);
        assert_round_trip::<Lock>(|it| it.spec.lease_duration_seconds = None);
        assert_round_trip::<SlotClaim>(|it| it.spec.lease_duration_seconds = None);
    }
}
