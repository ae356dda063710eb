//! Finds or builds the required binaries: the control plane, kubectl and Helm.
//!
//! The control plane is one multi-call binary from `tests/testenv/controlplane`. It is built on
//! demand, keyed by the content of its sources, and cached outside `target/` so that `cargo clean`
//! does not force a ten-minute rebuild. The demo and `cargo test` also accept prebuilt binaries; see `source` for
//! the lookup order.
//!
//! `SLUICE_TESTENV_CACHE` sets the cache directory (default: `$XDG_CACHE_HOME/sluice-testenv`, or
//! else `~/.cache/sluice-testenv`).
//!
//! `tests/up.rs` tests this module with real binaries.

mod archive;
mod cache;
mod conda;
mod control_plane;
mod go;
mod progress;
mod source;
mod tool;

use std::path::{Path, PathBuf};

use tokio::sync::OnceCell;

pub(crate) use self::control_plane::Requirement;
use crate::component::Component;
use crate::error::{Error, Result};
use crate::script::write_script;

/// The programs without which the demo and `cargo test` cannot run.
const REQUIRED_PROGRAMS: [&str; 3] = ["etcd", "kube-apiserver", "kubectl"];

/// The location of the control plane binaries.
#[derive(Clone, Debug)]
pub(crate) enum Programs {
    /// Our own multi-call binary; the first argument picks the component.
    MultiCall(PathBuf),
    /// A directory with one binary per component, and their minor version. It may lack the scheduler and the controller
    /// manager, as an envtest archive does.
    Folder(PathBuf, u32),
}

/// A component's binary and its leading argument.
pub(crate) struct Program {
    pub(crate) path: PathBuf,
    pub(crate) first_argument: Option<&'static str>,
    /// Whether the binary exits automatically when the process named in `SLUICE_TESTENV_PARENT` does.
    pub(crate) watches_parent: bool,
}

impl Programs {
    /// Finds the binaries, building or installing them if necessary. This can take minutes.
    pub(crate) async fn find(requirement: Requirement) -> Result<Self> {
        // The lookup runs programs, and may report a failed installation, so each process does it once.
        static FOUND: [OnceCell<Programs>; 2] = [const { OnceCell::const_new() }; 2];
        let find = || blocking(move || source::find(requirement));
        FOUND[requirement as usize]
            .get_or_try_init(find)
            .await
            .cloned()
    }

    /// Returns the multi-call binary in a cache directory.
    fn built(directory: &Path) -> Self {
        Self::MultiCall(directory.join(control_plane::BINARY))
    }

    /// Returns whether a component's binary is available.
    pub(crate) fn has(&self, component: Component) -> bool {
        self.program(component).is_ok()
    }

    /// Returns the program of a component.
    pub(crate) fn program(&self, component: Component) -> Result<Program> {
        match self {
            Self::MultiCall(path) => Ok(Program {
                path: path.clone(),
                first_argument: Some(component.program()),
                watches_parent: true,
            }),
            Self::Folder(directory, _) => Ok(Program {
                path: in_folder(directory, component.program())?,
                first_argument: None,
                watches_parent: false,
            }),
        }
    }

    /// Returns a path that can be run as `kubectl`.
    pub(crate) fn kubectl(&self) -> Result<PathBuf> {
        match self {
            Self::MultiCall(path) => Ok(path.with_file_name("kubectl")),
            Self::Folder(directory, _) => in_folder(directory, "kubectl"),
        }
    }
}

fn in_folder(directory: &Path, program: &str) -> Result<PathBuf> {
    let path = directory.join(program);
    if path.is_file() {
        return Ok(path);
    }
    Err(Error::NotInAssets {
        program: program.to_owned(),
        directory: directory.to_owned(),
    })
}

/// Finds a program that can be run as `kubectl`, of the same version as the API server.
///
/// # Errors
/// When the control plane can be neither built nor found, or `KUBEBUILDER_ASSETS` has no kubectl.
pub async fn kubectl() -> Result<PathBuf> {
    Programs::find(Requirement::Any).await?.kubectl()
}

/// The Helm version that the chart is tested with. conda-forge can lack it, and Go then builds it. Only `tests/run` and the
/// benchmarks need Helm; the demo and `cargo test` do not.
const HELM: &str = "3.22.2";

/// Finds Helm, installing it with micromamba first when it is missing, or else building it (a minute and a half).
///
/// # Errors
/// When there is neither micromamba nor Go, or the installation fails.
pub async fn helm() -> Result<PathBuf> {
    helm_version(HELM).await
}

/// Like [`helm`], for another version.
///
/// # Errors
/// When there is neither micromamba nor Go, or the installation fails.
pub async fn helm_version(version: &'static str) -> Result<PathBuf> {
    let found = blocking(move || {
        let key = format!("helm-{version}");
        let package_key = format!("{key}-package");
        let major = version.split('.').next().unwrap_or(version);
        if let Some(directory) = cache::existing(&key)?.or(conda::existing(&package_key)?) {
            return Ok(directory);
        }
        let install = || conda::install(&package_key, &[&format!("kubernetes-helm={version}")]);
        let build = || go::install(&key, &format!("helm.sh/helm/v{major}/cmd/helm@v{version}"));
        let sources: [Option<source::Source<'_, PathBuf>>; 2] = [
            conda::is_installed().then_some(&install),
            go::is_installed().then_some(&build),
        ];
        source::first_successful(sources).ok_or_else(|| Error::NoTool("Helm".to_owned()))
    });
    found.await.map(|directory| directory.join("helm"))
}

/// Finds a minor version of CPython, such as `3.15`: on the `PATH`, or else with micromamba.
///
/// # Errors
/// When that version is not on the `PATH`, and micromamba is missing or fails.
pub fn python(version: &str) -> Result<PathBuf> {
    let program = format!("python{version}");
    if tool::succeeds(&program, "-cimport venv, ensurepip") {
        return Ok(program.into());
    }

    let key = format!("python-{version}-package");
    if conda::existing(&key)?.is_none() && !conda::is_installed() {
        return Err(Error::because(
            format!("find {program}"),
            "install it with its module venv, or install micromamba",
        ));
    }
    // Free-threaded builds do not support the stable ABI.
    let abi = format!("python_abi={version}=*_cp{}", version.replace('.', ""));
    let directory = conda::install(&key, &[&format!("python={version}"), &abi])?;
    Ok(directory.join(program))
}

/// Obtains the control plane and Helm. A test calls this before it starts any deadline, because a build takes minutes and uses
/// every core.
///
/// # Errors
/// When one of them can be neither found, installed nor built.
pub async fn prepare() -> Result<()> {
    Programs::find(Requirement::Any).await?;
    helm().await.map(drop)
}

/// Builds the pinned control plane if necessary. All later control planes use it.
///
/// # Errors
/// When there is no Go, and `KUBEBUILDER_ASSETS` does not have that version.
pub async fn build_pinned() -> Result<()> {
    Programs::find(Requirement::Pinned).await.map(drop)
}

/// Writes scripts that run the pinned build as an envtest archive's three programs: with etcd's own flags, and without watching
/// their parent.
///
/// # Errors
/// When the pinned version is not built and cannot be, or a script cannot be written.
pub async fn write_envtest_programs(directory: &Path) -> Result<()> {
    let programs = Programs::find(Requirement::Pinned).await?;
    for name in REQUIRED_PROGRAMS {
        let command = match &programs {
            Programs::Folder(folder, _) => format!("exec '{}' \"$@\"", folder.join(name).display()),
            Programs::MultiCall(binary) if name == "etcd" => format!(
                "for flag; do case $flag in\n\
                 --data-dir=*) data=$flag;;\n\
                 --listen-client-urls=*) client=--listen-client-url=${{flag#*=}};;\n\
                 --listen-peer-urls=*) peer=--listen-peer-url=${{flag#*=}};;\nesac; done\n\
                 exec '{}' etcd $data $client $peer",
                binary.display()
            ),
            Programs::MultiCall(binary) => format!("exec '{}' {name} \"$@\"", binary.display()),
        };
        let script = format!("#!/bin/sh\nunset SLUICE_TESTENV_PARENT\n{command}\n");
        write_script(&directory.join(name), &script)?;
    }
    Ok(())
}

/// Returns the directory into which `tests/run` installs test tools. It may not exist yet.
///
/// # Errors
/// When the environment names no cache directory.
pub fn tools() -> Result<PathBuf> {
    Ok(cache::root()?.join("tools"))
}

/// Runs a build on the blocking thread pool.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|_| Error::Task("building a program"))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prebuilt_directory_may_lack_components() {
        let directory = tempfile::tempdir().unwrap();
        for program in ["etcd", "kube-apiserver"] {
            std::fs::write(directory.path().join(program), "").unwrap();
        }
        let programs = Programs::Folder(directory.path().into(), 37);
        assert!(programs.has(Component::ApiServer));
        assert!(!programs.has(Component::Scheduler));
        let message = programs.kubectl().unwrap_err().to_string();
        assert!(message.contains("kubectl is not among the programs in"));
    }
}
