//! Tracks the caller of an acquisition: its timeout, cancellation and reply channel.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::info;

use super::diagnosis::diagnose;
use super::events::StoreResponse;
use super::{AcquireRequest, RecallCallback, Reply};
use crate::data::{AcquireError, Explanation, Plan, SeededBug, Stamp, seconds, sleep};
use crate::engine::Engine;
use crate::hold::{EventKind, EventSink, HolderState, Intent};
use crate::store::{DECISION_TIMEOUT, RESPONSE_TIMEOUT_MIN, explain};
use sluice_core::bounds::SHORT_TIMEOUT_MAX;

/// How long an acquisition waits before the cause is logged.
const LONG_WAIT: Duration = Duration::from_secs(2);
/// A response that takes this long indicates a slow API server.
const SLOW_RESPONSE: Duration = Duration::from_millis(500);
/// A claim with a shorter timeout waits until the controller grants it or reports it as blocked.
pub(crate) const REPORT_TIMEOUT: Duration = Duration::from_millis(SHORT_TIMEOUT_MAX.0);

/// Why the caller stopped waiting for an acquisition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GiveUpReason {
    /// The timeout expired.
    TimedOut,
    /// The caller's token was cancelled.
    Cancelled,
    /// The client was closed.
    Closed,
    /// The guard was released or its future was dropped.
    GuardDropped(Intent),
}

/// The caller of an acquisition.
pub(crate) struct Caller {
    engine: Arc<Engine>,
    hold: Arc<HolderState>,
    plan: Arc<Plan>,
    /// `None` once the result has been sent.
    reply: Option<Reply>,
    started: Stamp,
    deadline: Option<Instant>,
    tried_once: bool,
    /// See [`AcquireRequest::had_no_claim`]. `None` once the request creates its claim.
    had_no_claim: Option<Arc<AtomicBool>>,
    /// While the controller's report is outstanding, the time before which `deadline` does not apply.
    report_deadline: Option<Instant>,
    /// Whether the request is known to be blocked.
    is_blocked: bool,
    /// When the first request was sent, for as long as the server has not returned a claim.
    creating_since: Option<Instant>,
    cancel: Option<CancellationToken>,
    explanation: Option<Explanation>,
    recalled: Option<RecallCallback>,
    closing: watch::Receiver<bool>,
    intents: watch::Receiver<Intent>,
    guard_dropped: bool,
}

impl Caller {
    pub(crate) fn new(
        engine: &Arc<Engine>,
        hold: &Arc<HolderState>,
        request: AcquireRequest,
        reply: Reply,
    ) -> Self {
        let deadline = request.timeout;
        let caller = Self {
            engine: Arc::clone(engine),
            hold: Arc::clone(hold),
            plan: Arc::new(request.plan),
            reply: Some(reply),
            started: engine.now(),
            deadline: deadline.and_then(|time| Instant::now().checked_add(time)),
            tried_once: request.tried_once,
            had_no_claim: request.had_no_claim,
            report_deadline: None,
            is_blocked: false,
            creating_since: None,
            cancel: request.cancel,
            explanation: request.explanation,
            recalled: request.on_recall,
            closing: engine.closing(),
            intents: hold.intents(),
            guard_dropped: false,
        };
        if EventSink::is_logged() && !hold.is_pooled() {
            caller.log_long_wait();
        }
        caller
    }

    /// Logs the cause if the acquisition is still waiting after [`LONG_WAIT`].
    fn log_long_wait(&self) {
        let (engine, hold) = (Arc::downgrade(&self.engine), Arc::downgrade(&self.hold));
        let plan = Arc::clone(&self.plan);
        self.engine.spawn(async move {
            tokio::time::sleep(LONG_WAIT).await;
            let (Some(engine), Some(hold)) = (engine.upgrade(), hold.upgrade()) else {
                return;
            };
            if hold.lease_state().is_some() || hold.intent() != Intent::Keep {
                return;
            }
            if let Ok((why, _)) = diagnose(&engine, &hold, &plan, LONG_WAIT, false).await {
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

    /// Returns when the timeout expires, as a start and a length.
    pub(super) fn timeout(&self) -> Option<(Stamp, Duration)> {
        Some((self.started, self.plan.timeout?))
    }

    /// Records that the request is about to create its claim. A short timeout then waits for the
    /// controller's report. Returns whether that report decides the result.
    pub(super) fn expect_report(&mut self) -> bool {
        let is_short = self.had_no_claim.take().is_some();
        let needs_report = is_short || !self.plan.may_wait();
        self.report_deadline = needs_report.then(|| Instant::now() + RESPONSE_TIMEOUT_MIN);
        self.creating_since = Some(Instant::now());
        needs_report
    }

    /// Records that the request is known to be blocked, so that its timeout can expire.
    pub(super) fn mark_blocked(&mut self) {
        self.is_blocked = true;
        self.report_deadline = None;
    }

    /// Records a response. Until the claim exists, each one extends the wait for the report, because
    /// the time that the server takes is no evidence that the slots are in use.
    pub(super) fn on_response(&mut self, response: &StoreResponse) {
        let Some(since) = self.creating_since else {
            return;
        };
        let mut allowance = RESPONSE_TIMEOUT_MIN;
        if matches!(
            response,
            StoreResponse::Written(_) | StoreResponse::Found { .. }
        ) {
            self.creating_since = None;
            allowance = DECISION_TIMEOUT;
        }

        let is_slow = since.elapsed() >= SLOW_RESPONSE;
        let may_expire_first =
            is_slow && self.plan.timeout.is_some_and(|it| it <= DECISION_TIMEOUT);
        let needs_report = self.report_deadline.is_some() || may_expire_first;
        if needs_report && !self.is_blocked && !self.engine.has_bug(SeededBug::ReportDeadlineFixed)
        {
            self.report_deadline = Some(Instant::now() + allowance);
        }
    }

    /// Returns whether the slots may well be free, because the controller's report is outstanding or
    /// most of the wait was for the API server.
    fn is_undecided(&self) -> bool {
        let was_never_queued = self
            .creating_since
            .is_some_and(|it| it.elapsed() > self.waited() / 2);
        let is_short = self.plan.timeout.is_some_and(|it| it < REPORT_TIMEOUT);
        self.tried_once || (is_short && self.report_deadline.is_some()) || was_never_queued
    }

    /// Waits for an event. Returns `None` if the caller gives up first.
    pub(super) async fn wait_for<T>(&mut self, event: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            output = event => Some(output),
            _ = self.gives_up() => None,
        }
    }

    /// Waits until the caller gives up, and sends it the matching error. After the result has been
    /// sent, only waits for the guard to be dropped.
    pub(crate) async fn gives_up(&mut self) -> GiveUpReason {
        let is_waiting = self.reply.is_some();
        let was_dropped = self.guard_dropped;
        let deadline = self.deadline.max(self.report_deadline);
        let (intents, closing, cancel) = (&mut self.intents, &mut self.closing, &self.cancel);
        let dropped = async {
            if was_dropped {
                std::future::pending::<()>().await;
            }
            let dropped = intents.wait_for(|intent| *intent != Intent::Keep);
            // `self.hold` owns the sender, so it outlives this receiver.
            dropped.await.map_or(Intent::Release, |intent| *intent)
        };
        let cancelled = async {
            match cancel {
                Some(cancel) => cancel.cancelled().await,
                None => std::future::pending().await,
            }
        };
        let left = deadline.map(|at| at.saturating_duration_since(Instant::now()));
        let why = tokio::select! {
            biased;
            intent = dropped => GiveUpReason::GuardDropped(intent),
            _ = closing.wait_for(|closing| *closing), if is_waiting => GiveUpReason::Closed,
            () = cancelled, if is_waiting => GiveUpReason::Cancelled,
            () = sleep(left), if is_waiting => GiveUpReason::TimedOut,
        };
        self.guard_dropped |= matches!(why, GiveUpReason::GuardDropped(_));
        self.give_up(why);
        why
    }

    fn give_up(&mut self, why: GiveUpReason) {
        match why {
            GiveUpReason::GuardDropped(Intent::Yield) => self.fail(AcquireError::IdConflict {
                id: self.hold.name().to_owned(),
                detail: "a later acquisition by this client took it over".to_owned(),
            }),
            GiveUpReason::GuardDropped(_) => self.reply = None,
            GiveUpReason::Closed => self.fail(AcquireError::Closed),
            GiveUpReason::Cancelled => {
                let request = self.plan.summary.clone();
                self.fail(AcquireError::Cancelled { request });
            }
            GiveUpReason::TimedOut if self.is_undecided() => {
                self.fail_without_decision();
            }
            GiveUpReason::TimedOut => match self.had_no_claim.take() {
                Some(had_no_claim) => {
                    had_no_claim.store(true, Ordering::Release);
                    self.fail(AcquireError::Timeout {
                        request: self.plan.summary.clone(),
                        waited: self.waited(),
                        detail: String::new(),
                    });
                }
                None => self.fail_with_timeout(false),
            },
        }
    }

    /// Reports that the controller has neither granted the request nor found it blocked.
    fn fail_without_decision(&mut self) {
        let request = self.plan.summary.clone();
        let waited = self.waited();
        let unavailable = move |request: &str, cause: &str| {
            AcquireError::Unavailable(format!("{request}: {cause} after {} s", waited.as_secs()))
        };
        if self.hold.uid().is_empty() {
            return self.fail(unavailable(&request, "the API server did not respond"));
        }

        let diagnosis = diagnose(&self.engine, &self.hold, &self.plan, waited, false);
        self.fail_after_diagnosis(async move {
            match diagnosis.await {
                Ok((_, obstacles)) if obstacles.is_recounting => unfinished_recount(&request),
                _ => unavailable(&request, explain::NO_CONTROLLER),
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
            let _ = reply.send(Err(error.await));
        });
        // Start the diagnosis before the claim is released and loses its queue position.
        if respond.as_mut().now_or_never().is_none() {
            self.engine.spawn(respond);
        }
    }

    /// Invokes the recall callback, if any.
    pub(super) fn recalled(&self) {
        if let Some(recalled) = &self.recalled {
            recalled(&self.hold);
        }
    }

    /// Returns how long the caller has been waiting.
    pub(crate) fn waited(&self) -> Duration {
        self.engine.now().at_most_since(self.started)
    }

    /// Notifies the caller of the grant. Returns false if the caller is gone.
    pub(crate) fn succeed(&mut self) -> bool {
        let now = self.engine.now();
        self.hold
            .grant(|it| it.granted_at = it.granted_at.or(Some(now)));
        self.send_result(Ok(()))
    }

    /// Sends an error to the caller.
    pub(crate) fn fail(&mut self, error: AcquireError) {
        self.send_result(Err(error));
    }

    /// Handles a timeout reported by the controller.
    pub(crate) fn timed_out(&mut self) {
        self.fail_with_timeout(true);
    }

    /// Sends a timeout error that explains what blocked the request. Unless the controller reported
    /// the timeout (`from_controller`), also checks that the API server is still responding.
    fn fail_with_timeout(&mut self, from_controller: bool) {
        if !self.is_waiting() {
            return;
        }
        let waited = self.waited();
        let claim = self.hold.name().to_owned();
        let uid = Some(self.hold.uid()).filter(|uid| !uid.is_empty());
        let description = &self.plan.summary;
        let kind = || EventKind::TimedOut { waited };
        let events = self.engine.events();
        events.emit(&claim, uid.as_deref(), description, kind);
        let request = description.clone();
        let diagnosis = diagnose(
            &self.engine,
            &self.hold,
            &self.plan,
            waited,
            !from_controller,
        );
        let explanation = self.explanation.clone();
        self.fail_after_diagnosis(async move {
            match diagnosis.await {
                Ok((_, obstacles)) if obstacles.is_recounting => unfinished_recount(&request),
                Ok((detail, obstacles)) => {
                    if let Some(explanation) = explanation {
                        explanation.fill(obstacles);
                    }
                    AcquireError::Timeout {
                        request,
                        waited,
                        detail,
                    }
                }
                Err(why) => AcquireError::Unavailable(format!(
                    "{request}: the API server did not respond after {}: {why}",
                    seconds(waited)
                )),
            }
        });
    }

    /// Sends the result, at most once. Returns whether the caller received it.
    fn send_result(&mut self, result: Result<(), AcquireError>) -> bool {
        let reply = self.reply.take();
        reply.is_some_and(|reply| reply.send(result).is_ok())
    }
}

fn unfinished_recount(request: &str) -> AcquireError {
    AcquireError::Unavailable(format!(
        "{request}: the controller is still counting the running pods of a new limit or lock; retry, or use a \
         longer timeout"
    ))
}
