//! Rate limits: slots that are consumed and refill over time.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::acquire::full_if_timed_out;
use crate::client::Client;
use crate::data::{AcquireError, Draft, Explanation, IfUnavailable, Keys, TryAcquireError, locked};
use crate::holder::ScopeTracker;
use crate::rate_account::Spend;
use crate::rate_charge::{READ_TIMEOUT, take};
use crate::request::{LimitTemplate, Request};
use sluice_api::claim::{ClaimIfMissing, ClaimKind};
use sluice_api::worker::parse_key;

/// The maximum absolute amount for one call to [`Client::spent`].
const SPENT_MAX: i64 = 1_000_000;

/// A request to take slots from rate limits (limits with `decay`), created by
/// [`Client::rate_limit`].
///
/// The request takes slots from all its limits atomically, or from none. There is no guard to
/// release: the slots are consumed, and refill over time.
///
/// # Examples
///
/// ```
/// use sluice::client::{Client, Limits};
/// use std::time::Duration;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let minute = Duration::from_secs(60);
/// let limits = Limits::new().rate("calls", 60, minute).rate("tokens", 40_000, minute);
/// let client = Client::embedded(limits)?;
/// client.rate_limit("calls").slots("tokens", 700).timeout(minute).acquire().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use = "no slots are taken until `acquire()` is awaited"]
pub struct RateLimit(Request);

impl Client {
    /// Creates a request to take one slot from each of these limits, which must have `decay`.
    pub fn rate_limit(&self, keys: impl Keys) -> RateLimit {
        RateLimit::new(self.clone(), keys, self.defaults().draft.clone())
    }

    /// Reports the difference between the slots that a call actually used and those taken for it.
    ///
    /// Pass a positive number if the call used more, and a negative one if it used fewer. No
    /// further request for the limit, from this client or a clone, returns before a debt is paid. A
    /// refund lowers the next request, and expires once the limit has refilled those slots.
    ///
    /// Returns immediately. Amounts above one million are clamped. Logs a warning in that case, and
    /// if the limit does not exist.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let limits = sluice::client::Limits::new().rate("llm-tokens", 40_000, std::time::Duration::from_secs(60));
    /// # let client = sluice::client::Client::embedded(limits)?;
    /// # let total_tokens = 1_843;
    /// client.rate_limit("llm-tokens").occupy(700).acquire().await?;  // an estimate
    /// // ... make the call; its response reports the tokens used ...
    /// client.spent("llm-tokens", total_tokens - 700);
    /// # Ok(())
    /// # }
    /// ```
    pub fn spent(&self, keys: impl Keys, slots: i64) {
        let clamped = slots.clamp(-SPENT_MAX, SPENT_MAX);
        for key in keys.keys() {
            let key = match parse_key(&key) {
                Ok(key) => key.to_string(),
                Err(why) => {
                    warn!(target: "sluice::client", "spent: invalid limit key {key:?}: {why}");
                    continue;
                }
            };
            if clamped != slots {
                warn!(target: "sluice::client", "spent: clamped {slots} slots of limit {key} to \
                     the maximum of {clamped}");
            }

            let limit = self.key(&key, None);
            let now = self.engine().now();
            let spend = locked(self.rate_debt()).spend(&limit, clamped, now);
            if slots < 0 {
                self.debt_changed().notify_waiters();
            }

            match spend {
                Spend::Recorded => {}
                Spend::NewLimit => self.warn_unless_rate_limit(limit),
                Spend::TooManyLimits => warn!(
                    target: "sluice::client",
                    "spent: failed to record {slots} slots of limit {key}: too many limits have \
                     unsettled debts"
                ),
            }
        }
    }

    /// Checks in the background that a limit exists and has `decay`. Otherwise its debt would never be settled.
    fn warn_unless_rate_limit(&self, limit: String) {
        if self.engine().check_process().is_err() {
            return;
        }

        let engine = Arc::clone(self.engine());
        self.engine().spawn(async move {
            // The next request reports a failed login.
            if engine.log_in(Some(Duration::ZERO)).await.is_err() {
                return;
            }

            let status = engine.read_limit(&limit, READ_TIMEOUT).await;
            let cause = match status.found {
                None if status.missing => "does not exist",
                Some(found) if found.decay.is_none() => "has no decay",
                _ => return,
            };
            warn!(
                target: "sluice::client",
                "spent: limit {limit} {cause}, so nothing is charged; use the name that you \
                 pass to rate_limit"
            );
        });
    }
}

impl RateLimit {
    pub(crate) fn new(client: Client, keys: impl Keys, draft: Draft) -> Self {
        let draft = Draft {
            kind: ClaimKind::RateLimit,
            lease: None,
            ..draft
        };
        Self(Request::for_keys(client, keys, draft))
    }

    pub(crate) fn worker(self, worker: &str) -> Self {
        Self(self.0.worker(worker))
    }

    pub(crate) fn tracked(mut self, tracker: Arc<ScopeTracker>) -> Self {
        self.0.tracker = Some(tracker);
        self
    }

    /// Adds `slots` slots of `limit` to the request. Repeated calls for the same limit add up.
    pub fn slots(self, limit: impl Into<String>, slots: u32) -> Self {
        Self(self.0.slots(limit, slots))
    }

    /// Sets the number of slots to take from each limit added so far, instead of one.
    pub fn occupy(self, slots: u32) -> Self {
        Self(self.0.occupy(slots))
    }

    /// Sets the maximum time to wait.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self(self.0.timeout(timeout))
    }

    /// See [`Request::deduct`].
    #[doc(hidden)]
    pub fn deduct(self, spent: Duration) -> Self {
        Self(self.0.deduct(spent))
    }

    /// Sets the behaviour for limits that do not exist. Defaults to [`ClaimIfMissing::Deny`].
    pub fn if_missing(self, if_missing: ClaimIfMissing) -> Self {
        Self(self.0.if_missing(if_missing))
    }

    /// Creates missing limits from `template`. See [`Request::create_if_missing`].
    #[doc(hidden)]
    pub fn create_if_missing(self, template: LimitTemplate) -> Self {
        Self(self.0.create_if_missing(template))
    }

    /// Sets what happens during an outage, as [`Request::if_unavailable`] does.
    /// [`Client::health`] reports whether calls are proceeding without slots.
    pub fn if_unavailable(self, if_unavailable: IfUnavailable) -> Self {
        Self(self.0.if_unavailable(if_unavailable))
    }

    /// Sets a human-readable description of the requester.
    pub fn holder(self, holder: impl Into<String>) -> Self {
        Self(self.0.holder(holder))
    }

    /// Sets the queue priority. Higher priorities are served first, within the range that the
    /// administrator allows.
    pub fn priority(self, priority: i32) -> Self {
        Self(self.0.priority(priority))
    }

    /// Stops waiting when this token is cancelled, failing with [`AcquireError::Cancelled`].
    pub fn cancel(self, cancel: &CancellationToken) -> Self {
        Self(self.0.cancel(cancel))
    }

    /// Records in `explanation` what blocked the request if it times out.
    pub fn explain(self, explanation: &Explanation) -> Self {
        Self(self.0.explain(explanation))
    }

    /// Polls instead of waiting in the queue: tries once, then retries up to `retries` times. See
    /// [`Request::max_retries`].
    pub fn max_retries(self, retries: u32) -> Self {
        Self(self.0.max_retries(retries))
    }

    /// Waits in the queue until all slots have been taken.
    ///
    /// # Errors
    ///
    /// Fails if the timeout expires, the request is invalid or denied, or the server is
    /// unavailable. See [`AcquireError`] for all cases.
    pub async fn acquire(self) -> Result<(), AcquireError> {
        take(self.0).await
    }

    /// Takes the slots only if they are available now.
    ///
    /// # Errors
    ///
    /// Returns [`TryAcquireError::Full`] if they are not, and [`TryAcquireError::Acquire`] for any
    /// other failure.
    pub async fn try_acquire(self) -> Result<(), TryAcquireError> {
        let mut request = self.0.timeout(Duration::ZERO);
        request.max_retries = None;
        take(request).await.map_err(full_if_timed_out)
    }
}
