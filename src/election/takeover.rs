//! The timer after which a standby may take over the Lease.
//!
//! A silent watch does not distinguish a dead leader from a paused API server. The standby therefore
//! reads the Lease one retry period before it expires, and counts only time in which the server
//! responded. That only ever delays a takeover, so mandates still cannot overlap.

use std::time::Duration;

use super::timing::Mono;

/// The wait for one version of the Lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct TakeoverTimer {
    due: Mono,
    /// The duration of the record, if another process holds the Lease.
    held_for: Option<Duration>,
    /// Whether a read near the end of the wait has found the record unchanged.
    is_confirmed: bool,
}

impl TakeoverTimer {
    /// Creates the timer for a Lease that no other process holds.
    pub(super) fn unheld(due: Mono) -> Self {
        Self {
            due,
            ..Self::default()
        }
    }

    /// Creates the timer for another process's record, which was observed at `now`.
    pub(super) fn held(now: Mono, duration: Duration) -> Self {
        Self {
            due: now.after(duration),
            held_for: Some(duration),
            is_confirmed: false,
        }
    }

    /// Returns the earliest time for the takeover.
    pub(super) fn due(&self) -> Mono {
        self.due
    }

    /// Returns when to read the Lease, if a takeover still requires that.
    pub(super) fn read_due(&self, retry_period: Duration) -> Option<Mono> {
        if self.held_for.is_none() || self.is_confirmed {
            return None;
        }
        Some(Mono(self.due.0.saturating_sub(retry_period)))
    }

    /// Handles a successful read. The holder's renewal may be as slow, and may need a retry.
    pub(super) fn on_read(&mut self, started: Mono, now: Mono, retry_period: Duration) {
        if self.held_for.is_none() {
            return;
        }
        if self.read_due(retry_period).is_some_and(|due| due <= now) {
            self.is_confirmed = true;
            self.due = now.after(retry_period);
        }
        self.due = self.due.after(now.0.saturating_sub(started.0));
    }

    /// Restarts the wait, because the holder's requests may be failing too.
    pub(super) fn on_failure(&mut self, now: Mono) {
        if let Some(duration) = self.held_for {
            *self = Self::held(now, duration);
        }
    }
}
