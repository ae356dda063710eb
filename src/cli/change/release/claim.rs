//! Releases a claim by setting `spec.release`, as its holder would. This is not a revocation.

use std::time::Instant;

use kube::api::{Api, DynamicObject};
use serde_json::json;

use crate::apiserver;
use crate::cli::acquire::script::release_notice;
use crate::cli::args::{ObjectName, Server};
use crate::cli::command_line::{CommandLine, changes};
use crate::cli::error::{CliError, failed};
use crate::cli::objects::patch_json;
use crate::cli::output::{self, format};
use crate::cli::poll;
use crate::cli::query::model::leases;
use crate::cli::query::model::request::{self, RequestInfo};
use crate::cli::query::read::{claims, limits, requests};
use crate::client::store::Retryable as _;
use crate::ledger::{ClaimView, HolderKind, manual};

/// Releases the named claim and waits for the controller to free its slots.
pub(super) async fn release(
    server: &Server,
    name: &ObjectName,
    ignores_not_found: bool,
    deadline: Instant,
) -> Result<(), CliError> {
    let label = format!("claim {}/{}", server.namespace, &**name);
    let api = requests::api(&server.client, HolderKind::Claim, Some(&server.namespace));
    let find = async || poll::retry(deadline, async || find(&api, name, &label).await).await;
    let stop_keeper = async || release_notice::send(&server.namespace, name).await;

    let found = match find().await {
        Err(error) if error.is_transient() => {
            return Err(still_held(&error, stop_keeper().await, None));
        }
        found => found?,
    };
    let Some(object) = found else {
        // The claim of a disconnected keeper expires, and is deleted later.
        let had_keeper = stop_keeper().await;
        return report_missing(server, name, &label, ignores_not_found || had_keeper).await;
    };

    let claim = claims::read(object.clone());
    let session = object.data["spec"]["session"].as_str().unwrap_or_default();
    let operations = json!([
        {"op": "test", "path": "/metadata/uid", "value": object.metadata.uid},
        {"op": "test", "path": "/spec/session", "value": session},
        {"op": "add", "path": "/spec/release", "value": true},
    ]);

    if request::is_terminal(&claim.phase) {
        let has_expired = claim.view.claim.as_ref().is_some_and(|claim| claim.expired);
        if !stop_keeper().await && has_expired {
            // Keeps a keeper on another host from queueing again. Only the claim's owner has permission.
            let _ = patch_json(&api, name, operations).await;
        }
        return output::print_line(&format!("{label} has already finished ({})", claim.phase));
    }

    let released = poll::retry(deadline, async || {
        // This also succeeds if the controller has deleted the claim after an earlier attempt.
        patch_json(&api, name, operations.clone())
            .await
            .map_err(|source| failed(format!("failed to release {label}"), source))
    });
    match released.await {
        Ok(()) => {}
        Err(error) if error.is_forbidden() => return Err(denied(error, &claim, &label)),
        Err(error) if error.is_transient() => {
            let is_stopped = stop_keeper().await;
            return Err(still_held(&error, is_stopped, claim.view.claim.as_ref()));
        }
        Err(error) => return Err(error),
    }
    stop_keeper().await;

    let free = poll::poll_until(deadline, async || {
        let same = find()
            .await?
            .filter(|current| current.metadata.uid == object.metadata.uid);
        let is_free = same.is_none_or(|current| request::is_terminal(&claims::read(current).phase));
        Ok::<_, CliError>(is_free.then_some(()))
    });
    report_released(&label, free.await)
}

/// Reports a claim that does not exist. Succeeds only if that is expected and no lease remains.
async fn report_missing(
    server: &Server,
    name: &str,
    label: &str,
    is_expected: bool,
) -> Result<(), CliError> {
    match deleted_while_held(server, name, label).await {
        Some(error) => Err(error),
        None if is_expected => output::print_line(&format!("{label} does not exist")),
        None => Err(CliError::Missing(format!(
            "{label} does not exist, and may already have been released; use `{}` to list \
             claims, or add --ignore-not-found",
            CommandLine::kubectl("get slotclaims").namespace(&server.namespace)
        ))),
    }
}

/// Reports a released claim. Fails unless a controller is known to have freed its slots.
fn report_released(label: &str, freed: Result<Option<()>, CliError>) -> Result<(), CliError> {
    let freed = freed.map_err(|error| {
        CliError::Unfinished(format!(
            "{label} is released, but its slots may not be free yet: {error}"
        ))
    })?;
    if freed.is_some() {
        return output::print_line(&format!("{label} is released, and its slots are free"));
    }
    Err(CliError::Unfinished(format!(
        "{label} is released, but no controller has freed its slots yet; use `sluice check` \
         to verify that one is running"
    )))
}

/// Adds to the error of a release that did not reach the server how long the slots stay held.
fn still_held(error: &CliError, is_stopped: bool, claim: Option<&ClaimView>) -> CliError {
    let until = match claim.map_or((None, None), |claim| (claim.until, claim.terms)) {
        (Some(end), _) => format!("until {}", format::display_time(end)),
        (None, Some(terms)) if is_stopped => {
            format!("for up to {} s more", terms.linger().0 / 1000)
        }
        (None, None) if is_stopped => "until the lease expires; renewals have stopped".to_owned(),
        (None, _) => "until the hold ends or the claim is no longer renewed".to_owned(),
    };
    CliError::Unfinished(format!(
        "{error}; the slots are still held {until}. Run the command again once the API server responds"
    ))
}

/// Adds to a denial that an administrator can free the slots of another user's claim. The command
/// would need other credentials.
fn denied(error: CliError, claim: &RequestInfo, label: &str) -> CliError {
    if claim.view.granted.is_none() {
        return error;
    }
    CliError::Unfinished(format!(
        "{error}\nA user with the sluice-admin role can force the release of {label}, which may \
         not stop its work; see {}",
        manual("runbook.md#a-lock-is-stuck")
    ))
}

/// Returns an error if a claim that does not exist was deleted without a release, so that its
/// leases remain.
async fn deleted_while_held(server: &Server, name: &str, label: &str) -> Option<CliError> {
    let all = limits::list_visible(server).await;
    let held = all
        .iter()
        .flat_map(|limit| leases::entries(limit).map(move |(lease, _)| (limit, lease)))
        .filter(|(_, lease)| {
            lease.kind == HolderKind::Claim
                && lease.name.as_str() == name
                && lease.namespace.as_str() == server.namespace
        })
        .map(|(limit, lease)| {
            let expiry = lease
                .describe_expiry()
                .map_or_else(String::new, |expiry| format!(" (its lease {expiry})"));
            format!(
                "still holds {}{expiry}: make sure that its work has stopped, or that will overlap \
             with the next holder, then run `{}`",
                limit.key,
                changes::force_release(&limit.key, lease, "claim was deleted")
            )
        });
    let held: Vec<String> = held.collect();
    (!held.is_empty()).then(|| {
        let held = held.join("; it also ");
        CliError::Missing(format!("{label} was deleted without a release, and {held}"))
    })
}

async fn find(
    api: &Api<DynamicObject>,
    name: &str,
    label: &str,
) -> Result<Option<DynamicObject>, CliError> {
    apiserver::get_opt(api, name)
        .await
        .map_err(|source| failed(format!("failed to read {label}"), source))
}
