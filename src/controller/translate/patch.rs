//! Builds the JSON patch for each action on a request.
//!
//! Every patch is a compare-and-swap: it tests the uid and every field on which the decision was
//! based (docs/internals/design.md 5.1).

use serde_json::{Value, json};

use super::claim::claim_operations;
use super::job::job_operations;
use crate::api::granted::{Granted, GrantedKind, GrantedLease};
use crate::api::names;
use crate::api::status::LockMode;
use crate::api::via::Via as ApiVia;
use crate::controller::transport::{PatchOperation, Subresource};
use crate::convert::api_slot_names;
use crate::ledger::{
    Amount, Attempt, HolderKind, LimitKind, Name, OpenGate, RequestAction, RequestPatch, Via,
};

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

/// Returns `test` operations for every part of the request on which the grant was based.
pub(super) fn request_tests(opening: &OpenGate) -> Vec<PatchOperation> {
    let text = &opening.text;
    let annotations = [
        (names::ATTEMPT, &text.attempt),
        (names::SLOTS, &text.slots),
        (names::LOCKS, &text.locks),
        (names::RATE_LIMITS, &text.rates),
        (names::IF_MISSING, &text.if_missing),
    ];
    let annotations = annotations.map(|(key, value)| (annotation_path(key), value));
    let labels = opening.labels.iter().flat_map(|(key, value)| {
        let own = metadata_path("labels", key.as_str());
        if opening.inherited_labels.contains(key) {
            vec![(format!("/spec/template{own}"), value), (own, &None)]
        } else {
            vec![(own, value)]
        }
    });

    let all = annotations.into_iter().chain(labels);
    all.map(|(path, value)| test(&path, optional(value.as_ref())))
        .collect()
}

fn open_gate_operations(opening: &OpenGate, namespace: &Name) -> Vec<PatchOperation> {
    let mut operations = request_tests(opening);
    // Slots are granted only after all other gates are removed, so Sluice's must be the only one.
    let gates = json!([{"name": names::GATE}]);
    operations.push(test("/spec/schedulingGates", gates));
    operations.push(remove("/spec/schedulingGates"));
    let record = record(opening);
    let text = record_text(&record, opening);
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

/// Builds the grant record.
pub(super) fn record(opening: &OpenGate) -> Granted {
    let attempt = match opening.attempt {
        Attempt::Number(number) => number,
        Attempt::TimedOut => u32::MAX,
    };
    Granted {
        attempt,
        leases: opening.leases.iter().map(granted_lease).collect(),
    }
}

/// Serializes the grant record, with the membership of each lease.
pub(super) fn record_text(record: &Granted, opening: &OpenGate) -> String {
    let via: Vec<_> = opening.leases.iter().map(api_via).collect();
    record.render_with(&via).unwrap_or_default()
}

/// Converts the membership of a lease to its form in the grant record of a pod or claim.
pub(super) fn api_via(lease: &crate::ledger::GrantedLease) -> Option<ApiVia> {
    Some(match lease.via? {
        Via::Plain => ApiVia::Plain,
        Via::Key => ApiVia::Key,
        Via::Label(hash) => ApiVia::Label(hash),
    })
}

/// Converts a lease to its form in the grant record of a pod or claim.
pub(super) fn granted_lease(lease: &crate::ledger::GrantedLease) -> GrantedLease {
    let (slots, mode) = match lease.amount {
        Amount::Slots(slots) | Amount::Rate(slots) => (Some(slots), None),
        Amount::Shared => (None, Some(LockMode::Shared)),
        Amount::Exclusive => (None, Some(LockMode::Exclusive)),
    };
    GrantedLease {
        kind: match lease.limit.kind {
            LimitKind::Limit => GrantedKind::ConcurrencyLimit,
            LimitKind::Lock => GrantedKind::Lock,
        },
        namespace: lease.limit.namespace.to_string(),
        key: lease.limit.text(),
        uid: lease.limit_uid.to_string(),
        slots,
        slot_names: api_slot_names(lease.slot_names.as_deref()),
        mode,
        token: i64::try_from(lease.token.0).unwrap_or(i64::MAX),
    }
}

pub(super) fn test(path: &str, value: Value) -> PatchOperation {
    PatchOperation::Test {
        path: path.to_owned(),
        value,
    }
}

pub(crate) fn add(path: &str, value: Value) -> PatchOperation {
    PatchOperation::Add {
        path: path.to_owned(),
        value,
    }
}

pub(crate) fn remove(path: &str) -> PatchOperation {
    PatchOperation::Remove {
        path: path.to_owned(),
    }
}

/// Removes the null fields from a JSON object.
pub(super) fn without_nulls(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    object
}

/// Returns the `test` value for an optional string. `null` matches only an absent key.
pub(super) fn optional(text: Option<&Name>) -> Value {
    text.map_or(Value::Null, |text| json!(text.as_str()))
}

pub(super) fn annotation_path(key: &str) -> String {
    metadata_path("annotations", key)
}

/// Returns the escaped JSON pointer (RFC 6901) to a label or annotation.
pub(crate) fn metadata_path(map: &str, key: &str) -> String {
    let key = key.replace('~', "~0").replace('/', "~1");
    format!("/metadata/{map}/{key}")
}
