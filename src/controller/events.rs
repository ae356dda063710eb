//! Best-effort delivery of Kubernetes events.
//!
//! Events use a dedicated queue so that they never delay a grant. When the queue is full, new
//! events are dropped and counted. An event that gets no response is retried a few times,
//! with the same name and time.
//!
//! The ledger does not rate-limit the events of failing pods and Jobs, and never repeats them. They
//! have a second, larger queue, so that a burst of them neither is dropped nor delays other events.
//!
//! kube's `Recorder` is not used, because it counts an event with a new message as a repetition, so users
//! would read an old cause.

use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::mpsc::{Receiver, Sender, channel};
use tracing::debug;

use super::config::{EVENT_ATTEMPTS, EVENT_RETRY_DELAY, EVENTS_MAX, FAILURE_EVENTS_MAX};
use super::event_time::{EventTime, RecentTimes};
use super::kube_transport::SharedTransport;
use super::metrics::Metrics;
use super::transport::{Failure, NewEvent, Regarding, Transport};
use crate::ledger::{About, Epoch, Event, Ledger, Micros};

/// The sending half of the event queues.
#[derive(Clone)]
pub(super) struct EventSender {
    pending: Sender<NewEvent>,
    failures: Sender<NewEvent>,
    times: Arc<Mutex<RecentTimes>>,
    metrics: Metrics,
}

/// Creates the event queues. Pass each receiver to [`send`].
pub(super) fn queues(metrics: Metrics) -> (EventSender, [Receiver<NewEvent>; 2]) {
    let (pending, pending_rx) = channel(EVENTS_MAX);
    let (failures, failures_rx) = channel(FAILURE_EVENTS_MAX);
    let sender = EventSender {
        pending,
        failures,
        times: Arc::default(),
        metrics,
    };
    (sender, [pending_rx, failures_rx])
}

impl EventSender {
    /// Enqueues an event that `ledger` has just emitted, or drops it if the queue is full.
    pub(super) fn enqueue(&self, event: &Event, ledger: &Ledger) {
        let time = self.allocate_time(ledger.event_time(event), ledger.epoch().unwrap_or_default());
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

        let queue = if event.is_failure {
            &self.failures
        } else {
            &self.pending
        };
        let event = NewEvent {
            namespace,
            regarding,
            warning: event.warning,
            reason: event.reason,
            note: event.note.clone(),
            limit: event.limit.clone(),
            old_pods: event.old_pods.clone(),
            time,
        };
        self.push(queue, event);
    }

    /// Returns whether any event is queued behind the one in flight.
    pub(super) fn has_backlog(&self) -> bool {
        self.pending.capacity() < self.pending.max_capacity()
    }

    /// Returns a time from `occurred` that no recent event has.
    pub(super) fn allocate_time(&self, occurred: Micros, term: Epoch) -> EventTime {
        self.times
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .allocate(occurred, term)
    }

    /// Enqueues an event, or drops it if the queue is full.
    pub(super) fn enqueue_new(&self, event: NewEvent) {
        self.push(&self.pending, event);
    }

    fn push(&self, queue: &Sender<NewEvent>, event: NewEvent) {
        if queue.try_send(event).is_err() {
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
        let result = create(&*transport, &event).await;
        metrics.record_write("event", &result);
        if let Err(failure) = result {
            debug!(reason = event.reason, %failure, "failed to create event");
        }
    }
}

/// Creates an event, with retries.
async fn create(transport: &dyn Transport, event: &NewEvent) -> Result<(), Failure> {
    let mut result = transport.create_event(event).await;
    for _ in 1..EVENT_ATTEMPTS {
        if !matches!(result, Err(Failure::Unknown(_) | Failure::Busy(_))) {
            break;
        }
        tokio::time::sleep(EVENT_RETRY_DELAY).await;
        result = transport.create_event(event).await;
    }

    match result {
        // The name is unique, so an attempt whose response was lost has created the event.
        Err(Failure::Conflict(_)) => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use http::{Request, Response};
    use kube::client::Body;
    use serde_json::{Value, json};

    use super::*;
    use crate::controller::KubeTransport;
    use crate::ledger::{ClaimOptions, HolderKind, MemoryBounds, Options};

    #[test]
    fn burst_of_failures_is_queued_beside_a_full_queue() {
        let ledger = Ledger::new(Options {
            process: "test".into(),
            events: true,
            claims: ClaimOptions::default(),
            spares_etcd: false,
            memory: MemoryBounds::NONE,
        });
        let (sender, [others, failures]) = queues(Metrics::new());
        for is_failure in [false, true] {
            let event = Event {
                about: About::Request {
                    kind: HolderKind::Job,
                    uid: "uid".into(),
                    namespace: "team".into(),
                    name: "nightly".into(),
                },
                warning: true,
                reason: "SlotTimeout",
                note: String::new(),
                limit: None,
                old_pods: None,
                is_failure,
            };
            for _ in 0..1_000 {
                sender.enqueue(&event, &ledger);
            }
        }
        assert_eq!([others.len(), failures.len()], [EVENTS_MAX, 1_000]);
    }

    #[tokio::test(start_paused = true)]
    async fn retry_has_the_same_name_and_time_and_a_conflict_is_success() {
        let (sent, received) = mpsc::channel();
        let mut responses = [(504, "Timeout"), (409, "AlreadyExists")].into_iter();
        let server = tower::service_fn(move |request: Request<Body>| {
            let sent = sent.clone();
            let (code, reason) = responses.next().unwrap();
            async move {
                let body = request.into_body().collect_bytes().await.unwrap();
                sent.send(serde_json::from_slice::<Value>(&body).unwrap())
                    .unwrap();
                let status = json!({"kind": "Status", "code": code, "reason": reason});
                Response::builder()
                    .status(code)
                    .body(Body::from(status.to_string().into_bytes()))
            }
        });
        let client = kube::Client::new(server, "default");
        let transport = KubeTransport::new(client, Default::default(), None);
        let event = NewEvent {
            namespace: "team".into(),
            regarding: Regarding::Request(HolderKind::Pod, "web".into(), "uid".into()),
            warning: false,
            reason: "WaitingForSlots",
            note: "limit team/db is full".to_owned(),
            limit: None,
            old_pods: None,
            time: EventTime::new(Micros(1_800_000_000_000_000)),
        };

        assert!(create(&transport, &event).await.is_ok());
        let attempts: Vec<Value> = received.try_iter().collect();
        assert_eq!(attempts.len(), 2);
        assert_eq!(attempts[0], attempts[1]);
        assert_eq!(attempts[0]["eventTime"], "2027-01-15T08:00:00.000000Z");
    }
}
