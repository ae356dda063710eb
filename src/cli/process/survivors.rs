//! Tracks processes that outlive a command killed by a signal.
//!
//! The command did not leave them behind deliberately, so they are assumed to still be using the
//! slots. A process in a separate session is a daemon and does not count. Tested in
//! `tests/it/cli/outlive.rs`.

use nix::unistd::{Pid, getsid};

use super::clock::{self, Moment};
use super::signals::SIGNAL_GRACE;

/// The state of the guardian's wait for survivors.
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
    pub(super) fn find(&mut self, remaining: &[Pid]) -> Option<Pid> {
        let found = remaining
            .iter()
            .copied()
            .find(|pid| getsid(Some(*pid)).is_ok_and(|session| Some(session) == self.session))?;
        self.since.get_or_insert_with(clock::now);
        Some(found)
    }

    /// Returns `true` once, when the wait has lasted long enough to need an explanation.
    pub(super) fn take_report(&mut self) -> bool {
        let is_long = self
            .since
            .is_some_and(|since| clock::now() >= since.after(SIGNAL_GRACE));
        is_long && !std::mem::replace(&mut self.is_reported, true)
    }

    /// Returns `true` if the wait has been reported. A signal received before then may be the one
    /// that killed the command.
    pub(super) fn is_reported(&self) -> bool {
        self.is_reported
    }
}
