//! Acquires locks that are created on demand.
//!
//! The claim comes first, so an existing lock costs no extra request and no extra permission.

use std::sync::Arc;

use sluice_api::claim::ClaimIfMissing;
use sluice_api::key::quoted;
use tokio_util::sync::CancellationToken;

use super::acquire_existing;
use crate::claim::Slots;
use crate::data::{AcquireError, OnDemandLock};
use crate::engine::Engine;
use crate::request::Request;
use crate::store::{Retry, Store, create_on_demand};

/// How often the locks are created for one acquisition. The controller can delete an idle lock
/// between the check that it exists and the claim.
const CREATIONS_MAX: usize = 2;

/// Acquires, and creates the request's on-demand locks if the claim is denied as missing.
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
    let mut result = acquire_existing(request.clone()).await;
    for _ in 0..CREATIONS_MAX {
        if !matches!(result, Err(AcquireError::Missing { .. })) {
            break;
        }

        let spent = engine.now().at_most_since(started);
        let retry = Retry::within(
            request
                .draft
                .timeout
                .map(|timeout| timeout.saturating_sub(spent)),
        );
        create_unless_abandoned(&engine, locks, retry).await?;

        let spent = engine.now().at_most_since(started);
        let mut remaining = request.clone();
        remaining.draft.deduct(spent);
        result = acquire_existing(remaining)
            .await
            .map_err(|error| error.after_waiting(spent));
    }
    result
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
