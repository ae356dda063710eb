//! Liveness of holds: under a stable leader, no hold outlives `until` by more than 15 s.
//!
//! The history checker verifies that no hold ends early.

use super::{CLOCK_PERCENT, claim_violation};
use crate::check::{Checker, Violation};
use crate::server::Server;
use crate::simulation::SECOND;

/// How late a hold may end, and how long a leader observes its last renewal first, in microseconds.
const GRACE: u64 = 15 * SECOND;

/// The conditions under which holds must end on time. All values are microseconds of true time.
#[derive(Clone, Copy, Debug)]
pub struct Stability {
    /// Faults may have affected holds that were created before this time.
    pub created_after: u64,
    /// The leader has been running since this time.
    pub leader_since: u64,
    /// How long the leader may need to observe a write and to respond to it.
    pub reaction: u64,
}

impl Checker {
    /// Checks that no hold is still granted after its deadline.
    pub fn holds_end(&self, server: &Server, stability: Stability) -> Result<(), Violation> {
        for (uid, seen) in &self.claims {
            let claim = &seen.claim;
            let is_held = claim.is_granted() && !claim.spec.release && self.is_clean(uid);
            if !is_held {
                continue;
            }
            let Some(until) = claim.until() else {
                continue;
            };
            let times = self.claim_times.get(uid).copied().unwrap_or_default();
            let observed = times.granted.max(times.renewed).max(stability.leader_since);
            let due = observed + GRACE * 100 / CLOCK_PERCENT + stability.reaction;
            let late = server.clock().0.saturating_sub(until.0);
            if times.created >= stability.created_after && server.now > due && late > GRACE {
                let what = format!("is still granted {} s after its end", late / SECOND);
                return claim_violation("10: a hold outlives its end", seen, &what);
            }
        }
        Ok(())
    }
}
