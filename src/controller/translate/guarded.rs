//! Parses each object of a list or a watch by itself, so that one broken object does not stop the watch of all others.
//!
//! Only the few fields that are used are parsed, directly from the text. Managed fields alone are half of many objects.
//! Decides nothing. Tested below and by what the API server really sends (`tests/it`).

use std::borrow::Cow;
use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference, Time};
use kube::api::ApiResource;
use kube::core::{DynamicResourceScope, Resource};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// The parts of an object that are read.
pub(crate) trait Wire: DeserializeOwned {
    /// The name of the kind in messages.
    const WORD: &'static str;

    fn metadata(&self) -> &MetaWire;
}

/// The parts of an object's metadata that are read.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct MetaWire {
    pub(super) name: String,
    pub(super) namespace: String,
    pub(super) uid: String,
    pub(super) resource_version: String,
    pub(super) creation_timestamp: Option<Time>,
    pub(super) deletion_timestamp: Option<IgnoredAny>,
    pub(super) deletion_grace_period_seconds: Option<i64>,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) annotations: BTreeMap<String, String>,
    pub(super) finalizers: Vec<String>,
    pub(super) generation: i64,
    pub(crate) owner_references: Vec<OwnerReference>,
}

/// An object of a list or a watch.
#[derive(Clone, Debug)]
pub(crate) struct Guarded<T> {
    /// As much as a watcher needs to go on: name, namespace and version.
    meta: ObjectMeta,
    /// The object, or why it cannot be parsed.
    read: Result<T, String>,
}

impl<T: Wire> Guarded<T> {
    /// The object, if it could be parsed.
    pub(in crate::controller) fn peek(&self) -> Option<&T> {
        self.read.as_ref().ok()
    }

    /// The object, or a sentence that names it and says why it cannot be understood.
    pub(crate) fn read(self) -> Result<T, String> {
        let text = |part: Option<String>| part.unwrap_or_default();
        let (namespace, name) = (text(self.meta.namespace), text(self.meta.name));
        self.read.map_err(|why| {
            let word = T::WORD;
            format!("{word} {namespace}/{name} cannot be understood and is left out: {why}")
        })
    }
}

impl<'de, T: Wire> Deserialize<'de> for Guarded<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct MetaOnly {
            metadata: MetaWire,
        }
        let text = Box::<RawValue>::deserialize(deserializer)?;
        let (meta, read) = match serde_json::from_str::<T>(text.get()) {
            Ok(object) => (short(object.metadata()), Ok(object)),
            Err(error) => {
                let MetaOnly { metadata } =
                    serde_json::from_str(text.get()).map_err(serde::de::Error::custom)?;
                (short(&metadata), Err(error.to_string()))
            }
        };
        Ok(Self { meta, read })
    }
}

fn short(meta: &MetaWire) -> ObjectMeta {
    let text = |part: &String| (!part.is_empty()).then(|| part.clone());
    ObjectMeta {
        name: text(&meta.name),
        namespace: text(&meta.namespace),
        resource_version: text(&meta.resource_version),
        ..ObjectMeta::default()
    }
}

impl<T> Resource for Guarded<T> {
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
    fn a_pod_that_cannot_be_parsed_is_named_and_left_out() {
        let list = json!({
            "apiVersion": "v1", "kind": "PodList", "metadata": {"resourceVersion": "9"},
            "items": [manifest("good", &json!({})), manifest("bad", &json!(7))],
        });
        let list: ObjectList<Guarded<PodWire>> = serde_json::from_str(&list.to_string()).unwrap();
        assert!(list.items[0].clone().read().is_ok());
        let told = list.items[1].clone().read().unwrap_err();
        assert!(told.contains("pod ns/bad cannot be understood"), "{told}");
    }

    #[test]
    fn an_event_of_a_watch_is_read_with_its_version() {
        let event = json!({"type": "MODIFIED", "object": manifest("p", &json!({"nodeName": "n"}))});
        // As the API server writes it: the type comes first.
        let text = format!(r#"{{"type":"MODIFIED","object":{}}}"#, event["object"]);
        let WatchEvent::Modified(pod) =
            serde_json::from_str::<WatchEvent<Guarded<PodWire>>>(&text).unwrap()
        else {
            panic!("another event")
        };
        assert_eq!(pod.meta().resource_version.as_deref(), Some("7"));
        let read = pod.read().unwrap();
        assert_eq!(read.spec.node_name.as_deref(), Some("n"));
        assert_eq!(read.metadata.uid, "u");
    }
}
