//! The caller's side of an acquisition, which only waits for the I/O thread to report the result.
//!
//! `submit` validates a request, and `route` starts it on an in-process store, an allotment, a pooled
//! claim or a dedicated claim (`claim/begin.rs`). On its way there, an ordinary [`Request::acquire`]
//! passes straight through these wrappers, from the outermost to the innermost:
//!
//! | wrapper | acts only if |
//! |---|---|
//! | `until_cancelled` | the request has a cancellation token |
//! | `after_login` | a credential plugin must run first |
//! | `fail_open::acquire_or_proceed` | the caller proceeds without slots during an outage |
//! | `acquire_with_retries` | the caller polls with `max_retries` instead of queueing |
//! | `acquire_across_logins` | the credentials expire during the wait |
//! | `acquire_in_queue` | a lock must be created on demand |
//! | `acquire_existing` | the timeout expires before the request has a claim |

mod cancel;
mod on_demand;

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use tokio_util::sync::CancellationToken;

use crate::claim::{
    self, Decider, Hooks, PendingAcquire, Slots, Submission, SubmissionError, WaitMode,
};
use crate::client::Client;
use crate::data::{AcquireError, ClaimRef, IfUnavailable, OnLoss, Plan, RunError, TryAcquireError};
use crate::engine::Engine;
use crate::fail_open;
use crate::holder::HolderState;
use crate::request::Request;
use crate::reuse::{Checkout, ReuseCache};
pub(crate) use cancel::until_cancelled;

/// Delay between attempts, jittered by up to 50% in either direction.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The future returned by [`Request::acquire`]. Dropping it cancels the request.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
/// use std::time::Duration;
///
/// let waiting = client.concurrency("matlab").acquire();      // nothing is sent before it is polled
/// let slots = tokio::time::timeout(Duration::from_secs(5), waiting).await??;
/// # Ok(())
/// # }
/// ```
#[must_use = "futures do nothing unless awaited"]
pub struct Acquisition(BoxFuture<'static, Result<Slots, AcquireError>>);

impl Future for Acquisition {
    type Output = Result<Slots, AcquireError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll_unpin(context)
    }
}

impl fmt::Debug for Acquisition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Acquisition").finish_non_exhaustive()
    }
}

impl Request {
    /// Waits in the queue until all requested slots and locks are granted.
    ///
    /// # Errors
    ///
    /// Fails if the timeout expires, the request is invalid or denied, or the server is
    /// unavailable. See [`AcquireError`] for all cases.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future at any point cancels the request without leaking slots: if a claim was
    /// already sent, the client's I/O thread finds and releases it.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
    /// let slots = client.request().slots("matlab", 1).acquire().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn acquire(self) -> Acquisition {
        match self.cancel.clone() {
            None => self.log_in_and_acquire(),
            Some(token) => {
                Acquisition(until_cancelled(token, self, Self::log_in_and_acquire).boxed())
            }
        }
    }

    fn log_in_and_acquire(self) -> Acquisition {
        if self.client.engine().needs_login() {
            return Acquisition(after_login(self, Self::acquire_logged_in).boxed());
        }
        self.acquire_logged_in()
    }

    fn acquire_logged_in(self) -> Acquisition {
        Acquisition(match self.max_retries {
            // `acquire_or_proceed` passes the request back with `IfUnavailable::Fail`, so this recurses
            // only one level.
            _ if self.draft.if_unavailable == IfUnavailable::Proceed => {
                fail_open::acquire_or_proceed(self, Self::acquire_logged_in).boxed()
            }
            Some(retries) => acquire_with_retries(self, retries).boxed(),
            None => acquire_across_logins(self.draft.timeout, self).boxed(),
        })
    }

    /// Acquires the slots only if they are free now, without waiting in the queue.
    ///
    /// # Errors
    ///
    /// Returns [`TryAcquireError::Full`] if the request cannot be granted immediately, and
    /// [`TryAcquireError::Acquire`] for any other failure.
    pub async fn try_acquire(mut self) -> Result<Slots, TryAcquireError> {
        self.draft.timeout = Some(Duration::ZERO);
        self.max_retries = None;
        self.acquire().await.map_err(full_if_timed_out)
    }

    /// Waits for valid credentials as this request would, for a caller that must read first.
    #[doc(hidden)]
    pub async fn log_in(&self) -> Result<(), AcquireError> {
        let engine = self.client.engine();
        let proceeds = self.draft.if_unavailable == IfUnavailable::Proceed;
        if proceeds && !fail_open::may_be_superseded(self) {
            return engine.log_in_or_proceed(self.draft.full_timeout()).await;
        }
        engine.log_in(self.draft.timeout).await
    }

    /// Deducts the time that the CLI has spent before this request from its timeout.
    #[doc(hidden)]
    pub fn deduct(mut self, spent: Duration) -> Self {
        self.draft.deduct(spent);
        self
    }

    /// Acquires the slots, runs `body`, and releases the slots.
    ///
    /// The slots are also released if `body` fails or panics, or if this future is dropped.
    ///
    /// # Errors
    ///
    /// If the slots are lost, `body` is cancelled (dropped at its next await point) and
    /// [`RunError::Lost`] is returned. An error from `body` is returned as [`RunError::Body`].
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
    /// let answer = client.concurrency("matlab").run(async |slots| slots.check().map(|()| 42)).await?;
    /// assert_eq!(answer, 42);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn run<T, E, F>(self, body: F) -> Result<T, RunError<E>>
    where
        F: AsyncFnOnce(&Slots) -> Result<T, E>,
    {
        let slots = self.acquire().await?;

        let result = {
            let lost = slots.lost();
            let body = body(&slots);
            tokio::select! {
                biased;
                loss = lost => Err(RunError::Lost(loss)),
                result = body => result.map_err(RunError::Body),
            }
        };

        // A blocking body cannot be cancelled, so check for a loss again after it returns.
        let result = match slots.check() {
            Ok(()) => result,
            Err(loss) => Err(RunError::Lost(loss)),
        };

        // A failed release does not change the body's result; the lease expires eventually.
        if let Err(error) = slots.release().await {
            tracing::warn!(target: "sluice::client", %error, "failed to release slots after the body finished");
        }
        result
    }
}

impl Client {
    /// Takes over slots that were detached with [`Slots::detach`], in this process or another.
    ///
    /// # Errors
    ///
    /// Fails if the lease has expired or the claim has already been resumed.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
    /// let claim = client.concurrency("matlab").own_claim().acquire().await?.detach();
    /// if let Ok(claim) = claim {
    ///     let slots = client.resume(claim).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn resume(&self, claim: ClaimRef) -> Result<Slots, AcquireError> {
        self.engine().log_in(self.defaults().draft.timeout).await?;

        let pod = self.pod().cloned();
        let holder_state = HolderState::new(self.engine().clock(), claim.name.as_str().into());
        let pending = claim::launch(
            self.engine(),
            holder_state,
            |task_guard, holder_state, reply| {
                claim::resume(task_guard, holder_state, claim, pod, reply)
            },
        )?;
        pending.held().await
    }
}

/// Converts the error of a try-once request, for which a timeout means that the slots are taken.
pub(crate) fn full_if_timed_out(error: AcquireError) -> TryAcquireError {
    match error {
        AcquireError::Timeout {
            request, detail, ..
        } => TryAcquireError::Full { request, detail },
        error => error.into(),
    }
}

/// Waits for the login, and calls `acquire` with the rest of the request's timeout.
pub(crate) async fn after_login<T, F>(
    mut request: Request,
    acquire: impl FnOnce(Request) -> F,
) -> Result<T, AcquireError>
where
    F: Future<Output = Result<T, AcquireError>>,
{
    let engine = Arc::clone(request.client.engine());
    let started = engine.now();
    request.log_in().await?;

    let spent = engine.now().at_most_since(started);
    request.draft.deduct(spent);
    acquire(request)
        .await
        .map_err(|error| error.after_waiting(spent))
}

/// Tries once, and again up to `retries` times, without ever waiting in the queue.
async fn acquire_with_retries(mut request: Request, retries: u32) -> Result<Slots, AcquireError> {
    let started = request.client.engine().now();
    let timeout = request.draft.timeout.unwrap_or(Duration::MAX);
    let mut login_timeout = request.draft.timeout.replace(Duration::ZERO);

    let mut retries_left = retries;
    loop {
        let engine = Arc::clone(request.client.engine());
        match acquire_across_logins(login_timeout, request.clone()).await {
            Ok(slots) => return Ok(slots),
            Err(AcquireError::Timeout {
                request, detail, ..
            }) => {
                let waited = engine.now().at_most_since(started);
                if retries_left == 0 || waited >= timeout {
                    let tries = retries.saturating_sub(retries_left).saturating_add(1);
                    let attempts = if tries == 1 { "attempt" } else { "attempts" };
                    let detail = format!("not free after {tries} {attempts}: {detail}");
                    return Err(AcquireError::Timeout {
                        request,
                        waited,
                        detail,
                    });
                }
                retries_left -= 1;
            }
            Err(error) => return Err(error),
        }

        let waited = engine.now().at_most_since(started);
        let delay = RETRY_DELAY.mul_f64(0.5 + fastrand::f64());
        let remaining = timeout.saturating_sub(waited);
        engine.sleep(delay.min(remaining)).await;
        // A timeout of zero would mean trying once.
        login_timeout = Some(remaining.max(RETRY_DELAY));
    }
}

/// Acquires, and gives this timeout to a login that becomes necessary meanwhile.
async fn acquire_across_logins(
    timeout: Option<Duration>,
    request: Request,
) -> Result<Slots, AcquireError> {
    let engine = request.client.engine();
    // A repeated request could overtake a newer one.
    if engine.store().direct().is_some() || request.draft.only_latest.is_some() {
        return acquire_in_queue(request).await;
    }

    let attempt = |spent: Duration| {
        let mut request = request.clone();
        if !spent.is_zero() {
            request.draft.deduct(spent);
        }
        Box::pin(acquire_in_queue(request)).map_err(move |error| error.after_waiting(spent))
    };
    let is_unavailable = |result: &_| matches!(result, Err(AcquireError::Unavailable(_)));
    engine.with_login(timeout, attempt, is_unavailable).await?
}

/// Acquires, creating the request's on-demand locks if necessary.
async fn acquire_in_queue(request: Request) -> Result<Slots, AcquireError> {
    if request.on_demand.is_empty() {
        acquire_existing(request).await
    } else {
        Box::pin(on_demand::acquire_creating_locks(request)).await
    }
}

/// Acquires without creating locks, and follows up a submission that expired without a claim.
async fn acquire_existing(request: Request) -> Result<Slots, AcquireError> {
    let decider = match request.client.engine().store().direct() {
        None => Decider::Controller,
        Some(_) => Decider::InProcess,
    };
    let mode = WaitMode::first(request.draft.timeout, request.draft.deducted, decider);
    let Some(follow_up) = mode.follow_up() else {
        return submit(request, mode, Duration::ZERO)?.held().await;
    };

    // Only the controller knows whether the slots are free, so a request with a timeout must not do
    // worse than one that tries once.
    let first = submit(request.clone(), mode, Duration::ZERO)?;
    match first.result().await {
        Ok(slots) => Ok(slots),
        Err(SubmissionError::Failed(error)) => Err(error),
        Err(SubmissionError::ExpiredInProcess { waited }) => {
            submit(request, follow_up, waited)?.held().await
        }
    }
}

/// Submits a request, and returns its guard before anything is granted. An empty request is held
/// immediately. `spent` is the duration of an earlier submission.
fn submit(
    mut request: Request,
    mode: WaitMode,
    spent: Duration,
) -> Result<PendingAcquire, AcquireError> {
    request.client.resolve(&mut request.draft);
    let follows_denial = request.draft.follows_denial;
    let Some(plan) = request.draft.plan()? else {
        return Ok(PendingAcquire::ready(Slots::empty()));
    };

    let cache = request.client.reuse_cache();
    cache.engine().check_process()?;
    if request
        .cancel
        .as_ref()
        .is_some_and(CancellationToken::is_cancelled)
    {
        return Err(AcquireError::Cancelled {
            request: plan.summary,
        });
    }

    let may_share = plan.may_share;
    let submission = Submission {
        plan: if mode.is_follow_up() {
            plan.tried_once()
        } else {
            plan
        },
        mode,
        spent,
        hooks: Hooks {
            cancel: request.cancel,
            explanation: request.explanation,
            on_recall: None,
        },
    };

    let pending = route(cache, submission, follows_denial)?;
    if let (Some(tracker), Some(holder_state)) = (&request.tracker, pending.slots.holder_state()) {
        tracker.add(holder_state);
    }
    Ok(if may_share { pending.shared() } else { pending })
}

/// Routes an acquisition to an in-process store, a rate allotment, a pooled claim or a dedicated
/// claim.
fn route(
    cache: &Arc<ReuseCache>,
    mut submission: Submission,
    follows_denial: bool,
) -> Result<PendingAcquire, AcquireError> {
    let engine = cache.engine();
    if submission.plan.id.is_none()
        && submission.plan.on_loss == OnLoss::Stop
        && has_template_limits(engine, &submission.plan)
        && let Some(direct) = engine.store().direct()
    {
        return claim::begin_in_process(engine, direct, submission);
    }
    if let Some(takes) = submission.plan.takes() {
        return cache.begin_take(submission, takes);
    }

    if !follows_denial {
        submission.plan.name_pool();
    }
    match cache.check_out(&submission.plan) {
        Checkout::Claim(pooled) => cache.lend(pooled, submission.plan.summary),
        Checkout::Wait if submission.plan.may_wait() => cache.begin_pooled(submission),
        Checkout::Wait | Checkout::Dedicated => claim::begin_dedicated(engine, submission),
    }
}

/// Returns whether every limit that the request would create from its template is known to exist.
fn has_template_limits(engine: &Engine, plan: &Plan) -> bool {
    plan.template
        .as_ref()
        .is_none_or(|(keys, _)| keys.iter().all(|key| engine.knows_limit(key)))
}
