//! Installs prebuilt binaries from conda-forge with micromamba.

use std::path::PathBuf;
use std::process::Command;

use super::{cache, progress, tool};
use crate::error::Result;

/// Folder of the programs within an entry of the cache.
const PROGRAMS: &str = "programs/bin";

/// Says whether micromamba is there.
pub(super) fn is_installed() -> bool {
    tool::answers("micromamba", "--version")
}

/// Gives the directory with the programs of an entry, if they were installed before.
pub(super) fn existing(key: &str) -> Result<Option<PathBuf>> {
    Ok(cache::existing(key)?.map(|directory| directory.join(PROGRAMS)))
}

/// Gives the directory with the programs of these packages, installing them first when they are missing.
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
