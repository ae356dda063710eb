//! Rate limits: slots that are taken once and come back with time.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::acquire::full_if_timed_out;
use crate::client::Client;
use crate::data::{AcquireError, Draft, Explanation, Keys, TryAcquireError, locked};
use crate::hold::Tracker;
use crate::request::Request;
use crate::reuse::Spend;
use crate::taking::{READ_WITHIN, take};
use sluice_api::claim::{ClaimIfMissing, ClaimKind};
use sluice_api::key::QualifiedKey;

/// The maximum amount of one call of [`Client::spent`], in either direction.
const SPENT_MAX: i64 = 1_000_000;

/// A request to take slots from limits with `decay`. It takes all of them at once, or none. Nothing is held, and
/// nothing is given back.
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
#[must_use = "nothing is taken before acquire()"]
pub struct RateLimit(Request);

impl Client {
    /// Asks to take one slot from each of these limits, which must have `decay`.
    pub fn rate_limit(&self, keys: impl Keys) -> RateLimit {
        RateLimit::new(self.clone(), keys, self.defaults().draft.clone())
    }

    /// Reports how many slots of a rate limit a call used beyond those that were taken for it, or a negative number if it
    /// used fewer. The next request of this client or a clone for the limit takes that many more, or fewer. A refund
    /// counts only until the limit has refilled those slots.
    ///
    /// Returns immediately. Logs a warning for a limit that does not exist, and for more than a million slots, which
    /// count as a million.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let limits = sluice::client::Limits::new().rate("llm-tokens", 40_000, std::time::Duration::from_secs(60));
    /// # let client = sluice::client::Client::embedded(limits)?;
    /// # let total_tokens = 1_843;
    /// client.rate_limit("llm-tokens").occupy(700).acquire().await?;  // a guess
    /// // ... the call, whose answer says how many tokens it has used ...
    /// client.spent("llm-tokens", total_tokens - 700);
    /// # Ok(())
    /// # }
    /// ```
    pub fn spent(&self, keys: impl Keys, slots: i64) {
        let clamped = slots.clamp(-SPENT_MAX, SPENT_MAX);
        for key in keys.keys() {
            if let Err(why) = QualifiedKey::check(&key) {
                warn!(target: "sluice::client", "spent: limit {key:?}: {why}");
                continue;
            }
            if clamped != slots {
                warn!(target: "sluice::client", "spent: {slots} slots of limit {key} count as {clamped}, the maximum");
            }
            let (limit, now) = (self.key(&key, None), self.engine().now());
            let spend = locked(self.owed()).spend(&limit, clamped, now);
            match spend {
                Spend::Recorded => {}
                Spend::NewLimit => self.warn_unless_rate_limit(limit),
                Spend::TooManyLimits => warn!(
                    target: "sluice::client",
                    "spent: failed to record {slots} slots of limit {key}: too many limits have unsettled debts"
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
            let status = engine.read_limit(&limit, READ_WITHIN).await;
            let cause = match status.found {
                None if status.missing => "does not exist",
                Some(found) if found.decay.is_none() => "has no decay",
                _ => return,
            };
            warn!(
                target: "sluice::client",
                "spent: limit {limit} {cause}, so nothing is charged; use the name that you pass to rate_limit"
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

    pub(crate) fn tracked(mut self, tracker: Arc<Tracker>) -> Self {
        self.0.tracker = Some(tracker);
        self
    }

    /// Takes this many slots from a limit, in addition to the limits that are named already. Several calls for one
    /// limit add up.
    pub fn slots(self, limit: impl Into<String>, slots: u32) -> Self {
        Self(self.0.slots(limit, slots))
    }

    /// Takes this many slots from each limit that was named before this call, in place of one.
    pub fn occupy(self, slots: u32) -> Self {
        Self(self.0.occupy(slots))
    }

    /// Waits no longer than this.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self(self.0.timeout(timeout))
    }

    /// What happens if a limit does not exist; `Deny` by default.
    pub fn if_missing(self, if_missing: ClaimIfMissing) -> Self {
        Self(self.0.if_missing(if_missing))
    }

    /// Describes who makes the request, for people to read.
    pub fn holder(self, holder: impl Into<String>) -> Self {
        Self(self.0.holder(holder))
    }

    /// Place in the queue. Higher priorities go first, as far as the operator allows.
    pub fn priority(self, priority: i32) -> Self {
        Self(self.0.priority(priority))
    }

    /// Stops waiting when this token is cancelled.
    pub fn cancel(self, cancel: &CancellationToken) -> Self {
        Self(self.0.cancel(cancel))
    }

    /// Writes to `explanation` why the request was not granted, if it is not granted in time.
    pub fn explain(self, explanation: &Explanation) -> Self {
        Self(self.0.explain(explanation))
    }

    /// Tries once, and up to this many times more, in place of waiting in the queue.
    pub fn max_retries(self, retries: u32) -> Self {
        Self(self.0.max_retries(retries))
    }

    /// Waits in the queue until all slots are taken.
    pub async fn acquire(self) -> Result<(), AcquireError> {
        take(self.0).await
    }

    /// Takes the slots if that is possible immediately.
    pub async fn try_acquire(self) -> Result<(), TryAcquireError> {
        let mut request = self.0.timeout(Duration::ZERO);
        request.max_retries = None;
        take(request).await.map_err(full_if_timed_out)
    }
}
