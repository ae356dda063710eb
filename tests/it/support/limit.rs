//! Accessors for the state of a limit or lock.

use std::collections::BTreeSet;

use kube::ResourceExt as _;
use kube::api::DynamicObject;
use serde_json::Value;

/// A limit or lock, as it was read.
pub(crate) struct Limit(pub(super) DynamicObject);

impl Limit {
    /// Its status; null before the first write.
    pub(crate) fn status(&self) -> &Value {
        &self.0.data["status"]
    }

    /// Its spec.
    pub(crate) fn spec(&self) -> &Value {
        &self.0.data["spec"]
    }

    /// Its uid.
    pub(crate) fn id(&self) -> String {
        self.0.uid().unwrap()
    }

    /// The whole object.
    pub(crate) fn object(&self) -> &DynamicObject {
        &self.0
    }

    /// Names of all holders, including those that are listed as `adopted`.
    pub(crate) fn holders(&self) -> BTreeSet<String> {
        ["leases", "adopted"]
            .iter()
            .flat_map(|list| self.names(list))
            .collect()
    }

    /// Names in `leases` or `adopted`.
    pub(crate) fn names(&self, list: &str) -> BTreeSet<String> {
        let entries = self.status()[list].as_array().into_iter().flatten();
        entries
            .map(|entry| entry["name"].as_str().unwrap().to_owned())
            .collect()
    }

    /// The lease of a pod.
    pub(crate) fn lease(&self, pod: &str) -> Option<&Value> {
        let entries = self.status()["leases"].as_array().into_iter().flatten();
        entries.into_iter().find(|entry| entry["name"] == pod)
    }

    /// A number of its status; 0 if it is not there.
    pub(crate) fn number(&self, field: &str) -> i64 {
        self.status()[field].as_i64().unwrap_or_default()
    }

    /// Whether the running pods have been counted. The controller grants nothing before.
    pub(crate) fn is_fenced(&self) -> bool {
        self.status()["fenced"] == true
    }

    /// Status, reason and message of a condition.
    pub(crate) fn condition(&self, kind: &str) -> Option<[&str; 3]> {
        let conditions = self.status()["conditions"].as_array()?;
        let found = conditions
            .iter()
            .find(|condition| condition["type"] == kind)?;
        Some(["status", "reason", "message"].map(|field| found[field].as_str().unwrap_or_default()))
    }

    /// Whether a condition has this status and reason, and this in its message.
    pub(crate) fn has_condition(&self, kind: &str, expected: [&str; 2], message: &str) -> bool {
        let found = self.condition(kind);
        found.is_some_and(|[status, reason, text]| {
            [status, reason] == expected && text.contains(message)
        })
    }

    /// The reason of a condition that holds.
    pub(crate) fn holds(&self, kind: &str) -> Option<&str> {
        let [status, reason, _] = self.condition(kind)?;
        (status == "True").then_some(reason)
    }
}
