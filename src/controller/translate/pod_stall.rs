//! Derives from a pod's status why the pod makes no progress. Used only in messages and metrics.

use super::pod_wire::{ContainerStatusWire, PodStatusWire, PodWire};
use crate::client::convert;
use crate::ledger::bounds::PROGRESS_WITHIN;
use crate::ledger::{Containers, End, Micros, RequestView, Span, Stall};

/// How long after a pod's grace period the kubelet has to report its termination.
const TERMINATED_WITHIN: Span = Span::seconds(30);
/// The number of restarts that distinguishes a crash loop from a retry.
const CRASH_LOOP_RESTARTS: i32 = 3;
/// Well-known containers that never exit.
const SIDECARS: [&str; 12] = [
    "cloud-sql-proxy",
    "cloudsql-proxy",
    "consul-dataplane",
    "daprd",
    "envoy",
    "fluent-bit",
    "fluentd",
    "istio-proxy",
    "kuma-sidecar",
    "linkerd-proxy",
    "otc-container",
    "vault-agent",
];
/// How long a sidecar may outlive the main container, as to upload its results.
const SIDECAR_EXITS_WITHIN: Span = Span::seconds(300);

/// Returns why a pod makes no progress, and the time from which its state is no longer normal.
pub(super) fn stall(pod: &PodWire, view: &RequestView) -> Option<(Stall, Micros)> {
    let status = &pod.status;
    let immediately = |stall| (stall, Micros(0));
    match view.end() {
        End::Presumed if view.progress.containers != Containers::Refused => {
            return Some(immediately(Stall::Unconfirmed));
        }
        End::Presumed | End::Confirmed => return None,
        End::Live => {}
    }

    // The container statuses of a lost node are stale.
    if is_node_lost(status) {
        return Some(immediately(Stall::NodeLost));
    }
    if let Some(deadline) = &pod.metadata.deletion_timestamp {
        let overdue_at = parse_time(deadline)?.after(TERMINATED_WITHIN);
        return Some((Stall::NotTerminating, overdue_at));
    }

    // Once the main containers run, the kubelet restarts a native sidecar separately.
    let has_started = status
        .container_statuses
        .iter()
        .any(|container| container.state.running.is_some());
    all_containers(status)
        .filter(|container| !(has_started && is_native_sidecar(pod, container)))
        .find_map(|container| container_stall(container, status))
        .or_else(|| unschedulable(status))
        .or_else(|| without_node(status, view))
        .or_else(|| not_started(pod))
        .or_else(|| sidecar_only(pod))
}

/// Parses an RFC 3339 time. An invalid one only disables the diagnosis that needs it.
pub(super) fn parse_time(text: &str) -> Option<Micros> {
    convert::micros(text.parse().ok()?)
}

fn all_containers(status: &PodStatusWire) -> impl Iterator<Item = &ContainerStatusWire> {
    status
        .init_container_statuses
        .iter()
        .chain(&status.container_statuses)
}

fn unschedulable(status: &PodStatusWire) -> Option<(Stall, Micros)> {
    let rejected = status.conditions.iter().find(|condition| {
        condition.is("PodScheduled", "False")
            && condition.reason.as_deref() == Some("Unschedulable")
    })?;
    let since = parse_time(rejected.last_transition_time.as_deref()?)?;
    Some((Stall::Unschedulable, since.after(PROGRESS_WITHIN)))
}

/// Detects an ungated pod that no scheduler has bound or rejected, for example because another pod
/// of its scheduling group is gated, or because its scheduler is not running.
fn without_node(status: &PodStatusWire, view: &RequestView) -> Option<(Stall, Micros)> {
    let is_pending = status.phase.as_deref() == Some("Pending");
    if !is_pending || view.node.is_some() || !view.is_gate_open() {
        return None;
    }

    let since = status
        .conditions
        .iter()
        .find(|condition| condition.is("PodScheduled", "False"))
        .and_then(|condition| parse_time(condition.last_transition_time.as_deref()?))
        .unwrap_or(view.arrival);
    Some((Stall::Unschedulable, since.after(PROGRESS_WITHIN)))
}

/// Detects a scheduled pod that runs no container, counting from its latest completed step.
fn not_started(pod: &PodWire) -> Option<(Stall, Micros)> {
    let status = &pod.status;
    let is_running = all_containers(status)
        .any(|container| container.state.running.is_some() && !is_native_sidecar(pod, container));
    let is_scheduled = status
        .conditions
        .iter()
        .any(|condition| condition.is("PodScheduled", "True"));
    if status.phase.as_deref() != Some("Pending") || is_running || !is_scheduled {
        return None;
    }
    Some((Stall::NotStarted, start_deadline(status)?))
}

fn is_native_sidecar(pod: &PodWire, container: &ContainerStatusWire) -> bool {
    pod.spec
        .init_containers
        .iter()
        .any(|spec| spec.name == container.name && spec.restart_policy.as_deref() == Some("Always"))
}

/// Returns when the kubelet should have completed the pod's next step.
fn start_deadline(status: &PodStatusWire) -> Option<Micros> {
    let steps = status
        .conditions
        .iter()
        .filter_map(|condition| condition.last_transition_time.as_deref());
    let exits = all_containers(status).filter_map(finished_at);
    let latest = steps.chain(exits).filter_map(parse_time).max()?;
    Some(latest.after(PROGRESS_WITHIN))
}

/// Detects a pod whose work has finished while only sidecars keep running.
fn sidecar_only(pod: &PodWire) -> Option<(Stall, Micros)> {
    let statuses = &pod.status.container_statuses;
    let since = statuses
        .iter()
        .filter_map(finished_at)
        .filter_map(parse_time)
        .max()?;
    let mut unfinished = statuses
        .iter()
        .filter(|container| container.state.terminated.is_none())
        .peekable();
    unfinished.peek()?;
    let is_stalled = unfinished.all(|container| SIDECARS.contains(&container.name.as_str()));
    is_stalled.then(|| (Stall::SidecarOnly, since.after(SIDECAR_EXITS_WITHIN)))
}

fn finished_at(container: &ContainerStatusWire) -> Option<&str> {
    container.state.terminated.as_ref()?.finished_at.as_deref()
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
        || (is_marked && conditions().any(|condition| condition.is("ContainersReady", "True")))
}

fn container_stall(
    container: &ContainerStatusWire,
    pod: &PodStatusWire,
) -> Option<(Stall, Micros)> {
    let stall = match container.state.waiting.as_ref()?.reason.as_deref()? {
        // The pull of a large image can time out, and succeed on a retry.
        "ErrImagePull" | "ImagePullBackOff" | "RegistryUnavailable" => {
            return Some((Stall::ImagePull, start_deadline(pod).unwrap_or_default()));
        }
        "CrashLoopBackOff"
            if container
                .restarts
                .is_none_or(|restarts| restarts >= CRASH_LOOP_RESTARTS) =>
        {
            Stall::CrashLoopBackOff
        }
        "ErrImageNeverPull" | "InvalidImageName" | "ImageInspectError" => Stall::ImagePull,
        "CreateContainerConfigError" | "CreateContainerError" | "RunContainerError" => {
            Stall::ContainerConfig
        }
        _ => return None,
    };
    Some((stall, Micros(0)))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const NOON: &str = "2026-11-21T12:00:00Z";

    /// Returns the stall of a pod on a node, this many seconds after noon.
    fn after(seconds: u64, metadata: &Value, status: &Value) -> Option<Stall> {
        let containers = json!([{"name": "mesh-proxy"}, {"name": "main"}, {"name": "helper"}]);
        let spec = json!({"nodeName": "n", "containers": containers,
            "initContainers": [{"name": "native", "restartPolicy": "Always"}]});
        let pod = json!({"metadata": metadata, "spec": spec, "status": status});
        let view = super::super::pod(serde_json::from_value(pod).unwrap(), None);
        view.stall(parse_time(NOON).unwrap().after(Span::seconds(seconds)))
    }

    fn read(status: &Value) -> Option<Stall> {
        after(0, &json!({}), status)
    }

    fn with_exited(exited: &str) -> Value {
        let statuses = ["helper", "main", "mesh-proxy"].map(|name| {
            if name == exited {
                json!({"name": name, "state": {"terminated": {"finishedAt": NOON}}})
            } else {
                json!({"name": name, "state": {"running": {}}})
            }
        });
        json!({"phase": "Running", "containerStatuses": statuses})
    }

    fn pending(scheduled: &str, reason: Option<&str>) -> Value {
        json!({"phase": "Pending", "conditions": [
            {"type": "PodScheduled", "status": scheduled, "reason": reason, "lastTransitionTime": NOON}]})
    }

    #[test]
    fn transient_state_becomes_a_stall_after_its_delay() {
        let (none, deleted) = (json!({}), json!({"deletionTimestamp": NOON}));
        let rejected = pending("False", Some("Unschedulable"));
        for (metadata, status, delay, stall) in [
            (&none, rejected, 900, Stall::Unschedulable),
            (&none, pending("True", None), 900, Stall::NotStarted),
            (&none, starting("ContainerCreating"), 900, Stall::NotStarted),
            (&none, starting("ImagePullBackOff"), 900, Stall::ImagePull),
            (&none, two("main", "istio-proxy"), 300, Stall::SidecarOnly),
            (&deleted, with_exited(""), 30, Stall::NotTerminating),
        ] {
            assert_eq!(after(delay - 1, metadata, &status), None, "{stall:?}");
            assert_eq!(after(delay, metadata, &status), Some(stall));
        }
    }

    #[test]
    fn holder_without_a_node_is_unschedulable_whatever_the_cause() {
        let noon = parse_time(NOON).unwrap();
        let view = |spec: Value, status: &Value| {
            let pod =
                json!({"metadata": {"creationTimestamp": NOON}, "spec": spec, "status": status});
            super::super::pod(serde_json::from_value(pod).unwrap(), None)
        };
        for status in [
            pending("False", Some("SchedulingGated")),
            pending("False", Some("SchedulerError")),
            json!({"phase": "Pending"}),
        ] {
            // The time in the queue does not count.
            for granted_at in [noon, noon.after(Span::seconds(3_600))] {
                let expected = (Stall::Unschedulable, granted_at.after(Span::seconds(900)));
                let stall = view(json!({}), &status).stall_after_grant(granted_at);
                assert_eq!(stall, Some(expected), "{status}");
            }

            let gated = json!({"schedulingGates": [{"name": "sluice.dev/slots"}]});
            for spec in [gated, json!({"nodeName": "n"})] {
                assert_eq!(view(spec, &status).progress.stall, None, "{status}");
            }
        }
    }

    fn two(exited: &str, running: &str) -> Value {
        json!({"phase": "Running", "containerStatuses": [
            {"name": exited, "state": {"terminated": {"finishedAt": NOON}}}, {"name": running, "state": {"running": {}}}]})
    }

    /// Returns a status in which a native sidecar runs, and the main container is waiting.
    fn starting(reason: &str) -> Value {
        let mut status = pending("True", None);
        status["initContainerStatuses"] = json!([{"name": "native", "state": {"running": {}}}]);
        status["containerStatuses"] = waiting(reason);
        status
    }

    #[test]
    fn healthy_holders_are_never_reported() {
        let (none, meshed) = (
            json!({}),
            json!({"annotations": {"kubectl.kubernetes.io/default-container": "step-clone"}}),
        );
        let crashed = |name: &str, restarts: u32| json!([{"name": name, "restartCount": restarts, "state": {"waiting": {"reason": "CrashLoopBackOff"}}}]);
        let mut restarting = with_exited("");
        restarting["initContainerStatuses"] = crashed("native", 50);
        let (day, retrying) = (
            86_400,
            json!({"phase": "Running", "containerStatuses": crashed("main", 2)}),
        );
        for (holder, metadata, status, seconds) in [
            (
                "work beside the default container",
                &meshed,
                two("step-clone", "train"),
                day,
            ),
            (
                "sequential steps",
                &none,
                two("step-clone", "step-deploy"),
                day,
            ),
            (
                "steps in a mesh",
                &meshed,
                two("step-clone", "step-deploy"),
                day,
            ),
            ("parallel scans", &none, two("nginx", "redis"), day),
            ("a retrying Job", &none, retrying, day),
            (
                "an autoscaler's wait",
                &none,
                pending("False", Some("Unschedulable")),
                899,
            ),
            ("a large image", &none, starting("ErrImagePull"), 899),
            ("a restarting native sidecar", &none, restarting, day),
        ] {
            assert_eq!(after(seconds, metadata, &status), None, "{holder}");
        }
    }

    #[test]
    fn long_normal_states_are_no_stall() {
        let mut initializing = pending("True", None);
        initializing["initContainerStatuses"] = json!([{"state": {"running": {}}}]);
        let gated = pending("False", Some("SchedulingGated"));
        let mut workers = with_exited("main");
        workers["containerStatuses"][0]["name"] = "main-2".into();
        for status in [
            initializing,
            gated,
            with_exited("helper"),
            with_exited(""),
            workers,
        ] {
            assert_eq!(after(86_400, &json!({}), &status), None, "{status}");
        }
        let distant = json!({"deletionTimestamp": "292277026596-12-04T15:30:07Z"});
        assert_eq!(after(0, &distant, &with_exited("")), None);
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
        assert_eq!(read(&failed), Some(Stall::Unconfirmed));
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
