//! Reports why a request is waiting, in an event and in a claim's status.
//!
//! A request gets an event after two seconds, and another whenever the cause changes. If it is still
//! waiting for capacity but the event has become wrong, an update follows with a backoff. Figures that
//! have only changed are left to `event_renewal.rs`. A timeout is reported once. Tested in
//! `tests/wait_events.rs`, `tests/event_volume.rs` and `tests/timeout_events.rs`.

use super::Ledger;
use super::event_recorder::{RESERVED_FROM_UPDATES, RESERVED_FROM_WAITS};
use super::timers::Timer;
use crate::data::bounds::{
    EVENTS_BURST, EVENTS_PER_SECOND, RECHECK_EVERY, TIMEOUT_EVENT_AGE_MAX, WAIT_CHECKS_PER_SECOND,
    WAIT_EVENT_DELAY,
};
use crate::data::{BlockingPods, Span, Uid};
use crate::messages::{Cause, EventMessage, WaitMessage};
use crate::queue::QueueState;
use crate::request::{EventSubject, Notices, Request};

/// The content of an event about a wait.
pub(super) struct WaitEvent {
    cause: Cause,
    /// The message for a claim's status.
    message: WaitMessage,
    /// The message, followed by any sentence about long-running workloads.
    text: String,
    old_pods: Option<BlockingPods>,
    notices: Notices,
}

impl WaitEvent {
    pub(super) fn event_message(&self) -> EventMessage {
        EventMessage::Waiting(self.cause.clone(), self.text.clone(), self.old_pods.clone())
    }
}

impl Ledger {
    /// Schedules an event that reports why a request is waiting, if it is still waiting by then.
    pub(super) fn schedule_wait_event(&mut self, uid: &Uid) {
        if self.options.events {
            let at = self.context.now.tick.after(WAIT_EVENT_DELAY);
            self.work_queue.set_timer(at, Timer::WaitEvent(uid.clone()));
        }
    }

    /// Schedules an event for every waiting request, at the start of a term.
    ///
    /// The checks are spread at the sustained rate. Simultaneous ones would stay simultaneous, and
    /// only one burst of them would get an event in each interval.
    pub(super) fn schedule_all_wait_events(&mut self) {
        if !self.options.events {
            return;
        }
        let first_at = self.context.now.tick.after(WAIT_EVENT_DELAY);
        let waiting = self
            .requests
            .iter()
            .filter(|(_, request)| !request.view().is_gate_open());
        for (index, (uid, _)) in (0_u64..).zip(waiting) {
            // The first burst is what an update could use, so the bucket retains its reserve for
            // requests that arrive meanwhile.
            let beyond_burst =
                index.saturating_sub(EVENTS_BURST.saturating_sub(RESERVED_FROM_UPDATES));
            let delay = Span(beyond_burst.saturating_mul(1_000) / EVENTS_PER_SECOND);
            self.work_queue
                .set_timer(first_at.after(delay), Timer::WaitEvent(uid.clone()));
        }
    }

    /// Checks that the latest event of a waiting request is true and recent.
    pub(super) fn check_wait_event(&mut self, uid: &Uid) {
        if self.reportable_request(uid).is_none() {
            return;
        }

        // The cause can change without any update to the request, so recheck it periodically. The
        // interval grows with the number of requests.
        let requests = u64::try_from(self.requests.len()).unwrap_or(u64::MAX);
        let interval = Span::seconds(requests / WAIT_CHECKS_PER_SECOND).max(RECHECK_EVERY);
        let at = self.context.now.tick.after(interval);
        self.work_queue.set_timer(at, Timer::WaitEvent(uid.clone()));

        self.report_changed_wait(uid);
        self.report_timeout(uid);
        self.queue_renewal_if_due(uid);
    }

    /// Reports the expired timeout of a request that keeps waiting. Without a spare token, the next
    /// check of the request retries.
    pub(super) fn report_timeout(&mut self, uid: &Uid) {
        let now = self.context.now;
        let Some(request) = self.reportable_request(uid) else {
            return;
        };
        let Some(age) = request.unreported_timeout_age(now) else {
            return;
        };

        let age_at_term_start = age.minus(now.tick.since(self.leadership.since()));
        if age_at_term_start <= TIMEOUT_EVENT_AGE_MAX {
            let has_cause = self.reportable_cause(request).is_some();
            if !has_cause || !self.has_spare_event_token(RESERVED_FROM_UPDATES) {
                return;
            }
            let message = request.explain_timeout(&self.context);
            self.emit_for_request(uid, EventMessage::TimedOut(message));
        }
        self.with_request(uid, |request, _, _| request.mark_timeout_reported());
    }

    /// Returns a request if it is waiting. A failing request gets an event that reports why, which
    /// must remain the latest.
    pub(super) fn reportable_request(&self, uid: &Uid) -> Option<&Request> {
        let request = self.requests.get(uid)?;
        let is_failing = request.is_failing() || request.must_fail();
        (request.is_waiting() && !is_failing).then_some(request)
    }

    /// Returns the cause that an event can report now.
    pub(super) fn reportable_cause(&self, request: &Request) -> Option<Cause> {
        // A separate event reports that the grant cannot be aborted, and it must remain the latest.
        if request.is_abort_stuck(self.context.now.tick).is_some() {
            return None;
        }
        self.context
            .wait_cause(request.queue_state())
            .filter(|cause| *cause != Cause::RequestDeleting)
    }

    /// Emits an event if the request has none for its cause, or if its event has become wrong.
    fn report_changed_wait(&mut self, uid: &Uid) {
        let Some(request) = self.requests.get(uid) else {
            return;
        };
        let Some(cause) = self.reportable_cause(request) else {
            return;
        };

        let reported = request.reported_cause();
        let is_reported = reported.is_some_and(|reported| is_same_wait(reported, &cause));
        if reported.is_some() && is_transient(&cause) {
            return;
        }

        if is_reported {
            self.update_wait_event(uid, cause);
        } else if self.has_spare_event_token(RESERVED_FROM_WAITS) {
            self.report_wait(uid, cause);
        } else {
            // A request without a shape is not in any queue, so it is excluded from the summary of
            // the limit it names.
            let limit = request.queue_state().shape().and(cause.limit()).cloned();
            self.record_suppressed(limit);
        }
    }

    /// Replaces the event about an unchanged wait, if that event has become wrong.
    ///
    /// A change between a full limit and a reservation has a separate backoff, so that it never delays
    /// the event about a stuck holder.
    fn update_wait_event(&mut self, uid: &Uid, cause: Cause) {
        let now = self.context.now.tick;
        let Some(request) = self.requests.get(uid) else {
            return;
        };
        if !self.has_spare_event_token(RESERVED_FROM_UPDATES) {
            return;
        }

        let has_other_reason = request
            .reported_cause()
            .is_some_and(|reported| reported.code() != cause.code());
        if request.is_update_allowed(now) && self.is_event_outdated(request, &cause) {
            self.report_wait(uid, cause);
            self.with_request(uid, |request, _, _| request.back_off_updates(now));
        } else if has_other_reason && request.is_reservation_change_allowed(now) {
            self.report_wait(uid, cause);
            self.with_request(uid, |request, _, _| {
                request.back_off_reservation_changes(now);
            });
        }
    }

    /// Returns `true` if the latest event states something that is no longer true, or lacks a notice.
    fn is_event_outdated(&self, request: &Request, cause: &Cause) -> bool {
        let Some(reported) = request.reported_cause() else {
            return true;
        };
        let is_abort_resolved = request
            .latest_event()
            .is_some_and(|event| event.subject() == EventSubject::RejectedAbort);
        let blames_wrong_limit =
            reported.limit() != cause.limit() && !self.is_still_full(request, reported);

        is_abort_resolved
            || blames_wrong_limit
            || self.notices(request, reported) != *request.reported_notices()
    }

    /// Returns `true` if `reported` names a full limit that still has no capacity for the request.
    fn is_still_full(&self, request: &Request, reported: &Cause) -> bool {
        let (Cause::NoRoom(key), QueueState::Queued(id, _)) = (reported, request.queue_state())
        else {
            return false;
        };
        let shape = self.context.queues.shape(*id);
        let amount = shape.and_then(|shape| shape.demand.get(key));
        let limit = self.context.limits.requestable(key);
        amount.zip(limit).is_some_and(|(amount, limit)| {
            !limit.is_disabled() && limit.free(self.context.now.tick) < amount.slots()
        })
    }

    /// Returns the notices that an event about `cause` would have.
    fn notices(&self, request: &Request, cause: &Cause) -> Notices {
        let view = request.view();
        let holders = self.context.holders(cause, &view.namespace);
        Notices::new(holders.notices(), self.workload_notice(&view.uid))
    }

    /// Returns the event that reports `cause`, with current figures.
    pub(super) fn wait_event(&self, request: &Request, cause: Cause) -> WaitEvent {
        let state = request.queue_state();
        let view = request.view();
        let holders = self.context.holders(&cause, &view.namespace);
        let reserver = self.reserver(request, &cause);
        let ahead = self.context.ahead_of(state, &cause);
        let message = self
            .context
            .explain_among(state, view, &cause, &holders, ahead, reserver);

        let notice = self.workload_notice(&view.uid);
        WaitEvent {
            cause,
            text: with_notice(&message.text, notice.as_deref()),
            old_pods: self.old_pods(&view.uid).map(|old_pods| old_pods.pods),
            message,
            notices: Notices::new(holders.notices(), notice),
        }
    }

    fn report_wait(&mut self, uid: &Uid, cause: Cause) {
        let Some(request) = self.requests.get(uid) else {
            return;
        };
        let event = self.wait_event(request, cause);
        if self.emit_for_request(uid, event.event_message()) {
            self.record_wait_event(uid, event);
        }
    }

    /// Records an event that was emitted, and copies it to a claim's status.
    pub(super) fn record_wait_event(&mut self, uid: &Uid, event: WaitEvent) {
        self.with_request(uid, |request, context, actions| {
            request.explain(&event.cause, &event.message, context, actions);
            request.set_reported_cause(event.cause);
            request.record_notices(event.notices);
        });
    }
}

/// Appends a sentence about long-running workloads to a message.
fn with_notice(message: &str, notice: Option<&str>) -> String {
    match notice {
        Some(notice) => format!("{message}. {notice}"),
        None => message.to_owned(),
    }
}

/// Returns `true` if the cause is unchanged, or if the request is still waiting for capacity.
pub(super) fn is_same_wait(reported: &Cause, current: &Cause) -> bool {
    let is_capacity = |cause: &Cause| matches!(cause, Cause::NoRoom(_) | Cause::Reserved(_));
    reported == current || (is_capacity(reported) && is_capacity(current))
}

/// Returns `true` for a cause that normally ends within seconds, and so replaces no other.
fn is_transient(cause: &Cause) -> bool {
    matches!(cause, Cause::Unsettled | Cause::NotCounted(_))
}
