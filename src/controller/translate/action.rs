//! Builds the JSON patch for each action on a request.
//!
//! Every patch is a compare-and-swap: it tests the uid and every field on which the decision was
//! based (docs/internals/design.md 5.1).

use serde_json::{Value, json};

use super::claim::claim_operations;
use super::job::job_operations;
use super::patch::{
    add, annotation_path, metadata_path, optional, record, remove, request_tests, test,
};
use crate::api::granted::GrantedKind;
use crate::api::names;
use crate::controller::transport::{PatchOperation, Subresource};
use crate::ledger::{HolderKind, Name, OpenGate, RequestAction, RequestPatch};

/// Returns the subresource to patch and the JSON patch for an action.
pub fn request_patch(patch: &RequestPatch) -> (Subresource, Vec<PatchOperation>) {
    let mut operations = vec![test("/metadata/uid", json!(patch.uid.as_str()))];
    if patch.kind == HolderKind::Job
        && let Some(job_ops) = job_operations(&patch.action)
    {
        operations.extend(job_ops);
        return (Subresource::Main, operations);
    }

    let subresource = match &patch.action {
        RequestAction::OpenGate(opening) => {
            operations.extend(open_gate_operations(opening, &patch.namespace));
            Subresource::Main
        }
        RequestAction::RaiseAttempt { from, gate, to } => {
            let attempt = annotation_path(names::ATTEMPT);
            let gate = format!("/spec/schedulingGates/{gate}/name");
            operations.push(test(&attempt, optional(from.as_ref())));
            operations.push(test(&gate, json!(names::GATE)));
            operations.push(add(&attempt, json!(to.to_string())));
            Subresource::Main
        }
        RequestAction::StripFinalizer { finalizers } => {
            let all = finalizers.iter().map(Name::as_str);
            let remaining = all.clone().filter(|name| *name != names::FINALIZER);
            operations.push(test("/metadata/finalizers", all.collect()));
            operations.push(add("/metadata/finalizers", remaining.collect()));
            Subresource::Main
        }
        RequestAction::Label { labelled: true } => {
            let label = metadata_path("labels", names::MANAGED);
            operations.push(add(&label, json!(names::MANAGED_VALUE)));
            Subresource::Main
        }
        RequestAction::Label { labelled: false } => {
            let labels = json!({names::MANAGED: names::MANAGED_VALUE});
            operations.push(test("/metadata/labels", Value::Null));
            operations.push(add("/metadata/labels", labels));
            Subresource::Main
        }
        RequestAction::Fail { reason, message } => {
            // Fail the pod only if its attempt is still `timed-out`: an older version may have been
            // restored from a backup.
            let attempt = annotation_path(names::ATTEMPT);
            operations.push(test(&attempt, json!(names::TIMED_OUT)));
            operations.push(add("/status/phase", json!("Failed")));
            operations.push(add("/status/reason", json!(reason)));
            operations.push(add("/status/message", json!(message.as_ref())));
            // kubectl displays the pod as SchedulingGated until this condition changes. Overwriting
            // is safe because nothing else writes a gated pod's conditions.
            let unscheduled = json!({
                "type": "PodScheduled", "status": "False", "reason": reason, "message": message.as_ref(),
            });
            operations.push(add("/status/conditions", json!([unscheduled])));
            Subresource::Status
        }
        RequestAction::Claim(action) => {
            operations.extend(claim_operations(action));
            Subresource::Status
        }
    };
    (subresource, operations)
}

fn open_gate_operations(opening: &OpenGate, namespace: &Name) -> Vec<PatchOperation> {
    let mut operations = request_tests(opening);
    // Slots are granted only after all other gates are removed, so Sluice's must be the only one.
    let gates = json!([{"name": names::GATE}]);
    operations.push(test("/spec/schedulingGates", gates));
    operations.push(remove("/spec/schedulingGates"));
    let record = record(opening);
    let text = record.render().unwrap_or_default();
    operations.push(add(&annotation_path(names::GRANTED), json!(text)));
    if let Some(tokens) = record.tokens(GrantedKind::ConcurrencyLimit, namespace.as_str()) {
        operations.push(add(&annotation_path(names::TOKENS), json!(tokens)));
    }

    if let Some(tokens) = record.tokens(GrantedKind::Lock, namespace.as_str()) {
        operations.push(add(&annotation_path(names::LOCK_TOKENS), json!(tokens)));
    }
    for (key, slot_names) in record.slot_name_annotations() {
        operations.push(add(&annotation_path(&key), json!(slot_names)));
    }
    if opening.is_confirmed_by_kubelet {
        let confirmed_by = annotation_path(names::CONFIRMED_BY);
        operations.push(add(&confirmed_by, json!(names::KUBELET)));
    }

    match &opening.finalizers {
        None => {}
        Some(others) if others.is_empty() => {
            operations.push(test("/metadata/finalizers", Value::Null));
            operations.push(add("/metadata/finalizers", json!([names::FINALIZER])));
        }
        Some(_) => operations.push(add("/metadata/finalizers/-", json!(names::FINALIZER))),
    }
    operations
}
