//! Holds: claims that end at `spec.renew.until` (docs/internals/design.md 5.5).
//!
//! This is the only deadline on the API server's clock. It is stored in the claim, so a new leader
//! does not restart it. That clock can jump, so the deadline is converted to this process's clock
//! on every reconcile, and a hold is reconciled at least every [`HOLD_CHECK_EVERY`].
//!
//! A hold that is deleted or revoked early may still be in use until `until`, but for no longer than
//! its lease. Its slots are free at whichever of these two ends comes first:
//!
//! ```text
//!   deleted or revoked              until
//! ──────────┼─────────────────────────┼── lock delay ──┤ free
//!           └────────── linger: the lease and the lock delay ──────────┤ free
//! ```
//!
//! A hold is revoked only once its latest renewal has been granted for a short time, which lets the
//! holder confirm its grant, and corrects a wrong first `Date`. A deletion that no controller
//! observed may hide an extension, so that lease lingers for its maximum.
//!
//! Tested in `ledger/tests/holds.rs` and the simulation.

use super::Request;
use super::termination::DeletionEvidence;
use crate::data::bounds::{HOLD_CHECK_EVERY, HOLD_OBSERVED_FOR};
use crate::data::{ClaimPhase, ClaimView, Micros, Now, Tick};

/// How a hold has ended, which determines when its slots are free.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum HoldEnd {
    /// It was revoked or deleted before it expired, and its final `until` is known.
    EndedEarly,
    /// It expired, and its claim was deleted during the lock delay.
    ExpiredThenDeleted,
    /// The rules of other claims apply: it has not ended, an unobserved renewal may have extended
    /// it, or it has expired and its claim records that.
    LikeOtherClaims,
}

impl Request {
    /// Returns `true` if the request is a claim with an end time.
    pub(super) fn is_hold(&self) -> bool {
        self.view
            .claim
            .as_ref()
            .is_some_and(|claim| claim.until.is_some())
    }

    /// Returns when a hold ends: at `until`, but not before its latest renewal has been observed
    /// for [`HOLD_OBSERVED_FOR`].
    pub(super) fn hold_ends_at(&self, now: Now) -> Option<Tick> {
        let claim = self.view.claim.as_ref()?;
        let until = claim.until?;
        let renewed = self
            .claim
            .renewed
            .filter(|renewed| renewed.seq >= claim.seq);
        // If the latest renewal arrived together with the end of the claim, it counts from then.
        let observed = renewed
            .map(|renewed| renewed.observed_at)
            .or(self.presumed_since)?;

        let at = now.tick_at(until, self.trusted_server_time(now));
        Some(at.max(observed.after(HOLD_OBSERVED_FOR)))
    }

    /// Returns when the slots of a deleted or revoked hold are free. Returns `None` if the request
    /// follows the rules of other claims.
    pub(super) fn hold_settles_at(&self, now: Now) -> Option<Tick> {
        if !self.is_hold() {
            return None;
        }
        let claim = self.view.claim.as_ref()?;
        // The lease's linger time is about to be overwritten, so this limit's own lock delay at
        // grant time cannot be derived from it. The terms have the longest among the limits.
        let terms = claim.terms?;
        let since = self.presumed_since?;

        let free_at = match self.hold_end(claim) {
            HoldEnd::EndedEarly => self.hold_ends_at(now)?.max(since).after(terms.lock_delay),
            // The lock delay, rounded up as for a claim that still exists, so that the deletion frees
            // nothing early.
            HoldEnd::ExpiredThenDeleted => since.after(terms.linger().minus(terms.expiry())),
            HoldEnd::LikeOtherClaims => return None,
        };
        Some(free_at.min(since.after(terms.linger())))
    }

    fn hold_end(&self, claim: &ClaimView) -> HoldEnd {
        match (claim.phase, self.presence.gone()) {
            (ClaimPhase::Revoked, Some(_)) if claim.expired => HoldEnd::ExpiredThenDeleted,
            (ClaimPhase::Revoked, None) if claim.expired => HoldEnd::LikeOtherClaims,
            // A revoked claim cannot be renewed, and a watched deletion delivers the final version.
            (ClaimPhase::Revoked, _) | (ClaimPhase::Granted, Some(DeletionEvidence::Watched)) => {
                HoldEnd::EndedEarly
            }
            _ => HoldEnd::LikeOtherClaims,
        }
    }

    /// Returns when to reconcile the request for `deadline`: for a hold, no later than the next
    /// comparison with the server's clock.
    pub(super) fn next_check(&self, deadline: Tick, now: Tick) -> Tick {
        if !self.is_hold() {
            return deadline;
        }
        // Fixed times, because timers are not cancelled: each reconcile would otherwise start
        // another periodic timer.
        let first = self.first_seen.after(HOLD_OBSERVED_FOR);
        deadline.min(now.next_in_series(first, HOLD_CHECK_EVERY))
    }

    /// Returns the server's time. The first readings of a process may be wrong, so at first they
    /// are trusted only as far as the claim's creation time confirms them.
    fn trusted_server_time(&self, now: Now) -> Micros {
        let observed_for = now.tick.since(self.first_seen);
        if observed_for < HOLD_OBSERVED_FOR {
            now.server.min(self.view.arrival.after(observed_for))
        } else {
            now.server
        }
    }
}
