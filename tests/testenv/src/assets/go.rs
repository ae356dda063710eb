//! Builds binaries with the Go toolchain.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::{cache, progress, tool};
use crate::error::Result;

/// How far the compiler's heap grows before it is collected, in percent. Compared with Go's default of 100 this saves a
/// fifth of the work, and needs a few hundred MiB more.
const COMPILER_GOGC: &str = "400";

/// Says whether there is a Go tool to build with.
pub(super) fn is_installed() -> bool {
    tool::answers("go", "version")
}

/// Gives the cache's directory with a Go program, `go install`ing it first when it is missing.
pub(super) fn install(key: &str, package: &str) -> Result<PathBuf> {
    cache::entry(key, |directory| {
        progress::line(&format!("building {key} once, {}", estimate(2, 3)));
        let mut command = Command::new("go");
        command
            .args(["install", "-trimpath", "-ldflags=-s -w", package])
            .env("GOBIN", directory);
        run(&mut command, directory, key)
    })
}

/// Runs the Go tool to its end.
pub(super) fn run(command: &mut Command, directory: &Path, what: &str) -> Result<()> {
    command.env("CGO_ENABLED", "0").env("GOGC", COMPILER_GOGC);
    tool::run(command, directory, what)
}

/// Says how long a build of so many minutes of processor time takes on this machine.
pub(super) fn estimate(least_minutes: usize, most_minutes: usize) -> String {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let share = |minutes: usize| minutes.div_ceil(cores).max(1);
    format!(
        "{} to {} minutes on {cores} cores, less when Go has built its parts before",
        share(least_minutes),
        share(most_minutes)
    )
}
