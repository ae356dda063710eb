//! The definitions from which `crates/dev` generates the manual's reference pages.

use clap::{Command, CommandFactory as _};
use schemars::{Schema, schema_for};

use crate::cli::acquire::{hold, script};
use crate::cli::admin::check;
use crate::cli::inspect::{get, queue, why};
use crate::cli::query::report::rows::{HolderRow, LimitRow};
use crate::cli::{Cli, exit};

/// The help about exit codes: for the subcommands that run a command, and for the others.
pub const EXIT_CODES: [&str; 2] = [exit::HELP, exit::HELP_WITHOUT_COMMAND];

/// Returns the definition of the `sluice` command.
pub fn command() -> Command {
    Cli::command()
}

/// Returns the table of the controller's metrics.
pub fn metrics() -> String {
    crate::controller::reference_of_metrics()
}

/// Returns the schema of a command's JSON output, or of one item if that is a list.
pub fn output_schema(command: &str) -> Option<Schema> {
    Some(match command {
        "sluice limits" => schema_for!(LimitRow),
        "sluice get" => schema_for!(get::Details),
        "sluice holders" => schema_for!(HolderRow),
        "sluice queue" => schema_for!(queue::QueueRow),
        "sluice acquire" => schema_for!(script::Acquired),
        "sluice hold" => schema_for!(hold::HoldOutput),
        "sluice why" => schema_for!(why::Explanation),
        "sluice check" => schema_for!(check::Finding),
        _ => return None,
    })
}
