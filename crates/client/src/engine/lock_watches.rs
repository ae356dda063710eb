//! Shared watches of locks: one for each lock that callers are waiting for, until the last one leaves.
//!
//! A watch occupies a connection, so it needs a permit of the store's limiter. It can lag or go
//! silent, and so only tells a caller when to read the lock.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::StreamExt as _;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::debug;

use super::Engine;
use crate::data::{Backoff, locked};
use crate::store::{Priority, RequestPermit, Retryable as _, Store, StoreError};

/// The delays before a watch is restarted. Its callers poll in the meantime.
const RESTART_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), STABLE_AFTER);
/// A watch that has lasted this long is restarted immediately.
const STABLE_AFTER: Duration = Duration::from_secs(30);

/// The fencing tokens of a lock's holders as its watch last delivered them, or `None` while the lock
/// is not watched.
pub(crate) type WatchedTokens = Option<Vec<i64>>;

/// The watches of one client, by the key of the lock.
pub(super) type LockWatches = Mutex<HashMap<String, watch::Sender<WatchedTokens>>>;

impl Engine {
    /// Subscribes to the holders of a lock, and starts its watch unless that is running.
    pub(crate) fn watch_lock(&self, key: &str) -> watch::Receiver<WatchedTokens> {
        let mut watches = locked(&self.lock_watches);
        if let Some(sender) = watches.get(key) {
            return sender.subscribe();
        }

        let (sender, receiver) = watch::channel(None);
        watches.insert(key.to_owned(), sender.clone());
        let watch = LockWatch {
            store: Arc::clone(&self.store),
            key: key.to_owned(),
            sender,
        };
        self.spawn(watch.run(Arc::clone(&self.lock_watches)));
        receiver
    }
}

/// The task that watches one lock.
struct LockWatch {
    store: Arc<dyn Store>,
    key: String,
    sender: watch::Sender<WatchedTokens>,
}

impl LockWatch {
    /// Watches until no caller is left.
    async fn run(self, watches: Arc<LockWatches>) {
        loop {
            tokio::select! {
                biased;
                () = self.sender.closed() => {}
                () = self.watch_until_rejected() => self.sender.closed().await,
            }
            self.publish(None);

            // A caller may have subscribed since the last one left.
            let mut watches = locked(&watches);
            if self.sender.is_closed() {
                watches.remove(&self.key);
                return;
            }
        }
    }

    /// Restarts the watch until the server rejects it, as it does for a role without the verb `watch`.
    async fn watch_until_rejected(&self) {
        let mut backoff = RESTART_BACKOFF;
        loop {
            let permit = RequestPermit::acquire(self.store.as_ref(), Priority::Watch).await;
            let started = Instant::now();
            let result = self.watch_once().await;
            drop(permit);
            self.publish(None);

            let mut retry_after = Duration::ZERO;
            if let Err(error) = result {
                debug!(target: "sluice::client", lock = self.key, %error, "lock watch failed; polling instead");
                let Some(delay) = error.retry_after() else {
                    return;
                };
                retry_after = delay;
            }

            if started.elapsed() >= STABLE_AFTER {
                backoff = RESTART_BACKOFF;
            } else {
                retry_after = retry_after.max(backoff.pause(fastrand::f64()));
            }
            tokio::time::sleep(retry_after).await;
        }
    }

    async fn watch_once(&self) -> Result<(), StoreError> {
        let mut versions = self.store.watch_lock(&self.key).await?;
        while let Some(tokens) = versions.next().await {
            self.publish(Some(tokens));
        }
        Ok(())
    }

    /// Wakes the callers, unless the holders are unchanged.
    fn publish(&self, tokens: WatchedTokens) {
        self.sender.send_if_modified(|current| {
            let is_changed = *current != tokens;
            *current = tokens;
            is_changed
        });
    }
}
