//! `sluice run` and `sluice lock`: run a command only while slots and locks are held.
//!
//! [`crate::cli::acquire::acquisition`] acquires the slots, and [`supervise`] runs the command under a
//! guardian from [`crate::cli::acquire::process`]. The controller makes all decisions about slots. Tested
//! against a real control plane in `tests/it/cli/run/mod.rs`.

mod supervise;

use std::ffi::OsString;

use crate::cli::acquire::acquisition::backend::Backend;
use crate::cli::acquire::acquisition::outage::OutageOptions;
use crate::cli::acquire::acquisition::request_args::{AcquireOptions, CommonOptions, RequestArgs};
use crate::cli::acquire::acquisition::{progress, warnings};
use crate::cli::acquire::process::processes;
use crate::cli::acquire::process::signals::Signals;
use crate::cli::error::CliError;
use crate::cli::exit;
use crate::client::Pod;

/// Help text shared by both subcommands.
const ENVIRONMENT: &str = "\
CMD receives the environment variables SLUICE_TOKENS, SLUICE_LOCK_TOKENS and SLUICE_CLAIM. Tokens
have the form db=1795255800000042,matlab=1795255800000007, and increase with every grant. If CMD runs
without slots under --if-unavailable proceed, they are empty and SLUICE_BYPASSED is 1.

CMD runs with the same terminal, process group and signals as it would without Sluice, and `sluice`
exits with its status.

When CMD exits, `sluice` holds the slots while CMD's background processes run, for at most 60
seconds. It then names those that remain, and leaves them running without the slots. After Ctrl-C,
SIGTERM, SIGHUP or SIGQUIT, it instead stops them as soon as CMD exits.

To hold the slots for longer work, end your script with `wait`. Start a daemon with `setsid`, so
that it is neither awaited nor stopped at that point. On Linux, that also applies to a process that
keeps ignoring SIGHUP after `nohup`.

If the slots are lost, Sluice sends SIGTERM to CMD and all its descendants, then SIGKILL before
the lease expires. After a forced release, the next holder does not wait for that.
This works even if `sluice` itself is stopped or killed. On
macOS, Sluice can miss a process whose parent exited within two seconds of starting it, unless
`ps -E` shows SLUICE_CLAIM in its environment.

Sluice cannot stop processes that run as another user. `sluice lock production -- sudo ./deploy.sh`
prints a warning at startup, and keeps running if the slots are lost. Run `sluice` itself with
`sudo` instead.

If you suspend CMD with Ctrl-Z, resume it before the lease expires, or it is terminated.";

/// Arguments of `sluice run`.
#[derive(Debug, clap::Args)]
#[command(after_help = format!("\
Examples:
  sluice run --slots matlab=2,db --lock deploy-db --timeout 10m --lease 60s -- make deploy
  sluice run --slots licences/matlab --holder 'nightly report' -- ./report.sh
  sluice run --slots build --worker worker-1 --timeout 0 -- make
  # Hold the slots for the lifetime of the pod
  sluice run --slots db --pod -- ./serve
  # Pass the granted slot name to a script
  sluice run --slots staging -- sh -c './e2e.sh \"${{SLUICE_SLOT_NAMES_STAGING:?}}\"'

For each named limit, CMD receives its slot names as a comma-separated list in
SLUICE_SLOT_NAMES_<SEGMENT>. SEGMENT is the first segment of the key in upper case, with _ for - and
. characters: SLUICE_SLOT_NAMES_GPU for gpu:worker-1. If a requested limit grants no names, its
variable is unset.

{ENVIRONMENT}

{}", exit::HELP))]
pub(crate) struct Arguments {
    #[command(flatten)]
    request: RequestArgs,
    #[command(flatten)]
    command_args: CommandArgs,
}

/// Arguments of `sluice lock`.
#[derive(Debug, clap::Args)]
#[command(after_help = format!("\
Examples:
  sluice lock deploy-db -- ./migrate.sh
  sluice lock schema:shared --timeout 5m -- psql -f report.sql
  # Use a separate lock for each branch
  sluice lock --create \"deploy-$BRANCH\" -- ./deploy.sh

This is shorthand for `sluice run --lock NAME`.

{ENVIRONMENT}

{}", exit::HELP))]
#[command(mut_arg("worker", |option| option.hide(true)))]
pub(crate) struct LockArguments {
    /// Lock to acquire, such as deploy-db, or schema:shared for a shared lock. With --create, any
    /// text.
    #[arg(value_name = "NAME")]
    name: String,
    #[command(flatten)]
    acquire: AcquireOptions,
    #[command(flatten)]
    command_args: CommandArgs,
}

/// The command to run and its options.
#[derive(Debug, clap::Args)]
struct CommandArgs {
    /// Hold the slots for the lifetime of this pod, without renewals and across container restarts.
    /// Requires the environment variables SLUICE_POD_NAME, SLUICE_POD_UID and SLUICE_CONTAINER.
    #[arg(long, help_heading = "Request")]
    pod: bool,
    #[command(flatten)]
    outage: OutageOptions,
    #[command(flatten)]
    options: CommonOptions,
    /// Command to run, and its arguments.
    #[arg(
        value_name = "CMD",
        required = true,
        last = true,
        help_heading = "Arguments"
    )]
    command: Vec<OsString>,
}

pub(crate) async fn run(arguments: Arguments) -> Result<u8, CliError> {
    run_with_slots(arguments.request, &arguments.command_args).await
}

pub(crate) async fn lock(arguments: LockArguments) -> Result<u8, CliError> {
    let request_args = RequestArgs::locks(arguments.name, arguments.acquire);
    run_with_slots(request_args, &arguments.command_args).await
}

/// Acquires slots, runs the command, and releases the slots.
async fn run_with_slots(
    request_args: RequestArgs,
    command_args: &CommandArgs,
) -> Result<u8, CliError> {
    let mut request = request_args.validate(&progress::default_holder(&command_args.command))?;
    request.outage = command_args.outage;
    let pod = command_args
        .pod
        .then(Pod::from_env)
        .transpose()
        .map_err(|reason| CliError::Usage(format!("--pod: {reason}")))?;

    processes::reap_zombies();
    let mut signals = Signals::listen()?;
    signals.forward_blocked();

    let backend = Backend::open(&command_args.options.scope, pod, warnings::print).await?;
    let acquiring = backend.acquire(&request);
    let quiet = command_args.options.quiet;
    let result = match progress::with_progress(acquiring, &backend, &request, &mut signals, quiet)
        .await
    {
        Ok(held) => supervise::supervise(held, &command_args.command, &mut signals, quiet).await,
        Err(error) => Err(error.unless_quiet(quiet)),
    };

    // If a release fails, the slots are freed when the lease expires.
    let _ = signals.unless_interrupted(backend.close()).await;
    result
}
