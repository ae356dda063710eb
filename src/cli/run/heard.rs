//! Decides which signals must be forwarded to the command. Sans-IO: callers pass in the time.
//!
//! A signal reaches the command directly if it is sent to the whole process group (a terminal key,
//! `timeout`, a shell) or to every process (systemd, a script that walks the process tree). A
//! signal sent only to `sluice` (`kill PID`, `docker stop`) must be forwarded exactly once. The
//! kernel does not distinguish these cases, so an otherwise idle witness process runs in the group
//! of `sluice`. A signal that reached the witness was also sent to other processes.

use std::time::Duration;

use nix::sys::signal::Signal;

use super::clock::Moment;

/// Time allowed for a signal that is sent to one process at a time to reach all of them.
const SETTLE: Duration = Duration::from_millis(200);
/// How long a signal is retained, to correlate it with the same signal in another process.
const EXPLAINS: Duration = Duration::from_secs(1);
/// Maximum number of retained signals. The oldest are dropped first.
const HEARD_MAX: usize = 64;

/// The process that received a signal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum By {
    /// `sluice` itself, which stands in for the command.
    Sluice,
    /// The guardian, which is in a separate process group.
    Guardian,
    /// The witness, which is in the process group of `sluice`.
    Witness,
}

#[derive(Clone, Copy, Debug)]
struct Heard {
    by: By,
    signal: Signal,
    at: Moment,
    /// Whether the signal needs no further handling.
    settled: bool,
}

/// A log of recently received signals.
#[derive(Debug, Default)]
pub(super) struct Hearing(Vec<Heard>);

impl Hearing {
    pub(super) fn hear(&mut self, by: By, signal: Signal, at: Moment) {
        self.0.retain(|it| !it.settled || at.left(it.at) < EXPLAINS);
        if self.0.len() >= HEARD_MAX {
            self.0.remove(0);
        }
        self.0.push(Heard {
            by,
            signal,
            at,
            settled: by == By::Witness,
        });
    }

    /// Returns `true` if it is time to query the witness.
    pub(super) fn is_due(&self, now: Moment) -> bool {
        let mut waiting = self.0.iter().filter(|it| !it.settled);
        waiting.any(|it| it.at.after(SETTLE) <= now)
    }

    /// Returns the time until the witness must be queried.
    pub(super) fn rest(&self, now: Moment) -> Option<Duration> {
        let waiting = self.0.iter().filter(|it| !it.settled);
        waiting.map(|it| it.at.after(SETTLE).left(now)).min()
    }

    /// Returns the signals that the command did not receive. Query the witness first. If `in_group`
    /// is set, a signal sent to the group of `sluice` counts as received by the command.
    pub(super) fn missed(&mut self, in_group: bool, now: Moment) -> Vec<Signal> {
        let heard = self.0.clone();
        let also = |by: By, signal| heard.iter().any(|it| it.by == by && it.signal == signal);
        let mut missed = Vec::new();
        for it in self.0.iter_mut() {
            if it.settled || it.at.after(SETTLE) > now {
                continue;
            }
            it.settled = true;
            let to_group = also(By::Witness, it.signal);
            let reached = to_group && (in_group || also(By::Guardian, it.signal));
            // A signal received by both `sluice` and the guardian is forwarded only once.
            let twice = it.by == By::Guardian && also(By::Sluice, it.signal);
            if !reached && !twice {
                missed.push(it.signal);
            }
        }
        missed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TERM: Signal = Signal::SIGTERM;

    /// Returns the number of signals forwarded to the command. Each entry is a recipient of SIGTERM
    /// and a time in milliseconds.
    fn told(heard: &[(By, u64)], in_group: bool) -> usize {
        let mut hearing = Hearing::default();
        let mut told = 0;
        for now in (0..3_000).map(Moment) {
            for (by, _) in heard.iter().filter(|it| it.1 == now.0) {
                hearing.hear(*by, TERM, now);
            }
            if hearing.is_due(now) {
                told += hearing.missed(in_group, now).len();
            }
        }
        told
    }

    #[test]
    fn a_signal_that_has_reached_the_command_is_not_passed_on() {
        use By::{Guardian, Sluice, Witness};
        for (heard, in_group, expected) in [
            (&[(Sluice, 5)][..], true, 1),
            (&[(Sluice, 5), (Sluice, 50)], true, 2),
            // Sent to the group.
            (&[(Sluice, 5), (Witness, 5)], true, 0),
            // Sent by `timeout`: to its child, and to the group.
            (&[(Sluice, 5), (Sluice, 6), (Witness, 6)], true, 0),
            // Sent to every process, in either order.
            (&[(Witness, 5), (Guardian, 20), (Sluice, 60)], true, 0),
            (&[(Sluice, 5), (Guardian, 40), (Witness, 90)], true, 0),
            (&[(Sluice, 5), (Guardian, 40), (Witness, 90)], false, 0),
            // Sent to the job after the command created its own group, as a shell does.
            (&[(Sluice, 5), (Witness, 5)], false, 1),
            // Sent to the children of `sluice`.
            (&[(Guardian, 5)], true, 1),
            (&[(Guardian, 5), (Sluice, 10)], true, 1),
            // Sent to `sluice` alone, long after a signal to the group.
            (&[(Sluice, 5), (Witness, 5), (Sluice, 1_500)], true, 1),
        ] {
            assert_eq!(told(heard, in_group), expected, "{heard:?} {in_group}");
        }
    }

    #[test]
    fn another_signal_to_the_witness_does_not_count() {
        let mut hearing = Hearing::default();
        hearing.hear(By::Witness, Signal::SIGWINCH, Moment(5));
        hearing.hear(By::Sluice, TERM, Moment(6));
        assert_eq!(hearing.rest(Moment(6)), Some(SETTLE));
        assert_eq!(hearing.missed(true, Moment(206)), [TERM]);
        assert_eq!(hearing.rest(Moment(206)), None);
    }
}
