//! The driver for one claim's state machine: executes its actions and feeds it events.

use std::sync::{Arc, Once};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, OptionFuture};
use tokio::sync::watch;
use tracing::{debug, warn};

use super::caller::{Caller, GiveUpReason};
use super::context::event_context;
use super::events::{Action, LifecycleEvent, StoreCall, StoreResponse, TaskOutcome};
use super::lifecycle::{ClaimLifecycle, is_take};
use super::next_step::{ClaimEnd, Demand, NextStep, must_retain_name, next_step};
use super::requeue::{self, Stage};
use super::{orphans, recreate, store_calls, transit};
use crate::data::{AcquireError, Loss, OnLoss, ReleaseError, SeededBug, Token, sleep};
use crate::engine::{
    ClaimUpdate, Engine, NameLock, Permit, Registration, TaskCountGuard, UnfinishedTakeover,
};
use crate::hold::{EventKind, Grant, HolderState, Intent};
use crate::store::{ClaimVersion, StoreError};

/// A request in flight.
type InFlightCall = BoxFuture<'static, Result<StoreResponse, StoreError>>;

/// The task that manages one claim.
///
/// Field order matters: the claim name must be freed before the task leaves the engine's task
/// count.
pub(super) struct Task {
    lifecycle: ClaimLifecycle,
    caller: Caller,
    holder_state: Arc<HolderState>,
    engine: Arc<Engine>,
    updates: watch::Receiver<Option<ClaimUpdate>>,
    /// Locks the claim name in the pod until the claim is released or this task finishes.
    name_lock: Option<NameLock>,
    registration: Option<Registration>,
    /// Held for as long as the claim is pending, unless it is exempt from admission control.
    permit: Option<Permit>,
    /// Set once the work has started, if it continues after a loss.
    stage: Option<Stage>,
    _task_guard: TaskCountGuard,
}

impl Task {
    pub(super) fn new(
        lifecycle: ClaimLifecycle,
        caller: Caller,
        holder_state: Arc<HolderState>,
        registration: Registration,
        task_guard: TaskCountGuard,
        name_lock: Option<NameLock>,
    ) -> Self {
        Self {
            lifecycle,
            caller,
            holder_state,
            engine: Arc::clone(task_guard.engine()),
            updates: registration.updates.clone(),
            name_lock,
            registration: Some(registration),
            permit: None,
            stage: None,
            _task_guard: task_guard,
        }
    }

    /// Sets the permit under which the claim is created.
    pub(super) fn with_permit(self, permit: Option<Permit>) -> Self {
        Self { permit, ..self }
    }

    /// Runs the task to completion.
    pub(super) async fn run(mut self) {
        loop {
            let end = self.drive().await;
            match next_step(&end, self.demand()) {
                NextStep::Finish => return self.finish(end.outcome),
                NextStep::FailWithdrawal => {
                    let request = &self.caller.plan().summary;
                    let message =
                        format!("{request}: failed to withdraw its claim; retry the request");
                    self.caller.fail(AcquireError::Unavailable(message));
                    return self.finish(end.outcome);
                }
                NextStep::Requeue => {
                    if !self.requeue().await {
                        return self.holder_state.finish(Ok(()));
                    }
                }
                NextStep::ContinueUncounted { delay } => {
                    if !self.requeue_work(&end.outcome, delay).await {
                        return self.finish(end.outcome);
                    }
                }
            }
        }
    }

    fn demand(&self) -> Demand {
        if self.caller.is_waiting() {
            return Demand::WaitingCaller;
        }

        let is_running =
            self.holder_state.intent() == Intent::Keep && self.holder_state.loss().is_none();
        if self.stage.is_some() && is_running {
            Demand::RunningWork
        } else {
            Demand::None
        }
    }

    /// Waits for a new permit after the claim was withdrawn. Returns false if the caller gives up first.
    async fn requeue(&mut self) -> bool {
        self.restart(false);
        let Some(permit) = &self.permit else {
            return true;
        };

        permit.requeue();
        self.caller.wait_for(permit.admitted()).await.is_some()
    }

    /// Prepares a new claim for work that continues. Returns false if the work ends first.
    async fn requeue_work(&mut self, outcome: &TaskOutcome, delay: Option<Duration>) -> bool {
        let mut in_doubt = false;
        if let TaskOutcome::NoClaim {
            error: Some(error),
            in_doubt: is_open,
            ..
        } = outcome
        {
            self.fail(error.clone());
            in_doubt = *is_open;
        }

        self.caller.requeue_work();
        self.permit = super::enqueue(&self.engine, self.caller.plan());
        let permit = self.permit.as_ref();
        let ready = async {
            if let Some(delay) = delay {
                tokio::time::sleep(delay).await;
            }
            OptionFuture::from(permit.map(Permit::admitted)).await
        };
        let left = self.holder_state.check_max_hold().unwrap_or(Duration::MAX);
        self.caller
            .wait_for(tokio::time::timeout(left, ready))
            .await;
        if self.demand() != Demand::RunningWork {
            return false;
        }

        self.restart(in_doubt);
        true
    }

    fn restart(&mut self, create_in_doubt: bool) {
        self.engine.record_done(&self.holder_state.uid());
        self.holder_state.set_uid("");
        let plan = Arc::clone(self.caller.plan());
        self.lifecycle = self.lifecycle.restart(plan, create_in_doubt);
    }

    /// Reports an error to the waiting caller, or handles it for running work.
    fn fail(&mut self, error: AcquireError) {
        let has_id = self.caller.plan().id.is_some();
        match (&mut self.stage, error) {
            (None, error) => self.caller.fail(error),
            (Some(_), AcquireError::IdConflict { .. }) if has_id => self.lost(Loss::Adopted),
            (Some(stage), error) => stage.fail(&error),
        }
    }

    /// Logs a transition of running work whose claim is granted, and enforces its `max_hold`.
    /// Returns the time until that is reached.
    fn check_continuation(&mut self) -> Option<Duration> {
        let stage = self.stage.as_mut()?;
        let lease = self
            .holder_state
            .lease(|it, _| it.loss().is_none().then(|| it.is_overdue()));
        match (*stage, lease.flatten()) {
            (Stage::Counted, Some(true)) => stage.enter(Stage::Overdue, self.caller.plan()),
            (Stage::Overdue, Some(false)) => stage.enter(Stage::Counted, self.caller.plan()),
            _ => {}
        }

        self.holder_state.check_max_hold()
    }

    /// Drives the state machine until its claim has ended.
    async fn drive(&mut self) -> ClaimEnd {
        let mut was_withdrawn = false;
        let mut in_flight: Option<InFlightCall> = None;
        let mut event = LifecycleEvent::Timer;
        loop {
            let cx = event_context(&self.engine);
            let (actions, next_wakeup) = self.holder_state.with_lease(|lease| {
                let actions = self.lifecycle.handle(event, lease, &cx);
                (actions, self.lifecycle.next_wakeup(lease.as_ref(), &cx))
            });
            self.caller
                .record_reason(&self.lifecycle.claim().status.reason);
            for action in actions {
                match action {
                    Action::Send(StoreCall::Release(at, last)) if self.must_retain_name() => {
                        orphans::release_after_late_creates(&self.engine, at, last);
                        return ClaimEnd {
                            outcome: TaskOutcome::Released(Ok(())),
                            was_withdrawn,
                        };
                    }
                    Action::Send(request) => in_flight = Some(self.send(request)),
                    Action::Finish(outcome) => {
                        return ClaimEnd {
                            outcome,
                            was_withdrawn,
                        };
                    }
                    Action::Requeue => {
                        was_withdrawn = true;
                        self.perform(Action::Requeue);
                    }
                    action => self.perform(action),
                }
            }

            let max_hold = self.check_continuation();
            let next_wakeup = next_wakeup.into_iter().chain(max_hold).min();
            let wants_updates = self.lifecycle.wants_updates();
            let preemptible = if self.lifecycle.is_pending() {
                self.permit.as_ref()
            } else {
                None
            };
            event = tokio::select! {
                biased;
                why = self.caller.wait_for_give_up() => match why {
                    GiveUpReason::GuardDropped(intent) => LifecycleEvent::GuardDropped(intent),
                    _ => LifecycleEvent::GaveUp,
                },
                response = next_response(&mut in_flight) => {
                    self.caller.on_response(&response);
                    LifecycleEvent::Response(response)
                }
                updates = next_update(&mut self.updates), if wants_updates => match updates {
                    ClaimUpdate::Version(version) => LifecycleEvent::Watched(version),
                    ClaimUpdate::NeedsRead => LifecycleEvent::MaybeStale,
                },
                () = preempted(preemptible) => {
                    was_withdrawn = true;
                    LifecycleEvent::GaveUp
                }
                () = sleep(next_wakeup) => LifecycleEvent::Timer,
            };
        }
    }

    fn must_retain_name(&self) -> bool {
        let claim = self.lifecycle.claim();
        must_retain_name(claim, self.engine.is_in_doubt(&claim.name))
    }

    fn perform(&mut self, action: Action) {
        match action {
            Action::Claimed(claim) => {
                self.holder_state.set_uid(&claim.uid);
                // A claim that can be taken over keeps its queue position for the next process.
                let plan = self.caller.plan();
                if plan.id.is_none() && !plan.spec.takeover {
                    self.engine.idle_claims.add(&claim.uid, &claim.name);
                }
            }
            Action::HandOver(claim) => self.hand_over(&claim),
            Action::Fail(error) => {
                self.permit = None;
                self.fail(error);
            }
            Action::Requeue => {
                self.holder_state.with_lease(|lease| *lease = None);
                if let Some(stage) = &mut self.stage {
                    stage.enter(Stage::Queued, self.caller.plan());
                }
            }
            Action::TimedOut => {
                if let Some(permit) = self.permit.take() {
                    permit.report_full();
                }
                self.caller.fail_with_confirmed_timeout();
            }
            Action::Blocked => {
                self.set_blocked(true);
                self.caller.mark_blocked();
            }
            Action::ServerFailing => self.caller.mark_server_failing(),
            Action::Recreate => recreate::spawn(&self.engine, self.caller.plan()),
            Action::LimitsMissing if self.stage.is_some() => self.perform(Action::Recreate),
            Action::LimitsMissing => {
                let wanted = self.caller.plan().wanted();
                for wanted in wanted.iter().filter(|wanted| !wanted.lock) {
                    self.engine.record_limit(&wanted.key, false);
                }
            }
            Action::Recalled => self.caller.notify_recalled(),
            Action::ReleaseLater(at, last) => {
                self.engine.spawn(orphans::release(&self.engine, at, last));
            }
            Action::Lost(loss) => self.lost(loss),
            // Handled by the loop in `drive`.
            Action::Send(_) | Action::Finish(_) => {}
        }
    }

    fn set_blocked(&self, is_blocked: bool) {
        if let Some(registration) = &self.registration {
            registration.set_blocked(is_blocked);
        }
    }

    /// Notifies the caller that the claim is granted.
    fn hand_over(&mut self, claim: &ClaimVersion) {
        self.permit = None;
        self.set_blocked(false);
        warn_if_lease_is_lowered(claim);

        let uses = claim.status.uses.and_then(|uses| u32::try_from(uses).ok());
        let tokens = tokens(claim);
        debug!(target: "sluice::client", claim = claim.name, ?tokens, "granted");
        let namespace = self.engine.store().namespace();
        let takes = is_take(claim);
        let grant = Grant {
            missing: self.caller.plan().missing(&tokens, namespace),
            tokens,
            slot_names: claim.status.grants.iter().collect(),
            recorded_tokens: claim.status.grants.iter().map(|it| it.token).collect(),
            uses: uses.unwrap_or(1),
            copies: claim.spec.copies_in(&claim.status),
            refill: claim.status.comes_back,
            granted_at: None,
            transit: self.transit_time(claim),
        };
        self.holder_state.grant(|it| *it = grant);

        let plan = Arc::clone(self.caller.plan());
        if let Some(stage) = &mut self.stage {
            self.engine.idle_claims.remove(&claim.uid);
            return stage.enter(Stage::Counted, &plan);
        }

        if plan.on_loss == OnLoss::Continue && !takes {
            if let Some(error) = requeue::reject_names(claim, &plan) {
                self.caller.fail(error);
                return self.holder_state.set_intent(Intent::Release);
            }
            let max_hold = plan.spec.max_hold_seconds.map(i32::unsigned_abs);
            self.holder_state
                .continue_on_loss(max_hold.map(|it| Duration::from_secs(it.into())));
            self.stage = Some(Stage::Counted);
        }

        // A pooled claim emits an event for each use instead.
        if !self.holder_state.is_pooled() {
            // The claim is in use from now on.
            self.engine.idle_claims.remove(&claim.uid);
            let waited = self.caller.waited();
            let event = self.emit(EventKind::Acquired { waited });
            // Slots taken from a rate limit have no `Released` event.
            self.holder_state
                .set_acquired_event(if takes { 0 } else { event });
        }

        if !self.caller.succeed() || takes {
            // The caller is gone, or has nothing to hold.
            self.holder_state.set_intent(Intent::Release);
        }
    }

    /// Returns how long a network stall delayed the grant of a take.
    fn transit_time(&self, claim: &ClaimVersion) -> Duration {
        if !is_take(claim) || self.engine.has_bug(SeededBug::TransitTimeIgnored) {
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
        if since_previous.is_some_and(|it| it < transit::BURST_WITHIN) {
            delay
        } else {
            Duration::ZERO
        }
    }

    fn lost(&mut self, loss: Loss) {
        self.holder_state.lose(loss.clone());
        if let Some(error) = self.holder_state.renewal_error() {
            warn!(target: "sluice::client", claim = self.holder_state.name(), error, "failed to renew the lease; the slots are lost");
        }

        let follows = self.holder_state.acquired_event();
        if follows == 0 {
            let why = format!(
                "{}: the claim was lost before the slots were acquired: {}",
                self.caller.plan().summary,
                self.holder_state.describe_loss(&loss)
            );
            self.caller.fail(AcquireError::Unavailable(why));
        } else {
            self.emit_lost(loss.clone(), follows);
        }

        let claim = self.holder_state.name().to_owned();
        self.holder_state
            .finish(Err(ReleaseError::Lost { claim, loss }));
    }

    /// Finishes the task. No further requests are sent.
    fn finish(mut self, outcome: TaskOutcome) {
        let claim = self.holder_state.name().to_owned();
        let uid = self.holder_state.uid();
        let held = self.holder_state.held_for();
        let follows = self.holder_state.acquired_event();

        let result = match outcome {
            TaskOutcome::NoClaim {
                error,
                in_doubt: open,
                takeover_uid: swapped,
            } => {
                // Free the name for a later acquisition. Until one starts, `orphans` searches for
                // the claim.
                self.registration = None;
                self.name_lock = None;
                if let Some(uid) = swapped {
                    self.engine.mark_untouchable(&uid);
                }
                if open {
                    orphans::reap(&self.engine, &claim);
                }
                if let Some(error) = error {
                    self.caller.fail(error);
                }
                Ok(())
            }
            TaskOutcome::Finished => {
                self.engine.record_done(&uid);
                Ok(())
            }
            TaskOutcome::Detached => {
                self.leave_to_expire(&claim, uid);
                Ok(())
            }
            TaskOutcome::Yielded => {
                self.engine.idle_claims.remove(&uid);
                let loss = Loss::Adopted;
                if follows != 0 {
                    self.emit_lost(loss.clone(), follows);
                }
                Err(ReleaseError::Lost { claim, loss })
            }
            TaskOutcome::Released(released) => {
                if follows != 0 {
                    self.emit(EventKind::Released { held, follows });
                }
                self.engine.record_done(&uid);
                // The next identical request may need this name.
                self.name_lock = None;
                released.map_err(|detail| {
                    warn!(target: "sluice::client", claim, detail, "release was not acknowledged");
                    ReleaseError::Unavailable { claim, detail }
                })
            }
        };
        self.holder_state.finish(result);

        // The watch delivered to this task any claim that a late create has made in the meantime.
        self.registration = None;
        if let Some(ClaimUpdate::Version(version)) = &*self.updates.borrow()
            && version.uid != self.holder_state.uid()
        {
            orphans::reap_if_stray(&self.engine, version);
        }
    }

    /// Gives up a claim without releasing it, and records any wait for its previous holder.
    fn leave_to_expire(&self, claim: &str, uid: String) {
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

    fn emit_lost(&self, loss: Loss, follows: u64) {
        self.emit(EventKind::Lost {
            loss,
            held: self.holder_state.held_for(),
            follows,
        });
    }

    /// Emits an event and returns its ID.
    fn emit(&self, kind: EventKind) -> u64 {
        let name = self.holder_state.name();
        let uid = self.holder_state.uid();
        let description = &self.caller.plan().summary;
        self.engine
            .events()
            .publish(name, Some(&uid), description, kind)
    }

    /// Sends a request.
    fn send(&mut self, request: StoreCall) -> InFlightCall {
        if request == StoreCall::LockName {
            self.name_lock = self.engine.claim_names.take(self.holder_state.name());
            let taken = match self.name_lock {
                Some(_) => Ok(StoreResponse::Done),
                None => Err(StoreError::Unknown(
                    "the claim name is locked by another process in this pod".to_owned(),
                )),
            };
            return std::future::ready(taken).boxed();
        }

        let deletes_own = request == StoreCall::Delete(self.holder_state.uid());
        if deletes_own && self.engine.has_bug(SeededBug::EndedClaimRetained) {
            return std::future::ready(Ok(StoreResponse::Done)).boxed();
        }

        let engine = Arc::clone(&self.engine);
        let plan = Arc::clone(self.caller.plan());
        let name = self.holder_state.name().to_owned();
        async move { store_calls::send(&engine, &name, &plan, request).await }.boxed()
    }
}

/// Warns, once per process, that a limit allows only a shorter lease than the claim requested.
fn warn_if_lease_is_lowered(claim: &ClaimVersion) {
    static WARNED: Once = Once::new();

    if let Some(requested) = claim.spec.lease_duration_seconds
        && let Some(granted) = claim.status.lease_duration_seconds
        && granted < requested
    {
        WARNED.call_once(|| {
            warn!(
                target: "sluice::client", claim = claim.name,
                "the lease was lowered from {requested} s to {granted} s, the maximum that its limit or lock allows \
                 (spec.leaseDurationSeconds)"
            );
        });
    }
}

/// Returns the current holder's fencing tokens.
///
/// A claim that can be taken over is granted a range of tokens. Each holder picks from it by the
/// renewal sequence number at which it started, so its tokens are higher than its predecessor's.
fn tokens(claim: &ClaimVersion) -> Vec<Token> {
    let later = match claim.status.uses {
        Some(uses) if claim.spec.takeover => i64::from(uses)
            .saturating_sub(claim.spec.renew.seq)
            .saturating_sub(1),
        _ => 0,
    };

    let mut tokens: Vec<Token> = claim.status.grants.iter().map(Token::from).collect();
    for token in &mut tokens {
        token.token = token.token.saturating_sub(later.max(0));
    }
    tokens
}

/// Waits for the response to the request in flight. Never completes if there is none.
async fn next_response(in_flight: &mut Option<InFlightCall>) -> Result<StoreResponse, StoreError> {
    let response = match in_flight {
        Some(in_flight) => in_flight.await,
        None => std::future::pending().await,
    };
    *in_flight = None;
    response
}

/// Waits until the permit is preempted. Never completes if there is none.
async fn preempted(permit: Option<&Permit>) {
    match permit {
        Some(permit) => permit.preempted().await,
        None => std::future::pending().await,
    }
}

/// Waits for the next update from the watch.
async fn next_update(updates: &mut watch::Receiver<Option<ClaimUpdate>>) -> ClaimUpdate {
    loop {
        if updates.changed().await.is_err() {
            // Unreachable while the task is running, because the registry owns the sender.
            std::future::pending::<()>().await;
        }
        if let Some(update) = updates.borrow_and_update().clone() {
            return update;
        }
    }
}
