//! The keeper: a background process that acquires slots and renews them until
//! `sluice release --claim`.
//!
//! The keeper releases the slots itself once the parent (`--parent`) and its [`super::programs`]
//! have exited, or if `sluice acquire` exits without confirming the grant. It never runs a command.
//! Its [`super::watcher`] terminates the parent if the slots are lost.

use std::io::{self, Read as _, Write as _};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use nix::unistd::setsid;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

use super::ipc::KeeperMessage;
use super::parent::{Parent, own_start_time, terminate};
use super::programs::Programs;
use super::release_notice::ReleaseListener;
use super::watcher::{Watcher, WatcherMessage};
use super::{Acquired, Arguments, OnLoss, default_holder};
use crate::cli::acquire::acquisition::backend::{Backend, Detail};
use crate::cli::acquire::acquisition::held::Held;
use crate::cli::acquire::acquisition::outage;
use crate::cli::acquire::process::descriptors;
use crate::cli::acquire::process::ipc;
use crate::cli::error::CliError;
use crate::cli::exit;
use crate::cli::output;
use crate::cli::poll::WaitLog;
use crate::client::Loss;

/// Name of the hidden subcommand that runs a keeper.
pub(crate) const NAME: &str = "keeper";
/// How often the keeper polls the parent and its programs.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long the keeper waits for a release notice after it finds its claim deleted. The slots of a
/// claim that was deleted without a release stay held until its lease expires.
const NOTICE_TIMEOUT: Duration = Duration::from_millis(500);
/// How often the keeper checks why the request is still waiting.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// Signals that batch systems and service managers send to every process of a job. A script that
/// handles one still needs its slots, and the keeper exits with a script that does not.
const STRAY_SIGNALS: [Signal; 8] = [
    Signal::SIGHUP,
    Signal::SIGINT,
    Signal::SIGQUIT,
    Signal::SIGTERM,
    Signal::SIGUSR1,
    Signal::SIGUSR2,
    Signal::SIGALRM,
    Signal::SIGXCPU,
];

/// Runs the keeper. Messages for `sluice acquire` are written to stdout.
pub(crate) async fn run(arguments: Arguments) -> Result<u8, CliError> {
    // Fails only for a process group leader, which means the keeper was started manually.
    let _ = setsid();
    for stray in STRAY_SIGNALS {
        // The handler outlasts the stream. Unlike a signal mask, credential plugins do not inherit it.
        drop(signal(SignalKind::from_raw(stray as i32)).map_err(CliError::Signal)?);
    }

    let Some(parent) = Parent::of(arguments.parent) else {
        return Ok(exit::USAGE);
    };

    let confirmation = read_confirmation();
    let warn = |warning: &str| drop(send(&KeeperMessage::Warning(warning.to_owned())));
    let backend = match Backend::open(&arguments.options.scope, None, warn).await {
        Ok(backend) => backend,
        Err(error) => return send_error(&error),
    };
    // Must follow reading the kubeconfig, which may be an inherited descriptor:
    // `KUBECONFIG=<(...)`.
    descriptors::close_inherited();

    let code = keep(arguments, &parent, &backend, confirmation).await;
    backend.close().await;
    code
}

async fn keep(
    arguments: Arguments,
    parent: &Parent,
    backend: &Backend,
    mut confirmation: oneshot::Receiver<bool>,
) -> Result<u8, CliError> {
    let pid = arguments.parent;
    let on_loss = arguments.on_loss;
    let held = tokio::select! {
        held = acquire(arguments, backend) => held,
        _ = &mut confirmation => return Ok(exit::FAILED),
        () = wait_for_exit(parent) => return Ok(exit::FAILED),
    };
    let held = match held {
        Ok(held) => held,
        Err(error) => return send_error(&error),
    };

    if let Err(error) = super::stderr_relay::disconnect() {
        let warning = format!("failed to redirect stderr, so a later login may fail: {error}");
        let _ = send(&KeeperMessage::Warning(warning));
    }

    let lease = held.slots.lease().map(|(_, lease)| lease);
    let programs = Programs::track(parent.pid(), &held.claim(), lease.unwrap_or_default());
    let listener = ReleaseListener::bind(backend.namespace(), &held.claim());
    let released = async {
        match &listener {
            Ok(listener) => listener.released().await,
            // The keeper still observes a release through the API server.
            Err(_) => std::future::pending().await,
        }
    };

    let watcher = (on_loss != OnLoss::Nothing).then(|| {
        let message = WatcherMessage::Held(held.deadlines(), Vec::new());
        Watcher::start(pid, &message)
    });

    let granted = KeeperMessage::Granted(acquired(&held, backend), held.name_variables.clone());
    // Once the grant is reported the script may start programs, so its exit alone no longer
    // releases the slots.
    if send(&granted).is_err() || confirmation.await != Ok(true) {
        return release(held).await;
    }
    hold(held, parent, programs, watcher, released).await
}

/// Holds the slots until they are released or lost, or until the parent and its programs have exited.
async fn hold(
    held: Held,
    parent: &Parent,
    mut programs: Programs,
    mut watcher: Option<io::Result<Watcher>>,
    released: impl Future<Output = ()>,
) -> Result<u8, CliError> {
    let mut lost = std::pin::pin!(held.slots.lost());
    let mut released = std::pin::pin!(released);
    loop {
        tokio::select! {
            biased;
            () = &mut released => {
                // The release may outlast the lease, which must no longer terminate the script.
                drop(watcher);
                return release(held).await;
            }
            loss = &mut lost => {
                let is_released = match loss {
                    Loss::Gone => tokio::time::timeout(NOTICE_TIMEOUT, released).await.is_ok(),
                    loss => loss == Loss::ReleasedByAnother,
                };
                let message = if is_released { WatcherMessage::Done } else { WatcherMessage::Lost };
                let is_notified = watcher.is_none_or(|started| {
                    started.and_then(|mut watcher| watcher.send(&message)).is_ok()
                });
                let running = programs.running();
                while !is_notified && !is_released && !terminate(Some(parent), own_start_time(), &running) {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                return Ok(exit::LOST);
            }
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }

        programs.poll();
        if programs.have_exited() && !parent.is_running() {
            return release(held).await;
        }

        if let Some(watcher) = &mut watcher {
            let message = WatcherMessage::Held(held.deadlines(), programs.running());
            if !watcher
                .as_mut()
                .is_ok_and(|watcher| watcher.send(&message).is_ok())
            {
                *watcher = Watcher::start(parent.pid().as_raw(), &message);
            }
        }
    }
}

/// Waits for the grant, reporting why the request is still waiting.
async fn acquire(arguments: Arguments, backend: &Backend) -> Result<Held, CliError> {
    let mut request = arguments
        .request
        .validate(&default_holder(arguments.parent))?;
    if arguments.on_loss == OnLoss::Continue {
        request.outage.on_loss = outage::OnLoss::Continue;
    }

    let since = Instant::now();
    let mut log = WaitLog::default();
    let mut acquired = std::pin::pin!(backend.acquire(&request));
    let mut delay = Duration::from_secs(1);
    loop {
        tokio::select! {
            biased;
            held = &mut acquired => return held,
            () = tokio::time::sleep(delay) => {}
        }

        delay = PROGRESS_INTERVAL;
        let reason = backend
            .explain_wait(&request, since.elapsed(), Detail::Full)
            .await;
        if let Some(line) = log.line(&reason, since.elapsed()) {
            let _ = send(&KeeperMessage::Waiting(line));
        }
    }
}

fn acquired(held: &Held, backend: &Backend) -> Acquired {
    Acquired {
        claim: held.claim(),
        namespace: backend.namespace().to_owned(),
        tokens: held.tokens(false),
        lock_tokens: held.tokens(true),
        slot_names: held.slot_names(),
        keeper: std::process::id(),
    }
}

async fn release(held: Held) -> Result<u8, CliError> {
    // If the release fails, the slots are freed when the lease expires.
    let _ = held.release().await;
    Ok(0)
}

/// Waits for the parent to exit.
async fn wait_for_exit(parent: &Parent) {
    while parent.is_running() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn send_error(error: &CliError) -> Result<u8, CliError> {
    send(&KeeperMessage::Failed {
        code: error.code(),
        message: error.to_string(),
    })
}

fn send(message: &KeeperMessage) -> Result<u8, CliError> {
    let mut out = io::stdout().lock();
    let written = out
        .write_all(&ipc::encode(message))
        .and_then(|()| out.flush());
    written.map(|()| 0).map_err(output::stdout_error)
}

/// Reads the confirmation from stdin. Yields `true` for `keep` and `false` on EOF.
fn read_confirmation() -> oneshot::Receiver<bool> {
    let (sender, receiver) = oneshot::channel();
    std::thread::spawn(move || {
        let mut buffer = [0_u8; 4];
        let keep = io::stdin().read_exact(&mut buffer).is_ok() && buffer == *b"keep";
        // The receiver may have been dropped.
        let _ = sender.send(keep);
    });
    receiver
}
