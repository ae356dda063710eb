//! `sluice run` and `sluice lock`: a command that runs only while slots and locks are held.
//!
//! - [`ask`], [`wait`], [`warnings`]: the request, what is shown while it waits, and options without effect;
//! - [`held`], [`backend`], [`refused`]: the slots that are held, the SDK behind them, and why a request was not
//!   granted;
//! - [`supervise`]: the command while it runs; [`survivors`]: its processes after it was killed;
//! - [`guardian`], [`guard`], [`words`]: the process that starts the command, reports how it ends, and stops it in
//!   time;
//! - [`signals`], [`heard`], [`witness`]: which signals the command gets, and which of them have already reached it;
//! - [`processes`], [`reach`]: the processes that the command has started, and those that may not be signalled;
//!   [`descriptors`]: the files that are open for the command alone;
//! - [`deadlines`], [`clock`]: until when it may run;
//! - [`platform`]: the choice between the code paths for Linux and macOS.
//!
//! The controller decides about slots, not this module. Tested on the real control plane (`tests/it/cli/run.rs`).

pub(super) mod ask;
pub(super) mod backend;
pub(super) mod clock;
pub(super) mod deadlines;
pub(super) mod descriptors;
pub(super) mod guard;
pub(super) mod guardian;
mod heard;
pub(super) mod held;
pub(super) mod platform;
pub(super) mod processes;
mod reach;
mod refused;
pub(super) mod signals;
mod supervise;
mod survivors;
pub(super) mod wait;
pub(super) mod warnings;
pub(super) mod witness;
pub(super) mod words;

use std::ffi::OsString;

use crate::cli::error::CliError;
use crate::cli::exit;
use crate::cli::look::Scope;
use crate::client::Pod;
use ask::{RequestArgs, TermsArgs};
use backend::Backend;
use signals::Signals;

/// The last part of the help of both subcommands.
const ENVIRONMENT: &str = "\
CMD gets the environment variables SLUICE_TOKENS, SLUICE_LOCK_TOKENS and SLUICE_CLAIM.
Tokens look like db=1795255800000042,matlab=1795255800000007. They grow with every grant.
CMD runs as it would without Sluice: with the same terminal, process group and signals. `sluice` ends when CMD ends, and
as CMD ends. The slots are released then; processes that CMD leaves behind go on.
If a signal kills CMD, `sluice` first holds the slots until the processes that CMD started have exited, except those in their
own session. Another Ctrl-C or TERM stops them.
If the slots are lost, Sluice sends CMD and all that it has started a TERM, and a KILL before anyone else can get the
slots. This works even if `sluice` itself is stopped or killed. On macOS, Sluice can miss a process whose parent exited
within two seconds of starting it, unless `ps -E` shows SLUICE_CLAIM in its environment.
Sluice cannot stop what runs as another user. `sluice lock production -- sudo ./deploy.sh` says so at the start, and goes on if
the slots are lost. Start `sluice` itself with `sudo` instead.
If you suspend CMD with Ctrl-Z, continue it before the lease expires, or it is stopped.";

/// Arguments of `sluice run`.
#[derive(Debug, clap::Args)]
#[command(after_help = format!("\
Examples:
  sluice run --slots matlab=2,db --lock deploy-db --timeout 10m --lease 60s -- make deploy
  sluice run --slots licences/matlab --holder 'nightly report' -- ./report.sh
  sluice run --slots build --worker worker-1 --timeout 0 -- make
  sluice run --slots db --pod -- ./serve        # in a pod, for as long as it lives

{ENVIRONMENT}

{}", exit::HELP))]
pub(super) struct Arguments {
    #[command(flatten)]
    asked: RequestArgs,
    #[command(flatten)]
    ran: Ran,
}

/// Arguments of `sluice lock`.
#[derive(Debug, clap::Args)]
#[command(after_help = format!("\
Examples:
  sluice lock deploy-db -- ./migrate.sh
  sluice lock schema:shared --timeout 5m -- psql -f report.sql

It is `sluice run --lock NAME`.

{ENVIRONMENT}

{}", exit::HELP))]
pub(super) struct LockArguments {
    /// The lock, such as deploy-db, or schema:shared for a shared lock.
    #[arg(value_name = "NAME")]
    name: String,
    #[command(flatten)]
    terms: TermsArgs,
    #[command(flatten)]
    ran: Ran,
}

/// What is run, and how.
#[derive(Debug, clap::Args)]
struct Ran {
    /// Holds the slots for as long as this pod lives, without renewals. A restarted container keeps them. Needs the
    /// environment variables SLUICE_POD_NAME, SLUICE_POD_UID and SLUICE_CONTAINER.
    #[arg(long, help_heading = "Request")]
    pod: bool,
    #[command(flatten)]
    how: How,
    /// The command, and its arguments.
    #[arg(
        value_name = "CMD",
        required = true,
        last = true,
        help_heading = "Arguments"
    )]
    command: Vec<OsString>,
}

/// How it goes about it.
#[derive(Debug, clap::Args)]
pub(super) struct How {
    /// Prints nothing while it waits, or if it waits in vain: the exit code says that.
    #[arg(short, long, help_heading = "Options")]
    pub(super) quiet: bool,
    #[command(flatten)]
    pub(super) scope: Scope,
}

pub(super) async fn run(arguments: Arguments) -> Result<u8, CliError> {
    run_while(arguments.asked, &arguments.ran).await
}

pub(super) async fn lock(arguments: LockArguments) -> Result<u8, CliError> {
    let asked = RequestArgs::locks(arguments.name, arguments.terms);
    run_while(asked, &arguments.ran).await
}

/// Acquires slots, runs the command, and releases the slots.
async fn run_while(asked: RequestArgs, ran: &Ran) -> Result<u8, CliError> {
    let ask = asked.ask(&wait::purpose(&ran.command))?;
    let pod = ran.pod.then(Pod::from_env).transpose();
    let pod = pod.map_err(|why| CliError::Usage(format!("--pod: {why}")))?;
    processes::bury_strangers();
    let mut signals = Signals::listen()?;
    signals.hear_held();
    let backend = Backend::open(&ran.how.scope, pod, warnings::print).await?;
    let acquiring = backend.acquire(&ask);
    let quiet = ran.how.quiet;
    let done = match wait::shown(acquiring, &backend, &ask, &mut signals, quiet).await {
        Ok(held) => supervise::supervise(held, &ran.command, &mut signals, quiet).await,
        Err(error) => Err(error.unless_quiet(quiet)),
    };
    // If a release fails, the slots become free when the lease expires.
    let _ = signals.unless_ended(backend.close()).await;
    done
}
