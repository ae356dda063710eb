//! Builds the manifest that creates a worker limit, and the patch that updates its spec.

use serde_json::{Value, json};

use super::super::transport::PatchOperation;
use super::patch::{add, annotation_path, remove, test, without_nulls};
use crate::api::{names, slot_names, worker};
use crate::convert::api_decay;
use crate::ledger::{
    Admits, FamilyRef, LimitKey, LimitSpec, Name, NamedSlots, Operator, Order, ReleasePolicy,
    Requirement, Sharing, Span, Uid,
};

/// Returns the manifest for a new worker limit.
pub fn child_manifest(limit: &LimitKey, family: &FamilyRef, spec: &LimitSpec) -> Value {
    let mut metadata = json!({
        "name": limit.name.as_str(),
        "namespace": limit.namespace.as_str(),
        "annotations": {
            names::PARENT_GENERATION: family.generation.to_string(),
            names::PARENT_SLOTS: family.slots.to_string(),
            names::PARENT_OVERRIDE: family.is_overridden.to_string(),
        },
        "ownerReferences": owners(family),
    });

    // The label lets kubectl display and select a worker by its original name.
    let name = limit
        .parent()
        .map(|(_, segment)| worker::name(segment.as_str()).into_owned());
    if let Some(name) = name.filter(|name| name.len() <= worker::MAX_LABEL_LENGTH) {
        metadata["labels"] = json!({names::WORKER: name});
    }

    json!({
        "apiVersion": names::API_VERSION,
        "kind": "ConcurrencyLimit",
        "metadata": metadata,
        "spec": spec_json(spec),
    })
}

fn owners(family: &FamilyRef) -> Value {
    json!([{
        "apiVersion": names::API_VERSION,
        "kind": "ConcurrencyLimit",
        "name": family.name.as_str(),
        "uid": family.uid.as_str(),
        "controller": true,
    }])
}

/// Returns a patch that updates the spec of a worker limit, conditional on its uid, its generation
/// and the family generation of its last update.
///
/// Labels and annotations added by administrators are preserved. If the limit was restored from a
/// backup without its owner reference (`is_lost`), the patch adds the reference again.
pub fn child_patch(
    uid: &Uid,
    generation: i64,
    parent_generation: i64,
    is_lost: bool,
    family: &FamilyRef,
    spec: &LimitSpec,
) -> Vec<PatchOperation> {
    let mut operations = vec![
        test("/metadata/uid", json!(uid.as_str())),
        test("/metadata/generation", json!(generation)),
        test(
            &annotation_path(names::PARENT_GENERATION),
            json!(parent_generation.to_string()),
        ),
        add(
            &annotation_path(names::PARENT_GENERATION),
            json!(family.generation.to_string()),
        ),
        add(
            &annotation_path(names::PARENT_SLOTS),
            json!(family.slots.to_string()),
        ),
        add(
            &annotation_path(names::PARENT_OVERRIDE),
            json!(family.is_overridden.to_string()),
        ),
        add("/spec", spec_json(spec)),
    ];

    // `remove` fails if the annotation is absent, so it is always added first.
    let manual = annotation_path(names::MANUAL_SLOTS);
    let slots = family.manual_slots.unwrap_or_default();
    operations.push(add(&manual, json!(slots.to_string())));
    if family.manual_slots.is_none() {
        operations.push(remove(&manual));
    }
    if is_lost {
        operations.push(add("/metadata/ownerReferences", owners(family)));
    }
    operations
}

/// Returns the fields of a spec that a worker inherits.
pub fn spec_json(spec: &LimitSpec) -> Value {
    let seconds = |span: Span| span.0 / 1000;
    let (order, reserve_after) = match spec.order {
        Order::Strict => ("Strict", None),
        Order::Backfill { reserve_after } => ("Backfill", Some(reserve_after)),
    };
    let mode = spec.mode.as_str();
    let (policy, settle) = match spec.release {
        ReleasePolicy::Confirmed => ("Confirmed", None),
        ReleasePolicy::Presumed { settle } => ("Presumed", Some(settle)),
    };
    let named = spec.names.as_deref();
    without_nulls(json!({
        "slots": spec.capacity,
        "slotNames": named.map(|named| slot_names::compact(named.list().iter().map(Name::as_str))),
        "pausedNames": named.and_then(paused_json),
        "mode": mode,
        "order": order,
        "reserveAfterSeconds": reserve_after.map(seconds),
        "sharing": (spec.sharing == Sharing::Fair).then_some("Fair"),
        "allowedNamespaces": admits_json(&spec.admits),
        "releasePolicy": policy,
        "settleSeconds": settle.map(seconds),
        "terminatingTimeoutSeconds": spec.terminating_timeout.map(seconds),
        "decay": spec.decay.map(api_decay),
        "maxSlotsPerNamespace": spec.namespace_max,
        "namespaceShares": shares_json(spec),
        "leaseDurationSeconds": spec.lease.map(seconds),
        "lockDelaySeconds": seconds(spec.lock_delay),
    }))
}

fn shares_json(spec: &LimitSpec) -> Option<Value> {
    let shares = spec.namespace_shares.iter().map(|(namespace, share)| {
        let share = json!({"weight": share.weight, "maxSlots": share.max});
        (namespace.as_str(), without_nulls(share))
    });
    (!spec.namespace_shares.is_empty()).then(|| shares.collect())
}

fn paused_json(names: &NamedSlots) -> Option<Value> {
    let paused = names
        .paused()
        .iter()
        .map(|(name, reason)| (name.as_str(), &**reason));
    (!names.paused().is_empty()).then(|| paused.collect())
}

fn admits_json(admits: &Admits) -> Value {
    let expression = |requirement: &Requirement| {
        let (operator, values) = match &requirement.operator {
            Operator::In(values) => ("In", Some(values)),
            Operator::NotIn(values) => ("NotIn", Some(values)),
            Operator::Exists => ("Exists", None),
            Operator::DoesNotExist => ("DoesNotExist", None),
        };
        let values = values.map(|all| all.iter().map(Name::as_str).collect::<Value>());
        let key = requirement.label.as_str();
        without_nulls(json!({"key": key, "operator": operator, "values": values}))
    };
    match admits {
        Admits::Same => json!({"from": "Same"}),
        Admits::All => json!({"from": "All"}),
        Admits::Selector(requirements) => {
            let expressions: Vec<Value> = requirements.iter().map(expression).collect();
            json!({"from": "Selector", "selector": {"matchExpressions": expressions}})
        }
    }
}
