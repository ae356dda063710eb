//! Creates locks on demand, with the caller's permissions.

use futures::future::join_all;
use sluice_api::key::quoted;
use sluice_api::lock::LockSpec;

use super::{Retry, Retryable as _, Store, StoreError, probe_lock};
use crate::data::{AcquireError, LimitStatus, OnDemandLock, Wanted, advice};

/// Creates a lock, and succeeds if it already exists.
pub(crate) async fn create_lock(
    store: &dyn Store,
    key: &str,
    spec: &LockSpec,
    retry: Retry,
) -> Result<(), AcquireError> {
    outcome(
        key,
        retry
            .send(store, || store.create_lock(key, None, spec))
            .await,
    )
}

/// Creates an on-demand lock unless it exists.
pub(crate) async fn create_on_demand(
    lock: &OnDemandLock,
    store: &dyn Store,
    retry: Retry,
) -> Result<(), AcquireError> {
    let key = lock.key()?;
    match status(store, &key, retry).await {
        Ok(status) if status.found.is_none() => create_missing(lock, &key, store, retry).await,
        result => outcome(&quoted(&lock.name), result.map(drop)),
    }
}

/// Creates an on-demand lock under `key`, without reading it first.
pub(crate) async fn create_missing(
    lock: &OnDemandLock,
    key: &str,
    store: &dyn Store,
    retry: Retry,
) -> Result<(), AcquireError> {
    // Only a hash needs its name recorded. A lock manager's key can also be a reference, or exceed a name's bounds.
    if lock.hashed_key().as_deref() != Some(key) {
        return create_lock(store, key, &lock.template, retry).await;
    }

    lock.check_references(store, retry).await?;
    let create = || store.create_lock(key, Some(&lock.name), &lock.template);
    outcome(&quoted(&lock.name), retry.send(store, create).await)
}

/// Converts the response to the creation of the lock that messages call `label`.
fn outcome(label: &str, response: Result<(), StoreError>) -> Result<(), AcquireError> {
    let failed = |why: &str| format!("failed to create missing lock {label}: {why}");
    match response {
        Ok(()) | Err(StoreError::Exists(_)) => Ok(()),
        Err(StoreError::Forbidden(denied)) => Err(AcquireError::Forbidden(denied.reworded(failed))),
        Err(StoreError::Invalid(why)) => Err(AcquireError::Invalid(failed(&why))),
        Err(StoreError::NotFound(why)) => Err(AcquireError::Missing {
            request: format!("lock {label}"),
            detail: advice::not_found(&why),
            advice: None,
        }),
        Err(error) => Err(AcquireError::Unavailable(failed(&error.to_string()))),
    }
}

impl OnDemandLock {
    /// Creates the lock unless it exists, for callers that write their own claims.
    #[doc(hidden)]
    pub async fn create(&self, store: &dyn Store) -> Result<(), AcquireError> {
        create_on_demand(self, store, Retry::DEFAULT).await
    }

    /// Fails if the name also refers to an existing lock, as in `namespace/key` or a list. The
    /// caller probably meant that lock, whose holders the new one would not exclude.
    async fn check_references(&self, store: &dyn Store, retry: Retry) -> Result<(), AcquireError> {
        let name = quoted(&self.name);
        let references = self.references();
        let found = join_all(
            references
                .iter()
                .map(|reference| exists(store, reference, retry)),
        )
        .await;

        for (reference, found) in references.iter().zip(found) {
            match found {
                Ok(false) => {}
                Ok(true) => {
                    return Err(AcquireError::Invalid(format!(
                        "cannot create lock {name} on demand: it would not exclude the holders of the existing lock \
                         {reference}; request that lock without creating it, or use another name"
                    )));
                }
                Err(error) => return outcome(&name, Err(error)),
            }
        }
        Ok(())
    }
}

/// Returns whether a lock exists. One that the caller can neither read nor acquire does not count.
async fn exists(store: &dyn Store, key: &str, retry: Retry) -> Result<bool, StoreError> {
    match status(store, key, retry).await? {
        LimitStatus { found: Some(_), .. } => Ok(true),
        LimitStatus { missing: true, .. } => Ok(false),
        _ => probe_lock::is_available(store, key, retry).await,
    }
}

async fn status(store: &dyn Store, key: &str, retry: Retry) -> Result<LimitStatus, StoreError> {
    let wanted = Wanted {
        lock: true,
        key: key.to_owned(),
    };
    match retry.send(store, || store.read_limit(&wanted)).await {
        Ok((status, _)) => Ok(status),
        Err(error) if error.is_transient() => Err(error),
        // Creating or acquiring a lock needs no permission to read it.
        Err(_) => Ok(LimitStatus::of(&wanted)),
    }
}
