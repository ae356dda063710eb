//! Helpers for directed tests of claims: builders and the holder's actions.

use super::harness::Harness;
use crate::*;

/// Returns a pending claim with a lease of `lease` seconds, which is denied if a limit is missing
/// or too small.
pub(crate) fn claim(name: &str, slots: &str, lease: u64) -> RequestView {
    let mut view = super::claim(name, slots);
    if let Ok(wants) = &mut view.parsed {
        wants.deny_missing = true;
        wants.fail_on_timeout = true;
    }
    view.claim.as_mut().unwrap().lease = Some(Span::seconds(lease));
    view
}

/// Returns a claim for one slot of `gpu` that times out after `seconds`.
pub(crate) fn claim_with_timeout(name: &str, seconds: u64) -> RequestView {
    let mut view = claim(name, "gpu=1", 600);
    if let Ok(wants) = &mut view.parsed {
        wants.timeout = Some(Span::seconds(seconds));
    }
    view
}

/// Applies a renewal, even if the claim has finished.
pub(crate) fn renew(harness: &mut Harness, uid: &Uid) {
    let mut view = harness.server.pods[uid].clone();
    view.claim.as_mut().unwrap().seq += 1;
    harness.server.put_pod(view);
}

pub(crate) fn release(harness: &mut Harness, uid: &Uid) {
    harness.server.release_claim(uid);
}

pub(crate) fn phase(harness: &Harness, uid: &Uid) -> Option<ClaimPhase> {
    let view = harness.server.pods.get(uid)?;
    Some(view.claim.as_ref()?.phase)
}
