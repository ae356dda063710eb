//! Invariants that hold once a history has converged.

use super::harness::Harness;
use super::limit_spec;
use super::server::limit;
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
    harness.settle(2 * OBSERVED_SECONDS);

    harness.traffic = Some(Vec::new());
    harness.settle(OBSERVED_SECONDS);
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
