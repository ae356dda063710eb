//! Best-effort delivery of Kubernetes events.
//!
//! Events use a dedicated queue so that they never delay a grant. When the queue is full, new
//! events are dropped and counted. An event that gets no response is retried a few times.

use tokio::sync::mpsc::{Receiver, Sender, channel};
use tracing::debug;

use super::config::{EVENT_ATTEMPTS, EVENT_RETRY_DELAY, EVENTS_MAX};
use super::kube_transport::SharedTransport;
use super::metrics::Metrics;
use super::transport::{Failure, NewEvent, Regarding};
use crate::ledger::{About, Event};

/// The sending half of the event queue.
#[derive(Clone)]
pub(super) struct EventSender {
    pending: Sender<NewEvent>,
    metrics: Metrics,
}

/// Creates the event queue. Pass the receiver to [`send`].
pub(super) fn queue(metrics: Metrics) -> (EventSender, Receiver<NewEvent>) {
    let (pending, receiver) = channel(EVENTS_MAX);
    (EventSender { pending, metrics }, receiver)
}

impl EventSender {
    /// Enqueues an event from the ledger, or drops it if the queue is full.
    pub(super) fn enqueue(&self, event: &Event) {
        let (namespace, regarding) = match &event.about {
            About::Request {
                kind,
                uid,
                namespace,
                name,
            } => (
                namespace.clone(),
                Regarding::Request(*kind, name.clone(), uid.clone()),
            ),
            About::Limit { key, uid } => (
                key.namespace.clone(),
                Regarding::Limit(key.clone(), uid.clone()),
            ),
        };

        let event = NewEvent {
            namespace,
            regarding,
            warning: event.warning,
            reason: event.reason,
            note: event.note.clone(),
        };
        self.enqueue_new(event);
    }

    /// Returns whether any event is queued behind the one in flight.
    pub(super) fn has_backlog(&self) -> bool {
        self.pending.capacity() < self.pending.max_capacity()
    }

    /// Enqueues an event, or drops it if the queue is full.
    pub(super) fn enqueue_new(&self, event: NewEvent) {
        if self.pending.try_send(event).is_err() {
            self.metrics.record_dropped_event();
        }
    }
}

/// Sends queued events one at a time until the queue is closed.
pub(super) async fn send(
    transport: SharedTransport,
    mut pending: Receiver<NewEvent>,
    metrics: Metrics,
) {
    while let Some(event) = pending.recv().await {
        let mut result = transport.create_event(&event).await;
        for _ in 1..EVENT_ATTEMPTS {
            if !matches!(result, Err(Failure::Unknown(_) | Failure::Busy(_))) {
                break;
            }
            tokio::time::sleep(EVENT_RETRY_DELAY).await;
            result = transport.create_event(&event).await;
        }
        metrics.record_write("event", &result);
        if let Err(failure) = result {
            debug!(reason = event.reason, %failure, "failed to create event");
        }
    }
}
