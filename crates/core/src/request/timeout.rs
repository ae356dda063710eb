//! Wait timeouts.
//!
//! Time since this process first observed a request is measured on its monotonic clock. The
//! creation timestamp matters only for a request that was discovered by a list, and so had already
//! been waiting. It is compared with the API server's clock only after a delay, because one API
//! server's clock can be wrong, and at startup there may be no other responses yet. A request may
//! therefore time out late, but never early. Tested in `ledger/tests/fault_isolation.rs`.

use super::prompt_status::TIMEOUT_RESOLUTION;
use super::{Action, Actions, Request};
use crate::data::bounds::{
    CLAIM_TIMEOUT_GRACE, CLOCK_SETTLES_AFTER, RECOUNT_TIMEOUT_GRACE, SHORT_TIMEOUT_MAX, SLOW_WRITE,
    TIMEOUT_GRACE_POLL_INTERVAL, TRY_ONCE_RECALL_TIMEOUT,
};
use crate::data::{Attempt, LimitKey, Now, ParsedRequest, RequestAction, Span};
use crate::limit::RecountPhase;
use crate::messages::{Cause, EventMessage, WaitMessage, timed_out};
use crate::queue::{Context, QueueState};

/// Kubernetes timestamps are truncated to whole seconds.
const TIMESTAMP_RESOLUTION: Span = Span::seconds(1);

impl Request {
    pub(super) fn parsed(&self) -> Option<&ParsedRequest> {
        self.view.parsed.as_ref().ok()
    }

    /// Returns `true` if the timeout has elapsed and the request must stop waiting.
    pub(super) fn timed_out(&self, context: &Context) -> bool {
        let Some(timeout) = self.parsed().and_then(|parsed| parsed.timeout) else {
            return false;
        };
        self.fails_on_timeout() && self.exceeds_timeout(timeout, context)
    }

    /// Returns `true` if a timeout ends the request, instead of only causing an event.
    pub(super) fn fails_on_timeout(&self) -> bool {
        self.is_claim() || self.parsed().is_some_and(|parsed| parsed.fail_on_timeout)
    }

    /// Returns `true` if the request has waited for `timeout`. It gets a grace period while its grant
    /// is in progress or its cause is transient, so it is tried once even with a zero timeout.
    pub(super) fn exceeds_timeout(&self, timeout: Span, context: &Context) -> bool {
        // A client may be about to release pooled slots.
        let may_be_released = |key: &LimitKey, within| {
            let waited = self.waited(context.now);
            // A recall takes two writes and two watch events, so its round trip gets more time
            // than the decision to recall.
            let round_trip = SLOW_WRITE.plus(SLOW_WRITE);
            let own = self.view.reuse().map(|reuse| &reuse.program);
            context.pooled.claims(key, within).any(|(_, claim)| {
                if claim.awaits_release(context.now.tick) {
                    waited < TRY_ONCE_RECALL_TIMEOUT.plus(round_trip)
                } else {
                    waited < TRY_ONCE_RECALL_TIMEOUT && own != Some(&claim.client)
                }
            })
        };

        let is_transient = || match context.wait_cause(&self.queue_state) {
            None | Some(Cause::Unsettled | Cause::NotCounted(_) | Cause::ChildPending(_)) => true,
            // There is capacity, and only a scheduling pass can determine whether it is reserved
            // for other requests. A pass tries only the head of each queue.
            Some(Cause::Reserved(_)) => {
                !self.claim.tried && !context.queues.is_behind_blocked(&self.queue_state)
            }
            // Only the write that ends the back-off is outstanding.
            Some(Cause::BackingOff(key)) => {
                context.back_off_of(&key, &self.view.namespace).is_none()
            }
            Some(Cause::NoRoom(key) | Cause::NamespaceFull(key) | Cause::LeasesFull(key))
                if context.has_rollback(&key) =>
            {
                true
            }
            Some(Cause::NoRoom(key)) => may_be_released(&key, None),
            Some(Cause::NamespaceFull(key)) => may_be_released(&key, Some(&self.view.namespace)),
            Some(_) => false,
        };

        let waited = self.waited(context.now);
        waited >= timeout.plus(self.timeout_grace())
            || (waited >= timeout && self.plan().is_none() && !is_transient())
    }

    fn timeout_grace(&self) -> Span {
        if self.claim.has_extended_grace {
            return RECOUNT_TIMEOUT_GRACE;
        }
        CLAIM_TIMEOUT_GRACE
    }

    /// Records whether the request is waiting for a recount's list. It then needs time to be granted
    /// after the list, too.
    pub(super) fn record_wait_for_list(&mut self, context: &Context) {
        if self.fails_on_timeout() && self.is_waiting() {
            let mut limits = self
                .referenced
                .iter()
                .filter_map(|key| context.limits.get(key));
            self.claim.has_extended_grace |= limits.any(|limit| {
                matches!(
                    limit.recount(),
                    RecountPhase::ListWanted | RecountPhase::Listing(_)
                )
            });
        }
    }

    /// Records that the request was waiting when this process became the leader. The client of a claim
    /// with a short timeout waits for a decision, and would take an untried timeout for a full limit.
    pub(crate) fn record_wait_for_leader(&mut self) {
        let timeout = self.parsed().and_then(|parsed| parsed.timeout);
        let is_short = timeout.is_some_and(|timeout| timeout < SHORT_TIMEOUT_MAX);
        if is_short && self.is_claim() && self.is_waiting() {
            self.claim.has_extended_grace = true;
        }
    }

    /// Schedules a wakeup for a request whose timeout is due, if it is about to enter the queue in
    /// `state`. Only then is its cause known, and a pass wakes only the head of each queue.
    pub(super) fn wake_once_queued(
        &self,
        state: &QueueState,
        context: &Context,
        actions: &mut Actions,
    ) {
        let is_entering = matches!(state, QueueState::Queued(..)) && *state != self.queue_state;
        let timeout = self.parsed().and_then(|parsed| parsed.timeout);
        let is_due = timeout
            .is_some_and(|timeout| self.waited(context.now).plus(TIMEOUT_RESOLUTION) >= timeout);
        if is_entering && is_due && self.fails_on_timeout() {
            actions.push(Action::WakeAt(context.now.tick.after(Span(1))));
        }
    }

    /// Handles the wait timeout, and cleans up a finished claim. Schedules a wakeup for the
    /// timeout; once it has elapsed, reports it or fails the pod.
    pub(super) fn check_deadlines(&mut self, context: &Context, actions: &mut Actions) {
        self.check_timeout(context, actions);
        self.finish_claim(context, actions);
    }

    fn check_timeout(&mut self, context: &Context, actions: &mut Actions) {
        if self.is_failing() {
            return;
        }
        if self.must_fail() {
            self.fail(context, actions);
            return;
        }

        let Some(timeout) = self.parsed().and_then(|parsed| parsed.timeout) else {
            return;
        };
        let remaining = match self.time_remaining(timeout, context.now) {
            // Poll during the grace period.
            Span(0) if self.fails_on_timeout() => TIMEOUT_GRACE_POLL_INTERVAL,
            remaining => remaining,
        };
        if remaining > Span(0) {
            actions.push(Action::WakeAt(context.now.tick.after(remaining)));
        } else if !self.wait_report.timeout_reported {
            actions.push(Action::ReportTimeout);
        }
    }

    /// Returns `true` for a pod or Job that has reached the final attempt. A claim's patch to that
    /// attempt also ends the claim.
    pub(crate) fn must_fail(&self) -> bool {
        self.view.attempt == Some(Attempt::TimedOut) && !self.is_claim()
    }

    /// Reports the failure of a pod or Job, and then fails it.
    fn fail(&mut self, context: &Context, actions: &mut Actions) {
        // A late watch event or list can deliver a pod that has failed and was forgotten. Failing it
        // again would repeat its event and overwrite its cause. The abort's read normally suffices.
        if !self.presence.is_confirmed_alive() {
            self.request_read(context, actions);
            return;
        }

        let (cause, message) = self.explain_end(context);
        // The event precedes the patch, because workflow engines stop reading a pod's events
        // once it has failed.
        if !std::mem::replace(&mut self.wait_report.failure_reported, true) {
            let event = EventMessage::GaveUp(cause.clone(), message.clone());
            actions.push(Action::Emit(event));
        }
        let action = RequestAction::Fail {
            reason: cause.reason(),
            message: message.text.into(),
        };
        self.side_patch(action, context, actions);
    }

    /// Returns the cause and message for a request that reached the final attempt.
    fn explain_end(&self, context: &Context) -> (Cause, WaitMessage) {
        let cause = self.final_cause(context);
        let message = if cause == Cause::Superseded {
            cause.sentence().into()
        } else {
            self.explain_timeout(context)
        };
        (cause, message)
    }

    /// Records why the request is waiting, before the abort for its timeout hides the cause.
    pub(super) fn record_timeout_cause(&mut self, context: &Context) {
        self.wait_report.timeout_cause = self.explain_wait(context).map(Box::new);
    }

    pub(super) fn explain_wait(&self, context: &Context) -> Option<WaitMessage> {
        let cause = context.wait_cause(&self.queue_state)?;
        Some(context.explain(&self.queue_state, &self.view, &cause))
    }

    /// Returns how long ago the timeout of a request that keeps waiting expired, unless that has been
    /// reported.
    pub(crate) fn unreported_timeout_age(&self, now: Now) -> Option<Span> {
        let timeout = self.parsed()?.timeout?;
        let has_expired = !self.fails_on_timeout() && self.waited(now) >= timeout;

        // Unlike `waited`, this trusts the creation timestamp immediately. A wrong clock can then only
        // suppress the event.
        let observed = now.tick.since(self.first_seen);
        let total = observed.plus(self.waited_before.unwrap_or_default());
        (has_expired && !self.wait_report.timeout_reported).then(|| total.minus(timeout))
    }

    pub(crate) fn explain_timeout(&self, context: &Context) -> WaitMessage {
        let is_final_attempt = self.view.attempt == Some(Attempt::TimedOut);
        let wait = if is_final_attempt {
            self.wait_report.timeout_cause.as_deref().cloned()
        } else {
            self.explain_wait(context)
        };
        let timeout = self.parsed().and_then(|parsed| parsed.timeout);
        WaitMessage {
            ahead: wait.as_ref().and_then(|wait| wait.ahead),
            limit: wait.as_ref().and_then(|wait| wait.limit.clone()),
            other_kind_exists: wait.as_ref().and_then(|wait| wait.other_kind_exists),
            text: timed_out(
                self.view.kind(),
                timeout.unwrap_or_else(|| self.waited(context.now)),
                is_final_attempt,
                wait.map(|wait| wait.text),
            ),
            summary: None,
        }
    }

    /// Returns a lower bound on how long the request has waited.
    fn waited(&self, now: Now) -> Span {
        let observed = now.tick.since(self.first_seen);
        match self.waited_before {
            Some(before) if observed >= CLOCK_SETTLES_AFTER => {
                // The clock may have been wrong then or may be wrong now, so use the shorter
                // duration.
                observed
                    .plus(before)
                    .min(self.wait_by_timestamp(now))
                    .max(observed)
            }
            Some(_) | None => observed,
        }
    }

    /// Returns the wait time according to the creation timestamp and the API server's clock.
    pub(super) fn wait_by_timestamp(&self, now: Now) -> Span {
        now.server
            .since(self.view.arrival)
            .minus(TIMESTAMP_RESOLUTION)
    }

    /// Records how long a request that was discovered by a list had already waited, according to
    /// its creation timestamp.
    pub(crate) fn record_prior_wait(&mut self, now: Now) {
        self.waited_before = Some(self.wait_by_timestamp(now));
    }

    /// Returns how long to sleep before checking `timeout` again, or zero if it has elapsed.
    pub(super) fn time_remaining(&self, timeout: Span, now: Now) -> Span {
        let remaining = timeout.minus(self.waited(now));
        let observed = now.tick.since(self.first_seen);
        if self.waited_before.is_some() && observed < CLOCK_SETTLES_AFTER {
            remaining.min(CLOCK_SETTLES_AFTER.minus(observed))
        } else {
            remaining
        }
    }
}
