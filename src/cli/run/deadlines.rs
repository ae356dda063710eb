//! The deadlines at which a guardian terminates its command. Sans-IO: callers pass in the time.
//!
//! A holder stops trusting its lease one guard interval before the lease expires, and a controller
//! regrants the slots only after expiry (`docs/internals/design.md`, 5.5). The command therefore
//! receives SIGTERM at the start of the guard interval and SIGKILL halfway through it, at least one
//! second before anyone else can hold the slots.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::clock::Moment;

/// Minimum guard interval. Matches the SDK.
const GUARD_MIN: Duration = Duration::from_secs(2);
/// Maximum time between SIGTERM and SIGKILL after the slots are lost.
const GRACE: Duration = Duration::from_secs(5);
/// Maximum interval between deadline checks.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// A gap between checks that indicates that the guardian was stopped or starved of CPU.
const STOOD_STILL: Duration = Duration::from_secs(1);
/// Time allowed after a stall to read queued renewals before acting on the old deadlines.
const READS: Duration = Duration::from_secs(1);

/// The times at which a command is terminated.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::cli) struct Deadlines {
    /// When to send SIGTERM.
    pub(in crate::cli) term_at: Moment,
    /// When to send SIGKILL.
    pub(in crate::cli) kill_at: Moment,
}

impl Deadlines {
    /// Computes the deadlines for a lease of duration `lease` that the holder can trust for another
    /// `remaining`.
    pub(in crate::cli) fn of(lease: Duration, left: Duration, now: Moment) -> Self {
        let guard = (lease / 10).max(GUARD_MIN);
        let term_at = now.after(left);
        Self {
            term_at,
            kill_at: term_at.after(guard / 2),
        }
    }

    /// Shortens the deadlines after the slots are lost: SIGTERM now and SIGKILL after the grace
    /// period. Never extends a deadline.
    pub(super) fn cut(self, now: Moment) -> Self {
        Self {
            term_at: now.min(self.term_at),
            kill_at: self.kill_at.min(now.after(GRACE)),
        }
    }
}

/// The action that the guardian must take now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::cli) enum Due {
    /// Do nothing.
    Wait,
    /// Send SIGTERM.
    Term,
    /// Send SIGKILL.
    Kill,
}

/// Tracks a command's deadlines and whether its termination has begun.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::cli) struct Watch {
    deadlines: Deadlines,
    /// Whether SIGTERM or SIGKILL has been sent.
    asked: bool,
    /// The time of the last check.
    looked_at: Option<Moment>,
    /// The end of the catch-up period after a stall, during which renewals may still be unread.
    reads_until: Option<Moment>,
}

impl Watch {
    pub(in crate::cli) fn new(deadlines: Deadlines) -> Self {
        Self {
            deadlines,
            asked: false,
            looked_at: None,
            reads_until: None,
        }
    }

    /// Applies an acknowledged renewal, unless termination has begun.
    pub(in crate::cli) fn renewed(&mut self, deadlines: Deadlines) {
        if !self.asked {
            self.deadlines = deadlines;
        }
    }

    /// Records that the slots are lost or no longer being renewed.
    pub(in crate::cli) fn lost(&mut self, now: Moment) {
        if !self.asked {
            self.deadlines = self.deadlines.cut(now);
            (self.looked_at, self.reads_until) = (Some(now), None);
        }
    }

    /// Returns `true` once SIGTERM or SIGKILL has been sent.
    pub(super) fn has_asked(&self) -> bool {
        self.asked
    }

    /// Returns the action that is due at `now`.
    pub(in crate::cli) fn due(&mut self, now: Moment) -> Due {
        let looked_at = self.looked_at.replace(now);
        // Treat the first check as a stall: the guardian may have been stopped during startup.
        if looked_at.is_none_or(|it| now.left(it) > STOOD_STILL) {
            self.reads_until = Some(now.after(READS));
        }
        if !self.asked && self.reads_until.is_some_and(|it| now < it) {
            return Due::Wait;
        }
        if now >= self.deadlines.kill_at {
            self.asked = true;
            return Due::Kill;
        }
        if now >= self.deadlines.term_at && !self.asked {
            self.asked = true;
            return Due::Term;
        }
        Due::Wait
    }

    /// Returns how long the guardian may sleep before the next check.
    pub(in crate::cli) fn rest(&self, now: Moment) -> Duration {
        let next = if self.asked {
            self.deadlines.kill_at
        } else {
            let next = self.deadlines.term_at.min(self.deadlines.kill_at);
            self.reads_until.map_or(next, |it| it.max(next))
        };
        next.left(now).min(LOOK_EVERY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Moment = Moment(1_000_000);

    fn at(seconds: f64) -> Moment {
        START.after(Duration::from_secs_f64(seconds))
    }

    /// Returns the action due at `seconds` for a guardian that never stalls.
    fn due(watch: &mut Watch, seconds: f64) -> Due {
        let now = at(seconds);
        watch.looked_at = Some(now);
        watch.due(now)
    }

    fn deadlines(lease: u64, left: u64) -> Deadlines {
        Deadlines::of(Duration::from_secs(lease), Duration::from_secs(left), START)
    }

    /// For any lease duration, the command is killed at least one second before the lease expires.
    #[test]
    fn the_command_is_killed_before_others_can_get_the_slots() {
        for lease in [15_u64, 20, 60, 3_600, 86_400] {
            let guard = (lease as f64 / 10.0).max(2.0);
            let left = Duration::from_secs_f64(lease as f64 - guard);
            let deadlines = Deadlines::of(Duration::from_secs(lease), left, START);
            assert!(deadlines.term_at < deadlines.kill_at, "{lease}");
            let spare = at(lease as f64).left(deadlines.kill_at);
            assert!(spare >= Duration::from_secs(1), "{lease}: {spare:?}");
        }
    }

    #[test]
    fn the_command_is_asked_to_end_once_and_then_killed() {
        let mut watch = Watch::new(deadlines(15, 13));
        assert_eq!(due(&mut watch, 12.9), Due::Wait);
        assert_eq!(due(&mut watch, 13.0), Due::Term);
        assert_eq!(due(&mut watch, 13.5), Due::Wait);
        assert_eq!(due(&mut watch, 14.0), Due::Kill);
        assert_eq!(due(&mut watch, 99.0), Due::Kill);
    }

    /// The guardian was stopped while `sluice` kept renewing the slots.
    #[test]
    fn a_guardian_that_stood_still_first_reads_what_it_was_told_meanwhile() {
        let slept = || {
            let mut watch = Watch::new(deadlines(15, 13));
            assert_eq!(watch.due(at(1.0)), Due::Wait);
            assert_eq!(watch.due(at(30.0)), Due::Wait);
            assert!(watch.rest(at(30.0)) > Duration::ZERO);
            watch
        };
        let mut renewed = slept();
        renewed.renewed(deadlines(15, 20));
        assert_eq!(renewed.due(at(30.1)), Due::Wait);
        renewed.renewed(deadlines(15, 41));
        assert_eq!(renewed.due(at(30.6)), Due::Wait);
        // If `sluice` is gone or silent, the old deadlines apply.
        let mut alone = slept();
        alone.lost(at(30.1));
        assert_eq!(alone.due(at(30.1)), Due::Kill);
        assert_eq!(slept().due(at(31.0)), Due::Kill);
        // Stopped before its first check.
        let mut new = Watch::new(deadlines(15, 13));
        assert_eq!(new.due(at(30.0)), Due::Wait);
        assert_eq!(new.due(at(31.0)), Due::Kill);
    }

    #[test]
    fn a_renewal_counts_until_the_command_is_asked_to_end() {
        let mut watch = Watch::new(deadlines(15, 13));
        watch.renewed(deadlines(15, 20));
        assert_eq!(due(&mut watch, 15.0), Due::Wait);
        assert_eq!(due(&mut watch, 20.0), Due::Term);
        watch.renewed(deadlines(15, 60));
        assert_eq!(due(&mut watch, 21.0), Due::Kill);
    }

    #[test]
    fn a_loss_of_the_slots_never_moves_the_deadlines_back() {
        let mut watch = Watch::new(deadlines(60, 54));
        watch.lost(at(10.0));
        assert_eq!(due(&mut watch, 10.0), Due::Term);
        watch.lost(at(12.0));
        assert_eq!(due(&mut watch, 14.9), Due::Wait);
        assert!(watch.rest(at(14.9)) <= Duration::from_millis(101));
        assert_eq!(due(&mut watch, 15.0), Due::Kill);
        let mut watch = Watch::new(deadlines(15, 13));
        watch.lost(at(13.5));
        assert_eq!(due(&mut watch, 13.5), Due::Term);
        assert_eq!(due(&mut watch, 14.0), Due::Kill);
    }
}
