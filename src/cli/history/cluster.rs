//! Reads the logs of all controller pods through the API server.
//!
//! Only one namespace is searched. Any tenant can create a pod that looks like a controller in its
//! own namespace, and print history lines there.

use futures::{AsyncBufReadExt as _, AsyncReadExt as _};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ListParams, LogParams};
use kube::{Api, Client, ResourceExt as _};

use super::reader::{ENTRY_BYTES_MAX, InputError, Reader};
use crate::cli::api_error::{self, is_forbidden};
use crate::cli::error::{CliError, failed};
use crate::cli::objects::namespaced_name;

/// The label selector for the controller pods. Their other labels depend on the chart's values.
const LABELS: &str = "app.kubernetes.io/component=controller";
/// The name of the controller's container, and its first argument.
const CONTAINER: &str = "controller";
/// The namespace of the controller if the chart is installed as documented.
const DEFAULT_NAMESPACE: &str = "sluice-system";
/// The alternative to reading logs through the API server.
const ALTERNATIVE: &str = "pass exported logs as files or on standard input";

/// A log that the kubelet retains for a container.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ContainerLog {
    /// The log from before the last restart.
    Previous,
    Current,
}

/// The reason why a log is missing or incomplete.
#[derive(Debug, thiserror::Error)]
enum LogError {
    #[error("{}", api_error::describe(.0))]
    Request(#[from] kube::Error),
    #[error(transparent)]
    Input(#[from] InputError),
}

/// Feeds `reader` the current and the previous log of every controller. Returns a note for each
/// log that could not be read, and fails if none could.
pub(super) async fn read(
    client: &Client,
    namespace: Option<&str>,
    reader: &mut Reader,
) -> Result<Vec<String>, CliError> {
    let namespace = namespace.unwrap_or(DEFAULT_NAMESPACE);
    let pods: Api<Pod> = Api::namespaced(client.clone(), namespace);

    let mut notes = Vec::new();
    let mut read_any = false;
    for pod in controllers(&pods, namespace).await? {
        for &log in available_logs(&pod) {
            let result = read_log(&pods, &pod.name_any(), log, reader).await;
            let Err(error) = result else {
                read_any = true;
                continue;
            };

            if matches!(&error, LogError::Request(source) if is_forbidden(source)) {
                return Err(denied(namespace));
            }
            let which = match log {
                ContainerLog::Previous => "previous log",
                ContainerLog::Current => "log",
            };
            let note = format!(
                "failed to read the {which} of pod {}: {error}",
                namespaced_name(&pod)
            );
            if matches!(error, LogError::Input(InputError::TooMany)) {
                return Err(CliError::Unfinished(note));
            }
            notes.push(note);
        }
    }

    if read_any {
        Ok(notes)
    } else {
        Err(CliError::Unfinished(format!(
            "{}; {ALTERNATIVE}",
            notes.join("\n")
        )))
    }
}

/// Returns the logs of a controller pod, oldest first.
fn available_logs(pod: &Pod) -> &'static [ContainerLog] {
    let statuses = pod
        .status
        .iter()
        .flat_map(|status| status.container_statuses.iter().flatten());
    let has_restarted = statuses
        .filter(|container| container.name == CONTAINER)
        .any(|container| container.restart_count > 0);

    if has_restarted {
        &[ContainerLog::Previous, ContainerLog::Current]
    } else {
        &[ContainerLog::Current]
    }
}

/// Lists the controller pods, and fails if there is none.
async fn controllers(pods: &Api<Pod>, namespace: &str) -> Result<Vec<Pod>, CliError> {
    let mut found = match pods.list(&ListParams::default().labels(LABELS)).await {
        Ok(found) => found.items,
        Err(error) if is_forbidden(&error) => return Err(denied(namespace)),
        Err(error) => {
            return Err(failed(
                format!("failed to list pods in namespace {namespace}"),
                error,
            ));
        }
    };

    found.retain(|pod| {
        pod.spec
            .iter()
            .flat_map(|spec| &spec.containers)
            .filter_map(|container| container.args.as_ref()?.first())
            .any(|subcommand| subcommand == CONTAINER)
    });

    if found.is_empty() {
        Err(CliError::Missing(format!(
            "no controller pod found in namespace {namespace}; check --context and \
             --controller-namespace, or {ALTERNATIVE}"
        )))
    } else {
        Ok(found)
    }
}

fn denied(namespace: &str) -> CliError {
    CliError::Missing(format!(
        "permission denied: cannot read the controller's logs in namespace {namespace}; ask a \
         cluster administrator for `list` on pods and `get` on pods/log there, select another \
         namespace with --controller-namespace, or {ALTERNATIVE}"
    ))
}

async fn read_log(
    pods: &Api<Pod>,
    name: &str,
    log: ContainerLog,
    reader: &mut Reader,
) -> Result<(), LogError> {
    let params = LogParams {
        container: Some(CONTAINER.to_owned()),
        previous: log == ContainerLog::Previous,
        ..LogParams::default()
    };
    let mut stream = std::pin::pin!(pods.log_stream(name, &params).await?);

    let mut line = Vec::new();
    let mut is_continuation = false;
    loop {
        line.clear();
        let mut part = stream.as_mut().take(ENTRY_BYTES_MAX as u64 + 1);
        if part
            .read_until(b'\n', &mut line)
            .await
            .map_err(InputError::Io)?
            == 0
        {
            return Ok(());
        }
        if !is_continuation {
            reader.on_line(&line)?;
        }
        is_continuation = !line.ends_with(b"\n");
    }
}
