//! Detects the end of an API server outage and restarts the watches.
//!
//! On a half-open connection (after a power loss, or when a load balancer drops its state), a watch
//! cannot tell an outage from a quiet cluster. Requests can, because they time out. The first
//! response after an outage therefore restarts the watches. Tested by `tests/it/faults/outage.rs`.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::election::changed;

/// Minimum time without a response that counts as an outage.
const OUTAGE_MIN: Duration = Duration::from_secs(3);

/// Tracks whether the API server is responding.
#[derive(Clone, Debug)]
pub(super) struct Connectivity {
    state: Arc<Mutex<ConnectivityState>>,
    /// Number of outages that have ended.
    outages: Arc<watch::Sender<u64>>,
}

#[derive(Debug, Default)]
struct ConnectivityState {
    last_response: Option<Instant>,
    /// Send time of the first request that has failed since the last response.
    failing_since: Option<Instant>,
}

/// A guard for an in-flight request. Dropping it without a response counts as a failure, since
/// callers also cancel requests with their own timeouts.
pub(super) struct InFlight<'a> {
    connectivity: &'a Connectivity,
    sent: Instant,
}

impl InFlight<'_> {
    /// Records a response, which may be an error status.
    pub(super) fn responded(self) {
        let mut state = self.connectivity.state();
        state.last_response = Some(Instant::now());
        let was_outage = |since: Instant| since.elapsed() >= OUTAGE_MIN;
        if state.failing_since.take().is_some_and(was_outage) {
            let outages = &self.connectivity.outages;
            outages.send_modify(|count| *count = count.wrapping_add(1));
        }
        drop(state);
        std::mem::forget(self);
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        let mut state = self.connectivity.state();
        // One request can hang, in a webhook for example, while the server responds to others.
        let since = state
            .last_response
            .map_or(self.sent, |at| at.max(self.sent));
        state.failing_since.get_or_insert(since);
    }
}

impl Connectivity {
    pub(super) fn new() -> Self {
        Self {
            state: Arc::default(),
            outages: Arc::new(watch::channel(0).0),
        }
    }

    fn state(&self) -> MutexGuard<'_, ConnectivityState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a request is being sent.
    pub(super) fn sending(&self) -> InFlight<'_> {
        InFlight {
            connectivity: self,
            sent: Instant::now(),
        }
    }

    /// Returns a stream that recreates `watch` after each outage.
    pub(super) fn restart_after_outage<T: Send + 'static>(
        &self,
        watch: impl Fn() -> BoxStream<'static, T> + Send + 'static,
    ) -> BoxStream<'static, T> {
        let outages = self.outages.subscribe();
        let watches = stream::repeat_with(move || {
            let mut outages = outages.clone();
            outages.mark_unchanged();
            watch().take_until(async move { changed(&mut outages).await })
        });
        watches.flatten().boxed()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn watches_restart_after_outage_but_not_lost_response() {
        let connectivity = Connectivity::new();
        let starts = AtomicU32::new(0);
        let mut watch = connectivity.restart_after_outage(move || {
            let number = starts.fetch_add(1, Ordering::Relaxed);
            // Yields one item, then stays pending.
            stream::once(async move { number })
                .chain(stream::pending())
                .boxed()
        });
        assert_eq!(watch.next().await, Some(0));
        let mut assert_no_restart = async |seconds| {
            let silent = tokio::time::timeout(Duration::from_secs(seconds), watch.next()).await;
            assert!(silent.is_err(), "{silent:?}");
        };
        // One response is lost.
        drop(connectivity.sending());
        assert_no_restart(1).await;
        connectivity.sending().responded();
        // One response is slow.
        let slow = connectivity.sending();
        assert_no_restart(10).await;
        slow.responded();
        // One request hangs while others succeed.
        let hanging = connectivity.sending();
        for _ in 0..15 {
            assert_no_restart(1).await;
            connectivity.sending().responded();
        }
        drop(hanging);
        connectivity.sending().responded();
        assert_no_restart(60).await;
        // The only request is cancelled after seven seconds, and the next one succeeds immediately.
        let cancelled = connectivity.sending();
        assert_no_restart(7).await;
        drop(cancelled);
        connectivity.sending().responded();
        assert_eq!(watch.next().await, Some(1));
    }
}
