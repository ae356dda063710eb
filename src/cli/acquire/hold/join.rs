//! Joins the hold that another command with the same `--id` has created.
//!
//! That command may still be waiting, so its claim is only observed: never taken over or released.

use std::time::{Duration, Instant};

use futures::StreamExt as _;

use super::claims::{Claims, failed};
use crate::api::ClaimPhase;
use crate::api::claim::SlotClaimSpec;
use crate::cli::acquire::acquisition::acquire_error::to_cli_error;
use crate::cli::acquire::acquisition::backend::{Backend, Detail};
use crate::cli::acquire::acquisition::request_args::{ValidatedRequest, limit_key};
use crate::cli::command_line::CommandLine;
use crate::cli::error::{CliError, with_exit_code};
use crate::cli::exit;
use crate::client::convert::claim_mentions;
use crate::client::store::{ClaimVersion, DECISION_TIMEOUT, Retry, StoreError, Watched};
use crate::client::{AcquireError, Store as _, TryAcquireError};
use crate::controller::translate::amount;
use crate::ledger::is_missing;

/// The longest time between two reads of the claim, in case the watch misses a change. A grant must be
/// confirmed within 15 s.
const POLL_INTERVAL: Duration = Duration::from_secs(4);

/// Returns the hold that the request's `--id` names, unless it has ended. Fails if that is another request's claim.
pub(super) async fn find(
    claims: &Claims,
    request: &ValidatedRequest,
) -> Result<Option<ClaimVersion>, CliError> {
    let Some(name) = request.id.as_deref() else {
        return Ok(None);
    };
    let found = Retry::within(request.remaining())
        .send(&claims.store, || claims.store.get(name))
        .await
        .map_err(|error| failed(&format!("failed to read claim/{name}"), error))?;
    let Some(claim) = found.filter(|claim| !claim.is_ending()) else {
        return Ok(None);
    };

    let user = claims.user().await?;
    let difference = if claim.spec.user != user {
        format!("belongs to {:?}, and you are {user:?}", claim.spec.user)
    } else if !claim.spec.is_hold() {
        "is not a hold".to_owned()
    } else if !has_same_entries(&claim.spec, request, claims.namespace()) {
        "requests other slots or locks".to_owned()
    } else {
        return Ok(Some(claim));
    };

    let why = CommandLine::sluice("why")
        .arg(format_args!("claim/{name}"))
        .namespace(claims.namespace());
    Err(with_exit_code(
        exit::REFUSED,
        format!(
            "claim/{name} already exists and {difference}; use another --id, or inspect it with `{why}`"
        ),
    ))
}

fn has_same_entries(spec: &SlotClaimSpec, request: &ValidatedRequest, namespace: &str) -> bool {
    let Ok(existing) = claim_mentions(spec, &namespace.into()) else {
        return false;
    };
    let exists = |mention| {
        let limit = limit_key(mention, namespace);
        existing
            .iter()
            .any(|entry| entry.limit == limit && entry.amount == amount(mention.amount))
    };
    existing.len() == request.mentions.len() && request.mentions.iter().all(exists)
}

/// Waits until the claim is granted or has ended. Fails if the controller denies it, or at the request's timeout.
pub(super) async fn wait(
    backend: &Backend,
    claims: &Claims,
    request: &ValidatedRequest,
    mut claim: ClaimVersion,
) -> Result<(), CliError> {
    let started = Instant::now();
    let mut changes = claims.store.watch(&claim.spec.session);
    let mut last_error = None;
    while claim.status.phase == ClaimPhase::Pending && !claim.is_ending() {
        let left = time_to_wait(request, &claim).saturating_sub(started.elapsed());
        if left.is_zero() {
            return Err(timed_out(backend, claims, request, started.elapsed(), last_error).await);
        }
        if is_missing(&claim.status.reason) {
            create_locks(claims, request).await?;
        }

        // The creator deletes a denied claim, so a read could miss the denial.
        let change = tokio::time::timeout(left.min(POLL_INTERVAL), changes.next()).await;
        if let Ok(Some(Watched::Version(current))) = change
            && current.uid == claim.uid
            && current.version > claim.version
        {
            (claim, last_error) = (*current, None);
            continue;
        }

        let read = Retry::IMMEDIATE.send(&claims.store, || claims.store.get(&claim.name));
        match read.await {
            Ok(Some(current)) if current.uid == claim.uid => (claim, last_error) = (current, None),
            Ok(_) => return Ok(()),
            Err(error) => last_error = Some(error),
        }
    }

    if claim.status.phase == ClaimPhase::Denied {
        let denied = AcquireError::denied(&request.to_string(), &claim.status);
        return Err(to_cli_error(&claims.server, request, denied.into()).await);
    }
    Ok(())
}

/// Returns how long the command waits for the claim. Only the controller knows that slots are in use, so it gets
/// time to report that.
fn time_to_wait(request: &ValidatedRequest, claim: &ClaimVersion) -> Duration {
    let timeout = request.remaining().unwrap_or(Duration::MAX);
    if claim.status.reason.is_empty() {
        timeout.max(DECISION_TIMEOUT)
    } else {
        timeout
    }
}

/// Creates the on-demand locks that were deleted during the wait.
async fn create_locks(claims: &Claims, request: &ValidatedRequest) -> Result<(), CliError> {
    for mention in &request.mentions {
        if let Some(lock) = request.on_demand_lock(mention)
            && let Err(error) = lock.create(&claims.store).await
        {
            return Err(to_cli_error(&claims.server, request, error.into()).await);
        }
    }
    Ok(())
}

async fn timed_out(
    backend: &Backend,
    claims: &Claims,
    request: &ValidatedRequest,
    waited: Duration,
    last_error: Option<StoreError>,
) -> CliError {
    if let Some(error) = last_error {
        return failed(&format!("failed to hold {request}"), error);
    }

    let detail = backend.obstacles(request, waited, Detail::Full).await;
    let error = match request.timeout {
        Some(Duration::ZERO) => TryAcquireError::full(request.to_string(), detail),
        _ => AcquireError::timeout(request.to_string(), waited, detail).into(),
    };
    to_cli_error(&claims.server, request, error).await
}
