//! Processes that outlive a command that was killed by a signal. The command did not choose to leave them behind, so they
//! are still using the slots. A process in its own session is a daemon, and does not count. Tested in
//! `tests/it/cli/outlive.rs`.

use nix::unistd::{Pid, getsid};

use super::clock::{self, Moment};
use super::signals::SOON;

/// The guardian's wait for such processes.
#[derive(Debug)]
pub(super) struct Survivors {
    session: Option<Pid>,
    /// When the first survivor was found.
    since: Option<Moment>,
    is_reported: bool,
}

impl Survivors {
    /// Records the session of the command. Must be called before the guardian leaves that session.
    pub(super) fn new() -> Self {
        Self {
            session: getsid(None).ok(),
            since: None,
            is_reported: false,
        }
    }

    /// Returns a survivor among the remaining processes of the command.
    pub(super) fn find(&mut self, left: &[Pid]) -> Option<Pid> {
        let mut left = left.iter().copied();
        let found = left.find(|it| getsid(Some(*it)).is_ok_and(|it| Some(it) == self.session))?;
        self.since.get_or_insert_with(clock::now);
        Some(found)
    }

    /// Returns true once, when the wait has lasted long enough to need an explanation.
    pub(super) fn should_report(&mut self) -> bool {
        let is_long = self.since.is_some_and(|it| clock::now() >= it.after(SOON));
        is_long && !std::mem::replace(&mut self.is_reported, true)
    }

    /// Returns whether the wait was reported. An earlier signal may be the one that killed the command.
    pub(super) fn is_reported(&self) -> bool {
        self.is_reported
    }
}
