//! Derives from a pod's status why the pod makes no progress. Used only in messages.

use super::pod_wire::{ContainerStatusWire, PodStatusWire};
use crate::ledger::Stall;

/// Returns why a pod that has not terminated makes no progress, if its status gives a reason.
pub(super) fn stall(status: &PodStatusWire) -> Option<Stall> {
    // The container statuses of a lost node are stale.
    if is_node_lost(status) {
        return Some(Stall::NodeLost);
    }
    let init = status.init_container_statuses.iter();
    init.chain(&status.container_statuses)
        .find_map(container_stall)
}

/// Returns whether the node lifecycle controller has marked the pod. It sets `Ready` to false and
/// changes nothing else, whereas a kubelet gives a reason. A pod that was not ready before it lost
/// its node is therefore not detected.
fn is_node_lost(status: &PodStatusWire) -> bool {
    let conditions = || status.conditions.iter();
    let is_marked = conditions().any(|condition| {
        let reason = condition.reason.as_deref();
        condition.is("Ready", "False") && matches!(reason, None | Some("NodeNotReady" | "NodeLost"))
    });
    status.phase.as_deref() == Some("Unknown")
        || is_marked && conditions().any(|condition| condition.is("ContainersReady", "True"))
}

fn container_stall(container: &ContainerStatusWire) -> Option<Stall> {
    match container.state.waiting.as_ref()?.reason.as_deref()? {
        "CrashLoopBackOff" => Some(Stall::CrashLoopBackOff),
        "ErrImagePull"
        | "ImagePullBackOff"
        | "ErrImageNeverPull"
        | "InvalidImageName"
        | "ImageInspectError"
        | "RegistryUnavailable" => Some(Stall::ImagePull),
        "CreateContainerConfigError" | "CreateContainerError" | "RunContainerError" => {
            Some(Stall::ContainerConfig)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::pod_termination::progress;
    use super::*;

    fn read(status: &Value) -> Option<Stall> {
        let pod = json!({"metadata": {}, "spec": {"containers": [{}]}, "status": status});
        progress(&serde_json::from_value(pod).unwrap()).stall
    }

    fn waiting(reason: &str) -> Value {
        json!([{"state": {"waiting": {"reason": reason}}}])
    }

    #[test]
    fn waiting_container_stalls_its_pod_only_for_a_failure() {
        for (reason, expected) in [
            ("CrashLoopBackOff", Some(Stall::CrashLoopBackOff)),
            ("ImagePullBackOff", Some(Stall::ImagePull)),
            ("ErrImagePull", Some(Stall::ImagePull)),
            ("CreateContainerConfigError", Some(Stall::ContainerConfig)),
            ("ContainerCreating", None),
            ("PodInitializing", None),
        ] {
            for list in ["containerStatuses", "initContainerStatuses"] {
                assert_eq!(read(&json!({list: waiting(reason)})), expected, "{reason}");
            }
        }
        let failed = json!({"phase": "Failed", "containerStatuses": waiting("ErrImagePull")});
        assert_eq!(read(&failed), None);
    }

    #[test]
    fn lost_node_differs_from_unready_pod() {
        let status = |containers: &str, reason: Option<&str>| {
            json!({"phase": "Running", "conditions": [
                {"type": "Ready", "status": "False", "reason": reason},
                {"type": "ContainersReady", "status": containers},
            ]})
        };
        assert_eq!(read(&status("True", None)), Some(Stall::NodeLost));
        assert_eq!(read(&status("True", Some("ReadinessGatesNotReady"))), None);
        assert_eq!(read(&status("False", Some("ContainersNotReady"))), None);
        assert_eq!(read(&json!({"phase": "Unknown"})), Some(Stall::NodeLost));
    }
}
