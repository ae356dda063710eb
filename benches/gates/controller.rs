//! The controller as a separate process: the release binary, serving one namespace.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::process::Command;

use sluice_testenv::{Addresses, ControllerProcess};

use super::Result;
use super::cluster::{BenchCluster, TIMEOUT, cpu_seconds, eventually, memory};

/// Environment variable that names another binary to measure. Cargo builds the binary of a benchmark with features that
/// tests need, such as pausing tokio's clock, and they make it slower.
const BINARY: &str = "SLUICE_BINARY";

/// The only user that the admission policies allow to write statuses.
pub(super) const CONTROLLER_USER: &str = "system:serviceaccount:sluice-system:sluice";

/// The command that is measured.
pub(super) fn binary() -> OsString {
    let built = || env!("CARGO_BIN_EXE_sluice").into();
    std::env::var_os(BINARY).unwrap_or_else(built)
}

/// Returns the file to which the controllers of a namespace log.
pub(super) fn log_path(cluster: &BenchCluster, namespace: &str) -> PathBuf {
    cluster.directory().join(format!("sluice-{namespace}.log"))
}

pub(super) struct Controller(ControllerProcess);

impl Controller {
    /// Launches a single controller as the user that the admission policies expect.
    pub(super) fn launch_as_service_account(
        cluster: &BenchCluster,
        namespaces: &str,
    ) -> Result<Self> {
        let kubeconfig = cluster
            .plane
            .kubeconfig_as(CONTROLLER_USER, &["system:masters"])?;
        Self::launch_binary(
            &binary(),
            cluster,
            namespaces,
            &["--leader-elect=false"],
            &[("KUBECONFIG", &kubeconfig.to_string_lossy())],
        )
    }

    /// Starts a controller and waits until it is ready.
    pub(super) async fn start(
        cluster: &BenchCluster,
        namespace: &str,
        events: bool,
    ) -> Result<Self> {
        let controller = Self::spawn(cluster, namespace, events)?;
        controller.ready().await?;
        Ok(controller)
    }

    /// Starts a controller for a new namespace, and creates the limit there. Returns the namespace too.
    pub(super) async fn with_limit(
        cluster: &BenchCluster,
        name: &str,
        slots: usize,
    ) -> Result<(Self, String)> {
        let namespace = cluster.plane.namespace(name).await?;
        let controller = Self::start(cluster, &namespace, false).await?;
        cluster.create_limit(&namespace, slots).await?;
        Ok((controller, namespace))
    }

    /// Starts a controller without election.
    pub(super) fn spawn(cluster: &BenchCluster, namespace: &str, events: bool) -> Result<Self> {
        Self::launch(
            cluster,
            namespace,
            &[&format!("--events={events}"), "--leader-elect=false"],
        )
    }

    /// Starts a controller that joins the leader election in its namespace, with the default timings.
    pub(super) fn start_candidate(cluster: &BenchCluster, namespace: &str) -> Result<Self> {
        let lease = format!("--lease-namespace={namespace}");
        Self::launch(cluster, namespace, &[&lease])
    }

    /// Starts a controller with these flags.
    pub(super) fn launch(cluster: &BenchCluster, namespace: &str, flags: &[&str]) -> Result<Self> {
        Self::launch_binary(&binary(), cluster, namespace, flags, &[])
    }

    /// Starts the controller in `binary` with these flags and environment variables.
    pub(super) fn launch_binary(
        binary: &OsStr,
        cluster: &BenchCluster,
        namespace: &str,
        flags: &[&str],
        environment: &[(&str, &str)],
    ) -> Result<Self> {
        let command = |addresses: Addresses| {
            let mut command = Command::new(binary);
            command
                .arg("controller")
                .arg(format!("--namespaces={namespace}"))
                .args(addresses.flags())
                .args(flags)
                .env("KUBECONFIG", cluster.plane.kubeconfig())
                .env("SLUICE_ADMISSION_POLICIES", "")
                .envs(environment.iter().copied());
            command
        };
        let log = log_path(cluster, namespace.split(',').next().unwrap_or_default());
        Ok(Self(ControllerProcess::spawn(&log, command)?))
    }

    /// Waits until the controller has listed everything.
    pub(super) async fn ready(&self) -> Result<()> {
        eventually("the controller to be ready", async || {
            Ok(self.0.is_ready().await)
        })
        .await
    }

    /// Waits until the controller is the leader.
    pub(super) async fn leads(&self) -> Result<()> {
        eventually("the controller to become the leader", async || {
            Ok(self.0.is_leader().await)
        })
        .await
    }

    /// Waits until the controller knows of this many waiting pods.
    pub(super) async fn waits_for(&self, pods: usize) -> Result<()> {
        let wanted = format!("name=\"{}\"}} {pods}", super::cluster::LIMIT);
        eventually(&format!("{pods} pods to be queued"), async || {
            let text = self.0.metrics().await?;
            let mut waiting = text.lines().filter(|it| it.starts_with("sluice_waiting{"));
            Ok(waiting.any(|line| line.ends_with(&wanted)))
        })
        .await
    }

    /// Waits until the controller knows of this many waiting pods, across all limits.
    pub(super) async fn waits_for_all(&self, pods: usize) -> Result<()> {
        eventually(&format!("{pods} pods to be queued"), async || {
            let text = self.0.metrics().await?;
            let waiting = text.lines().filter(|it| it.starts_with("sluice_waiting{"));
            let counts = waiting.filter_map(|line| line.rsplit_once(' ')?.1.parse::<usize>().ok());
            Ok(counts.sum::<usize>() == pods)
        })
        .await
    }

    /// Resident memory, in MiB: current and peak.
    pub(super) fn memory(&self) -> Result<(f64, f64)> {
        memory(self.0.id())
    }

    /// CPU time that the controller has used so far.
    pub(super) fn cpu_seconds(&self) -> Result<f64> {
        cpu_seconds(self.0.id())
    }

    /// Sends SIGTERM and waits for the controller to exit.
    pub(super) async fn stop(self) -> Result<()> {
        let status = self.0.stop(TIMEOUT).await?;
        if status.success() {
            Ok(())
        } else {
            Err(format!("the controller failed after SIGTERM: {status}").into())
        }
    }

    /// Kills the controller with SIGKILL.
    pub(super) async fn kill(self) -> Result<()> {
        self.0.kill();
        Ok(())
    }
}
