//! Deletes the admission objects that add the gate to new pods, and those that require it.

use std::collections::BTreeSet;

use kube::api::{Api, DeleteParams, DynamicObject, ListParams};
use kube::core::{ApiResource, GroupVersionKind};
use kube::{Client, ResourceExt as _};

use super::POLICY_LAG;
use crate::apiserver;
use crate::cli::args::ObjectName;
use crate::cli::error::{CliError, failed};
use crate::cli::output;
use crate::cli::query::read::controller_health::{Release, has_chart_label};

/// The kind of object that can require the gate.
const VALIDATING: &str = "ValidatingAdmissionPolicyBinding";
/// The version and kind of each resource that can add the gate to pods.
const MUTATING_KINDS: [(&str, &str); 3] = [
    ("v1", "MutatingAdmissionPolicyBinding"),
    ("v1beta1", "MutatingAdmissionPolicyBinding"),
    ("v1", "MutatingWebhookConfiguration"),
];

/// Deletes all policy bindings and webhook configurations with these names, and reports each name
/// that matches none.
///
/// Validating bindings go first. If the gate were still required but no longer added, new pods would be denied.
pub(super) async fn remove(client: &Client, names: &[ObjectName]) -> Result<(), CliError> {
    let names: Vec<&str> = names.iter().map(|name| &**name).collect();
    let mut missing: BTreeSet<&str> = names.iter().copied().collect();

    let mut gate_was_required = false;
    for &name in &names {
        if delete(client, "v1", VALIDATING, name).await? {
            gate_was_required = true;
            missing.remove(name);
            output::print_line(&format!("{VALIDATING} {name} deleted"))?;
        }
    }
    if gate_was_required {
        tokio::time::sleep(POLICY_LAG).await;
    }

    for &name in &names {
        for (version, kind) in MUTATING_KINDS {
            if delete(client, version, kind, name).await? {
                missing.remove(name);
                output::print_line(&format!(
                    "{kind} {name} deleted; new pods are no longer gated"
                ))?;
            }
        }
    }

    for name in missing {
        output::print_stderr(format!(
            "admission binding {name} does not exist, so it was not deleted. If its name has \
             another release's prefix, new pods are still gated"
        ));
    }
    Ok(())
}

/// Lists the objects of every release that add or require the gate, in the API versions that this
/// cluster serves.
pub(crate) async fn find(
    client: &Client,
    releases: &[Release],
) -> Result<Vec<DynamicObject>, CliError> {
    let mut found = Vec::new();
    for (version, kind) in MUTATING_KINDS.into_iter().chain([("v1", VALIDATING)]) {
        let suffix = if kind == VALIDATING {
            "-request"
        } else {
            "-gate"
        };
        let api = api(client, version, kind);
        match api.list(&ListParams::default()).await {
            Ok(list) => found.extend(
                list.into_iter()
                    .filter(|binding| is_ours(binding, suffix, releases)),
            ),
            Err(error) if apiserver::is_unserved(client, api.resource_url(), &error).await => {}
            Err(source) => return Err(failed(format!("failed to list {kind}s"), source)),
        }
    }
    Ok(found)
}

/// Returns whether both a mutating policy binding and a configuration with webhooks have this name.
/// An object that cannot be read counts as missing.
pub(crate) async fn has_policy_and_webhook(client: &Client, name: &str) -> bool {
    let reads = MUTATING_KINDS
        .map(|(version, kind)| async move { api(client, version, kind).get(name).await.ok() });
    let found = futures::future::join_all(reads).await;
    let has = |field: &str| {
        found
            .iter()
            .flatten()
            .any(|object| !object.data[field].is_null())
    };
    has("spec") && has("webhooks")
}

/// Returns `true` if an object has this suffix, and either the chart's label or a release's name.
fn is_ours(object: &DynamicObject, suffix: &str, releases: &[Release]) -> bool {
    let name = object.name_any();
    let Some(prefix) = name.strip_suffix(suffix) else {
        return false;
    };
    let mut names = releases.iter().map(|release| release.deployment.name_any());
    has_chart_label(object) || names.any(|name| prefix == name || prefix == format!("{name}-job"))
}

fn api(client: &Client, version: &str, kind: &str) -> Api<DynamicObject> {
    let resource = GroupVersionKind::gvk("admissionregistration.k8s.io", version, kind);
    Api::all_with(client.clone(), &ApiResource::from_gvk(&resource))
}

/// Deletes an object. Returns `true` if it existed.
async fn delete(client: &Client, version: &str, kind: &str, name: &str) -> Result<bool, CliError> {
    let api = api(client, version, kind);
    let deleted = api.delete(name, &DeleteParams::default()).await;
    match apiserver::optional(&api, name, deleted).await {
        Ok(deleted) => Ok(deleted.is_some()),
        Err(error) if apiserver::is_unserved(client, api.resource_url(), &error).await => Ok(false),
        Err(source) => Err(failed(format!("failed to delete {kind} {name}"), source)),
    }
}
