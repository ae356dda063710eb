//! Runs a credential plugin (a kubeconfig's `exec`) and parses its output, as client-go does.
//!
//! `credentials` decides when to run it.

use std::io::ErrorKind::{NotFound, PermissionDenied};
use std::io::{self, IsTerminal as _};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use async_trait::async_trait;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::config::{ExecConfig, ExecInteractiveMode};
use serde::Deserialize;
use serde_json::json;
use tokio::io::AsyncReadExt as _;
use tokio::process::Command;

/// Maximum output size in bytes. A token or certificate needs a few thousand.
const OUTPUT_MAX: u64 = 1024 * 1024;

/// The signal number of SIGINT (Ctrl-C).
#[cfg(unix)]
const SIGINT: i32 = 2;
/// Grace period before an interrupted plugin is reported as failed. Ctrl-C reaches this process
/// too, and should terminate it first.
#[cfg(unix)]
const SIGINT_GRACE: Duration = Duration::from_millis(500);

/// An error running a credential plugin.
#[derive(Debug, thiserror::Error)]
pub(super) enum PluginError {
    #[error("{program} failed to start: {source}{hint}")]
    Start {
        program: String,
        source: io::Error,
        /// The plugin's install hint, formatted as a suffix of the message.
        hint: String,
    },
    #[error("{program} failed ({status})")]
    Failed { program: String, status: ExitStatus },
    #[error("{program} returned invalid output: {why}")]
    InvalidOutput { program: String, why: String },
    #[error("{0} requires interactive input, but standard input is not a terminal")]
    NoTerminal(String),
}

impl PluginError {
    /// Returns whether another run may succeed without the user.
    pub(super) fn is_transient(&self) -> bool {
        match self {
            Self::Start { source, .. } => !matches!(source.kind(), NotFound | PermissionDenied),
            Self::Failed { .. } => true,
            Self::InvalidOutput { .. } | Self::NoTerminal(_) => false,
        }
    }
}

/// The credentials that a plugin returns.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct PluginCredentials {
    pub(super) token: Option<String>,
    pub(super) client_certificate_data: Option<String>,
    pub(super) client_key_data: Option<String>,
    pub(super) expiration_timestamp: Option<Time>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PluginOutput {
    #[serde(default)]
    api_version: String,
    status: Option<PluginCredentials>,
}

/// A credential plugin: a process, or a script in virtual time.
#[async_trait]
pub(super) trait Plugin: Send + Sync {
    fn command(&self) -> &str;

    /// Runs the plugin, letting it prompt on the terminal if `may_prompt` is set. Dropping the future
    /// kills the plugin.
    async fn run(&self, may_prompt: bool) -> Result<PluginCredentials, PluginError>;

    /// Reads the clock by which its credentials expire.
    fn now(&self) -> Timestamp {
        Timestamp::now()
    }
}

#[async_trait]
impl Plugin for ExecConfig {
    fn command(&self) -> &str {
        self.command.as_deref().unwrap_or_default()
    }

    async fn run(&self, may_prompt: bool) -> Result<PluginCredentials, PluginError> {
        tracing::debug!(target: "sluice::client", plugin = self.command, "running credential plugin");
        run(self, may_prompt).await
    }
}

async fn run(exec: &ExecConfig, may_prompt: bool) -> Result<PluginCredentials, PluginError> {
    let program = exec.command.clone().unwrap_or_default();
    let is_terminal = io::stdin().is_terminal();
    let interactive = match exec.interactive_mode {
        Some(ExecInteractiveMode::Never) => false,
        Some(ExecInteractiveMode::Always) if !is_terminal => {
            return Err(PluginError::NoTerminal(program));
        }
        Some(ExecInteractiveMode::Always) => true,
        Some(ExecInteractiveMode::IfAvailable) | None => is_terminal && may_prompt,
    };

    let hint = match exec.install_hint.as_deref() {
        None | Some("") => String::new(),
        Some(hint) => format!("; {hint}"),
    };
    let start = |source| PluginError::Start {
        program: program.clone(),
        source,
        hint: hint.clone(),
    };

    let mut command = command(exec, interactive);
    let mut child = command.spawn().map_err(start)?;

    let mut stdout = Vec::new();
    if let Some(output) = child.stdout.take() {
        let mut output = output.take(OUTPUT_MAX);
        output.read_to_end(&mut stdout).await.map_err(start)?;
    }

    // `wait` fails if another part of this process has already reaped the child. In that case only
    // the output counts.
    if let Ok(status) = child.wait().await
        && !status.success()
    {
        #[cfg(unix)]
        if std::os::unix::process::ExitStatusExt::signal(&status) == Some(SIGINT) {
            tokio::time::sleep(SIGINT_GRACE).await;
        }
        return Err(PluginError::Failed { program, status });
    }

    let version = exec.api_version.as_deref().unwrap_or_default();
    parse_output(&stdout, version).map_err(|why| PluginError::InvalidOutput { program, why })
}

fn command(exec: &ExecConfig, interactive: bool) -> Command {
    let mut info = json!({
        "kind": "ExecCredential",
        "apiVersion": exec.api_version,
        "spec": {"interactive": interactive},
    });
    if let Some(cluster) = &exec.cluster {
        info["spec"]["cluster"] = json!(cluster);
    }

    let mut command = Command::new(exec.command.as_deref().unwrap_or_default());
    command.args(exec.args.iter().flatten());
    for variable in exec.env.iter().flatten() {
        if let (Some(name), Some(value)) = (variable.get("name"), variable.get("value")) {
            command.env(name, value);
        }
    }
    for name in exec.drop_env.iter().flatten() {
        command.env_remove(name);
    }
    command.env("KUBERNETES_EXEC_INFO", info.to_string());

    let input = if interactive {
        Stdio::inherit()
    } else {
        Stdio::null()
    };
    command
        .stdin(input)
        .stdout(Stdio::piped())
        .kill_on_drop(true);
    command
}

/// Parses and validates a plugin's output.
fn parse_output(stdout: &[u8], version: &str) -> Result<PluginCredentials, String> {
    // JSON is valid YAML, and some plugins write YAML. A snippet of the output could contain the token.
    let output: PluginOutput =
        serde_saphyr::from_slice(stdout).map_err(|error| error.without_snippet().to_string())?;
    if output.api_version != version {
        return Err(format!(
            "apiVersion is \"{}\", but the kubeconfig specifies {version}",
            output.api_version
        ));
    }

    let mut credentials = output.status.ok_or("no status field")?;
    for text in [
        &mut credentials.token,
        &mut credentials.client_certificate_data,
        &mut credentials.client_key_data,
    ] {
        *text = text.take().filter(|text| !text.is_empty());
    }

    match (
        &credentials.client_certificate_data,
        &credentials.client_key_data,
    ) {
        (Some(_), None) | (None, Some(_)) => {
            Err("a client certificate and key must be provided together".to_owned())
        }
        (None, None) if credentials.token.is_none() => {
            Err("neither a token nor a certificate was provided".to_owned())
        }
        _ => Ok(credentials),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION: &str = "client.authentication.k8s.io/v1";

    fn output(status: &str) -> String {
        format!(r#"{{"kind": "ExecCredential", "apiVersion": "{VERSION}", "status": {status}}}"#)
    }

    #[test]
    fn plugin_output_is_parsed_like_client_go() {
        let until = r#"{"token": "a", "expirationTimestamp": "2026-12-22T15:00:00Z"}"#;
        let credentials = parse_output(output(until).as_bytes(), VERSION).unwrap();
        assert_eq!(credentials.token.as_deref(), Some("a"));
        assert!(credentials.expiration_timestamp.is_some());
        let yaml = format!("apiVersion: {VERSION}\nstatus:\n  token: b\n");
        assert!(parse_output(yaml.as_bytes(), VERSION).is_ok());
        for (stdout, why) in [
            ("hello".to_owned(), "expected mapping"),
            (output("null"), "no status"),
            (output(r#"{"token": ""}"#), "neither a token"),
            (
                output(r#"{"clientKeyData": "a"}"#),
                "must be provided together",
            ),
            (output(until).replace("/v1", "/v1beta1"), "v1beta1"),
        ] {
            let error = parse_output(stdout.as_bytes(), VERSION).unwrap_err();
            assert!(error.contains(why), "{stdout}: {error}");
        }
    }

    #[test]
    fn error_never_quotes_the_token() {
        for stdout in [
            "s3cret".to_owned(),
            output(r#""s3cret""#),
            output(r#"{"token": "s3cret""#),
            output(r#"{"token": ["s3cret"]}"#),
            output(r#"{"token": "s3cret", "expirationTimestamp": "soon"}"#),
        ] {
            let error = parse_output(stdout.as_bytes(), VERSION).unwrap_err();
            assert!(!error.contains("s3cret"), "{error}");
        }
    }

    #[tokio::test]
    async fn plugin_gets_its_variables_and_the_exec_info() {
        let script = format!(
            r#"echo "apiVersion: {VERSION}"; echo "status: {{token: '$FOO $KUBERNETES_EXEC_INFO'}}""#
        );
        let exec: ExecConfig = serde_json::from_value(json!({
            "apiVersion": VERSION, "command": "sh", "args": ["-c", script], "interactiveMode": "Never",
            "env": [{"name": "FOO", "value": "bar"}],
        }))
        .unwrap();
        let token = run(&exec, true).await.unwrap().token.unwrap();
        let (foo, info) = token.split_once(' ').unwrap();
        let info: serde_json::Value = serde_json::from_str(info).unwrap();
        assert_eq!(foo, "bar");
        assert_eq!(info["spec"]["interactive"], false);
        assert_eq!(info["apiVersion"], VERSION);
    }

    #[tokio::test]
    async fn missing_plugin_error_includes_the_install_hint() {
        let exec: ExecConfig = serde_json::from_value(json!({
            "apiVersion": VERSION, "command": "/none/plugin", "interactiveMode": "Never", "installHint": "get it there",
        }))
        .unwrap();
        let error = run(&exec, true).await.unwrap_err().to_string();
        assert!(
            error.contains("/none/plugin") && error.ends_with("; get it there"),
            "{error}"
        );
    }
}
