//! Creates locks on demand, with the caller's permissions.

use sluice_api::key::QualifiedKey;
use sluice_api::lock::LockSpec;

use super::{Store, StoreError};
use crate::data::{AcquireError, OnDemandLock, Wanted, advice};

/// Creates a lock, and succeeds if it already exists.
pub(crate) async fn create_lock(
    store: &dyn Store,
    key: &str,
    spec: &LockSpec,
) -> Result<(), AcquireError> {
    let failed = |why: &str| format!("failed to create missing lock {key}: {why}");
    match store.create_lock(key, spec).await {
        Ok(()) | Err(StoreError::Exists(_)) => Ok(()),
        Err(StoreError::Forbidden(why)) => Err(AcquireError::Forbidden(failed(&why))),
        Err(StoreError::Invalid(why)) => Err(AcquireError::Invalid(failed(&why))),
        Err(StoreError::NotFound(why)) => Err(AcquireError::Missing {
            request: format!("lock {key}"),
            detail: advice::not_found(&why),
        }),
        Err(error) => Err(AcquireError::Unavailable(failed(&error.to_string()))),
    }
}

impl OnDemandLock {
    /// Creates the lock unless it exists, for callers that write their own claims.
    #[doc(hidden)]
    pub async fn create(&self, store: &dyn Store) -> Result<(), AcquireError> {
        let (name, key) = (&self.name, self.key()?);
        if exists(store, &key).await {
            return Ok(());
        }
        // The caller may have meant `namespace/key`, whose holders this lock would not exclude.
        let is_qualified = QualifiedKey::parse(name).is_ok_and(|it| it.namespace.is_some());
        if is_qualified && exists(store, name).await {
            return Err(AcquireError::Invalid(format!(
                "cannot create lock {name} on demand: it would not exclude the holders of the existing lock with \
                 that namespace and name; request that lock without creating it, or use another name"
            )));
        }
        create_lock(store, &key, &self.template).await
    }
}

/// Returns whether a lock exists and is readable.
async fn exists(store: &dyn Store, key: &str) -> bool {
    let wanted = [Wanted {
        lock: true,
        key: key.to_owned(),
    }];
    let statuses = store.limit_statuses(&wanted).await;
    statuses.iter().any(|status| status.found.is_some())
}
