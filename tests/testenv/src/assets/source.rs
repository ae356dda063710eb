//! Sources of control plane binaries, and their lookup order.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{Extent, Programs, conda, control_plane, go, progress};
use crate::component::Component;
use crate::error::{Error, Result};

/// The ready-made version. It is the newest that the channel has, and the oldest with mutating admission policies that can be
/// switched on.
const PACKAGES: [&str; 2] = ["kubernetes-server=1.34", "etcd=3.4"];
const PACKAGES_KEY: &str = "kubernetes-1.34";
/// The oldest minor version that can run what the demo installs.
const LEAST_MINOR: u32 = 34;

/// A place that control planes come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    /// The folder that `KUBEBUILDER_ASSETS` names.
    Assets,
    /// What was built or installed by an earlier run.
    Kept,
    /// Ready-made packages.
    Micromamba,
    /// The sources of Kubernetes.
    Go,
}

/// The demo takes any version that can run it: first what costs no time.
const FOR_DEMO: &[Source] = &[Source::Assets, Source::Kept, Source::Micromamba, Source::Go];
/// Tests take the pinned version alone, so that the machine does not decide what is proven. No package has it.
const FOR_TESTS: &[Source] = &[Source::Kept, Source::Go, Source::Assets];

fn first(order: &[Source], is_there: impl Fn(Source) -> bool) -> Option<Source> {
    order.iter().copied().find(|source| is_there(*source))
}

/// Finds the programs, building or installing them first when they are missing.
pub(super) fn find(extent: Extent) -> Result<Programs> {
    let assets = std::env::var_os("KUBEBUILDER_ASSETS").filter(|value| !value.is_empty());
    match extent {
        Extent::Whole => for_tests(assets),
        Extent::Small => for_demo(assets),
    }
}

fn for_tests(assets: Option<OsString>) -> Result<Programs> {
    let kept = control_plane::existing(Extent::Whole)?;
    let chosen = first(FOR_TESTS, |source| match source {
        Source::Kept => kept.is_some(),
        Source::Go => go::is_installed(),
        Source::Assets | Source::Micromamba => source == Source::Assets,
    });
    match (chosen, kept) {
        (Some(Source::Kept), Some(directory)) => Ok(Programs::built(&directory)),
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
        Source::Kept => built.is_some() || installed.is_some(),
        Source::Micromamba => conda::is_installed(),
        Source::Go => go::is_installed(),
    });
    let (programs, whence) = match (chosen.ok_or(Error::NoAssets)?, assets, built) {
        (Source::Assets, Some(programs), _) => (programs, "from KUBEBUILDER_ASSETS"),
        (Source::Kept, _, Some(directory)) => (Programs::built(&directory), "built before"),
        (Source::Kept | Source::Micromamba, ..) => {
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
    progress::line(&format!("Kubernetes {version}, {whence}"));
    Ok(programs)
}

/// The programs in this folder, if the demo can use them. Otherwise says why it looks elsewhere.
fn usable(directory: PathBuf) -> Option<Programs> {
    let needed = [Component::Etcd, Component::ApiServer, Component::Scheduler];
    let missing = needed
        .into_iter()
        .find(|component| !directory.join(component.program()).is_file());
    let folder = Folder::read(&directory);
    let why = match (missing, folder) {
        (Some(component), _) => format!("has no {component}"),
        (None, Err(error)) => format!("cannot be used: {error}"),
        (None, Ok(folder)) if folder.minor() < LEAST_MINOR => {
            format!("has {}, and v1.{LEAST_MINOR} is needed", folder.version)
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
    /// Asks the API server in a directory for its version.
    fn read(directory: &Path) -> Result<Self> {
        let program = super::in_folder(directory, Component::ApiServer.program())?;
        let answer = Command::new(&program)
            .arg("--version")
            .output()
            .map_err(Error::io(format!("run {}", program.display())))?;
        let text = String::from_utf8_lossy(&answer.stdout);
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
    fn the_order_in_which_programs_are_found() {
        let choose = |order, there: &[Source]| first(order, |source| there.contains(&source));
        let all = [Source::Go, Source::Micromamba, Source::Kept, Source::Assets];
        assert_eq!(choose(FOR_DEMO, &all), Some(Source::Assets));
        assert_eq!(choose(FOR_DEMO, &all[..3]), Some(Source::Kept));
        assert_eq!(choose(FOR_DEMO, &all[..2]), Some(Source::Micromamba));
        assert_eq!(choose(FOR_DEMO, &all[..1]), Some(Source::Go));
        assert_eq!(choose(FOR_DEMO, &[]), None);
        assert_eq!(choose(FOR_TESTS, &all), Some(Source::Kept));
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
    fn tests_refuse_another_version_than_the_pinned_one() {
        let both = ["etcd", "kube-apiserver"];
        let wanted = control_plane::version().unwrap();
        let right = folder(&wanted, &both);
        assert!(pinned(Some(right.path().into())).is_ok());
        let older = folder("v1.34.0", &both);
        let sentence = pinned(Some(older.path().into())).unwrap_err().to_string();
        assert!(sentence.contains(&wanted) && sentence.contains("it has v1.34.0"));
        let sentence = pinned(None).unwrap_err().to_string();
        assert!(sentence.contains("Go 1.26") && sentence.contains("KUBEBUILDER_ASSETS"));
    }

    #[test]
    fn the_demo_takes_a_folder_that_can_run_pods() {
        let all = ["etcd", "kube-apiserver", "kube-scheduler"];
        let taken = |version, programs| usable(folder(version, programs).path().into()).is_some();
        assert!(taken("v1.34.0", &all));
        assert!(!taken("v1.33.4", &all));
        assert!(!taken("v1.37.1", &all[..2]));
    }
}
