//! Tracks whether the claim watch works.
//!
//! A connection that the server closed during an outage looks like an idle one. Every write to a
//! claim causes an event, though, so a watch that delivers nothing after a write is dead.
//!
//! Clients do not use short watches as the controller does, because idle ones would keep
//! reconnecting.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tokio::sync::Notify;

/// How long after a write the watch must have delivered an event.
const EVENT_TIMEOUT: Duration = Duration::from_secs(2);
/// The same if the watch has been silent since a request got no response.
const EVENT_TIMEOUT_AFTER_FAILURE: Duration = Duration::from_millis(200);

/// The state of a client's claim watch.
#[derive(Debug, Default)]
pub(crate) struct WatchStatus {
    is_started: AtomicBool,
    is_healthy: AtomicBool,
    /// Whether a request has got no response since the latest event.
    is_suspect: AtomicBool,
    /// The number of events delivered.
    events: AtomicU64,
    /// The value that `events` must reach because of acknowledged writes.
    expected: AtomicU64,
    written: Notify,
}

/// The position of the watch before a write was sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WatchPosition(u64);

impl WatchStatus {
    /// Returns true for the first caller, which must start the watch.
    pub(crate) fn start(&self) -> bool {
        !self.is_started.swap(true, Relaxed)
    }

    /// Returns whether the watch is considered to deliver events.
    pub(crate) fn is_healthy(&self) -> bool {
        self.is_healthy.load(Relaxed)
    }

    /// Records an event, or a failure of the watch.
    pub(crate) fn on_event(&self, is_healthy: bool) {
        self.is_healthy.store(is_healthy, Relaxed);
        self.is_suspect.store(false, Relaxed);
        self.events.fetch_add(1, Relaxed);
    }

    /// Records that a request got no response.
    pub(crate) fn on_request_failure(&self) {
        self.is_suspect.store(true, Relaxed);
    }

    pub(crate) fn position(&self) -> WatchPosition {
        WatchPosition(self.events.load(Relaxed))
    }

    /// Records that a write that was sent at this position has been applied.
    pub(crate) fn on_write(&self, sent_at: WatchPosition) {
        self.expected
            .fetch_max(sent_at.0.saturating_add(1), Relaxed);
        self.written.notify_one();
    }

    /// Returns once a watch that reports no failure has missed a write.
    pub(crate) async fn went_silent(&self) {
        loop {
            self.written.notified().await;
            let expected = self.expected.load(Relaxed);
            let timeout = if self.is_suspect.load(Relaxed) {
                EVENT_TIMEOUT_AFTER_FAILURE
            } else {
                EVENT_TIMEOUT
            };
            tokio::time::sleep(timeout).await;

            if self.events.load(Relaxed) < expected && self.is_healthy.swap(false, Relaxed) {
                return;
            }
        }
    }
}
