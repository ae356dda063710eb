//! Repeats the latest event of a waiting pod or Job with current figures, because the API server
//! deletes an event after an hour.
//!
//! An event is renewed after 10 minutes if its text has changed, and otherwise after 30. From 35 it is
//! overdue, and at 60 it is deleted. A timeout is never renewed, but its cause is.
//!
//! Renewals have a separate rate limit, and stop while other events need the capacity. Tested in
//! `tests/event_renewal.rs`.

use std::collections::{BTreeMap, BTreeSet};

use super::Ledger;
use super::event_recorder::RESERVED_FROM_UPDATES;
use super::timers::Timer;
use super::wait_events::{WaitEvent, is_same_wait};
use crate::data::bounds::{
    EVENT_CHANGED_RENEWAL_AGE, EVENT_OVERDUE_AGE, EVENT_RENEWAL_AGE, EVENT_RENEWAL_INTERVAL,
};
use crate::data::{Span, Tick, Uid};
use crate::messages::EventMessage;
use crate::request::{EventSubject, LatestEvent, Request};

/// Why an event needs a renewal, from the most urgent to the least.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Urgency {
    /// The rate limit has delayed the renewal, so the front of each queue comes first.
    Overdue { ahead: usize, emitted: Tick },
    /// The event must be renewed before it expires.
    Expiring { emitted: Tick },
    /// The event's text has changed.
    Changed { emitted: Tick },
}

/// The requests whose events are due for a renewal.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct RenewalQueue {
    due: BTreeSet<(Urgency, Uid)>,
    urgencies: BTreeMap<Uid, Urgency>,
    /// The earliest time of the next renewal.
    next_at: Tick,
    /// Whether the caller has events that it has not sent yet.
    has_backlog: bool,
}

impl RenewalQueue {
    fn insert(&mut self, uid: &Uid, urgency: Urgency) {
        self.remove(uid);
        self.due.insert((urgency, uid.clone()));
        self.urgencies.insert(uid.clone(), urgency);
    }

    pub(super) fn remove(&mut self, uid: &Uid) {
        if let Some((uid, urgency)) = self.urgencies.remove_entry(uid) {
            self.due.remove(&(urgency, uid));
        }
    }

    fn pop(&mut self) -> Option<Uid> {
        let (_, uid) = self.due.pop_first()?;
        self.urgencies.remove(&uid);
        Some(uid)
    }
}

/// The current version of a request's latest event.
enum Renewal {
    Wait(Box<WaitEvent>),
    /// The API server's message, which remains the latest event until the grant is cancelled.
    RejectedAbort(String),
}

impl Renewal {
    fn event_message(&self) -> EventMessage {
        match self {
            Self::Wait(event) => event.event_message(),
            Self::RejectedAbort(rejection) => EventMessage::AbortRefused(rejection.clone()),
        }
    }
}

impl Ledger {
    /// Records whether the caller has events that it has not sent yet. Until it has none, no event
    /// is renewed, so that a slow API server does not queue new events behind renewals.
    pub fn set_event_backlog(&mut self, has_backlog: bool) {
        self.renewals.has_backlog = has_backlog;
    }

    /// Queues the renewal of a waiting request's event, if it is old or has changed.
    pub(super) fn queue_renewal_if_due(&mut self, uid: &Uid) {
        let now = self.context.now.tick;
        let Some(request) = self.requests.get_mut(uid) else {
            return;
        };
        // A claim has its reason in its status, which does not expire.
        if request.is_claim() || !request.start_renewal_check(now) {
            return;
        }

        if let Some(urgency) = self.renewal_urgency(uid) {
            self.renewals.insert(uid, urgency);
            let at = self.renewals.next_at.max(now);
            self.work_queue.set_timer(at, Timer::EventRenewal);
        }
    }

    fn renewal_urgency(&self, uid: &Uid) -> Option<Urgency> {
        let request = self.requests.get(uid)?;
        let latest = request.latest_event()?;
        let emitted = latest.emitted();
        let age = self.context.now.tick.since(emitted);

        if age >= EVENT_OVERDUE_AGE {
            let state = request.queue_state();
            let cause = self.context.wait_cause(state);
            let ahead = cause.and_then(|cause| self.context.ahead_of(state, &cause));
            let ahead = ahead.map_or(0, |ahead| ahead.requests);
            return Some(Urgency::Overdue { ahead, emitted });
        }
        if age >= self.renewal_age() {
            return Some(Urgency::Expiring { emitted });
        }

        let message = self.renewal(request)?.event_message();
        let has_changed = LatestEvent::of(&message, emitted).as_ref() != Some(latest);
        has_changed.then_some(Urgency::Changed { emitted })
    }

    /// Returns the age at which an unchanged event is renewed. With many requests, renewals start
    /// early enough for the last one to be in time.
    fn renewal_age(&self) -> Span {
        let requests = u64::try_from(self.requests.len()).unwrap_or(u64::MAX);
        let time_to_renew_all = Span(requests.saturating_mul(EVENT_RENEWAL_INTERVAL.0));
        EVENT_OVERDUE_AGE
            .minus(time_to_renew_all)
            .clamp(EVENT_CHANGED_RENEWAL_AGE, EVENT_RENEWAL_AGE)
    }

    /// Returns the current version of the latest event, unless the wait now has another reason.
    fn renewal(&self, request: &Request) -> Option<Renewal> {
        let subject = request.latest_event()?.subject();
        if subject == EventSubject::RejectedAbort {
            let rejection = request.abort_rejection()?.to_owned();
            return Some(Renewal::RejectedAbort(rejection));
        }

        let cause = self.reportable_cause(request)?;
        if !is_same_wait(request.reported_cause()?, &cause) {
            return None;
        }
        Some(Renewal::Wait(Box::new(self.wait_event(request, cause))))
    }

    /// Renews the most urgent event, if the rate limit allows it.
    pub(super) fn on_renewal_timer(&mut self) {
        let now = self.context.now.tick;
        if now >= self.renewals.next_at {
            self.renewals.next_at = now.after(EVENT_RENEWAL_INTERVAL);
            if !self.renewals.has_backlog && self.has_spare_event_token(RESERVED_FROM_UPDATES) {
                self.renew_most_urgent();
            }
        }
        if !self.renewals.due.is_empty() {
            self.work_queue
                .set_timer(self.renewals.next_at, Timer::EventRenewal);
        }
    }

    /// Renews one event. A request that cannot be renewed now is queued again by its next check.
    fn renew_most_urgent(&mut self) {
        while let Some(uid) = self.renewals.pop() {
            let request = self.reportable_request(&uid);
            let renewal = request.and_then(|request| self.renewal(request));
            let Some((renewal, about)) = renewal.zip(self.event_target(&uid)) else {
                continue;
            };

            self.enqueue_event(about, renewal.event_message());
            if let Renewal::Wait(event) = renewal {
                self.record_wait_event(&uid, *event);
            }
            return;
        }
    }
}
