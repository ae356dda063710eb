//! Installs prebuilt binaries from conda-forge with micromamba.

use std::path::PathBuf;
use std::process::Command;

use super::{cache, progress, tool};
use crate::error::Result;

/// The directory of the binaries within a cache entry.
const PROGRAMS: &str = "programs/bin";

/// Returns whether micromamba is installed.
pub(super) fn is_installed() -> bool {
    tool::succeeds("micromamba", "--version")
}

/// Returns the directory with an entry's binaries, if they are already installed.
pub(super) fn existing(key: &str) -> Result<Option<PathBuf>> {
    Ok(cache::existing(key)?.map(|directory| directory.join(PROGRAMS)))
}

/// Returns the directory with these packages' binaries, installing them if necessary.
pub(super) fn install(key: &str, packages: &[&str]) -> Result<PathBuf> {
    let installed = cache::entry(key, |directory| {
        let names = packages.join(", ");
        progress::line(&format!("installing {names} with micromamba, once"));
        let mut command = Command::new("micromamba");
        command
            .args(["create", "--yes", "--quiet", "--channel", "conda-forge"])
            .arg("--prefix")
            .arg(directory.join("programs"))
            .args(packages);
        tool::run(&mut command, directory, &names)
    });
    installed.map(|directory| directory.join(PROGRAMS))
}
