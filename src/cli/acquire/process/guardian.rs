//! The parent's handle to the guardian process.
//!
//! The guardian spawns the command, reports its exit status, and terminates it when the slots are
//! lost, even if `sluice` itself was stopped or killed. Its main loop is in
//! [`super::guardian_main`].
//!
//! The guardian runs as a hidden subcommand of this binary, and receives the command over a pipe
//! rather than as arguments. Killing processes by command line, or by the name `sluice`, therefore
//! does not kill the guardian.

use std::io::{self, PipeReader, PipeWriter, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Child, Command};

use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::unistd::Pid;
use tokio::sync::mpsc;

use super::ipc::{ChildEvent, ControlMessage, SpawnRequest, encode, messages};
use super::platform;
use super::processes::Process;

/// Name of the hidden subcommand that runs a guardian.
pub(crate) const NAME: &str = "guardian";
/// Program name (`argv[0]`) of a guardian.
pub(crate) const PROGRAM: &str = "slots-guardian";
/// Capacity of the channel for child events.
const CHANNEL_CAPACITY: usize = 16;

/// A handle to a running guardian.
#[derive(Debug)]
pub(crate) struct Guardian {
    child: Child,
    input: PipeWriter,
    /// Events about the command. The channel closes when the guardian exits.
    pub(crate) events: mpsc::Receiver<ChildEvent>,
}

impl Guardian {
    /// Spawns a guardian, which spawns the command. If this process exits, the guardian terminates
    /// the command. Variables in `environment` that have no value are unset.
    pub(crate) fn start(
        request: &SpawnRequest,
        environment: &[(&str, Option<String>)],
    ) -> io::Result<Self> {
        let (control, mut input) = io::pipe()?;
        let (output, events) = io::pipe()?;
        let child = spawn(&control, &events, environment)?;
        drop((control, events));

        input.write_all(&encode(request))?;
        let (sender, events) = mpsc::channel(CHANNEL_CAPACITY);
        std::thread::spawn(move || {
            messages(output).try_for_each(|message| sender.blocking_send(message))
        });
        Ok(Self {
            child,
            input,
            events,
        })
    }

    /// Sends a message to the guardian, if it is still running.
    pub(crate) fn send(&mut self, message: ControlMessage) {
        // A dead guardian is detected when `events` closes.
        let _ = self.input.write_all(&encode(&message));
    }

    /// Returns the guardian's process ID.
    pub(crate) fn pid(&self) -> Option<Pid> {
        i32::try_from(self.child.id()).ok().map(Pid::from_raw)
    }

    /// Returns `true` if the guardian has been stopped by a signal.
    pub(crate) fn is_stopped(&self) -> bool {
        self.pid()
            .and_then(Process::of)
            .is_some_and(|process| process.is_stopped())
    }

    /// Waits for the guardian to exit, which it does after the command, or kills it first if `kill`
    /// is set. Returns the signal that killed the guardian, if any.
    pub(crate) fn wait(mut self, kill: bool) -> Option<i32> {
        if kill {
            let _ = self.child.kill();
        }
        self.child.wait().ok()?.signal()
    }
}

fn spawn(
    control: &PipeReader,
    events: &PipeWriter,
    environment: &[(&str, Option<String>)],
) -> io::Result<Child> {
    // Pass the pipes by descriptor number, since stdin and stdout belong to the command.
    fcntl(control, FcntlArg::F_SETFD(FdFlag::empty()))?;
    fcntl(events, FcntlArg::F_SETFD(FdFlag::empty()))?;

    let mut command = current_exe_command();
    for (name, value) in environment {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    command
        .arg0(PROGRAM)
        .arg(NAME)
        .arg(control.as_raw_fd().to_string())
        .arg(events.as_raw_fd().to_string())
        .spawn()
}

/// Returns a `Command` that re-executes this binary. On Linux this works even if the file was
/// replaced or deleted.
pub(crate) fn current_exe_command() -> Command {
    let path = if platform::is_linux() {
        "/proc/self/exe".into()
    } else {
        std::env::current_exe().unwrap_or_else(|_| "sluice".into())
    };
    let mut command = Command::new(path);
    command.arg0("sluice");
    command
}
