//! The storage of the in-memory API server: JSON objects with versions, and a log of their changes.
//!
//! It applies the CRDs' defaults, preconditions and finalizers, but no validation or admission.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::support::read_repository_file;

/// The server's time at the start of a run, in seconds since the Unix epoch.
const START_SECONDS: i64 = 1_800_000_000;

/// The schema of each CRD, by its plural.
static SCHEMAS: LazyLock<BTreeMap<&str, Value>> = LazyLock::new(|| {
    let schema = |plural| {
        let text = read_repository_file(&format!("crds/{plural}.yaml"));
        let mut crd: Value = serde_yaml::from_str(&text).unwrap();
        let schema = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"].take();
        (plural, schema)
    };
    ["concurrencylimits", "locks", "slotclaims"]
        .map(schema)
        .into()
});

/// One write. The version of the entry at index `n` is `n + 1`.
pub(super) struct Change {
    pub(super) plural: String,
    pub(super) before: Option<Arc<Value>>,
    pub(super) after: Option<Arc<Value>>,
}

/// The objects of one namespace, and those of the cluster.
pub(super) struct Store {
    started: Instant,
    objects: BTreeMap<String, BTreeMap<String, Arc<Value>>>,
    pub(super) log: Vec<Change>,
    pub(super) changed: watch::Sender<()>,
}

impl Store {
    pub(super) fn new() -> Self {
        Self {
            started: Instant::now(),
            objects: BTreeMap::new(),
            log: Vec::new(),
            changed: watch::Sender::new(()),
        }
    }

    pub(super) fn now(&self) -> Timestamp {
        let elapsed = SignedDuration::try_from(self.started.elapsed()).unwrap();
        Timestamp::from_second(START_SECONDS).unwrap() + elapsed
    }

    pub(super) fn get(&self, plural: &str, name: &str) -> Option<Arc<Value>> {
        self.objects.get(plural)?.get(name).cloned()
    }

    pub(super) fn all(&self, plural: &str) -> impl Iterator<Item = &Arc<Value>> + use<'_> {
        let objects = self.objects.get(plural);
        objects.into_iter().flat_map(BTreeMap::values)
    }

    pub(super) fn create(&mut self, plural: &str, mut object: Value) -> Arc<Value> {
        let metadata = &mut object["metadata"];
        metadata["uid"] = json!(format!("00000000-0000-4000-8000-{:012}", self.log.len()));
        metadata["creationTimestamp"] = json!(format!("{:.0}", self.now()));
        metadata["generation"] = json!(1);
        self.put(plural, object)
    }

    /// Stores an object. A terminating one is removed once it has no finalizer.
    pub(super) fn put(&mut self, plural: &str, mut object: Value) -> Arc<Value> {
        let name = object["metadata"]["name"].as_str().unwrap().to_owned();
        if let Some(schema) = SCHEMAS.get(plural) {
            apply_defaults(schema, &mut object);
        }
        let metadata = object["metadata"].as_object_mut().unwrap();
        metadata.retain(|_, field| *field != json!({}) && *field != json!([]));
        let before = self.get(plural, &name);
        if let Some(before) = &before {
            if **before == object {
                return Arc::clone(before);
            }
            let generation = before["metadata"]["generation"].as_u64().unwrap();
            let is_edited = before["spec"] != object["spec"];
            object["metadata"]["generation"] = json!(generation + u64::from(is_edited));
        }
        object["metadata"]["resourceVersion"] = json!((self.log.len() + 1).to_string());

        let object = Arc::new(object);
        let objects = self.objects.entry(plural.to_owned()).or_default();
        let metadata = &object["metadata"];
        if metadata["deletionTimestamp"].is_string() && metadata["finalizers"][0].is_null() {
            objects.remove(&name);
            self.record(plural, before, None);
        } else {
            objects.insert(name, Arc::clone(&object));
            self.record(plural, before, Some(Arc::clone(&object)));
        }
        object
    }

    /// Changes an object if it exists.
    pub(super) fn edit(&mut self, plural: &str, name: &str, change: impl FnOnce(&mut Value)) {
        if let Some(object) = self.get(plural, name) {
            let mut object = Value::clone(&object);
            change(&mut object);
            self.put(plural, object);
        }
    }

    /// Deletes an object without a grace period.
    pub(super) fn delete(&mut self, plural: &str, name: &str) {
        let now = format!("{:.0}", self.now());
        self.edit(plural, name, |object| {
            object["metadata"]["deletionTimestamp"] = json!(now);
            object["metadata"]["deletionGracePeriodSeconds"] = json!(0);
        });
    }

    fn record(&mut self, plural: &str, before: Option<Arc<Value>>, after: Option<Arc<Value>>) {
        self.log.push(Change {
            plural: plural.to_owned(),
            before,
            after,
        });
        self.changed.send_replace(());
    }
}

fn apply_defaults(schema: &Value, value: &mut Value) {
    match value {
        Value::Array(items) => {
            for item in items {
                apply_defaults(&schema["items"], item);
            }
        }
        Value::Object(fields) => {
            for (name, property) in schema["properties"].as_object().into_iter().flatten() {
                if !fields.contains_key(name)
                    && let Some(default) = property.get("default")
                {
                    fields.insert(name.clone(), default.clone());
                }
                if let Some(field) = fields.get_mut(name) {
                    apply_defaults(property, field);
                }
            }
        }
        _ => {}
    }
}
