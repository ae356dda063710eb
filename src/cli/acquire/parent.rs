//! The process that slots are held for, and what it has started. Another process may get the same number later, so the
//! start time is compared too, where the system reports it (Linux).

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getsid};

use crate::cli::run::platform;
use crate::cli::run::processes::{self, Identity, Process};
use crate::cli::run::signals::{handles, ignores};

/// A process, known by its number and its start time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Parent {
    pid: Pid,
    started: Option<u64>,
}

impl Parent {
    /// The process with this number, if it exists.
    pub(super) fn of(pid: i32) -> Option<Self> {
        let pid = Pid::from_raw(pid);
        let process = Self {
            pid,
            // Elsewhere, every poll of `lives` would start `ps`.
            started: platform::is_linux().then(|| started(pid)).flatten(),
        };
        process.lives().then_some(process)
    }

    /// Whether the process is still running.
    pub(super) fn lives(&self) -> bool {
        let there = !matches!(kill(self.pid, None), Err(Errno::ESRCH));
        // A zombie has ended: `started` returns `None` for it, so the start times differ.
        there && (self.started.is_none() || started(self.pid) == self.started)
    }

    /// Whether this is the first process of a machine, not of a container. Slots cannot be held for that process,
    /// because a signal to it would concern the whole machine.
    pub(super) fn is_machine(&self) -> bool {
        let second = std::fs::read_to_string("/proc/2/comm");
        let is_kernel = second.is_ok_and(|it| it.trim() == "kthreadd");
        self.pid.as_raw() == 1 && (is_kernel || !cfg!(target_os = "linux"))
    }

    /// Whether the process may not be signalled, because it runs as another user.
    pub(super) fn is_beyond_reach(&self) -> bool {
        !processes::beyond_reach(&[self.pid]).is_empty()
    }

    /// Returns the process ID.
    pub(super) fn pid(&self) -> Pid {
        self.pid
    }

    /// The processes that the script has started, in its own session. An interactive shell, which ignores TERM, has other
    /// jobs too: there only those count that were started after the keeper.
    fn runs(&self, is_interactive: bool, since: u64) -> Vec<Pid> {
        let mut runs = descendants(self.pid);
        // `ps` reports whole seconds, and a script usually starts its first program in the same second as the keeper.
        let is_newer = |start| start > since || start == since && !platform::is_linux();
        runs.retain(|it| !is_interactive || started(*it).is_some_and(is_newer));
        runs
    }
}

/// Sends TERM to a script, if it is still running, and to its programs, which would otherwise continue. `since` is the start
/// time of the keeper, and `tracked` are the programs that it knows, which may be orphans by now.
///
/// The kernel drops a TERM for the first process of a container if that process has no handler for it. Returns false if
/// such a process is between two programs, so that nothing was stopped.
pub(super) fn terminate(script: Option<&Parent>, since: u64, tracked: &[Identity]) -> bool {
    // The programs are listed first, because they are no longer children of the script after it has exited.
    let mut programs = Vec::new();
    for program in tracked.iter().filter(|it| it.is_running()) {
        programs.push(program.pid());
        programs.extend(descendants(program.pid()));
    }
    let mut is_dropped = false;
    if let Some(script) = script.filter(|it| it.lives()) {
        let ignores = ignores(script.pid, Signal::SIGTERM);
        is_dropped = ignores == Some(false)
            && script.pid.as_raw() == 1
            && handles(script.pid, Signal::SIGTERM) == Some(false);
        // Without `/proc`, any shell may be an interactive one.
        programs.extend(script.runs(ignores.unwrap_or(true), since));
        let _ = kill(script.pid, Signal::SIGTERM);
    }
    // Many programs treat a second TERM as a request to abort their cleanup.
    programs.sort();
    programs.dedup();
    processes::ask(&programs);
    !is_dropped || !programs.is_empty()
}

/// Returns the descendants of a process that are in its session. Keepers and daemons have their own sessions.
fn descendants(pid: Pid) -> Vec<Pid> {
    let session = getsid(Some(pid));
    let mut found = processes::started_by(pid, "");
    found.retain(|it| getsid(Some(*it)) == session);
    found
}

/// When this process started, to compare with others.
pub(super) fn own_start() -> u64 {
    started(Pid::this()).unwrap_or(u64::MAX)
}

/// When the process started. `None` if that cannot be read, or if the process is a zombie.
fn started(pid: Pid) -> Option<u64> {
    let process = Process::of(pid).filter(|it| !it.has_ended());
    process?.started
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_lives_until_it_has_ended() {
        let own = i32::try_from(std::process::id()).unwrap();
        assert!(Parent::of(own).unwrap().lives());
        let mut child = std::process::Command::new("sleep")
            .arg("60")
            .spawn()
            .unwrap();
        let parent = Parent::of(i32::try_from(child.id()).unwrap()).unwrap();
        assert!(parent.lives() && !parent.is_machine());
        assert!(terminate(Some(&parent), 0, &[]));
        child.wait().unwrap();
        assert!(!parent.lives());
        // A process with the same number but another start time is another process.
        let other = Parent {
            started: Some(1),
            ..Parent::of(own).unwrap()
        };
        assert!(!other.lives() || !cfg!(target_os = "linux"));
    }
}
