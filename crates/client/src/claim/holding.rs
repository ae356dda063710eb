//! The `Held` state of [`ClaimLifecycle`](super::lifecycle::ClaimLifecycle): renews a granted
//! claim, or polls it if it is pod-bound. No I/O.
//!
//! [`ClaimLease`] decides how each response affects the holder.

use super::messages::{Answer, Call, Moment, Renewal};
use crate::hold::ClaimLease;
use crate::store::{ClaimVersion, StoreError};

/// Returns the request that is due now, if any. `stale` means that the watch may have missed a
/// change.
pub(super) fn due(
    claim: &ClaimVersion,
    stale: bool,
    lease: &mut ClaimLease,
    at: &Moment,
) -> Option<Call> {
    if stale {
        return Some(Call::Read);
    }
    if !lease.due_in(at.now).is_zero() {
        return None;
    }
    let renewal = Renewal {
        seq: lease.send(at.now),
        after: lease.numbers().shown(),
        within: lease.try_timeout(),
        copies: lease.copies(),
    };
    // A pod-bound claim needs no renewal; a read is enough to detect a revocation.
    let only_looks = claim.spec.pod_ref.is_some() && !lease.needs_less();
    Some(match only_looks {
        true => Call::Confirm(renewal),
        false => Call::Renew(claim.at(), renewal),
    })
}

/// Handles a response. Returns whether the claim must be read next.
pub(super) fn answered(
    request: &Call,
    answer: Result<Answer, StoreError>,
    claim: &ClaimVersion,
    session: &str,
    lease: &mut ClaimLease,
    at: &Moment,
) -> bool {
    match (request, answer) {
        (_, Ok(Answer::Found { claim: found, .. } | Answer::Written(found)))
            if found.uid == claim.uid =>
        {
            match request {
                Call::Confirm(renewal) => {
                    lease.looked(renewal.seq, &found, session, at.now, at.roll);
                }
                _ => lease.seen(&found, session, at.now, at.roll),
            }
            false
        }
        (_, Ok(_)) | (Call::Renew(..), Err(StoreError::NotFound(_))) => {
            lease.vanished();
            false
        }
        // The next renewal returns the claim anyway.
        (Call::Read, Err(_)) => false,
        (_, Err(error)) => {
            lease.missed(at.now, at.roll);
            let is_open = matches!(error, StoreError::Unknown(_) | StoreError::Busy { .. });
            match request {
                Call::Renew(_, renewal) if !is_open => {
                    lease.refused(renewal.seq);
                    true
                }
                _ => false,
            }
        }
    }
}
