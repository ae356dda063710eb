//! The pod fields that the fake kubelet reads. Decoding only these keeps it cheap.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::SignedDuration;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Resource;
use serde::Deserialize;

use super::{EXIT_CODE, INIT_EXIT_CODE, INIT_FOR, REFUSE, RUN_FOR, STOP_AFTER};

/// A pod as the watch delivers it.
#[derive(Clone, Debug, Deserialize, Resource)]
#[resource(inherit = Pod)]
pub(super) struct PodView {
    pub(super) metadata: ObjectMeta,
    #[serde(default)]
    pub(super) spec: Spec,
    #[serde(default)]
    pub(super) status: Status,
}

/// The relevant fields of a pod's spec.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Spec {
    pub(super) node_name: Option<String>,
    #[serde(default)]
    pub(super) containers: Vec<Container>,
    #[serde(default)]
    pub(super) init_containers: Vec<Container>,
    #[serde(default)]
    pub(super) ephemeral_containers: Vec<Container>,
    pub(super) active_deadline_seconds: Option<u64>,
    pub(super) restart_policy: Option<String>,
}

/// The relevant fields of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Container {
    pub(super) name: String,
    #[serde(default)]
    pub(super) image: String,
    pub(super) restart_policy: Option<String>,
}

impl Container {
    /// Returns whether this init container keeps running alongside the main containers.
    pub(super) fn is_sidecar(&self) -> bool {
        self.restart_policy.as_deref() == Some("Always")
    }
}

/// The relevant fields of a pod's status.
#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct Status {
    pub(super) phase: Option<String>,
}

/// The immutable fields of a bound pod.
#[derive(Clone, Debug)]
pub(super) struct Identity {
    pub(super) namespace: String,
    pub(super) name: String,
    pub(super) uid: String,
    pub(super) node: String,
    pub(super) containers: Vec<Container>,
    pub(super) init_containers: Vec<Container>,
    /// `activeDeadlineSeconds`: how long the pod may be active on its node.
    pub(super) deadline: Option<Duration>,
    /// `restartPolicy` is not `Never`.
    pub(super) restarts: bool,
}

/// The mutable fields of a bound pod that its kubelet needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Observed {
    pub(super) generation: Option<i64>,
    pub(super) deleting: bool,
    /// The phase is Succeeded or Failed already, whichever component wrote it.
    pub(super) terminal: bool,
    pub(super) run_for: Option<Duration>,
    pub(super) exit_code: i32,
    pub(super) init_for: Duration,
    pub(super) init_exit_code: i32,
    pub(super) refuse: Option<String>,
    pub(super) stop_after: Duration,
    pub(super) ephemeral_containers: Vec<Container>,
}

impl PodView {
    /// Splits a pod into its immutable and mutable fields. Returns `None` if the pod is not bound.
    pub(super) fn split(self) -> Option<(Identity, Observed)> {
        let observed = self.observed();
        let identity = Identity {
            namespace: self.metadata.namespace?,
            name: self.metadata.name?,
            uid: self.metadata.uid?,
            node: self.spec.node_name?,
            containers: self.spec.containers,
            init_containers: self.spec.init_containers,
            deadline: self.spec.active_deadline_seconds.map(Duration::from_secs),
            restarts: self.spec.restart_policy.as_deref() != Some("Never"),
        };
        Some((identity, observed))
    }

    fn observed(&self) -> Observed {
        let none = BTreeMap::new();
        let annotations = self.metadata.annotations.as_ref().unwrap_or(&none);
        let time = |name: &str| {
            let duration: SignedDuration = annotations.get(name)?.parse().ok()?;
            Duration::try_from(duration).ok()
        };
        let code = |name: &str| annotations.get(name).and_then(|text| text.parse().ok());
        Observed {
            generation: self.metadata.generation,
            deleting: self.metadata.deletion_timestamp.is_some(),
            terminal: matches!(self.status.phase.as_deref(), Some("Succeeded" | "Failed")),
            run_for: time(RUN_FOR),
            exit_code: code(EXIT_CODE).unwrap_or_default(),
            init_for: time(INIT_FOR).unwrap_or_default(),
            init_exit_code: code(INIT_EXIT_CODE).unwrap_or_default(),
            refuse: annotations.get(REFUSE).cloned(),
            stop_after: time(STOP_AFTER).unwrap_or_default(),
            ephemeral_containers: self.spec.ephemeral_containers.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relevant_pod_fields_are_decoded() {
        let pod: PodView = serde_json::from_value(serde_json::json!({
            "metadata": {
                "namespace": "n", "name": "a", "uid": "u",
                "annotations": {(RUN_FOR): "500ms", (EXIT_CODE): "3", (STOP_AFTER): "nonsense"},
            },
            "spec": {"nodeName": "node-1", "containers": [{"name": "c", "image": "i", "resources": {}}]},
            "status": {"phase": "Running"},
        }))
        .unwrap();
        let (identity, observed) = pod.split().unwrap();
        assert_eq!(
            (identity.node.as_str(), identity.containers.len()),
            ("node-1", 1)
        );
        assert_eq!(observed.run_for, Some(Duration::from_millis(500)));
        assert_eq!(
            (observed.exit_code, observed.stop_after),
            (3, Duration::ZERO)
        );
        assert!(!observed.deleting && !observed.terminal);
    }
}
