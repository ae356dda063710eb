//! Notifies a local keeper that `sluice release` has released its claim.
//!
//! The controller deletes a released claim immediately. A keeper whose connection is dead misses
//! the release, would later find the claim gone, and would terminate a script that no longer needs
//! the slots. The notice is sent only after the server has accepted the release, so a release that
//! fails leaves the script guarded. Tested in `tests/it/cli/lost.rs`.

use nix::sys::signal::{Signal, kill};
use tokio::signal::unix::{self, SignalKind};

use crate::cli::process::processes::{self, Process};

/// The watcher's environment variable with the UID of the claim. The keeper itself starts before
/// the claim exists.
pub(super) const VARIABLE: &str = "SLUICE_WATCHED_CLAIM";

/// Ignored by default, so it is harmless to a process that has adopted an orphaned watcher.
const SIGNAL: Signal = Signal::SIGURG;

/// Notifies the keeper of the claim with this UID, if it runs on this host as the same user.
pub(in crate::cli) fn send(uid: &str) {
    let watchers = processes::with_variable(VARIABLE, uid).into_iter();
    // An ID of 0, for a parent in another PID namespace, would signal this process group.
    let keepers = watchers.filter_map(Process::of).map(|it| it.parent);
    for keeper in keepers.filter(|it| it.as_raw() > 0) {
        // The keeper may have exited, because it has observed the release.
        let _ = kill(keeper, SIGNAL);
    }
}

/// The keeper's receiver for the notice.
pub(super) struct ReleaseNotice(Option<unix::Signal>);

impl ReleaseNotice {
    /// Starts listening. If that fails, no notice is ever received.
    pub(super) fn listen() -> Self {
        Self(unix::signal(SignalKind::from_raw(SIGNAL as i32)).ok())
    }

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
