//! Builds kubelet status reports as strategic merge patches of `pods/status`, which preserves the
//! scheduler's condition.

use jiff::Timestamp;
use serde_json::{Value, json};

use super::view::{Container, Identity};

/// The exit code of a container terminated by SIGTERM.
pub(super) const TERMINATED_BY_SIGNAL: i32 = 143;

/// Which of a pod's containers are running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// The first init container.
    Init,
    /// The main containers and sidecars.
    Main,
}

/// Why a pod terminated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// A container exited without a signal.
    Exited,
    /// The pod was active for longer than its `activeDeadlineSeconds`.
    Deadline,
    Deleted,
    DeletedBeforeStart,
}

/// The details of a pod's termination.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ended {
    /// The stage in which the pod terminated.
    pub(super) stage: Stage,
    pub(super) exit_code: i32,
    pub(super) cause: Cause,
    /// The pod's generation as the kubelet last observed it.
    pub(super) generation: Option<i64>,
    pub(super) started: Timestamp,
    pub(super) now: Timestamp,
}

impl Identity {
    /// Returns the stage in which a pod starts.
    pub(super) fn first_stage(&self) -> Stage {
        if self.init_containers.is_empty() {
            Stage::Main
        } else {
            Stage::Init
        }
    }
}

/// Returns the status of a pod whose first init container is running, while all others are waiting.
pub(super) fn initializing(pod: &Identity, started: Timestamp) -> Value {
    json!({
        "metadata": {"uid": pod.uid},
        "status": {
            "phase": "Pending",
            "startTime": time(started),
            "conditions": conditions(Stage::Init, true, (false, "ContainersNotReady"), started),
            "initContainerStatuses": first(&pod.init_containers, &running_since(started)),
            "containerStatuses": all(&pod.containers, &waiting("PodInitializing"), false),
        },
    })
}

/// Returns the status of a pod whose containers are all running and ready.
pub(super) fn running(pod: &Identity, started: Timestamp) -> Value {
    let running = running_since(started);
    let completed = terminated(0, started, started);
    let init = pod.init_containers.iter().map(|container| {
        if container.is_sidecar() {
            container_status(container, &running, true)
        } else {
            container_status(container, &completed, false)
        }
    });
    json!({
        "metadata": {"uid": pod.uid},
        "status": {
            "phase": "Running",
            "startTime": time(started),
            "conditions": conditions(Stage::Main, true, (true, ""), started),
            "initContainerStatuses": init.collect::<Value>(),
            "containerStatuses": all(&pod.containers, &running, true),
        },
    })
}

/// The status of a pod whose containers have all terminated and whose sandbox is gone. The exit code decides the phase.
pub(super) fn ended(pod: &Identity, ended: &Ended) -> Value {
    let Ended { started, now, .. } = *ended;
    let state = terminated(ended.exit_code, started, now);
    let (init, main) = match ended.stage {
        Stage::Init => (
            first(&pod.init_containers, &state),
            all(&pod.containers, &waiting("PodInitializing"), false),
        ),
        Stage::Main => {
            let init = pod.init_containers.iter().map(|container| {
                let finished = if container.is_sidecar() { now } else { started };
                container_status(container, &terminated(0, started, finished), false)
            });
            (init.collect(), all(&pod.containers, &state, false))
        }
    };
    // A kubelet derives its conditions from the containers. If a deleted pod is `Pending` by that measure, the kubelet then
    // overwrites only the phase.
    let would_restart = pod.restarts
        || pod
            .init_containers
            .first()
            .is_some_and(Container::is_sidecar);
    let was_pending = match ended.cause {
        Cause::DeletedBeforeStart => true,
        Cause::Deleted => ended.stage == Stage::Init && would_restart,
        Cause::Exited | Cause::Deadline => false,
    };
    let (phase, reason) = match ended.exit_code {
        _ if was_pending => ("Failed", "ContainersNotReady"),
        0 => ("Succeeded", "PodCompleted"),
        _ => ("Failed", "PodFailed"),
    };
    let mut status = json!({
        "phase": phase,
        "conditions": conditions(ended.stage, false, (false, reason), now),
        "initContainerStatuses": init,
        "containerStatuses": main,
    });
    for condition in status["conditions"].as_array_mut().into_iter().flatten() {
        condition["observedGeneration"] = json!(ended.generation);
    }
    if ended.cause == Cause::Deadline {
        status["reason"] = "DeadlineExceeded".into();
        status["message"] = "Pod was active on the node longer than the specified deadline".into();
    }
    json!({"metadata": {"uid": pod.uid}, "status": status})
}

/// Returns the status of a pod that the kubelet rejects. It has no containers, and even the scheduler's condition is removed.
pub(super) fn rejected(pod: &Identity, reason: &str, now: Timestamp) -> Value {
    json!({
        "metadata": {"uid": pod.uid},
        "status": {
            "phase": "Failed",
            "reason": reason,
            "message": format!("Pod was rejected: refused by the kubelet stand-in ({reason})"),
            "startTime": time(now),
            "conditions": [{"$patch": "delete", "type": "PodScheduled"}],
        },
    })
}

/// Returns the status for ephemeral containers whose image is missing.
pub(super) fn without_image(pod: &Identity, containers: &[Container]) -> Value {
    let statuses = all(containers, &waiting("ImagePullBackOff"), false);
    json!({"metadata": {"uid": pod.uid}, "status": {"ephemeralContainerStatuses": statuses}})
}

/// Returns container statuses that all have this state.
fn all(containers: &[Container], state: &Value, ready: bool) -> Value {
    let containers = containers.iter();
    containers
        .map(|container| container_status(container, state, ready))
        .collect()
}

/// Returns container statuses in which the first has this state and the others are waiting.
fn first(containers: &[Container], state: &Value) -> Value {
    let waiting = waiting("PodInitializing");
    let states = std::iter::once(state).chain(std::iter::repeat(&waiting));
    containers
        .iter()
        .zip(states)
        .map(|(container, state)| container_status(container, state, false))
        .collect()
}

fn waiting(reason: &str) -> Value {
    json!({"waiting": {"reason": reason}})
}

fn running_since(started: Timestamp) -> Value {
    json!({"running": {"startedAt": time(started)}})
}

fn terminated(exit_code: i32, started: Timestamp, finished: Timestamp) -> Value {
    json!({"terminated": {
        "exitCode": exit_code,
        "reason": if exit_code == 0 { "Completed" } else { "Error" },
        "startedAt": time(started),
        "finishedAt": time(finished),
    }})
}

fn container_status(container: &Container, state: &Value, ready: bool) -> Value {
    json!({
        "name": container.name,
        "image": container.image,
        "imageID": "",
        "ready": ready,
        "started": ready,
        "restartCount": 0,
        "state": state,
    })
}

/// The conditions that a kubelet sets, from the stage, whether the pod has a sandbox, and the status and reason of `Ready`.
fn conditions(stage: Stage, sandbox: bool, ready: (bool, &str), since: Timestamp) -> Value {
    let condition = |kind: &str, status: bool, reason: &str| {
        json!({
            "type": kind,
            "status": if status { "True" } else { "False" },
            "reason": reason,
            "lastTransitionTime": time(since),
        })
    };
    let initialized = match stage {
        Stage::Init => (false, "ContainersNotInitialized"),
        Stage::Main => (true, ""),
    };
    let no_sandbox = if sandbox { "" } else { "PodSandboxNotReady" };
    json!([
        condition("PodReadyToStartContainers", sandbox, no_sandbox),
        condition("Initialized", initialized.0, initialized.1),
        condition("Ready", ready.0, ready.1),
        condition("ContainersReady", ready.0, ready.1),
    ])
}

/// Formats a time as the API does, in whole seconds.
pub(super) fn time(time: Timestamp) -> String {
    time.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}
