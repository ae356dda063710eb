//! Creates locks on demand, a few acquisitions at a time.
//!
//! A claim for a missing lock costs three writes, because it is created, denied and deleted. One
//! read for each name avoids them. The read is only an optimisation: if it is denied, fails or is
//! slow, the claim finds out.
//!
//! The client's requests are sent in order. Without a bound, a burst would send all reads and then
//! all creations before its first claim. No permit is held while a claim is pending.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio_util::sync::CancellationToken;

use super::Engine;
use crate::data::{AcquireError, Health, OnDemandLock, Wanted};
use crate::store::{Priority, RequestPermit, Retry, create_missing, create_on_demand, limiter};

/// The maximum number of acquisitions that are reading or creating their locks.
pub(super) const CREATORS_MAX: usize = 16;
/// The longest that the response to the read delays a claim.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

impl Engine {
    /// Returns whether a lock should be read before a claim: once, and not during an outage.
    pub(crate) fn needs_lock_check(&self, key: &str) -> bool {
        self.store.direct().is_none()
            && self.check_process().is_ok()
            && !self.inner().checked_locks.contains(key)
            && self.reported_health() == Health::Healthy
    }

    /// Reads the locks that need a check, each by its key, and creates those that are missing.
    pub(crate) async fn create_new_locks(
        self: &Arc<Self>,
        locks: Vec<(String, OnDemandLock)>,
        retry: Retry,
    ) -> Result<(), AcquireError> {
        let engine = Arc::clone(self);
        self.as_creator(retry, async move {
            let reads = locks.iter().map(|(key, _)| engine.find_lock_missing(key));
            let found_missing = join_all(reads).await;
            for ((key, lock), is_missing) in locks.iter().zip(found_missing) {
                if is_missing {
                    create_missing(lock, key, engine.store.as_ref(), retry).await?;
                }
            }
            Ok(())
        })
        .await
    }

    /// Creates those of a denied claim's locks that do not exist.
    pub(crate) async fn create_denied_locks(
        &self,
        locks: Vec<OnDemandLock>,
        retry: Retry,
    ) -> Result<(), AcquireError> {
        let store = Arc::clone(&self.store);
        self.as_creator(retry, async move {
            for lock in &locks {
                create_on_demand(lock, store.as_ref(), retry).await?;
            }
            Ok(())
        })
        .await
    }

    /// Runs `create` with a permit, until this future is dropped or the client is closed. It runs on
    /// the I/O thread, so that a caller that is not being polled holds no permit.
    async fn as_creator(
        &self,
        retry: Retry,
        create: impl Future<Output = Result<(), AcquireError>> + Send + 'static,
    ) -> Result<(), AcquireError> {
        let mut closing = self.closing();
        let abandoned = CancellationToken::new();
        let _on_drop = abandoned.clone().drop_guard();

        let creators = Arc::clone(&self.lock_creators);
        let created = self.call_store(|store| async move {
            let create = async {
                let _permit = tokio::time::timeout(retry.queue_timeout(), creators.acquire())
                    .await
                    .map_err(|_| limiter::queue_error(store.as_ref()).for_request("new locks"))?;
                create.await
            };
            tokio::select! {
                biased;
                () = abandoned.cancelled() => Ok(()),
                _ = closing.wait_for(|is_closing| *is_closing) => Err(AcquireError::Closed),
                created = create => created,
            }
        });
        created.await.unwrap_or(Err(AcquireError::Closed))
    }

    /// Reads a lock if it needs a check, and returns whether it was missing. Concurrent callers share
    /// the read, so that a later one does not overtake.
    async fn find_lock_missing(self: &Arc<Self>, key: &str) -> bool {
        if !self.needs_lock_check(key) {
            return false;
        }

        let read = || Arc::clone(self).check_lock(key.to_owned());
        match self.lock_checks.join(key.to_owned(), read()) {
            Some(shared) => shared.await,
            None => read().await,
        }
    }

    async fn check_lock(self: Arc<Self>, key: String) -> bool {
        let wanted = Wanted { lock: true, key };
        let permit = RequestPermit::acquire(self.store.as_ref(), Priority::Ordinary).await;
        let read = tokio::time::timeout(READ_TIMEOUT, self.store.read_limit(&wanted)).await;
        drop(permit);

        self.inner().checked_locks.insert(&wanted.key);
        matches!(read, Ok(Ok((status, _))) if status.missing)
    }
}
