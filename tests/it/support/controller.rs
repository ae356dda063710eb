//! Runs the real controller binary as a child process that logs to the control plane's directory.

use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use sluice_testenv::Ports;

use super::orphans::Registered;
use super::tools::get;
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
    /// The driver blocks its thread indefinitely when a watch delivers a pod with this name.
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

/// A controller. Dropping it kills it.
pub(crate) struct Controller {
    child: Child,
    log: PathBuf,
    health: SocketAddr,
    metrics: SocketAddr,
    _ports: Ports,
    _registered: Registered,
}

impl Controller {
    /// Starts one with this kubeconfig; it need not be ready when this returns.
    pub(crate) fn start(kubeconfig: &Path, directory: &Path, options: &ControllerOptions) -> Self {
        let number = STARTED.fetch_add(1, Ordering::Relaxed);
        let scope = options.namespaces.first().map_or("all", String::as_str);
        let log = directory.join(format!("controller-{number}-{scope}.log"));
        let mut ports = Ports::new().unwrap();
        let [health, metrics] = [(); 2].map(|()| ports.take_address().unwrap());
        let mut command = Command::new(&*SLUICE);
        command
            .arg("controller")
            .args(["--health-addr", &health.to_string()])
            .args(["--metrics-addr", &metrics.to_string()])
            .args(["--log-format", "text"])
            .args(&options.flags)
            .env(
                "KUBECONFIG",
                options.kubeconfig.as_deref().unwrap_or(kubeconfig),
            )
            .env("SLUICE_LOG", "info,sluice=debug")
            .env("RUST_BACKTRACE", "1")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(File::create(&log).unwrap());
        if !options.namespaces.is_empty() {
            command.args(["--namespaces", &options.namespaces.join(",")]);
        }
        if !options.guarded {
            command.env("SLUICE_ADMISSION_POLICIES", "");
        }
        if options.leader_election {
            command.args(["--lease-namespace", scope]);
        } else {
            command.arg("--leader-elect=false");
        }
        command.envs(options.faults.iter().map(|fault| fault.variable()));
        let child = command.spawn().unwrap();
        Self {
            _registered: Registered::new(child.id()),
            child,
            log,
            health,
            metrics,
            _ports: ports,
        }
    }

    /// Where its log is.
    pub(crate) fn log(&self) -> &Path {
        &self.log
    }

    /// How it ended, if it has.
    pub(crate) fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().unwrap()
    }

    /// Whether it says that it is ready.
    pub(crate) fn is_ready(&self) -> bool {
        get(self.health, "/readyz").is_ok_and(|(status, _)| status == 200)
    }

    /// Whether it says that it is alive.
    pub(crate) fn is_healthy(&self) -> bool {
        get(self.health, "/healthz").is_ok_and(|(status, _)| status == 200)
    }

    /// The text of its metrics.
    pub(crate) fn metrics(&self) -> String {
        get(self.metrics, "/metrics").unwrap().1
    }

    /// The value in the line of its metrics that begins like this; 0 if there is none.
    pub(crate) fn metric(&self, begins: &str) -> u64 {
        let metrics = self.metrics();
        let line = metrics.lines().find(|line| line.starts_with(begins));
        let number = line.and_then(|line| line.rsplit(' ').next()?.parse().ok());
        number.unwrap_or_default()
    }

    /// The address of its metrics.
    pub(crate) fn metrics_address(&self) -> SocketAddr {
        self.metrics
    }

    /// Ends it with SIGKILL, and waits until it is gone.
    pub(crate) fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Asks it to stop (SIGTERM).
    pub(crate) fn terminate(&self) {
        self.signal("-TERM");
    }

    /// Makes it stand still (SIGSTOP).
    pub(crate) fn pause(&self) {
        self.signal("-STOP");
    }

    /// Lets it go on (SIGCONT).
    pub(crate) fn resume(&self) {
        self.signal("-CONT");
    }

    fn signal(&self, signal: &str) {
        let id = self.child.id().to_string();
        let status = Command::new("kill").args([signal, &id]).status().unwrap();
        assert!(status.success(), "kill {signal} {id}: {status}");
    }

    /// Whether its metrics say that it leads.
    pub(crate) fn is_leader(&self) -> bool {
        let metrics = get(self.metrics, "/metrics");
        metrics.is_ok_and(|(_, text)| text.lines().any(|line| line == "sluice_leader 1"))
    }
}

impl Drop for Controller {
    fn drop(&mut self) {
        // Both fail when it has ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("log of the controller: {}", self.log.display());
        }
    }
}
