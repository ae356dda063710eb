//! Tracks the command's processes that cannot be signalled because they run as another user.
//!
//! `sudo` switches user only after it starts, and a script may call it at any time, so the check is
//! repeated with exponential backoff.

use std::time::Duration;

use nix::unistd::Pid;

use super::clock::Moment;

/// Delay before the first check. It doubles after every check, because each one scans the whole
/// process table.
const LOOK_AFTER: Duration = Duration::from_millis(250);

/// The processes known to be unsignallable, and the schedule for the next check.
#[derive(Debug)]
pub(super) struct Reach {
    look_at: Moment,
    pause: Duration,
    /// The processes that could not be signalled on the last attempt.
    pub(super) refused: Vec<Pid>,
    /// The most recently reported process.
    told: Option<Pid>,
}

impl Reach {
    /// Creates the state for a command that starts at `now`.
    pub(super) fn new(now: Moment) -> Self {
        Self {
            look_at: now.after(LOOK_AFTER),
            pause: LOOK_AFTER,
            refused: Vec::new(),
            told: None,
        }
    }

    /// Returns `true` if a check is due, and schedules the next one. Checks stop once a process has
    /// been reported.
    pub(super) fn is_due(&mut self, now: Moment) -> bool {
        if self.told.is_some() || now < self.look_at {
            return false;
        }
        self.pause = self.pause.saturating_mul(2);
        self.look_at = now.after(self.pause);
        true
    }

    /// Records the processes that could not be signalled. Returns the first one, unless it was the
    /// last one reported.
    pub(super) fn note(&mut self, refused: Vec<Pid>) -> Option<Pid> {
        self.refused = refused;
        let first = self.refused.first().copied()?;
        (self.told.replace(first) != Some(first)).then_some(first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_looked_at_ever_less_often_until_a_process_is_found() {
        let mut reach = Reach::new(Moment(0));
        let looks: Vec<u64> = (0..60_000)
            .filter(|now| reach.is_due(Moment(*now)))
            .collect();
        assert_eq!(looks, [250, 750, 1_750, 3_750, 7_750, 15_750, 31_750]);
        let [process, other] = [7, 8].map(Pid::from_raw);
        assert_eq!(reach.note(Vec::new()), None);
        assert_eq!(reach.note(vec![process, other]), Some(process));
        assert_eq!(reach.note(vec![process]), None);
        assert_eq!(reach.note(vec![other]), Some(other));
        assert!(!reach.is_due(Moment(u64::MAX)));
    }
}
