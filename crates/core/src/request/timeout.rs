//! Wait timeouts.
//!
//! Time since this process first observed a request is measured on its monotonic clock. The
//! creation timestamp matters only for a request that was discovered by a list, and so had already
//! been waiting. It is compared with the API server's clock only after a delay, because one API
//! server's clock can be wrong, and at startup there may be no other responses yet. A request may
//! therefore time out late, but never early. Tested in `ledger/tests/fault_isolation.rs`.

use super::{Action, Actions, Request};
use crate::data::bounds::{
    CLAIM_TIMEOUT_GRACE, CLAIM_TIMEOUT_LOOK_EVERY, CLOCK_SETTLES_AFTER, RECALL_PATIENCE,
    TRY_PATIENCE,
};
use crate::data::{Ask, Attempt, LimitKey, Now, RequestAction, Span, Wants};
use crate::messages::{Cause, Notice, WaitMessage, timed_out};
use crate::queue::{Context, Waits};

/// Kubernetes timestamps are truncated to whole seconds.
const STAMP_PRECISION: Span = Span::seconds(1);

impl Request {
    pub(super) fn wants(&self) -> Option<&Wants> {
        match &self.view.ask {
            Ask::Wants(wants) => Some(wants),
            Ask::Bad(_) => None,
        }
    }

    /// Returns `true` if the timeout has elapsed and the request must stop waiting.
    pub(super) fn timed_out(&self, context: &Context) -> bool {
        let Some(wants) = self.wants() else {
            return false;
        };
        let Some(timeout) = wants.timeout else {
            return false;
        };
        if self.is_claim() {
            return self.claim_timed_out(timeout, context);
        }
        wants.fail_on_timeout && self.waited(context.now) >= timeout
    }

    /// Returns `true` if a claim has timed out. A claim gets a grace period while its grant is in
    /// progress or its cause is transient. A claim with a zero timeout is tried once.
    fn claim_timed_out(&self, timeout: Span, context: &Context) -> bool {
        // A client may be about to release pooled slots.
        let may_come = |key: &LimitKey, within| {
            let waits = Waits {
                program: self.view.reuse().map(|reuse| &reuse.program),
                outranked: None,
                within,
            };
            let waited = self.waited(context.now);
            // A recall takes two writes and two watch events, so its round trip gets more time
            // than the decision to recall.
            let is_recalled = context.kept.coming(key, waits, context.now.tick) > 0;
            is_recalled && waited < TRY_PATIENCE.plus(RECALL_PATIENCE)
                || waited < TRY_PATIENCE && context.kept.within_reach(key, waits) > 0
        };
        let settles = || match context.why(&self.place) {
            None | Some(Cause::Unsettled | Cause::NotCounted(_) | Cause::ChildPending(_)) => true,
            // There is capacity, and only a scheduling pass can determine whether it is reserved
            // for other requests.
            Some(Cause::Reserved(_)) => !self.claim.tried,
            Some(Cause::NoRoom(key)) => may_come(&key, None),
            Some(Cause::NamespaceFull(key)) => may_come(&key, Some(&self.view.namespace)),
            Some(_) => false,
        };
        let waited = self.waited(context.now);
        waited >= timeout.plus(CLAIM_TIMEOUT_GRACE)
            || waited >= timeout && self.plan().is_none() && !settles()
    }

    /// Handles the wait timeout, and cleans up a finished claim. Schedules a wakeup for the
    /// timeout; once it has elapsed, reports it or fails the pod.
    pub(super) fn mind_the_time(&mut self, context: &Context, actions: &mut Actions) {
        self.mind_the_timeout(context, actions);
        self.finish_claim(context, actions);
    }

    fn mind_the_timeout(&mut self, context: &Context, actions: &mut Actions) {
        if self.is_failing() {
            return;
        }
        if self.view.attempt == Some(Attempt::TimedOut) && !self.is_claim() {
            let (cause, message) = self.explain_end(context);
            let action = RequestAction::Fail {
                reason: cause.reason(),
                message: message.into(),
            };
            self.side_patch(action, context, actions);
            return;
        }
        let Some(timeout) = self.wants().and_then(|wants| wants.timeout) else {
            return;
        };
        let left = match self.patience_left(timeout, context.now) {
            // Poll during the grace period.
            Span(0) if self.is_claim() => CLAIM_TIMEOUT_LOOK_EVERY,
            left => left,
        };
        if left > Span(0) {
            actions.push(Action::WakeAt(context.now.tick.after(left)));
        } else if !self.timeout_told {
            self.timeout_told = true;
            actions.push(Action::Tell(Notice::TimedOut(
                self.explain_timeout(context).text,
            )));
        }
    }

    /// Returns the cause and message for a request that reached the final attempt.
    pub(super) fn explain_end(&self, context: &Context) -> (Cause, String) {
        let cause = self.why_given_up(context);
        let message = if cause == Cause::Superseded {
            cause.sentence()
        } else {
            self.explain_timeout(context).text
        };
        (cause, message)
    }

    pub(super) fn explain_timeout(&self, context: &Context) -> WaitMessage {
        let cause = context.why(&self.place).filter(|_| self.is_claim());
        let why = cause.map(|cause| context.explain(&self.place, &self.view.namespace, &cause));
        let gives_up = self.view.attempt == Some(Attempt::TimedOut);
        let ahead = why.as_ref().and_then(|why| why.ahead);
        let why = why.map(|why| why.text);
        WaitMessage {
            text: timed_out(self.view.kind(), self.waited(context.now), gives_up, why),
            summary: None,
            ahead,
        }
    }

    /// Returns a lower bound on how long the request has waited.
    fn waited(&self, now: Now) -> Span {
        let own = now.tick.since(self.first_seen);
        match self.waited_before {
            Some(before) if own >= CLOCK_SETTLES_AFTER => {
                // The clock may have been wrong then or may be wrong now, so use the shorter
                // duration.
                own.plus(before).min(self.stamped_wait(now)).max(own)
            }
            Some(_) | None => own,
        }
    }

    /// Returns the wait time according to the creation timestamp and the API server's clock.
    fn stamped_wait(&self, now: Now) -> Span {
        let stamped = now.server.since(self.view.arrival);
        stamped.minus(STAMP_PRECISION)
    }

    /// Records how long a request that was discovered by a list had already waited, according to
    /// its creation timestamp.
    pub(crate) fn waited_before(&mut self, now: Now) {
        self.waited_before = Some(self.stamped_wait(now));
    }

    /// Returns how long to sleep before checking `timeout` again, or zero if it has elapsed.
    fn patience_left(&self, timeout: Span, now: Now) -> Span {
        let left = timeout.minus(self.waited(now));
        let own = now.tick.since(self.first_seen);
        if self.waited_before.is_some() && own < CLOCK_SETTLES_AFTER {
            left.min(CLOCK_SETTLES_AFTER.minus(own))
        } else {
            left
        }
    }
}
