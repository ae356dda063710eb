//! A handle to a control plane: startup, clients, fault injection and shutdown.
//!
//! A control plane is not tied to the async runtime that started it, so tests with separate
//! runtimes can share one. Each client is tied to the runtime that created it. Tested in
//! `tests/up.rs`.

mod access;
mod faults;
mod install;
mod options;
mod replicas;
mod shared;
mod start;
mod store;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use kube::Config;

pub use self::options::Options;
pub use self::replicas::{Replica, Replicas, Scheduler};
pub use self::store::Snapshot;
use crate::assets::Programs;
use crate::component::{Component, Layout};
use crate::error::{Error, Result};
use crate::pki::Pki;
use crate::ports::Ports;
use crate::process::Process;
use crate::run_dir::RunDir;

/// A running control plane. Its processes are killed on drop, or when this process exits for any reason.
pub struct ControlPlane {
    // Fields are dropped in this order, so the processes exit before their files and ports are released.
    processes: BTreeMap<Component, Process>,
    programs: Programs,
    layout: Layout,
    pki: Pki,
    admin: Config,
    files: AtomicU64,
    directory: RunDir,
    _ports: Ports,
}

impl ControlPlane {
    /// Returns the directory with logs, kubeconfigs and certificates of this run.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Returns the admin's kubeconfig (group `system:masters`).
    #[must_use]
    pub fn kubeconfig(&self) -> PathBuf {
        self.directory().join("admin.kubeconfig")
    }

    /// Returns the URL of etcd, plain HTTP without credentials.
    #[must_use]
    pub fn etcd_url(&self) -> String {
        self.layout.etcd_url()
    }

    /// Returns the URL of the API server.
    #[must_use]
    pub fn url(&self) -> String {
        self.layout.apiserver_url()
    }

    /// Returns whether the control plane's binaries include a component. An envtest archive has neither the scheduler nor the
    /// controller manager.
    #[must_use]
    pub fn is_available(&self, component: Component) -> bool {
        self.programs.has(component)
    }

    /// Retains the directory after the run, and prints the reason and the path.
    pub fn keep_directory(&self, reason: &str) {
        self.directory.keep(reason);
    }

    fn process(&self, component: Component) -> Result<&Process> {
        self.processes.get(&component).ok_or_else(|| {
            // Either the caller disabled the component, or its binary is unavailable.
            match self.programs.program(component) {
                Ok(_) => Error::NotStarted(component),
                Err(error) => error,
            }
        })
    }

    /// Fails if a component has exited unexpectedly.
    fn all_alive(&self) -> Result<()> {
        match self.processes.values().find_map(Process::died) {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    /// Returns the path of a new file in the run's directory.
    fn new_file(&self, extension: &str) -> PathBuf {
        let number = self.files.fetch_add(1, Ordering::Relaxed);
        self.directory().join(format!("{number}.{extension}"))
    }
}

impl Drop for ControlPlane {
    fn drop(&mut self) {
        if let Err(error) = self.all_alive() {
            self.directory.keep(&error.to_string());
        } else if std::thread::panicking() {
            self.directory.keep("a test failed");
        }
        // Kill in reverse start order, so that no component outlives its dependencies.
        for component in Component::ALL.iter().rev() {
            self.processes.remove(component);
        }
    }
}
