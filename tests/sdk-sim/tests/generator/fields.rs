//! The spec fields of the CRDs. A new field fails a test until it is generated or excluded.

use std::collections::BTreeSet;

use serde_json::Value;
use sluice_sdk_sim::workload::{Edit, Limit};

use super::options::has_timeout;
use super::{IsUsed, has_edit, has_limit, has_request, has_step, has_take};

/// Rows of fields, separated by spaces.
#[rustfmt::skip]
pub(super) const GENERATED: &[(&str, IsUsed)] = &[
    ("ConcurrencyLimit.slots", |workload| has_edit(workload, |_, edit| matches!(edit, Edit::Resize(_)))),
    ("ConcurrencyLimit.slotNames", |workload| has_limit(workload, |limit, _| matches!(limit, Limit::Slots { named: true, .. }))),
    ("ConcurrencyLimit.pausedNames", |workload| has_edit(workload, |_, edit| matches!(edit, Edit::PauseName(_)))),
    ("ConcurrencyLimit.mode", |workload| has_edit(workload, |limit, edit| limit != Limit::Lock && matches!(edit, Edit::Pause))),
    ("ConcurrencyLimit.order", |workload| has_limit(workload, |limit, set| limit != Limit::Lock && set.is_strict)),
    ("ConcurrencyLimit.reserveAfterSeconds", |workload| has_limit(workload, |_, set| set.reserve_after.is_some())),
    ("ConcurrencyLimit.sharing", |workload| has_limit(workload, |_, set| set.is_fair)),
    ("ConcurrencyLimit.maxSlotsPerNamespace", |workload| has_limit(workload, |_, set| set.quota.is_some())),
    ("ConcurrencyLimit.leaseDurationSeconds", |workload| has_limit(workload, |limit, set| limit != Limit::Lock && set.has_lease)),
    ("ConcurrencyLimit.lockDelaySeconds", |workload| has_limit(workload, |limit, _| matches!(limit, Limit::Slots { lock_delay, .. } if !lock_delay.is_zero()))),
    ("ConcurrencyLimit.decay.slots", |workload| has_edit(workload, |_, edit| matches!(edit, Edit::Refill(_)))),
    ("ConcurrencyLimit.decay.perSeconds SlotClaim.kind", |workload| has_take(workload, |_| true)),
    ("ConcurrencyLimit.allowedNamespaces.from Lock.allowedNamespaces.from", |workload| workload.processes.iter().any(|process| process.is_guest)),
    ("ConcurrencyLimit.perWorker.maxWorkers ConcurrencyLimit.perWorker.idleSeconds SlotClaim.slots.worker", |workload| has_limit(workload, |_, settings| settings.is_family)),
    ("Lock.mode", |workload| has_edit(workload, |limit, edit| limit == Limit::Lock && matches!(edit, Edit::Pause))),
    ("Lock.order", |workload| has_limit(workload, |limit, set| limit == Limit::Lock && set.is_strict)),
    ("Lock.leaseDurationSeconds", |workload| has_limit(workload, |limit, set| limit == Limit::Lock && set.has_lease)),
    ("Lock.idleSeconds", |workload| has_limit(workload, |limit, settings| settings.is_on_demand && limit == Limit::Lock)),
    ("SlotClaim.priority", |workload| has_request(workload, |step| step.priority != 0)),
    ("SlotClaim.timeoutSeconds", |workload| has_request(workload, has_timeout)),
    ("SlotClaim.maxHoldSeconds", |workload| has_step(workload, |step| step.has_max_hold)),
    ("SlotClaim.ifMissing", |workload| has_request(workload, |step| step.waits_if_missing)),
    ("SlotClaim.takeover", |workload| has_step(workload, |step| step.id.is_some())),
    ("SlotClaim.slots.minSlots", |workload| has_take(workload, |step| step.debt > 0)),
    ("SlotClaim.locks.lock SlotClaim.locks.mode", |workload| has_limit(workload, |limit, _| limit == Limit::Lock)),
];

/// The fields that the generator does not set.
const EXCLUDED: &[&str] = &[
    // The SDK sets them itself, from the request and its own state.
    "SlotClaim.holder SlotClaim.user SlotClaim.session SlotClaim.release SlotClaim.reusable SlotClaim.copies",
    "SlotClaim.leaseDurationSeconds SlotClaim.slots.limit SlotClaim.slots.slots SlotClaim.renew.seq SlotClaim.renew.time",
    // Workloads have no pods.
    "ConcurrencyLimit.releasePolicy ConcurrencyLimit.settleSeconds ConcurrencyLimit.terminatingTimeoutSeconds",
    "ConcurrencyLimit.startup.until ConcurrencyLimit.startup.timeoutSeconds ConcurrencyLimit.perWorker.podLabel",
    "Lock.releasePolicy Lock.settleSeconds Lock.terminatingTimeoutSeconds",
    "SlotClaim.podRef.name SlotClaim.podRef.uid",
    // Once a namespace is admitted, a client cannot distinguish a selector from `from: All`.
    "ConcurrencyLimit.allowedNamespaces.selector Lock.allowedNamespaces.selector",
    // It reaches clients as the `slots` of the worker's limit.
    "ConcurrencyLimit.perWorker.overrides",
    // A client cannot distinguish `maxSlots` from `maxSlotsPerNamespace`, which is generated. A weight only reorders namespaces.
    "ConcurrencyLimit.namespaceShares",
    // A claim waits with the same reason as for `mode: Paused`, which is generated.
    "ConcurrencyLimit.pausedWorkers",
    // It changes only messages.
    "ConcurrencyLimit.pauseReason Lock.pauseReason",
    // The ledger applies it as for a limit, where it is generated.
    "Lock.lockDelaySeconds",
    // It supersedes requests, so two runs would do different work.
    "SlotClaim.onlyLatest",
    // `sweep` and `requests/holds.rs` test holds, which no client renews.
    "SlotClaim.renew.until",
];

#[test]
fn every_spec_field_is_generated_or_excluded() {
    let rows = GENERATED.iter().map(|(names, _)| names).chain(EXCLUDED);
    let mut listed = BTreeSet::new();
    for name in rows.flat_map(|names| names.split_whitespace()) {
        assert!(listed.insert(name.to_owned()), "{name} is listed twice");
    }

    let actual = spec_fields();
    let (missing, stale) = (&actual - &listed, &listed - &actual);
    assert!(
        missing.is_empty(),
        "add a generator or an exclusion for {missing:?}"
    );
    assert!(stale.is_empty(), "remove the entries for {stale:?}");
}

/// Returns the paths of all spec fields, as `Kind.field.field`. A namespace selector counts as one field.
fn spec_fields() -> BTreeSet<String> {
    let mut fields = BTreeSet::new();
    for crd in sluice::api::all_crds() {
        let schema = serde_json::to_value(&crd.spec.versions[0].schema).unwrap();
        collect_leaves(
            &schema["openAPIV3Schema"]["properties"]["spec"],
            crd.spec.names.kind,
            &mut fields,
        );
    }
    fields
}

fn collect_leaves(schema: &Value, path: String, leaves: &mut BTreeSet<String>) {
    let properties = schema.get("items").unwrap_or(schema)["properties"].as_object();
    let Some(properties) = properties.filter(|_| !path.ends_with(".selector")) else {
        leaves.insert(path);
        return;
    };
    for (name, schema) in properties {
        collect_leaves(schema, format!("{path}.{name}"), leaves);
    }
}
