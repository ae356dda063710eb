//! Sans-I/O state machine for the lifecycle of one claim.
//!
//! ```text
//!   Claiming ────► Waiting ────► Held ────► Releasing ────► Finished
//!   create or      wait for      renew      retry until
//!   take over      the grant      │         acknowledged       ▲
//!                     │           │             ▲              │
//!                     │           └──► Lost ────┘              │
//!                     └──► Rejected: delete the claim ─────────┘
//! ```
//!
//! It consumes [`LifecycleEvent`]s and returns [`Action`]s for the claim task to execute. The
//! per-state logic is in `claiming`, `holding` and `releasing`. [`ClaimLease`] decides whether the
//! lease is still valid and when to renew it.
//!
//! A claim that expires before it is used, or under `on_loss(Continue)`, is released, and the task
//! starts a new lifecycle for the same request.
//!
//! Invariants:
//!
//! - A claim that another process may still be using is never released; it is left to expire.
//! - A guard stops reporting its slots as held before the release is sent.
//! - At most one request is in flight. Until the claim exists, a write is never abandoned, because
//!   that could leak a claim.
//!
//! Time is always passed in; this module never reads a clock.

use std::sync::Arc;
use std::time::Duration;

use super::claiming::{AcquireParams, Claimed, Claiming};
use super::events::{Action, EventContext, LifecycleEvent, StoreCall, StoreResponse, TaskOutcome};
use super::holding;
use super::releasing::Releasing;
use crate::data::{AcquireError, LeaseState, Loss, OnLoss, Plan, Stamp, advice, lease_or_default};
use crate::hold::{ClaimLease, Intent, Origin, RenewalSequence};
use crate::store::{ClaimVersion, StoreError};
use sluice_api::claim::{ClaimKind, ClaimPhase};
use sluice_core::is_missing;

/// Poll interval for a pending claim while the watch appears healthy. If the watch is silent, the poll
/// must leave time to confirm a grant, which lapses after 15 seconds.
const POLL_INTERVAL: Duration = Duration::from_secs(8);
/// Poll interval for a pending claim while the watch is down.
const UNWATCHED_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How often a held claim checks its lease against the clock, since timers stop while the machine
/// is suspended.
const TICK: Duration = Duration::from_secs(1);

#[derive(Debug)]
enum LifecycleState {
    Claiming(Box<Claiming>),
    Waiting {
        read: Stamp,
        jitter: f64,
    },
    Held {
        handed_over: bool,
        /// The number of concurrent uses allowed, as last reported to the caller.
        allowed: u32,
    },
    Lost(Loss),
    /// The claim was denied or timed out. It is deleted once the caller has its error, whose
    /// explanation reads the claim.
    Rejected,
    Releasing {
        releasing: Box<Releasing>,
        /// Whether the claim was lost before this release, in which case the guard has already been
        /// notified.
        lost: bool,
    },
    Finished,
}

/// The state machine of one claim.
#[derive(Debug)]
pub(super) struct ClaimLifecycle {
    params: Arc<AcquireParams>,
    state: LifecycleState,
    /// The latest version of our claim; empty until the claim exists.
    claim: Arc<ClaimVersion>,
    origin: Origin,
    /// The request awaiting a response.
    in_flight: Option<StoreCall>,
    /// Start and length of the delay requested by an overloaded server. Nothing is sent until it
    /// has passed.
    retry_after: (Stamp, Duration),
    /// Whether the claim must be read because the watch may have missed a change.
    stale: bool,
    /// Whether the caller has been notified that the request is blocked.
    is_blocked: bool,
    /// The attempt in which the controller last reported a missing limit or lock.
    missing_in: Option<i64>,
    /// Whether the latest read of the pending claim got no response.
    is_unreachable: bool,
    /// Whether the claim is being released so that the request can be queued again.
    is_requeueing: bool,
    gave_up: bool,
    intent: Intent,
    actions: Vec<Action>,
}

impl ClaimLifecycle {
    /// Creates a state machine with no claim yet. `limits` may have to be created first.
    pub(super) fn new(params: AcquireParams, limits: Vec<String>) -> Self {
        let params = Arc::new(params);
        let claiming = Claiming::new(Arc::clone(&params), limits);
        Self {
            params,
            state: LifecycleState::Claiming(Box::new(claiming)),
            claim: Arc::default(),
            origin: Origin::Created {
                first_sent: Stamp::default(),
            },
            in_flight: None,
            retry_after: (Stamp::default(), Duration::ZERO),
            stale: false,
            is_blocked: false,
            missing_in: None,
            is_unreachable: false,
            is_requeueing: false,
            gave_up: false,
            intent: Intent::Keep,
            actions: Vec::new(),
        }
    }

    /// Creates a state machine for an existing claim.
    pub(super) fn with_claim(params: AcquireParams, claimed: Claimed, cx: &EventContext) -> Self {
        let mut lifecycle = Self::new(params, Vec::new());
        lifecycle.state = lifecycle.claimed(claimed, cx);
        lifecycle
    }

    /// Returns a new state machine for the same request, for use after this one has released its
    /// claim. `create_in_doubt` is whether a create of this one may still be applied.
    pub(super) fn restart(&self, plan: Arc<Plan>, create_in_doubt: bool) -> Self {
        let timeout = if plan.is_work_running {
            None
        } else {
            self.params.timeout
        };
        let params = AcquireParams {
            timeout,
            create_in_doubt: self.params.create_in_doubt || create_in_doubt,
            is_requeued: true,
            plan,
            ..AcquireParams::clone(&self.params)
        };
        Self::new(params, Vec::new())
    }

    /// Returns whether the claim exists and is waiting for its grant.
    pub(super) fn is_pending(&self) -> bool {
        matches!(self.state, LifecycleState::Waiting { .. })
    }

    /// Returns whether the claim is being created or is pending.
    fn is_waiting(&self) -> bool {
        self.is_pending() || matches!(self.state, LifecycleState::Claiming(_))
    }

    /// Returns the latest version of the claim.
    pub(super) fn claim(&self) -> &ClaimVersion {
        &self.claim
    }

    /// Returns whether the current state consumes watch updates. Until it does, the channel retains
    /// the latest one.
    pub(super) fn wants_updates(&self) -> bool {
        matches!(
            self.state,
            LifecycleState::Waiting { .. } | LifecycleState::Held { .. }
        )
    }

    /// Handles an event and returns the resulting actions. `lease` is set once the claim is
    /// granted.
    pub(super) fn handle(
        &mut self,
        event: LifecycleEvent,
        lease: &mut Option<ClaimLease>,
        cx: &EventContext,
    ) -> Vec<Action> {
        match event {
            LifecycleEvent::Timer => {}
            LifecycleEvent::GaveUp => self.gave_up = true,
            LifecycleEvent::GuardDropped(intent) => self.intent = intent,
            LifecycleEvent::MaybeStale => self.stale = true,
            LifecycleEvent::Watched(claim) => self.on_watch_event(claim, lease.as_mut(), cx),
            LifecycleEvent::Response(response) => {
                if let Err(error) = &response {
                    self.retry_after = (cx.now, error.pause());
                    // One failure is retried even after a short timeout.
                    if self.is_unreachable && error.is_outage() && self.is_waiting() {
                        self.actions.push(Action::ServerFailing);
                    }
                }
                if let Some(request) = self.in_flight.take()
                    && let Some(next) = self.on_response(&request, response, lease.as_mut(), cx)
                {
                    self.state = next;
                }
            }
        }

        while let Some(next) = self.next(lease, cx) {
            self.state = next;
        }
        std::mem::take(&mut self.actions)
    }

    /// Returns the time until the next timer event is needed, if any.
    pub(super) fn next_wakeup(
        &self,
        lease: Option<&ClaimLease>,
        cx: &EventContext,
    ) -> Option<Duration> {
        let is_idle = self.in_flight.is_none();
        let retry_after = self.retry_after_left(cx);
        let left = match (&self.state, lease) {
            (LifecycleState::Claiming(claiming), _) if is_idle => {
                claiming.due_in(cx.now).max(retry_after)
            }
            (LifecycleState::Waiting { read, jitter }, _) if is_idle => {
                let due = poll_interval(*jitter, cx).saturating_sub(cx.now.at_most_since(*read));
                due.max(retry_after)
            }
            (LifecycleState::Held { .. }, Some(lease)) => {
                let due = if is_idle {
                    lease.due_in(cx.now).max(retry_after)
                } else {
                    TICK
                };
                if lease.is_overdue() {
                    TICK.min(due)
                } else {
                    TICK.min(lease.changes_in(cx.now)).min(due)
                }
            }
            (LifecycleState::Releasing { releasing, .. }, _) if is_idle => {
                releasing.due_in(cx.now).max(retry_after)
            }
            _ => return None,
        };

        // Add a millisecond, because a timer may fire slightly early.
        Some(left + Duration::from_millis(1))
    }

    /// Returns the remainder of the delay requested by an overloaded server.
    fn retry_after_left(&self, cx: &EventContext) -> Duration {
        let (since, retry_after) = self.retry_after;
        retry_after.saturating_sub(cx.now.at_most_since(since))
    }

    /// Returns whether a request may be sent now.
    fn may_send(&self, cx: &EventContext) -> bool {
        self.in_flight.is_none() && self.retry_after_left(cx).is_zero()
    }

    /// Sends any request that is due, and returns the next state if a transition is possible
    /// without another event.
    fn next(
        &mut self,
        lease: &mut Option<ClaimLease>,
        cx: &EventContext,
    ) -> Option<LifecycleState> {
        let is_wanted = self.is_wanted();
        let is_idle = self.may_send(cx);
        let is_reported = self.intent != Intent::Keep || self.params.plan.is_work_running;
        let may_end = matches!(
            self.in_flight,
            None | Some(StoreCall::User | StoreCall::Read)
        );

        match &mut self.state {
            LifecycleState::Claiming(claiming) if may_end && !is_wanted => {
                let outcome = no_claim(claiming, None);
                Some(self.finish(outcome))
            }
            LifecycleState::Claiming(claiming) if is_idle && claiming.due_in(cx.now).is_zero() => {
                let request = claiming.start_request(cx.now);
                self.send(request)
            }
            LifecycleState::Waiting { read, jitter } => {
                let due = cx.now.at_most_since(*read) >= poll_interval(*jitter, cx);
                self.advance_pending(due, lease, cx)
            }
            LifecycleState::Held {
                handed_over,
                allowed,
            } => {
                let lease = lease.as_mut()?;
                if *handed_over && lease.allowed() < *allowed {
                    *allowed = lease.allowed();
                    self.actions.push(Action::Recalled);
                }
                let handed_over = *handed_over;
                self.advance_held(handed_over, lease, cx)
            }
            LifecycleState::Lost(loss) if self.intent != Intent::Keep => {
                let loss = loss.clone();
                Some(self.release_lost(&loss, lease.as_ref(), cx))
            }
            LifecycleState::Rejected if is_reported && self.in_flight.is_none() => {
                self.send(StoreCall::Delete(self.claim.uid.clone()))
            }
            LifecycleState::Releasing { releasing, .. }
                if is_idle && releasing.due_in(cx.now).is_zero() =>
            {
                let request = releasing.request();
                self.send(request)
            }
            _ => None,
        }
    }

    /// Handles a response. Returns the next state if there is a transition.
    fn on_response(
        &mut self,
        request: &StoreCall,
        response: Result<StoreResponse, StoreError>,
        lease: Option<&mut ClaimLease>,
        cx: &EventContext,
    ) -> Option<LifecycleState> {
        let outlasts_outage = self.is_requeueing && self.is_wanted();
        let is_unreachable = response.as_ref().is_err_and(StoreError::is_outage);
        let was_unreachable = std::mem::replace(&mut self.is_unreachable, is_unreachable);
        let may_requeue = self.may_requeue_unused();

        match &mut self.state {
            LifecycleState::Claiming(claiming) => match claiming.on_response(request, response, cx)
            {
                Ok(None) if claiming.is_occupied() => {
                    self.on_occupied();
                    None
                }
                Ok(claimed) => claimed.map(|claimed| self.claimed(claimed, cx)),
                Err(error) => {
                    let outcome = no_claim(claiming, Some(error));
                    Some(self.finish(outcome))
                }
            },
            LifecycleState::Waiting { .. } => match response {
                Ok(StoreResponse::Found { claim, .. }) if claim.uid == self.claim.uid => {
                    self.claim = claim;
                    None
                }
                // It may have been granted, and have expired, while it was out of reach.
                Ok(_) if was_unreachable && may_requeue => Some(self.requeue(None, cx)),
                Ok(_) => Some(self.fail(Loss::Gone, "the claim was deleted while waiting")),
                // The next poll retries the read.
                Err(_) => None,
            },
            LifecycleState::Held { .. } => {
                let claim = &self.claim;
                let session = &self.params.session;
                self.stale |= holding::on_response(request, response, claim, session, lease?, cx);
                None
            }
            LifecycleState::Releasing { releasing, lost } => {
                let released = releasing.on_response(response, outlasts_outage, cx)?;
                if is_unreachable && let StoreCall::Release(at, last) = request {
                    self.actions.push(Action::ReleaseLater(at.clone(), *last));
                }
                let outcome = if *lost {
                    TaskOutcome::Finished
                } else {
                    TaskOutcome::Released(released)
                };
                Some(self.finish(outcome))
            }
            // If the deletion failed, the controller deletes the claim later.
            LifecycleState::Rejected => Some(self.finish(TaskOutcome::Finished)),
            LifecycleState::Lost(_) | LifecycleState::Finished => None,
        }
    }

    /// Handles a watch event for a claim with our name.
    fn on_watch_event(
        &mut self,
        claim: Arc<ClaimVersion>,
        lease: Option<&mut ClaimLease>,
        cx: &EventContext,
    ) {
        let is_ours = claim.uid == self.claim.uid;
        match (&self.state, lease) {
            (LifecycleState::Waiting { .. }, _)
                if is_ours && claim.version >= self.claim.version =>
            {
                self.claim = claim;
            }
            // A resumed watch replays an expiry before any later release, so a read must confirm it.
            (LifecycleState::Held { .. }, Some(lease))
                if is_ours && !(lease.is_overdue() && claim.has_expired()) =>
            {
                lease.observe(&claim, &self.params.session, cx.now, cx.jitter);
            }
            (LifecycleState::Held { .. }, _) => self.stale = true,
            _ => {}
        }
    }

    fn claimed(&mut self, claimed: Claimed, cx: &EventContext) -> LifecycleState {
        self.actions
            .push(Action::Claimed(Arc::clone(&claimed.claim)));
        self.claim = claimed.claim;
        self.origin = claimed.origin;
        LifecycleState::Waiting {
            read: cx.now,
            jitter: cx.jitter,
        }
    }

    /// Advances the `Waiting` state using the latest version of the claim. `due` means that it is
    /// time to poll.
    fn advance_pending(
        &mut self,
        due: bool,
        lease: &mut Option<ClaimLease>,
        cx: &EventContext,
    ) -> Option<LifecycleState> {
        let claim = Arc::clone(&self.claim);
        let status = &claim.status;
        if claim.spec.session != self.params.session {
            self.actions.push(Action::Fail(AcquireError::IdConflict {
                id: self.params.name.clone(),
                detail: "another process took it over".to_owned(),
            }));
            return Some(self.finish(TaskOutcome::Finished));
        }

        if status.phase == ClaimPhase::Pending && !status.reason.is_empty() && self.is_wanted() {
            self.mark_blocked();
            let attempt = Some(status.attempt);
            if is_missing(&status.reason)
                && std::mem::replace(&mut self.missing_in, attempt) != attempt
            {
                self.actions.push(Action::Recreate);
            }
        }

        match status.phase {
            ClaimPhase::Pending if claim.is_ending() => {
                let message = "the claim was released by another process";
                Some(self.fail(Loss::ReleasedByAnother, message))
            }
            ClaimPhase::Pending | ClaimPhase::Granted if !self.is_wanted() => {
                Some(self.abandon(self.origin.predecessor_may_hold(), None, cx))
            }
            ClaimPhase::Pending if self.may_send(cx) && (due || self.stale) => {
                self.stale = false;
                self.send(StoreCall::Read);
                self.state = LifecycleState::Waiting {
                    read: cx.now,
                    jitter: cx.jitter,
                };
                None
            }
            ClaimPhase::Pending => None,
            ClaimPhase::Granted if is_take(&claim) => {
                // Slots taken from a rate limit are not held but refill over time, so the claim is
                // finished.
                self.actions.push(Action::HandOver(claim));
                Some(self.release(None, cx))
            }
            ClaimPhase::Granted => {
                *lease = Some(self.start_lease(cx));
                self.in_flight = None;
                Some(LifecycleState::Held {
                    handed_over: false,
                    allowed: u32::MAX,
                })
            }
            _ if claim.has_expired() && self.may_requeue_unused() => Some(self.requeue(None, cx)),
            ClaimPhase::Revoked | ClaimPhase::Released if self.params.plan.is_work_running => {
                let loss = Loss::Revoked(format!("{}: {}", status.reason, status.message));
                Some(self.fail(loss, ""))
            }
            _ => Some(self.on_final_phase(&claim)),
        }
    }

    /// Returns the lease of a claim whose grant was just observed.
    fn start_lease(&self, cx: &EventContext) -> ClaimLease {
        let duration = lease_or_default(self.claim.status.lease_duration_seconds);
        let seq = self.claim.spec.renew.seq;
        let mut lease = ClaimLease::granted(self.origin, duration, seq, cx.now, cx.jitter);
        // The watch retains only the latest version, so a recall can arrive with the grant.
        lease.record_recall(&self.claim);
        lease
    }

    /// Advances the `Held` state, which lasts until the claim is lost or its guard is dropped.
    fn advance_held(
        &mut self,
        handed_over: bool,
        lease: &mut ClaimLease,
        cx: &EventContext,
    ) -> Option<LifecycleState> {
        if lease.predecessor_may_hold(cx.now) {
            self.on_occupied();
        }
        let gave_up = self.gave_up && !handed_over;
        if gave_up || self.intent != Intent::Keep {
            return Some(self.abandon(lease.predecessor_may_hold(cx.now), Some(lease), cx));
        }

        let continues = self.params.plan.on_loss == OnLoss::Continue;
        let state = lease.state(cx.now);
        let may_requeue = if handed_over {
            continues
        } else {
            self.may_requeue_unused() && !lease.was_valid()
        };
        match state {
            Some(LeaseState::Lost) if may_requeue && lease.is_lost_by_expiry() => {
                return Some(self.requeue(Some(lease), cx));
            }
            Some(LeaseState::Lost) => {
                let loss = lease.loss().cloned().unwrap_or(Loss::Expired);
                self.actions.push(Action::Lost(loss.clone()));
                self.in_flight = None;
                return Some(LifecycleState::Lost(loss));
            }
            Some(LeaseState::Held | LeaseState::Suspect) if !handed_over => {
                if continues {
                    lease.outlive_expiry();
                }
                self.actions.push(Action::HandOver(Arc::clone(&self.claim)));
                return Some(LifecycleState::Held {
                    handed_over: true,
                    allowed: u32::MAX,
                });
            }
            _ => {}
        }

        if !self.may_send(cx) {
            return None;
        }
        let stale = std::mem::take(&mut self.stale);
        let request = holding::due(&self.claim, stale, lease, cx)?;
        self.send(request)
    }

    fn send(&mut self, request: StoreCall) -> Option<LifecycleState> {
        self.in_flight = Some(request.clone());
        self.actions.push(Action::Send(request));
        None
    }

    fn mark_blocked(&mut self) {
        if !std::mem::replace(&mut self.is_blocked, true) {
            self.actions.push(Action::Blocked);
        }
    }

    /// Handles the discovery that another process may be using the claim with this name.
    fn on_occupied(&mut self) {
        self.mark_blocked();
        if !self.params.plan.may_wait() && !std::mem::replace(&mut self.gave_up, true) {
            self.actions.push(Action::TimedOut);
        }
    }

    fn is_wanted(&self) -> bool {
        !self.gave_up && self.intent == Intent::Keep
    }

    /// Returns whether a grant that expired before it was used can be replaced by a new claim. A
    /// claim that another process may be using must not be released, and a new `only_latest` claim
    /// would supersede requests that arrived later.
    fn may_requeue_unused(&self) -> bool {
        self.is_wanted()
            && self.params.plan.may_wait()
            && self.params.plan.spec.only_latest.is_none()
            && self.params.detached.is_none()
            && (self.params.plan.is_work_running || !self.origin.predecessor_may_hold())
    }

    /// Releases an expired claim, which frees its name for the next one.
    fn requeue(&mut self, lease: Option<&ClaimLease>, cx: &EventContext) -> LifecycleState {
        self.is_requeueing = true;
        self.actions.push(Action::Requeue);
        self.release(lease, cx)
    }

    fn is_pod_bound(&self) -> bool {
        self.claim.spec.pod_ref.is_some()
    }

    /// Handles a pending claim that the controller moved to a final phase.
    fn on_final_phase(&mut self, claim: &ClaimVersion) -> LifecycleState {
        let status = &claim.status;
        if is_missing(&status.reason) {
            self.actions.push(Action::LimitsMissing);
        }

        let request = self.params.plan.summary.clone();
        let reason = status.reason.clone();
        let detail = advice::for_claims(&status.message).to_owned();
        self.actions.push(match status.phase {
            ClaimPhase::TimedOut => Action::TimedOut,
            ClaimPhase::Denied if is_missing(&reason) => {
                Action::Fail(advice::missing(&self.params.plan, detail))
            }
            ClaimPhase::Denied => Action::Fail(AcquireError::Denied {
                request,
                reason,
                detail,
            }),
            phase => Action::Fail(AcquireError::Unavailable(format!(
                "{request}: the claim became {phase:?} ({reason}) before the slots were \
                 acquired: {detail}"
            ))),
        });

        if matches!(status.phase, ClaimPhase::TimedOut | ClaimPhase::Denied) {
            // The response to an in-flight read must not be mistaken for that of the deletion.
            self.in_flight = None;
            return LifecycleState::Rejected;
        }
        self.finish(TaskOutcome::Finished)
    }

    /// Gives up a claim that is no longer wanted. If `predecessor_may_hold`, it is left to expire
    /// instead of being released.
    fn abandon(
        &mut self,
        predecessor_may_hold: bool,
        lease: Option<&ClaimLease>,
        cx: &EventContext,
    ) -> LifecycleState {
        match self.intent {
            Intent::Yield => self.finish(TaskOutcome::Yielded),
            Intent::Detach => self.finish(TaskOutcome::Detached),
            Intent::Keep | Intent::Release if predecessor_may_hold => {
                self.finish(TaskOutcome::Detached)
            }
            Intent::Keep | Intent::Release => self.release(lease, cx),
        }
    }

    /// Handles the drop of a lost claim's guard. Releases the claim if it is still ours, which may
    /// free its slots before the lease expires.
    fn release_lost(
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

        let claim = self.claim.at();
        let sequence = self.sequence(lease);
        let releasing = if *loss == Loss::Expired && self.is_pod_bound() {
            Releasing::until_confirmed(claim, sequence, true, Duration::ZERO, cx.now)
        } else {
            Releasing::once(claim, sequence, cx.now)
        };
        LifecycleState::Releasing {
            releasing: Box::new(releasing),
            lost: true,
        }
    }

    fn release(&mut self, lease: Option<&ClaimLease>, cx: &EventContext) -> LifecycleState {
        // Do not wait for an in-flight read or renewal.
        self.in_flight = None;

        let pod = self.is_pod_bound();
        let sequence = self.sequence(lease);
        let lease = lease.map(ClaimLease::duration).unwrap_or_default();
        let releasing = Releasing::until_confirmed(self.claim.at(), sequence, pod, lease, cx.now);
        LifecycleState::Releasing {
            releasing: Box::new(releasing),
            lost: false,
        }
    }

    /// Returns the claim's renewal sequence. Without a lease, this process has never renewed the
    /// claim.
    fn sequence(&self, lease: Option<&ClaimLease>) -> RenewalSequence {
        let first = || RenewalSequence::new(self.claim.spec.renew.seq);
        lease.map_or_else(first, |lease| lease.sequence().clone())
    }

    /// Finishes the task after someone else ended the pending claim. Running work gets `loss`, and a
    /// waiting caller gets `message`.
    fn fail(&mut self, loss: Loss, message: &str) -> LifecycleState {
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

    fn finish(&mut self, outcome: TaskOutcome) -> LifecycleState {
        self.in_flight = None;
        self.actions.push(Action::Finish(outcome));
        LifecycleState::Finished
    }
}

/// Returns the outcome of an acquisition that got no claim.
fn no_claim(claiming: &Claiming, error: Option<AcquireError>) -> TaskOutcome {
    TaskOutcome::NoClaim {
        error,
        in_doubt: claiming.is_in_doubt(),
        takeover_uid: claiming.takeover_in_doubt().map(str::to_owned),
    }
}

/// Returns the poll interval for a pending claim, with up to 20% jitter.
fn poll_interval(jitter: f64, cx: &EventContext) -> Duration {
    let interval = if cx.watch_healthy {
        POLL_INTERVAL
    } else {
        UNWATCHED_POLL_INTERVAL
    };
    interval.mul_f64(0.8 + 0.4 * jitter)
}

/// Returns whether the claim is a one-off take from a rate limit, which holds nothing.
pub(super) fn is_take(claim: &ClaimVersion) -> bool {
    claim.spec.kind == ClaimKind::RateLimit && claim.status.comes_back.is_none()
}

#[cfg(test)]
#[path = "lifecycle_tests.rs"]
mod tests;
