//! Starts a holder's timers when this process observes their events, even as a follower.
//!
//! An observation follows its event, so no timer fires early. Tested by `tests/sdk-sim/src/pauses.rs`.

use super::Request;
use super::claim::Renewal;
use crate::data::{End, Tick};

impl Request {
    /// Records the first observation of the grant, and of the latest renewal.
    pub(crate) fn start_timers(&mut self, now: Tick) {
        if self.is_lease_only() || self.termination() != End::Live {
            return;
        }
        if !self.view.is_gate_open() {
            // A restored backup can close a gate again.
            self.held_since = None;
            self.claim.renewed = None;
            return;
        }

        self.held_since.get_or_insert(now);
        if let Some(claim) = &self.view.claim
            && self
                .claim
                .renewed
                .is_none_or(|renewed| renewed.seq < claim.seq)
        {
            self.claim.renewed = Some(Renewal {
                seq: claim.seq,
                observed_at: now,
            });
        }
    }
}
