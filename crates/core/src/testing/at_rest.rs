//! Invariants that hold once a history has converged.

use std::collections::BTreeMap;

use super::harness::Harness;
use super::limit_spec;
use super::server::{entries, limit};
use crate::bounds::RECHECK_EVERY;
use crate::*;

/// Long enough for every poll to be due at least once.
const OBSERVED_SECONDS: u64 = RECHECK_EVERY.0 / 1_000 + 2;

/// Asserts that finished pods and Jobs cost no reads, writes or memory, even after a recount has
/// listed them.
pub(crate) fn assert_finished_requests_cost_nothing(seed: u64, harness: &mut Harness) {
    // A relist makes the next limit list all requests.
    for controller in std::mem::take(&mut harness.controllers) {
        harness.wake(controller);
    }
    harness.server.create_limit(limit("late"), limit_spec(1));
    harness.settle_seconds(2 * OBSERVED_SECONDS);

    harness.traffic = Some(Vec::new());
    harness.settle_seconds(OBSERVED_SECONDS);
    let mut traffic = harness.traffic.take().unwrap_or_default();
    traffic.retain(|effect| !is_outstanding_work(harness, effect));
    assert!(traffic.is_empty(), "seed {seed}: not quiet: {traffic:?}");

    for controller in &harness.controllers {
        for request in controller.ledger.requests.values() {
            let is_needed = request.is_claim() || request.termination() == End::Live;
            assert!(is_needed, "seed {seed}: retained {request:?}");
        }
    }
}

/// Returns `true` for the retries of a pod that cannot be patched, and the deletion of an old claim.
fn is_outstanding_work(harness: &Harness, effect: &Effect) -> bool {
    match effect {
        Effect::Patch(patch) => harness.unpatchable.contains(&patch.uid),
        Effect::ReadRequest { uid, kind, .. } => {
            harness.unpatchable.contains(uid)
                || *kind == HolderKind::Claim && !harness.server.pods.contains_key(uid)
        }
        Effect::WriteStatus(write) => write.limit == limit("tenant"),
        Effect::ReadLimit(key) => *key == limit("tenant"),
        Effect::DeleteClaim(_) => true,
        _ => false,
    }
}

/// Asserts that a new ledger that reads the same objects counts the same running holders, and
/// grants nothing more.
///
/// The exceptions are the state that only a leader has (docs/internals/design.md, 5.4): the turns
/// and reservations of the queue, the delay after a rejected patch, and settling times.
pub(crate) fn assert_restart_changes_nothing(seed: u64, harness: &Harness) {
    let mut restarted = harness.restarted();
    restarted.drain();
    let log = restarted.server.format_log(40);

    let before = running_holders(harness, harness);
    let after = running_holders(&restarted, harness);
    assert_eq!(
        before, after,
        "seed {seed}: a restart changed the counts\n{log}"
    );

    for (uid, view) in &restarted.server.pods {
        if view.granted.is_none() || harness.server.pods[uid].granted.is_some() {
            continue;
        }
        let state = harness.controllers[0].ledger.request_state(uid);
        let is_exempt = matches!(
            state,
            Some(RequestState::Waiting(Some(
                Cause::Reserved(_) | Cause::RevealRefused(_)
            )))
        );
        assert!(
            is_exempt,
            "seed {seed}: a restart granted {uid}, which was {state:?}\n{log}"
        );
    }
}

/// Returns the leases in `cluster` whose holders are running in `original`.
fn running_holders(cluster: &Harness, original: &Harness) -> BTreeMap<(LimitKey, Uid), Amount> {
    let mut holders = BTreeMap::new();
    for (key, object) in &cluster.server.limits {
        for lease in entries(object) {
            let view = original.server.pods.get(&lease.uid);
            if view.is_some_and(|it| it.is_gate_open() && it.end() == End::Live) {
                holders.insert((key.clone(), lease.uid.clone()), lease.amount);
            }
        }
    }
    holders
}
