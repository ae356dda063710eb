//! Decides which signals must be forwarded to the command. Sans-IO: callers pass in the time.
//!
//! A signal reaches the command directly if it is sent to the whole process group (a terminal key,
//! `timeout`, a shell) or to every process (systemd, a script that walks the process tree). A
//! signal sent only to `sluice` (`kill PID`, `docker stop`) must be forwarded exactly once. The
//! kernel does not distinguish these cases, so an otherwise idle witness process runs in the group
//! of `sluice`. A signal that reached the witness was also sent to other processes.

use std::time::Duration;

use nix::sys::signal::Signal;

use super::clock::SystemInstant;

/// Time allowed for a signal that is sent to one process at a time to reach all of them.
const SETTLE_TIME: Duration = Duration::from_millis(200);
/// How long a signal is retained, to correlate it with the same signal in another process.
const RETENTION: Duration = Duration::from_secs(1);
/// Maximum number of retained signals. The oldest are dropped first.
const ENTRIES_MAX: usize = 64;

/// The process that received a signal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Recipient {
    /// `sluice` itself, which stands in for the command.
    Sluice,
    /// The guardian, which is in a separate process group.
    Guardian,
    /// The witness, which is in the process group of `sluice`.
    Witness,
}

#[derive(Clone, Copy, Debug)]
struct ReceivedSignal {
    recipient: Recipient,
    signal: Signal,
    at: SystemInstant,
    /// Whether the signal needs no further handling.
    settled: bool,
}

/// A log of recently received signals.
#[derive(Debug, Default)]
pub(super) struct SignalLog(Vec<ReceivedSignal>);

impl SignalLog {
    pub(super) fn record(&mut self, recipient: Recipient, signal: Signal, at: SystemInstant) {
        self.0
            .retain(|entry| !entry.settled || at.saturating_since(entry.at) < RETENTION);
        if self.0.len() >= ENTRIES_MAX {
            self.0.remove(0);
        }

        self.0.push(ReceivedSignal {
            recipient,
            signal,
            at,
            settled: recipient == Recipient::Witness,
        });
    }

    /// Returns `true` if it is time to query the witness.
    pub(super) fn is_due(&self, now: SystemInstant) -> bool {
        let mut waiting = self.0.iter().filter(|entry| !entry.settled);
        waiting.any(|entry| entry.at.after(SETTLE_TIME) <= now)
    }

    /// Returns the time until the witness must be queried.
    pub(super) fn next_timeout(&self, now: SystemInstant) -> Option<Duration> {
        let waiting = self.0.iter().filter(|entry| !entry.settled);
        waiting
            .map(|entry| entry.at.after(SETTLE_TIME).saturating_since(now))
            .min()
    }

    /// Returns the signals that the command did not receive. Query the witness first. If `in_group`
    /// is set, a signal sent to the group of `sluice` counts as received by the command.
    pub(super) fn missed(&mut self, in_group: bool, now: SystemInstant) -> Vec<Signal> {
        let received = self.0.clone();
        let was_received_by = |recipient: Recipient, signal| {
            received
                .iter()
                .any(|entry| entry.recipient == recipient && entry.signal == signal)
        };

        let mut missed = Vec::new();
        for entry in self.0.iter_mut() {
            if entry.settled || entry.at.after(SETTLE_TIME) > now {
                continue;
            }
            entry.settled = true;

            let to_group = was_received_by(Recipient::Witness, entry.signal);
            let reached =
                to_group && (in_group || was_received_by(Recipient::Guardian, entry.signal));
            // A signal received by both `sluice` and the guardian is forwarded only once.
            let is_duplicate = entry.recipient == Recipient::Guardian
                && was_received_by(Recipient::Sluice, entry.signal);
            if !reached && !is_duplicate {
                missed.push(entry.signal);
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
    fn forwarded(received: &[(Recipient, u64)], in_group: bool) -> usize {
        let mut log = SignalLog::default();
        let mut forwarded = 0;
        for now in (0..3_000).map(SystemInstant) {
            for (recipient, _) in received.iter().filter(|it| it.1 == now.0) {
                log.record(*recipient, TERM, now);
            }
            if log.is_due(now) {
                forwarded += log.missed(in_group, now).len();
            }
        }
        forwarded
    }

    #[test]
    fn delivered_signal_is_not_forwarded() {
        use Recipient::{Guardian, Sluice, Witness};
        for (received, in_group, expected) in [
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
            assert_eq!(
                forwarded(received, in_group),
                expected,
                "{received:?} {in_group}"
            );
        }
    }

    #[test]
    fn unrelated_witness_signal_is_ignored() {
        let mut log = SignalLog::default();
        log.record(Recipient::Witness, Signal::SIGWINCH, SystemInstant(5));
        log.record(Recipient::Sluice, TERM, SystemInstant(6));
        assert_eq!(log.next_timeout(SystemInstant(6)), Some(SETTLE_TIME));
        assert_eq!(log.missed(true, SystemInstant(206)), [TERM]);
        assert_eq!(log.next_timeout(SystemInstant(206)), None);
    }
}
