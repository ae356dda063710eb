//! The driver for one claim's state machine: executes its actions and feeds it events.
//!
//! An ordinary task drives one claim. It hands the slots over to the caller when the claim is granted,
//! and finishes when the claim is released. A task needs a further claim in two cases: the first was
//! withdrawn before the caller had it, or the work continues after a loss (`requeue`).

mod recovery;
mod requeue;

use std::sync::{Arc, Once};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use sluice_api::claim::ClaimPhase;
use tokio::sync::watch;
use tracing::{debug, warn};

use super::caller::{Caller, GiveUpReason};
use super::context::event_context;
use super::events::{
    Action, LifecycleEvent, StoreCall, StoreResponse, TaskOutcome, UnconfirmedRelease,
};
use super::lifecycle::{ClaimLifecycle, is_take};
use super::next_step::{ClaimEnd, Demand, NextStep, next_step};
use super::{orphans, recreate, store_calls};
use crate::data::{AcquireError, OnLoss, ReleaseError, Token, sleep};
use crate::engine::{ClaimUpdate, Engine, NameLock, Permit, Registration, TaskCountGuard};
use crate::holder::{EventKind, Grant, HolderState, Intent};
use crate::store::{ClaimVersion, StoreError};
use requeue::WorkState;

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
    /// Routes the watch's events for the claim name to this task, and excludes other tasks from it.
    registration: Option<Registration>,
    /// Bounds the client's pending claims. Held until the grant, unless the request is exempt.
    permit: Option<Permit>,
    /// Set once the work has started, if it continues after a loss.
    running_work: Option<WorkState>,
    _task_guard: TaskCountGuard,
}

/// The task's state that ends with the current claim.
#[derive(Default)]
struct ClaimRun {
    in_flight: Option<InFlightCall>,
    /// Whether the client gave up the claim because it was preempted or had expired.
    was_withdrawn: bool,
}

/// The result of preparing a further claim.
enum NextClaim {
    /// The state machine can create it.
    Ready,
    /// The caller gave up, or the work ended, in the meantime.
    Unwanted,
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
            running_work: None,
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
                NextStep::Requeue => match self.requeue_caller().await {
                    NextClaim::Ready => {}
                    NextClaim::Unwanted => return self.holder_state.finish(Ok(())),
                },
                NextStep::FailWithdrawal => {
                    let request = &self.caller.plan().summary;
                    let message =
                        format!("{request}: failed to withdraw its claim; retry the request");
                    self.caller.fail(AcquireError::Unavailable(message));
                    return self.finish(end.outcome);
                }
                NextStep::ContinueUncounted { delay } => {
                    match self.requeue_work(&end.outcome, delay).await {
                        NextClaim::Ready => {}
                        NextClaim::Unwanted => return self.finish(end.outcome),
                    }
                }
            }
        }
    }

    /// Drives the state machine until its claim has ended.
    async fn drive(&mut self) -> ClaimEnd {
        let mut run = ClaimRun::default();
        let mut event = LifecycleEvent::Timer;
        loop {
            let cx = event_context(&self.engine);
            let status_before = self.pending_status();
            let needs_protection = self.holder_state.needs_protection();
            let (actions, next_wakeup) = self.holder_state.with_lease(|lease| {
                if let Some(lease) = lease {
                    lease.set_needs_protection(needs_protection);
                }
                let actions = self.lifecycle.handle(event, lease, &cx);
                (actions, self.lifecycle.next_wakeup(lease.as_ref(), &cx))
            });
            self.record_report(status_before);
            for action in actions {
                if let Some(outcome) = self.perform(self.delay_release(action), &mut run) {
                    return ClaimEnd {
                        outcome,
                        was_withdrawn: run.was_withdrawn,
                    };
                }
            }

            let max_hold_left = self.supervise_work();
            let next_wakeup = next_wakeup.into_iter().chain(max_hold_left).min();
            event = self.next_event(&mut run, next_wakeup).await;
        }
    }

    /// Returns the phase and reason of a claim that is waiting for the controller.
    fn pending_status(&self) -> Option<(ClaimPhase, String)> {
        let status = &self.lifecycle.claim().status;
        self.lifecycle
            .is_pending()
            .then(|| (status.phase, status.reason.clone()))
    }

    /// Passes on what the controller has written to the claim since it had the status `before`.
    fn record_report(&mut self, before: Option<(ClaimPhase, String)>) {
        let status = &self.lifecycle.claim().status;
        self.caller.record_reason(&status.reason);
        if before.is_some_and(|(phase, reason)| phase != status.phase || reason != status.reason) {
            let now = self.engine.now().monotonic;
            self.engine.responsiveness().on_controller_report(now);
        }

        let plan = self.caller.plan();
        if let (Some(permit), Some(limit)) = (&self.permit, &status.limit)
            && self.lifecycle.is_pending()
            && let Some(wanted) = plan.find(limit, self.engine.store().namespace())
        {
            permit.report_blocked_by(&wanted, plan);
        }
    }

    /// Waits for the next event. If several are ready, the first branch wins.
    async fn next_event(
        &mut self,
        run: &mut ClaimRun,
        next_wakeup: Option<Duration>,
    ) -> LifecycleEvent {
        let wants_updates = self.lifecycle.wants_updates();
        let preemptible = if self.lifecycle.is_pending() {
            self.permit.as_ref()
        } else {
            None
        };
        tokio::select! {
            biased;
            why = self.caller.wait_for_give_up() => match why {
                GiveUpReason::GuardDropped(intent) => LifecycleEvent::GuardDropped(intent),
                _ => LifecycleEvent::GaveUp,
            },
            response = next_response(&mut run.in_flight) => {
                self.caller.on_response(&response);
                LifecycleEvent::Response(response)
            }
            update = next_update(&mut self.updates), if wants_updates => match update {
                ClaimUpdate::Version(version) => LifecycleEvent::Watched(version),
                ClaimUpdate::NeedsRead => LifecycleEvent::MaybeStale,
            },
            // Another request of this client needs the permit. This one withdraws its claim, and
            // queues again.
            () = preempted(preemptible) => {
                run.was_withdrawn = true;
                LifecycleEvent::GaveUp
            }
            () = sleep(next_wakeup) => LifecycleEvent::Timer,
        }
    }

    /// Executes an action. Returns the outcome if it ends the claim.
    fn perform(&mut self, action: Action, run: &mut ClaimRun) -> Option<TaskOutcome> {
        match action {
            Action::Send(request) => run.in_flight = Some(self.send(request)),
            Action::Claimed(claim) => self.on_claimed(&claim),
            Action::Blocked => {
                self.set_blocked(true);
                self.caller.mark_blocked();
            }
            Action::HandOver(claim) => self.hand_over(&claim),
            Action::Finish(outcome) => return Some(outcome),

            Action::TimedOut => {
                let diagnosis = self.caller.fail_with_confirmed_timeout(None);
                if let Some(permit) = self.permit.take() {
                    permit.report_full(diagnosis);
                }
            }
            Action::Fail(error) => {
                self.permit = None;
                self.fail(error);
            }
            Action::Lost(loss) => self.on_lost(loss),
            Action::Requeue => {
                run.was_withdrawn = true;
                self.holder_state.with_lease(|lease| *lease = None);
                self.set_work_state(WorkState::Queued);
            }
            Action::Recalled => self.caller.notify_recalled(),
            Action::ServerFailing => self.caller.mark_server_failing(),
            Action::Recreate => recreate::spawn(&self.engine, self.caller.plan()),
            Action::LimitsMissing => self.on_limits_missing(),
            Action::ReleaseLater(at, last) => {
                self.engine.spawn(orphans::release(&self.engine, at, last));
            }
            Action::FinishAndReleaseLater(at, last) => {
                orphans::release_after_late_creates(&self.engine, at, last);
                return Some(TaskOutcome::Released(Ok(())));
            }
        }
        None
    }

    /// Returns the future that sends a request.
    fn send(&mut self, request: StoreCall) -> InFlightCall {
        if request == StoreCall::LockName {
            return std::future::ready(self.lock_name()).boxed();
        }

        let engine = Arc::clone(&self.engine);
        let plan = Arc::clone(self.caller.plan());
        let name = self.holder_state.name().to_owned();
        async move { store_calls::send(&engine, &name, &plan, request).await }.boxed()
    }

    /// Records the claim that this task now owns.
    fn on_claimed(&self, claim: &ClaimVersion) {
        self.holder_state.set_uid(&claim.uid);

        // If this process dies, another client on the host releases its idle claims. A claim that can
        // be taken over is exempt, so that it retains its queue position for the next process.
        let plan = self.caller.plan();
        if plan.id.is_none() && !plan.spec.takeover {
            self.engine.idle_claims.add(&claim.uid, &claim.name);
        }
    }

    /// Publishes whether the claim is blocked, which explains the waits of this client's other requests.
    fn set_blocked(&self, is_blocked: bool) {
        if let Some(registration) = &self.registration {
            registration.set_blocked(is_blocked);
        }
    }

    /// Notifies the caller that the claim is granted.
    fn hand_over(&mut self, claim: &ClaimVersion) {
        if let Some(permit) = self.permit.take() {
            permit.report_granted();
        }
        self.set_blocked(false);
        warn_if_lease_is_lowered(claim);
        self.record_grant(claim);

        // This claim replaces one that expired under running work, whose caller already has a guard.
        if self.running_work.is_some() {
            return self.on_work_counted_again(claim);
        }
        let is_take = is_take(claim);
        if self.caller.plan().on_loss == OnLoss::Continue
            && !is_take
            && let Err(error) = self.start_work(claim)
        {
            self.caller.fail(error);
            return self.holder_state.set_intent(Intent::Release);
        }

        // The pool does this for each use of a pooled claim.
        if !self.holder_state.is_pooled() {
            self.engine.idle_claims.remove(&claim.uid);
            let waited = self.caller.waited();
            let event = self.emit(EventKind::Acquired { waited });
            // Slots taken from a rate limit have no `Released` event.
            if !is_take {
                self.holder_state.set_acquired_event(event);
            }
        }

        let is_delivered = self.caller.succeed();
        if !is_delivered || is_take {
            // The caller is gone, or has nothing to hold.
            self.holder_state.set_intent(Intent::Release);
        }
    }

    /// Makes the details of the grant available to the guard.
    fn record_grant(&self, claim: &ClaimVersion) {
        let uses = claim.status.uses.and_then(|uses| u32::try_from(uses).ok());
        let tokens = tokens(claim);
        debug!(target: "sluice::client", claim = claim.name, ?tokens, "granted");

        let grant = Grant {
            missing: self
                .caller
                .plan()
                .missing(&tokens, self.engine.store().namespace()),
            tokens,
            slot_names: claim.status.grants.iter().collect(),
            recorded_tokens: claim
                .status
                .grants
                .iter()
                .map(|grant| grant.token)
                .collect(),
            uses: uses.unwrap_or(1),
            copies: claim.spec.copies_in(&claim.status),
            refill: claim.status.comes_back,
            granted_at: None,
            transit: self.measure_transit(claim),
        };
        self.holder_state.grant(|current| *current = grant);
    }

    /// Returns who still needs the slots after a claim has ended.
    fn demand(&self) -> Demand {
        if self.caller.is_waiting() {
            return Demand::WaitingCaller;
        }

        let is_guard_valid =
            self.holder_state.intent() == Intent::Keep && self.holder_state.loss().is_none();
        if self.running_work.is_some() && is_guard_valid {
            Demand::RunningWork
        } else {
            Demand::None
        }
    }

    /// Finishes the task. No further requests are sent.
    fn finish(mut self, outcome: TaskOutcome) {
        let result = match outcome {
            TaskOutcome::Released(released) => self.on_released(released),
            TaskOutcome::Finished => {
                self.engine.record_done(&self.holder_state.uid());
                Ok(())
            }
            TaskOutcome::NoClaim {
                error,
                in_doubt,
                takeover_uid,
            } => {
                // Free the name for a later acquisition.
                self.registration = None;
                self.name_lock = None;
                // The takeover may have been applied while the previous holder is still working.
                if let Some(uid) = takeover_uid {
                    self.engine.mark_untouchable(&uid);
                }
                // The create may still be applied. Until a later acquisition starts, `orphans` searches
                // for that claim.
                if in_doubt {
                    orphans::reap(&self.engine, self.holder_state.name());
                }
                if let Some(error) = error {
                    self.caller.fail(error);
                }
                Ok(())
            }
            TaskOutcome::Detached => {
                self.leave_to_expire();
                Ok(())
            }
            TaskOutcome::Yielded => Err(self.on_yielded()),
        };
        self.holder_state.finish(result);

        self.registration = None;
        self.reap_late_create();
    }

    /// Reports the end of a release, and returns the result for the guard.
    fn on_released(
        &mut self,
        released: Result<(), UnconfirmedRelease>,
    ) -> Result<(), ReleaseError> {
        if let Some(follows) = self.holder_state.acquired_event() {
            let held = self.holder_state.held_for();
            self.emit(EventKind::Released { held, follows });
        }
        self.engine.record_done(&self.holder_state.uid());
        // The next identical request may need this name.
        self.name_lock = None;

        released.map_err(|UnconfirmedRelease(detail)| {
            let claim = self.holder_state.name().to_owned();
            warn!(target: "sluice::client", claim, detail, "release was not acknowledged");
            ReleaseError::Unavailable { claim, detail }
        })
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
}

/// Warns, once per process, that a limit allows only a shorter lease than the claim requested.
fn warn_if_lease_is_lowered(claim: &ClaimVersion) {
    static WARNED: Once = Once::new();

    if let Some(requested) = claim.spec.lease_duration_seconds
        && let Some(granted) = claim.status.lease_duration_seconds
        && granted < requested
        && !claim.spec.is_hold()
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
