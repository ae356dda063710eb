//! A controller running as a child process, for integration tests, chaos tests and benchmarks.
//!
//! The caller builds the command line. This module reserves the ports, captures the log, sends signals and queries the
//! health and metrics endpoints.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use crate::error::{Error, Result};
use crate::http_client;
use crate::ports::Ports;
use crate::process::Running;
use crate::wait::eventually;

/// The interval between checks for an exit. It is short because benchmarks time graceful shutdowns.
const EXIT_POLL: Duration = Duration::from_millis(1);

/// The loopback addresses reserved for a controller. It listens on one only if its command line has the matching flag.
#[derive(Clone, Copy, Debug)]
pub struct Addresses {
    /// The address for `--health-addr`.
    pub health: SocketAddr,
    /// The address for `--metrics-addr`.
    pub metrics: SocketAddr,
    /// The address for `--webhook-addr`.
    pub webhook: SocketAddr,
}

impl Addresses {
    /// Returns the flags that enable the health and metrics endpoints.
    #[must_use]
    pub fn flags(&self) -> [String; 2] {
        [
            format!("--health-addr={}", self.health),
            format!("--metrics-addr={}", self.metrics),
        ]
    }
}

/// A controller process. It is killed with SIGKILL on drop, or when this process exits for any reason.
pub struct ControllerProcess {
    // Fields are dropped in this order, so the process exits before its ports are released.
    process: Running,
    log: PathBuf,
    addresses: Addresses,
    _ports: Ports,
}

impl ControllerProcess {
    /// Spawns the command that `command` builds for newly reserved addresses, and appends its output to `log`. Does not wait
    /// for the controller to become ready.
    ///
    /// # Errors
    /// When no port is free, the log cannot be opened, or the command cannot be spawned.
    pub fn spawn(log: &Path, command: impl FnOnce(Addresses) -> Command) -> Result<Self> {
        let mut ports = Ports::new()?;
        let addresses = Addresses {
            health: ports.take_address()?,
            metrics: ports.take_address()?,
            webhook: ports.take_address()?,
        };
        Ok(Self {
            process: Running::guarded(&mut command(addresses), log)?,
            log: log.to_owned(),
            addresses,
            _ports: ports,
        })
    }

    /// Returns the controller's own process ID.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.process.id()
    }

    /// Returns the path of the log.
    #[must_use]
    pub fn log(&self) -> &Path {
        &self.log
    }

    /// Returns the reserved addresses.
    #[must_use]
    pub fn addresses(&self) -> Addresses {
        self.addresses
    }

    /// Returns the exit status, if the controller has exited.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.process.exit_status()
    }

    /// Sends SIGKILL and waits for the controller to exit.
    pub fn kill(self) {
        drop(self);
    }

    /// Sends SIGTERM without waiting.
    ///
    /// # Errors
    /// When the controller has exited.
    pub fn terminate(&self) -> Result<()> {
        self.process.terminate()
    }

    /// Sends SIGTERM, waits for the controller to exit, and returns its exit status.
    ///
    /// # Errors
    /// When the controller has already exited, or is still running after `timeout`. It is then killed.
    pub async fn stop(mut self, timeout: Duration) -> Result<ExitStatus> {
        self.terminate()?;
        let what = format!("stop the controller that logs to {}", self.log.display());
        let attempt = || std::future::ready(self.exit_status());
        let status = eventually("it to exit after SIGTERM", timeout, EXIT_POLL, attempt).await;
        status.map_err(|error| Error::because(what, error))
    }

    /// Sends SIGSTOP and waits until all threads have stopped.
    ///
    /// # Errors
    /// When the controller has exited.
    pub fn pause(&self) -> Result<()> {
        self.process.pause()
    }

    /// Resumes a paused controller with SIGCONT.
    ///
    /// # Errors
    /// When the controller has exited.
    pub fn resume(&self) -> Result<()> {
        self.process.resume()
    }

    /// Returns whether the readiness probe passes.
    pub async fn is_ready(&self) -> bool {
        self.probe("/readyz").await.is_ok()
    }

    /// Returns whether the liveness probe passes.
    pub async fn is_healthy(&self) -> bool {
        self.probe("/healthz").await.is_ok()
    }

    /// Queries a path of the health endpoint.
    ///
    /// # Errors
    /// When the request fails or the status is not 200. The error includes the response body.
    pub async fn probe(&self, path: &str) -> Result<()> {
        get(self.addresses.health, path).await.map(drop)
    }

    /// Returns the text of `/metrics`.
    ///
    /// # Errors
    /// When the request fails or the status is not 200.
    pub async fn metrics(&self) -> Result<String> {
        get(self.addresses.metrics, "/metrics").await
    }

    /// Returns whether the controller's metrics report that it is the leader.
    pub async fn is_leader(&self) -> bool {
        let metrics = self.metrics().await;
        metrics.is_ok_and(|text| text.lines().any(|line| line == "sluice_leader 1"))
    }
}

impl Drop for ControllerProcess {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("controller log: {}", self.log.display());
        }
    }
}

async fn get(address: SocketAddr, path: &str) -> Result<String> {
    let what = format!("get {path} from the controller");
    let response = http_client::get(address, path).await;
    let (head, body) = response.map_err(Error::io(&what))?.into_parts();
    match head.status {
        http::StatusCode::OK => Ok(body),
        status => Err(Error::because(what, format!("{status}: {body}"))),
    }
}
