//! Tracks the caller of an acquisition: its deadline, cancellation and reply channel.
//!
//! The caller gets exactly one result. The task sends it with `succeed` or a `fail` method, unless
//! the caller *gives up* first: its deadline expires, it is cancelled, its client closes, or it drops
//! the guard. Every wait of the task therefore races against [`Caller::wait_for_give_up`].
//!
//! A timeout error promises that the slots were in use, so an expired wait gets one only with evidence:
//!
//! | the wait ends with | [`Evidence`] | error |
//! |---|---|---|
//! | the controller's own timeout | `Current` | `Timeout` |
//! | [`Expiry::TimedOut`] | `Earlier` | `Timeout`, or `Unavailable` if the API server now fails |
//! | [`Expiry::Unreported`] | `None` | the same, and the message says whether a controller responds |
//! | [`Expiry::Undecided`] | | `Unavailable` |
//! | [`Expiry::InProcess`] | | none: a follow-up submission tries once |
//!
//! During a recount, each `Timeout` becomes `Unavailable`. A call that would wait beyond a short timeout for the
//! controller's decision instead gets `Unavailable` at that timeout, once a probe has proved an outage.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, OptionFuture};
use sluice_core::Reason;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{info, warn};

use super::countdown::Countdown;
use super::deadline::{Deadline, Expiry, LocalWait, Response};
use super::diagnosis::diagnose;
use super::events::StoreResponse;
use super::{Hooks, Reply, Submission, SubmissionError};
use crate::data::{AcquireError, Health, Obstacles, Plan, Stamp, seconds, sleep};
use crate::engine::{Diagnosis, Engine, SharedDiagnosis};
use crate::holder::{EventKind, EventSink, HolderState, Intent};
use crate::store::explain::{self, COUNTED_WITHIN, NO_CONTROLLER};
use crate::store::probe_server::{OutageEvidence, no_response};
use crate::store::{StoreError, limiter};

/// How long an acquisition waits before the cause is logged.
const LONG_WAIT: Duration = Duration::from_secs(2);
/// How long a claim with a short timeout has no decision before the controller is probed.
const PROBE_AFTER: Duration = Duration::from_secs(2);

/// Why the caller stopped waiting for an acquisition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GiveUpReason {
    /// The timeout expired.
    TimedOut,
    /// A short timeout expired during this outage.
    Outage(Health),
    /// The caller's token was cancelled.
    Cancelled,
    /// The client was closed.
    Closed,
    /// The guard was released or its future was dropped.
    GuardDropped(Intent),
}

/// The evidence that a request that times out is blocked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Evidence {
    /// The controller has just timed the request out.
    Current,
    /// The controller reported it as blocked earlier, or its own process blocks it.
    Earlier,
    /// No controller has reported on the request.
    None,
}

/// What is known about a wait when its timeout expires.
struct ExpiredWait {
    request: String,
    waited: Duration,
    evidence: Evidence,
    /// Whether the controller last reported a recount.
    was_recounting: bool,
    /// Whether a controller has recently reported on any claim of the client.
    has_recent_report: bool,
}

/// The caller of an acquisition.
pub(crate) struct Caller {
    engine: Arc<Engine>,
    holder_state: Arc<HolderState>,
    plan: Arc<Plan>,
    /// `None` once the result has been sent.
    reply: Option<Reply>,
    started: Stamp,
    /// The start by the runtime's clock, which the deadline counts from.
    timer_started: Instant,
    deadline: Deadline,
    /// How long the request has waited in an earlier submission.
    spent: Duration,
    hooks: Hooks,
    /// The error of the latest request, if it may have hidden the controller's decision.
    last_error: Option<StoreError>,
    /// Whether the controller last reported a recount, which is no evidence that the slots are in use.
    was_recounting: bool,
    /// Whether this wait has checked once that a controller is running.
    has_checked_controller: bool,
    /// Whether the deadline expired before the request had a claim.
    has_expired_in_process: bool,
    closing: watch::Receiver<bool>,
    intents: watch::Receiver<Intent>,
    /// Whether the guard's drop has been reported. The channel would report it on every poll.
    guard_dropped: bool,
}

impl Caller {
    pub(crate) fn new(
        engine: &Arc<Engine>,
        holder_state: &Arc<HolderState>,
        submission: Submission,
        reply: Reply,
    ) -> Self {
        let caller = Self {
            engine: Arc::clone(engine),
            holder_state: Arc::clone(holder_state),
            deadline: Deadline::new(submission.mode, submission.plan.timeout),
            plan: Arc::new(submission.plan),
            reply: Some(reply),
            started: engine.now(),
            timer_started: Instant::now(),
            spent: submission.spent,
            hooks: submission.hooks,
            last_error: None,
            was_recounting: false,
            has_checked_controller: false,
            has_expired_in_process: false,
            closing: engine.closing(),
            intents: holder_state.intents(),
            guard_dropped: false,
        };

        if EventSink::is_logged() && !holder_state.is_pooled() {
            caller.log_long_wait();
        }
        caller
    }

    /// Logs the cause if the acquisition is still waiting after [`LONG_WAIT`].
    fn log_long_wait(&self) {
        let engine = Arc::downgrade(&self.engine);
        let holder_state = Arc::downgrade(&self.holder_state);
        let plan = Arc::clone(&self.plan);
        self.engine.spawn(async move {
            tokio::time::sleep(LONG_WAIT).await;
            let (Some(engine), Some(holder_state)) = (engine.upgrade(), holder_state.upgrade())
            else {
                return;
            };
            if holder_state.lease_state().is_some() || holder_state.intent() != Intent::Keep {
                return;
            }

            if let Ok((why, _)) = diagnose(&engine, &holder_state, &plan, LONG_WAIT, None).await {
                info!(target: "sluice::client", request = plan.summary, why, "waiting");
            }
        });
    }

    /// Returns the caller's request.
    pub(crate) fn plan(&self) -> &Arc<Plan> {
        &self.plan
    }

    /// Replaces the request with the one that counts its running work again.
    pub(super) fn requeue_work(&mut self) {
        self.plan = Arc::new(self.plan.requeued());
    }

    /// Returns whether the caller is still waiting for its result.
    pub(super) fn is_waiting(&self) -> bool {
        self.reply.is_some()
    }

    /// Returns the request's timeout, if it has one.
    pub(super) fn timeout(&self) -> Option<Countdown> {
        Some(Countdown::new(self.started, self.plan.timeout?))
    }

    /// Records that the request is about to create its claim.
    pub(super) fn on_creating(&mut self) {
        self.deadline.on_creating(self.timer_started.elapsed());
    }

    /// Returns whether the controller's report decides the result, instead of the timeout.
    pub(super) fn depends_on_report(&self) -> bool {
        self.deadline.depends_on_report()
    }

    /// Returns whether a proven outage ends the wait at its timeout.
    pub(super) fn fails_in_outage(&self) -> bool {
        self.is_waiting() && self.deadline.awaits_decision()
    }

    /// Records that the request is known to be blocked, so that its timeout can expire.
    pub(super) fn mark_blocked(&mut self) {
        self.deadline.on_blocked();
        self.on_controller_response();
    }

    /// Records the reason in the claim's status, which is empty until the controller reports one.
    pub(super) fn record_reason(&mut self, reason: &str) {
        if !reason.is_empty() {
            self.was_recounting = Reason::parse(reason) == Reason::LimitNotCounted;
        }
    }

    /// Records that repeated requests got no response, so that the timeout can expire.
    pub(super) fn mark_server_failing(&mut self) {
        self.deadline.on_server_failing();
    }

    /// Returns whether another submission follows this one, which never had a claim.
    pub(crate) fn has_expired_in_process(&self) -> bool {
        self.has_expired_in_process
    }

    /// Records the result of a request to the API server.
    pub(super) fn on_response(&mut self, response: &Result<StoreResponse, StoreError>) {
        self.last_error = match response {
            // These errors only report the state of the claim.
            Ok(_)
            | Err(StoreError::Exists(_) | StoreError::NotFound(_) | StoreError::Refused(_)) => None,
            Err(error) => Some(error.clone()),
        };
        let response = match response {
            Ok(StoreResponse::Written(_) | StoreResponse::Found { .. }) => Response::Claim,
            Ok(_) => Response::Other,
            Err(_) => return,
        };

        let now = self.timer_started.elapsed();
        self.deadline.on_response(response, now);
        self.check_controller();
    }

    fn on_controller_response(&self) {
        self.engine
            .has_warned_of_controller
            .store(false, Ordering::Relaxed);
    }

    /// Warns if no controller responds to a request that would otherwise wait silently.
    fn check_controller(&mut self) {
        let unreported_for = self.deadline.unreported_for(self.timer_started.elapsed());
        let Some(waited) = unreported_for.filter(|unreported| *unreported >= COUNTED_WITHIN) else {
            return;
        };
        let has_warned = self.engine.has_warned_of_controller.load(Ordering::Relaxed);
        let waits_indefinitely = self.is_waiting() && self.plan.timeout.is_none();
        if !waits_indefinitely || has_warned || self.has_checked_controller {
            return;
        }
        if self.engine.has_recent_report(waited) {
            return;
        }

        self.has_checked_controller = true;
        let diagnosis = diagnose(&self.engine, &self.holder_state, &self.plan, waited, None);
        let engine = Arc::clone(&self.engine);
        let request = self.plan.summary.clone();
        self.engine.spawn(async move {
            let is_absent = diagnosis
                .await
                .is_ok_and(|(_, diagnosis)| diagnosis.is_controller_absent);
            if is_absent && !engine.has_warned_of_controller.swap(true, Ordering::Relaxed) {
                warn!(target: "sluice::client", "{request}: {NO_CONTROLLER}; the request keeps waiting");
            }
        });
    }

    /// Waits for an event. Returns `None` if the caller gives up first.
    pub(super) async fn wait_for<T>(&mut self, event: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            output = event => Some(output),
            _ = self.wait_for_give_up() => None,
        }
    }

    /// Waits until the caller gives up, and sends it the matching error. After the result has been
    /// sent, only waits for the guard to be dropped.
    pub(crate) async fn wait_for_give_up(&mut self) -> GiveUpReason {
        loop {
            let why = self.next_reason().await;
            let now = self.timer_started.elapsed();
            let local_wait =
                || local_wait(&self.engine, &self.plan, &self.holder_state, self.started);
            if why == GiveUpReason::TimedOut && self.deadline.defer(now, local_wait) {
                continue;
            }

            self.guard_dropped |= matches!(why, GiveUpReason::GuardDropped(_));
            self.report_give_up(why);
            return why;
        }
    }

    /// Waits for the next reason to give up. An expired deadline may still be deferred.
    async fn next_reason(&mut self) -> GiveUpReason {
        let is_waiting = self.reply.is_some();
        let was_dropped = self.guard_dropped;
        let elapsed = self.timer_started.elapsed();
        let left = self.deadline.due().map(|due| due.saturating_sub(elapsed));

        // Boxed, so that a long wait needs little memory.
        let outage: OptionFuture<_> = self
            .fails_in_outage()
            .then(|| self.outage(elapsed).boxed())
            .into();

        let dropped = async {
            if was_dropped {
                std::future::pending::<()>().await;
            }
            let dropped = self.intents.wait_for(|intent| *intent != Intent::Keep);
            // `self.holder_state` owns the sender, so it outlives this receiver.
            dropped.await.map_or(Intent::Release, |intent| *intent)
        };
        let cancelled = async {
            match &self.hooks.cancel {
                Some(cancel) => cancel.cancelled().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            intent = dropped => GiveUpReason::GuardDropped(intent),
            _ = self.closing.wait_for(|closing| *closing), if is_waiting => GiveUpReason::Closed,
            () = cancelled, if is_waiting => GiveUpReason::Cancelled,
            Some(health) = outage => GiveUpReason::Outage(health),
            () = sleep(left), if is_waiting => GiveUpReason::TimedOut,
        }
    }

    /// Waits until the timeout has expired and an outage is proven. Requests a probe if the claim gets no decision.
    fn outage(&self, elapsed: Duration) -> impl Future<Output = Health> + Send + use<> {
        let engine = Arc::clone(&self.engine);
        let until_timeout = self
            .plan
            .timeout
            .unwrap_or_default()
            .saturating_sub(elapsed);
        let until_probe = self
            .deadline
            .claimed_at()
            .map(|at| (at + PROBE_AFTER).saturating_sub(elapsed));
        async move {
            let probe = async {
                sleep(until_probe).await;
                engine.request_probe();
                std::future::pending().await
            };
            let proven = async {
                if !until_timeout.is_zero() {
                    tokio::time::sleep(until_timeout).await;
                }
                engine.health.outage().await
            };
            tokio::select! {
                biased;
                health = proven => health,
                never = probe => never,
            }
        }
    }

    /// Sends the error that matches the reason, unless the caller has stopped waiting.
    fn report_give_up(&mut self, why: GiveUpReason) {
        match why {
            GiveUpReason::GuardDropped(Intent::Yield) => self.fail(AcquireError::IdConflict {
                id: self.holder_state.name().to_owned(),
                detail: "a later acquisition by this client took it over".to_owned(),
            }),
            GiveUpReason::GuardDropped(_) => self.reply = None,
            GiveUpReason::Closed => self.fail(AcquireError::Closed),
            GiveUpReason::Cancelled => {
                let request = self.plan.summary.clone();
                self.fail(AcquireError::Cancelled { request });
            }
            GiveUpReason::TimedOut => self.on_deadline_expired(),
            GiveUpReason::Outage(health) => {
                let request = &self.plan.summary;
                let message = format!("{request}: {health} (run `sluice check` for details)");
                self.fail(AcquireError::Unavailable(message));
            }
        }
    }

    /// Sends the result of an expired deadline, which depends on how far the request has got.
    fn on_deadline_expired(&mut self) {
        // The retry of a denial is in flight. As a timeout or an outage, it could fail open.
        if let Some(StoreError::Forbidden(denied)) = &self.last_error
            && !self.deadline.has_claim()
        {
            return self.fail(AcquireError::Forbidden(denied.clone()));
        }

        let local_wait = || local_wait(&self.engine, &self.plan, &self.holder_state, self.started);
        let now = self.timer_started.elapsed();
        match self.deadline.expiry(now, local_wait) {
            Expiry::TimedOut => self.diagnose_timeout(Evidence::Earlier),
            Expiry::Unreported => self.diagnose_timeout(Evidence::None),
            Expiry::Undecided if self.is_behind_own_requests() => {
                if self.plan.may_wait() && local_wait() == LocalWait::Blocked {
                    self.diagnose_timeout(Evidence::Earlier);
                } else {
                    self.fail(StoreError::Queued.for_request(&self.plan.summary));
                }
            }
            Expiry::Undecided => self.fail_without_decision(),
            Expiry::InProcess => {
                self.has_expired_in_process = true;
                let waited = self.waited();
                self.send_result(Err(SubmissionError::ExpiredInProcess { waited }));
            }
        }
    }

    /// Returns whether the client's other requests, and not an outage, have delayed the claim.
    fn is_behind_own_requests(&self) -> bool {
        let store = self.engine.store().as_ref();
        !self.deadline.has_claim()
            && self.last_error.is_none()
            && limiter::is_saturated(store)
            && !limiter::queue_error(store).is_outage()
    }

    /// Reports that the controller has neither granted the request nor found it blocked.
    fn fail_without_decision(&mut self) {
        let request = self.plan.summary.clone();
        let waited = self.waited();
        let total = (self.spent + waited).as_secs();
        if !self.deadline.has_claim() || self.last_error.is_some() {
            let cause = match self.last_error.take() {
                // The credential plugin failed, so no request reached the API server.
                Some(error @ StoreError::NoCredentials(_)) => {
                    return self.fail(error.for_request(&request));
                }
                Some(StoreError::Unknown(why)) => why,
                Some(error) => error.to_string(),
                None => no_response(self.engine.store().as_ref()),
            };
            return self.fail(AcquireError::Unavailable(format!(
                "{request}: the API server did not respond after {total} s: {cause}"
            )));
        }

        let diagnosis = self.diagnose(None);
        let cause = explain::unreported(self.engine.has_recent_report(self.spent + waited));
        self.fail_after_diagnosis(async move {
            match diagnosis.await {
                Ok((_, obstacles)) if obstacles.is_recounting => unfinished_recount(&request),
                _ => AcquireError::Unavailable(format!("{request}: {cause} after {total} s")),
            }
        });
    }

    /// Sends the error that a diagnosis produces.
    fn fail_after_diagnosis(&mut self, error: impl Future<Output = AcquireError> + Send + 'static) {
        let Some(reply) = self.reply.take() else {
            return;
        };

        let mut respond = Box::pin(async move {
            // The caller may be gone by now.
            let _ = reply.send(Err(SubmissionError::Failed(error.await)));
        });
        // Start the diagnosis before the claim is released and loses its queue position.
        if respond.as_mut().now_or_never().is_none() {
            self.engine.spawn(respond);
        }
    }

    /// Invokes the recall callback, if any.
    pub(super) fn notify_recalled(&self) {
        if let Some(recalled) = &self.hooks.on_recall {
            recalled(&self.holder_state);
        }
    }

    /// Returns how long the caller has been waiting.
    pub(crate) fn waited(&self) -> Duration {
        self.engine.now().at_most_since(self.started)
    }

    /// Notifies the caller of the grant. Returns false if the caller is gone.
    pub(crate) fn succeed(&mut self) -> bool {
        let now = self.engine.now();
        self.holder_state
            .grant(|grant| grant.granted_at = grant.granted_at.or(Some(now)));
        self.on_controller_response();
        self.send_result(Ok(()))
    }

    /// Sends an error to the caller.
    pub(crate) fn fail(&mut self, error: AcquireError) {
        self.send_result(Err(SubmissionError::Failed(error)));
    }

    /// Sends a timeout error when the slots are known to be in use, as when the controller reports it.
    /// Returns the explanation, which is `shared` if an identical request has read one.
    pub(crate) fn fail_with_confirmed_timeout(
        &mut self,
        shared: Option<SharedDiagnosis>,
    ) -> Option<SharedDiagnosis> {
        if !self.is_waiting() {
            return None;
        }
        let diagnosis = shared.unwrap_or_else(|| self.diagnose(None).shared());
        self.fail_with_timeout(Evidence::Current, diagnosis.clone());
        Some(diagnosis)
    }

    /// Sends a timeout error without current evidence, after checking that the API server is still responding.
    fn diagnose_timeout(&mut self, evidence: Evidence) {
        // After a request that succeeded, a slow probe does not indicate an outage.
        let probe = if evidence == Evidence::Earlier && self.last_error.is_none() {
            OutageEvidence::Failure
        } else {
            OutageEvidence::FailureOrDelay
        };
        self.fail_with_timeout(evidence, self.diagnose(Some(probe)));
    }

    fn diagnose(&self, probe: Option<OutageEvidence>) -> BoxFuture<'static, Diagnosis> {
        diagnose(
            &self.engine,
            &self.holder_state,
            &self.plan,
            self.waited(),
            probe,
        )
    }

    /// Sends a timeout error that explains what blocked the request.
    fn fail_with_timeout(
        &mut self,
        evidence: Evidence,
        diagnosis: impl Future<Output = Diagnosis> + Send + 'static,
    ) {
        let waited = self.spent + self.waited();
        let request = self.plan.summary.clone();
        let uid = Some(self.holder_state.uid()).filter(|uid| !uid.is_empty());
        let kind = || EventKind::TimedOut { waited };
        self.engine
            .events()
            .emit(self.holder_state.name(), uid.as_deref(), &request, kind);

        let explanation = self.hooks.explanation.clone();
        let wait = ExpiredWait {
            request,
            waited,
            evidence,
            was_recounting: self.was_recounting,
            has_recent_report: self.engine.has_recent_report(waited),
        };
        self.fail_after_diagnosis(async move {
            let (error, obstacles) = timeout_error(wait, diagnosis.await);
            if let (Some(explanation), Some(obstacles)) = (explanation, obstacles) {
                explanation.fill(obstacles);
            }
            error
        });
    }

    /// Sends the result, at most once. Returns whether the caller received it.
    fn send_result(&mut self, result: Result<(), SubmissionError>) -> bool {
        self.reply
            .take()
            .is_some_and(|reply| reply.send(result).is_ok())
    }
}

/// Returns what a request that has waited `since` then is waiting for in its own process.
fn local_wait(
    engine: &Engine,
    plan: &Plan,
    holder_state: &Arc<HolderState>,
    since: Stamp,
) -> LocalWait {
    if engine.is_blocked_locally(plan, holder_state, since) {
        LocalWait::Blocked
    } else if plan.needs_permit {
        LocalWait::Shared
    } else {
        LocalWait::Dedicated
    }
}

/// Returns the error for an expired wait, and the obstacles if it is a timeout. An outage or a recount
/// is no evidence that the slots are in use, so either makes the request `Unavailable` instead.
fn timeout_error(wait: ExpiredWait, diagnosis: Diagnosis) -> (AcquireError, Option<Obstacles>) {
    let ExpiredWait {
        request,
        waited,
        evidence,
        was_recounting,
        has_recent_report,
    } = wait;
    let (mut detail, mut obstacles) = match diagnosis {
        Ok(diagnosis) => diagnosis,
        Err(outage) => {
            let waited = seconds(waited);
            let message =
                format!("{request}: the API server did not respond after {waited}: {outage}");
            return (AcquireError::Unavailable(message), None);
        }
    };

    // Without a report, the claim could not be read again, or has just been granted.
    if obstacles.is_recounting || (was_recounting && !obstacles.is_reported) {
        return (unfinished_recount(&request), None);
    }

    obstacles.is_undecided = evidence == Evidence::None && !obstacles.is_reported;
    if obstacles.is_undecided && !obstacles.is_controller_absent {
        detail = format!("{detail}; {}", explain::unreported(has_recent_report));
    }
    let error = AcquireError::Timeout {
        request,
        waited,
        detail,
    };
    (error, Some(obstacles))
}

fn unfinished_recount(request: &str) -> AcquireError {
    AcquireError::Unavailable(format!(
        "{request}: the controller is still counting the running pods of a new limit or lock; retry, or use a \
         longer timeout"
    ))
}
