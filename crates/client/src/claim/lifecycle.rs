//! Sans-I/O state machine for the lifecycle of one claim.
//!
//! ```text
//!   Claiming ────► Pending ────► Confirming ────► Held ────► Releasing ────► Finished
//!   create or      wait for      until the lease  renew      retry until
//!   take over      the grant     is valid          │         acknowledged       ▲
//!                     │              │             ▼             ▲              │
//!                     │              └──────────► Lost ──────────┘              │
//!                     └──► Rejected: delete the claim ──────────────────────────┘
//! ```
//!
//! [`ClaimLifecycle::handle`] records a [`LifecycleEvent`], advances as far as possible, and returns
//! [`Action`]s for the claim task to execute. An ordinary claim follows the top row, and passes
//! through `Confirming` immediately. `claiming`, `holding` and `releasing` choose the requests of
//! their states. [`ClaimLease`] decides whether the lease is still valid and when to renew it.
//!
//! A claim that expires before it is used, or under `on_loss(Continue)`, is released, and the task
//! starts a new lifecycle for the same request.
//!
//! Invariants:
//!
//! - A claim that another process may still be using is never released; it is left to expire. That
//!   process is the *predecessor*: the previous holder of a claim that this one took over by its ID.
//! - A guard stops reporting its slots as held before the release is sent.
//! - At most one request is in flight. Until the claim exists, a write is never abandoned, because
//!   that could leak a claim.
//!
//! Time is always passed in; this module never reads a clock.

mod failures;
mod responses;

use std::sync::Arc;
use std::time::Duration;

use super::claiming::{AcquireParams, Claimed, Claiming};
use super::countdown::Countdown;
use super::deadline::REPORT_TIMEOUT;
use super::events::{Action, EventContext, LifecycleEvent, StoreCall, TaskOutcome};
use super::holding;
use super::releasing::{Fallback, Releasing};
use crate::data::{AcquireError, LeaseState, Loss, OnLoss, Plan, Stamp, lease_or_default};
use crate::holder::{ClaimLease, Intent, Origin, RenewalSequence};
use crate::store::ClaimVersion;
use sluice_api::claim::{ClaimKind, ClaimPhase};
use sluice_core::is_missing;

/// Poll interval for a pending claim while the watch appears healthy. If the watch is silent, the poll
/// must leave time to confirm a grant, which lapses after 15 seconds.
const POLL_INTERVAL: Duration = Duration::from_secs(8);
/// Poll interval for a pending claim while the watch is down.
const UNWATCHED_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The minimum time from the creation or a read of a claim until its next poll.
const POLL_DELAY_MIN: Duration = Duration::from_secs(1);
/// How often a held claim checks its lease against the clock, since timers stop while the machine
/// is suspended.
const TICK: Duration = Duration::from_secs(1);

#[derive(Debug)]
enum LifecycleState {
    /// The claim is being created or taken over.
    Claiming(Box<Claiming>),
    /// The claim exists, and is waiting for its grant.
    Pending(PollTimer),
    /// The claim is granted, but the caller must not use it yet. After a long wait, a renewal must
    /// first prove that the grant is still valid. After a takeover, the predecessor's lease must expire.
    Confirming,
    /// The caller has the slots.
    Held {
        /// The number of concurrent uses that the controller allows a pooled claim, as last reported
        /// to the caller.
        allowed: u32,
    },
    /// The slots are lost, and the guard has not been dropped yet. A retained claim is still renewed.
    Lost(Loss),
    /// The claim was denied or timed out. It is deleted once the caller has its error, whose
    /// explanation reads the claim.
    Rejected,
    Releasing(Box<Releasing>, ReleaseCause),
    Finished,
}

/// When to read a pending claim, in case the watch has missed its grant.
#[derive(Clone, Copy, Debug)]
struct PollTimer {
    started: Stamp,
}

/// Why a claim is being released.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReleaseCause {
    /// The caller has finished with the slots, or has stopped waiting for them.
    Unneeded,
    /// The claim has expired, and the request needs its name for a new one.
    Requeue,
    /// The claim was lost, of which the guard has already been notified.
    Lost,
}

/// The facts about the wait that the task has received, so that each is reported once.
#[derive(Debug, Default)]
struct Reported {
    is_blocked: bool,
    /// The controller's attempt number when it last found a limit or lock missing.
    missing_in_attempt: Option<i64>,
}

/// The state machine of one claim.
#[derive(Debug)]
pub(super) struct ClaimLifecycle {
    params: Arc<AcquireParams>,
    state: LifecycleState,
    /// The latest version of our claim; empty until the claim exists.
    claim: Arc<ClaimVersion>,
    origin: Origin,

    /// Whether the caller has stopped waiting for the grant.
    has_caller_given_up: bool,
    /// What the guard wants done with the claim. `Keep` until the guard is dropped.
    intent: Intent,

    /// The request awaiting a response.
    in_flight: Option<StoreCall>,
    /// The delay requested by an overloaded server. Nothing is sent until it has passed.
    retry_after: Countdown,
    /// Whether the previous request failed because of an outage.
    was_server_unreachable: bool,
    /// Whether the claim must be read because the watch may have missed a change.
    needs_read: bool,

    reported: Reported,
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
            has_caller_given_up: false,
            intent: Intent::Keep,
            in_flight: None,
            retry_after: Countdown::default(),
            was_server_unreachable: false,
            needs_read: false,
            reported: Reported::default(),
            actions: Vec::new(),
        }
    }

    /// Creates a state machine for an existing claim.
    pub(super) fn with_claim(params: AcquireParams, claimed: Claimed, cx: &EventContext) -> Self {
        let mut lifecycle = Self::new(params, Vec::new());
        lifecycle.state = lifecycle.on_claimed(claimed, cx);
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
        matches!(self.state, LifecycleState::Pending(_))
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
            LifecycleState::Pending(_) | LifecycleState::Confirming | LifecycleState::Held { .. }
        )
    }

    /// Returns the time until the next timer event is needed, if any.
    pub(super) fn next_wakeup(
        &self,
        lease: Option<&ClaimLease>,
        cx: &EventContext,
    ) -> Option<Duration> {
        // While a request is in flight, its response is the next event.
        let until_send = |due_in: Duration| {
            self.in_flight
                .is_none()
                .then(|| due_in.max(self.retry_after.left(cx.now)))
        };
        let left = match &self.state {
            LifecycleState::Claiming(claiming) => until_send(claiming.due_in(cx.now))?,
            LifecycleState::Pending(poll) => until_send(self.until_poll(*poll, cx)?)?,
            LifecycleState::Confirming | LifecycleState::Held { .. } => {
                let lease = lease?;
                let until_check = if lease.is_overdue() {
                    TICK
                } else {
                    TICK.min(lease.changes_in(cx.now))
                };
                until_send(lease.due_in(cx.now)).map_or(until_check, |left| left.min(until_check))
            }
            LifecycleState::Releasing(releasing, _) => until_send(releasing.due_in(cx.now))?,
            LifecycleState::Lost(_) => {
                let lease = lease.filter(|lease| lease.is_retained())?;
                until_send(TICK.min(lease.due_in(cx.now)))?
            }
            LifecycleState::Rejected | LifecycleState::Finished => return None,
        };

        // Add a millisecond, because a timer may fire slightly early.
        Some(left + Duration::from_millis(1))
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
            LifecycleEvent::Response(response) => self.on_response(response, lease.as_mut(), cx),
            LifecycleEvent::Watched(claim) => self.on_watch_event(claim, lease.as_mut(), cx),
            LifecycleEvent::MaybeStale => self.needs_read = true,
            LifecycleEvent::GuardDropped(intent) => self.intent = intent,
            LifecycleEvent::GaveUp => self.has_caller_given_up = true,
            LifecycleEvent::Timer => {}
        }

        while let Some(next) = self.advance(lease, cx) {
            self.state = next;
        }
        std::mem::take(&mut self.actions)
    }

    /// Sends any request that is due, and returns the next state if a transition is possible
    /// without another event.
    fn advance(
        &mut self,
        lease: &mut Option<ClaimLease>,
        cx: &EventContext,
    ) -> Option<LifecycleState> {
        let is_wanted = self.is_wanted();
        let can_send = self.can_send(cx);
        let is_writing = !matches!(
            self.in_flight,
            None | Some(StoreCall::User | StoreCall::Read)
        );

        match &mut self.state {
            // A write in flight may create the claim, so its response is awaited first.
            LifecycleState::Claiming(claiming) if !is_wanted && !is_writing => {
                let outcome = no_claim(claiming, None);
                Some(self.finish(outcome))
            }
            LifecycleState::Claiming(claiming) => {
                if can_send && claiming.due_in(cx.now).is_zero() {
                    let request = claiming.start_request(cx.now);
                    self.send(request);
                }
                None
            }
            &mut LifecycleState::Pending(poll) => self.advance_pending(poll, lease, cx),
            LifecycleState::Confirming => self.advance_confirming(lease.as_mut()?, cx),
            LifecycleState::Held { allowed } => {
                let lease = lease.as_mut()?;
                // The controller has recalled copies of a pooled claim for a waiting request.
                if lease.allowed() < *allowed {
                    *allowed = lease.allowed();
                    self.actions.push(Action::Recalled);
                }
                self.advance_held(lease, cx)
            }
            LifecycleState::Releasing(releasing, _) => {
                if can_send && releasing.due_in(cx.now).is_zero() {
                    let request = releasing.request();
                    self.send(request);
                }
                None
            }
            LifecycleState::Lost(loss) if self.intent != Intent::Keep => {
                let loss = loss.clone();
                Some(self.release_lost(&loss, lease.as_ref(), cx))
            }
            LifecycleState::Lost(_) => {
                let lease = lease.as_mut().filter(|lease| lease.is_retained())?;
                self.renew_if_due(lease, cx);
                None
            }
            LifecycleState::Rejected => {
                self.delete_rejected();
                None
            }
            LifecycleState::Finished => None,
        }
    }

    /// Advances the `Pending` state using the latest version of the claim.
    fn advance_pending(
        &mut self,
        poll: PollTimer,
        lease: &mut Option<ClaimLease>,
        cx: &EventContext,
    ) -> Option<LifecycleState> {
        if self.claim.spec.session != self.params.session {
            return Some(self.on_taken_over());
        }
        self.report_cause();

        match self.claim.status.phase {
            ClaimPhase::Pending if self.claim.is_ending() => {
                let message = "the claim was released by another process";
                Some(self.fail_pending(Loss::ReleasedByAnother, message))
            }
            ClaimPhase::Pending | ClaimPhase::Granted if !self.is_wanted() => {
                Some(self.abandon(self.origin.predecessor_may_hold(), None, cx))
            }
            ClaimPhase::Pending => {
                let is_poll_due = self.until_poll(poll, cx) == Some(Duration::ZERO);
                if self.can_send(cx) && (self.needs_read || is_poll_due) {
                    self.needs_read = false;
                    self.send(StoreCall::Read);
                    return Some(LifecycleState::Pending(PollTimer::start(cx)));
                }
                None
            }
            ClaimPhase::Granted => Some(self.on_granted(lease, cx)),
            _ => Some(self.on_final_phase(cx)),
        }
    }

    /// Returns the time until a pending claim is read, if ever. Without a report, it is also read when a long
    /// timeout expires, which then waits only briefly for a decision that the watch may have missed.
    fn until_poll(&self, poll: PollTimer, cx: &EventContext) -> Option<Duration> {
        if self.params.is_in_process {
            return None;
        }

        let periodic = poll.due_in(cx);
        let is_long = self.params.plan.timeout >= Some(REPORT_TIMEOUT);
        match self.params.timeout {
            Some(timeout)
                if is_long
                    && !self.reported.is_blocked
                    && !timeout.left(poll.started).is_zero() =>
            {
                Some(periodic.min(timeout.left(cx.now)))
            }
            _ => Some(periodic),
        }
    }

    /// Reports the controller's cause for a pending claim, once it has written one.
    fn report_cause(&mut self) {
        let status = &self.claim.status;
        if status.phase != ClaimPhase::Pending || status.reason.is_empty() || !self.is_wanted() {
            return;
        }

        let missing_in_attempt = is_missing(&status.reason).then_some(status.attempt);
        self.report_blocked();
        // A limit or lock was deleted during the wait. If the request created it, it does so again.
        if missing_in_attempt.is_some() && missing_in_attempt != self.reported.missing_in_attempt {
            self.reported.missing_in_attempt = missing_in_attempt;
            self.actions.push(Action::Recreate);
        }
    }

    fn report_blocked(&mut self) {
        if !self.reported.is_blocked {
            self.reported.is_blocked = true;
            self.actions.push(Action::Blocked);
        }
    }

    /// Starts the lease of a claim whose grant was just observed.
    fn on_granted(&mut self, lease: &mut Option<ClaimLease>, cx: &EventContext) -> LifecycleState {
        if is_take(&self.claim) {
            // Slots taken from a rate limit are not held but refill over time, so the claim is
            // finished.
            self.actions.push(Action::HandOver(Arc::clone(&self.claim)));
            return self.release(ReleaseCause::Unneeded, None, cx);
        }
        if self.claim.spec.is_hold() {
            // The caller confirms the grant. A renewal would remove the end time.
            self.actions.push(Action::HandOver(Arc::clone(&self.claim)));
            return self.finish(TaskOutcome::Detached);
        }

        let duration = lease_or_default(self.claim.status.lease_duration_seconds);
        let seq = self.claim.spec.renew.seq;
        let lease = lease.insert(ClaimLease::granted(
            self.origin,
            duration,
            seq,
            cx.now,
            cx.jitter,
        ));
        // The watch retains only the latest version, so a recall can arrive with the grant.
        lease.record_recall(&self.claim);
        // A poll in flight must not delay the first renewal.
        self.abandon_request();
        LifecycleState::Confirming
    }

    /// Advances the `Confirming` state, which hands the slots to the caller once the lease is valid.
    fn advance_confirming(
        &mut self,
        lease: &mut ClaimLease,
        cx: &EventContext,
    ) -> Option<LifecycleState> {
        let predecessor_may_hold = lease.predecessor_may_hold(cx.now);
        if predecessor_may_hold {
            self.on_occupied();
        }
        if !self.is_wanted() {
            return Some(self.abandon(predecessor_may_hold, Some(lease), cx));
        }

        match lease.state(cx.now) {
            Some(LeaseState::Held | LeaseState::Suspect) => {
                if self.params.plan.on_loss == OnLoss::Continue {
                    lease.outlive_expiry();
                }
                self.actions.push(Action::HandOver(Arc::clone(&self.claim)));
                Some(LifecycleState::Held { allowed: u32::MAX })
            }
            None => {
                self.renew_if_due(lease, cx);
                None
            }
            // The grant expired before anyone used it, as in an outage, so the request waits again.
            Some(LeaseState::Lost)
                if lease.is_lost_by_expiry() && !lease.was_valid() && self.can_requeue_unused() =>
            {
                Some(self.requeue(Some(lease), cx))
            }
            Some(LeaseState::Lost) => Some(self.on_lost(lease)),
        }
    }

    /// Advances the `Held` state, which lasts until the guard is dropped or the claim is lost.
    fn advance_held(
        &mut self,
        lease: &mut ClaimLease,
        cx: &EventContext,
    ) -> Option<LifecycleState> {
        // The wait for a predecessor is over, unless the wall clock has been set back since.
        let predecessor_may_hold = lease.predecessor_may_hold(cx.now);
        if predecessor_may_hold {
            self.on_occupied();
        }
        if self.intent != Intent::Keep {
            return Some(self.abandon(predecessor_may_hold, Some(lease), cx));
        }

        let continues_on_loss = self.params.plan.on_loss == OnLoss::Continue;
        match lease.state(cx.now) {
            Some(LeaseState::Held | LeaseState::Suspect) | None => {
                self.renew_if_due(lease, cx);
                None
            }
            // The work keeps running, and a new claim will count it again.
            Some(LeaseState::Lost) if continues_on_loss && lease.is_lost_by_expiry() => {
                Some(self.requeue(Some(lease), cx))
            }
            Some(LeaseState::Lost) => Some(self.on_lost(lease)),
        }
    }

    /// Sends the renewal or the read that a granted claim needs now, if any.
    fn renew_if_due(&mut self, lease: &mut ClaimLease, cx: &EventContext) {
        if !self.can_send(cx) {
            return;
        }
        let needs_read = std::mem::take(&mut self.needs_read);
        if let Some(request) = holding::due(&self.claim, needs_read, lease, cx) {
            self.send(request);
        }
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
            Intent::Keep | Intent::Release if !predecessor_may_hold => {
                self.release(ReleaseCause::Unneeded, lease, cx)
            }
            Intent::Keep | Intent::Release | Intent::Detach => self.finish(TaskOutcome::Detached),
            Intent::Yield => self.finish(TaskOutcome::Yielded),
        }
    }

    /// Starts a release that is retried until the server confirms it.
    fn release(
        &mut self,
        cause: ReleaseCause,
        lease: Option<&ClaimLease>,
        cx: &EventContext,
    ) -> LifecycleState {
        // Do not wait for an in-flight read or renewal.
        self.abandon_request();

        let fallback = if self.is_pod_bound() {
            Fallback::PodTermination
        } else {
            Fallback::LeaseExpiry
        };
        let releasing = Releasing::until_confirmed(
            self.claim.at(),
            self.sequence(lease),
            fallback,
            lease.map(ClaimLease::duration).unwrap_or_default(),
            cx.now,
        );
        LifecycleState::Releasing(Box::new(releasing), cause)
    }

    fn finish(&mut self, outcome: TaskOutcome) -> LifecycleState {
        self.abandon_request();
        self.actions.push(Action::Finish(outcome));
        LifecycleState::Finished
    }

    fn send(&mut self, request: StoreCall) {
        self.in_flight = Some(request.clone());
        self.actions.push(Action::Send(request));
    }

    /// Stops waiting for the request in flight, so that the next state can send its own. The server
    /// may still apply it.
    fn abandon_request(&mut self) {
        self.in_flight = None;
    }

    /// Returns whether a request may be sent now.
    fn can_send(&self, cx: &EventContext) -> bool {
        self.in_flight.is_none() && self.retry_after.left(cx.now).is_zero()
    }

    /// Returns whether the caller has neither stopped waiting nor dropped its guard.
    fn is_wanted(&self) -> bool {
        !self.has_caller_given_up && self.intent == Intent::Keep
    }

    fn is_pod_bound(&self) -> bool {
        self.claim.spec.pod_ref.is_some()
    }

    /// Returns the claim's renewal sequence. Without a lease, this process has never renewed the
    /// claim.
    fn sequence(&self, lease: Option<&ClaimLease>) -> RenewalSequence {
        match lease {
            Some(lease) => lease.sequence().clone(),
            None => RenewalSequence::new(self.claim.last_own_renewal()),
        }
    }
}

impl PollTimer {
    fn start(cx: &EventContext) -> Self {
        Self { started: cx.now }
    }

    /// Returns the time until the next poll. Polls are due at multiples of the interval on the
    /// client's clock, so that all its claims share one list.
    fn due_in(self, cx: &EventContext) -> Duration {
        let interval = if cx.watch_healthy {
            POLL_INTERVAL
        } else {
            UNWATCHED_POLL_INTERVAL
        };
        let earliest = self.started.monotonic + POLL_DELAY_MIN;
        let intervals = earliest.div_duration_f64(interval).ceil();
        interval.mul_f64(intervals).saturating_sub(cx.now.monotonic)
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

/// Returns whether the claim is a one-off take from a rate limit, which holds nothing.
pub(super) fn is_take(claim: &ClaimVersion) -> bool {
    claim.spec.kind == ClaimKind::RateLimit && claim.status.comes_back.is_none()
}

#[cfg(test)]
#[path = "lifecycle_tests.rs"]
mod tests;
