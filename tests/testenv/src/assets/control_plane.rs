//! Builds the multi-call control plane binary from the Go module next to this crate.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use sha2::{Digest as _, Sha256};

use super::{cache, go, progress};
use crate::error::{Error, Result};
use crate::script::write_script;

/// The file name of the multi-call binary in its cache directory. `kubectl` is beside it.
pub(super) const BINARY: &str = "controlplane";
const MODULE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/controlplane");
/// The length of the source hash in a directory name, in characters.
const HASH_LENGTH: usize = 16;

/// Which control plane is acceptable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Requirement {
    /// An optimised build of the pinned version, for `tests/run` and the benchmarks.
    Pinned,
    /// Whichever supported version is fastest to obtain, for the demo and `cargo test`. If it must be built, it is compiled
    /// without inlining, and runs more slowly.
    #[default]
    Any,
}

impl Requirement {
    /// Returns the expected range of CPU minutes for a clean build.
    fn minutes(self) -> (usize, usize) {
        match self {
            Self::Pinned => (10, 36),
            Self::Any => (7, 26),
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Pinned => BINARY,
            Self::Any => "controlplane-quick",
        }
    }

    /// Returns extra build flags. Disabling inlining and debug information halves the compiler's work.
    fn flags(self) -> &'static [&'static str] {
        match self {
            Self::Pinned => &[],
            Self::Any => &["-gcflags=all=-l -dwarf=false"],
        }
    }
}

/// Returns the cache directory of an existing build.
pub(super) fn existing(requirement: Requirement) -> Result<Option<PathBuf>> {
    let sources = sources(Path::new(MODULE))?;
    cache::existing(&key(&sources, requirement)?)
}

/// Returns the pinned Kubernetes version.
pub(super) fn version() -> Result<String> {
    version_of(&sources(Path::new(MODULE))?)
}

/// Returns the cache directory of a control plane, building it if necessary.
pub(super) fn build(requirement: Requirement) -> Result<PathBuf> {
    let sources = sources(Path::new(MODULE))?;
    cache::entry(&key(&sources, requirement)?, |directory| {
        let (least, most) = requirement.minutes();
        progress::line(&format!(
            "building a Kubernetes control plane from source, once: {}",
            go::estimate(least, most)
        ));
        let mut command = Command::new("go");
        command
            .arg("build")
            // Git rejects a checkout that another user owns, as in a container mount.
            .arg("-buildvcs=false")
            .args(build_flags(&sources, requirement)?)
            .arg("-o")
            .arg(directory.join(BINARY))
            .arg(".")
            .current_dir(MODULE);
        go::run(&mut command, directory, "the control plane")?;
        write_kubectl(directory)
    })
}

/// Returns the cache key of a build, which depends on the sources and the flags.
fn key(sources: &[(String, Vec<u8>)], requirement: Requirement) -> Result<String> {
    let flags = build_flags(sources, requirement)?;
    Ok(format!("{}-{}", requirement.name(), hash(sources, &flags)))
}

/// Reads the module's sources, sorted by name.
fn sources(module: &Path) -> Result<Vec<(String, Vec<u8>)>> {
    let cannot_read = || format!("read {}", module.display());
    let mut sources = Vec::new();
    for entry in fs::read_dir(module).map_err(Error::io(cannot_read()))? {
        let entry = entry.map_err(Error::io(cannot_read()))?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name == "go.mod" || name == "go.sum" || name.ends_with(".go") {
            let content = fs::read(entry.path()).map_err(Error::io(cannot_read()))?;
            sources.push((name, content));
        }
    }
    sources.sort_unstable();
    Ok(sources)
}

/// Makes the server report the version in go.mod. Without that it reports v0.0.0-master.
fn build_flags(sources: &[(String, Vec<u8>)], requirement: Requirement) -> Result<Vec<String>> {
    let version = version_of(sources)?;
    let mut numbers = version.trim_start_matches('v').split('.');
    let (major, minor) = (
        numbers.next().unwrap_or_default(),
        numbers.next().unwrap_or_default(),
    );
    let set = "-X k8s.io/component-base/version";
    let mut flags = vec![
        "-trimpath".to_owned(),
        "-ldflags".to_owned(),
        format!(
            "-s -w {set}.gitVersion={version} {set}.gitMajor={major} {set}.gitMinor={minor} {set}.gitTreeState=clean"
        ),
    ];
    flags.extend(requirement.flags().iter().map(|&flag| flag.to_owned()));
    Ok(flags)
}

fn version_of(sources: &[(String, Vec<u8>)]) -> Result<String> {
    sources
        .iter()
        .find(|(name, _)| name == "go.mod")
        .and_then(|(_, content)| kubernetes_version(&String::from_utf8_lossy(content)))
        .ok_or_else(|| Error::because("build a control plane", "go.mod has no Kubernetes version"))
}

fn kubernetes_version(go_mod: &str) -> Option<String> {
    go_mod.lines().find_map(|line| {
        line.trim()
            .strip_prefix("k8s.io/kubernetes ")
            .map(|version| version.trim().to_owned())
    })
}

fn hash(sources: &[(String, Vec<u8>)], flags: &[String]) -> String {
    let mut hasher = Sha256::new();
    let mut part = |bytes: &[u8]| {
        hasher.update(bytes.len().to_le_bytes());
        hasher.update(bytes);
    };
    for (name, content) in sources {
        part(name.as_bytes());
        part(content);
    }
    for flag in flags {
        part(flag.as_bytes());
    }
    let digest = hasher.finalize();
    let mut text = String::new();
    for byte in digest {
        let _ = write!(text, "{byte:02x}");
    }
    text.truncate(HASH_LENGTH);
    text
}

/// Writes a `kubectl` beside the binary. The script finds the binary relative to itself, so the directory may be moved.
fn write_kubectl(directory: &Path) -> Result<()> {
    let path = directory.join("kubectl");
    let script = format!("#!/bin/sh\nexec \"$(dirname \"$0\")/{BINARY}\" kubectl \"$@\"\n");
    write_script(&path, &script)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_comes_from_go_mod() {
        let flags = build_flags(&sources(Path::new(MODULE)).unwrap(), Requirement::Pinned).unwrap();
        assert!(flags[2].contains("gitMajor=1 "), "{}", flags[2]);
        assert!(flags[2].contains(".gitVersion=v1."), "{}", flags[2]);
    }

    #[test]
    fn hash_depends_on_names_contents_and_flags() {
        let source = |name: &str, content: &str| vec![(name.to_owned(), content.into())];
        let flags = ["-a".to_owned()];
        let hashes = [
            hash(&source("a.go", "b"), &flags),
            hash(&source("a.gob", ""), &flags),
            hash(&source("a.go", "c"), &flags),
            hash(&source("a.go", "b"), &[]),
        ];
        for (index, left) in hashes.iter().enumerate() {
            assert_eq!(left.len(), HASH_LENGTH);
            assert!(!hashes[index + 1..].contains(left));
        }
    }
}
