//! Describes holders that are not doing their work. The cause is the ledger's [`Stall`], refined by
//! the state of the pod's node. `read::unhealthy` reads the objects.

use kube::api::DynamicObject;
use serde_json::Value;

use super::request::RequestInfo;
use crate::ledger::bounds::PROGRESS_WITHIN;
use crate::ledger::{End, Micros, Span, Stall, StallLocation};

/// How long a start takes before it is worth a mention.
const SLOW_START: Span = Span::seconds(60);

/// Returns a condition of a pod's or node's status, or null.
fn condition<'a>(status: &'a Value, kind: &str) -> &'a Value {
    status["conditions"]
        .as_array()
        .into_iter()
        .flatten()
        .find(|condition| condition["type"] == kind)
        .unwrap_or(&Value::Null)
}

/// Returns whether a Node reports that it is ready.
pub(crate) fn is_ready(node: &DynamicObject) -> bool {
    condition(&node.data["status"], "Ready")["status"] == "True"
}

/// How a holder's problem affects its slots, most urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Severity {
    /// The pod has terminated or is being deleted, and no kubelet has confirmed that its containers have stopped.
    Unconfirmed,
    /// The pod should be running, but its node is not ready.
    NodeLost,
    /// The release policy makes no difference to this problem.
    Informational,
}

/// A problem of a holder.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct HolderProblem {
    pub(crate) severity: Severity,
    /// The cause, if the holder is stuck.
    pub(crate) stall: Option<Stall>,
    /// Human-readable predicate, such as `is in CrashLoopBackOff`.
    pub(crate) description: String,
    pub(crate) location: StallLocation,
    /// The controller that would replace the holder, such as `Job render`.
    pub(crate) owner: Option<String>,
    /// Whether that controller is a Job, whose template cannot be corrected.
    pub(crate) is_owned_by_job: bool,
}

impl HolderProblem {
    /// Creates the problem of a stuck holder.
    pub(crate) fn stuck(stall: Stall, description: impl Into<String>) -> Self {
        let severity = match stall {
            Stall::NodeLost => Severity::NodeLost,
            _ if stall.is_unreachable() => Severity::Unconfirmed,
            _ => Severity::Informational,
        };
        Self {
            severity,
            stall: Some(stall),
            ..Self::transient(description.into())
        }
    }

    /// Creates the description of a state that needs no action.
    pub(crate) fn transient(description: String) -> Self {
        Self {
            severity: Severity::Informational,
            stall: None,
            description,
            location: StallLocation::default(),
            owner: None,
            is_owned_by_job: false,
        }
    }

    /// Sets the owner to that of `holder`.
    pub(crate) fn with_owner_of(self, holder: &RequestInfo) -> Self {
        Self {
            owner: holder.owner.clone(),
            is_owned_by_job: holder
                .workload
                .as_ref()
                .is_some_and(|owner| owner.kind == "Job"),
            ..self
        }
    }
}

/// Returns the problem of a pod or Job, if any. `holder` is `None` if it no longer exists, and
/// `is_node_ready` is `None` if the node was not read.
pub(crate) fn diagnose(
    holder: Option<&RequestInfo>,
    is_node_ready: Option<bool>,
    granted_at: Micros,
    now: Micros,
) -> Option<HolderProblem> {
    let Some(holder) = holder else {
        return Some(HolderProblem::stuck(Stall::Unconfirmed, "no longer exists"));
    };

    let view = &holder.view;
    let phase = &holder.phase;
    let pending = view.stall_after_grant(granted_at);
    let stall = pending
        .filter(|(_, from)| *from <= now)
        .map(|(stall, _)| stall);
    if !view.is_gate_open() {
        let description = "has not started, because its gate is still closed";
        return Some(HolderProblem::stuck(stall?, description).with_owner_of(holder));
    }

    let state = match is_node_ready {
        Some(false) => Some("is not ready"),
        None if stall == Some(Stall::NodeLost) => Some("appears not to be ready"),
        Some(true) | None => None,
    };
    let lost_node = view
        .node
        .as_ref()
        .zip(state)
        .map(|(node, state)| format!("on node {node}, which {state}"));
    let location = StallLocation {
        pod: view.job.is_none().then(|| view.name.clone()),
        lost_node: state.and(view.node.clone()),
    };

    let detail = pending
        .and_then(|(state, _)| detail(holder, state))
        .map_or_else(String::new, |detail| format!(" ({detail})"));

    let (stall, description) = match (stall, lost_node) {
        (Some(Stall::Unconfirmed), node) => {
            let node = node.map_or_else(String::new, |node| format!(" {node},"));
            let text =
                format!("has terminated ({phase}){node} without confirmation from its kubelet");
            (Stall::Unconfirmed, text)
        }
        _ if view.end() != End::Live => {
            return Some(HolderProblem::transient(format!(
                "has terminated ({phase})"
            )));
        }
        (_, Some(node)) if view.deleting => {
            (Stall::NotTerminating, format!("is being deleted {node}"))
        }
        (_, Some(node)) => (Stall::NodeLost, format!("is {node}")),
        (None, None) => {
            let (state, from) = pending?;
            let is_slow = from.since(now).plus(SLOW_START) <= PROGRESS_WITHIN;
            let is_notable = match state {
                Stall::ImagePull | Stall::NoPods => true,
                // Every pod has no node for a moment after its grant.
                Stall::Unschedulable => is_slow || holder.unscheduled.is_some(),
                Stall::NotStarted => is_slow,
                _ => false,
            };
            let problem = HolderProblem::transient(format!("{} yet{detail}", state.describe()));
            return is_notable.then(|| problem.with_owner_of(holder));
        }
        // The node has recovered, and its kubelet has not updated the pod yet.
        (Some(Stall::NodeLost), None) => return None,
        (Some(stall @ Stall::CrashLoopBackOff), _) => (stall, "is in CrashLoopBackOff".to_owned()),
        (Some(stall @ Stall::Suspended), _) => (stall, "is suspended".to_owned()),
        (Some(stall), _) => (stall, format!("{}{detail}", stall.describe())),
    };
    Some(HolderProblem {
        location,
        ..HolderProblem::stuck(stall, description).with_owner_of(holder)
    })
}

/// Returns the kubelet's or the scheduler's reason for a holder's state. Without one, returns what
/// can withhold a pod from its scheduler.
fn detail(holder: &RequestInfo, state: Stall) -> Option<String> {
    let health = &holder.health;
    let reported = health
        .waiting_reason
        .as_ref()
        .or(holder.unscheduled.as_ref());
    if reported.is_some() || state != Stall::Unschedulable {
        return reported.cloned();
    }

    Some(
        match (holder.other_gates.first(), &health.scheduling_group) {
            (Some(gate), _) => format!("it has the scheduling gate {gate}"),
            (None, Some(group)) => format!(
                "it is in the scheduling group {group}, which gets no nodes while any of its pods is gated"
            ),
            (None, None) => {
                "no scheduler has placed it; check its events and spec.schedulerName".to_owned()
            }
        },
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::Severity::{Informational, NodeLost, Unconfirmed};
    use super::*;
    use crate::cli::fixtures;

    /// Diagnoses a pod on `node-1` at 10:10. `deadline` is the time of its deletion.
    fn diagnosed(
        status: &Value,
        deadline: Option<&str>,
        node: Option<bool>,
    ) -> Option<HolderProblem> {
        let mut pod = fixtures::waiting("a", 0, json!({"sluice.dev/slots": "gpu"}));
        pod.data["spec"]["schedulingGates"] = json!([]);
        pod.data["spec"]["nodeName"] = "node-1".into();
        pod.data["status"] = status.clone();
        pod.metadata.deletion_timestamp =
            deadline.map(|it| serde_json::from_value(json!(format!("2026-11-21T{it}Z"))).unwrap());
        diagnose(Some(&fixtures::pod(&pod)), node, Micros(0), fixtures::NOW)
    }

    fn status(phase: &str, state: Value) -> Value {
        json!({"phase": phase, "containerStatuses": [{"name": "c", "state": state}]})
    }

    fn waiting(reason: &str) -> Value {
        status("Pending", json!({"waiting": {"reason": reason}}))
    }

    fn not_ready(reason: Option<&str>) -> Value {
        json!({"phase": "Running", "conditions": [
            {"type": "Ready", "status": "False", "reason": reason}, {"type": "ContainersReady", "status": "True"}]})
    }

    #[test]
    fn healthy_holders_have_no_problem() {
        let running = status("Running", json!({"running": {}}));
        for (status, deadline, node) in [
            (&running, None, Some(true)),
            (&running, None, None),
            (&running, Some("10:09:50"), Some(true)),
            (&running, Some("10:20:00"), None),
            (&waiting("ContainerCreating"), None, None),
            (&not_ready(Some("ReadinessGatesNotReady")), None, None),
            (&not_ready(None), None, Some(true)),
        ] {
            assert_eq!(diagnosed(status, deadline, node), None, "{status}");
        }
    }

    #[test]
    fn holder_without_a_node_is_reported_after_a_delay() {
        let gate = json!([{"name": "example.com/approval"}]);
        for (field, value, cause) in [
            ("schedulerName", json!("absent"), "spec.schedulerName"),
            (
                "schedulingGroup",
                json!({"podGroupName": "train"}),
                "scheduling group train",
            ),
            ("schedulingGates", gate, "gate example.com/approval"),
        ] {
            let mut pod = fixtures::waiting("a", 0, json!({"sluice.dev/slots": "gpu"}));
            pod.data["spec"]["schedulingGates"] = json!([]);
            pod.data["spec"][field] = value;
            pod.data["status"] = json!({"phase": "Pending"});
            let pod = fixtures::pod(&pod);
            let after = |seconds| {
                let now = fixtures::NOW.after(Span::seconds(seconds));
                diagnose(Some(&pod), None, fixtures::NOW, now)
            };

            assert_eq!(after(59), None, "{field}");
            for (seconds, stall) in [(60, None), (899, None), (900, Some(Stall::Unschedulable))] {
                let problem = after(seconds).unwrap();
                assert_eq!(problem.stall, stall, "{field} after {seconds} s");
                assert!(problem.description.contains(cause), "{problem:?}");
            }
        }
    }

    #[test]
    fn each_problem_has_a_severity_and_a_description() {
        let running = status("Running", json!({"running": {}}));
        let failed = status("Failed", json!({"running": {}}));
        let succeeded = status("Succeeded", json!({"terminated": {}}));
        let rejected = json!({"phase": "Failed", "message": "Pod was rejected: no cpu"});
        let mut init = waiting("PodInitializing");
        init["initContainerStatuses"] = waiting("CrashLoopBackOff")["containerStatuses"].take();
        let (no_image, marked) = (waiting("ImagePullBackOff"), not_ready(None));
        let no_secret = waiting("CreateContainerConfigError");
        let (late, soon) = (Some("10:09:00"), Some("10:20:00"));
        for (status, deadline, node, severity, part) in [
            (&failed, None, None, Unconfirmed, "without confirmation"),
            (&running, late, None, Unconfirmed, "has not reported"),
            (&running, soon, Some(false), Unconfirmed, "node node-1"),
            (&running, None, Some(false), NodeLost, "is not ready"),
            (&marked, None, None, NodeLost, "appears not to be"),
            (&succeeded, None, None, Informational, "(Succeeded)"),
            (&rejected, None, None, Informational, "(Failed)"),
            (&init, None, None, Informational, "in CrashLoopBackOff"),
            (&no_image, None, None, Informational, "pull its image"),
            (&no_secret, None, None, Informational, "ConfigError"),
        ] {
            let problem = diagnosed(status, deadline, node).unwrap();
            assert_eq!(problem.severity, severity, "{status}");
            assert!(problem.description.contains(part), "{problem:?}");
        }
        let gone = diagnose(None, None, Micros(0), fixtures::NOW).unwrap();
        assert_eq!(gone.severity, Unconfirmed);
    }
}
