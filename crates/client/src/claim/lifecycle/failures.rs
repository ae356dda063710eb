//! The rare transitions of a [`ClaimLifecycle`]: another process has the claim, or it is rejected,
//! expires or is lost.

use std::time::Duration;

use sluice_api::claim::{ClaimPhase, SlotClaimStatus};
use sluice_core::is_missing;

use super::{ClaimLifecycle, LifecycleState, ReleaseCause};
use crate::claim::events::{Action, EventContext, StoreCall, TaskOutcome};
use crate::claim::releasing::{Fallback, Releasing};
use crate::data::printable::printable;
use crate::data::{AcquireError, Loss, Plan};
use crate::holder::{ClaimLease, Intent};
use crate::store::ClaimVersion;

impl ClaimLifecycle {
    /// Handles the discovery that a predecessor may be using the claim with this name. A request that
    /// tries once cannot wait for it.
    pub(super) fn on_occupied(&mut self) {
        self.report_blocked();
        if !self.params.plan.may_wait() && !self.has_caller_given_up {
            self.has_caller_given_up = true;
            self.actions.push(Action::TimedOut);
        }
    }

    /// Handles a pending claim that another process with the same ID has taken over.
    pub(super) fn on_taken_over(&mut self) -> LifecycleState {
        self.actions.push(Action::Fail(AcquireError::IdConflict {
            id: self.params.name.clone(),
            detail: "another process took it over".to_owned(),
        }));
        self.finish(TaskOutcome::Finished)
    }

    /// Handles a poll that did not find the pending claim.
    pub(super) fn on_pending_claim_gone(&mut self, cx: &EventContext) -> LifecycleState {
        // It may have been granted, and have expired, while the server was unreachable.
        if self.was_server_unreachable && self.can_requeue_unused() {
            return self.requeue(None, cx);
        }
        self.fail_pending(Loss::Gone, "the claim was deleted while waiting")
    }

    /// Handles a pending claim that the controller moved to a final phase.
    pub(super) fn on_final_phase(&mut self, cx: &EventContext) -> LifecycleState {
        // The claim was granted and expired before this process observed the grant.
        if self.claim.has_expired() && self.can_requeue_unused() {
            return self.requeue(None, cx);
        }

        let status = &self.claim.status;
        let phase = status.phase;
        // Running work has no caller to receive an error, so it loses its slots.
        if self.params.plan.is_work_running
            && matches!(phase, ClaimPhase::Revoked | ClaimPhase::Released)
        {
            let loss = Loss::Revoked(format!("{}: {}", status.reason, status.message));
            self.actions.push(Action::Lost(loss));
            return self.finish(TaskOutcome::Finished);
        }

        if is_missing(&status.reason) {
            self.actions.push(Action::LimitsMissing);
        }
        self.actions.push(match phase {
            ClaimPhase::TimedOut => Action::TimedOut,
            _ => Action::Fail(final_error(&self.claim, &self.params.plan)),
        });

        if matches!(phase, ClaimPhase::TimedOut | ClaimPhase::Denied) {
            // The response to an in-flight read must not be mistaken for that of the deletion.
            self.abandon_request();
            return LifecycleState::Rejected;
        }
        self.finish(TaskOutcome::Finished)
    }

    /// Finishes the task after someone else ended the pending claim. Running work gets `loss`, and a
    /// waiting caller gets `message`.
    pub(super) fn fail_pending(&mut self, loss: Loss, message: &str) -> LifecycleState {
        let plan = &self.params.plan;
        self.actions.push(if plan.is_work_running {
            Action::Lost(loss)
        } else {
            Action::Fail(AcquireError::Unavailable(format!(
                "{}: {message}",
                plan.summary
            )))
        });
        self.finish(TaskOutcome::Finished)
    }

    /// Deletes a rejected claim once its error has been delivered. A caller drops its guard when it
    /// receives the error, and running work has no caller.
    pub(super) fn delete_rejected(&mut self) {
        let is_error_delivered = self.intent != Intent::Keep || self.params.plan.is_work_running;
        if is_error_delivered && self.in_flight.is_none() {
            self.send(StoreCall::Delete(self.claim.uid.clone()));
        }
    }

    /// Reports that a granted claim has expired, or was revoked, deleted or taken over.
    pub(super) fn on_lost(&mut self, lease: &ClaimLease) -> LifecycleState {
        let loss = lease.loss().cloned().unwrap_or(Loss::Expired);
        self.actions.push(Action::Lost(loss.clone()));
        self.abandon_request();
        LifecycleState::Lost(loss)
    }

    /// Handles the drop of a lost claim's guard. Releases the claim if it is still ours, which may
    /// free its slots before the lease expires.
    pub(super) fn release_lost(
        &mut self,
        loss: &Loss,
        lease: Option<&ClaimLease>,
        cx: &EventContext,
    ) -> LifecycleState {
        let predecessor_may_hold = lease.is_some_and(|lease| lease.predecessor_may_hold(cx.now));
        let is_ours = matches!(loss, Loss::Expired | Loss::Revoked(_)) && !predecessor_may_hold;
        if !is_ours || self.intent != Intent::Release {
            return self.finish(TaskOutcome::Finished);
        }

        // The claim has a new lease, for which the next holder must not wait.
        if lease.is_some_and(ClaimLease::is_renewed_after_loss) {
            return self.release(ReleaseCause::Lost, lease, cx);
        }

        self.abandon_request();
        let claim = self.claim.at();
        let sequence = self.sequence(lease);
        // The controller never expires a pod-bound claim, so only this release frees its slots.
        let releasing = if *loss == Loss::Expired && self.is_pod_bound() {
            Releasing::until_confirmed(
                claim,
                sequence,
                Fallback::PodTermination,
                Duration::ZERO,
                cx.now,
            )
        } else {
            Releasing::once(claim, sequence, cx.now)
        };
        LifecycleState::Releasing(Box::new(releasing), ReleaseCause::Lost)
    }

    /// Returns whether a grant that expired before it was used can be replaced by a new claim. A
    /// claim that another process may be using must not be released, and a new `only_latest` claim
    /// would supersede requests that arrived later.
    pub(super) fn can_requeue_unused(&self) -> bool {
        let plan = &self.params.plan;
        self.is_wanted()
            && plan.may_wait()
            && plan.spec.only_latest.is_none()
            && self.params.detached.is_none()
            && (plan.is_work_running || !self.origin.predecessor_may_hold())
    }

    /// Releases an expired claim, which frees its name for the next one.
    pub(super) fn requeue(
        &mut self,
        lease: Option<&ClaimLease>,
        cx: &EventContext,
    ) -> LifecycleState {
        self.actions.push(Action::Requeue);
        self.release(ReleaseCause::Requeue, lease, cx)
    }
}

/// Returns the error for a pending claim that was denied, revoked or released.
fn final_error(claim: &ClaimVersion, plan: &Plan) -> AcquireError {
    let SlotClaimStatus {
        phase,
        reason,
        message,
        ..
    } = &claim.status;
    if *phase == ClaimPhase::Denied {
        return AcquireError::denied(&plan.summary, &claim.status);
    }
    AcquireError::Unavailable(format!(
        "{}: the claim became {phase:?} ({reason}) before the slots were acquired: {}",
        plan.summary,
        printable(message)
    ))
}
