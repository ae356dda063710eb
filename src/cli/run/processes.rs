//! Processes of this machine, and which of them a command has started. These are found by their parents, and by the
//! claim in their environment, even if they have left the command's group. Read from `/proc`, elsewhere from `ps`.
//! Parsing is tested below.

use std::time::Duration;

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::{Pid, getsid};
use serde::{Deserialize, Serialize};

/// How often the first process of a container looks for zombies.
const BURY_EVERY: Duration = Duration::from_secs(1);

/// One process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::cli) struct Process {
    pub(in crate::cli) pid: Pid,
    pub(in crate::cli) parent: Pid,
    pub(in crate::cli) group: Pid,
    /// The foreground process group of its terminal. `None` without a terminal.
    pub(super) foreground: Option<Pid>,
    state: char,
    /// Start time, in ticks since the machine started. `None` where the system does not report it (only Linux does).
    pub(in crate::cli) started: Option<u64>,
}

/// A process ID with the start time, which distinguishes the process from a later one with the same ID.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(in crate::cli) struct Identity(i32, Option<u64>);

impl Identity {
    /// Returns the process ID.
    pub(in crate::cli) fn pid(self) -> Pid {
        Pid::from_raw(self.0)
    }

    /// Returns whether the process exists and is not a zombie.
    pub(in crate::cli) fn is_running(self) -> bool {
        Process::of(self.pid()).is_some_and(|it| it.identity() == self && !it.has_ended())
    }
}

impl Process {
    /// Returns the identity of the process.
    pub(in crate::cli) fn identity(&self) -> Identity {
        Identity(self.pid.as_raw(), self.started)
    }

    /// The process with this number, if it exists. A process that has ended exists until its parent has waited for it.
    pub(in crate::cli) fn of(pid: Pid) -> Option<Self> {
        system::process(pid)
    }

    /// The process as people recognize it: its number, and the name of its program where that can be read.
    pub(in crate::cli) fn told(pid: i32) -> String {
        let name = std::fs::read_to_string(format!("/proc/{pid}/comm"));
        let name = name.map_or_else(|_| String::new(), |it| format!(" ({})", it.trim()));
        format!("process {pid}{name}")
    }

    /// Whether the process has ended. It may still be a zombie.
    pub(in crate::cli) fn has_ended(&self) -> bool {
        matches!(self.state, 'Z' | 'X')
    }

    /// Whether a signal has stopped the process.
    pub(super) fn is_stopped(&self) -> bool {
        self.state == 'T'
    }
}

/// The processes that `root` has started, directly or not, and those that run under this claim. Leaves out `root`
/// itself and processes that have ended.
pub(in crate::cli) fn started_by(root: Pid, claim: &str) -> Vec<Pid> {
    let all = system::processes();
    let mut found = below(&all, &[root]);
    if !claim.is_empty() {
        let under = system::with_variable(&format!("SLUICE_CLAIM={claim}"));
        found.extend(under.into_iter().filter(|it| *it != root));
    }
    found.sort();
    found.dedup();
    found.retain(|pid| !all.iter().any(|it| it.pid == *pid && it.has_ended()));
    found
}

/// Returns the descendants of `roots` among `all`, without the roots.
pub(in crate::cli) fn below(all: &[Process], roots: &[Pid]) -> Vec<Pid> {
    let mut found = roots.to_vec();
    let mut next = 0;
    while let Some(parent) = found.get(next).copied() {
        next = next.saturating_add(1);
        for it in all.iter().filter(|it| it.parent == parent) {
            // The table may change while it is read, and then show a cycle.
            if !found.contains(&it.pid) {
                found.push(it.pid);
            }
        }
    }
    found.split_off(roots.len())
}

/// Returns the running processes of a session. Empty on systems other than Linux, where polling would start `ps` each time.
pub(in crate::cli) fn in_session(session: Pid) -> Vec<Process> {
    // `getsid` is much cheaper than reading the status of every process.
    let members = system::numbers().filter(|it| getsid(Some(*it)) == Ok(session));
    let members = members.filter_map(Process::of);
    members.filter(|it| !it.has_ended()).collect()
}

/// Returns the command line of a process. Empty if it cannot be read.
pub(in crate::cli) fn arguments(pid: Pid) -> Vec<Vec<u8>> {
    system::arguments(pid)
}

/// Returns the `NAME=VALUE` entries that a process was started with. Empty if they cannot be read.
pub(in crate::cli) fn environment(pid: Pid) -> Vec<Vec<u8>> {
    system::environment(pid)
}

/// The processes that have started this one: its parent, the parent of that one, and so on.
pub(in crate::cli) fn above() -> Vec<Pid> {
    let all = system::processes();
    let mut found = vec![Pid::this()];
    let parent_of = |pid: Pid| Some(all.iter().find(|it| it.pid == pid)?.parent);
    while let Some(parent) = found.last().copied().and_then(parent_of) {
        // The table may change while it is read, and then show a cycle.
        if found.contains(&parent) {
            break;
        }
        found.push(parent);
    }
    found.split_off(1)
}

/// Processes that were started with this environment variable, as far as the caller may read that.
pub(in crate::cli) fn with_variable(name: &str, value: &str) -> Vec<Pid> {
    system::with_variable(&format!("{name}={value}"))
}

/// Asks processes to end. Stopped processes are continued, so that they can react. Returns those that may not be
/// signalled.
pub(in crate::cli) fn ask(processes: &[Pid]) -> Vec<Pid> {
    let refused = send(processes, Some(Signal::SIGTERM));
    send(processes, Some(Signal::SIGCONT));
    refused
}

/// Kills processes. Returns those that may not be signalled.
pub(super) fn end(processes: &[Pid]) -> Vec<Pid> {
    send(processes, Some(Signal::SIGKILL))
}

/// Those of the processes that may not be signalled, because they run as another user. `sudo` starts such processes.
pub(in crate::cli) fn beyond_reach(processes: &[Pid]) -> Vec<Pid> {
    send(processes, None)
}

fn send(processes: &[Pid], signal: Option<Signal>) -> Vec<Pid> {
    let mut refused = processes.to_vec();
    // Other errors mean that the process has ended meanwhile.
    refused.retain(|pid| kill(*pid, signal) == Err(Errno::EPERM));
    refused
}

/// From now on, orphans below this process become its children, where the system can do that (Linux).
pub(super) fn adopt_orphans() {
    #[cfg(target_os = "linux")]
    // If this fails, orphans are found only by their claim.
    let _ = nix::sys::prctl::set_child_subreaper(true);
}

/// Reaps zombies that have lost their parent, if this is the first process of a container. Our own children are reaped
/// by the code that has started them, so only a process that is still a zombie at the second look is reaped here.
pub(super) fn bury_strangers() {
    if std::process::id() != 1 {
        return;
    }
    std::thread::spawn(|| {
        let mut before = Vec::new();
        loop {
            std::thread::sleep(BURY_EVERY);
            let mut ended = system::processes();
            ended.retain(|it| it.parent == Pid::this() && it.has_ended());
            for it in ended.iter().filter(|it| before.contains(*it)) {
                let _ = waitpid(it.pid, Some(WaitPidFlag::WNOHANG));
            }
            before = ended;
        }
    });
}

#[cfg(target_os = "linux")]
mod system {
    use super::{Pid, Process};

    pub(super) fn process(pid: Pid) -> Option<Process> {
        let stat = std::fs::read(format!("/proc/{pid}/stat")).ok()?;
        parse(pid, &String::from_utf8_lossy(&stat))
    }

    pub(super) fn processes() -> Vec<Process> {
        numbers().filter_map(process).collect()
    }

    /// Processes that were started with this environment variable, as far as the caller may read that.
    pub(super) fn with_variable(variable: &str) -> Vec<Pid> {
        let has = |pid: &Pid| environment(*pid).iter().any(|it| it == variable.as_bytes());
        numbers().filter(has).collect()
    }

    pub(super) fn arguments(pid: Pid) -> Vec<Vec<u8>> {
        strings(pid, "cmdline")
    }

    pub(super) fn environment(pid: Pid) -> Vec<Vec<u8>> {
        strings(pid, "environ")
    }

    fn strings(pid: Pid, file: &str) -> Vec<Vec<u8>> {
        let bytes = std::fs::read(format!("/proc/{pid}/{file}")).unwrap_or_default();
        let strings = bytes.split(|byte| *byte == 0).filter(|it| !it.is_empty());
        strings.map(<[u8]>::to_vec).collect()
    }

    pub(super) fn numbers() -> impl Iterator<Item = Pid> {
        let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
        entries.filter_map(|it| it.file_name().to_str()?.parse().ok().map(Pid::from_raw))
    }

    pub(super) fn parse(pid: Pid, stat: &str) -> Option<Process> {
        // The name of the program comes before these fields, in brackets, and may contain anything.
        let (_, rest) = stat.rsplit_once(')')?;
        let fields: Vec<&str> = rest.split_whitespace().collect();
        let number = |at: usize| fields.get(at)?.parse::<i32>().ok().map(Pid::from_raw);
        Some(Process {
            pid,
            state: fields.first()?.chars().next()?,
            parent: number(1)?,
            group: number(2)?,
            foreground: number(5).filter(|it| it.as_raw() > 0),
            started: fields.get(19)?.parse().ok(),
        })
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use std::process::Command;

    use super::{Pid, Process};

    pub(super) fn process(pid: Pid) -> Option<Process> {
        processes().into_iter().find(|it| it.pid == pid)
    }

    pub(super) fn processes() -> Vec<Process> {
        let fields = ["pid=", "ppid=", "pgid=", "tpgid=", "stat="];
        // `ps` takes the rest of an argument after `=` as a heading, so each field needs an argument of its own.
        let fields = fields.iter().flat_map(|it| ["-o", *it]);
        let text = ps(&["-A"].into_iter().chain(fields).collect::<Vec<_>>());
        text.lines().filter_map(parse).collect()
    }

    pub(super) fn with_variable(variable: &str) -> Vec<Pid> {
        // `-E` shows the environment after the command.
        let text = ps(&["-A", "-E", "-ww", "-o", "pid=", "-o", "command="]);
        let has = |line: &&str| line.split(' ').any(|it| it == variable);
        let pid = |line: &str| line.split_whitespace().next()?.parse().ok();
        let found = text.lines().filter(has).filter_map(pid);
        found.map(Pid::from_raw).collect()
    }

    pub(super) fn arguments(pid: Pid) -> Vec<Vec<u8>> {
        words(&["-ww", "-o", "command=", "-p", &pid.to_string()])
    }

    pub(super) fn environment(pid: Pid) -> Vec<Vec<u8>> {
        let all = words(&["-E", "-ww", "-o", "command=", "-p", &pid.to_string()]);
        all.into_iter().skip(arguments(pid).len()).collect()
    }

    pub(super) fn numbers() -> impl Iterator<Item = Pid> {
        std::iter::empty()
    }

    fn words(arguments: &[&str]) -> Vec<Vec<u8>> {
        ps(arguments).split_whitespace().map(Vec::from).collect()
    }

    fn ps(arguments: &[&str]) -> String {
        let output = Command::new("ps").args(arguments).output();
        output.map_or_else(
            |_| String::new(),
            |it| String::from_utf8_lossy(&it.stdout).into_owned(),
        )
    }

    fn parse(line: &str) -> Option<Process> {
        let mut fields = line.split_whitespace();
        let mut number = || fields.next()?.parse::<i32>().ok().map(Pid::from_raw);
        let (pid, parent, group, foreground) = (number()?, number()?, number()?, number()?);
        Some(Process {
            pid,
            parent,
            group,
            foreground: Some(foreground).filter(|it| it.as_raw() > 0),
            state: fields.next()?.chars().next()?,
            started: None,
        })
    }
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
    fn a_search_for_children_ends_even_in_a_cycle() {
        let all =
            [(5, 1), (6, 5), (7, 6), (8, 1), (5, 7)].map(|(pid, parent)| process(pid, parent));
        let found = below(&all, &[Pid::from_raw(5)]);
        assert_eq!(found, [6, 7].map(Pid::from_raw));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn the_name_of_a_program_may_contain_anything() {
        let stat = "7 (a) Z 1 (b) T 4 3 3 34816 3 4194304 0 0 0 0 0 0 0 0 20 0 1 0 9911 0 0";
        let parsed = system::parse(Pid::from_raw(7), stat).unwrap();
        assert!(parsed.is_stopped());
        assert_eq!(parsed.foreground, Some(parsed.group));
        assert_eq!(
            (parsed.parent, parsed.started),
            (Pid::from_raw(4), Some(9911))
        );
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
            // By its claim, the process is found from any root.
            assert!(started_by(pid, "test-processes").is_empty());
            assert_eq!(started_by(Pid::from_raw(i32::MAX), "test-processes"), [pid]);
        }
        child.kill().unwrap();
        // The child is a zombie until this process waits for it.
        while !Process::of(pid).unwrap().has_ended() {
            std::thread::yield_now();
        }
        assert!(!started_by(Pid::this(), "").contains(&pid));
        child.wait().unwrap();
    }
}
