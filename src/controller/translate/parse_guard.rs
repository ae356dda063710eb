//! Parses each object in a list or watch independently, so that one malformed object cannot break
//! the whole watch.
//!
//! Only the fields in use are deserialized, directly from the JSON text; `managedFields` alone is
//! often half of an object. Tested against real API server output in `tests/it`.

use std::borrow::Cow;
use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference, Time};
use kube::api::ApiResource;
use kube::core::{DynamicResourceScope, Resource};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// The subset of an object that the controller deserializes.
pub(crate) trait Wire: DeserializeOwned {
    /// The kind's name, for messages.
    const KIND_NAME: &'static str;

    fn metadata(&self) -> &MetaWire;
}

/// The subset of an object's metadata that the controller deserializes.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct MetaWire {
    pub(crate) name: String,
    pub(crate) namespace: String,
    pub(crate) uid: String,
    pub(super) resource_version: String,
    pub(super) creation_timestamp: Option<Time>,
    /// Parsed only on demand, because a huge grace period can exceed the range of a timestamp.
    pub(crate) deletion_timestamp: Option<String>,
    pub(super) deletion_grace_period_seconds: Option<i64>,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) annotations: BTreeMap<String, String>,
    pub(crate) finalizers: Vec<String>,
    pub(super) generation: i64,
    pub(crate) owner_references: Vec<OwnerReference>,
}

/// An object of which only the metadata is deserialized.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct MetaOnly {
    pub(crate) metadata: MetaWire,
}

impl Wire for MetaOnly {
    const KIND_NAME: &'static str = "object";

    fn metadata(&self) -> &MetaWire {
        &self.metadata
    }
}

/// An object from a list or watch, which may have failed to parse.
#[derive(Clone, Debug)]
pub(crate) struct ParseGuard<T> {
    /// The metadata that a watcher needs to continue: name, namespace and version.
    meta: ObjectMeta,
    /// The object, or the parse error.
    read: Result<T, String>,
}

impl<T: Wire> ParseGuard<T> {
    /// Returns the object if it was parsed successfully.
    pub(in crate::controller) fn peek(&self) -> Option<&T> {
        self.read.as_ref().ok()
    }

    /// Returns the object, or an error message that names it.
    pub(crate) fn read(self) -> Result<T, String> {
        let text = |part: Option<String>| part.unwrap_or_default();
        let namespace = text(self.meta.namespace);
        let name = text(self.meta.name);
        self.read.map_err(|why| {
            let kind = T::KIND_NAME;
            format!("skipping invalid {kind} {namespace}/{name}: {why}")
        })
    }
}

impl<'de, T: Wire> Deserialize<'de> for ParseGuard<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = Box::<RawValue>::deserialize(deserializer)?;
        let (meta, read) = match serde_json::from_str::<T>(text.get()) {
            Ok(object) => (watcher_metadata(object.metadata()), Ok(object)),
            Err(error) => {
                let MetaOnly { metadata } =
                    serde_json::from_str(text.get()).map_err(serde::de::Error::custom)?;
                (watcher_metadata(&metadata), Err(error.to_string()))
            }
        };
        Ok(Self { meta, read })
    }
}

fn watcher_metadata(meta: &MetaWire) -> ObjectMeta {
    let text = |part: &String| (!part.is_empty()).then(|| part.clone());
    ObjectMeta {
        name: text(&meta.name),
        namespace: text(&meta.namespace),
        resource_version: text(&meta.resource_version),
        ..ObjectMeta::default()
    }
}

impl<T> Resource for ParseGuard<T> {
    type DynamicType = ApiResource;
    type Scope = DynamicResourceScope;

    fn kind(resource: &ApiResource) -> Cow<'_, str> {
        resource.kind.as_str().into()
    }

    fn group(resource: &ApiResource) -> Cow<'_, str> {
        resource.group.as_str().into()
    }

    fn version(resource: &ApiResource) -> Cow<'_, str> {
        resource.version.as_str().into()
    }

    fn api_version(resource: &ApiResource) -> Cow<'_, str> {
        resource.api_version.as_str().into()
    }

    fn plural(resource: &ApiResource) -> Cow<'_, str> {
        resource.plural.as_str().into()
    }

    fn meta(&self) -> &ObjectMeta {
        &self.meta
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.meta
    }
}

#[cfg(test)]
mod tests {
    use kube::api::{ObjectList, WatchEvent};
    use serde_json::{Value, json};

    use super::super::PodWire;
    use super::*;

    fn manifest(name: &str, spec: &Value) -> Value {
        let meta = json!({
            "name": name, "namespace": "ns", "uid": "u", "resourceVersion": "7",
            "managedFields": [{"manager": "m", "fieldsV1": {"f:metadata": {}}}],
        });
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": meta, "spec": spec})
    }

    #[test]
    fn unparsable_pod_is_reported_and_skipped() {
        let list = json!({
            "apiVersion": "v1", "kind": "PodList", "metadata": {"resourceVersion": "9"},
            "items": [manifest("good", &json!({})), manifest("bad", &json!(7))],
        });
        let list: ObjectList<ParseGuard<PodWire>> =
            serde_json::from_str(&list.to_string()).unwrap();
        assert!(list.items[0].clone().read().is_ok());
        let error = list.items[1].clone().read().unwrap_err();
        assert!(error.contains("skipping invalid pod ns/bad"), "{error}");
    }

    #[test]
    fn watch_event_retains_resource_version() {
        let event = json!({"type": "MODIFIED", "object": manifest("p", &json!({"nodeName": "n"}))});
        // Use the API server's field order, with `type` first.
        let text = format!(r#"{{"type":"MODIFIED","object":{}}}"#, event["object"]);
        let WatchEvent::Modified(pod) =
            serde_json::from_str::<WatchEvent<ParseGuard<PodWire>>>(&text).unwrap()
        else {
            panic!("unexpected event type")
        };
        assert_eq!(pod.meta().resource_version.as_deref(), Some("7"));
        let read = pod.read().unwrap();
        assert_eq!(read.spec.node_name.as_deref(), Some("n"));
        assert_eq!(read.metadata.uid, "u");
    }
}
