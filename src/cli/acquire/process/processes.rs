//! Process table access: finds and signals the processes that a command has started.
//!
//! Processes are found by ancestry and by the claim name in their environment, even if they have
//! left the command's process group. The table is read from `/proc` on Linux and from `ps`
//! elsewhere.

mod descendants;
mod procfs;
mod ps;

use std::time::Duration;

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::{Pid, getsid};
use serde::{Deserialize, Serialize};

use super::platform;
pub(crate) use descendants::Descendants;

/// How often to scan for zombies when running as PID 1 of a container.
const REAP_INTERVAL: Duration = Duration::from_secs(1);

/// A source of process information. Unreadable data is returned as empty or `None`.
trait ProcessTable: Sync {
    fn process(&self, pid: Pid) -> Option<Process>;
    fn processes(&self) -> Vec<Process>;
    /// Returns the processes whose initial environment contains this `NAME=VALUE` entry.
    fn with_variable(&self, variable: &str) -> Vec<Pid>;
    fn name(&self, pid: Pid) -> Option<String>;
    fn arguments(&self, pid: Pid) -> Vec<Vec<u8>>;
    fn environment(&self, pid: Pid) -> Vec<Vec<u8>>;
}

fn table() -> &'static dyn ProcessTable {
    if platform::is_linux() {
        &procfs::Procfs
    } else {
        &ps::Ps
    }
}

/// An entry in the process table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Process {
    pub(crate) pid: Pid,
    pub(crate) parent: Pid,
    pub(crate) group: Pid,
    /// The foreground process group of the controlling terminal, if there is one.
    pub(crate) foreground: Option<Pid>,
    state: char,
    /// Start time, in clock ticks since boot on Linux, and in Unix seconds elsewhere. `None` if it cannot be parsed.
    pub(crate) started: Option<u64>,
}

/// A process ID and start time, which together guard against ID reuse.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct Identity(i32, Option<u64>);

impl Identity {
    /// Returns the process ID.
    pub(crate) fn pid(self) -> Pid {
        Pid::from_raw(self.0)
    }

    /// Returns `true` if the process exists and is not a zombie.
    pub(crate) fn is_running(self) -> bool {
        Process::of(self.pid())
            .is_some_and(|process| process.identity() == self && !process.has_exited())
    }
}

impl Process {
    /// Returns the identity of the process.
    pub(crate) fn identity(&self) -> Identity {
        Identity(self.pid.as_raw(), self.started)
    }

    /// Returns the process with this ID, if it exists. An exited process exists until it is reaped.
    pub(crate) fn of(pid: Pid) -> Option<Self> {
        table().process(pid)
    }

    /// Returns a human-readable description: the process ID and, if readable, the program name.
    pub(crate) fn describe(pid: i32) -> String {
        let name = table()
            .name(Pid::from_raw(pid))
            .map_or_else(String::new, |name| format!(" ({name})"));
        format!("process {pid}{name}")
    }

    /// Returns `true` if the process has exited. It may still be a zombie.
    pub(crate) fn has_exited(&self) -> bool {
        matches!(self.state, 'Z' | 'X')
    }

    /// Returns `true` if the process has been stopped by a signal.
    pub(crate) fn is_stopped(&self) -> bool {
        self.state == 'T'
    }
}

/// Returns the descendants of `root` and the processes running under `claim`, excluding `root` and
/// exited processes.
pub(crate) fn started_by(root: Pid, claim: &str) -> Vec<Pid> {
    Descendants::new(root, claim).running()
}

/// Returns the descendants of `roots` among `all`, excluding the roots.
pub(crate) fn descendants_of(all: &[Process], roots: &[Pid]) -> Vec<Pid> {
    let mut found = roots.to_vec();
    let mut next = 0;
    while let Some(parent) = found.get(next).copied() {
        next = next.saturating_add(1);
        for child in all.iter().filter(|process| process.parent == parent) {
            // The table is not an atomic snapshot, so it may contain a cycle.
            if !found.contains(&child.pid) {
                found.push(child.pid);
            }
        }
    }
    found.split_off(roots.len())
}

/// Returns `roots` and their descendants.
pub(super) fn with_descendants(mut roots: Vec<Pid>) -> Vec<Pid> {
    if !roots.is_empty() {
        roots.extend(descendants_of(&table().processes(), &roots));
    }
    roots
}

/// Returns the running processes in a session. Empty on systems other than Linux, where every poll
/// would spawn `ps`.
pub(crate) fn in_session(session: Pid) -> Vec<Process> {
    if !platform::is_linux() {
        return Vec::new();
    }

    // `getsid` is much cheaper than reading the status of every process.
    procfs::pids()
        .filter(|pid| getsid(Some(*pid)) == Ok(session))
        .filter_map(Process::of)
        .filter(|process| !process.has_exited())
        .collect()
}

/// Returns the command line of a process. Empty if it cannot be read.
pub(crate) fn arguments(pid: Pid) -> Vec<Vec<u8>> {
    table().arguments(pid)
}

/// Returns the `NAME=VALUE` entries that a process was started with. Empty if they cannot be read.
pub(crate) fn environment(pid: Pid) -> Vec<Vec<u8>> {
    table().environment(pid)
}

/// Returns the ancestors of this process, starting with its parent.
pub(crate) fn ancestors() -> Vec<Pid> {
    let all = table().processes();
    let mut found = vec![Pid::this()];
    let parent_of = |pid: Pid| Some(all.iter().find(|process| process.pid == pid)?.parent);
    while let Some(parent) = found.last().copied().and_then(parent_of) {
        // The table is not an atomic snapshot, so it may contain a cycle.
        if found.contains(&parent) {
            break;
        }
        found.push(parent);
    }
    found.split_off(1)
}

/// Returns the processes that were started with this environment variable, among those whose
/// environment is readable.
pub(crate) fn with_variable(name: &str, value: &str) -> Vec<Pid> {
    table().with_variable(&format!("{name}={value}"))
}

/// Sends SIGTERM, followed by SIGCONT so that stopped processes can handle it. Returns the
/// processes that cannot be signalled.
pub(crate) fn terminate(processes: &[Pid]) -> Vec<Pid> {
    let denied = send(processes, Some(Signal::SIGTERM));
    send(processes, Some(Signal::SIGCONT));
    denied
}

/// Sends SIGKILL. Returns the processes that cannot be signalled.
pub(crate) fn force_kill(processes: &[Pid]) -> Vec<Pid> {
    send(processes, Some(Signal::SIGKILL))
}

/// Returns the processes that cannot be signalled because they run as another user, as under
/// `sudo`.
pub(crate) fn unsignallable(processes: &[Pid]) -> Vec<Pid> {
    send(processes, None)
}

fn send(processes: &[Pid], signal: Option<Signal>) -> Vec<Pid> {
    let mut denied = processes.to_vec();
    // Any other error means that the process has already exited.
    denied.retain(|pid| kill(*pid, signal) == Err(Errno::EPERM));
    denied
}

/// Makes this process a subreaper, so that it adopts orphaned descendants (Linux only).
pub(crate) fn adopt_orphans() {
    #[cfg(target_os = "linux")]
    if platform::is_linux() {
        // If this fails, orphans can still be found by the claim name.
        let _ = nix::sys::prctl::set_child_subreaper(true);
    }
}

/// Reaps orphaned zombies in the background when running as PID 1 of a container.
///
/// Direct children are reaped by the code that spawned them, so only a process that is a zombie in
/// two consecutive scans is reaped here.
pub(crate) fn reap_zombies() {
    if std::process::id() != 1 {
        return;
    }

    std::thread::spawn(|| {
        let mut before = Vec::new();
        loop {
            std::thread::sleep(REAP_INTERVAL);
            let mut zombies = table().processes();
            zombies.retain(|process| process.parent == Pid::this() && process.has_exited());
            for zombie in zombies.iter().filter(|process| before.contains(*process)) {
                let _ = waitpid(zombie.pid, Some(WaitPidFlag::WNOHANG));
            }
            before = zombies;
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(pid: i32, parent: i32) -> Process {
        Process {
            pid: Pid::from_raw(pid),
            parent: Pid::from_raw(parent),
            group: Pid::from_raw(1),
            foreground: None,
            state: 'S',
            started: None,
        }
    }

    #[test]
    fn descendant_search_terminates_on_cycles() {
        let all =
            [(5, 1), (6, 5), (7, 6), (8, 1), (5, 7)].map(|(pid, parent)| process(pid, parent));
        let found = descendants_of(&all, &[Pid::from_raw(5)]);
        assert_eq!(found, [6, 7].map(Pid::from_raw));
    }

    #[test]
    fn started_processes_are_found_by_parent_and_by_claim() {
        let mut child = std::process::Command::new("sleep")
            .arg("60")
            .env("SLUICE_CLAIM", "test-processes")
            .spawn()
            .unwrap();
        let pid = Pid::from_raw(i32::try_from(child.id()).unwrap());
        assert!(started_by(Pid::this(), "").contains(&pid));
        if cfg!(target_os = "linux") {
            // The claim name finds the process from any root.
            assert!(started_by(pid, "test-processes").is_empty());
            assert_eq!(started_by(Pid::from_raw(i32::MAX), "test-processes"), [pid]);
        }
        child.kill().unwrap();
        // The child is a zombie until it is reaped.
        while !Process::of(pid).unwrap().has_exited() {
            std::thread::yield_now();
        }
        assert!(!started_by(Pid::this(), "").contains(&pid));
        child.wait().unwrap();
    }
}
