//! Level-triggered reconciliation of a request: the recovery table of docs/internals/design.md 5.1,
//! as one `match`.
//!
//! The next step depends only on the current state: whether the holder has terminated, whether its
//! gate is open, which leases are durable, and which operations are in progress. A leader change, a
//! lost response and the normal case therefore all take the same path.

use super::abort::AbortReason;
use super::claim::Arrival;
use super::{Action, Actions, GrantBackoff, Phase, Release, ReleaseReason, Request};
use crate::data::{Attempt, End, LimitKey};
use crate::messages::{Cause, EventMessage};
use crate::queue::{Context, QueueState, ShapeId};

/// A row of the recovery table. If several apply, the first that is checked wins.
///
/// An ordinary request passes through `NoLease`, `Granting`, `Running` and `Ended`.
#[derive(Debug)]
enum Situation {
    /// The request has terminated or is gone.
    Ended(End),
    /// The request is known only from its leases.
    LeaseOnly,
    /// The request is a deleted Job whose pods may still be running.
    PodsLeft,
    /// The gate is open, so the request may be running and holds its slots.
    Running(End),
    /// The gate is closed again, which only happens after a restore from backup.
    GatedAgain,
    /// The attempt is being raised.
    Aborting,
    /// The grant is in progress.
    Granting,
    /// The request has a lease with a higher attempt than its own.
    NewerLease,
    /// A new claim will be denied if a live read of this limit confirms the cause.
    Unconfirmed(LimitKey),
    /// The request must stop waiting: it was denied on arrival, timed out or was superseded.
    GivesUp(AbortReason),
    /// The request has some or all leases of its current attempt, and there is capacity for the
    /// rest. A back-off needs none.
    Resumable(ShapeId),
    /// The request has leases of its current attempt, but the grant cannot be completed.
    Unresumable(AbortReason),
    /// The request has no lease of its current attempt, and belongs in this queue state.
    NoLease(QueueState),
    /// The request has no lease of its current attempt, and its shape cannot be determined.
    NoShape,
}

impl Request {
    /// Takes the step that the recovery table specifies for the request's current state.
    pub(crate) fn reconcile(&mut self, context: &Context, actions: &mut Actions) {
        self.record_wait_for_list(context);
        self.inherit_grace(context);
        let situation = match self.situation_unless_waiting(context) {
            Some(situation) => situation,
            None => match self.admit_on_arrival(context) {
                Arrival::Admitted => self.waiting_situation(context),
                Arrival::Denied(cause) => Situation::GivesUp(AbortReason::Denied(cause)),
                Arrival::NeedsRead(limit) => Situation::Unconfirmed(limit),
            },
        };

        if !matches!(situation, Situation::Ended(_)) && !self.view.is_gate_open() {
            // Leases of older attempts can never be granted.
            self.remove_older_leases(context, actions);
            // A request whose gate was restored from backup is not running, so it needs no
            // tentative leases.
            self.cancel_all_tentative(context, actions);
        }
        if !matches!(situation, Situation::Ended(_)) {
            self.report_unknown_annotation(actions);
        }

        match situation {
            Situation::Ended(end) => self.end(end, context, actions),
            Situation::LeaseOnly => self.read_holder(context, actions),
            Situation::PodsLeft => self.wait_for_pods(context, actions),
            Situation::Running(end) => self.reconcile_running(end, context, actions),
            Situation::GatedAgain => self.wait_again(actions),
            Situation::Aborting => self.continue_abort(context, actions),
            Situation::Granting => self.continue_grant(context, actions),
            Situation::NewerLease => self.abort(AbortReason::NoLongerFits, context, actions),
            Situation::Unconfirmed(limit) => actions.push(Action::ConfirmOnce(limit)),
            Situation::GivesUp(reason) => self.stop(reason, context, actions),
            Situation::Resumable(shape) => {
                self.resume_grant(shape, context, actions);
                self.check_deadlines(context, actions);
            }
            Situation::Unresumable(reason) => {
                self.stop(reason, context, actions);
                self.check_deadlines(context, actions);
            }
            Situation::NoLease(state) => {
                self.report_promptly(&state, context, actions);
                self.wake_once_queued(&state, context, actions);
                actions.push(Action::SetQueueState(state));
                self.check_deadlines(context, actions);
            }
            Situation::NoShape => self.check_deadlines(context, actions),
        }
        self.poll_if_unwatched(context, actions);
        self.track_stall(context, actions);
    }

    /// Returns the situation of a request that has terminated, is running, or has a grant or rollback
    /// to continue. Returns `None` if the request is only waiting.
    fn situation_unless_waiting(&self, context: &Context) -> Option<Situation> {
        let end = self.termination();
        if self.presence.pods_may_remain() {
            return Some(Situation::PodsLeft);
        }
        if self.is_lease_only() && !self.presence.is_gone() {
            return Some(Situation::LeaseOnly);
        }
        if self.presence.is_gone() || end == End::Confirmed {
            return Some(Situation::Ended(end));
        }
        if self.view.is_gate_open() {
            return Some(Situation::Running(end));
        }

        match &self.phase {
            Phase::Acquiring(_) | Phase::OpeningGate(..) => Some(Situation::Granting),
            Phase::Aborting(_) => Some(Situation::Aborting),
            Phase::Held => Some(Situation::GatedAgain),
            Phase::Waiting if self.has_newer_lease(context) => Some(Situation::NewerLease),
            Phase::Waiting => None,
        }
    }

    /// Returns `true` if a lease has a higher attempt than the request itself.
    fn has_newer_lease(&self, context: &Context) -> bool {
        self.view
            .attempt
            .is_some_and(|own| self.attempts(context).any(|(_, attempt)| attempt > own))
    }

    /// Returns the situation of a waiting request that was admitted.
    fn waiting_situation(&self, context: &Context) -> Situation {
        if let Some(cause) = self.allotment_denial(context) {
            return Situation::GivesUp(AbortReason::Denied(cause));
        }

        let cause = self.ineligibility(context);
        let is_final_attempt = self.view.attempt == Some(Attempt::TimedOut);
        if !is_final_attempt && self.timed_out(context) {
            return Situation::GivesUp(AbortReason::TimedOut);
        }

        // A waiting request has leases only if a grant was interrupted, as by a change of leader.
        let newest = self.attempts(context).map(|(_, attempt)| attempt).max();
        let has_current_lease = newest.is_some() && newest >= self.view.attempt;
        // If possible, complete a grant that an earlier leader started instead of superseding it.
        if !is_final_attempt
            && !has_current_lease
            && !self.view.deleting
            && self.is_superseded(context)
        {
            return Situation::GivesUp(AbortReason::Denied(Cause::Superseded));
        }

        if has_current_lease {
            return self.interrupted_grant(cause.as_ref(), context);
        }
        let Some(id) = self.queue_state.shape() else {
            return Situation::NoShape;
        };
        match cause {
            Some(cause) => Situation::NoLease(QueueState::Ineligible(id, cause)),
            None if self.is_back_off() => Situation::Resumable(id),
            // Wait until the leases of older attempts have been removed.
            None if newest.is_some() => {
                Situation::NoLease(QueueState::Ineligible(id, Cause::Unsettled))
            }
            None => Situation::NoLease(QueueState::Queued(id, self.rank())),
        }
    }

    /// Returns the situation of a waiting request that has leases of its current attempt.
    fn interrupted_grant(&self, ineligibility: Option<&Cause>, context: &Context) -> Situation {
        match self.queue_state.shape() {
            Some(id) if ineligibility.is_none() && self.can_resume_grant(id, context) => {
                Situation::Resumable(id)
            }
            Some(_) => Situation::Unresumable(AbortReason::NoLongerFits),
            None => Situation::Unresumable(AbortReason::Edited),
        }
    }

    /// Emits one event for a misspelt annotation key. Users of workflow engines do not see
    /// admission warnings.
    fn report_unknown_annotation(&mut self, actions: &mut Actions) {
        if let Some(warning) = &self.view.unknown_annotation
            && !std::mem::replace(&mut self.unknown_annotation_reported, true)
        {
            let message = EventMessage::UnknownAnnotation(warning.to_string());
            actions.push(Action::Emit(message));
        }
    }

    fn remove_older_leases(&self, context: &Context, actions: &mut Actions) {
        let Some(attempt) = self.view.attempt else {
            return;
        };
        let older = self
            .attempts(context)
            .filter(|(_, lease_attempt)| *lease_attempt < attempt);
        let void = Release {
            reason: ReleaseReason::Void,
            used: false,
        };
        actions.extend(older.map(|(key, _)| Action::Release(key.clone(), void)));
    }

    /// Resumes waiting after a restore from backup, the only way that an open gate closes again.
    fn wait_again(&mut self, actions: &mut Actions) {
        self.phase = Phase::Waiting;
        actions.push(Action::Requeue);
    }

    /// Returns why the request is ineligible regardless of its limits, if it is.
    fn ineligibility(&self, context: &Context) -> Option<Cause> {
        if self.view.deleting {
            return Some(Cause::RequestDeleting);
        }
        if self.view.attempt == Some(Attempt::TimedOut) {
            return Some(self.final_cause(context));
        }
        if let Some(key) = self.released_while_gated(context) {
            return Some(Cause::released_while_gated(key));
        }
        if let Some(GrantBackoff { until, cause }) = &self.retry_after
            && *until > context.now.tick
        {
            return Some(cause.clone());
        }

        if self.view.gates.others {
            return Some(Cause::ForeignGate);
        }
        self.pods_only_cause(context)
    }

    /// Polls a request that the watch does not cover, and restores its label.
    fn poll_if_unwatched(&mut self, context: &Context, actions: &mut Actions) {
        if self.is_finished() {
            return;
        }
        let may_exist = self.presence.may_exist();
        if self.is_unwatched() && !self.is_lease_only() && may_exist && !self.is_being_deleted() {
            self.request_read(context, actions);
            self.relabel(context, actions);
        }
    }
}
