//! The task's side of `on_loss(Continue)`: work that keeps running after its claim has expired.
//!
//! The guard stays valid, and the task queues a new claim so that the limits count the work again.
//! No caller is waiting for that claim, so failures are logged and retried.
//!
//! Only an expiry or a vanished claim leads to a new claim; any other revocation is a loss. A read
//! confirms the expiry, because the watch may not have delivered a later release yet.

use std::time::Duration;

use futures::future::OptionFuture;
use tracing::warn;

use super::recovery::EarlierCreate;
use super::{NextClaim, Task};
use crate::claim::enqueue;
use crate::claim::events::TaskOutcome;
use crate::claim::next_step::Demand;
use crate::data::{AcquireError, Loss, Plan};
use crate::engine::Permit;
use crate::store::ClaimVersion;

/// Whether running work is counted by its limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WorkState {
    /// Its lease is valid.
    Counted,
    /// Its lease has expired, but the claim may still be granted.
    Overdue,
    /// Its claim has expired, and a new one is waiting.
    Queued,
    /// The attempt to queue a new claim failed, and is being retried.
    Failing,
}

impl Task {
    /// Records that the work starts under this claim, and will continue after a loss. Fails if the
    /// grant does not allow that.
    pub(super) fn start_work(&mut self, claim: &ClaimVersion) -> Result<(), AcquireError> {
        let plan = self.caller.plan();
        if let Some(error) = reject_names(claim, plan) {
            return Err(error);
        }

        let max_hold = plan
            .spec
            .max_hold_seconds
            .map(|seconds| Duration::from_secs(seconds.unsigned_abs().into()));
        self.holder_state.continue_on_loss(max_hold);
        self.running_work = Some(WorkState::Counted);
        Ok(())
    }

    /// Logs when the lease of running work expires or is renewed again, and enforces its `max_hold`.
    /// Returns the time until that is reached, or `None` if there is no such work or bound.
    pub(super) fn supervise_work(&mut self) -> Option<Duration> {
        let state = self.running_work?;
        // `None` if there is no claim, or it is lost.
        let is_overdue = self
            .holder_state
            .lease(|lease, _| lease.loss().is_none().then(|| lease.is_overdue()))
            .flatten();
        match (state, is_overdue) {
            (WorkState::Counted, Some(true)) => self.set_work_state(WorkState::Overdue),
            (WorkState::Overdue, Some(false)) => self.set_work_state(WorkState::Counted),
            _ => {}
        }

        self.holder_state.check_max_hold()
    }

    /// Prepares a new claim for running work, after the previous one ended with `outcome`.
    pub(super) async fn requeue_work(
        &mut self,
        outcome: &TaskOutcome,
        delay: Option<Duration>,
    ) -> NextClaim {
        let mut earlier_create = EarlierCreate::Settled;
        if let TaskOutcome::NoClaim {
            error: Some(error),
            in_doubt,
            ..
        } = outcome
        {
            self.on_requeue_failed(error);
            if *in_doubt {
                earlier_create = EarlierCreate::InDoubt;
            }
        }

        self.caller.requeue_work();
        self.permit = enqueue(&self.engine, self.caller.plan());
        let permit = self.permit.as_ref();
        let ready = async {
            if let Some(delay) = delay {
                tokio::time::sleep(delay).await;
            }
            OptionFuture::from(permit.map(Permit::admitted)).await
        };
        // The wait also ends if the guard is dropped, or the work reaches its `max_hold`.
        let left = self.holder_state.check_max_hold().unwrap_or(Duration::MAX);
        self.caller
            .wait_for(tokio::time::timeout(left, ready))
            .await;
        if self.demand() != Demand::RunningWork {
            return NextClaim::Unwanted;
        }

        self.restart_lifecycle(earlier_create);
        NextClaim::Ready
    }

    /// Handles the grant of the new claim.
    pub(super) fn on_work_counted_again(&mut self, claim: &ClaimVersion) {
        self.engine.idle_claims.remove(&claim.uid);
        self.set_work_state(WorkState::Counted);
    }

    /// Handles an error of the new claim. The request is retried, unless another process has taken
    /// over its ID, and with it the work.
    pub(super) fn on_requeue_failed(&mut self, error: &AcquireError) {
        if matches!(error, AcquireError::IdConflict { .. }) && self.caller.plan().id.is_some() {
            self.on_lost(Loss::Adopted);
        } else if let Some(state) = &mut self.running_work {
            state.fail(error);
        }
    }

    /// Updates the state of the running work, if there is any.
    pub(super) fn set_work_state(&mut self, next: WorkState) {
        if let Some(state) = &mut self.running_work {
            state.enter(next, self.caller.plan());
        }
    }
}

impl WorkState {
    /// Moves to `next`, and logs the transition if there is one.
    fn enter(&mut self, next: Self, plan: &Plan) {
        let message = match (std::mem::replace(self, next), next) {
            (Self::Counted, Self::Overdue) => {
                "the lease has expired; the work continues, and renewals are retried"
            }
            (Self::Counted | Self::Overdue, Self::Queued) => {
                "the claim has expired; the work continues uncounted until the request is granted again"
            }
            (Self::Overdue | Self::Queued | Self::Failing, Self::Counted) => {
                "the slots are held again"
            }
            _ => return,
        };
        warn!(target: "sluice::client", outage = ?next, "{}: {message}", plan.summary);
    }

    /// Records that queueing the request again failed.
    fn fail(&mut self, error: &AcquireError) {
        if std::mem::replace(self, Self::Failing) != Self::Failing {
            warn!(
                target: "sluice::client", outage = ?Self::Failing,
                "failed to queue the request again: {error}; the work continues uncounted, and the request is retried"
            );
        }
    }
}

/// Returns the error for a grant whose work must not continue without it.
fn reject_names(claim: &ClaimVersion, plan: &Plan) -> Option<AcquireError> {
    let named = claim
        .status
        .grants
        .iter()
        .find(|grant| !grant.slot_names.is_empty())?;
    Some(AcquireError::Invalid(format!(
        "{}: limit {} has slot names, so the work cannot continue after a loss: another holder would receive the same \
         name; remove the on-loss option, or use a longer lease",
        plan.summary, named.key
    )))
}
