//! The parts that JSON patches share: operations, paths, and the tests and record of a grant.

use serde_json::{Value, json};

use crate::api::granted::{Granted, GrantedKind, GrantedLease};
use crate::api::names;
use crate::api::status::LockMode;
use crate::controller::transport::PatchOperation;
use crate::convert::{api_slot_names, api_via};
use crate::ledger::{Amount, Attempt, JobSize, LimitKind, Name, OpenGate};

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
        // A whole Job's own label overrides its template's, so the grant also depends on its absence.
        if opening.inherited_labels.contains(key) {
            vec![(format!("/spec/template{own}"), value), (own, &None)]
        } else {
            vec![(own, value)]
        }
    });

    annotations
        .into_iter()
        .chain(labels)
        .map(|(path, value)| test(&path, optional(value.as_ref())))
        .collect()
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
        parallel_pods: opening.job_size.map(JobSize::parallel_pods),
    }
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
        via: lease.via.map(api_via),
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
