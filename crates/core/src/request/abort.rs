//! Rolls back a grant, or stops a request from waiting, by the *abort first* rule
//! (docs/internals/design.md 5.1).
//!
//! The controller raises the attempt with a patch that tests the UID, the old attempt and the
//! presence of the gate. Leases of older attempts may be removed only after that patch is durable.
//! A deposed leader's caches may be stale, so before the patch is sent, live reads of the request
//! and its limits confirm that no controller with a higher epoch is active. A request that times
//! out is first raised to the final attempt, and then failed.

use std::collections::BTreeSet;

use super::patch_retry::{PatchRetry, PatchState};
use super::{Action, Actions, GrantBackoff, Phase, Request};
use crate::data::bounds::{RECOUNT_RAISE_TIMEOUT, REJECTED_GRANT_BACKOFF};
use crate::data::{Attempt, ClaimAction, ClaimPhase, End, LimitKey, RequestAction, Tick};
use crate::messages::{Cause, WaitMessage};
use crate::queue::{Context, QueueState};

/// An abort in progress.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Abort {
    from: Attempt,
    to: Attempt,
    reason: AbortReason,
    /// The status message for a claim that is denied or times out.
    message: Box<WaitMessage>,
    pub(super) retry: PatchRetry,
    /// Whether the request must be read live before the patch is sent.
    pub(super) needs_read: bool,
    /// Limits that must be read live before the patch is sent, to confirm that no controller with a
    /// higher epoch has written them.
    pub(super) unconfirmed: BTreeSet<LimitKey>,
}

/// The reason for raising an attempt.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum AbortReason {
    /// The request's annotations or labels changed.
    Edited,
    /// The request is being deleted.
    Deleting,
    /// A lease of the grant no longer fits, or is gone.
    NoLongerFits,
    /// One of the request's limits is being recounted.
    Recount,
    /// The request timed out.
    TimedOut,
    /// The API server keeps rejecting the patch that opens the gate.
    GateRejected,
    /// The request was denied on arrival, or superseded by a newer request.
    Denied(Cause),
}

impl Request {
    /// Stops a grant or a wait. Raises the attempt unless it is safe to simply resume waiting.
    pub(super) fn stop(&mut self, reason: AbortReason, context: &Context, actions: &mut Actions) {
        self.cancel_queued(actions);
        let has_current =
            |(_, lease_attempt): (&LimitKey, Attempt)| Some(lease_attempt) >= self.view.attempt;
        let planned = self.plan().into_iter().flat_map(|plan| plan.entries.keys());
        let mut limits = planned
            .chain(&self.held)
            .filter_map(|key| context.limits.get(key));
        let may_be_durable = self.attempts(context).any(has_current)
            || limits.any(|limit| limit.has_lease_in_flight(self.uid()))
            || matches!(self.phase, Phase::OpeningGate(..));
        let must_raise = matches!(
            reason,
            AbortReason::TimedOut | AbortReason::Recount | AbortReason::Denied(_)
        );
        if may_be_durable || must_raise {
            self.abort(reason, context, actions);
        } else {
            self.phase = Phase::Waiting;
            actions.push(Action::Requeue);
        }
    }

    /// Stops the grant for a recount. No grant that started before the recount may complete.
    pub(crate) fn stop_for_recount(&mut self, context: &Context, actions: &mut Actions) {
        self.stop(AbortReason::Recount, context, actions);
    }

    /// Starts raising the attempt, which invalidates all older leases and any older patch that
    /// would open the gate.
    pub(super) fn abort(&mut self, reason: AbortReason, context: &Context, actions: &mut Actions) {
        let now = context.now.tick;
        let Some(from) = self.view.attempt else {
            return;
        };

        let highest = self
            .attempts(context)
            .map(|(_, attempt)| attempt)
            .fold(from, Attempt::max);
        let to = match reason {
            AbortReason::TimedOut | AbortReason::Denied(_) => Attempt::TimedOut,
            // There is no attempt above the final one. A lease with the final attempt belongs to a
            // pod that timed out and then had its gate removed manually. If a restore from backup
            // brings the gate back, the pod must time out again: any lower attempt would stay below
            // the lease's, and would be raised indefinitely.
            AbortReason::Edited
            | AbortReason::Deleting
            | AbortReason::NoLongerFits
            | AbortReason::Recount
            | AbortReason::GateRejected => highest.next().unwrap_or(Attempt::TimedOut),
        };
        if to <= from {
            return;
        }

        if reason == AbortReason::TimedOut && !self.is_claim() {
            self.record_timeout_cause(context);
        }
        // Build the message now, because the original cause is no longer available once the abort
        // has started. It is written only to a claim that reaches the final attempt.
        let message = if let AbortReason::Denied(cause) = &reason {
            context.explain(&self.queue_state, &self.view, cause)
        } else if self.is_claim() && to == Attempt::TimedOut {
            // The phase reports the timeout, and clients state their own, so the cause is enough.
            self.explain_wait(context)
                .unwrap_or_else(|| self.explain_timeout(context))
        } else {
            String::new().into()
        };
        let rejection = self.retry_mut().and_then(|retry| retry.message.take());

        // A recount starts with a write of our epoch and a consistent list, so no further reads are
        // needed.
        let is_proven = reason == AbortReason::Recount;
        self.phase = Phase::Aborting(Abort {
            from,
            to,
            reason,
            message: Box::new(message),
            retry: PatchRetry {
                message: rejection,
                ..PatchRetry::new(now)
            },
            needs_read: !is_proven,
            unconfirmed: if is_proven {
                BTreeSet::new()
            } else {
                self.limits_to_confirm(context)
            },
        });
        self.live_read.schedule(now);
        if let Some(id) = self.queue_state.shape() {
            actions.push(Action::SetQueueState(QueueState::Ineligible(
                id,
                Cause::Unsettled,
            )));
        }
        self.send_abort(context, actions);
    }

    /// Returns the limits that a newer leader would have written if it had granted this request
    /// anything.
    fn limits_to_confirm(&self, context: &Context) -> BTreeSet<LimitKey> {
        let exists = |key: &&LimitKey| context.limits.existing(key).is_some();
        self.referenced
            .iter()
            .chain(&self.held)
            .filter(exists)
            .cloned()
            .collect()
    }

    /// Advances an abort in progress.
    pub(super) fn continue_abort(&mut self, context: &Context, actions: &mut Actions) {
        let Phase::Aborting(abort) = &self.phase else {
            return;
        };
        if self.view.attempt != Some(abort.from) {
            self.complete_abort(context, actions);
            return;
        }

        // The API server is responding, but the attempt cannot be raised. Report the cause on the
        // request; only an administrator can free its slots.
        if let Some(id) = self.queue_state.shape()
            && abort
                .retry
                .has_failed_for(RECOUNT_RAISE_TIMEOUT, context.now.tick)
        {
            let message = abort.retry.message.clone().unwrap_or_default();
            let cause = Cause::RevealRefused(message);
            actions.push(Action::SetQueueState(QueueState::Ineligible(id, cause)));
            self.free_if_released(context, actions);
        }
        self.send_abort(context, actions);
    }

    /// Requests any outstanding live reads, and sends the patch once they have completed.
    fn send_abort(&mut self, context: &Context, actions: &mut Actions) {
        let now = context.now.tick;
        let Phase::Aborting(abort) = &mut self.phase else {
            return;
        };

        abort
            .unconfirmed
            .retain(|key| context.limits.existing(key).is_some());
        actions.extend(abort.unconfirmed.iter().cloned().map(Action::ConfirmOnce));
        if abort.needs_read {
            self.request_read(context, actions);
            return;
        }
        let Some(gate) = self.view.gates.ours else {
            return;
        };

        if !abort.unconfirmed.is_empty() {
            return;
        }
        match abort.retry.state {
            PatchState::InFlight => {}
            PatchState::InDoubt => self.request_read(context, actions),
            PatchState::Due(at) if at > now => actions.push(Action::WakeAt(at)),
            PatchState::Due(_) => {
                abort.retry.state = PatchState::InFlight;
                let action = match &self.view.claim {
                    Some(_) => RequestAction::Claim(abort.for_claim()),
                    None => RequestAction::RaiseAttempt {
                        from: self.view.text.attempt.clone(),
                        gate,
                        to: abort.to,
                    },
                };
                actions.push(Action::Patch(action));
            }
        }
    }

    /// Completes the abort after this or another writer has raised the attempt.
    ///
    /// A request whose gate could not be opened is normally parked. However, if the abort patch
    /// also failed at first, both patches had a common cause that is now resolved, such as a
    /// webhook outage, so the request is eligible again immediately.
    fn complete_abort(&mut self, context: &Context, actions: &mut Actions) {
        actions.push(Action::Aborted);
        if let Phase::Aborting(abort) = &mut self.phase
            && abort.reason == AbortReason::GateRejected
            && abort.retry.failing_since.is_none()
        {
            let until = context.now.tick.after(REJECTED_GRANT_BACKOFF);
            let message = abort.retry.message.take().unwrap_or_default();
            self.retry_after = Some(GrantBackoff {
                until,
                cause: Cause::RevealRefused(message),
            });
            actions.push(Action::WakeAt(until));
        }
        self.phase = Phase::Waiting;
        actions.push(Action::Requeue);
    }

    /// Returns `true` if the request has a durable or in-flight lease of a grant that was stopped,
    /// and nothing delays the removal of that lease.
    pub(crate) fn is_rolling_back(&self, context: &Context) -> bool {
        let has_lease = || !self.held.is_empty() || self.may_get_lease(context);
        match &self.phase {
            Phase::Aborting(abort) => abort.retry.failing_since.is_none() && has_lease(),
            Phase::Waiting => !self.is_lease_only() && has_lease(),
            Phase::Acquiring(_) | Phase::OpeningGate(..) => false,
            // Its durable leases are already being released.
            Phase::Held => self.termination() == End::Confirmed && self.may_get_lease(context),
        }
    }

    /// Returns the API server's latest message about the patch of an abort in progress.
    pub(crate) fn abort_rejection(&self) -> Option<&str> {
        match &self.phase {
            Phase::Aborting(abort) => Some(abort.retry.message.as_deref().unwrap_or_default()),
            Phase::Waiting | Phase::Acquiring(_) | Phase::OpeningGate(..) | Phase::Held => None,
        }
    }

    /// Returns whether the abort has been failing for so long that nothing should wait for it, or
    /// `None` if no abort is in progress.
    pub(crate) fn is_abort_stuck(&self, now: Tick) -> Option<bool> {
        match &self.phase {
            Phase::Aborting(abort) => Some(abort.retry.has_failed_for(RECOUNT_RAISE_TIMEOUT, now)),
            Phase::Waiting | Phase::Acquiring(_) | Phase::OpeningGate(..) | Phase::Held => None,
        }
    }
}

impl Abort {
    /// Returns the patch that raises a claim's attempt. For the final attempt, the patch also sets
    /// a terminal phase.
    fn for_claim(&self) -> ClaimAction {
        let from = self.from;
        if self.to != Attempt::TimedOut {
            return ClaimAction::RaiseAttempt { from, to: self.to };
        }

        let (phase, reason) = match &self.reason {
            AbortReason::Denied(cause) => (ClaimPhase::Denied, cause.reason()),
            AbortReason::Edited
            | AbortReason::Deleting
            | AbortReason::NoLongerFits
            | AbortReason::Recount
            | AbortReason::TimedOut
            | AbortReason::GateRejected => (ClaimPhase::TimedOut, Cause::TimedOut.reason()),
        };
        ClaimAction::Refuse {
            from,
            phase,
            reason,
            message: self.message.text.as_str().into(),
            ahead: self.message.ahead,
            limit: self.message.limit.clone(),
            other_kind_exists: self.message.other_kind_exists,
        }
    }
}
