//! Sources of control plane binaries, and their lookup order.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{Extent, Programs, conda, control_plane, go, progress};
use crate::component::Component;
use crate::error::{Error, Result};

/// The prebuilt version. It is the newest in the channel, and the oldest in which mutating admission policies can be enabled.
const PACKAGES: [&str; 2] = ["kubernetes-server=1.34", "etcd=3.4"];
const PACKAGES_KEY: &str = "kubernetes-1.34";
/// The oldest minor version that can run what the demo installs.
const MIN_MINOR: u32 = 34;

/// A source of control plane binaries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    /// The folder that `KUBEBUILDER_ASSETS` names.
    Assets,
    /// Binaries that an earlier run built or installed.
    Cached,
    /// Prebuilt packages.
    Micromamba,
    /// A build from the Kubernetes sources.
    Go,
}

/// The demo accepts any version that can run it, and tries the fastest sources first.
const FOR_DEMO: &[Source] = &[
    Source::Assets,
    Source::Cached,
    Source::Micromamba,
    Source::Go,
];
/// Tests accept only the pinned version, so that results do not depend on the machine. No package provides it.
const FOR_TESTS: &[Source] = &[Source::Cached, Source::Go, Source::Assets];

fn first(order: &[Source], is_available: impl Fn(Source) -> bool) -> Option<Source> {
    order.iter().copied().find(|source| is_available(*source))
}

/// Finds the binaries, building or installing them if necessary.
pub(super) fn find(extent: Extent) -> Result<Programs> {
    let assets = std::env::var_os("KUBEBUILDER_ASSETS").filter(|value| !value.is_empty());
    match extent {
        Extent::Whole => for_tests(assets),
        Extent::Small => for_demo(assets),
    }
}

fn for_tests(assets: Option<OsString>) -> Result<Programs> {
    let cached = control_plane::existing(Extent::Whole)?;
    let chosen = first(FOR_TESTS, |source| match source {
        Source::Cached => cached.is_some(),
        Source::Go => go::is_installed(),
        Source::Assets | Source::Micromamba => source == Source::Assets,
    });
    match (chosen, cached) {
        (Some(Source::Cached), Some(directory)) => Ok(Programs::built(&directory)),
        (Some(Source::Go), _) => {
            control_plane::build(Extent::Whole).map(|directory| Programs::built(&directory))
        }
        _ => pinned(assets.map(PathBuf::from)),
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

fn for_demo(assets: Option<OsString>) -> Result<Programs> {
    let assets = assets.map(PathBuf::from).and_then(usable);
    let built = control_plane::existing(Extent::Small)?;
    let installed = conda::existing(PACKAGES_KEY)?;
    let chosen = first(FOR_DEMO, |source| match source {
        Source::Assets => assets.is_some(),
        Source::Cached => built.is_some() || installed.is_some(),
        Source::Micromamba => conda::is_installed(),
        Source::Go => go::is_installed(),
    });
    let (programs, origin) = match (chosen.ok_or(Error::NoAssets)?, assets, built) {
        (Source::Assets, Some(programs), _) => (programs, "from KUBEBUILDER_ASSETS"),
        (Source::Cached, _, Some(directory)) => (Programs::built(&directory), "built before"),
        (Source::Cached | Source::Micromamba, ..) => {
            let directory = conda::install(PACKAGES_KEY, &PACKAGES)?;
            let minor = Folder::read(&directory)?.minor();
            let programs = Programs::Folder(directory, minor);
            (programs, "installed with micromamba")
        }
        _ => {
            let directory = control_plane::build(Extent::Small)?;
            (Programs::built(&directory), "built with Go")
        }
    };
    let version = match &programs {
        Programs::MultiCall(_) => control_plane::version()?,
        Programs::Folder(directory, _) => Folder::read(directory)?.version,
    };
    progress::line(&format!("Kubernetes {version}, {origin}"));
    Ok(programs)
}

/// Returns the binaries in this directory if the demo can use them. Otherwise prints the reason.
fn usable(directory: PathBuf) -> Option<Programs> {
    let needed = [Component::Etcd, Component::ApiServer, Component::Scheduler];
    let missing = needed
        .into_iter()
        .find(|component| !directory.join(component.program()).is_file());
    let folder = Folder::read(&directory);
    let why = match (missing, folder) {
        (Some(component), _) => format!("has no {component}"),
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
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn sources_are_tried_in_order() {
        let choose =
            |order, available: &[Source]| first(order, |source| available.contains(&source));
        let all = [
            Source::Go,
            Source::Micromamba,
            Source::Cached,
            Source::Assets,
        ];
        assert_eq!(choose(FOR_DEMO, &all), Some(Source::Assets));
        assert_eq!(choose(FOR_DEMO, &all[..3]), Some(Source::Cached));
        assert_eq!(choose(FOR_DEMO, &all[..2]), Some(Source::Micromamba));
        assert_eq!(choose(FOR_DEMO, &all[..1]), Some(Source::Go));
        assert_eq!(choose(FOR_DEMO, &[]), None);
        assert_eq!(choose(FOR_TESTS, &all), Some(Source::Cached));
        assert_eq!(choose(FOR_TESTS, &all[..2]), Some(Source::Go));
        assert_eq!(choose(FOR_TESTS, &[Source::Micromamba]), None);
    }

    fn folder(version: &str, programs: &[&str]) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        for program in programs {
            let path = directory.path().join(program);
            std::fs::write(&path, format!("#!/bin/sh\necho Kubernetes {version}\n")).unwrap();
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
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
    fn demo_requires_scheduler_and_recent_version() {
        let all = ["etcd", "kube-apiserver", "kube-scheduler"];
        let accepted =
            |version, programs| usable(folder(version, programs).path().into()).is_some();
        assert!(accepted("v1.34.0", &all));
        assert!(!accepted("v1.33.4", &all));
        assert!(!accepted("v1.37.1", &all[..2]));
    }
}
