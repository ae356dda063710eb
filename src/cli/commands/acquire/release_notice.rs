//! Notifies a local keeper of the result of `sluice release`.
//!
//! The controller deletes a released claim immediately. A keeper whose connection is dead misses
//! the release, would later find the claim gone, and would terminate a script that no longer needs
//! the slots. If the release never reached the server, the keeper takes it over, so that its
//! renewals stop. Tested in `tests/it/cli/lost.rs`.

use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use tokio::signal::unix::{self, SignalKind};

use crate::cli::process::processes::{self, Process};

/// The watcher's environment variable with the UID of the claim. The keeper itself starts before
/// the claim exists.
const UID: &str = "SLUICE_WATCHED_CLAIM";
/// The same for the claim's name, which is random. Without a server, `sluice release` has no UID.
const NAME: &str = "SLUICE_WATCHED_NAME";
/// The watcher's environment variable with the process ID of its keeper.
const KEEPER: &str = "SLUICE_KEEPER";

/// Ignored by default, so it is harmless to a process that has adopted an orphaned watcher.
const RELEASED: Signal = Signal::SIGURG;
/// Also ignored by default. A signal does not identify its sender, and batch systems signal every
/// process of a job, so this one has an effect only together with [`RELEASED`].
const RELEASE_FAILED: Signal = Signal::SIGWINCH;
/// Maximum interval between the two signals of [`delegate`], as the keeper receives them.
const DELEGATION_WINDOW: Duration = Duration::from_secs(2);

/// The variables by which `sluice release` finds a keeper's watcher.
pub(super) type Variables = [(&'static str, String); 3];

/// Returns the variables for the watcher of this process's claim.
pub(super) fn variables(uid: String, name: String) -> Variables {
    let keeper = std::process::id().to_string();
    [(UID, uid), (NAME, name), (KEEPER, keeper)]
}

/// Notifies the keeper of the claim with this UID, if it runs on this host as the same user.
pub(in crate::cli) fn send(uid: &str) {
    for watcher in watchers(UID, uid) {
        // The keeper may have exited, because it has observed the release.
        let _ = kill(watcher.parent, RELEASED);
    }
}

/// Requests the keeper of the named claim to release it. Returns whether there is such a keeper.
pub(in crate::cli) fn delegate(name: &str) -> bool {
    watchers(NAME, name).any(|watcher| {
        let of_parent = processes::with_variable(KEEPER, &watcher.parent.to_string());
        let send = |signal| kill(watcher.parent, signal).is_ok();
        of_parent.contains(&watcher.pid) && send(RELEASE_FAILED) && send(RELEASED)
    })
}

fn watchers(variable: &str, value: &str) -> impl Iterator<Item = Process> {
    let watchers = processes::with_variable(variable, value).into_iter();
    // An ID of 0, for a parent in another PID namespace, would signal this process group.
    let watchers = watchers.filter_map(Process::of);
    watchers.filter(|it| it.parent.as_raw() > 0)
}

/// The keeper's receivers for the notices.
pub(super) struct ReleaseNotices {
    /// The script no longer needs the slots.
    pub(super) released: ReleaseNotice,
    /// The release did not reach the server.
    pub(super) failed: ReleaseNotice,
}

/// The receiver for one kind of notice.
pub(super) struct ReleaseNotice(Option<unix::Signal>);

impl ReleaseNotices {
    /// Starts listening. If that fails, no notice is ever received.
    pub(super) fn listen() -> Self {
        let listen = |it: Signal| ReleaseNotice(unix::signal(SignalKind::from_raw(it as i32)).ok());
        Self {
            released: listen(RELEASED),
            failed: listen(RELEASE_FAILED),
        }
    }
}

impl ReleaseNotice {
    /// Waits for a notice.
    pub(super) async fn received(&mut self) {
        if let Some(signal) = &mut self.0
            && signal.recv().await.is_some()
        {
            return;
        }
        std::future::pending().await
    }
}

/// Detects the pair of notices that [`delegate`] sends, in either order.
#[derive(Default)]
pub(super) struct Delegation {
    released_at: Option<Instant>,
    failed_at: Option<Instant>,
}

impl Delegation {
    pub(super) fn record_released(&mut self, now: Instant) {
        self.released_at = Some(now);
    }

    pub(super) fn record_failed(&mut self, now: Instant) {
        self.failed_at = Some(now);
    }

    /// Returns `true` if both notices arrived within [`DELEGATION_WINDOW`].
    pub(super) fn is_requested(&self) -> bool {
        let both = self.released_at.zip(self.failed_at);
        both.is_some_and(|(a, b)| a.max(b) - a.min(b) <= DELEGATION_WINDOW)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_two_close_signals_delegate_a_release() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut delegation = Delegation::default();
        delegation.record_failed(at(0));
        assert!(!delegation.is_requested());
        delegation.record_released(at(60));
        assert!(!delegation.is_requested());
        delegation.record_failed(at(120));
        assert!(!delegation.is_requested());
        delegation.record_released(at(121));
        assert!(delegation.is_requested());
    }
}
