//! The webhook's mutations of pods and claims, as pure functions from an object to a JSON patch.
//!
//! Each function mirrors the chart policy of the same name (`charts/sluice/templates/admission`).
//! The API server evaluates the policy's match conditions before calling the webhook. All mutations
//! are idempotent.

use serde_json::{Value, json};

use crate::api::names;
use crate::controller::translate::{add, metadata_path, remove};
use crate::controller::transport::PatchOperation;
use crate::webhook::apply::Update;
use crate::webhook::patch::{metadata_value, remove_annotations, set};
use crate::webhook::pod_group::leave_implicit_group;

/// Maximum number of digits in an attempt that can be raised. Longer values are left unchanged.
const ATTEMPT_DIGITS_MAX: usize = 9;

/// The "gate" policy: adds the scheduling gate and managed label to a pod that requests slots or
/// locks, removes it from its Job's implicit scheduling group, and raises a grace period of 0.
///
/// If the pod is a copy of an exported one, also removes the old grant record, slot names and
/// node name.
pub(super) fn gate(pod: &Value) -> Vec<PatchOperation> {
    let mut patch = remove_annotations(pod, &names::CONTROLLER_ANNOTATIONS);
    patch.extend(remove_slot_names(pod));
    if let Some(finalizers) = pod
        .pointer("/metadata/finalizers")
        .and_then(Value::as_array)
    {
        let others: Vec<&Value> = finalizers
            .iter()
            .filter(|finalizer| *finalizer != names::FINALIZER)
            .collect();
        if others.len() < finalizers.len() {
            patch.push(add("/metadata/finalizers", json!(others)));
        }
    }
    let mut request_keys = names::ASKING_ANNOTATIONS.iter();
    if !request_keys.any(|key| metadata_value(pod, "annotations", key).is_some()) {
        return patch;
    }
    if pod.pointer("/spec/nodeName").is_some() {
        patch.push(remove("/spec/nodeName"));
    }
    patch.extend(leave_implicit_group(pod));
    patch.extend(missing_label(pod));
    patch.extend(missing_gate(pod));
    patch.extend(raised_grace_period(pod));
    patch
}

/// Returns an operation that raises a grace period of 0, with which every deletion is a force
/// deletion. The field is immutable, so a user or an operator could not apply the pod again. Only
/// the pods of workloads in the groups `apps` and `batch` are never applied.
fn raised_grace_period(pod: &Value) -> Option<PatchOperation> {
    let path = "/spec/terminationGracePeriodSeconds";
    let is_workload = |owner: &Value| {
        let version = owner["apiVersion"].as_str().unwrap_or_default();
        owner["controller"] == true
            && matches!(version.split_once('/'), Some(("apps" | "batch", _)))
    };
    let has_workload_controller = pod["metadata"]["ownerReferences"]
        .as_array()
        .is_some_and(|owners| owners.iter().any(is_workload));
    let is_zero = pod.pointer(path).and_then(Value::as_i64) == Some(0);
    (has_workload_controller && is_zero).then(|| add(path, json!(1)))
}

/// Returns operations that remove all annotations with slot names.
fn remove_slot_names(pod: &Value) -> impl Iterator<Item = PatchOperation> {
    pod.pointer("/metadata/annotations")
        .and_then(Value::as_object)
        .into_iter()
        .flat_map(|all| all.keys())
        .filter(|key| key.starts_with(names::SLOT_NAMES_PREFIX))
        .map(|key| remove(&metadata_path("annotations", key)))
}

/// Returns an operation that adds the managed label, if the pod or Job lacks it.
pub(super) fn missing_label(object: &Value) -> Option<PatchOperation> {
    let is_labelled =
        metadata_value(object, "labels", names::MANAGED) == Some(names::MANAGED_VALUE);
    (!is_labelled).then(|| set(object, "labels", names::MANAGED, names::MANAGED_VALUE))
}

/// Returns an operation that adds the scheduling gate, if the pod lacks it.
fn missing_gate(pod: &Value) -> Option<PatchOperation> {
    let gate = json!({"name": names::GATE});
    match pod
        .pointer("/spec/schedulingGates")
        .and_then(Value::as_array)
    {
        Some(gates) if gates.iter().any(|gate| gate["name"] == names::GATE) => None,
        Some(_) => Some(add("/spec/schedulingGates/-", gate)),
        None => Some(add("/spec/schedulingGates", json!([gate]))),
    }
}

/// The "attempt" policy: raises the attempt when a waiting pod's request is edited, invalidating
/// all earlier decisions about the pod.
///
/// The new attempt is derived from the old object; a value supplied by the editor is ignored. The
/// gate can be missing here only if the pod's manifest was applied or replaced it. It is then
/// restored, so the pod keeps waiting.
pub(super) fn attempt(update: Update<'_>) -> Vec<PatchOperation> {
    let pod = update.new;
    let mut patch = Vec::new();
    if update.is_edit() {
        patch.extend(raised_attempt(update.old, pod));
    }

    let gate = missing_gate(pod);
    if gate.is_some() || update.apply_drops_label() {
        patch.extend(missing_label(pod));
    }
    patch.extend(gate);
    patch
}

/// Returns operations that raise the attempt of a pod or Job.
pub(super) fn raised_attempt(old: &Value, pod: &Value) -> Vec<PatchOperation> {
    let before = metadata_value(old, "annotations", names::ATTEMPT).unwrap_or("0");
    let is_raisable =
        before.len() <= ATTEMPT_DIGITS_MAX && before.bytes().all(|byte| byte.is_ascii_digit());
    match before.parse::<u64>() {
        Ok(number) if is_raisable => {
            let raised = number.saturating_add(1).to_string();
            if metadata_value(pod, "annotations", names::ATTEMPT) == Some(&raised) {
                return Vec::new();
            }
            vec![set(pod, "annotations", names::ATTEMPT, &raised)]
        }
        // "timed-out" is final.
        _ => Vec::new(),
    }
}

/// The "claim-user" policy: defaults a claim's `spec.user` to its creator.
pub(super) fn claim_user(claim: &Value, creator: &str) -> Vec<PatchOperation> {
    match claim.pointer("/spec/user").and_then(Value::as_str) {
        None | Some("") => vec![add("/spec/user", creator.into())],
        Some(_) => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies a mutation, asserts that it is idempotent, and returns the result.
    fn patched(object: &Value, patch: impl Fn(&Value) -> Vec<PatchOperation>) -> Value {
        let mut changed = object.clone();
        for operation in patch(object) {
            let (path, value) = match operation {
                PatchOperation::Add { path, value } => (path, Some(value)),
                PatchOperation::Remove { path } => (path, None),
                PatchOperation::Test { .. } => panic!("{operation:?}"),
            };
            let (parent, key) = path.rsplit_once('/').unwrap();
            let key = key.replace("~1", "/");
            match (changed.pointer_mut(parent).unwrap(), value) {
                (Value::Array(list), Some(value)) if key == "-" => list.push(value),
                (parent, Some(value)) => parent[key] = value,
                (parent, None) => {
                    parent.as_object_mut().unwrap().remove(&key).unwrap();
                }
            }
        }
        assert_eq!(patch(&changed), [], "not idempotent: {changed}");
        changed
    }

    #[test]
    fn gating_preserves_existing_gates_and_labels() {
        let request = json!({"sluice.dev/slots": "gpu"});
        let gated = json!({
            "metadata": {"annotations": request, "labels": {"sluice.dev/managed": "true"}},
            "spec": {"schedulingGates": [{"name": "sluice.dev/slots"}]},
        });
        let plain = json!({"metadata": {"annotations": request}, "spec": {}});
        assert_eq!(patched(&plain, gate), gated);
        let own = json!({
            "metadata": {"annotations": request, "labels": {"app": "x", "sluice.dev/managed": "false"}},
            "spec": {"schedulingGates": [{"name": "other"}]},
        });
        let both = json!({
            "metadata": {"annotations": request, "labels": {"app": "x", "sluice.dev/managed": "true"}},
            "spec": {"schedulingGates": [{"name": "other"}, {"name": "sluice.dev/slots"}]},
        });
        assert_eq!(patched(&own, gate), both);
    }

    #[test]
    fn copied_pod_drops_grant_and_is_gated_again() {
        let record = json!({
            "example.com/note": "x", "sluice.dev/granted": "{}", "sluice.dev/tokens": "gpu=1",
            "sluice.dev/lock-tokens": "deploy=1", "sluice.dev/attempt": "3",
            "sluice.dev/slot-names.gpu": "2,3", "sluice.dev/slot-names.staging": "amber",
        });
        let mut copy = json!({
            "metadata": {"annotations": record, "labels": {"sluice.dev/managed": "true"},
                "finalizers": ["sluice.dev/confirm-end", "example.com/mine"]},
            "spec": {"nodeName": "node-1"},
        });
        let bare = json!({
            "metadata": {"annotations": {"example.com/note": "x"}, "labels": {"sluice.dev/managed": "true"},
                "finalizers": ["example.com/mine"]},
            "spec": {"nodeName": "node-1"},
        });
        assert_eq!(
            patched(&copy, gate),
            bare,
            "a pod without a request is not gated"
        );
        copy["metadata"]["annotations"]["sluice.dev/locks"] = "deploy".into();
        let gated = json!({
            "metadata": {"annotations": {"example.com/note": "x", "sluice.dev/locks": "deploy"},
                "labels": {"sluice.dev/managed": "true"}, "finalizers": ["example.com/mine"]},
            "spec": {"schedulingGates": [{"name": "sluice.dev/slots"}]},
        });
        assert_eq!(patched(&copy, gate), gated);
    }

    #[test]
    fn attempt_is_incremented_from_old_value() {
        let pod = |attempt: Option<&str>| match attempt {
            Some(attempt) => json!({"metadata": {"annotations": {"sluice.dev/attempt": attempt}}}),
            None => json!({"metadata": {}}),
        };
        for (before, written, after) in [
            (None, None, Some("1")),
            (None, Some("7"), Some("1")),
            (Some("1"), None, Some("2")),
            (Some("999999999"), Some("x"), Some("1000000000")),
            // These attempts cannot be raised and are left as written. A validating policy denies
            // forged ones.
            (Some("timed-out"), Some("timed-out"), Some("timed-out")),
            (Some("1000000000"), Some("1000000000"), Some("1000000000")),
            (Some("+1"), Some("+1"), Some("+1")),
            (Some(""), Some(""), Some("")),
        ] {
            let changed = patched(&pod(written), |new| raised_attempt(&pod(before), new));
            assert_eq!(changed, pod(after), "{before:?}, {written:?}");
        }
    }

    #[test]
    fn replaced_pod_keeps_waiting() {
        let request = json!({"sluice.dev/slots": "gpu"});
        let manifest = json!({"metadata": {"annotations": request}, "spec": {}});
        let waiting = patched(&manifest, gate);
        let after = patched(&manifest, |new| {
            let (old, manager) = (&waiting, "kubectl-replace");
            attempt(Update { old, new, manager })
        });
        let mut expected = waiting.clone();
        expected["metadata"]["annotations"][names::ATTEMPT] = "1".into();
        assert_eq!(after, expected);
    }

    #[test]
    fn claim_user_defaults_to_creator() {
        let claim = |user: Value| json!({"spec": {"user": user}});
        let filled = |object| patched(&object, |it| claim_user(it, "dev"));
        assert_eq!(filled(json!({"spec": {}})), claim("dev".into()));
        assert_eq!(filled(claim("".into())), claim("dev".into()));
        assert_eq!(filled(claim("eve".into())), claim("eve".into()));
    }
}
