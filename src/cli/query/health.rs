//! Diagnoses pods that hold slots but are not doing their work. [`super::unhealthy`] reads the
//! objects.

use jiff::Timestamp;
use kube::api::DynamicObject;
use serde_json::Value;

use super::request::RequestInfo;
use crate::cli::output::table::printable;
use crate::ledger::{Containers, End, Micros, Span};

/// How long after a pod's grace period the kubelet has to report its termination.
const REPORTED_WITHIN: Span = Span::seconds(30);
/// Container waiting reasons that are part of a normal start.
const STARTING: [&str; 2] = ["ContainerCreating", "PodInitializing"];

/// The parts of a pod's status that the controller does not read.
#[derive(Clone, Debug, Default)]
pub(in crate::cli) struct Health {
    /// The reason why a container cannot start, such as `CrashLoopBackOff`.
    waiting_reason: Option<String>,
    /// The end of the deletion grace period.
    deletion_deadline: Option<Micros>,
    /// Whether the node lifecycle controller has marked the pod as not ready, which it does when the node is not ready.
    pub(super) is_marked_not_ready: bool,
}

impl Health {
    /// Extracts the health of a pod.
    pub(super) fn of(pod: &DynamicObject) -> Self {
        let status = &pod.data["status"];
        let containers = ["initContainerStatuses", "containerStatuses"].into_iter();
        let containers = containers.filter_map(|it| status[it].as_array()).flatten();
        let mut reasons = containers.filter_map(|it| it["state"]["waiting"]["reason"].as_str());
        let micros = |it: Timestamp| u64::try_from(it.as_microsecond()).ok().map(Micros);
        let deletion = pod.metadata.deletion_timestamp.as_ref();
        let ready = condition(status, "Ready");
        Self {
            waiting_reason: reasons.find(|it| !STARTING.contains(it)).map(printable),
            deletion_deadline: deletion.and_then(|it| micros(it.0)),
            // The kubelet always sets a reason, and reports the two conditions differently only if
            // there is a readiness gate.
            is_marked_not_ready: ready["status"] == "False"
                && ready["reason"].is_null()
                && condition(status, "ContainersReady")["status"] == "True",
        }
    }
}

/// Returns a condition of a pod's or node's status, or null.
fn condition<'a>(status: &'a Value, kind: &str) -> &'a Value {
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    conditions
        .find(|it| it["type"] == kind)
        .unwrap_or(&Value::Null)
}

/// Returns whether a Node reports that it is ready.
pub(super) fn is_ready(node: &DynamicObject) -> bool {
    condition(&node.data["status"], "Ready")["status"] == "True"
}

/// How a holder's problem affects its slots, most urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(in crate::cli) enum Severity {
    /// The pod has terminated or is being deleted, and no kubelet has confirmed that its containers have stopped.
    Unconfirmed,
    /// The pod should be running, but its node is not ready.
    NodeLost,
    /// The release policy makes no difference to this problem.
    Informational,
}

/// A problem of a holder.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::cli) struct Problem {
    pub(in crate::cli) severity: Severity,
    /// Human-readable predicate, such as `is in CrashLoopBackOff`.
    pub(in crate::cli) description: String,
}

/// Returns the problem of a holder, if any. `pod` is `None` if it no longer exists, and
/// `is_node_ready` is `None` if the node was not read.
pub(super) fn diagnose(
    pod: Option<&RequestInfo>,
    is_node_ready: Option<bool>,
    now: Micros,
) -> Option<Problem> {
    let problem = |severity, description| {
        Some(Problem {
            severity,
            description,
        })
    };
    let Some(pod) = pod else {
        return problem(Severity::Unconfirmed, "no longer exists".to_owned());
    };
    let (view, health, phase) = (&pod.view, &pod.health, &pod.phase);
    let node = view.node.as_ref().map(|node| match is_node_ready {
        Some(false) => Some(format!("on node {node}, which is not ready")),
        None if health.is_marked_not_ready => {
            Some(format!("on node {node}, which appears not to be ready"))
        }
        Some(true) | None => None,
    });
    let lost_node = node.flatten();
    let is_overdue = |deadline| now.since(deadline) >= REPORTED_WITHIN;
    match (view.end(), lost_node) {
        (End::Presumed, node) if view.progress.containers != Containers::Refused => {
            let node = node.map_or_else(String::new, |it| format!(" {it},"));
            let text =
                format!("has terminated ({phase}){node} without confirmation from its kubelet");
            problem(Severity::Unconfirmed, text)
        }
        (End::Confirmed | End::Presumed, _) => {
            problem(Severity::Informational, format!("has terminated ({phase})"))
        }
        (End::Live, Some(node)) if view.deleting => {
            problem(Severity::Unconfirmed, format!("is being deleted {node}"))
        }
        (End::Live, Some(node)) => problem(Severity::NodeLost, format!("is {node}")),
        (End::Live, None) if health.deletion_deadline.is_some_and(is_overdue) => {
            let text = "was deleted, but its kubelet has not reported its termination";
            problem(Severity::Unconfirmed, text.to_owned())
        }
        (End::Live, None) => {
            let text = match health.waiting_reason.as_deref()? {
                "CrashLoopBackOff" => "is in CrashLoopBackOff".to_owned(),
                reason @ ("ErrImagePull" | "ImagePullBackOff" | "ErrImageNeverPull"
                | "InvalidImageName") => format!("cannot pull its image ({reason})"),
                reason => format!("cannot start a container ({reason})"),
            };
            problem(Severity::Informational, text)
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::Severity::{Informational, NodeLost, Unconfirmed};
    use super::*;
    use crate::cli::fixtures;

    /// Diagnoses a pod on `node-1` at 10:10. `deadline` is the time of its deletion.
    fn diagnosed(status: &Value, deadline: Option<&str>, node: Option<bool>) -> Option<Problem> {
        let mut pod = fixtures::waiting("a", 0, json!({"sluice.dev/slots": "gpu"}));
        pod.data["spec"]["schedulingGates"] = json!([]);
        pod.data["spec"]["nodeName"] = "node-1".into();
        pod.data["status"] = status.clone();
        pod.metadata.deletion_timestamp =
            deadline.map(|it| serde_json::from_value(json!(format!("2026-11-21T{it}Z"))).unwrap());
        diagnose(Some(&fixtures::pod(&pod)), node, fixtures::NOW)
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
        let gone = diagnose(None, None, fixtures::NOW).unwrap();
        assert_eq!(gone.severity, Unconfirmed);
    }
}
