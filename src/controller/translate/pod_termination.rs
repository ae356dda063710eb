//! Derives from a pod's status which containers have terminated, and which component reported it.
//!
//! [`RequestView::end`](crate::ledger::RequestView::end) makes the decision. The chart's `_termination.tpl` has the same rule in
//! CEL. Both are tested against the statuses that real kubelets wrote, in `tests/data/kubelet`.

use super::parse_guard::MetaWire;
use super::pod_wire::{ConditionWire, ContainerStatusWire, PodWire};
use crate::ledger::{Containers, PodPhase, Progress, Span};

/// Prefix of the status message of a pod that the kubelet did not admit. Such a pod has no
/// container statuses.
const REJECTED_PREFIX: &str = "Pod was rejected: ";

/// Extracts the readiness and the termination state from a pod's status.
pub(super) fn progress(pod: &PodWire) -> Progress {
    let phase = match pod.status.phase.as_deref() {
        Some("Succeeded" | "Failed") => PodPhase::Terminal,
        _ => PodPhase::Live,
    };
    let by_pod_gc = pod.status.conditions.iter().any(|condition| {
        condition.is("DisruptionTarget", "True")
            && condition.reason.as_deref() == Some("DeletionByPodGC")
    });
    let grace = pod.metadata.deletion_grace_period_seconds;
    Progress {
        phase,
        containers: containers(pod),
        ready: pod
            .status
            .conditions
            .iter()
            .any(|condition| condition.is("Ready", "True")),
        by_pod_gc,
        grace: Span::seconds(grace.map_or(0, i64::unsigned_abs)),
        ..Progress::default()
    }
}

fn containers(pod: &PodWire) -> Containers {
    let status = &pod.status;
    let reported = status.container_statuses.len();
    let mut all = status
        .container_statuses
        .iter()
        .chain(&status.init_container_statuses)
        .chain(&status.ephemeral_container_statuses);
    let message = status.message.as_deref().unwrap_or_default();
    let torn_down = is_torn_down(pod);
    let is_terminated = |container: &ContainerStatusWire| {
        let state = &container.state;
        state.terminated.is_some() || (torn_down && state.running.is_none())
    };
    if reported == 0 && message.starts_with(REJECTED_PREFIX) {
        Containers::Refused
    } else if reported == 0 {
        Containers::Unreported
    } else if reported >= pod.spec.containers.len() && all.all(is_terminated) {
        Containers::AllTerminated
    } else {
        Containers::SomeNotTerminated
    }
}

/// Returns whether the kubelet has stopped the pod's sandbox and will start no more containers. Containers that never ran stay
/// `waiting`: the main containers, for example, if the pod terminated while it was initializing.
///
/// A missing sandbox alone proves nothing. A pod that is about to start has none either, and its node may have been partitioned
/// since that report. So the report must also show that the kubelet knew the pod was terminating.
fn is_torn_down(pod: &PodWire) -> bool {
    let conditions = &pod.status.conditions;
    let reported_terminal = conditions.iter().any(|condition| {
        let reason = condition.reason.as_deref();
        condition.is("Ready", "False") && matches!(reason, Some("PodFailed" | "PodCompleted"))
    });
    conditions.iter().any(|sandbox| {
        sandbox.is("PodReadyToStartContainers", "False")
            && (reported_terminal || observed_deletion(&pod.metadata, sandbox))
    })
}

/// Returns whether the kubelet has observed the pod's deletion. If the pod is still `Pending` then, the kubelet sets the phase
/// `Failed` without updating the reason of `Ready`.
fn observed_deletion(metadata: &MetaWire, sandbox: &ConditionWire) -> bool {
    metadata.deletion_timestamp.is_some()
        && match sandbox.observed_generation {
            // A deletion increments the generation.
            Some(observed) => observed >= metadata.generation,
            // Kubelets before 1.34 report no generation. Their last step is to delete the pod without a grace period.
            None => metadata.deletion_grace_period_seconds == Some(0),
        }
}

impl ConditionWire {
    pub(super) fn is(&self, kind: &str, status: &str) -> bool {
        self.kind == kind && self.status == status
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn read(status: Value) -> Progress {
        read_pod(json!({}), status)
    }

    fn read_pod(metadata: Value, status: Value) -> Progress {
        let pod = json!({"metadata": metadata, "spec": {"containers": [{}]}, "status": status});
        progress(&serde_json::from_value(pod).unwrap())
    }

    fn terminated() -> Value {
        json!([{"name": "c", "state": {"terminated": {"exitCode": 1}}}])
    }

    fn running() -> Value {
        json!([{"name": "c", "state": {"running": {}}}])
    }

    fn waiting(reason: &str) -> Value {
        json!([{"name": "c", "state": {"waiting": {"reason": reason}}}])
    }

    /// Builds pod conditions with the given `Ready` reason and sandbox state.
    fn conditions(ready: &str, sandbox: bool) -> Value {
        let sandbox = if sandbox { "True" } else { "False" };
        json!([
            {"type": "PodReadyToStartContainers", "status": sandbox},
            {"type": "Ready", "status": "False", "reason": ready},
        ])
    }

    #[test]
    fn reads_container_statuses() {
        let cases = [
            (
                json!({"containerStatuses": terminated()}),
                Containers::AllTerminated,
            ),
            (
                json!({"containerStatuses": running()}),
                Containers::SomeNotTerminated,
            ),
            (json!({}), Containers::Unreported),
        ];
        for (status, expected) in cases {
            assert_eq!(read(status.clone()).containers, expected, "{status}");
        }
    }

    #[test]
    fn waiting_container_of_torn_down_pod_is_terminated() {
        let initializing = |conditions: Value, init: Value| {
            let main = waiting("PodInitializing");
            read(json!({"phase": "Failed", "conditions": conditions,
                "initContainerStatuses": init, "containerStatuses": main}))
            .containers
        };
        let torn_down = conditions("PodFailed", false);
        assert_eq!(
            initializing(torn_down.clone(), terminated()),
            Containers::AllTerminated
        );
        assert_eq!(
            initializing(torn_down, running()),
            Containers::SomeNotTerminated
        );
        // Another component wrote the phase before the kubelet had started or finished the
        // teardown.
        for conditions in [
            conditions("PodFailed", true),
            conditions("ContainersNotReady", false),
            json!([]),
        ] {
            let found = initializing(conditions.clone(), terminated());
            assert_eq!(found, Containers::SomeNotTerminated, "{conditions}");
        }
        let debugged = json!({"phase": "Succeeded", "conditions": conditions("PodCompleted", false),
            "containerStatuses": terminated(), "ephemeralContainerStatuses": waiting("ImagePullBackOff")});
        assert_eq!(read(debugged).containers, Containers::AllTerminated);
    }

    #[test]
    fn missing_sandbox_counts_after_kubelet_observes_deletion() {
        use Containers::{AllTerminated, SomeNotTerminated};
        let deleted = |grace: u32| json!({"generation": 3, "deletionTimestamp": "2026-01-01T00:00:00Z", "deletionGracePeriodSeconds": grace});
        let cases = [
            (deleted(30), Some(3), terminated(), AllTerminated),
            (deleted(30), Some(3), running(), SomeNotTerminated),
            // The report predates the deletion, so the kubelet may have started containers since.
            (deleted(30), Some(2), terminated(), SomeNotTerminated),
            (deleted(0), Some(2), terminated(), SomeNotTerminated),
            (
                json!({"generation": 3}),
                Some(3),
                terminated(),
                SomeNotTerminated,
            ),
            // Kubelets before 1.34.
            (deleted(30), None, terminated(), SomeNotTerminated),
            (deleted(0), None, terminated(), AllTerminated),
            (deleted(0), None, running(), SomeNotTerminated),
        ];
        for (metadata, observed, init, expected) in cases {
            let mut conditions = conditions("ContainersNotReady", false);
            conditions[0]["observedGeneration"] = json!(observed);
            let status = json!({"phase": "Failed", "conditions": conditions,
                "initContainerStatuses": init, "containerStatuses": waiting("PodInitializing")});
            let found = read_pod(metadata.clone(), status.clone()).containers;
            assert_eq!(found, expected, "{metadata} {status}");
        }
    }

    #[test]
    fn rejected_pod_has_message_and_no_containers() {
        let message = "Pod was rejected: Node didn't have enough resource: cpu";
        let rejected = json!({"phase": "Failed", "reason": "OutOfcpu", "message": message});
        assert_eq!(read(rejected.clone()).containers, Containers::Refused);
        let mut ran = rejected;
        ran["containerStatuses"] = running();
        assert_eq!(read(ran).containers, Containers::SomeNotTerminated);
    }

    #[test]
    fn detects_pod_gc_by_condition() {
        let by = |kind: &str, reason: &str| {
            let conditions = json!([{"type": kind, "status": "True", "reason": reason}]);
            read(json!({"phase": "Failed", "conditions": conditions})).by_pod_gc
        };
        assert!(by("DisruptionTarget", "DeletionByPodGC"));
        assert!(!by("DisruptionTarget", "DeletionByTaintManager"));
    }
}
