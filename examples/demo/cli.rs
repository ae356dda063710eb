//! Runs `sluice ui` by re-executing this binary. Cargo does not build the `sluice` binary for an
//! example, but the library contains the CLI.

use std::process::{Command, ExitCode};

use sluice_testenv::Page;

use super::Result;
use super::stage::Stage;

/// The first argument of the child process.
const UI: &str = "ui";

/// Serves the UI if this is the child process.
pub(super) fn serve() -> Option<ExitCode> {
    let argument = std::env::args().nth(1);
    (argument.as_deref() == Some(UI)).then(|| ExitCode::from(sluice::cli::main()))
}

/// Spawns the child process.
pub(super) fn open(stage: &Stage) -> Result<Page> {
    let mut command = Command::new(std::env::current_exe()?);
    command
        .args([UI, "--namespace", &stage.namespace])
        .env("KUBECONFIG", stage.plane.kubeconfig());
    Ok(Page::open(&mut command)?)
}
