//! Best-effort delivery of Kubernetes events.
//!
//! Events use a dedicated queue so that they never delay a grant. When the queue is full, new
//! events are dropped and counted. An event that gets no response is retried a few times.

use tokio::sync::mpsc::{Receiver, Sender, channel};
use tracing::debug;

use super::config::{EVENT_PAUSE, EVENT_TRIES, EVENTS_MAX};
use super::kube_transport::Shared;
use super::metrics::Metrics;
use super::transport::{Failure, NewEvent, Regarding};
use crate::ledger::{About, Event};

/// The sending half of the event queue.
#[derive(Clone)]
pub(super) struct EventLane {
    waiting: Sender<NewEvent>,
    metrics: Metrics,
}

/// Creates the event queue. Pass the receiver to [`send`].
pub(super) fn lane(metrics: Metrics) -> (EventLane, Receiver<NewEvent>) {
    let (waiting, receiver) = channel(EVENTS_MAX);
    (EventLane { waiting, metrics }, receiver)
}

impl EventLane {
    /// Enqueues an event from the ledger, or drops it if the queue is full.
    pub(super) fn offer(&self, event: &Event) {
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
        self.offer_new(event);
    }

    /// Enqueues an event, or drops it if the queue is full.
    pub(super) fn offer_new(&self, event: NewEvent) {
        if self.waiting.try_send(event).is_err() {
            self.metrics.dropped_event();
        }
    }
}

/// Sends queued events one at a time until the queue is closed.
pub(super) async fn send(transport: Shared, mut waiting: Receiver<NewEvent>, metrics: Metrics) {
    while let Some(event) = waiting.recv().await {
        let mut answer = transport.create_event(&event).await;
        for _ in 1..EVENT_TRIES {
            if !matches!(answer, Err(Failure::Unknown(_) | Failure::Busy(_))) {
                break;
            }
            tokio::time::sleep(EVENT_PAUSE).await;
            answer = transport.create_event(&event).await;
        }
        metrics.wrote("event", &answer);
        if let Err(failure) = answer {
            debug!(reason = event.reason, %failure, "failed to create event");
        }
    }
}
