//! Acquires locks that are created on demand.
//!
//! A lock is created if a read or a denied claim finds it missing, so an existing lock needs no extra
//! permission. A client reads each lock only before its first claim.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use sluice_api::claim::ClaimIfMissing;
use sluice_api::key::quoted;
use sluice_api::request::MAX_ENTRIES;
use tokio_util::sync::CancellationToken;

use super::acquire_existing;
use crate::claim::Slots;
use crate::data::{AcquireError, OnDemandLock};
use crate::engine::Engine;
use crate::request::Request;
use crate::store::{Retry, Store, create_on_demand};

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

    create_and_retry(request, &locks)
        .await
        .map_err(|error| with_names(error, &locks))
}

async fn create_and_retry(request: Request, locks: &[OnDemandLock]) -> Result<Slots, AcquireError> {
    let engine = Arc::clone(request.client.engine());
    let started = engine.now();
    let elapsed = || engine.now().at_most_since(started);

    let mut is_missing = find_any_missing(&engine, &request, locks).await;
    let mut denials = 0;
    loop {
        let mut remaining = request.clone();
        let mut spent = Duration::ZERO;
        if is_missing {
            let timeout = request.draft.timeout;
            let retry = Retry::within(timeout.map(|timeout| timeout.saturating_sub(elapsed())));
            create_unless_abandoned(&engine, locks, retry).await?;
            spent = elapsed();
            remaining.draft.deduct(spent);
        }

        remaining.draft.follows_denial = denials > 0;
        let result = acquire_existing(remaining).await;

        is_missing = matches!(result, Err(AcquireError::Missing { .. }));
        if !is_missing || denials == DENIALS_MAX {
            return result.map_err(|error| error.after_waiting(spent));
        }
        denials += 1;
    }
}

/// Returns whether a read finds one of the locks missing, and the request would be submitted.
async fn find_any_missing(engine: &Arc<Engine>, request: &Request, locks: &[OnDemandLock]) -> bool {
    let keys: Vec<String> = locks.iter().flat_map(OnDemandLock::key).collect();
    if keys.len() > MAX_ENTRIES {
        return false;
    }
    let found = join_all(keys.iter().map(|key| engine.find_lock_missing(key))).await;

    let is_cancelled = request
        .cancel
        .as_ref()
        .is_some_and(CancellationToken::is_cancelled);
    found.contains(&true) && !is_cancelled && request.draft.clone().plan().is_ok()
}

/// Creates the locks, which can wait long for a permit. Stops if the future is dropped or the
/// client is closed.
async fn create_unless_abandoned(
    engine: &Engine,
    locks: &[OnDemandLock],
    retry: Retry,
) -> Result<(), AcquireError> {
    let mut closing = engine.closing();
    let abandoned = CancellationToken::new();
    let _on_drop = abandoned.clone().drop_guard();

    let locks = locks.to_vec();
    let created = engine.call_store(|store| async move {
        tokio::select! {
            biased;
            () = abandoned.cancelled() => Ok(()),
            _ = closing.wait_for(|is_closing| *is_closing) => Err(AcquireError::Closed),
            created = create(store, locks, retry) => created,
        }
    });
    created.await.unwrap_or(Err(AcquireError::Closed))
}

async fn create(
    store: Arc<dyn Store>,
    locks: Vec<OnDemandLock>,
    retry: Retry,
) -> Result<(), AcquireError> {
    for lock in locks {
        create_on_demand(&lock, store.as_ref(), retry).await?;
    }
    Ok(())
}

/// Replaces the hashes in a timeout's message with the names that the caller used.
///
/// This edits finished text, because `detail` can be the controller's message from the claim's status.
fn with_names(mut error: AcquireError, locks: &[OnDemandLock]) -> AcquireError {
    if let AcquireError::Timeout {
        request, detail, ..
    } = &mut error
    {
        for lock in locks {
            if let Some(key) = lock.key().ok().filter(|key| *key != lock.name) {
                *request = request.replace(&key, &quoted(&lock.name));
                *detail = detail.replace(&key, &quoted(&lock.name));
            }
        }
    }
    error
}
