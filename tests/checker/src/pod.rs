//! The checker's view of one version of a pod or node.

use std::collections::BTreeMap;

use serde_json::Value;

use super::grammar::{Mention, mentions};
use super::request::{Attempt, Record, text};

const GATE: &str = "sluice.dev/slots";
const SLOTS: &str = "sluice.dev/slots";
const LOCKS: &str = "sluice.dev/locks";
const RATES: &str = "sluice.dev/rate-limits";
const IF_MISSING: &str = "sluice.dev/if-missing";
const PRIORITY: &str = "sluice.dev/priority";
const TIMEOUT: &str = "sluice.dev/timeout";
const ONLY_LATEST: &str = "sluice.dev/only-latest";
const ATTEMPT: &str = "sluice.dev/attempt";
const GRANTED: &str = "sluice.dev/granted";

/// Lists of container statuses.
const STATUSES: [&str; 3] = [
    "initContainerStatuses",
    "containerStatuses",
    "ephemeralContainerStatuses",
];

/// One version of a pod.
#[derive(Clone, Debug, PartialEq)]
pub struct Pod {
    pub uid: String,
    pub namespace: String,
    pub name: String,
    pub labels: BTreeMap<String, String>,
    /// The kind of its controller.
    pub owner_kind: Option<String>,
    /// Whether it has a request annotation.
    pub has_request: bool,
    /// The slots and locks it requests, or an error that names the invalid entry.
    pub mentions: Result<Vec<Mention>, String>,
    /// The rates it requests, or an error that names the invalid entry.
    pub rates: Result<Vec<Mention>, String>,
    pub ignores_missing: bool,
    /// Whether it can stop waiting without a grant, because of a timeout or a newer request.
    pub has_timeout: bool,
    /// `None` if it cannot be parsed.
    pub attempt: Option<Attempt>,
    /// The raw grant record.
    pub granted: Option<String>,
    /// The parsed grant record, or a parse error.
    pub record: Option<Result<Record, String>>,
    /// Whether it has our gate.
    pub gated: bool,
    pub other_gates: bool,
    pub deleting: bool,
    /// The grace period of its deletion, or 0.
    pub grace_seconds: i64,
    pub node: Option<String>,
    pub phase: String,
    /// Whether its `Ready` condition is true.
    pub ready: bool,
    /// Whether its kubelet reports that all its containers have stopped.
    pub stopped: bool,
    /// Whether the pod garbage collector has failed it, because its Node is gone.
    pub collected: bool,
    /// Higher priorities go first.
    pub priority: i64,
    pub created: String,
}

fn owner_kind(metadata: &Value) -> Option<String> {
    let mut owners = metadata["ownerReferences"].as_array()?.iter();
    let controller = owners.find(|owner| owner["controller"] == true)?;
    controller["kind"].as_str().map(str::to_owned)
}

impl Pod {
    pub(super) fn read(namespace: &str, name: &str, object: &Value) -> Self {
        let metadata = &object["metadata"];
        let spec = &object["spec"];
        let annotation = |key: &str| metadata["annotations"][key].as_str();
        let is_ours = |gate: &Value| gate["name"] == GATE;
        let granted = annotation(GRANTED).map(ToOwned::to_owned);
        let node = spec["nodeName"].as_str().filter(|node| !node.is_empty());
        Self {
            uid: text(&metadata["uid"]),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            labels: strings(&metadata["labels"]),
            owner_kind: owner_kind(metadata),
            has_request: [SLOTS, LOCKS, RATES]
                .iter()
                .any(|key| annotation(key).is_some()),
            mentions: mentions(namespace, annotation(SLOTS), annotation(LOCKS)),
            rates: mentions(namespace, annotation(RATES), None),
            ignores_missing: annotation(IF_MISSING) == Some("Ignore"),
            has_timeout: annotation(TIMEOUT).or(annotation(ONLY_LATEST)).is_some(),
            attempt: Attempt::from_annotation(annotation(ATTEMPT)),
            record: granted.as_deref().map(|text| Record::read(text, namespace)),
            granted,
            gated: list(&spec["schedulingGates"]).iter().any(is_ours),
            other_gates: !list(&spec["schedulingGates"]).iter().all(is_ours),
            deleting: metadata["deletionTimestamp"].is_string(),
            grace_seconds: metadata["deletionGracePeriodSeconds"].as_i64().unwrap_or(0),
            node: node.map(ToOwned::to_owned),
            phase: text(&object["status"]["phase"]),
            ready: list(&object["status"]["conditions"])
                .iter()
                .any(|it| it["type"] == "Ready" && it["status"] == "True"),
            stopped: is_over(object) && !by_pod_gc(object),
            collected: by_pod_gc(object),
            priority: priority(object, annotation(PRIORITY)),
            created: text(&metadata["creationTimestamp"]),
        }
    }

    /// Returns `true` if our gate was removed, which means that the pod holds its slots.
    pub(super) fn is_granted(&self) -> bool {
        !self.gated
    }

    pub(super) fn is_terminal(&self) -> bool {
        matches!(self.phase.as_str(), "Succeeded" | "Failed")
    }

    /// Returns the grant record, if there is a valid one.
    pub(super) fn record(&self) -> Option<&Record> {
        self.record.as_ref()?.as_ref().ok()
    }
}

/// The priority of its class, which the annotation may lower.
fn priority(object: &Value, annotation: Option<&str>) -> i64 {
    let class = object["spec"]["priority"].as_i64().unwrap_or(0);
    annotation
        .and_then(|text| text.parse().ok())
        .map_or(class, |own: i64| own.min(class))
}

/// Returns `true` if the kubelet reports that no container is running or ever will: it rejected the pod, or every
/// container has terminated. A container that is neither terminated nor running also counts, if the kubelet has stopped
/// the sandbox of a pod that it knew to be terminal or deleted.
fn is_over(object: &Value) -> bool {
    let status = &object["status"];
    let declared = list(&object["spec"]["containers"]).len();
    let reported = list(&status["containerStatuses"]).len();
    if reported == 0 {
        let message = status["message"].as_str();
        return message.is_some_and(|it| it.starts_with("Pod was rejected: "));
    }

    let unmet = |kind: &str| {
        let mut conditions = list(&status["conditions"]).iter();
        conditions.find(|it| it["type"] == kind && it["status"] == "False")
    };
    let metadata = &object["metadata"];
    let torn_down = unmet("PodReadyToStartContainers").is_some_and(|sandbox| {
        let reason = unmet("Ready").and_then(|it| it["reason"].as_str());
        let observed_deletion = match sandbox.get("observedGeneration") {
            Some(observed) => *observed == metadata["generation"],
            None => metadata["deletionGracePeriodSeconds"] == 0,
        };
        matches!(reason, Some("PodFailed" | "PodCompleted"))
            || metadata["deletionTimestamp"].is_string() && observed_deletion
    });
    let is_over = |container: &Value| {
        let has = |state: &str| container["state"].get(state).is_some();
        has("terminated") || torn_down && !has("running")
    };
    let mut all = STATUSES.iter().flat_map(|kind| list(&status[kind]));
    reported >= declared && all.all(is_over)
}

/// Returns `true` if the pod garbage collector wrote the phase. It does not consult the kubelet.
fn by_pod_gc(object: &Value) -> bool {
    list(&object["status"]["conditions"])
        .iter()
        .any(|it| it["type"] == "DisruptionTarget" && it["reason"] == "DeletionByPodGC")
}

/// Whether nothing can run on this node: it was declared out of
/// service, and its kubelet does not report that it is ready.
pub(super) fn is_out_of_service(node: &Value) -> bool {
    let mut conditions = list(&node["status"]["conditions"]).iter();
    let is_ready = conditions.any(|it| it["type"] == "Ready" && it["status"] == "True");
    let mut taints = list(&node["spec"]["taints"]).iter();
    !is_ready && taints.any(|it| it["key"] == "node.kubernetes.io/out-of-service")
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn strings(object: &Value) -> BTreeMap<String, String> {
    let pairs = object.as_object().into_iter().flatten();
    pairs
        .filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())))
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn ended(status: Value) -> bool {
        let pod = json!({"spec": {"containers": [{}, {}]}, "status": status});
        Pod::read("ns", "p", &pod).stopped
    }

    #[test]
    fn termination_requires_a_status_for_every_container() {
        let terminated = json!({"state": {"terminated": {}}});
        let running = json!({"state": {"running": {}}});
        assert!(ended(
            json!({"containerStatuses": [terminated, terminated]})
        ));
        assert!(!ended(json!({"containerStatuses": [terminated]})));
        assert!(!ended(json!({"containerStatuses": [terminated, running]})));
        assert!(!ended(
            json!({"containerStatuses": [terminated, terminated], "initContainerStatuses": [running]})
        ));
        assert!(!ended(json!({})));
        let waiting = json!({"state": {"waiting": {"reason": "PodInitializing"}}});
        let conditions = |ready: &str| {
            json!([{"type": "Ready", "status": "False", "reason": ready},
                {"type": "PodReadyToStartContainers", "status": "False", "reason": "PodSandboxNotReady"}])
        };
        for (ready, over) in [("PodFailed", true), ("ContainersNotReady", false)] {
            let init_failed = json!({"containerStatuses": [waiting, waiting],
                "initContainerStatuses": [terminated], "conditions": conditions(ready)});
            assert_eq!(ended(init_failed), over, "{ready}");
        }
        assert!(ended(json!({"message": "Pod was rejected: no room"})));
        let by_gc = [json!({"type": "DisruptionTarget", "reason": "DeletionByPodGC"})];
        assert!(!ended(
            json!({"containerStatuses": [terminated, terminated], "conditions": by_gc})
        ));
    }

    #[test]
    fn priority_is_only_lowered() {
        let pod = json!({"spec": {"priority": 10}});
        assert_eq!(priority(&pod, Some("20")), 10);
        assert_eq!(priority(&pod, Some("-1")), -1);
        assert_eq!(priority(&pod, Some("high")), 10);
    }
}
