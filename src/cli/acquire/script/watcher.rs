//! The watcher: a watchdog process that runs alongside the keeper.
//!
//! It sends SIGTERM to the script and its descendants when the slots are lost, even if the keeper
//! was killed or stopped. It runs as a hidden subcommand of this binary.

use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, ChildStdin, Stdio};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use nix::sys::signal::SigSet;
use nix::unistd::setsid;
use serde::{Deserialize, Serialize};

use super::parent::{Parent, own_start_time, terminate};
use crate::cli::acquire::process::clock::{self, SystemInstant};
use crate::cli::acquire::process::deadlines::{DeadlineAction, DeadlineTracker, Deadlines, GRACE};
use crate::cli::acquire::process::guardian::current_exe_command;
use crate::cli::acquire::process::ipc::{self, messages};
use crate::cli::acquire::process::processes::Identity;

/// Name of the hidden subcommand that runs a watcher.
pub(crate) const NAME: &str = "watcher";
/// Capacity of the channel for keeper messages.
const CHANNEL_CAPACITY: usize = 16;
/// Delay before resending SIGTERM if no process could receive it.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Arguments of the watcher subcommand.
#[derive(Debug, clap::Args)]
pub(crate) struct WatcherArgs {
    /// Process that holds the slots.
    parent: i32,
    /// Start time of the keeper.
    since: u64,
}

/// A message from the keeper to its watcher.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum WatcherMessage {
    /// The current deadlines and the script's running programs.
    Held(Deadlines, Vec<Identity>),
    /// The slots were lost.
    Lost,
    /// The slots were released.
    Done,
}

/// A handle to the watcher process.
#[derive(Debug)]
pub(super) struct Watcher {
    child: Child,
    input: ChildStdin,
}

impl Watcher {
    /// Spawns a watcher, and sends it the first message.
    pub(super) fn start(parent: i32, held: &WatcherMessage) -> io::Result<Self> {
        let mut child = current_exe_command()
            .arg0("slots-watcher")
            .arg(NAME)
            .args([parent.to_string(), own_start_time().to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;

        let input = child
            .stdin
            .take()
            .ok_or_else(|| io::Error::other("stdin is not piped"))?;
        let mut watcher = Self { child, input };
        watcher.send(held)?;
        Ok(watcher)
    }

    /// Sends a message to the watcher. Fails if the watcher has exited.
    pub(super) fn send(&mut self, message: &WatcherMessage) -> io::Result<()> {
        self.input.write_all(&ipc::encode(message))
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        // After a clean shutdown of the keeper, the watcher is no longer needed.
        if !std::thread::panicking() {
            let _ = self.send(&WatcherMessage::Done);
        }
        // Reap the watcher if it has already exited.
        let _ = self.child.try_wait();
    }
}

/// Runs the watcher.
pub(crate) fn run(arguments: &WatcherArgs) -> u8 {
    // A separate session shields the watcher from signals sent to the keeper's process group.
    let _ = setsid();
    // Some signals go to every process of a job. The watcher exits when the keeper has.
    let _ = SigSet::all().thread_block();

    // The script may already be gone while its programs are still running.
    let parent = Parent::of(arguments.parent);
    let mut programs = Vec::new();
    let (sender, receiver) = sync_channel(CHANNEL_CAPACITY);
    std::thread::spawn(move || messages(io::stdin()).try_for_each(|message| sender.send(message)));

    let never = SystemInstant(u64::MAX);
    let mut tracker = DeadlineTracker::new(Deadlines {
        term_at: never,
        kill_at: never,
        grace: GRACE,
    });
    loop {
        let timeout = tracker
            .next_timeout(clock::now())
            .max(Duration::from_millis(1));
        match receiver.recv_timeout(timeout) {
            Ok(WatcherMessage::Held(deadlines, running)) => {
                tracker.on_renewal(deadlines);
                programs = running;
            }
            Ok(WatcherMessage::Done) => return 0,
            // Without a keeper, the lease is no longer renewed.
            Ok(WatcherMessage::Lost) | Err(RecvTimeoutError::Disconnected) => {
                tracker.on_loss(clock::now())
            }
            Err(RecvTimeoutError::Timeout) => {}
        }

        if tracker.due(clock::now()) != DeadlineAction::Wait {
            while !terminate(parent.as_ref(), arguments.since, &programs) {
                std::thread::sleep(RETRY_INTERVAL);
            }
            return 0;
        }
    }
}
