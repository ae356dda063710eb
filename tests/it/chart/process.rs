//! Runs a release's containers as local processes, using this build's binary with only the pod's
//! arguments, environment and ServiceAccount.
//!
//! Fake nodes do not run containers. There are two differences from a real cluster: a kubeconfig
//! with the account's token replaces the mounted token, and the process listens on free loopback
//! ports.

use std::fs::File;
use std::io::Read as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use sluice_testenv::{Addresses, ControlPlane, ControllerProcess};
use tokio::io::{AsyncBufReadExt as _, BufReader};

use super::helm::{NAMESPACE, RELEASE, wait_for};
use crate::support::{Output, SLUICE, run_async};

/// The timeout for a process to exit after SIGTERM, in seconds. It is shorter than the pod's grace period.
const STOP_SECONDS: u64 = 20;

/// The timeout for an expected error message, in seconds.
const ERROR_MESSAGE_SECONDS: u64 = 30;

/// The number of processes started so far, used in log file names.
static STARTED: AtomicU32 = AtomicU32::new(0);

/// A container's command line, environment and credentials.
#[derive(Clone)]
pub(crate) struct Program {
    binary: PathBuf,
    arguments: Vec<String>,
    environment: Vec<(String, String)>,
    kubeconfig: PathBuf,
}

/// A release's controller, which is killed on drop or when this process exits.
pub(crate) struct Process {
    controller: ControllerProcess,
    _denials: DenialCheck,
}

/// Fails the test on drop if this log records that one of the chart's policies denied a write.
struct DenialCheck(File);

impl Drop for DenialCheck {
    fn drop(&mut self) {
        if std::thread::panicking() {
            return;
        }

        let mut log = Vec::new();
        self.0.read_to_end(&mut log).unwrap();
        let log = String::from_utf8_lossy(&log);
        let policy = format!("ValidatingAdmissionPolicy '{RELEASE}-");
        let denial = log.lines().find(|line| line.contains(&policy));
        assert_eq!(denial, None, "the chart's policy denied its controller");
    }
}

impl Program {
    /// Returns the command of this pod's container.
    pub(crate) async fn of(plane: &ControlPlane, pod: &Pod) -> Self {
        let spec = pod.spec.as_ref().unwrap();
        let container = &spec.containers[0];
        let variables = container.env.iter().flatten();
        Self {
            binary: SLUICE.clone(),
            arguments: container.args.clone().unwrap(),
            environment: variables
                .map(|it| (it.name.clone(), it.value.clone().unwrap()))
                .collect(),
            kubeconfig: plane
                .kubeconfig_for_service_account(
                    NAMESPACE,
                    spec.service_account_name.as_ref().unwrap(),
                )
                .await
                .unwrap(),
        }
    }

    /// Uses the binary of another version.
    pub(super) fn by(self, binary: &Path) -> Self {
        let binary = binary.to_owned();
        Self { binary, ..self }
    }

    /// Returns a command as a user would run it manually.
    pub(super) fn by_hand(kubeconfig: PathBuf, arguments: &[&str]) -> Self {
        Self {
            binary: SLUICE.clone(),
            arguments: arguments.iter().map(|&it| it.to_owned()).collect(),
            environment: Vec::new(),
            kubeconfig,
        }
    }

    /// Runs the command to completion, and returns its exit code, stdout and stderr.
    pub(super) async fn run(&self) -> Output {
        run_async(self.piped_command()).await
    }

    /// Runs the command, asserts that it succeeded, and returns its stdout.
    pub(super) async fn succeed(&self) -> String {
        self.run().await.expect_success(&self.arguments.join(" "))
    }

    /// Runs the command until a line on stderr contains `of`, then kills it and returns that line.
    pub(super) async fn wait_for_error(&self, of: &str) -> String {
        let mut child = self.piped_command().spawn().unwrap();
        let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
        let timeout = Duration::from_secs(ERROR_MESSAGE_SECONDS);
        let search = tokio::time::timeout(timeout, async {
            loop {
                match lines.next_line().await.unwrap() {
                    Some(line) if line.contains(of) => return line,
                    Some(_) => {}
                    None => panic!("{:?} exited without printing {of:?}", self.arguments),
                }
            }
        });
        let line = search.await.unwrap();
        child.kill().await.unwrap();
        line
    }

    /// Starts the command as a long-running process that logs to this directory.
    pub(crate) fn start(mut self, directory: &Path) -> Process {
        let number = STARTED.fetch_add(1, Ordering::Relaxed);
        let log = directory.join(format!("release-{number}.log"));
        let command = |addresses: Addresses| {
            self.override_address("--health-addr", addresses.health);
            self.override_address("--metrics-addr", addresses.metrics);
            self.override_address("--webhook-addr", addresses.webhook);
            self.command()
        };
        Process {
            controller: ControllerProcess::spawn(&log, command).unwrap(),
            _denials: DenialCheck(File::open(&log).unwrap()),
        }
    }

    /// Replaces the value of `flag` with this address, if the flag is present.
    fn override_address(&mut self, flag: &str, address: SocketAddr) {
        if let Some(at) = self.arguments.iter().position(|it| it == flag) {
            self.arguments[at + 1] = address.to_string();
        }
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.binary);
        command
            .args(&self.arguments)
            .env_clear()
            .envs(self.environment.iter().cloned())
            .env("KUBECONFIG", &self.kubeconfig)
            .env("SLUICE_LOG", "info,sluice=debug");
        command
    }

    fn piped_command(&self) -> tokio::process::Command {
        let mut command = tokio::process::Command::from(self.command());
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        command
    }
}

impl Process {
    /// Waits until the readiness probe passes.
    pub(crate) async fn wait_for_ready(&mut self) {
        let what = format!("{} to be ready", self.controller.log().display());
        wait_for(&what, async || {
            if let Some(status) = self.controller.exit_status() {
                return Err(format!("the process exited: {status}"));
            }
            self.controller
                .probe("/readyz")
                .await
                .map_err(|it| it.to_string())
        })
        .await;
    }

    /// Returns the address of the webhook, which is served only if the release enables it.
    pub(crate) fn webhook(&self) -> SocketAddr {
        self.controller.addresses().webhook
    }

    /// Returns the address of the metrics.
    pub(super) fn metrics_address(&self) -> SocketAddr {
        self.controller.addresses().metrics
    }

    /// Returns the contents of the log.
    pub(super) fn log(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(self.controller.log()).unwrap()).into_owned()
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub(crate) async fn kill(self) {
        self.controller.kill();
    }

    /// Sends SIGTERM and waits for the process to exit.
    pub(crate) async fn stop(self) -> ExitStatus {
        let status = self
            .controller
            .stop(Duration::from_secs(STOP_SECONDS))
            .await;
        status.unwrap_or_else(|error| panic!("{error}"))
    }
}
