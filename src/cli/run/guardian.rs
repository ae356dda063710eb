//! The guardian of a command, as `sluice` sees it. The guardian starts the command, reports how it ends, and stops it
//! when the slots are lost, even if `sluice` itself was stopped or killed. The code of its process is in
//! [`super::guard`].
//!
//! The guardian is this binary, started with a hidden subcommand. It gets the command through a pipe, so its own
//! command line does not show the command. A person who kills programs by the text of their command line, or by the
//! name `sluice`, does not kill the guardian.

use std::io::{self, PipeReader, PipeWriter, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Child, Command};

use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::unistd::Pid;
use tokio::sync::mpsc;

use super::platform;
use super::processes::Process;
use super::words::{ChildOrder, Step, Word, line, messages};

/// Name of the hidden subcommand that runs a guardian.
pub(in crate::cli) const NAME: &str = "guardian";
/// Program name (`argv[0]`) of a guardian.
pub(in crate::cli) const PROGRAM: &str = "slots-guardian";
/// Most reports about the command that are buffered.
const STEPS_MAX: usize = 16;

/// A guardian with its command.
#[derive(Debug)]
pub(super) struct Guardian {
    child: Child,
    input: PipeWriter,
    /// Reports about the command. The channel closes when the guardian has ended.
    pub(super) steps: mpsc::Receiver<Step>,
}

impl Guardian {
    /// Starts a guardian, which starts the command. If this process ends, the guardian stops the command.
    pub(super) fn start(order: &ChildOrder, environment: &[(&str, String)]) -> io::Result<Self> {
        let (words, mut input) = io::pipe()?;
        let (output, steps) = io::pipe()?;
        let child = spawn(&words, &steps, environment)?;
        drop((words, steps));
        input.write_all(&line(order))?;
        let (tell, steps) = mpsc::channel(STEPS_MAX);
        std::thread::spawn(move || messages(output).try_for_each(|it| tell.blocking_send(it)));
        Ok(Self {
            child,
            input,
            steps,
        })
    }

    /// Sends a message to the guardian, if it still runs.
    pub(super) fn say(&mut self, word: Word) {
        // If the guardian has ended, `steps` closes.
        let _ = self.input.write_all(&line(&word));
    }

    /// Whether a signal has stopped the guardian.
    pub(super) fn is_stopped(&self) -> bool {
        let pid = i32::try_from(self.child.id()).map(Pid::from_raw);
        let process = pid.ok().and_then(Process::of);
        process.is_some_and(|it| it.is_stopped())
    }

    /// Waits until the guardian has ended, which it does by itself after the command. With `kill`, it is killed first.
    /// Returns the signal that has ended the guardian, if any.
    pub(super) fn end(mut self, kill: bool) -> Option<i32> {
        if kill {
            let _ = self.child.kill();
        }
        self.child.wait().ok()?.signal()
    }
}

fn spawn(
    words: &PipeReader,
    steps: &PipeWriter,
    environment: &[(&str, String)],
) -> io::Result<Child> {
    // The guardian opens the pipes by their numbers. Its standard input and output are for the command.
    fcntl(words, FcntlArg::F_SETFD(FdFlag::empty()))?;
    fcntl(steps, FcntlArg::F_SETFD(FdFlag::empty()))?;
    itself()
        .arg0(PROGRAM)
        .arg(NAME)
        .arg(words.as_raw_fd().to_string())
        .arg(steps.as_raw_fd().to_string())
        .envs(environment.iter().map(|(name, value)| (name, value)))
        .spawn()
}

/// Starts this binary again, even if its file was replaced or deleted.
pub(in crate::cli) fn itself() -> Command {
    let path = if platform::is_linux() {
        "/proc/self/exe".into()
    } else {
        std::env::current_exe().unwrap_or_else(|_| "sluice".into())
    };
    let mut command = Command::new(path);
    command.arg0("sluice");
    command
}
