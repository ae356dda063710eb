//! Accessors for the state of a limit or lock.

use std::collections::BTreeSet;

use kube::ResourceExt as _;
use kube::api::DynamicObject;
use serde_json::Value;

/// A snapshot of a limit or lock.
pub(crate) struct Limit(pub(super) DynamicObject);

impl Limit {
    /// Returns the status, which is null before the first write.
    pub(crate) fn status(&self) -> &Value {
        &self.0.data["status"]
    }

    /// Returns the spec.
    pub(crate) fn spec(&self) -> &Value {
        &self.0.data["spec"]
    }

    /// Returns the uid.
    pub(crate) fn id(&self) -> String {
        self.0.uid().unwrap()
    }

    /// Returns the whole object.
    pub(crate) fn object(&self) -> &DynamicObject {
        &self.0
    }

    /// Returns the names of all holders, including those listed in `adopted`.
    pub(crate) fn holders(&self) -> BTreeSet<String> {
        ["leases", "adopted"]
            .iter()
            .flat_map(|list| self.names(list))
            .collect()
    }

    /// Returns the names in `leases` or `adopted`.
    pub(crate) fn names(&self, list: &str) -> BTreeSet<String> {
        let entries = self.status()[list].as_array().into_iter().flatten();
        entries
            .map(|entry| entry["name"].as_str().unwrap().to_owned())
            .collect()
    }

    /// Returns a pod's lease.
    pub(crate) fn lease(&self, pod: &str) -> Option<&Value> {
        let entries = self.status()["leases"].as_array().into_iter().flatten();
        entries.into_iter().find(|entry| entry["name"] == pod)
    }

    /// Returns a numeric status field, or 0 if it is absent.
    pub(crate) fn number(&self, field: &str) -> i64 {
        self.status()[field].as_i64().unwrap_or_default()
    }

    /// Returns whether the running pods have been counted. The controller grants nothing before that.
    pub(crate) fn is_fenced(&self) -> bool {
        self.status()["fenced"] == true
    }

    /// Returns the status, reason and message of a condition.
    pub(crate) fn condition(&self, kind: &str) -> Option<[&str; 3]> {
        let conditions = self.status()["conditions"].as_array()?;
        let found = conditions
            .iter()
            .find(|condition| condition["type"] == kind)?;
        Some(["status", "reason", "message"].map(|field| found[field].as_str().unwrap_or_default()))
    }

    /// Returns whether a condition has this status and reason, and its message contains `message`.
    pub(crate) fn has_condition(&self, kind: &str, expected: [&str; 2], message: &str) -> bool {
        let found = self.condition(kind);
        found.is_some_and(|[status, reason, text]| {
            [status, reason] == expected && text.contains(message)
        })
    }

    /// Returns the reason of a condition, if its status is `True`.
    pub(crate) fn true_condition_reason(&self, kind: &str) -> Option<&str> {
        let [status, reason, _] = self.condition(kind)?;
        (status == "True").then_some(reason)
    }
}
