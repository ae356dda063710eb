//! The deadlines at which a guardian terminates its command. Sans-IO: callers pass in the time.
//!
//! A holder stops trusting its lease one guard interval before the lease expires, and a controller
//! regrants the slots only after expiry (`docs/internals/design.md`, 5.5). The command therefore
//! receives SIGTERM at the start of the guard interval and SIGKILL halfway through it, at least one
//! second before anyone else can hold the slots. With `--grace`, SIGKILL also uses the lock delay, and
//! SIGTERM comes as early as necessary.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::clock::SystemInstant;

/// Minimum guard interval. Matches the SDK.
const GUARD_MIN: Duration = Duration::from_secs(2);
/// Default for the maximum time between SIGTERM and SIGKILL after the slots are lost.
pub(crate) const GRACE: Duration = Duration::from_secs(5);
/// Maximum interval between deadline checks.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A gap between checks that indicates that the guardian was stopped or starved of CPU.
const STALL_THRESHOLD: Duration = Duration::from_secs(1);
/// Time allowed after a stall to read queued renewals before acting on the old deadlines.
const CATCH_UP_PERIOD: Duration = Duration::from_secs(1);

/// The times at which a command is terminated.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Deadlines {
    /// When to send SIGTERM.
    pub(crate) term_at: SystemInstant,
    /// When to send SIGKILL.
    pub(crate) kill_at: SystemInstant,
    /// The maximum time between SIGTERM and SIGKILL after the slots are lost.
    pub(crate) grace: Duration,
}

impl Deadlines {
    /// Computes the deadlines for a lease of duration `lease` that the holder can trust for another
    /// `remaining`.
    pub(crate) fn of(lease: Duration, remaining: Duration, now: SystemInstant) -> Self {
        let guard = (lease / 10).max(GUARD_MIN);
        let term_at = now.after(remaining);
        Self {
            term_at,
            kill_at: term_at.after(guard / 2),
            grace: GRACE,
        }
    }

    /// Separates SIGTERM from SIGKILL by at least `grace`. No one else can hold the slots for
    /// `lock_delay` after the lease has expired.
    pub(crate) fn with_grace(self, grace: Duration, lock_delay: Duration) -> Self {
        let kill_at = self.kill_at.after(lock_delay);
        Self {
            term_at: self.term_at.min(kill_at.before(grace)),
            kill_at,
            grace,
        }
    }

    /// Returns the longest grace period that leaves a renewal, which is sent after a third of the
    /// lease, time to be retried.
    pub(crate) fn longest_grace(lease: Duration, lock_delay: Duration) -> Duration {
        (lease / 2).saturating_add(lock_delay)
    }

    /// Shortens the deadlines after the slots are lost: SIGTERM now and SIGKILL after the grace
    /// period. Never extends a deadline.
    pub(crate) fn shortened(self, now: SystemInstant) -> Self {
        Self {
            term_at: now.min(self.term_at),
            kill_at: self.kill_at.min(now.after(self.grace)),
            ..self
        }
    }
}

/// The action that the guardian must take now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DeadlineAction {
    /// Do nothing.
    Wait,
    /// Send SIGTERM.
    Term,
    /// Send SIGKILL.
    Kill,
}

/// Tracks a command's deadlines and whether its termination has begun.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct DeadlineTracker {
    deadlines: Deadlines,
    /// Whether SIGTERM or SIGKILL has been sent.
    terminating: bool,
    /// The time of the last check.
    checked_at: Option<SystemInstant>,
    /// The end of the catch-up period after a stall, during which renewals may still be unread.
    catch_up_until: Option<SystemInstant>,
}

impl DeadlineTracker {
    pub(crate) fn new(deadlines: Deadlines) -> Self {
        Self {
            deadlines,
            terminating: false,
            checked_at: None,
            catch_up_until: None,
        }
    }

    /// Applies an acknowledged renewal, unless termination has begun.
    pub(crate) fn on_renewal(&mut self, deadlines: Deadlines) {
        if !self.terminating {
            self.deadlines = deadlines;
        }
    }

    /// Records that the slots are lost or no longer being renewed.
    pub(crate) fn on_loss(&mut self, now: SystemInstant) {
        if !self.terminating {
            self.deadlines = self.deadlines.shortened(now);
            self.checked_at = Some(now);
            self.catch_up_until = None;
        }
    }

    /// Returns `true` once SIGTERM or SIGKILL has been sent.
    pub(super) fn is_terminating(&self) -> bool {
        self.terminating
    }

    /// Returns the action that is due at `now`.
    pub(crate) fn due(&mut self, now: SystemInstant) -> DeadlineAction {
        let checked_at = self.checked_at.replace(now);
        // Treat the first check as a stall: the guardian may have been stopped during startup.
        if checked_at.is_none_or(|checked_at| now.saturating_since(checked_at) > STALL_THRESHOLD) {
            self.catch_up_until = Some(now.after(CATCH_UP_PERIOD));
        }
        if !self.terminating && self.catch_up_until.is_some_and(|until| now < until) {
            return DeadlineAction::Wait;
        }

        if now >= self.deadlines.kill_at {
            self.terminating = true;
            return DeadlineAction::Kill;
        }
        if now >= self.deadlines.term_at && !self.terminating {
            self.terminating = true;
            return DeadlineAction::Term;
        }
        DeadlineAction::Wait
    }

    /// Returns how long the guardian may sleep before the next check.
    pub(crate) fn next_timeout(&self, now: SystemInstant) -> Duration {
        let next = if self.terminating {
            self.deadlines.kill_at
        } else {
            let next = self.deadlines.term_at.min(self.deadlines.kill_at);
            self.catch_up_until.map_or(next, |until| until.max(next))
        };
        next.saturating_since(now).min(POLL_INTERVAL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: SystemInstant = SystemInstant(1_000_000);

    fn at(seconds: f64) -> SystemInstant {
        START.after(Duration::from_secs_f64(seconds))
    }

    /// Returns the action due at `seconds` for a guardian that never stalls.
    fn due(tracker: &mut DeadlineTracker, seconds: f64) -> DeadlineAction {
        let now = at(seconds);
        tracker.checked_at = Some(now);
        tracker.due(now)
    }

    fn deadlines(lease: u64, remaining: u64) -> Deadlines {
        Deadlines::of(
            Duration::from_secs(lease),
            Duration::from_secs(remaining),
            START,
        )
    }

    /// For any lease duration, the command is killed at least one second before the lease expires.
    #[test]
    fn command_is_killed_before_lease_expires() {
        for lease in [15_u64, 20, 60, 3_600, 86_400] {
            let guard = (lease as f64 / 10.0).max(2.0);
            let remaining = Duration::from_secs_f64(lease as f64 - guard);
            let deadlines = Deadlines::of(Duration::from_secs(lease), remaining, START);
            assert!(deadlines.term_at < deadlines.kill_at, "{lease}");
            let margin = at(lease as f64).saturating_since(deadlines.kill_at);
            assert!(margin >= Duration::from_secs(1), "{lease}: {margin:?}");
        }
    }

    #[test]
    fn grace_uses_the_lock_delay_before_it_advances_sigterm() {
        let seconds = Duration::from_secs;
        for (grace, lock_delay, term_at, kill_at) in [
            (30, 0, 27.0, 57.0),
            (30, 20, 47.0, 77.0),
            (30, 60, 54.0, 117.0),
        ] {
            let both = deadlines(60, 54).with_grace(seconds(grace), seconds(lock_delay));
            assert_eq!((both.term_at, both.kill_at), (at(term_at), at(kill_at)));
            assert_eq!(both.shortened(at(10.0)).kill_at, at(40.0));
        }
    }

    #[test]
    fn sigterm_is_sent_once_before_sigkill() {
        let mut tracker = DeadlineTracker::new(deadlines(15, 13));
        assert_eq!(due(&mut tracker, 12.9), DeadlineAction::Wait);
        assert_eq!(due(&mut tracker, 13.0), DeadlineAction::Term);
        assert_eq!(due(&mut tracker, 13.5), DeadlineAction::Wait);
        assert_eq!(due(&mut tracker, 14.0), DeadlineAction::Kill);
        assert_eq!(due(&mut tracker, 99.0), DeadlineAction::Kill);
    }

    /// The guardian was stopped while `sluice` kept renewing the slots.
    #[test]
    fn stalled_guardian_reads_pending_renewals_first() {
        let stalled = || {
            let mut tracker = DeadlineTracker::new(deadlines(15, 13));
            assert_eq!(tracker.due(at(1.0)), DeadlineAction::Wait);
            assert_eq!(tracker.due(at(30.0)), DeadlineAction::Wait);
            assert!(tracker.next_timeout(at(30.0)) > Duration::ZERO);
            tracker
        };
        let mut on_renewal = stalled();
        on_renewal.on_renewal(deadlines(15, 20));
        assert_eq!(on_renewal.due(at(30.1)), DeadlineAction::Wait);
        on_renewal.on_renewal(deadlines(15, 41));
        assert_eq!(on_renewal.due(at(30.6)), DeadlineAction::Wait);
        // If `sluice` is gone or silent, the old deadlines apply.
        let mut orphaned = stalled();
        orphaned.on_loss(at(30.1));
        assert_eq!(orphaned.due(at(30.1)), DeadlineAction::Kill);
        assert_eq!(stalled().due(at(31.0)), DeadlineAction::Kill);
        // Stopped before its first check.
        let mut new = DeadlineTracker::new(deadlines(15, 13));
        assert_eq!(new.due(at(30.0)), DeadlineAction::Wait);
        assert_eq!(new.due(at(31.0)), DeadlineAction::Kill);
    }

    #[test]
    fn renewal_applies_only_before_sigterm() {
        let mut tracker = DeadlineTracker::new(deadlines(15, 13));
        tracker.on_renewal(deadlines(15, 20));
        assert_eq!(due(&mut tracker, 15.0), DeadlineAction::Wait);
        assert_eq!(due(&mut tracker, 20.0), DeadlineAction::Term);
        tracker.on_renewal(deadlines(15, 60));
        assert_eq!(due(&mut tracker, 21.0), DeadlineAction::Kill);
    }

    #[test]
    fn slot_loss_never_extends_deadlines() {
        let mut tracker = DeadlineTracker::new(deadlines(60, 54));
        tracker.on_loss(at(10.0));
        assert_eq!(due(&mut tracker, 10.0), DeadlineAction::Term);
        tracker.on_loss(at(12.0));
        assert_eq!(due(&mut tracker, 14.9), DeadlineAction::Wait);
        assert!(tracker.next_timeout(at(14.9)) <= Duration::from_millis(101));
        assert_eq!(due(&mut tracker, 15.0), DeadlineAction::Kill);
        let mut tracker = DeadlineTracker::new(deadlines(15, 13));
        tracker.on_loss(at(13.5));
        assert_eq!(due(&mut tracker, 13.5), DeadlineAction::Term);
        assert_eq!(due(&mut tracker, 14.0), DeadlineAction::Kill);
    }
}
