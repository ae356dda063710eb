//! Tracks what events have reported about a request's wait, so that they are repeated only when due.
//!
//! Tested in `ledger/tests/wait_events.rs`, `event_renewal.rs` and `event_volume.rs`.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use super::Request;
use crate::data::bounds::{
    EVENT_CHANGED_RENEWAL_AGE, EVENT_RENEWAL_CHECK_EVERY, HOLDER_EVENT_BACKOFF_MAX, RECHECK_EVERY,
    RESERVATION_EVENT_BACKOFF_MAX, RESERVATION_EVENT_BACKOFF_MIN,
};
use crate::data::{Micros, Span, Tick};
use crate::messages::{EventMessage, HolderNotice, WaitMessage};

/// In-memory state for the events of a waiting request.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct WaitReport {
    latest: Option<LatestEvent>,
    /// The earliest time at which the latest event is checked for a renewal.
    next_renewal_check_at: Tick,
    /// The notices in the latest event about the wait.
    notices: Notices,
    /// Delays the replacement of an event that has become wrong. A crashing holder changes its state
    /// with every restart, and two busy limits take turns in blocking a request.
    updates: Backoff,
    /// Delays the report of a change between a full limit and a reservation. Behind a large request,
    /// that changes with every release and grant.
    reservation_changes: Backoff,
    /// Why the request was waiting when it timed out.
    pub(super) timeout_cause: Option<Box<WaitMessage>>,
    /// Whether the timeout of a request that keeps waiting needs no further event.
    pub(super) timeout_reported: bool,
    /// Whether an event has reported that the request fails.
    pub(super) failure_reported: bool,
    /// When the latest grant first sent the patch that opens the gate, on the server's clock.
    pub(super) granted_at: Option<Micros>,
}

/// An exponential backoff between events of one kind.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Backoff {
    next_at: Tick,
    delay: Span,
}

impl Backoff {
    fn double(&mut self, now: Tick, min: Span, max: Span) {
        self.delay = self.delay.plus(self.delay).clamp(min, max);
        self.next_at = now.after(self.delay);
    }
}

/// The hash of a message. Thousands of requests may be waiting, so the message is not stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Digest(u64);

impl Digest {
    fn of(text: &str) -> Self {
        let mut hasher = DefaultHasher::new();
        text.hash(&mut hasher);
        Self(hasher.finish())
    }
}

/// The parts of an event whose change causes an update.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Notices {
    holders: Vec<HolderNotice>,
    /// The sentence about old pods or long-running workloads.
    workloads: Option<Digest>,
}

impl Notices {
    pub(crate) fn new(holders: Vec<HolderNotice>, workloads: Option<String>) -> Self {
        Self {
            holders,
            workloads: workloads.map(|sentence| Digest::of(&sentence)),
        }
    }
}

/// What an event reports about a request that keeps waiting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum EventSubject {
    /// The cause of the wait.
    Wait,
    /// The API server rejects the patch that cancels the grant.
    RejectedAbort,
}

/// The latest event that explains a request's wait.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LatestEvent {
    subject: EventSubject,
    emitted: Tick,
    text: Digest,
}

impl LatestEvent {
    /// Returns the record of an event, if it explains a wait.
    pub(crate) fn of(message: &EventMessage, emitted: Tick) -> Option<Self> {
        let (subject, text) = if let EventMessage::Waiting(_, text, _) = message {
            (EventSubject::Wait, text)
        } else if let EventMessage::AbortRefused(text) = message {
            (EventSubject::RejectedAbort, text)
        } else {
            return None;
        };
        Some(Self {
            subject,
            emitted,
            text: Digest::of(text),
        })
    }

    pub(crate) fn subject(&self) -> EventSubject {
        self.subject
    }

    pub(crate) fn emitted(&self) -> Tick {
        self.emitted
    }
}

impl Request {
    /// Returns the time of the event that reports the request's grant.
    pub(crate) fn granted_at(&self) -> Option<Micros> {
        self.wait_report.granted_at
    }

    pub(crate) fn latest_event(&self) -> Option<&LatestEvent> {
        self.wait_report.latest.as_ref()
    }

    pub(crate) fn record_event(&mut self, event: LatestEvent) {
        self.wait_report.next_renewal_check_at = event.emitted.after(EVENT_CHANGED_RENEWAL_AGE);
        self.wait_report.latest = Some(event);
    }

    /// Returns `true` if the latest event should be checked for a renewal, and delays the next check.
    pub(crate) fn start_renewal_check(&mut self, now: Tick) -> bool {
        let next_at = &mut self.wait_report.next_renewal_check_at;
        let is_due = now >= *next_at;
        if is_due {
            *next_at = now.after(EVENT_RENEWAL_CHECK_EVERY);
        }
        is_due
    }

    pub(crate) fn reported_notices(&self) -> &Notices {
        &self.wait_report.notices
    }

    pub(crate) fn record_notices(&mut self, notices: Notices) {
        self.wait_report.notices = notices;
    }

    /// Returns `true` if the backoff since the latest update has elapsed.
    pub(crate) fn is_update_allowed(&self, now: Tick) -> bool {
        now >= self.wait_report.updates.next_at
    }

    /// Doubles the delay before the next update.
    pub(crate) fn back_off_updates(&mut self, now: Tick) {
        self.wait_report
            .updates
            .double(now, RECHECK_EVERY, HOLDER_EVENT_BACKOFF_MAX);
    }

    /// Returns `true` if the backoff since the latest event about a reservation's start or end has
    /// elapsed.
    pub(crate) fn is_reservation_change_allowed(&self, now: Tick) -> bool {
        now >= self.wait_report.reservation_changes.next_at
    }

    /// Doubles the delay before the next such event.
    pub(crate) fn back_off_reservation_changes(&mut self, now: Tick) {
        self.wait_report.reservation_changes.double(
            now,
            RESERVATION_EVENT_BACKOFF_MIN,
            RESERVATION_EVENT_BACKOFF_MAX,
        );
    }

    /// Records that the timeout needs no further event.
    pub(crate) fn mark_timeout_reported(&mut self) {
        self.wait_report.timeout_reported = true;
    }
}
