//! The `sluice` command-line tool: argument parsing and dispatch.
//!
//! Subcommands make no decisions about slots: they query a ledger, or use the SDK. Modules
//! are layered, and each imports only from the rows below it (enforced by `tests/repository/architecture.rs`):
//!
//! | Module | Purpose |
//! |---|---|
//! | `reference` | The inputs of the manual's generators |
//! | `kubectl_plugin` | Running as `kubectl sluice` |
//! | `help` | Command groups, line wrapping and suggestions |
//! | `completion` | Shell completion |
//! | `admin` | `check`, `controller`, `switch-off`, `ungate-all`, `version` and `crds` |
//! | `change` | `create`, `set`, `pause`, `resume`, `release`, `report` and `quarantine` |
//! | `inspect` | `limits`, `get`, `holders`, `queue` and `why` |
//! | `history` | `history`, and its parser of logs |
//! | `acquire` | `run`, `lock`, `acquire`, `hold` and `rate-limit`, with their helper processes |
//! | `live` | `top` and `ui`, with their watch cache and views |
//! | `query` | Reads cluster state and explains it |
//! | `args` | Shared flags and the API server connection |
//! | `poll` | Polling, and periodic output while waiting |
//! | `output` | Tables, JSON, YAML and diagnostics |
//! | `objects` | List and patch calls |
//! | `error`, `api_error`, `exit` | Errors and exit codes |
//! | `command_line` | Suggested commands |
//!
//! The tests in `tests/it/cli` run the binary end to end.

// `eprintln!` panics if stderr cannot be written. Use `output::print_stderr` instead.
#![deny(clippy::disallowed_macros)]

mod acquire;
mod admin;
mod api_error;
mod args;
mod change;
mod command_line;
mod completion;
mod error;
mod exit;
#[cfg(test)]
mod fixtures;
mod help;
mod history;
mod inspect;
mod kubectl_plugin;
mod live;
mod objects;
mod output;
mod poll;
mod query;
#[doc(hidden)]
pub mod reference;
#[cfg(test)]
mod suggestion_tests;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

use acquire::{hold, process, rate_limit, run, script};
use admin::{check, controller, generate, switch_off, ungate_all, version};
use change::{create, pause, quarantine, release, report, set, unsupported};
pub use error::CliError;
use inspect::{get, holders, limits, queue, why};
use live::{top, ui};

/// Concurrency limits and locks for Kubernetes.
#[derive(Debug, Parser)]
#[command(name = "sluice", version, about)]
#[command(after_help = "\
A pod requests slots and locks with these annotations, and waits until they are free. For a Job or a
Deployment, annotate the pod template.
  sluice.dev/slots: \"matlab\"
  sluice.dev/locks: \"production\"

Examples:
  # Create a limit
  sluice create matlab --slots 5
  # Run a command with a slot
  sluice run --slots matlab -- ./job.sh
  # List limits and their usage
  sluice limits
  # Explain why a Job is waiting
  sluice why job/render
  # Show the help of a command
  sluice help run")]
struct Cli {
    #[command(subcommand)]
    command: Subcommands,
}

#[derive(Debug, Subcommand)]
enum Subcommands {
    /// Run a command while holding slots and locks.
    Run(run::Arguments),
    /// Run a command while holding a lock.
    Lock(run::LockArguments),
    /// Acquire slots and locks for a script and hold them until released.
    Acquire(script::Arguments),
    /// Hold slots and locks for a fixed time without a running process, or extend a hold.
    Hold(hold::Arguments),
    /// Wait until a rate limit allows another call.
    RateLimit(rate_limit::Arguments),
    /// List limits and locks with their slots, usage and waiting requests.
    #[command(aliases = ["list", "ls", "status", "ps"])]
    Limits(limits::Arguments),
    /// Show the settings and status of a limit or lock.
    Get(get::Arguments),
    /// List the holders of a limit or lock.
    Holders(holders::Arguments),
    /// List the queue of a limit or lock and why each request is waiting.
    Queue(queue::Arguments),
    /// Explain why a pod or claim is waiting, or what it holds.
    Why(why::Arguments),
    /// Show who held a limit or lock in the past, from the controller's logs.
    History(history::Arguments),
    /// Check the installation, or with --pre the cluster before installing.
    Check(check::Arguments),
    /// Show a live view of limits and locks.
    Top(top::Arguments),
    /// Show a live view of limits, holders and queues in your browser.
    Ui(ui::Arguments),
    /// Create a limit or lock.
    Create(create::Arguments),
    /// Update a limit.
    Set(set::Arguments),
    /// Pause a limit, lock, worker or slot name; holders keep running.
    Pause(pause::PauseArgs),
    /// Resume granting after a pause.
    Resume(pause::ResumeArgs),
    /// Release your own claim, or force-release a holder that has terminated.
    Release(release::Arguments),
    /// Report how many slots of a limit are in use outside Sluice.
    Report(report::Arguments),
    /// Freeze limits and locks until running pods are recounted; lift with --end.
    Quarantine(quarantine::Arguments),
    /// Stop gating pods and start all waiting pods and Jobs, in an emergency.
    SwitchOff(switch_off::Arguments),
    /// Start all waiting pods and Jobs without slots and remove Sluice's finalizer, before
    /// uninstalling.
    UngateAll(ungate_all::Arguments),
    /// Run the controller.
    Controller(controller::Arguments),
    /// Write the CRDs to a directory.
    Crds(generate::CrdsArgs),
    /// Generate a shell completion script.
    Completion(completion::Arguments),
    /// Print the versions of this command and of the controller.
    Version(version::Arguments),
    /// Explain how to delete a limit or lock.
    #[command(hide = true, aliases = ["remove", "rm"])]
    Delete(unsupported::UnsupportedArgs),
    /// Explain how to free a lock.
    #[command(hide = true, aliases = ["force-unlock", "steal"])]
    Unlock(unsupported::UnsupportedArgs),
    /// Spawn the command of `sluice run` and terminate it before the lease expires.
    #[command(hide = true, name = process::guardian::NAME)]
    Guardian(process::guardian_main::Pipes),
    /// Record the signals sent to the process group of `sluice run`.
    #[command(hide = true, name = process::witness::NAME)]
    Witness,
    /// Hold the slots acquired by `sluice acquire`.
    #[command(hide = true, name = script::NAME)]
    Keeper(script::Arguments),
    /// Terminate a script that has lost its slots or its keeper.
    #[command(hide = true, name = script::watcher::NAME)]
    Watcher(script::watcher::WatcherArgs),
    /// Discard the output of a credential plugin's background process after `sluice acquire`.
    #[command(hide = true, name = script::stderr_relay::DISCARD)]
    Discard,
}

/// Parses the process arguments, runs the subcommand and returns its exit code.
pub fn main() -> u8 {
    process::descriptors::record_inherited(&[]);
    process::signals::reset_sigchld();
    if kubectl_plugin::try_complete(Cli::command) {
        return 0;
    }

    let command = parse_args().command;
    // These subcommands fail with a dedicated code, since the user's command may exit with 1.
    let holds_slots = matches!(
        command,
        Subcommands::Run(_)
            | Subcommands::Lock(_)
            | Subcommands::Acquire(_)
            | Subcommands::Hold(_)
            | Subcommands::RateLimit(_)
    );

    match dispatch(command) {
        Ok(code) => code,
        Err(error) => {
            let text = error.to_string();
            if !text.is_empty() {
                output::print_stderr(text);
            }
            if let Some(tip) = help::limit_prefix::after_failure(&error) {
                output::print_stderr(tip);
            }
            if let CliError::Killed { signal, .. } = &error {
                process::signals::reraise(*signal);
            }
            error.code_or(if holds_slots {
                exit::FAILED
            } else {
                exit::FAILURE
            })
        }
    }
}

fn parse_args() -> Cli {
    let (mut command, matches) = kubectl_plugin::matches(Cli::command());
    args::connection::record_cluster_flags(&matches);
    Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.format(&mut command).exit())
}

fn dispatch(command: Subcommands) -> Result<u8, CliError> {
    match command {
        // These subcommands must start quickly and need no async runtime.
        Subcommands::Guardian(pipes) => Ok(process::guardian_main::run(&pipes)),
        Subcommands::Witness => Ok(process::witness::run()),
        Subcommands::Watcher(arguments) => Ok(script::watcher::run(&arguments)),
        Subcommands::Discard => Ok(script::stderr_relay::discard()),
        command => {
            if matches!(command, Subcommands::Run(_) | Subcommands::Lock(_)) {
                process::signals::block_forwarded();
            }

            let runtime = runtime().map_err(CliError::Runtime)?;
            let result = runtime.block_on(dispatch_async(command));
            // Don't join the threads: one may be blocked on stdin forever.
            runtime.shutdown_background();
            result
        }
    }
}

/// Builds the runtime. One task owns the ledger, so a thread for each core of a large node would
/// only add memory and contention.
fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    const WORKER_THREADS_MAX: usize = 4;
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    if std::env::var_os("TOKIO_WORKER_THREADS").is_none() {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        builder.worker_threads(cores.min(WORKER_THREADS_MAX));
    }
    builder.enable_all().build()
}

async fn dispatch_async(command: Subcommands) -> Result<u8, CliError> {
    let result = match command {
        Subcommands::Run(arguments) => return run::run(arguments).await,
        Subcommands::Lock(arguments) => return run::lock(arguments).await,
        Subcommands::Acquire(arguments) => return script::run(arguments).await,
        Subcommands::Hold(arguments) => return hold::run(arguments).await,
        Subcommands::Keeper(arguments) => return script::keep(arguments).await,
        Subcommands::RateLimit(arguments) => return rate_limit::run(arguments).await,
        Subcommands::Check(arguments) => return check::run(arguments).await,
        Subcommands::Limits(arguments) => limits::run(arguments).await,
        Subcommands::Get(arguments) => get::run(arguments).await,
        Subcommands::Holders(arguments) => holders::run(arguments).await,
        Subcommands::Queue(arguments) => queue::run(arguments).await,
        Subcommands::Why(arguments) => why::run(arguments).await,
        Subcommands::History(arguments) => history::run(arguments).await,
        Subcommands::Top(arguments) => top::run(arguments).await,
        Subcommands::Ui(arguments) => ui::run(arguments).await,
        Subcommands::Create(arguments) => create::run(arguments).await,
        Subcommands::Set(arguments) => set::run(arguments).await,
        Subcommands::Pause(arguments) => pause::pause(arguments).await,
        Subcommands::Resume(arguments) => pause::resume(arguments).await,
        Subcommands::Release(arguments) => release::run(arguments).await,
        Subcommands::Report(arguments) => report::run(arguments).await,
        Subcommands::Controller(arguments) => controller::run(arguments).await,
        Subcommands::Quarantine(arguments) => quarantine::run(arguments).await,
        Subcommands::SwitchOff(arguments) => switch_off::run(arguments).await,
        Subcommands::UngateAll(arguments) => ungate_all::run(arguments).await,
        Subcommands::Version(arguments) => version::run(arguments).await,
        Subcommands::Delete(named) => unsupported::delete(&named),
        Subcommands::Unlock(named) => unsupported::unlock(&named),
        Subcommands::Crds(arguments) => generate::crds(&arguments),
        Subcommands::Completion(arguments) => completion::run(&arguments, Cli::command()),
        // Already handled by `dispatch`.
        Subcommands::Guardian(_)
        | Subcommands::Witness
        | Subcommands::Watcher(_)
        | Subcommands::Discard => Ok(()),
    };
    result.map(|()| 0)
}
