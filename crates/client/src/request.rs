//! The [`Request`] builder.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use crate::client::Client;
use crate::data::{
    Draft, Explanation, IfUnavailable, Keys, OnDemandLock, OnLoss, Pod, finite, limit_entries,
    lock_entries,
};
use crate::holder::ScopeTracker;
use sluice_api::claim::ClaimIfMissing;
use sluice_api::limit::ConcurrencyLimitSpec;
use sluice_api::request::MAX_ENTRIES;
use sluice_api::status::LockMode;

/// The spec from which [`Request::create_if_missing`] creates missing limits.
///
/// # Examples
///
/// ```
/// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
/// use sluice::client::LimitTemplate;
///
/// let request = client.concurrency("matlab").create_if_missing(LimitTemplate::with_slots(4));
/// let named = client.concurrency("staging").create_if_missing(LimitTemplate::with_names(["amber", "birch"]));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub type LimitTemplate = ConcurrencyLimitSpec;

/// A request for slots and locks, which are granted atomically: all of them or none.
///
/// Create one with [`Client::request`] or [`Client::concurrency`], configure it, and submit it with
/// [`acquire`](Request::acquire), [`try_acquire`](Request::try_acquire) or [`run`](Request::run).
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let limits = sluice::client::Limits::new().slots("matlab", 4).slots("db", 9).lock("deploy");
/// # let client = sluice::client::Client::embedded(limits)?;
/// use std::time::Duration;
///
/// let slots = client
///     .request()
///     .slots("matlab", 2)
///     .lock("deploy")
///     .timeout(Duration::from_secs(600))
///     .priority(10)
///     .holder("nightly report")
///     .acquire()
///     .await?;
/// assert_eq!(slots.tokens()[0].slots, 2);
/// let one_of_each = client.concurrency(["matlab", "db"]).try_acquire().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
#[must_use = "the request is not sent until `acquire()` is awaited"]
pub struct Request {
    pub(crate) client: Client,
    pub(crate) draft: Draft,
    pub(crate) cancel: Option<CancellationToken>,
    pub(crate) explanation: Option<Explanation>,
    pub(crate) max_retries: Option<u32>,
    pub(crate) tracker: Option<Arc<ScopeTracker>>,
    pub(crate) on_demand: Vec<OnDemandLock>,
}

impl Client {
    /// Creates an empty request for slots and locks.
    pub fn request(&self) -> Request {
        Request::new(self.clone(), self.defaults().draft.clone())
    }

    /// Creates a request for one slot of each of these limits. To request more, write a key as in
    /// an annotation, such as `db=2`, or use [`Request::occupy`].
    ///
    /// If `keys` is empty, nothing is sent and the resulting [`Slots`](crate::Slots) hold nothing.
    pub fn concurrency(&self, keys: impl Keys) -> Request {
        Request::for_keys(self.clone(), keys, self.defaults().draft.clone())
    }
}

impl Request {
    pub(crate) fn new(client: Client, draft: Draft) -> Self {
        Self {
            client,
            draft,
            cancel: None,
            explanation: None,
            max_retries: None,
            tracker: None,
            on_demand: Vec::new(),
        }
    }

    /// Creates a request for one slot of each of these limits. Duplicate keys are ignored.
    pub(crate) fn for_keys(client: Client, keys: impl Keys, mut draft: Draft) -> Self {
        for entry in keys
            .keys()
            .into_iter()
            .flat_map(|key| limit_entries(key, 1))
        {
            // Too many entries are rejected anyway, and searching them would take quadratic time.
            if draft.slots.len() > MAX_ENTRIES || !draft.slots.contains(&entry) {
                draft.slots.push(entry);
            }
        }
        Self::new(client, draft)
    }

    /// Adds `slots` slots of `limit`, which is written as `key` or `namespace/key`.
    ///
    /// Repeated calls for the same limit add up. Requesting zero slots fails with
    /// [`AcquireError::Invalid`](crate::AcquireError::Invalid).
    pub fn slots(mut self, limit: impl Into<String>, slots: u32) -> Self {
        self.draft.slots.extend(limit_entries(limit.into(), slots));
        self
    }

    /// Sets the number of slots to request from each limit added so far, instead of one.
    pub fn occupy(mut self, slots: u32) -> Self {
        for entry in &mut self.draft.slots {
            entry.1 = slots;
        }
        self
    }

    /// Adds a lock in exclusive mode: no other request can hold it at the same time.
    pub fn lock(mut self, lock: impl Into<String>) -> Self {
        let locks = lock_entries(lock.into(), LockMode::Exclusive);
        self.draft.locks.extend(locks);
        self
    }

    /// Adds a lock in shared mode: other shared holders can hold it at the same time.
    pub fn lock_shared(mut self, lock: impl Into<String>) -> Self {
        let locks = lock_entries(lock.into(), LockMode::Shared);
        self.draft.locks.extend(locks);
        self
    }

    /// Adds a lock with any name, such as a branch, and creates it if it does not exist. See
    /// [`OnDemandLock`].
    ///
    /// The request is invalid unless [`if_missing`](Request::if_missing) is `Deny`, the default.
    pub fn lock_on_demand(mut self, lock: impl Into<OnDemandLock>) -> Self {
        self.on_demand.push(lock.into());
        self
    }

    /// Targets this worker's limits, so that the request's keys name families.
    pub(crate) fn worker(mut self, worker: &str) -> Self {
        self.draft.worker = Some(worker.to_owned());
        self
    }

    /// Sets the maximum time to wait, measured from [`Request::acquire`].
    ///
    /// It includes time in the queue, requests to the server and retry delays. [`Duration::MAX`]
    /// waits indefinitely.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.draft.timeout = finite(timeout);
        self
    }

    /// Waits indefinitely, overriding the client's default timeout.
    pub fn no_timeout(mut self) -> Self {
        self.draft.timeout = None;
        self
    }

    /// Sets the lease duration: how long the grant lasts without a renewal.
    ///
    /// This determines how soon the slots of a killed process become free again.
    pub fn lease(mut self, lease: Duration) -> Self {
        self.draft.lease = Some(lease);
        self
    }

    /// Sets the maximum time to hold the slots. After that they are lost, even if the lease is
    /// being renewed.
    pub fn max_hold(mut self, most: Duration) -> Self {
        self.draft.hold_max = Some(most);
        self
    }

    /// Sets what happens if the lease expires, as in an outage of the control plane.
    ///
    /// With [`OnLoss::Continue`], the guard's state is `Suspect` instead of `Lost`, and the client
    /// keeps renewing. If the claim has expired, the client queues the same request again, and the
    /// state returns to `Held` with new fencing tokens. Meanwhile the limit may be exceeded. A forced
    /// release and [`max_hold`](Request::max_hold) still cause a loss.
    ///
    /// A request that is granted slot names fails with
    /// [`AcquireError::Invalid`](crate::AcquireError::Invalid), because another holder could
    /// receive the same name.
    ///
    /// # Examples
    ///
    /// ```
    /// # use sluice::client::{Client, OnLoss, Wait as _};
    /// # let client = Client::embedded([("matlab", 2)])?;
    /// let slots = client.concurrency("matlab").on_loss(OnLoss::Continue).acquire().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn on_loss(mut self, on_loss: OnLoss) -> Self {
        self.draft.on_loss = on_loss;
        self
    }

    /// Sets what happens if the API server or the controller does not respond.
    ///
    /// With [`IfUnavailable::Proceed`], the request then succeeds without slots: the first after two
    /// to twelve seconds, depending on the symptom, and later ones immediately. A request that was
    /// already queued waits for 30 seconds, and one with [`only_latest`](Request::only_latest) never
    /// proceeds. [`Slots::is_bypassed`](crate::Slots::is_bypassed) reports the result. A full limit,
    /// throttling and invalid credentials are not outages.
    ///
    /// # Examples
    ///
    /// ```
    /// # use sluice::client::{Client, IfUnavailable, Wait as _};
    /// # let client = Client::embedded([("db", 2)])?;
    /// let slots = client.concurrency("db").if_unavailable(IfUnavailable::Proceed).acquire().wait()?;
    /// assert!(!slots.is_bypassed());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn if_unavailable(mut self, if_unavailable: IfUnavailable) -> Self {
        self.draft.if_unavailable = if_unavailable;
        self
    }

    /// Sets the name of the claim, which acts as an idempotency key.
    ///
    /// An ID belongs to one acquisition at a time. A later acquisition with the same ID and the
    /// same request takes over the claim, and the earlier guard reports a loss. A different request
    /// with the same ID fails with [`AcquireError::IdConflict`](crate::AcquireError::IdConflict).
    pub fn id(mut self, id: impl Into<String>) -> Self {
        self.draft.id = Some(id.into());
        self
    }

    /// Uses a dedicated claim that is not shared with earlier or later acquisitions.
    ///
    /// By default, a client that frequently acquires the same slots pools and reuses its claims.
    pub fn own_claim(mut self) -> Self {
        self.draft.own_claim = true;
        self
    }

    /// Binds the claim to the lifetime of `pod` instead of renewing it. See
    /// [`ClientBuilder::pod`](crate::ClientBuilder::pod).
    pub fn pod(mut self, pod: Pod) -> Self {
        self.draft.pod = Some(pod);
        self
    }

    /// Uses an ordinary, renewed claim even if the client is bound to a pod.
    pub fn no_pod(mut self) -> Self {
        self.draft.pod = None;
        self
    }

    /// Sets a human-readable description of the requester.
    pub fn holder(mut self, holder: impl Into<String>) -> Self {
        self.draft.holder = Some(holder.into());
        self
    }

    /// Sets the queue priority. Higher priorities are served first, within the range that the
    /// administrator allows.
    pub fn priority(mut self, priority: i32) -> Self {
        self.draft.priority = Some(priority);
        self
    }

    /// Sets the behaviour for limits and locks that do not exist. Defaults to
    /// [`ClaimIfMissing::Deny`].
    pub fn if_missing(mut self, if_missing: ClaimIfMissing) -> Self {
        self.draft.if_missing = if_missing;
        self
    }

    /// Supersedes older waiting requests with the same `name`, so that only the newest keeps
    /// waiting.
    ///
    /// This applies to all pods and claims in the namespace, regardless of what they request. A
    /// superseded request fails with [`AcquireError::Denied`](crate::AcquireError::Denied) and the
    /// reason `Superseded`. Requests that already hold their slots are unaffected.
    pub fn only_latest(mut self, name: impl Into<String>) -> Self {
        self.draft.only_latest = Some(name.into());
        self
    }

    /// Creates missing limits from `template`, using the caller's permissions. Existing limits are
    /// not changed.
    ///
    /// If the template has slot names and the cluster's CRDs are too old to store them, nothing is
    /// created and the request fails with [`AcquireError::Invalid`](crate::AcquireError::Invalid).
    pub fn create_if_missing(mut self, template: LimitTemplate) -> Self {
        self.draft.template = Some(Box::new(template));
        self
    }

    /// Stops waiting when this token is cancelled, failing with
    /// [`AcquireError::Cancelled`](crate::AcquireError::Cancelled). Has no effect once the slots
    /// are held. A credential plugin keeps running for other callers.
    pub fn cancel(mut self, cancel: &CancellationToken) -> Self {
        self.cancel = Some(cancel.clone());
        self
    }

    /// Records in `explanation` what blocked the request if it times out.
    pub fn explain(mut self, explanation: &Explanation) -> Self {
        self.explanation = Some(explanation.clone());
        self
    }

    /// Polls instead of waiting in the queue: tries once, then retries up to `retries` times, about
    /// once a second.
    ///
    /// Fails with [`AcquireError::Timeout`](crate::AcquireError::Timeout) when the retries are
    /// exhausted or the request's timeout expires.
    pub fn max_retries(mut self, retries: u32) -> Self {
        self.max_retries = Some(retries);
        self
    }
}

impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Request")
            .field("draft", &self.draft)
            .field("on_demand", &self.on_demand)
            .field("max_retries", &self.max_retries)
            .finish_non_exhaustive()
    }
}
