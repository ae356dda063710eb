//! Sources of control plane binaries, and their lookup order.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::{Programs, Requirement, conda, control_plane, go, progress};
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

/// Returns cached binaries, or else prebuilt ones, or else builds them.
fn fastest() -> Result<Programs> {
    let install = || {
        let directory = conda::install(PACKAGES_KEY, &PACKAGES)?;
        let minor = Folder::read(&directory)?.minor();
        Ok(Programs::Folder(directory, minor))
    };
    if control_plane::existing(Requirement::Any)?.is_some() {
        return build(Requirement::Any);
    }
    let has_packages = conda::existing(PACKAGES_KEY)?.is_some() || conda::is_installed();
    let build = go::is_installed().then_some(|| build(Requirement::Any));
    install_or_build(has_packages.then_some(install), build).unwrap_or(Err(Error::NoAssets))
}

/// Installs prebuilt packages, and falls back to a build if that fails, as on platforms that conda-forge has no packages for.
/// Returns `None` if neither is available.
pub(super) fn install_or_build<T>(
    install: Option<impl FnOnce() -> Result<T>>,
    build: Option<impl FnOnce() -> Result<T>>,
) -> Option<Result<T>> {
    match (install.map(|install| install()), build) {
        (Some(Err(error)), Some(build)) => {
            progress::line(&format!("{error}\nfalling back to a build with Go"));
            Some(build())
        }
        (None, Some(build)) => Some(build()),
        (installed, _) => installed,
    }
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
    let mut needed = Component::ALL
        .map(Component::program)
        .into_iter()
        .chain(["kubectl"]);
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
        type Source = Option<fn() -> Result<&'static str>>;
        let choose =
            |install: Source, build: Source| install_or_build(install, build).map(Result::ok);
        let (packages, go): (Source, Source) = (Some(|| Ok("packages")), Some(|| Ok("go")));
        let failing: Source = Some(|| Err(Error::NoAssets));
        assert_eq!(choose(packages, go), Some(Some("packages")));
        assert_eq!(choose(failing, go), Some(Some("go")));
        assert_eq!(choose(None, go), Some(Some("go")));
        assert_eq!(choose(failing, None), Some(None));
        assert_eq!(choose(None, None), None);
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
        assert!(message.contains("Go 1.26") && message.contains("KUBEBUILDER_ASSETS"));
    }

    #[test]
    fn assets_need_every_program_and_a_recent_version() {
        let all = [
            "etcd",
            "kube-apiserver",
            "kube-scheduler",
            "kube-controller-manager",
            "kubectl",
        ];
        let accepted =
            |version, programs| usable(folder(version, programs).path().into()).is_some();
        assert!(accepted("v1.34.0", &all));
        assert!(!accepted("v1.33.4", &all));
        assert!(!accepted("v1.37.1", &all[..2]));
    }
}
