//! The keeper acquires slots and renews them until `sluice release --claim`. It releases them itself when the parent
//! (the process given by `--parent`) has ended, or when `sluice acquire` ends without telling it to go on. It never
//! runs a command. Its [`super::watcher`] asks the parent to end when the slots are lost.

use std::io::{self, Read as _, Write as _};
use std::time::{Duration, Instant};

use nix::unistd::setsid;
use tokio::sync::oneshot;

use super::line::Line;
use super::parent::{Parent, own_start};
use super::watcher::Watcher;
use super::{Acquired, Arguments, OnLoss, purpose};
use crate::cli::error::CliError;
use crate::cli::exit;
use crate::cli::output;
use crate::cli::run::backend::Backend;
use crate::cli::run::descriptors;
use crate::cli::run::held::Held;
use crate::cli::run::words::{self, Word};
use crate::client::Loss;

/// Name of the hidden subcommand that runs a keeper.
pub(in crate::cli) const NAME: &str = "keeper";
/// How often the keeper checks that the parent is alive.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// How often the keeper checks why the request still waits.
const SAY_EVERY: Duration = Duration::from_secs(5);

/// Runs the keeper. It sends its messages to `sluice acquire` on standard output.
pub(in crate::cli) async fn run(arguments: Arguments) -> Result<u8, CliError> {
    // This fails for the leader of a process group: a person has started the keeper by hand.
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
    // The kubeconfig was read, which may be an open file of the script: `KUBECONFIG=<(...)`.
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
    let mut watcher = match on_loss {
        OnLoss::Term => Some(Watcher::start(pid, held.deadlines())),
        OnLoss::Nothing => None,
    };
    let granted = Line::Granted(acquired(&held, backend));
    if told(&granted).is_err() {
        return give_back(held).await;
    }
    tokio::select! {
        kept = dismissed => if kept != Ok(true) {
            return give_back(held).await;
        },
        () = end(parent) => return give_back(held).await,
    }
    let mut lost = std::pin::pin!(held.slots.lost());
    loop {
        tokio::select! {
            loss = &mut lost => {
                let is_given_back = loss == Loss::ReleasedByAnother;
                let word = if is_given_back { Word::Done } else { Word::Lost };
                let told = watcher.is_none_or(|it| it.and_then(|mut it| it.say(word)).is_ok());
                while !told && !is_given_back && !parent.ask(own_start()) {
                    tokio::time::sleep(LOOK_EVERY).await;
                }
                return Ok(exit::LOST);
            }
            () = tokio::time::sleep(LOOK_EVERY) => {}
        }
        if !parent.lives() {
            return give_back(held).await;
        }
        if let Some(it) = &mut watcher {
            let until = held.deadlines();
            let said = it.as_mut().map(|it| it.say(Word::Until(until)));
            if !matches!(said, Ok(Ok(()))) {
                *it = Watcher::start(pid, until);
            }
        }
    }
}

/// Waits for the grant, and reports why the request still waits.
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
        let reason = backend.obstacles(&ask, since.elapsed()).await;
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
    // If the release fails, the slots become free when the lease expires.
    let _ = held.release().await;
    Ok(0)
}

/// Returns when the parent has ended.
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

/// Reads from standard input whether to keep the slots: `keep` means yes, the end of the input means no.
fn listen() -> oneshot::Receiver<bool> {
    let (heard, hear) = oneshot::channel();
    std::thread::spawn(move || {
        let mut word = [0_u8; 4];
        let keep = io::stdin().read_exact(&mut word).is_ok() && word == *b"keep";
        // The receiver may have ended.
        let _ = heard.send(keep);
    });
    hear
}
