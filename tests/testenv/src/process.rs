//! Child process management: stops, kills, pauses and restarts components.
//!
//! Children exit with this process, even if it is killed. The multi-call binary monitors the
//! process named in `SLUICE_TESTENV_PARENT`. Other binaries do not, and paused processes cannot, so
//! a [`Guard`] kills them.

use std::ffi::OsString;
use std::fs::File;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use crate::assets::Program;
use crate::component::Component;
use crate::error::{Error, Result};

/// The number of log bytes quoted in an error.
const TAIL_BYTES: usize = 4_096;
/// How long a component may take to exit after SIGTERM.
const TERMINATE_WITHIN: Duration = Duration::from_secs(5);

/// A component's garbage collection policy. With Go's defaults, the control plane uses at least 20% more CPU time in tests.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Heap {
    /// Collects at eleven times the live heap, or at 2 GiB. An API server with 10,000 pods needs more memory, and would collect
    /// continuously.
    #[default]
    Bounded,
    /// Collects at five times the live heap.
    Unbounded,
}

impl Heap {
    /// The variables that the Go runtime reads.
    const fn environment(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Bounded => &[("GOGC", "1000"), ("GOMEMLIMIT", "2GiB")],
            Self::Unbounded => &[("GOGC", "400")],
        }
    }
}

/// A component's process and how to start it.
pub(crate) struct Process {
    component: Component,
    program: Program,
    arguments: Vec<OsString>,
    heap: Heap,
    log: PathBuf,
    running: Mutex<Option<Running>>,
}

impl Process {
    pub(crate) fn new(
        component: Component,
        program: Program,
        flags: Vec<String>,
        heap: Heap,
        log: PathBuf,
    ) -> Self {
        let first = program.first_argument.map(OsString::from);
        let flags = flags.into_iter().map(OsString::from);
        Self {
            component,
            arguments: first.into_iter().chain(flags).collect(),
            program,
            heap,
            log,
            running: Mutex::new(None),
        }
    }

    /// Starts the process unless it is already running.
    pub(crate) fn spawn(&self) -> Result<()> {
        let mut running = self.running();
        if running.is_none() {
            let mut command = Command::new(&self.program.path);
            command
                .args(&self.arguments)
                .env("SLUICE_TESTENV_PARENT", std::process::id().to_string())
                .envs(self.heap.environment().iter().copied());
            let mut started = Running::start(&mut command, &self.log)?;
            if !self.program.watches_parent {
                started.guard()?;
            }
            *running = Some(started);
        }
        Ok(())
    }

    /// Returns an error if the process has exited unexpectedly.
    pub(crate) fn died(&self) -> Option<Error> {
        let status = self.running().as_mut()?.exit_status()?;
        Some(Error::Died {
            component: self.component,
            status,
            log: self.log.clone(),
            tail: tail(&self.log),
        })
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub(crate) fn kill(&self) {
        drop(self.running().take());
    }

    /// Sends SIGTERM, then SIGKILL after a timeout, and waits for the process to exit.
    pub(crate) fn terminate(&self) {
        let Some(mut running) = self.running().take() else {
            return;
        };
        let deadline = Instant::now() + TERMINATE_WITHIN;
        let _ = running.terminate();
        while running.exit_status().is_none() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Sends SIGSTOP and waits until all threads have stopped.
    pub(crate) fn pause(&self) -> Result<()> {
        self.with(|running| {
            // A paused process cannot detect that its parent has exited.
            running.guard()?;
            running.pause()
        })
    }

    /// Resumes a paused process with SIGCONT.
    pub(crate) fn resume(&self) -> Result<()> {
        self.with(|running| running.resume())
    }

    /// Returns the process ID, if the process is running.
    pub(crate) fn id(&self) -> Option<u32> {
        self.running().as_ref().map(Running::id)
    }

    fn with(&self, act: impl FnOnce(&mut Running) -> Result<()>) -> Result<()> {
        let mut running = self.running();
        act(running.as_mut().ok_or(Error::NotStarted(self.component))?)
    }

    fn running(&self) -> MutexGuard<'_, Option<Running>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A child process that is killed with SIGKILL on drop.
pub(crate) struct Running {
    child: Child,
    /// Kills the child when this process exits. Present if the child cannot detect that itself.
    guard: Option<Guard>,
}

impl Running {
    /// Spawns a command and appends its output to `log`.
    fn start(command: &mut Command, log: &Path) -> Result<Self> {
        let open = || {
            let file = File::options().create(true).append(true).open(log);
            file.map_err(Error::io(format!("open {}", log.display())))
        };
        let program = Path::new(command.get_program()).display().to_string();
        let child = command
            // Ctrl-C on a terminal must reach only this process, which then stops the components in order.
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(open()?)
            .stderr(open()?)
            .spawn()
            .map_err(Error::io(format!("run {program}")))?;
        Ok(Self { child, guard: None })
    }

    /// Spawns a command that exits with this process, even after SIGKILL, and appends its output to `log`.
    pub(crate) fn guarded(command: &mut Command, log: &Path) -> Result<Self> {
        let mut running = Self::start(command, log)?;
        running.guard()?;
        Ok(running)
    }

    fn guard(&mut self) -> Result<()> {
        if self.guard.is_none() {
            self.guard = Some(Guard::start(self.child.id())?);
        }
        Ok(())
    }

    /// Returns the exit status, if the process has exited.
    pub(crate) fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Returns the process ID.
    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends SIGTERM without waiting.
    pub(crate) fn terminate(&self) -> Result<()> {
        self.signal(Signal::TERM)
            .map_err(Error::io("terminate a process"))
    }

    /// Sends SIGSTOP and waits until all threads have stopped. The process must have a guard.
    pub(crate) fn pause(&self) -> Result<()> {
        self.signal(Signal::STOP)
            .and_then(|()| self.wait_until_stopped())
            .map_err(Error::io("pause a process"))
    }

    /// Resumes a paused process with SIGCONT.
    pub(crate) fn resume(&self) -> Result<()> {
        self.signal(Signal::CONT)
            .map_err(Error::io("resume a process"))
    }

    fn signal(&self, signal: Signal) -> std::io::Result<()> {
        Ok(kill_process(self.pid()?, signal)?)
    }

    fn wait_until_stopped(&self) -> std::io::Result<()> {
        // NOWAIT leaves the result for the standard library, which waits for the same child.
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(self.pid()?), options)?;
        Ok(())
    }

    fn pid(&self) -> std::io::Result<Pid> {
        i32::try_from(self.child.id())
            .ok()
            .and_then(Pid::from_raw)
            .ok_or_else(|| std::io::ErrorKind::NotFound.into())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        // The guard must exit before the child is reaped, because the ID can then be reused by another process.
        drop(self.guard.take());
        let _ = self.child.wait();
    }
}

/// A shell that waits for a line on its pipe. If the pipe closes without one, this process has exited, and the shell kills the
/// child.
struct Guard {
    shell: Child,
}

impl Guard {
    fn start(process: u32) -> Result<Self> {
        Command::new("/bin/sh")
            .args(["-c", "read -r word || kill -9 \"$1\"", "sh"])
            .arg(process.to_string())
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .map(|shell| Self { shell })
            .map_err(Error::io("run /bin/sh"))
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        if let Some(pipe) = &mut self.shell.stdin {
            let _ = pipe.write_all(b"done\n");
        }
        let _ = self.shell.wait();
    }
}

/// Returns the last 4 KiB of a log.
#[must_use]
pub fn tail(path: &Path) -> String {
    let bytes = std::fs::read(path).unwrap_or_default();
    let start = bytes.len().saturating_sub(TAIL_BYTES);
    String::from_utf8_lossy(&bytes[start..])
        .trim_end()
        .to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sleeper(directory: &Path, watches_parent: bool) -> Process {
        let program = Program {
            path: "/bin/sh".into(),
            first_argument: Some("-c"),
            watches_parent,
        };
        Process::new(
            Component::Etcd,
            program,
            vec!["echo started; exec sleep 600".into()],
            Heap::default(),
            directory.join("log"),
        )
    }

    #[cfg(target_os = "linux")]
    fn state(id: u32) -> Option<char> {
        let stat = std::fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
        stat.rsplit_once(") ")?.1.chars().next()
    }

    fn until(condition: impl Fn() -> bool) {
        let deadline = Instant::now() + Duration::from_secs(10);
        while !condition() {
            assert!(
                Instant::now() < deadline,
                "timed out waiting for the process"
            );
            std::thread::yield_now();
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn process_can_be_paused_resumed_and_killed() {
        let directory = tempfile::tempdir().unwrap();
        let process = sleeper(directory.path(), true);
        process.spawn().unwrap();
        let id = process.id().unwrap();
        process.pause().unwrap();
        assert_eq!(state(id), Some('T'));
        process.resume().unwrap();
        until(|| state(id) != Some('T'));
        process.pause().unwrap();
        process.kill();
        assert_eq!(state(id), None);
        assert!(process.died().is_none());
        process.spawn().unwrap();
        assert_ne!(process.id(), Some(id));
        process.terminate();
        assert_eq!(process.id(), None);
    }

    #[test]
    fn guard_kills_child_when_pipe_closes() {
        let directory = tempfile::tempdir().unwrap();
        let process = sleeper(directory.path(), false);
        process.spawn().unwrap();
        let mut guard = process.running().as_mut().unwrap().guard.take().unwrap();
        drop(guard.shell.stdin.take());
        guard.shell.wait().unwrap();
        until(|| process.died().is_some());
    }
}
