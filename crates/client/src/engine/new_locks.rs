//! Detects that a lock on demand does not exist yet, before its first claim.
//!
//! A claim for a missing lock costs three writes, because it is created, denied and deleted. One
//! read for each name avoids them. The read is only an optimisation: if it is denied, fails or is
//! slow, the claim finds out.

use std::sync::Arc;
use std::time::Duration;

use super::Engine;
use crate::data::{Health, Wanted};
use crate::store::{Priority, limiter, with_timeout};

/// The longest that the read delays a claim.
const READ_TIMEOUT: Duration = Duration::from_millis(500);

impl Engine {
    /// Reads a lock unless this client has done so recently, and returns whether it was missing.
    /// Concurrent callers share the read, so that a later one does not overtake.
    pub(crate) async fn find_lock_missing(self: &Arc<Self>, key: &str) -> bool {
        let store = self.store.as_ref();
        if store.direct().is_some()
            || self.check_process().is_err()
            || self.inner().checked_locks.contains(key)
        {
            return false;
        }
        if self.reported_health() != Health::Healthy || limiter::is_saturated(store) {
            return false;
        }

        let read = || Arc::clone(self).check_lock(key.to_owned());
        match self.lock_checks.join(key.to_owned(), read()) {
            Some(shared) => shared.await,
            None => read().await,
        }
    }

    async fn check_lock(self: Arc<Self>, key: String) -> bool {
        let wanted = Wanted {
            lock: true,
            key: key.clone(),
        };
        let read = self.call_store(|store| async move {
            let read = store.read_limit(&wanted);
            let read = limiter::send(store.as_ref(), Priority::Ordinary, read);
            with_timeout(READ_TIMEOUT, read).await
        });
        let is_missing = matches!(read.await, Some(Ok((status, _))) if status.missing);

        self.inner().checked_locks.insert(&key);
        is_missing
    }
}
