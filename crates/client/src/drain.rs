//! Graceful shutdown of a client when the application exits.

use std::sync::Arc;
use std::time::Duration;

use crate::client::Client;
use crate::reuse::ReuseCache;

/// A guard that closes the client when dropped, blocking the thread until the client has drained or
/// the timeout expires.
///
/// Created by [`Client::drain_guard`]. Declare it first in `main` so that it is dropped last.
///
/// It waits for the releases of dropped [`Slots`](crate::Slots), and never releases those that are
/// still alive, because their work may be running. A runtime drops its tasks only after `main` has
/// returned, so stop and await the tasks that hold slots first.
///
/// # Examples
///
/// ```
/// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
/// let _drain = client.drain_guard(std::time::Duration::from_secs(10));
/// // ... the rest of main, including early returns with `?` ...
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
#[must_use = "the client is closed as soon as this guard is dropped"]
pub struct DrainGuard {
    cache: Arc<ReuseCache>,
    within: Duration,
}

impl Client {
    /// Returns a guard that closes the client when dropped, like a blocking [`Client::close`].
    ///
    /// The drop blocks for at most `within`. Pass `None` to use
    /// [`ClientBuilder::drain_within`](crate::ClientBuilder::drain_within).
    ///
    /// If the client uses your `kube::Client` on a single-threaded runtime, the drop blocks that
    /// client's connections, and no release is sent. Await [`Client::close`] instead.
    ///
    /// # Examples
    ///
    /// ```
    /// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
    /// let _drain = client.drain_guard(std::time::Duration::from_secs(10));   // the first line of main, dropped last
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn drain_guard(&self, within: impl Into<Option<Duration>>) -> DrainGuard {
        let within = within.into().unwrap_or(self.defaults().drain);
        DrainGuard::new(Arc::clone(self.reuse_cache()), within)
    }
}

impl DrainGuard {
    pub(crate) fn new(cache: Arc<ReuseCache>, within: Duration) -> Self {
        Self { cache, within }
    }
}

impl Drop for DrainGuard {
    fn drop(&mut self) {
        let report = self.cache.drain_blocking(self.within);
        // The drain has already warned about live guards.
        if !report.unreleased.is_empty() {
            tracing::warn!(
                target: "sluice::client", unreleased = ?report.unreleased,
                "some claims were not released at shutdown; leaving them to expire"
            );
        }
    }
}
