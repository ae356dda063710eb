//! Runs the real controller binary as a child process that logs to the control plane's directory.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::atomic::{AtomicU32, Ordering};

use sluice_testenv::{Addresses, ControllerProcess};

use super::tools::block_on;
use crate::support::SLUICE;

/// The number of controllers started so far, used in log file names.
static STARTED: AtomicU32 = AtomicU32::new(0);

/// A fault that can be injected into a debug build of the controller.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    /// The controller aborts as soon as this many of its writes have been applied.
    CrashAfterWrites(u32),
    /// The response to every n-th write is lost: the write was applied, but the controller does not know.
    LoseResponses(u32),
    /// Every n-th status write fails with a conflict instead of being sent.
    Conflicts(u32),
    /// The reconciler blocks its thread indefinitely when a watch delivers a pod with this name.
    HangAt(&'static str),
    /// The server's clock appears to be this many seconds ahead.
    ClockAheadSeconds(u32),
}

impl Fault {
    fn variable(self) -> (&'static str, String) {
        match self {
            Self::CrashAfterWrites(count) => ("SLUICE_FAULT_CRASH_AFTER_WRITES", count.to_string()),
            Self::LoseResponses(count) => ("SLUICE_FAULT_LOSE_ANSWERS", count.to_string()),
            Self::Conflicts(count) => ("SLUICE_FAULT_CONFLICTS", count.to_string()),
            Self::HangAt(pod) => ("SLUICE_FAULT_HANG_AT", pod.to_owned()),
            Self::ClockAheadSeconds(seconds) => {
                ("SLUICE_FAULT_CLOCK_AHEAD_SECONDS", seconds.to_string())
            }
        }
    }
}

/// The options for a controller.
#[derive(Clone, Debug, Default)]
pub(crate) struct ControllerOptions {
    /// The namespaces to serve, or all if empty.
    pub(crate) namespaces: Vec<String>,
    /// Additional flags.
    pub(crate) flags: Vec<String>,
    /// The faults to inject.
    pub(crate) faults: Vec<Fault>,
    /// Whether it checks for the admission policies, as it does by default. The shared control plane has none.
    pub(crate) guarded: bool,
    /// Whether it joins the election for a Lease in its first namespace. Otherwise it acts as leader immediately, even alongside
    /// other controllers.
    pub(crate) leader_election: bool,
    /// The kubeconfig to use instead of a direct connection to the API server.
    pub(crate) kubeconfig: Option<PathBuf>,
}

impl ControllerOptions {
    /// Returns the first namespace, or `all`.
    fn scope(&self) -> &str {
        self.namespaces.first().map_or("all", String::as_str)
    }

    fn command(&self, kubeconfig: &Path, addresses: Addresses) -> Command {
        let mut command = Command::new(&*SLUICE);
        command
            .arg("controller")
            .args(addresses.flags())
            .args(["--log-format", "text"])
            .args(&self.flags)
            .env(
                "KUBECONFIG",
                self.kubeconfig.as_deref().unwrap_or(kubeconfig),
            )
            .env("SLUICE_LOG", "info,sluice=debug")
            .env("RUST_BACKTRACE", "1");
        if !self.namespaces.is_empty() {
            command.args(["--namespaces", &self.namespaces.join(",")]);
        }

        if !self.guarded {
            command.env("SLUICE_ADMISSION_POLICIES", "");
        }
        let has_lease_namespace = self
            .flags
            .iter()
            .any(|flag| flag.starts_with("--lease-namespace"));
        if !self.leader_election {
            command.arg("--leader-elect=false");
        } else if !has_lease_namespace {
            command.args(["--lease-namespace", self.scope()]);
        }
        command.envs(self.faults.iter().map(|fault| fault.variable()));
        command
    }
}

/// A blocking wrapper around [`ControllerProcess`] that fails the test on errors.
pub(crate) struct Controller(ControllerProcess);

impl Controller {
    /// Starts a controller without waiting for it to become ready.
    pub(crate) fn start(kubeconfig: &Path, directory: &Path, options: &ControllerOptions) -> Self {
        let number = STARTED.fetch_add(1, Ordering::Relaxed);
        let log = directory.join(format!("controller-{number}-{}.log", options.scope()));
        let command = |addresses| options.command(kubeconfig, addresses);
        Self(ControllerProcess::spawn(&log, command).unwrap())
    }

    pub(crate) fn log(&self) -> &Path {
        self.0.log()
    }

    pub(crate) fn exit_status(&mut self) -> Option<ExitStatus> {
        self.0.exit_status()
    }

    pub(crate) fn is_ready(&self) -> bool {
        block_on(self.0.is_ready())
    }

    pub(crate) fn is_healthy(&self) -> bool {
        block_on(self.0.is_healthy())
    }

    pub(crate) fn is_leader(&self) -> bool {
        block_on(self.0.is_leader())
    }

    pub(crate) fn metrics(&self) -> String {
        block_on(self.0.metrics()).unwrap()
    }

    /// Returns the value of the first metric line with this prefix, or 0 if there is none.
    pub(crate) fn metric(&self, prefix: &str) -> u64 {
        let metrics = self.metrics();
        let line = metrics.lines().find(|line| line.starts_with(prefix));
        let number = line.and_then(|line| line.rsplit(' ').next()?.parse().ok());
        number.unwrap_or_default()
    }

    pub(crate) fn metrics_address(&self) -> SocketAddr {
        self.0.addresses().metrics
    }

    pub(crate) fn kill(self) {
        self.0.kill();
    }

    pub(crate) fn terminate(&self) {
        self.0.terminate().unwrap();
    }

    pub(crate) fn pause(&self) {
        self.0.pause().unwrap();
    }

    pub(crate) fn resume(&self) {
        self.0.resume().unwrap();
    }
}
