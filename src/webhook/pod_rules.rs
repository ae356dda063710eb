//! Pod rules: adds the request that a cluster administrator has configured to a new pod.
//!
//! The API server evaluates a rule's selectors, so only its entries are known here. The chart's
//! `_rules.tpl` has the same mutation in CEL, and `tests/data/cases/pod_rules.yaml` is run against both.

use std::collections::BTreeMap;
use std::str::FromStr;

use serde_json::{Value, json};

use super::patch::metadata_value;
use crate::api::names;
use crate::controller::translate::{add, metadata_path};
use crate::controller::transport::PatchOperation;

/// The entries that one rule adds, by annotation.
type Entries = BTreeMap<String, Vec<String>>;

/// The entries of all pod rules, parsed from the JSON that the chart renders.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodRules(BTreeMap<String, Entries>);

/// An error while parsing [`PodRules`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PodRulesError {
    /// The JSON is invalid or has another structure.
    #[error(r#"expected JSON such as {{"backups": {{"sluice.dev/slots": ["db"]}}}}: {0}"#)]
    Json(#[from] serde_json::Error),
    /// A rule adds an annotation that requests nothing.
    #[error("unsupported annotation {0:?}; expected sluice.dev/slots, locks or rate-limits")]
    Annotation(String),
}

impl FromStr for PodRules {
    type Err = PodRulesError;

    fn from_str(json: &str) -> Result<Self, Self::Err> {
        let rules: BTreeMap<String, Entries> = serde_json::from_str(json)?;
        match rules
            .values()
            .flat_map(BTreeMap::keys)
            .find(|key| !names::ASKING_ANNOTATIONS.contains(&key.as_str()))
        {
            Some(key) => Err(PodRulesError::Annotation(key.clone())),
            None => Ok(Self(rules)),
        }
    }
}

impl PodRules {
    /// The controller's environment variable that contains the rules.
    pub const VARIABLE: &str = "SLUICE_POD_RULES";

    /// Iterates over the name of each rule, and its entries by annotation.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Entries)> {
        self.0
            .iter()
            .map(|(name, entries)| (name.as_str(), entries))
    }

    /// Returns the patch that applies a rule to a pod, or `None` if there is no such rule.
    ///
    /// The ledger sums repeated entries, so an entry that the pod already lists is not added. That
    /// also makes a reinvocation idempotent.
    pub(super) fn apply(
        &self,
        rule: &str,
        namespace: &str,
        pod: &Value,
    ) -> Option<Vec<PatchOperation>> {
        let mut changed: BTreeMap<&str, String> = BTreeMap::new();
        let mut append = |key: &'static str, entry: &str| {
            let original = metadata_value(pod, "annotations", key).unwrap_or_default();
            let current = changed.get(key).map_or(original, String::as_str);
            let wanted = identity(key, entry, namespace);
            if current.trim().is_empty() {
                changed.insert(key, entry.to_owned());
            } else if !current
                .split(',')
                .any(|listed| identity(key, listed.trim(), namespace) == wanted)
            {
                changed.insert(key, format!("{current}, {entry}"));
            }
        };
        let entries = self.0.get(rule)?;
        // The order of a map in Helm.
        for key in [names::LOCKS, names::RATE_LIMITS, names::SLOTS] {
            for entry in entries.get(key).into_iter().flatten() {
                append(key, entry);
                append(names::RULES, &format!("{rule}={entry}"));
            }
        }
        if !pod["metadata"]["annotations"].is_object() {
            return Some(vec![add("/metadata/annotations", json!(changed))]);
        }
        let set =
            |(key, value): (&str, String)| add(&metadata_path("annotations", key), value.into());
        Some(changed.into_iter().map(set).collect())
    }
}

/// Returns the form in which two entries of an annotation are compared: with the namespace, and
/// without an amount or a default.
fn identity(key: &str, entry: &str, namespace: &str) -> String {
    let (name, kind) = match key {
        names::RULES => return entry.to_owned(),
        names::LOCKS => (entry.strip_suffix(":exclusive").unwrap_or(entry), "lock/"),
        _ => (
            entry.split_once('=').map_or(entry, |(key, _)| key),
            "climit/",
        ),
    };
    match name.strip_prefix(kind) {
        None if name.contains('/') => name.to_owned(),
        bare => format!("{namespace}/{}", bare.unwrap_or(name)),
    }
}

/// Iterates over the rule and the entry of each pair in a pod's `sluice.dev/rules` annotation.
#[cfg(feature = "cli")]
pub(crate) fn recorded(annotation: &str) -> impl Iterator<Item = (&str, &str)> {
    annotation
        .split(',')
        .filter_map(|pair| pair.trim().split_once('='))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_rules_are_rejected() {
        for (json, cause) in [
            ("[]", "expected JSON such as"),
            (
                r#"{"a": {"sluice.dev/granted": ["x"]}}"#,
                "unsupported annotation",
            ),
        ] {
            let error = json.parse::<PodRules>().unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
