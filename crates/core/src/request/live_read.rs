//! Paces the live reads of one object: at most one in flight, with backoff after failures.

use super::{Action, Actions};
use crate::data::backoff::{retry_delay, retry_delay_after_timeout};
use crate::data::{Tick, Uid};

/// The number of consecutive failures that are retried within a second. A leader does not last that
/// long without its API server, so further failures are specific to the object, such as a 403.
const FAST_RETRIES_MAX: u32 = 10;

/// The schedule of a repeated read from the API server.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct LiveRead {
    in_flight: bool,
    /// The earliest time for the next read.
    not_before: Tick,
    /// The number of consecutive reads that failed.
    failures: u32,
}

impl LiveRead {
    /// Returns `true` if a read may start now. If it is too early, schedules a wakeup.
    pub(super) fn poll_ready(&self, now: Tick, actions: &mut Actions) -> bool {
        if self.in_flight {
            return false;
        }
        if self.not_before > now {
            actions.push(Action::WakeAt(self.not_before));
            return false;
        }
        true
    }

    /// Sets the earliest time for the next read, overriding any backoff.
    pub(super) fn schedule(&mut self, at: Tick) {
        self.not_before = at;
    }

    /// Marks a read as in flight. Returns `false` if one already is.
    pub(super) fn start(&mut self) -> bool {
        !std::mem::replace(&mut self.in_flight, true)
    }

    /// Completes the read without changing the schedule.
    pub(super) fn finish(&mut self) {
        self.in_flight = false;
    }

    /// Completes the read, resets the backoff, and allows the next read at `next`.
    pub(super) fn finish_and_schedule(&mut self, next: Tick) {
        *self = Self {
            not_before: next,
            ..Self::default()
        };
    }

    /// Completes a read that failed, and backs off. `uid` seeds the jitter.
    pub(super) fn fail(&mut self, uid: &Uid, now: Tick) {
        self.in_flight = false;
        self.failures = self.failures.saturating_add(1);
        let fast = retry_delay_after_timeout(self.failures, uid.as_str());
        let slow = retry_delay(self.failures.saturating_sub(FAST_RETRIES_MAX), uid.as_str());
        self.not_before = now.after(fast.max(slow));
    }

    /// Returns the number of consecutive reads that failed.
    pub(super) fn failures(&self) -> u32 {
        self.failures
    }

    /// Discards the schedule and the backoff. A read in flight remains in flight.
    pub(super) fn without_schedule(self) -> Self {
        Self {
            in_flight: self.in_flight,
            ..Self::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn poll(read: &LiveRead, now: Tick) -> (bool, Actions) {
        let mut actions = Actions::new();
        (read.poll_ready(now, &mut actions), actions)
    }

    #[test]
    fn at_most_one_read_is_in_flight() {
        let mut read = LiveRead::default();
        assert!(read.start());
        assert!(!read.start());
        read.schedule(Tick(9));
        assert_eq!(poll(&read, Tick(0)), (false, vec![]));
        let mut read = read.without_schedule();
        assert!(!read.start());
        read.finish();
        assert_eq!(poll(&read, Tick(0)), (true, vec![]));
    }

    #[test]
    fn failures_back_off_until_a_read_succeeds() {
        let uid = Uid::from("uid-a");
        let mut read = LiveRead::default();
        read.fail(&uid, Tick(0));
        let first = read.not_before;
        assert_eq!(poll(&read, Tick(0)), (false, vec![Action::WakeAt(first)]));
        assert_eq!(poll(&read, first), (true, vec![]));
        read.fail(&uid, Tick(0));
        assert!(read.not_before > first);
        read.finish_and_schedule(Tick(0));
        read.fail(&uid, Tick(0));
        assert_eq!(read.not_before, first);
    }
}
