//! Exponential backoff with jitter, which keeps processes from retrying in lockstep.
//!
//! Used by everything that talks to a server. The ledger has a separate backoff, because it must be
//! deterministic.

use std::time::Duration;

/// The first delay of a poll. An API server needs a few milliseconds for the awaited write.
const POLL_DELAY_MIN: Duration = Duration::from_millis(2);

/// The sequence of delays after consecutive failures. After a success, start over with a new
/// `Backoff`.
#[derive(Clone, Debug)]
pub struct Backoff {
    longest: Duration,
    next: Duration,
}

impl Backoff {
    /// Creates a backoff that starts at `first` and doubles up to `longest`.
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self {
            longest,
            next: first,
        }
    }

    /// Creates the backoff for polling a state that usually changes within a few writes.
    pub const fn for_polls(longest: Duration) -> Self {
        Self::new(POLL_DELAY_MIN, longest)
    }

    /// Returns the next delay, scaled by a factor of 0.5 to 1.5. `roll` is a random number from 0
    /// to 1.
    pub fn pause(&mut self, roll: f64) -> Duration {
        let pause = self.next.mul_f64(0.5 + roll.clamp(0.0, 1.0));
        self.next = self.next.saturating_mul(2).min(self.longest);
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_maximum_with_jitter() {
        let seconds = Duration::from_secs;
        let mut backoff = Backoff::new(seconds(1), seconds(5));
        let pauses: Vec<u64> = (0..4).map(|_| backoff.pause(0.5).as_secs()).collect();
        assert_eq!(pauses, [1, 2, 4, 5]);
        assert_eq!(backoff.pause(0.0), seconds(5) / 2);
        assert_eq!(backoff.pause(1.0), seconds(15) / 2);
    }
}
