//! Delays and timeouts for the state machines, which have no timers.

use std::time::Duration;

use crate::data::Stamp;

/// A length of time with a known start. The default has already elapsed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Countdown {
    started: Stamp,
    length: Duration,
}

impl Countdown {
    pub(super) fn new(started: Stamp, length: Duration) -> Self {
        Self { started, length }
    }

    /// Starts the same length of time again.
    pub(super) fn restart(&mut self, now: Stamp) {
        self.started = now;
    }

    /// Returns the time that remains by the faster of the two clocks, or zero.
    pub(super) fn left(self, now: Stamp) -> Duration {
        self.length.saturating_sub(now.at_most_since(self.started))
    }
}
