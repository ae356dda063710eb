//! Runs the real Helm binary on this repository's chart, isolated from the user's configuration.
//!
//! ```ignore
//! let helm = Helm::on(&plane).await;
//! helm.run(&["install", RELEASE, &chart(), "-n", NAMESPACE, "--create-namespace"]).await?;
//! ```

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use kube::Client;
use serde_json::Value;
use sluice_testenv::{ControlPlane, assets, wait_for_validating_policies};
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::sync::Mutex;

use crate::support::{repository, run_async};

/// Name of the test release, and the prefix of its object names.
pub(crate) const RELEASE: &str = "sluice";
/// Namespace of the test release.
pub(crate) const NAMESPACE: &str = "sluice-system";
/// User name of that release's controller.
pub(crate) const CONTROLLER: &str = "system:serviceaccount:sluice-system:sluice";
/// The image registry, which the chart requires. No test pulls the image.
pub(crate) const REGISTRY: &str = r#"image.registry="registry.invalid""#;
/// The flag with which `helm template` may query the cluster.
pub(crate) const LOOKUPS: &str = "--dry-run=server";
/// Timeout of [`eventually`], in seconds.
const TIMEOUT_SECONDS: u64 = 180;

/// Helm with a temporary home directory.
pub(crate) struct Helm {
    program: PathBuf,
    kubeconfig: Option<PathBuf>,
    client: Option<Client>,
    home: TempDir,
}

impl Helm {
    /// Helm without a cluster, for `lint` and `template`.
    pub(crate) async fn offline() -> Self {
        let program = assets::helm().await.unwrap();
        Self {
            program,
            kubeconfig: None,
            client: None,
            home: tempfile::tempdir().unwrap(),
        }
    }

    /// Helm with a cluster for `lookup`, so that `template` with [`LOOKUPS`] also renders the uninstall hook.
    pub(crate) async fn connected() -> Self {
        Self::on(ControlPlane::shared().await).await
    }

    /// Helm with admin access to a control plane.
    pub(crate) async fn on(plane: &ControlPlane) -> Self {
        Self {
            kubeconfig: Some(plane.kubeconfig()),
            client: Some(plane.client()),
            ..Self::offline().await
        }
    }

    /// Returns the path of the Helm binary.
    pub(crate) fn program(&self) -> &Path {
        &self.program
    }

    /// Runs a command to completion. Returns its stdout, or its stderr if it failed.
    pub(crate) async fn run(&self, arguments: &[&str]) -> Result<String, String> {
        let output = run_async(self.command(arguments)).await;
        if output.code == Some(0) {
            Ok(output.stdout)
        } else {
            Err(output.stderr)
        }
    }

    /// Starts a command in the background.
    pub(crate) fn start(&self, arguments: &[&str]) -> Child {
        self.command(arguments)
            .stdout(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .unwrap()
    }

    /// Installs the chart as [`RELEASE`] into [`NAMESPACE`], with these values (`key=value`).
    pub(crate) async fn install(&self, values: &[&str]) -> Result<String, String> {
        self.deploy("install", &["--create-namespace"], values)
            .await
    }

    /// Upgrades [`RELEASE`] to the chart with these values.
    pub(crate) async fn upgrade(&self, values: &[&str]) -> Result<String, String> {
        self.deploy("upgrade", &[], values).await
    }

    /// Renders the chart as [`RELEASE`] for this server version, and returns the objects.
    pub(crate) async fn template(
        &self,
        version: &str,
        values: &[&str],
    ) -> Result<Vec<Value>, String> {
        let text = self
            .release("template", &["--kube-version", version], values)
            .await?;
        Ok(documents(&text))
    }

    /// Installs or upgrades the release, and waits until its validating policies are enforced.
    async fn deploy(&self, verb: &str, flags: &[&str], values: &[&str]) -> Result<String, String> {
        let notes = self.release(verb, flags, values).await?;
        let client = self.client.as_ref().expect("Helm::on provides a cluster");
        wait_for_validating_policies(client).await.unwrap();
        Ok(notes)
    }

    async fn release(&self, verb: &str, flags: &[&str], values: &[&str]) -> Result<String, String> {
        let chart = chart();
        let mut arguments = vec![verb, RELEASE, &chart, "--namespace", NAMESPACE];
        arguments.extend(flags);
        for value in [&[REGISTRY], values].concat() {
            arguments.extend(["--set-json", value]);
        }
        self.run(&arguments).await
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        // Helm exits before its memory use matters.
        command.env("GOGC", "off");
        command.args(arguments).stdin(Stdio::null());
        for (variable, directory) in [
            ("HELM_CACHE_HOME", "cache"),
            ("HELM_CONFIG_HOME", "config"),
            ("HELM_DATA_HOME", "data"),
        ] {
            command.env(variable, self.home.path().join(directory));
        }
        match &self.kubeconfig {
            Some(path) => command.env("KUBECONFIG", path),
            None => command.env("KUBECONFIG", self.home.path().join("none")),
        };
        command
    }
}

/// Renders the chart as [`RELEASE`] for this server version with these values, and returns the objects.
pub(crate) async fn rendered(version: &str, values: &[&str]) -> Vec<Value> {
    let helm = Helm::offline().await;
    helm.template(version, values).await.unwrap()
}

/// Like [`rendered`], but includes the uninstall hook, as `helm install` does.
pub(crate) async fn rendered_with_hook(version: &str, values: &[&str]) -> Vec<Value> {
    let helm = Helm::connected().await;
    let flags = ["--kube-version", version, LOOKUPS];
    documents(&helm.release("template", &flags, values).await.unwrap())
}

/// Parses the objects in a manifest. Panics on duplicate keys, which Helm tolerates and Kustomize rejects.
pub(crate) fn documents(text: &str) -> Vec<Value> {
    serde_yaml::Deserializer::from_str(text)
        .map(|document| serde::Deserialize::deserialize(document).unwrap())
        .map(|strict: serde_yaml::Value| serde_json::to_value(strict).unwrap())
        .filter(|object: &Value| !object.is_null())
        .collect()
}

/// Returns the path of the chart.
pub(crate) fn chart() -> String {
    repository().join("charts/sluice").display().to_string()
}

/// Polls until `condition` succeeds. Panics with its last error on timeout.
pub(crate) async fn wait_for<T>(
    what: &str,
    condition: impl AsyncFnMut() -> Result<T, String>,
) -> T {
    // The lock lets each attempt borrow the condition mutably.
    let (condition, last) = (Mutex::new(condition), RefCell::new(String::new()));
    let attempt = || async {
        let result = (condition.lock().await)().await;
        result.map_err(|error| last.replace(error)).ok()
    };
    let (timeout, interval) = (
        Duration::from_secs(TIMEOUT_SECONDS),
        Duration::from_millis(50),
    );
    let result = sluice_testenv::eventually(what, timeout, interval, attempt).await;
    result.unwrap_or_else(|error| panic!("{error}; last error: {}", last.borrow()))
}
