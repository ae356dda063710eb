//! Writes the cause of a claim's wait to its status as soon as its client depends on it.
//!
//! Other causes are written together with their events, which are delayed, rate-limited and
//! optional. Tested in `ledger/tests/claims.rs`.

use super::{Action, Actions, Request};
use crate::data::bounds::{SHORT_TIMEOUT_MAX, TIMEOUT_GRACE_POLL_INTERVAL};
use crate::data::{ClaimPhase, Span};
use crate::messages::Cause;
use crate::queue::{Context, QueueState};

/// `timeoutSeconds` is rounded up, so the client's own timeout can expire this much earlier.
const TIMEOUT_RESOLUTION: Span = Span::seconds(1);

impl Request {
    /// Reports why a claim is waiting if its limit was deleted, or its short timeout is near.
    /// `state` is the queue state that it is about to have.
    pub(super) fn report_promptly(
        &mut self,
        state: &QueueState,
        context: &Context,
        actions: &mut Actions,
    ) {
        let is_pending = self
            .view
            .claim
            .as_ref()
            .is_some_and(|claim| claim.phase == ClaimPhase::Pending && !claim.release);
        if !is_pending || self.side_patch {
            return;
        }

        let is_due = self.is_timeout_near(context, actions) || self.has_lost_limit(state, context);
        if let Some(cause) = is_due.then(|| context.wait_cause(state)).flatten() {
            if matches!(cause, Cause::NotFound(_)) {
                self.claim.missing_reported = self.view.attempt;
            }
            // A patch that fails is not repeated. The client's wait is bounded without it.
            self.claim.block_reported = self.view.attempt;
            let message = context.explain(state, &self.view.namespace, &cause);
            self.explain(cause.reason(), &message, context, actions);
        }
    }

    /// Returns `true` if a limit was deleted after the claim's arrival, and that is unreported. The
    /// client may be able to create the limit again.
    fn has_lost_limit(&self, state: &QueueState, context: &Context) -> bool {
        self.parsed().is_some_and(|wants| wants.deny_missing)
            && self.claim.missing_reported != self.view.attempt
            && self
                .referenced
                .iter()
                .any(|key| context.limits.requestable(key).is_none())
            && matches!(context.wait_cause(state), Some(Cause::NotFound(_)))
    }

    /// Returns `true` if the client's short timeout may be about to expire, and a try-once claim
    /// would be timed out now. The client gives up only once it has observed a reason, so a longer
    /// timeout never does worse than a shorter one.
    fn is_timeout_near(&self, context: &Context, actions: &mut Actions) -> bool {
        let Some(timeout) = self
            .parsed()
            .and_then(|wants| wants.timeout)
            .filter(|timeout| Span(0) < *timeout && *timeout <= SHORT_TIMEOUT_MAX)
        else {
            return false;
        };
        if self.claim.block_reported == self.view.attempt {
            return false;
        }

        let earliest = timeout.minus(TIMEOUT_RESOLUTION);
        let is_near = self.exceeds_timeout(earliest, context);
        if !is_near {
            let delay = self.time_remaining(earliest, context.now);
            let at = context
                .now
                .tick
                .after(delay.max(TIMEOUT_GRACE_POLL_INTERVAL));
            actions.push(Action::WakeAt(at));
        }
        is_near
    }
}
