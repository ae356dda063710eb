//! Acquisition events for monitoring, delivered to a callback and as `tracing` events with the
//! target `sluice::client`.
//!
//! The callback runs on a dedicated thread and never delays a renewal. If it falls more than
//! [`EVENTS_MAX`] events behind, further events are dropped, counted and reported in the log.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::time::{Duration, SystemTime};

use tracing::{Level, info, warn};

use crate::data::Loss;

/// Maximum number of events queued for the callback.
const EVENTS_MAX: usize = 1024;

/// An event in the lifecycle of an acquisition, passed to
/// [`ClientBuilder::on_event`](crate::ClientBuilder::on_event).
///
/// # Examples
///
/// ```
/// let builder = sluice::client::Client::builder().on_event(|event| println!("{event:?}"));
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Event {
    /// The event's sequence number within this client, starting at 1.
    pub id: u64,
    /// When the event occurred.
    pub at: SystemTime,
    /// The name of the claim. Empty if the slots came from a share of a rate limit that the client
    /// had prefetched.
    pub claim: String,
    /// The UID of the claim, if it has been created.
    pub uid: Option<String>,
    /// A human-readable description of the request.
    pub request: String,
    /// The kind of event and its details.
    pub kind: EventKind,
}

/// The kind of an [`Event`].
///
/// # Examples
///
/// ```
/// use sluice::client::{Client, EventKind};
///
/// let builder = Client::builder().on_event(|event| match &event.kind {
///     EventKind::Acquired { waited } => println!("{}: {} waited {waited:?}", event.id, event.request),
///     EventKind::Released { held, follows } => println!("held {held:?} since event {follows}"),
///     other => println!("{other:?}"),
/// });
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum EventKind {
    /// The slots were acquired.
    Acquired {
        /// How long the request waited.
        waited: Duration,
    },
    /// The slots were released.
    Released {
        /// How long the slots were held.
        held: Duration,
        /// The [`Event::id`] of the corresponding `Acquired` event.
        follows: u64,
    },
    /// The request timed out.
    TimedOut {
        /// How long the request waited.
        waited: Duration,
    },
    /// The slots were lost before they were released.
    Lost {
        /// How the slots were lost.
        loss: Loss,
        /// How long the slots were held.
        held: Duration,
        /// The [`Event::id`] of the corresponding `Acquired` event.
        follows: u64,
    },
}

/// A callback for events.
pub(crate) type Listener = Arc<dyn Fn(&Event) + Send + Sync>;

/// Sends events to the log and to the callback.
pub(crate) struct EventSink {
    last: AtomicU64,
    missed: AtomicU64,
    sender: Option<SyncSender<Event>>,
}

impl EventSink {
    /// Creates the sink, starting the callback thread if there is a listener.
    pub(crate) fn start(listener: Option<Listener>) -> std::io::Result<Self> {
        let sender = match listener {
            Some(listener) => {
                let (sender, events) = sync_channel(EVENTS_MAX);
                std::thread::Builder::new()
                    .name("sluice-events".to_owned())
                    .spawn(move || run_listener(&events, &listener))?;
                Some(sender)
            }
            None => None,
        };

        Ok(Self {
            last: AtomicU64::new(0),
            missed: AtomicU64::new(0),
            sender,
        })
    }

    /// Returns whether logging is enabled at level `INFO`, which all events but losses use.
    pub(crate) fn is_logged() -> bool {
        tracing::enabled!(target: "sluice::client", Level::INFO)
    }

    /// Returns whether the application has a callback for events.
    pub(crate) fn has_listener(&self) -> bool {
        self.sender.is_some()
    }

    /// Emits an event other than a loss and returns its ID. `kind` is evaluated only if there is a
    /// callback or logging is enabled.
    pub(crate) fn emit(
        &self,
        claim: &str,
        uid: Option<&str>,
        request: &str,
        kind: impl FnOnce() -> EventKind,
    ) -> u64 {
        if self.sender.is_some() || Self::is_logged() {
            return self.publish(claim, uid, request, kind());
        }
        self.next()
    }

    fn next(&self) -> u64 {
        self.last.fetch_add(1, Ordering::Relaxed).wrapping_add(1)
    }

    /// Emits an event unconditionally and returns its ID.
    pub(crate) fn publish(
        &self,
        claim: &str,
        uid: Option<&str>,
        request: &str,
        kind: EventKind,
    ) -> u64 {
        let id = self.next();
        trace(id, claim, request, &kind);

        if let Some(sender) = &self.sender {
            let event = Event {
                id,
                at: SystemTime::now(),
                claim: claim.to_owned(),
                uid: uid.map(str::to_owned),
                request: request.to_owned(),
                kind,
            };
            if let Err(TrySendError::Full(_)) = sender.try_send(event) {
                let missed = self.missed.fetch_add(1, Ordering::Relaxed);
                if missed.is_power_of_two() || missed == 0 {
                    warn!(target: "sluice::client", missed, "event callback is too slow; dropping events");
                }
            }
        }
        id
    }
}

impl fmt::Debug for EventSink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").finish_non_exhaustive()
    }
}

fn run_listener(events: &Receiver<Event>, listener: &Listener) {
    for event in events {
        // Keep delivering events after the callback panics.
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| listener(&event)));
        if result.is_err() {
            warn!(target: "sluice::client", id = event.id, "event callback panicked");
        }
    }
}

fn trace(id: u64, claim: &str, request: &str, kind: &EventKind) {
    match kind {
        EventKind::Acquired { waited } => {
            info!(target: "sluice::client", id, claim, request, waited_seconds = waited.as_secs_f64(), "acquired");
        }
        EventKind::Released { held, follows } => {
            info!(target: "sluice::client", id, claim, request, held_seconds = held.as_secs_f64(), follows, "released");
        }
        EventKind::TimedOut { waited } => {
            info!(target: "sluice::client", id, claim, request, waited_seconds = waited.as_secs_f64(), "timed out");
        }
        EventKind::Lost {
            loss,
            held,
            follows,
        } => {
            warn!(
                target: "sluice::client", id, claim, request, held_seconds = held.as_secs_f64(), follows, %loss, "lost"
            );
        }
    }
}
