//! Builds binaries with the Go toolchain.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::{cache, progress, tool};
use crate::error::Result;

/// How far the compiler's heap grows before it is collected, in percent. Compared with Go's default of 100 this saves a
/// fifth of the work, and needs a few hundred MiB more.
const COMPILER_GOGC: &str = "400";

/// Returns whether Go is installed.
pub(super) fn is_installed() -> bool {
    tool::succeeds("go", "version")
}

/// Returns the cache directory of a Go binary, running `go install` if necessary.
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

/// Runs a Go command to completion.
pub(super) fn run(command: &mut Command, directory: &Path, what: &str) -> Result<()> {
    command.env("CGO_ENABLED", "0").env("GOGC", COMPILER_GOGC);
    tool::run(command, directory, what)
}

/// Estimates the wall-clock time on this machine for a build that takes this range of CPU minutes.
pub(super) fn estimate(least_minutes: usize, most_minutes: usize) -> String {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let share = |minutes: usize| minutes.div_ceil(cores).max(1);
    format!(
        "{} to {} minutes on {cores} cores, less when Go has built its parts before",
        share(least_minutes),
        share(most_minutes)
    )
}
