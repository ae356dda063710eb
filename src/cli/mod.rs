//! The `sluice` command. Each subcommand is a small module that calls the library, which makes the decisions. Tested in
//! `tests/it`, as a user would run the command.

// A command goes on when its messages cannot be written: `output::tell`.
#![deny(clippy::disallowed_macros)]

mod acquire;
mod check;
mod complete;
mod completion;
mod controller;
mod create;
mod error;
mod exit;
mod generate;
mod get;
mod holders;
mod instead;
mod limits;
mod live;
mod look;
mod manual;
mod memory;
mod objects;
mod output;
mod pause;
mod plugin;
mod quarantine;
mod queue;
mod rate_limit;
mod refusal;
mod release;
mod report;
mod run;
#[cfg(test)]
mod samples;
mod set;
mod table;
mod top;
mod ui;
mod ungate_all;
mod until;
mod why;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

pub use error::CliError;

/// Concurrency limits and locks for Kubernetes.
#[derive(Debug, Parser)]
#[command(name = "sluice", version, about, max_term_width = 100)]
struct Arguments {
    #[command(subcommand)]
    command: Subcommands,
}

#[derive(Debug, Subcommand)]
enum Subcommands {
    /// Runs a command while slots and locks are held.
    Run(run::Arguments),
    /// Runs a command while a lock is held.
    Lock(run::LockArguments),
    /// Acquires slots and locks for a script, and keeps them until they are released.
    Acquire(acquire::Arguments),
    /// Waits until a rate limit allows one more.
    RateLimit(rate_limit::Arguments),
    /// Lists limits and locks: how many slots, in use, waiting.
    #[command(aliases = ["list", "ls", "status", "ps"])]
    Limits(limits::Arguments),
    /// Shows the settings and the state of a limit or lock.
    Get(get::Arguments),
    /// Lists the holders of a limit or lock.
    Holders(holders::Arguments),
    /// Lists the queue of a limit or lock, and why each entry waits.
    Queue(queue::Arguments),
    /// Explains why a pod or claim waits, or what it holds.
    Why(why::Arguments),
    /// Checks the installation, or with --pre the cluster before it.
    Check(check::Arguments),
    /// Shows limits and locks live.
    Top(top::Arguments),
    /// Shows limits, holders and queues live, on a page in your browser.
    Ui(ui::Arguments),
    /// Creates a limit or a lock.
    Create(create::Arguments),
    /// Changes a limit.
    Set(set::Arguments),
    /// Stops granting; current holders keep their slots.
    Pause(pause::Pause),
    /// Ends a pause: slots are granted again.
    Resume(pause::Resume),
    /// Releases a claim of yours, or forces the release of a holder that has ended.
    Release(release::Arguments),
    /// Tells a limit how many of its slots are used outside Sluice.
    Report(report::Arguments),
    /// Freezes limits and locks until running pods are counted again; --end lifts it.
    Quarantine(quarantine::Arguments),
    /// Starts all waiting pods and Jobs without their slots, and removes Sluice's finalizer: before an uninstall.
    UngateAll(ungate_all::Arguments),
    /// Runs the controller.
    Controller(controller::Arguments),
    /// Writes the CRDs to a folder.
    Crds(generate::Crds),
    /// Prints the completion for a shell.
    Completion(completion::Arguments),
    /// Says how to delete a limit or lock.
    #[command(hide = true, aliases = ["remove", "rm"])]
    Delete(instead::Named),
    /// Says how to free a lock.
    #[command(hide = true, aliases = ["force-unlock", "steal"])]
    Unlock(instead::Named),
    /// Starts the command of `sluice run`, and ends it in time.
    #[command(hide = true, name = run::guardian::NAME)]
    Guardian(run::guard::Pipes),
    /// Hears the signals that the command of `sluice run` hears.
    #[command(hide = true, name = run::witness::NAME)]
    Witness,
    /// Holds what `sluice acquire` has acquired.
    #[command(hide = true, name = acquire::NAME)]
    Keeper(acquire::Arguments),
    /// Tells a script that its keeper has gone.
    #[command(hide = true, name = acquire::watcher::NAME)]
    Watcher(acquire::watcher::Watched),
    /// Writes the reference of the API to a file.
    #[command(hide = true)]
    ApiReference(generate::Reference),
    /// Writes the reference of this command to a file.
    #[command(hide = true)]
    CliReference(generate::Reference),
}

/// Parses the arguments of the process and runs the subcommand. Returns the exit code.
pub fn main() -> u8 {
    run::descriptors::note(&[]);
    run::signals::hear_children();
    if plugin::completes(Arguments::command) {
        return 0;
    }
    let command = parsed().command;
    // Errors of these subcommands have a code of their own, because 1 may be the exit code of the user's command.
    let holds = matches!(
        command,
        Subcommands::Run(_)
            | Subcommands::Lock(_)
            | Subcommands::Acquire(_)
            | Subcommands::RateLimit(_)
    );
    match dispatch(command) {
        Ok(code) => code,
        Err(error) => {
            let text = error.to_string();
            if !text.is_empty() {
                output::tell(lines(&text));
            }
            if let CliError::Killed { signal, .. } = &error {
                run::signals::end_by(*signal);
            }
            error.code_or(if holds { exit::FAILED } else { exit::FAILURE })
        }
    }
}

fn parsed() -> Arguments {
    let (mut command, matches) = plugin::matches(Arguments::command());
    Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.format(&mut command).exit())
}

/// Makes an error message safe for a terminal, but keeps its line breaks. The message may have text of other users.
fn lines(text: &str) -> String {
    let lines: Vec<String> = text.lines().map(table::printable).collect();
    lines.join("\n")
}

fn dispatch(command: Subcommands) -> Result<u8, CliError> {
    match command {
        // These subcommands need no async runtime, and have to start quickly.
        Subcommands::Guardian(pipes) => Ok(run::guard::run(&pipes)),
        Subcommands::Witness => Ok(run::witness::run()),
        Subcommands::Watcher(watched) => Ok(acquire::watcher::run(&watched)),
        command => {
            if matches!(command, Subcommands::Run(_) | Subcommands::Lock(_)) {
                run::signals::hold();
            }
            let runtime = tokio::runtime::Runtime::new().map_err(CliError::Runtime)?;
            let done = runtime.block_on(perform(command));
            // Do not wait for the threads: one that reads standard input may never end.
            runtime.shutdown_background();
            done
        }
    }
}

async fn perform(command: Subcommands) -> Result<u8, CliError> {
    let done = match command {
        Subcommands::Run(arguments) => return run::run(arguments).await,
        Subcommands::Lock(arguments) => return run::lock(arguments).await,
        Subcommands::Acquire(arguments) => return acquire::run(arguments).await,
        Subcommands::Keeper(arguments) => return acquire::keep(arguments).await,
        Subcommands::RateLimit(arguments) => return rate_limit::run(arguments).await,
        Subcommands::Check(arguments) => return check::run(arguments).await,
        Subcommands::Limits(arguments) => limits::run(arguments).await,
        Subcommands::Get(arguments) => get::run(arguments).await,
        Subcommands::Holders(arguments) => holders::run(arguments).await,
        Subcommands::Queue(arguments) => queue::run(arguments).await,
        Subcommands::Why(arguments) => why::run(arguments).await,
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
        Subcommands::UngateAll(arguments) => ungate_all::run(arguments).await,
        Subcommands::Delete(named) => instead::delete(&named),
        Subcommands::Unlock(named) => instead::unlock(&named),
        Subcommands::Crds(arguments) => generate::crds(&arguments),
        Subcommands::Completion(arguments) => completion::run(&arguments, Arguments::command()),
        Subcommands::ApiReference(arguments) => generate::reference(&arguments),
        Subcommands::CliReference(arguments) => {
            generate::cli_reference(&arguments, Arguments::command())
        }
        // `dispatch` has already run these.
        Subcommands::Guardian(_) | Subcommands::Witness | Subcommands::Watcher(_) => Ok(()),
    };
    done.map(|()| 0)
}
