//! Tracks the command's processes that cannot be signalled because they run as another user.
//!
//! `sudo` switches user only after it starts, and a script may call it at any time, so the check is
//! repeated with exponential backoff.

use std::time::Duration;

use nix::unistd::Pid;

use super::clock::SystemInstant;

/// Delay before the first check. It doubles after every check, because each one scans the whole
/// process table.
const INITIAL_DELAY: Duration = Duration::from_millis(250);

/// The processes known to be unsignallable, and the schedule for the next check.
#[derive(Debug)]
pub(super) struct SignalAccess {
    next_check: SystemInstant,
    delay: Duration,
    /// The processes that could not be signalled on the last attempt.
    pub(super) unsignallable: Vec<Pid>,
    /// The most recently reported process.
    reported: Option<Pid>,
}

impl SignalAccess {
    /// Creates the state for a command that starts at `now`.
    pub(super) fn new(now: SystemInstant) -> Self {
        Self {
            next_check: now.after(INITIAL_DELAY),
            delay: INITIAL_DELAY,
            unsignallable: Vec::new(),
            reported: None,
        }
    }

    /// Returns `true` if a check is due, and schedules the next one. Checks stop once a process has
    /// been reported.
    pub(super) fn poll_check(&mut self, now: SystemInstant) -> bool {
        if self.reported.is_some() || now < self.next_check {
            return false;
        }

        self.delay = self.delay.saturating_mul(2);
        self.next_check = now.after(self.delay);
        true
    }

    /// Records the processes that could not be signalled. Returns the first one, unless it was the
    /// last one reported.
    pub(super) fn record(&mut self, unsignallable: Vec<Pid>) -> Option<Pid> {
        self.unsignallable = unsignallable;
        let first = self.unsignallable.first().copied()?;
        (self.reported.replace(first) != Some(first)).then_some(first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_back_off_until_a_process_is_found() {
        let mut access = SignalAccess::new(SystemInstant(0));
        let checks: Vec<u64> = (0..60_000)
            .filter(|now| access.poll_check(SystemInstant(*now)))
            .collect();
        assert_eq!(checks, [250, 750, 1_750, 3_750, 7_750, 15_750, 31_750]);
        let [process, other] = [7, 8].map(Pid::from_raw);
        assert_eq!(access.record(Vec::new()), None);
        assert_eq!(access.record(vec![process, other]), Some(process));
        assert_eq!(access.record(vec![process]), None);
        assert_eq!(access.record(vec![other]), Some(other));
        assert!(!access.poll_check(SystemInstant(u64::MAX)));
    }
}
