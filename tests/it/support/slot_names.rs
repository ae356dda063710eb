//! Helpers for named slots. Names are returned as a comma-separated list, as a pod receives them.

use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};
use sluice::api::rules;

use super::fixture::TestNamespace;
use super::limit::Limit;
use super::pod::PodFacts as _;

/// The prefix of the annotations that contain a pod's names.
const ANNOTATION_PREFIX: &str = "sluice.dev/slot-names.";

/// Returns the spec of a limit with the three names `amber`, `birch` and `cedar`.
pub(crate) fn three_names() -> Value {
    json!({"slots": 3, "slotNames": ["amber", "birch", "cedar"]})
}

/// Returns the message with which the API server rejects a write that violates this CRD rule.
pub(crate) fn rule_message(name: &str) -> &'static str {
    let rule = rules::ALL.iter().find(|rule| rule.name == name);
    rule.unwrap().message
}

/// Returns a pod's slot name annotations as `SEGMENT=NAMES`, ordered by segment.
pub(crate) fn name_annotations(pod: &Pod) -> Vec<String> {
    let annotations = pod.metadata.annotations.iter().flatten();
    annotations
        .filter_map(|(key, names)| {
            let segment = key.strip_prefix(ANNOTATION_PREFIX)?;
            Some(format!("{segment}={names}"))
        })
        .collect()
}

/// Returns the `slotNames` of a lease or grant.
fn names_in(entry: &Value) -> String {
    let names = entry["slotNames"].as_array().into_iter().flatten();
    let names: Vec<&str> = names.map(|name| name.as_str().unwrap()).collect();
    names.join(",")
}

impl Limit {
    /// Returns the names of a holder in `leases` or `adopted`, or `None` if it is in neither.
    pub(crate) fn slot_names(&self, holder: &str) -> Option<String> {
        let lists = ["leases", "adopted"].map(|list| self.status()[list].as_array());
        let mut entries = lists.into_iter().flatten().flatten();
        entries.find(|entry| entry["name"] == holder).map(names_in)
    }
}

impl TestNamespace {
    /// Waits until a pod is granted, and returns its names for this first key segment.
    pub(crate) async fn wait_for_pod_names(&self, pod: &str, segment: &str) -> String {
        let granted = self.wait_for_granted(pod).await;
        match granted.annotation(&format!("{ANNOTATION_PREFIX}{segment}")) {
            Some(names) => names.to_owned(),
            None => self.fail(&format!("pod {pod} has no slot names for {segment}")),
        }
    }

    /// Creates a pod that requests one slot of a limit, and returns the name that it is granted.
    pub(crate) async fn create_named_holder(&self, pod: &str, limit: &str) -> String {
        self.create_granted_pod(pod, limit).await;
        self.wait_for_pod_names(pod, limit).await
    }

    /// Waits until a claim is granted, and returns the names in its first grant.
    pub(crate) async fn wait_for_claim_names(&self, claim: &str) -> String {
        let claim = serde_json::to_value(self.wait_for_claim_granted(claim).await).unwrap();
        names_in(&claim["status"]["grants"][0])
    }

    /// Waits until a limit lists a holder with exactly these names.
    pub(crate) async fn wait_for_lease_names(&self, limit: &str, holder: &str, names: &str) {
        let what = format!("{holder} holds the names {names:?}");
        self.wait_for_limit(limit, &what, |limit| {
            limit.slot_names(holder).as_deref() == Some(names)
        })
        .await;
    }
}
