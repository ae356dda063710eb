//! Background work: the processes that are still running when the command exits.
//!
//! They are assumed to be using the slots, so the guardian waits for them. Nothing distinguishes a
//! server from forgotten work, so only a terminating signal stops them. A process that has detached
//! itself is a daemon, and does not count. Tested end to end in `tests/it/cli/run/background.rs`.

use std::time::Duration;

use nix::sys::signal::Signal;
use nix::unistd::{Pid, getsid};

use super::clock::SystemInstant;
use super::processes::{self, Process};
use super::signals;

/// The longest wait for background work.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(60);
/// The length of a wait that needs an explanation.
const REPORT_DELAY: Duration = Duration::from_secs(1);
/// How long SIGKILL is repeated. A process in an uninterruptible system call can outlast that.
const KILL_TIME_MAX: Duration = Duration::from_secs(30);
/// Maximum number of processes that a message names. The others are counted.
const NAMED_MAX: usize = 5;

/// What the command has inherited, and a process changes to detach itself.
#[derive(Debug)]
pub(super) struct Attachment {
    session: Option<Pid>,
    ignores_sighup: bool,
}

impl Attachment {
    /// Reads the attachment of the command. Must be called before the guardian leaves its session.
    pub(super) fn read() -> Self {
        Self {
            session: getsid(None).ok(),
            ignores_sighup: signals::is_ignored(Signal::SIGHUP),
        }
    }

    /// Returns the processes that have not detached themselves with `setsid` or `nohup`.
    pub(super) fn attached(&self, mut processes: Vec<Pid>) -> Vec<Pid> {
        processes.retain(|pid| getsid(Some(*pid)).is_ok_and(|id| Some(id) == self.session));
        if self.ignores_sighup {
            return processes;
        }

        let mut detached = processes.clone();
        detached.retain(|pid| signals::ignores(*pid, Signal::SIGHUP) == Some(true));
        // The child of such a process may handle SIGHUP again.
        let detached = processes::with_descendants(detached);
        processes.retain(|pid| !detached.contains(pid));
        processes
    }
}

/// Returns a human-readable list of processes.
pub(super) fn describe(processes: &[Pid]) -> String {
    let named = processes.iter().take(NAMED_MAX);
    let named: Vec<String> = named.map(|pid| Process::describe(pid.as_raw())).collect();
    match processes.len().saturating_sub(NAMED_MAX) {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

/// What the guardian must do about background work that is still running.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum BackgroundAction {
    Wait,
    /// Explain the wait.
    Report,
    /// Release the slots, and leave the work running.
    Leave,
    /// Send SIGTERM.
    Term,
    /// Send SIGKILL.
    Kill,
    /// Release the slots, although SIGKILL has failed.
    Abandon,
}

#[derive(Clone, Copy, Debug, Default)]
enum Stage {
    #[default]
    NotFound,
    Waiting {
        since: SystemInstant,
    },
    Reported {
        since: SystemInstant,
    },
    Stopping {
        kill_at: SystemInstant,
    },
}

/// The schedule of the wait for background work. Sans-IO: callers pass in the time.
#[derive(Debug, Default)]
pub(super) struct BackgroundWait {
    stage: Stage,
    is_cancelled: bool,
}

impl BackgroundWait {
    /// Ends the wait, or prevents it if the command is still running.
    pub(super) fn cancel(&mut self) {
        self.is_cancelled = true;
    }

    /// Returns the action that is due at `now`. `grace` is the time between SIGTERM and SIGKILL.
    pub(super) fn due(&mut self, now: SystemInstant, grace: Duration) -> BackgroundAction {
        match self.stage {
            Stage::Stopping { kill_at } if now < kill_at => BackgroundAction::Wait,
            Stage::Stopping { kill_at } if now < kill_at.after(KILL_TIME_MAX) => {
                BackgroundAction::Kill
            }
            Stage::Stopping { .. } => BackgroundAction::Abandon,
            _ if self.is_cancelled => {
                let kill_at = now.after(grace);
                self.stage = Stage::Stopping { kill_at };
                BackgroundAction::Term
            }
            Stage::NotFound => {
                self.stage = Stage::Waiting { since: now };
                BackgroundAction::Wait
            }
            Stage::Waiting { since } | Stage::Reported { since }
                if now >= since.after(WAIT_MAX) =>
            {
                BackgroundAction::Leave
            }
            Stage::Waiting { since } if now >= since.after(REPORT_DELAY) => {
                self.stage = Stage::Reported { since };
                BackgroundAction::Report
            }
            Stage::Waiting { .. } | Stage::Reported { .. } => BackgroundAction::Wait,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::BackgroundAction::{Abandon, Kill, Leave, Report, Term, Wait};
    use super::*;

    /// Returns the second at which each action other than waiting is first due.
    fn schedule(cancelled_at: Option<u64>) -> Vec<(u64, BackgroundAction)> {
        let mut wait = BackgroundWait::default();
        let mut actions = Vec::new();
        for second in 0..200 {
            if cancelled_at == Some(second) {
                wait.cancel();
            }
            let action = wait.due(SystemInstant(second * 1_000), Duration::from_secs(5));
            actions.push((second, action));
            if matches!(action, Leave | Abandon) {
                break;
            }
        }
        actions.retain(|(_, action)| *action != Wait);
        actions.dedup_by(|later, earlier| (later.1, earlier.1) == (Kill, Kill));
        actions
    }

    #[test]
    fn work_is_named_awaited_for_a_minute_and_then_left_running() {
        assert_eq!(schedule(None), [(1, Report), (60, Leave)]);
    }

    #[test]
    fn signal_stops_the_work_immediately() {
        assert_eq!(schedule(Some(0)), [(0, Term), (5, Kill), (35, Abandon)]);
        let expected = [(1, Report), (9, Term), (14, Kill), (44, Abandon)];
        assert_eq!(schedule(Some(9)), expected);
    }

    #[test]
    fn message_names_a_bounded_number_of_processes() {
        let processes: Vec<Pid> = (0..8).map(|at| Pid::from_raw(i32::MAX - at)).collect();
        let text = describe(&processes);
        assert_eq!(text.matches("process ").count(), 5);
        assert!(text.ends_with(" and 3 more"), "{text}");
    }
}
