//! The keeper: a background process that acquires slots and renews them until
//! `sluice release --claim`.
//!
//! The keeper releases the slots itself once the parent (`--parent`) and its [`super::programs`]
//! have exited, or if `sluice acquire` exits without confirming the grant. It never runs a command.
//! Its [`super::watcher`] terminates the parent if the slots are lost.

use std::io::{self, Read as _, Write as _};
use std::time::{Duration, Instant};

use nix::unistd::setsid;
use tokio::sync::oneshot;

use super::line::Line;
use super::parent::{Parent, own_start, terminate};
use super::programs::Programs;
use super::watcher::{Notice, Watcher};
use super::{Acquired, Arguments, OnLoss, purpose};
use crate::cli::error::CliError;
use crate::cli::exit;
use crate::cli::output;
use crate::cli::run::backend::{Backend, Detail};
use crate::cli::run::descriptors;
use crate::cli::run::held::Held;
use crate::cli::run::words;
use crate::client::Loss;

/// Name of the hidden subcommand that runs a keeper.
pub(in crate::cli) const NAME: &str = "keeper";
/// How often the keeper polls the parent and its programs.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// How often the keeper checks why the request is still waiting.
const SAY_EVERY: Duration = Duration::from_secs(5);

/// Runs the keeper. Messages for `sluice acquire` are written to stdout.
pub(in crate::cli) async fn run(arguments: Arguments) -> Result<u8, CliError> {
    // Fails only for a process group leader, which means the keeper was started manually.
    let _ = setsid();
    let Some(parent) = Parent::of(arguments.parent) else {
        return Ok(exit::USAGE);
    };
    let dismissed = listen();
    let warn = |warning: &str| drop(told(&Line::Warning(warning.to_owned())));
    let backend = match Backend::open(&arguments.how.scope, None, warn).await {
        Ok(backend) => backend,
        Err(error) => return failed(&error),
    };
    // Must follow reading the kubeconfig, which may be an inherited descriptor:
    // `KUBECONFIG=<(...)`.
    descriptors::let_go();
    let code = keep(arguments, &parent, &backend, dismissed).await;
    backend.close().await;
    code
}

async fn keep(
    arguments: Arguments,
    parent: &Parent,
    backend: &Backend,
    mut dismissed: oneshot::Receiver<bool>,
) -> Result<u8, CliError> {
    let (pid, on_loss) = (arguments.parent, arguments.on_loss);
    let held = tokio::select! {
        held = acquire(arguments, backend) => held,
        _ = &mut dismissed => return Ok(exit::FAILED),
        () = end(parent) => return Ok(exit::FAILED),
    };
    let held = match held {
        Ok(held) => held,
        Err(error) => return failed(&error),
    };
    let lease = held.slots.lease().map(|(_, lease)| lease);
    let programs = Programs::track(parent.pid(), &held.claim(), lease.unwrap_or_default());
    let watcher = (on_loss == OnLoss::Term)
        .then(|| Watcher::start(pid, &Notice::Held(held.deadlines(), Vec::new())));
    let granted = Line::Granted(acquired(&held, backend));
    // Once the grant is reported the script may start programs, so its exit alone no longer
    // releases the slots.
    if told(&granted).is_err() || dismissed.await != Ok(true) {
        return give_back(held).await;
    }
    hold(held, parent, programs, watcher).await
}

/// Holds the slots until they are released or lost, or until the parent and its programs have exited.
async fn hold(
    held: Held,
    parent: &Parent,
    mut programs: Programs,
    mut watcher: Option<io::Result<Watcher>>,
) -> Result<u8, CliError> {
    let mut lost = std::pin::pin!(held.slots.lost());
    loop {
        tokio::select! {
            loss = &mut lost => {
                let is_released = loss == Loss::ReleasedByAnother;
                let notice = if is_released { Notice::Done } else { Notice::Lost };
                let told = watcher.is_none_or(|it| it.and_then(|mut it| it.say(&notice)).is_ok());
                let running = programs.running();
                while !told && !is_released && !terminate(Some(parent), own_start(), &running) {
                    tokio::time::sleep(LOOK_EVERY).await;
                }
                return Ok(exit::LOST);
            }
            () = tokio::time::sleep(LOOK_EVERY) => {}
        }
        programs.poll();
        if programs.have_exited() && !parent.lives() {
            return give_back(held).await;
        }
        if let Some(it) = &mut watcher {
            let notice = Notice::Held(held.deadlines(), programs.running());
            if !it.as_mut().is_ok_and(|it| it.say(&notice).is_ok()) {
                *it = Watcher::start(parent.pid().as_raw(), &notice);
            }
        }
    }
}

/// Waits for the grant, reporting why the request is still waiting.
async fn acquire(arguments: Arguments, backend: &Backend) -> Result<Held, CliError> {
    let ask = arguments.asked.ask(&purpose(arguments.parent))?;
    let since = Instant::now();
    let mut said = String::new();
    let mut acquired = std::pin::pin!(backend.acquire(&ask));
    let mut pause = Duration::from_secs(1);
    loop {
        tokio::select! {
            biased;
            held = &mut acquired => return held,
            () = tokio::time::sleep(pause) => {}
        }
        pause = SAY_EVERY;
        let reason = backend.obstacles(&ask, since.elapsed(), Detail::Full).await;
        if reason != said {
            let _ = told(&Line::Waiting(reason.clone()));
            said = reason;
        }
    }
}

fn acquired(held: &Held, backend: &Backend) -> Acquired {
    Acquired {
        claim: held.claim(),
        namespace: backend.namespace().to_owned(),
        tokens: held.tokens(false),
        lock_tokens: held.tokens(true),
        keeper: std::process::id(),
    }
}

async fn give_back(held: Held) -> Result<u8, CliError> {
    // If the release fails, the slots are freed when the lease expires.
    let _ = held.release().await;
    Ok(0)
}

/// Waits for the parent to exit.
async fn end(parent: &Parent) {
    while parent.lives() {
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

fn failed(error: &CliError) -> Result<u8, CliError> {
    told(&Line::Failed {
        code: error.code(),
        message: error.to_string(),
    })
}

fn told(line: &Line) -> Result<u8, CliError> {
    let mut out = io::stdout().lock();
    let told = out.write_all(&words::line(line)).and_then(|()| out.flush());
    told.map(|()| 0).map_err(output::unwritten)
}

/// Reads the confirmation from stdin. Yields `true` for `keep` and `false` on EOF.
fn listen() -> oneshot::Receiver<bool> {
    let (heard, hear) = oneshot::channel();
    std::thread::spawn(move || {
        let mut word = [0_u8; 4];
        let keep = io::stdin().read_exact(&mut word).is_ok() && word == *b"keep";
        // The receiver may have been dropped.
        let _ = heard.send(keep);
    });
    hear
}
