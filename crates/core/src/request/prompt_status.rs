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
pub(super) const TIMEOUT_RESOLUTION: Span = Span::seconds(1);
/// How long a claim on several limits waits before its status names the one that blocks it. Until
/// then, its client counts it against its pending claims on all of them. Shorter waits save the write.
const BLOCKING_LIMIT_DELAY: Span = Span(250);

impl Request {
    /// Reports why a claim is waiting if its limit was deleted, its short timeout is near, or it has
    /// several limits. `state` is the queue state that it is about to have.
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

        let is_due = self.is_block_due(context, actions) || self.has_lost_limit(state, context);
        if let Some(cause) = is_due.then(|| context.wait_cause(state)).flatten() {
            if matches!(cause, Cause::NotFound(_)) {
                self.claim.missing_reported = self.view.attempt;
            }
            // A patch that fails is not repeated. The client's wait is bounded without it.
            self.claim.block_reported = self.view.attempt;
            let message = context.explain(state, &self.view, &cause);
            self.explain(&cause, &message, context, actions);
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

    /// Returns the wait after which the client depends on a reason, if it does.
    ///
    /// With a short timeout, the client gives up only once it has observed a reason, so a longer
    /// timeout never does worse than a shorter one.
    fn block_report_delay(&self) -> Option<Span> {
        // A claim that tries once gets its reason with its timeout.
        let wants = self
            .parsed()
            .filter(|wants| wants.timeout != Some(Span(0)))?;
        let for_timeout = wants
            .timeout
            .filter(|timeout| *timeout <= SHORT_TIMEOUT_MAX)
            .map(|timeout| timeout.minus(TIMEOUT_RESOLUTION));
        let for_limit = (wants.mentions.len() > 1).then_some(BLOCKING_LIMIT_DELAY);
        for_timeout.into_iter().chain(for_limit).min()
    }

    /// Returns `true` if the client depends on a reason by now, and a try-once claim would be timed out.
    fn is_block_due(&self, context: &Context, actions: &mut Actions) -> bool {
        let Some(earliest) = self.block_report_delay() else {
            return false;
        };
        if self.claim.block_reported == self.view.attempt {
            return false;
        }

        let is_due = self.exceeds_timeout(earliest, context);
        if !is_due {
            let delay = self.time_remaining(earliest, context.now);
            let at = context
                .now
                .tick
                .after(delay.max(TIMEOUT_GRACE_POLL_INTERVAL));
            actions.push(Action::WakeAt(at));
        }
        is_due
    }
}
