//! Holds: claims that end at `spec.renew.until` (docs/internals/design.md 5.5).
//!
//! This is the only deadline on the API server's clock. It is stored in the claim, so a new leader
//! does not restart it. That clock can jump, so the deadline is converted to this process's clock
//! on every reconcile, and a hold is reconciled at least every [`HOLD_CHECK_EVERY`].
//!
//! Tested in `ledger/tests/holds.rs` and the simulation.

use super::Request;
use super::termination::DeletionEvidence;
use crate::data::bounds::{HOLD_CHECK_EVERY, HOLD_OBSERVED_FOR};
use crate::data::{ClaimPhase, Micros, Now, Span, Tick};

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
        let observed = renewed
            .map(|renewed| renewed.observed_at)
            .or(self.presumed_since)?;
        let server = self.trusted_server_time(now);
        let at = if until > server {
            let remaining = until.0.saturating_sub(server.0).div_ceil(1000);
            now.tick.after(Span(remaining))
        } else {
            Tick(now.tick.0.saturating_sub(server.since(until).0))
        };
        Some(at.max(observed.after(HOLD_OBSERVED_FOR)))
    }

    /// Returns when the slots of a deleted or revoked hold are free. Returns `None` if it follows
    /// the rules of other claims: an unobserved renewal may have extended it, or it has expired
    /// and its claim records that.
    pub(super) fn hold_settles_at(&self, now: Now) -> Option<Tick> {
        let claim = self.view.claim.as_ref()?;
        if !self.is_hold() {
            return None;
        }

        let terms = claim.terms?;
        let since = self.presumed_since?;
        // The lease's linger time is about to be overwritten, so this limit's own lock delay at
        // grant time cannot be derived from it. The terms have the longest among the limits.
        let free_at = match (claim.phase, self.presence.gone()) {
            // Rounded up as for a claim that still exists, so that the deletion frees nothing early.
            (ClaimPhase::Revoked, gone) if claim.expired => {
                gone.map(|_| since.after(terms.linger().minus(terms.expiry())))?
            }
            (ClaimPhase::Revoked, _) | (ClaimPhase::Granted, Some(DeletionEvidence::Watched)) => {
                self.hold_ends_at(now)?.max(since).after(terms.lock_delay)
            }
            _ => return None,
        };
        Some(free_at.min(since.after(terms.linger())))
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
        let into_period = now.since(first).0.checked_rem(HOLD_CHECK_EVERY.0);
        let next = now.after(HOLD_CHECK_EVERY.minus(Span(into_period.unwrap_or(0))));
        deadline.min(if now < first { first } else { next })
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
