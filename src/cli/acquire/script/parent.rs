//! The process on whose behalf slots are held, and its descendants.
//!
//! Process IDs can be reused, so the start time is also compared where available (Linux).

use std::path::PathBuf;

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getsid};

use super::owner;
use crate::cli::acquire::process::platform;
use crate::cli::acquire::process::processes::{self, Identity, Process};
use crate::cli::acquire::process::signals::{handles, ignores};

/// A process identified by its ID and start time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Parent {
    pid: Pid,
    start_time: Option<u64>,
}

/// Why a process cannot hold slots.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum ParentError {
    #[error("no such process")]
    Missing,
    #[error("the process has exited")]
    Exited,
    #[error("the host's init process cannot hold slots")]
    HostInit,
    /// A shell replaces itself with its last command, also in `$(sluice acquire --parent $BASHPID)`.
    #[error("this is `sluice acquire` itself, whose exit would release the slots immediately")]
    ThisCommand,
    #[error(
        "this process only runs `sluice acquire`, so its exit would release the slots immediately"
    )]
    Wrapper,
}

impl Parent {
    /// Returns the process with this ID, unless it is known to exit with this command or cannot hold
    /// slots for another reason.
    pub(super) fn that_can_hold(pid: i32) -> Result<Self, ParentError> {
        let parent = Self::of(pid).ok_or(ParentError::Missing)?;
        if parent.pid == Pid::this() {
            Err(ParentError::ThisCommand)
        } else if parent.is_host_init() {
            Err(ParentError::HostInit)
        } else if Process::of(parent.pid).is_some_and(|process| process.has_exited()) {
            Err(ParentError::Exited)
        } else if owner::is_wrapper(parent.pid) {
            Err(ParentError::Wrapper)
        } else {
            Ok(parent)
        }
    }

    /// Returns the process with this ID, if it exists.
    pub(super) fn of(pid: i32) -> Option<Self> {
        let pid = Pid::from_raw(pid);
        let process = Self {
            pid,
            // On other platforms, every call to `is_running` would spawn `ps`.
            start_time: platform::is_linux().then(|| start_time(pid)).flatten(),
        };
        process.is_running().then_some(process)
    }

    /// Returns `true` if the process is still running.
    pub(super) fn is_running(&self) -> bool {
        let exists = !matches!(kill(self.pid, None), Err(Errno::ESRCH));
        // `start_time` returns `None` for a zombie, so it counts as exited.
        exists && (self.start_time.is_none() || start_time(self.pid) == self.start_time)
    }

    /// Returns `true` for PID 1 of a host, as opposed to a container. It cannot hold slots, because
    /// signalling it would affect the whole machine.
    fn is_host_init(&self) -> bool {
        let second = std::fs::read_to_string("/proc/2/comm");
        let is_kernel = second.is_ok_and(|name| name.trim() == "kthreadd");
        self.pid.as_raw() == 1 && (is_kernel || !cfg!(target_os = "linux"))
    }

    /// Returns `true` if the process is the subshell of the `$(...)` that captures this command's
    /// output, as `$BASHPID` is in `$(sluice acquire ... 2>log)`. Such a subshell rarely does the
    /// work, but it can. Linux only.
    pub(super) fn is_command_substitution(&self) -> bool {
        let (Some(process), Some(output)) = (Process::of(self.pid), stdout_of(Pid::this())) else {
            return false;
        };
        let shell = process.parent;
        let is_subshell = processes::arguments(self.pid) == processes::arguments(shell);
        let is_pipe = output.to_string_lossy().starts_with("pipe:");
        let is_read_by_shell =
            stdout_of(shell).as_ref() != Some(&output) && open_files(shell).contains(&output);
        is_subshell && is_pipe && is_read_by_shell && stdout_of(self.pid) == Some(output)
    }

    /// Returns `true` if the process runs as another user and cannot be signalled.
    pub(super) fn is_unsignallable(&self) -> bool {
        !processes::unsignallable(&[self.pid]).is_empty()
    }

    /// Returns the process ID.
    pub(super) fn pid(&self) -> Pid {
        self.pid
    }

    /// Returns the script's descendants within its session. An interactive shell (one that ignores
    /// SIGTERM) also has unrelated jobs, so only those started after the keeper are included.
    fn programs(&self, is_interactive: bool, since: u64) -> Vec<Pid> {
        let mut programs = descendants(self.pid);
        // `ps` has one-second resolution, and a script usually starts its first program in the same
        // second as the keeper.
        let is_newer = |start| start > since || (start == since && !platform::is_linux());
        programs.retain(|program| !is_interactive || start_time(*program).is_some_and(is_newer));
        programs
    }
}

/// Sends SIGTERM to the script, if still running, and to its programs, which would otherwise
/// continue. `since` is the keeper's start time. `tracked` lists the programs known to the keeper,
/// which may have been orphaned.
///
/// The kernel discards SIGTERM for PID 1 of a container unless it has a handler. Returns `false` if
/// the script is such a process and is between two programs, so that nothing was stopped.
pub(super) fn terminate(script: Option<&Parent>, since: u64, tracked: &[Identity]) -> bool {
    // List the programs first: they are reparented once the script exits.
    let mut programs = Vec::new();
    for program in tracked.iter().filter(|program| program.is_running()) {
        programs.push(program.pid());
        programs.extend(descendants(program.pid()));
    }

    let mut is_dropped = false;
    if let Some(script) = script.filter(|script| script.is_running()) {
        let ignores = ignores(script.pid, Signal::SIGTERM);
        is_dropped = ignores == Some(false)
            && script.pid.as_raw() == 1
            && handles(script.pid, Signal::SIGTERM) == Some(false);
        // Without `/proc`, assume that the shell is interactive.
        programs.extend(script.programs(ignores.unwrap_or(true), since));
        let _ = kill(script.pid, Signal::SIGTERM);
    }

    // Many programs treat a second SIGTERM as a request to abort their cleanup.
    programs.sort();
    programs.dedup();
    processes::terminate(&programs);
    !is_dropped || !programs.is_empty()
}

/// Returns the descendants of `pid` in the same session, which excludes keepers and daemons.
fn descendants(pid: Pid) -> Vec<Pid> {
    let session = getsid(Some(pid));
    let mut found = processes::started_by(pid, "");
    found.retain(|descendant| getsid(Some(*descendant)) == session);
    found
}

/// Returns the name of a process's stdout, such as `pipe:[4711]`, if it is readable.
fn stdout_of(pid: Pid) -> Option<PathBuf> {
    std::fs::read_link(format!("/proc/{pid}/fd/1")).ok()
}

/// Returns the names of a process's open files. Empty if they are unreadable.
fn open_files(pid: Pid) -> Vec<PathBuf> {
    let Ok(descriptors) = std::fs::read_dir(format!("/proc/{pid}/fd")) else {
        return Vec::new();
    };
    descriptors
        .filter_map(|descriptor| std::fs::read_link(descriptor.ok()?.path()).ok())
        .collect()
}

/// Returns the start time of the current process.
pub(super) fn own_start_time() -> u64 {
    start_time(Pid::this()).unwrap_or(u64::MAX)
}

/// Returns the start time of a process, or `None` if it is unreadable or the process is a zombie.
fn start_time(pid: Pid) -> Option<u64> {
    Process::of(pid)
        .filter(|process| !process.has_exited())?
        .started
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parent_is_running_until_it_exits() {
        let own = i32::try_from(std::process::id()).unwrap();
        assert!(Parent::of(own).unwrap().is_running());
        let mut child = std::process::Command::new("sleep")
            .arg("60")
            .spawn()
            .unwrap();
        let parent = Parent::of(i32::try_from(child.id()).unwrap()).unwrap();
        assert!(parent.is_running() && !parent.is_host_init());
        assert!(terminate(Some(&parent), 0, &[]));
        child.wait().unwrap();
        assert!(!parent.is_running());
        // The same ID with a different start time is a different process.
        let other = Parent {
            start_time: Some(1),
            ..Parent::of(own).unwrap()
        };
        assert!(!other.is_running() || !cfg!(target_os = "linux"));
    }
}
