//! Releases a claim by setting `spec.release`, as its holder would. This is not a revocation.

use std::time::Instant;

use kube::api::{Api, DynamicObject};
use serde_json::json;

use crate::cli::args::{ObjectName, Server};
use crate::cli::commands::acquire::release_notice;
use crate::cli::error::{CliError, failed};
use crate::cli::objects::patch_json;
use crate::cli::output;
use crate::cli::poll;
use crate::cli::query::{claims, request};
use crate::ledger::HolderKind;

/// Releases the named claim and waits for the controller to free its slots.
pub(super) async fn release(
    server: &Server,
    name: &ObjectName,
    deadline: Instant,
) -> Result<(), CliError> {
    let label = format!("claim {}/{}", server.namespace, &**name);
    let api = request::api(&server.client, HolderKind::Claim, Some(&server.namespace));
    let Some(object) = find(&api, name, &label).await? else {
        return Err(CliError::Missing(format!(
            "{label} does not exist, and may already have been released; use `kubectl get slotclaims -n {}` to list claims",
            server.namespace
        )));
    };
    let read = claims::read(object.clone(), None);
    if request::is_terminal(&read.phase) {
        return output::print_line(&format!("{label} has already finished ({})", read.phase));
    }
    let session = object.data["spec"]["session"].as_str().unwrap_or_default();
    let operations = json!([
        {"op": "test", "path": "/metadata/uid", "value": object.metadata.uid},
        {"op": "test", "path": "/spec/session", "value": session},
        {"op": "add", "path": "/spec/release", "value": true},
    ]);
    let released = patch_json(&api, name, operations).await;
    released.map_err(|source| failed(format!("failed to release {label}"), source))?;
    release_notice::send(object.metadata.uid.as_deref().unwrap_or_default());
    let free = poll::poll_until(deadline, async || {
        let now = find(&api, name, &label).await?;
        let same = now.filter(|it| it.metadata.uid == object.metadata.uid);
        let is_free = same.is_none_or(|it| request::is_terminal(&claims::read(it, None).phase));
        Ok::<_, CliError>(is_free.then_some(()))
    });
    match free.await? {
        Some(()) => output::print_line(&format!("{label} is released, and its slots are free")),
        None => Err(CliError::Unfinished(format!(
            "{label} is released, but no controller has freed its slots yet; use `sluice check` to verify that one is running"
        ))),
    }
}

async fn find(
    api: &Api<DynamicObject>,
    name: &str,
    label: &str,
) -> Result<Option<DynamicObject>, CliError> {
    let found = api.get_opt(name).await;
    found.map_err(|source| failed(format!("failed to read {label}"), source))
}
