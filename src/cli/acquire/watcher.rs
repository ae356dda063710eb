//! The watcher: a watchdog process that runs alongside the keeper.
//!
//! It sends SIGTERM to the script and its descendants when the slots are lost, even if the keeper
//! was killed or stopped. It runs as a hidden subcommand of this binary.

use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, ChildStdin, Stdio};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use nix::unistd::setsid;
use serde::{Deserialize, Serialize};

use super::parent::{Parent, own_start, terminate};
use crate::cli::run::clock::{self, Moment};
use crate::cli::run::deadlines::{Deadlines, Due, Watch};
use crate::cli::run::guardian::itself;
use crate::cli::run::processes::Identity;
use crate::cli::run::words::{self, messages};

/// Name of the hidden subcommand that runs a watcher.
pub(in crate::cli) const NAME: &str = "watcher";
/// Capacity of the channel for keeper messages.
const WORDS_MAX: usize = 16;
/// Delay before resending SIGTERM if no process could receive it.
const ASK_EVERY: Duration = Duration::from_millis(100);

/// Arguments of the watcher subcommand.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Watched {
    /// Process that holds the slots.
    parent: i32,
    /// Start time of the keeper.
    since: u64,
}

/// A message from the keeper to its watcher.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Notice {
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
    /// Spawns a watcher and sends it the first message.
    pub(super) fn start(parent: i32, held: &Notice) -> io::Result<Self> {
        let mut child = itself()
            .arg0("slots-watcher")
            .arg(NAME)
            .args([parent.to_string(), own_start().to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        let input = child.stdin.take();
        let input = input.ok_or_else(|| io::Error::other("stdin is not piped"))?;
        let mut watcher = Self { child, input };
        watcher.say(held)?;
        Ok(watcher)
    }

    /// Sends a message to the watcher. Fails if the watcher has exited.
    pub(super) fn say(&mut self, notice: &Notice) -> io::Result<()> {
        self.input.write_all(&words::line(notice))
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        // After a clean shutdown of the keeper, the watcher is no longer needed.
        if !std::thread::panicking() {
            let _ = self.say(&Notice::Done);
        }
        // Reap the watcher if it has already exited.
        let _ = self.child.try_wait();
    }
}

/// Runs the watcher.
pub(in crate::cli) fn run(watched: &Watched) -> u8 {
    // A separate session shields the watcher from signals sent to the keeper's process group.
    let _ = setsid();
    // The script may already be gone while its programs are still running.
    let parent = Parent::of(watched.parent);
    let mut programs = Vec::new();
    let (heard, words) = sync_channel(WORDS_MAX);
    std::thread::spawn(move || messages(io::stdin()).try_for_each(|it| heard.send(it)));
    let never = Moment(u64::MAX);
    let mut watch = Watch::new(Deadlines {
        term_at: never,
        kill_at: never,
    });
    loop {
        let rest = watch.rest(clock::now()).max(Duration::from_millis(1));
        match words.recv_timeout(rest) {
            Ok(Notice::Held(deadlines, running)) => {
                watch.renewed(deadlines);
                programs = running;
            }
            Ok(Notice::Done) => return 0,
            // Without a keeper, the lease is no longer renewed.
            Ok(Notice::Lost) | Err(RecvTimeoutError::Disconnected) => watch.lost(clock::now()),
            Err(RecvTimeoutError::Timeout) => {}
        }
        if watch.due(clock::now()) != Due::Wait {
            while !terminate(parent.as_ref(), watched.since, &programs) {
                std::thread::sleep(ASK_EVERY);
            }
            return 0;
        }
    }
}
