//! The task's rare cases: failures, losses, withdrawn claims, takeovers and late creates.

use std::sync::Arc;
use std::time::Duration;

use tracing::{debug, warn};

use super::{NextClaim, Task};
use crate::claim::events::{Action, StoreCall, StoreResponse};
use crate::claim::lifecycle::is_take;
use crate::claim::next_step::must_retain_name;
use crate::claim::{orphans, recreate, transit};
use crate::data::{AcquireError, Loss, ReleaseError};
use crate::engine::{ClaimUpdate, UnfinishedTakeover};
use crate::holder::EventKind;
use crate::store::{ClaimVersion, StoreError};

/// The state of the create of the claim that a new one replaces.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EarlierCreate {
    /// Its outcome is known.
    Settled,
    /// It got no response, and may still be applied.
    InDoubt,
}

impl Task {
    /// Reports an error to the waiting caller, or handles it for running work.
    pub(super) fn fail(&mut self, error: AcquireError) {
        match self.running_work {
            None => self.caller.fail(error),
            Some(_) => self.on_requeue_failed(&error),
        }
    }

    /// Handles a claim that was denied because a limit or lock is missing.
    pub(super) fn on_limits_missing(&self) {
        let plan = self.caller.plan();
        // No caller will repeat the request of running work, so the task creates the objects.
        if self.running_work.is_some() {
            return recreate::spawn(&self.engine, plan);
        }

        // The next request with a template then creates its limits again.
        for wanted in plan.wanted().iter().filter(|wanted| !wanted.lock) {
            self.engine.forget_limit(&wanted.key);
        }
    }

    /// Reports a loss to the guard, or to the caller if it is still waiting for the slots.
    pub(super) fn on_lost(&mut self, loss: Loss) {
        self.holder_state.lose(loss.clone());
        if let (Loss::Expired, Some(registration)) = (&loss, &self.registration) {
            registration.mark_expired();
        }
        if let Some(error) = self.holder_state.renewal_error() {
            warn!(target: "sluice::client", claim = self.holder_state.name(), error, "failed to renew the lease; the slots are lost");
        }

        if let Some(follows) = self.holder_state.acquired_event() {
            self.emit_lost(loss.clone(), follows);
        } else {
            let why = format!(
                "{}: the claim was lost before the slots were acquired: {}",
                self.caller.plan().summary,
                self.holder_state.describe_loss(&loss)
            );
            self.caller.fail(AcquireError::Unavailable(why));
        }

        let claim = self.holder_state.name().to_owned();
        self.holder_state
            .finish(Err(ReleaseError::Lost { claim, loss }));
    }

    /// Emits the `Lost` event that follows the `Acquired` event with this ID.
    fn emit_lost(&self, loss: Loss, follows: u64) {
        self.emit(EventKind::Lost {
            loss,
            held: self.holder_state.held_for(),
            follows,
        });
    }

    /// Waits for a new permit after the claim of a waiting caller was withdrawn.
    pub(super) async fn requeue_caller(&mut self) -> NextClaim {
        self.restart_lifecycle(EarlierCreate::Settled);
        // A request that is exempt from admission control has no permit to wait for.
        let Some(permit) = &self.permit else {
            return NextClaim::Ready;
        };

        permit.requeue();
        match self.caller.wait_for(permit.admitted()).await {
            Some(_) => NextClaim::Ready,
            None => NextClaim::Unwanted,
        }
    }

    /// Replaces the state machine with one for a new claim.
    pub(super) fn restart_lifecycle(&mut self, earlier_create: EarlierCreate) {
        self.engine.record_done(&self.holder_state.uid());
        self.holder_state.clear_uid();
        let plan = Arc::clone(self.caller.plan());
        let create_in_doubt = earlier_create == EarlierCreate::InDoubt;
        self.lifecycle = self.lifecycle.restart(plan, create_in_doubt);
    }

    /// Locks the name of a pod-bound claim that is being resumed.
    pub(super) fn lock_name(&mut self) -> Result<StoreResponse, StoreError> {
        self.name_lock = self.engine.claim_names.take(self.holder_state.name());
        match self.name_lock {
            Some(_) => Ok(StoreResponse::Done),
            None => Err(StoreError::Unknown(
                "the claim name is locked by another process in this pod".to_owned(),
            )),
        }
    }

    /// Gives up a claim without releasing it, and records any wait for its previous holder.
    pub(super) fn leave_to_expire(&self) {
        let claim = self.holder_state.name();
        let uid = self.holder_state.uid();
        debug!(target: "sluice::client", claim, "leaving the claim to expire");
        self.engine.idle_claims.remove(&uid);
        self.engine.mark_untouchable(&uid);

        let wait = self
            .holder_state
            .lease(|lease, now| lease.predecessor_wait(now));
        if let Some((seq, since)) = wait.flatten() {
            let takeover = UnfinishedTakeover { uid, seq, since };
            self.engine.record_unfinished_takeover(claim, takeover);
        }
    }

    /// Reports that a later acquisition by this client took over the claim, and returns the error for
    /// the guard.
    pub(super) fn on_yielded(&self) -> ReleaseError {
        self.engine.idle_claims.remove(&self.holder_state.uid());
        if let Some(follows) = self.holder_state.acquired_event() {
            self.emit_lost(Loss::Adopted, follows);
        }
        ReleaseError::Lost {
            claim: self.holder_state.name().to_owned(),
            loss: Loss::Adopted,
        }
    }

    /// Replaces a release that must wait, and returns any other action unchanged.
    ///
    /// If the create of a take from a rate limit got no timely response, a copy of it may still arrive
    /// and be charged. That copy must find the name in use.
    pub(super) fn delay_release(&self, action: Action) -> Action {
        match action {
            Action::Send(StoreCall::Release(at, last)) if self.must_retain_name() => {
                Action::FinishAndReleaseLater(at, last)
            }
            action => action,
        }
    }

    fn must_retain_name(&self) -> bool {
        let claim = self.lifecycle.claim();
        must_retain_name(claim, self.engine.is_in_doubt(&claim.name))
    }

    /// Releases the claim that a late copy of a create has made after ours was gone. The watch
    /// delivered it to this task, so no other task can release it.
    pub(super) fn reap_late_create(&self) {
        if let Some(ClaimUpdate::Version(version)) = &*self.updates.borrow()
            && version.uid != self.holder_state.uid()
        {
            orphans::reap_if_stray(&self.engine, version);
        }
    }

    /// Records a take whose grant a network stall delayed. Returns that delay if the grant arrived in
    /// a burst, and otherwise zero.
    pub(super) fn measure_transit(&self, claim: &ClaimVersion) -> Duration {
        if !is_take(claim) {
            return Duration::ZERO;
        }

        let delay = transit::delay(
            claim,
            self.engine.store().server_time(),
            self.caller.waited(),
        );
        if delay.is_zero() {
            return delay;
        }

        let since_previous = self.engine.record_delayed_take();
        if since_previous.is_some_and(|interval| interval < transit::BURST_WITHIN) {
            delay
        } else {
            Duration::ZERO
        }
    }
}
