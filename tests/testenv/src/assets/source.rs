//! Sources of control plane binaries, and their lookup order.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::archive::Archive;
use super::{Programs, REQUIRED_PROGRAMS, Requirement, conda, control_plane, go, progress};
use crate::component::Component;
use crate::error::{Error, Result};

/// The prebuilt version. It is the newest in the channel, and the oldest in which mutating admission policies can be enabled.
const PACKAGES: [&str; 3] = [
    "kubernetes-server=1.34.3",
    "kubernetes-client=1.34.3",
    "etcd=3.4.16",
];
const PACKAGES_KEY: &str = "kubernetes-1.34.3";
/// The oldest minor version that can run what the demo installs.
const MIN_MINOR: u32 = 34;

/// Finds the binaries, building or installing them if necessary.
///
/// Once the pinned version is built, it serves every request. That is how `tests/run` selects it.
pub(super) fn find(requirement: Requirement) -> Result<Programs> {
    if let Some(directory) = control_plane::existing(Requirement::Pinned)? {
        return Ok(Programs::built(&directory));
    }
    let assets = std::env::var_os("KUBEBUILDER_ASSETS").filter(|value| !value.is_empty());
    let assets = assets.map(PathBuf::from);
    match requirement {
        Requirement::Pinned if go::is_installed() => build(requirement),
        Requirement::Pinned => pinned(assets),
        Requirement::Any => assets.and_then(usable).map_or_else(fastest, Ok),
    }
}

fn build(requirement: Requirement) -> Result<Programs> {
    control_plane::build(requirement).map(|directory| Programs::built(&directory))
}

/// Returns cached binaries, or else those from micromamba, the envtest archive or a build, in that order.
fn fastest() -> Result<Programs> {
    if let Some(directory) = control_plane::existing(Requirement::Any)? {
        return Ok(Programs::built(&directory));
    }
    if let Some(directory) = conda::existing(PACKAGES_KEY)? {
        return prebuilt(directory);
    }
    let archive = Archive::select()?;
    if let Some(archive) = &archive
        && let Some(directory) = archive.existing()?
    {
        return prebuilt(directory);
    }

    let install = || prebuilt(conda::install(PACKAGES_KEY, &PACKAGES)?);
    let download = archive.map(|archive| move || prebuilt(archive.install()?));
    let compile = || build(Requirement::Any);
    let sources: [Option<Source<'_, Programs>>; 3] = [
        conda::is_installed().then_some(&install),
        download.as_ref().map(|download| download as _),
        go::is_installed().then_some(&compile),
    ];
    first_successful(sources).ok_or(Error::NoAssets)
}

fn prebuilt(directory: PathBuf) -> Result<Programs> {
    let minor = Folder::read(&directory)?.minor();
    Ok(Programs::Folder(directory, minor))
}

/// One way to obtain a program.
pub(super) type Source<'a, T> = &'a dyn Fn() -> Result<T>;

/// Tries the available sources in order, and prints each failure. A package or an archive can fail on a machine without a network,
/// or on a platform that it does not support.
pub(super) fn first_successful<'a, T: 'a>(
    sources: impl IntoIterator<Item = Option<Source<'a, T>>>,
) -> Option<T> {
    for source in sources.into_iter().flatten() {
        match source() {
            Ok(found) => return Some(found),
            Err(error) => progress::line(&error.to_string()),
        }
    }
    None
}

/// Uses the programs of `KUBEBUILDER_ASSETS` if they have the version that the tests need.
pub(super) fn pinned(directory: Option<PathBuf>) -> Result<Programs> {
    let wanted = control_plane::version()?;
    let found = match &directory {
        Some(directory) => Some(Folder::read(directory)?),
        None => None,
    };
    match (directory, found) {
        (Some(directory), Some(folder)) if folder.version == wanted => {
            Ok(Programs::Folder(directory, folder.minor()))
        }
        (_, folder) => Err(Error::NotPinned {
            wanted,
            found: folder.map(|folder| folder.version),
        }),
    }
}

/// Returns the binaries in this directory if the demo and `cargo test` can use them. Otherwise prints the reason.
fn usable(directory: PathBuf) -> Option<Programs> {
    let mut needed = REQUIRED_PROGRAMS.into_iter();
    let missing = needed.find(|program| !directory.join(program).is_file());
    let folder = Folder::read(&directory);
    let why = match (missing, folder) {
        (Some(program), _) => format!("has no {program}"),
        (None, Err(error)) => format!("cannot be used: {error}"),
        (None, Ok(folder)) if folder.minor() < MIN_MINOR => {
            format!("has {}, and v1.{MIN_MINOR} is needed", folder.version)
        }
        (None, Ok(folder)) => return Some(Programs::Folder(directory, folder.minor())),
    };
    progress::line(&format!("KUBEBUILDER_ASSETS {why}"));
    None
}

/// A directory with a program for each component.
struct Folder {
    /// Such as `v1.34.0`.
    version: String,
}

impl Folder {
    /// Queries the version of the API server binary in a directory.
    fn read(directory: &Path) -> Result<Self> {
        let program = super::in_folder(directory, Component::ApiServer.program())?;
        let output = Command::new(&program)
            .arg("--version")
            .output()
            .map_err(Error::io(format!("run {}", program.display())))?;
        let text = String::from_utf8_lossy(&output.stdout);
        let version = text.trim().rsplit(' ').next().unwrap_or_default();
        Ok(Self {
            version: version.to_owned(),
        })
    }

    fn minor(&self) -> u32 {
        let minor = self.version.split('.').nth(1);
        minor.and_then(|text| text.parse().ok()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write_script;

    #[test]
    fn packages_are_preferred_and_go_is_the_fallback() {
        type Choice = Option<Source<'static, &'static str>>;
        let packages: Choice = Some(&|| Ok("packages"));
        let go: Choice = Some(&|| Ok("go"));
        // The error is printed, so it must not look like a real failure of `cargo test`.
        let failing: Choice = Some(&|| Err(Error::because("use a source", "expected by a test")));
        assert_eq!(first_successful([packages, go]), Some("packages"));
        assert_eq!(first_successful([failing, failing, go]), Some("go"));
        assert_eq!(first_successful([None, go]), Some("go"));
        assert_eq!(first_successful([failing, None]), None);
    }

    fn folder(version: &str, programs: &[&str]) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        for program in programs {
            let path = directory.path().join(program);
            write_script(&path, &format!("#!/bin/sh\necho Kubernetes {version}\n")).unwrap();
        }
        directory
    }

    #[test]
    fn tests_reject_unpinned_versions() {
        let both = ["etcd", "kube-apiserver"];
        let wanted = control_plane::version().unwrap();
        let matching = folder(&wanted, &both);
        assert!(pinned(Some(matching.path().into())).is_ok());
        let older = folder("v1.34.0", &both);
        let message = pinned(Some(older.path().into())).unwrap_err().to_string();
        assert!(message.contains(&wanted) && message.contains("it has v1.34.0"));
        let message = pinned(None).unwrap_err().to_string();
        assert!(message.contains("Go 1.27") && message.contains("KUBEBUILDER_ASSETS"));
    }

    #[test]
    fn assets_need_every_program_and_a_recent_version() {
        let all = ["etcd", "kube-apiserver", "kubectl"];
        let accepted =
            |version, programs| usable(folder(version, programs).path().into()).is_some();
        assert!(accepted("v1.34.0", &all));
        assert!(!accepted("v1.33.4", &all));
        assert!(!accepted("v1.37.1", &all[..2]));
    }
}
