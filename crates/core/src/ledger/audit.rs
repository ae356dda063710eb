//! Consistency checks that recompute the ledger's derived state from its durable state.
//!
//! The audit shares no code with the decision logic, so that it cannot repeat the same mistakes.
//! Each layer checks itself (`limit/audit.rs`, `request/audit.rs`), and this module checks the
//! layers against each other. The audit runs after every step of a ledger test (less often with
//! many requests), and after every eighth batch of updates in debug builds of the controller.

use std::collections::{BTreeMap, BTreeSet};

use super::Ledger;
use crate::data::{LimitKey, Uid, sum};
use crate::limit::Violation;
use crate::request::PhaseKind;

/// An invariant violation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InvariantViolation {
    /// The number of the invariant in docs/internals/design.md, section 5.2, or 0 for internal
    /// bookkeeping.
    pub invariant: u8,
    /// A description of the violation that names the affected object.
    pub what: String,
}

/// Returns all invariant violations in `ledger`.
pub fn audit(ledger: &Ledger) -> Vec<InvariantViolation> {
    let mut violations: Vec<Violation> = ledger
        .context
        .limits
        .iter()
        .flat_map(|(_, limit)| limit.audit())
        .collect();
    for (uid, request) in &ledger.requests {
        // An enqueued request has not been reconciled yet, so its state may be stale.
        if !ledger.work_queue.has_request(uid) {
            violations.extend(request.audit(&ledger.context));
            if ledger.leads() {
                violations.extend(request.audit_references(&ledger.context));
            }
            if ledger.leads() && !ledger.is_indexed(request) {
                let indexed = ledger.context.holder_index.get(uid);
                let state = request.queue_state();
                let held = request.held();
                violations.push((
                    0,
                    format!("{uid} is {state:?} and holds {held:?}, but is indexed as {indexed:?}"),
                ));
            }
        }

        if !ledger.context.queues.contains(request.queue_state()) {
            violations.push((
                0,
                format!("{uid} is marked as queued but is missing from its queue"),
            ));
        }
    }

    audit_indexes(ledger, &mut violations);
    audit_inheritance(ledger, &mut violations);
    audit_worker_index(ledger, &mut violations);
    audit_history(ledger, &mut violations);
    let violation = |(invariant, what)| InvariantViolation { invariant, what };
    violations.into_iter().map(violation).collect()
}

/// Checks that every change of a family has reached its workers.
fn audit_inheritance(ledger: &Ledger, violations: &mut Vec<Violation>) {
    let limits = &ledger.context.limits;
    for key in limits.keys() {
        if !limits.is_inheritance_current(key) {
            violations.push((0, format!("{key} has missed a change of its family")));
        }
    }
}

/// Checks that every change of a worker has reached the index, once no such change is pending.
fn audit_worker_index(ledger: &Ledger, violations: &mut Vec<Violation>) {
    let is_pending = ledger.work_queue.has_requests()
        || ledger.context.limits.has_changed_workers()
        || ledger.loop_guard.suspended_requests().next().is_some();
    if ledger.leads() && !is_pending {
        let misindexed = ledger.misindexed_workers().into_iter();
        violations.extend(misindexed.map(|what| (0, what)));
    }
}

/// Checks the usage that the history reports against the leases.
fn audit_history(ledger: &Ledger, violations: &mut Vec<Violation>) {
    let Some(history) = ledger.history.as_ref() else {
        return;
    };
    if !ledger.leads() {
        return;
    }

    let is_granted = |uid: &Uid| {
        ledger.requests.get(uid).is_some_and(|request| {
            request.is_lease_only() || request.phase_kind() == PhaseKind::Held
        })
    };
    for (key, limit) in ledger.context.limits.iter() {
        let granted = limit.retained().filter(|(uid, _)| is_granted(uid));
        let slots = sum(granted.map(|(_, amount)| amount.slots_held()));
        if let Some(counted) = history.in_use(key).filter(|counted| *counted != slots) {
            let what = format!("{key} has {slots} granted slots, but the history counts {counted}");
            violations.push((0, what));
        }
    }
}

/// Checks that each request indexes exactly its own leases, and that every lease belongs to a
/// request.
fn audit_indexes(ledger: &Ledger, violations: &mut Vec<Violation>) {
    let mut holders: BTreeMap<&Uid, BTreeSet<&LimitKey>> = BTreeMap::new();
    for (key, limit) in ledger.context.limits.iter() {
        for uid in limit.holders() {
            holders.entry(uid).or_default().insert(key);
        }
    }

    for (uid, request) in &ledger.requests {
        let held = holders.remove(uid).unwrap_or_default();
        if !held.iter().copied().eq(request.held()) {
            let indexed = request.held();
            violations.push((
                0,
                format!("{uid} holds {held:?}, but its index lists {indexed:?}"),
            ));
        }
    }

    for (uid, held) in holders {
        violations.push((0, format!("unknown request {uid} holds {held:?}")));
    }
}
