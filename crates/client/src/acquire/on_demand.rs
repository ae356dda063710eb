//! Acquires locks that are created on demand.
//!
//! A lock is created if a read or a denied claim finds it missing, so an existing lock needs no extra
//! permission. A client reads each lock only before its first claim.

use std::sync::Arc;
use std::time::Duration;

use sluice_api::claim::ClaimIfMissing;
use tokio_util::sync::CancellationToken;

use super::acquire_existing;
use crate::claim::Slots;
use crate::data::{AcquireError, OnDemandLock};
use crate::engine::Engine;
use crate::request::Request;
use crate::store::Retry;

/// How often a denied claim makes one acquisition create its locks. The controller can delete an idle
/// lock between the check that it exists and the claim.
const DENIALS_MAX: usize = 2;

/// Acquires, and creates the request's on-demand locks if they are missing.
pub(super) async fn acquire_creating_locks(mut request: Request) -> Result<Slots, AcquireError> {
    if request.draft.if_missing != ClaimIfMissing::Deny {
        return Err(AcquireError::Invalid(
            "a request that creates locks cannot also ignore or wait for missing ones; remove one of the two options"
                .to_owned(),
        ));
    }

    let locks = std::mem::take(&mut request.on_demand);
    for lock in &locks {
        request.draft.locks.push((lock.key()?, lock.mode));
    }
    request.draft.on_demand.clone_from(&locks);

    create_and_retry(request, &locks).await
}

async fn create_and_retry(request: Request, locks: &[OnDemandLock]) -> Result<Slots, AcquireError> {
    let engine = Arc::clone(request.client.engine());
    let started = engine.now();
    let elapsed = || engine.now().at_most_since(started);

    let retry = || {
        Retry::within(
            request
                .draft
                .timeout
                .map(|timeout| timeout.saturating_sub(elapsed())),
        )
    };

    let mut spent = Duration::ZERO;
    let new = new_locks(&engine, &request, locks);
    if !new.is_empty() {
        engine.create_new_locks(new, retry()).await?;
        spent = elapsed();
    }

    let mut denials = 0;
    loop {
        let mut remaining = request.clone();
        if !spent.is_zero() {
            remaining.draft.deduct(spent);
        }
        remaining.draft.follows_denial = denials > 0;
        let result = acquire_existing(remaining).await;

        let is_missing = matches!(result, Err(AcquireError::Missing { .. }));
        if !is_missing || denials == DENIALS_MAX {
            return result.map_err(|error| error.after_waiting(spent));
        }
        denials += 1;
        engine.create_denied_locks(locks.to_vec(), retry()).await?;
        spent = elapsed();
    }
}

/// Returns the locks to read before the claim, with their keys: none if the request would not be submitted.
fn new_locks(
    engine: &Engine,
    request: &Request,
    locks: &[OnDemandLock],
) -> Vec<(String, OnDemandLock)> {
    let new: Vec<_> = locks
        .iter()
        .filter_map(|lock| Some((lock.key().ok()?, lock)))
        .filter(|(key, _)| engine.needs_lock_check(key))
        .map(|(key, lock)| (key, lock.clone()))
        .collect();

    let is_cancelled = request
        .cancel
        .as_ref()
        .is_some_and(CancellationToken::is_cancelled);
    if new.is_empty() || is_cancelled || request.draft.clone().plan().is_err() {
        return Vec::new();
    }
    new
}
