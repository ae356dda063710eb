//! The watcher: a second process beside the keeper. It asks the script, and what that has started, to end when the slots
//! are lost, even if the keeper was killed or stopped. It is this binary, started with a hidden subcommand.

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
/// Most messages of the keeper that are buffered.
const WORDS_MAX: usize = 16;
/// Pause before a script is asked to end again, if no process could receive the signal.
const ASK_EVERY: Duration = Duration::from_millis(100);

/// What a watcher is told when it starts.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Watched {
    /// The process that holds the slots.
    parent: i32,
    /// When its keeper started.
    since: u64,
}

/// A message from the keeper to its watcher.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Notice {
    /// The slots are held until these deadlines, and the script has these programs.
    Held(Deadlines, Vec<Identity>),
    /// The slots are lost.
    Lost,
    /// The slots are released.
    Done,
}

/// The watcher process, as the keeper sees it.
#[derive(Debug)]
pub(super) struct Watcher {
    child: Child,
    input: ChildStdin,
}

impl Watcher {
    /// Starts a watcher, and sends it its first message.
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
        let input = input.ok_or_else(|| io::Error::other("it has no input"))?;
        let mut watcher = Self { child, input };
        watcher.say(held)?;
        Ok(watcher)
    }

    /// Sends a message to the watcher. Fails if the watcher has ended.
    pub(super) fn say(&mut self, notice: &Notice) -> io::Result<()> {
        self.input.write_all(&words::line(notice))
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        // A keeper that ends in order needs no watcher any more.
        if !std::thread::panicking() {
            let _ = self.say(&Notice::Done);
        }
        // If the watcher has already ended, this removes its zombie.
        let _ = self.child.try_wait();
    }
}

/// Runs the watcher.
pub(in crate::cli) fn run(watched: &Watched) -> u8 {
    // In a session of its own, the watcher survives signals to the process group of the keeper.
    let _ = setsid();
    // The programs of the script may outlive it.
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
            // Without a keeper there are no renewals.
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
