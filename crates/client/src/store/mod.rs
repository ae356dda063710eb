//! The SDK's interface to a server, in plain data.
//!
//! [`Cluster`](crate::Cluster) implements it for an API server, and the embedded store with an
//! in-process ledger. A store makes no decisions and never retries. If it cannot tell whether a
//! request was applied, it returns [`StoreError::Unknown`]. Tests wrap a store to drop responses.
//!
//! | module | purpose |
//! |---|---|
//! | `claim` | the claim types for creates, reads, writes and watches |
//! | `in_process` | the synchronous extension for in-process stores |
//! | `limiter` | bounds the requests in flight |
//! | `retry` | which errors are transient, and how requests are retried |
//! | `startup` | whether a denial may come from a server that is starting |
//! | `create_lock` | creation of locks on demand |
//! | `probe_lock` | whether a lock exists, without permission to read it |
//! | `probe_controller` | whether a controller responds |
//! | `find_lock` | reads a lock by its key or by its name |
//! | `explain` | why a request is not granted, as a message and as values |
//! | `name_status` | how slot names restrict a limit's grants |

mod claim;
mod create_lock;
pub(crate) mod explain;
mod find_lock;
pub mod in_process;
pub(crate) mod limiter;
mod name_status;
mod probe_controller;
mod probe_lock;
mod retry;
mod startup;

use std::fmt::Debug;
use std::time::Duration;

use async_trait::async_trait;
use futures::stream::BoxStream;

use sluice_api::claim::ClaimSpecExtension;
use sluice_api::limit::ConcurrencyLimitSpec;
use sluice_api::lock::LockSpec;

use crate::data::{AcquireError, DeniedRequest, advice};
pub use crate::data::{Found, HeldBy, LimitStatus, LoginFailure, Lookup, Wanted};
pub use claim::{ClaimAt, ClaimVersion, NewClaim, Swap, Watched};
pub(crate) use create_lock::{create_lock, create_on_demand};
pub(crate) use find_lock::find_lock;
pub(crate) use in_process::{ClaimOutcome, Holder, InProcessId, InProcessStore, Pace, Take};
pub use limiter::RequestLimiter;
pub(crate) use limiter::{Priority, RequestPermit};
pub use name_status::NameStatus;
pub(crate) use probe_controller::ControllerProbe;
pub use retry::{RESPONSE_TIMEOUT_MIN, Retry, Retryable};
pub(crate) use retry::{RETRY_BACKOFF, RETRY_WINDOW, with_timeout};
pub use startup::ServerStartup;
pub(crate) use startup::{DENIAL_DELAY, DENIAL_WINDOW};

/// The age from which the transport may send a copy of a request. Either copy may be delivered late.
pub(crate) const HEDGE_AFTER: Duration = Duration::from_secs(1);

/// The most writes that a controller needs to decide a claim, which is when its limit is new.
#[doc(hidden)]
pub const DECISION_WRITES: u32 = 5;

/// How long a controller may take to grant a new claim or to report it as blocked. That takes up to
/// five writes if its limit is new, and a slow API server needs three seconds for each.
pub const DECISION_TIMEOUT: Duration = Duration::from_secs(15);

/// An error from a store request, including an unknown outcome.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// An object with that name already exists.
    #[error("already exists: {0}")]
    Exists(String),
    /// The object, its kind or its namespace does not exist.
    #[error("does not exist: {0}")]
    NotFound(String),
    /// A precondition or validation rule failed. The request was not applied.
    #[error("rejected: {0}")]
    Refused(String),
    /// The object is invalid.
    #[error("invalid: {0}")]
    Invalid(String),
    /// The caller does not have permission. The request was not applied.
    #[error("forbidden: {0}")]
    Forbidden(DeniedRequest),
    /// The login or the refresh of expired credentials failed. The request was not sent.
    #[error("{0}")]
    NoCredentials(String),
    /// The caller stopped waiting while the client had too many requests in flight. The request was not sent.
    #[error(
        "timed out behind other requests of this client to the API server; start fewer tasks at a time, or use a \
         longer timeout"
    )]
    Queued,
    /// The server is overloaded. The request was not applied.
    #[error("the server is overloaded: {why}")]
    Busy {
        /// The server's message.
        why: String,
        /// How long to wait before the next request.
        pause: Duration,
    },
    /// There was no response, or an ambiguous one. The request may have been applied, or may still
    /// be.
    #[error("no response: {0}")]
    Unknown(String),
    /// Like [`StoreError::Unknown`], for a 5xx response with `Retry-After`.
    #[error("the server is unavailable: {why}")]
    Unavailable {
        /// The server's message.
        why: String,
        /// How long to wait before the next request.
        pause: Duration,
    },
}

impl StoreError {
    /// Returns whether the server is out of reach or failing. The request may have been applied.
    pub fn is_outage(&self) -> bool {
        matches!(self, Self::Unknown(_) | Self::Unavailable { .. })
    }

    /// Returns the error of a call that fails because of this one. `request` summarizes the call.
    pub(crate) fn for_request(self, request: &str) -> AcquireError {
        match self {
            Self::Forbidden(denied) => AcquireError::Forbidden(denied),
            Self::NoCredentials(why) => AcquireError::Unavailable(why),
            Self::Invalid(why) | Self::Refused(why) => {
                AcquireError::Invalid(format!("{request}: {why}"))
            }
            Self::NotFound(why) => AcquireError::Missing {
                request: request.to_owned(),
                detail: advice::not_found(&why),
            },
            Self::Exists(_)
            | Self::Unknown(_)
            | Self::Unavailable { .. }
            | Self::Busy { .. }
            | Self::Queued => AcquireError::Unavailable(format!("{request}: {self}")),
        }
    }

    /// Formats the error, with the fix if the server denied the request.
    pub(crate) fn with_advice(&self) -> String {
        match self {
            Self::Forbidden(denied) => AcquireError::Forbidden(denied.clone()).to_string(),
            _ => self.to_string(),
        }
    }

    /// Returns the delay that the server requested before the next request, or zero.
    pub(crate) fn pause(&self) -> Duration {
        self.retry_after().unwrap_or_default()
    }
}

/// Returns the error of a store that cannot create a back-off.
fn unsupported_back_off() -> StoreError {
    StoreError::Invalid("the store does not support claims of kind BackOff".to_owned())
}

/// A server that stores the claims of one namespace.
///
/// ```
/// use futures::StreamExt as _;
/// use sluice::client::{Embedded, LimitTemplate, Store as _, store::*};
///
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let store = Embedded::new([("matlab", 1)])?;
/// let mut watch = store.watch("a1b2");
/// assert_eq!(watch.next().await, Some(Watched::Caught));     // there is no claim yet
/// let spec: Box<sluice::api::claim::SlotClaimSpec> = serde_json::from_str(r#"{"session": "a1b2", "slots": [{"limit": "matlab"}]}"#)?;
/// let claim = store.create(&NewClaim { name: "build-7".into(), spec: spec.clone() }).await?;
/// assert_eq!(claim.status.grants[0].key, "matlab");
/// let at = ClaimAt { name: claim.name, uid: claim.uid, session: "a1b2".to_owned() };
/// assert_eq!(store.renew(&at, 1, None).await?.spec.renew.seq, 1);
/// assert!(store.renew(&at, 1, None).await.is_err());         // each attempt needs a new number
/// let version = store.get("build-7").await?.map_or(0, |claim| claim.version);
/// let swap = Swap { at: at.clone(), seq: 1, version, session: "c3d4".to_owned(), new_seq: 2 };
/// assert_eq!(store.adopt(&swap).await?.spec.session, "c3d4");
/// let at = ClaimAt { session: "c3d4".to_owned(), ..at };
/// assert!(store.release(&at).await?.spec.release);           // the controller deletes it
///
/// let claim = store.create(&NewClaim { name: "build-8".into(), spec }).await?;
/// store.delete(&claim.name, &claim.uid).await?;
/// assert_eq!(store.get("build-8").await?, None);
///
/// let template = LimitTemplate::with_slots(4);
/// store.create_limit("db", &template).await?;
/// assert!(matches!(store.create_limit("db", &template).await, Err(StoreError::Exists(_))));
/// let seen = store.limit_statuses(&[Wanted { lock: false, key: "db".to_owned() }]).await;
/// assert_eq!(seen[0].what, "limit db");
/// # Ok(()) }
/// ```
#[async_trait]
pub trait Store: Debug + Send + Sync + 'static {
    /// Returns the namespace of the claims.
    fn namespace(&self) -> &str;

    /// Returns the store's address, if other processes can reach it. Stores with the same address
    /// have the same claims.
    fn address(&self) -> Option<String> {
        None
    }

    /// Returns the URL of the server, for error messages.
    fn server(&self) -> Option<&str> {
        None
    }

    /// Returns the credential plugin that must run before the next request, if there is one.
    fn pending_login(&self) -> Option<&str> {
        None
    }

    /// Waits for the result of that plugin, which keeps running if the future is dropped.
    async fn log_in(&self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Returns how that plugin has failed, unless it has succeeded since.
    fn login_failure(&self) -> Option<LoginFailure> {
        None
    }

    /// Kills that plugin, and starts no other.
    async fn close(&self) {}

    /// Returns whether this process has ever obtained credentials, even if they have expired.
    fn has_logged_in(&self) -> bool {
        self.pending_login().is_none()
    }

    /// Returns the caller's authenticated user name. This is called before each new claim, so
    /// implementations should cache it.
    async fn user(&self) -> Result<String, StoreError>;

    /// Creates a claim.
    async fn create(&self, claim: &NewClaim) -> Result<ClaimVersion, StoreError>;

    /// Like [`Store::create`], for a claim whose spec has an extension. The default behaves like a
    /// server that predates the extension.
    async fn create_extended(
        &self,
        claim: &NewClaim,
        extension: &ClaimSpecExtension,
    ) -> Result<ClaimVersion, StoreError> {
        if extension.is_back_off {
            Err(unsupported_back_off())
        } else {
            self.create(claim).await
        }
    }

    /// Returns a lower bound on the time since the Unix epoch by the clock of `status.grantedAt`,
    /// if the store knows one.
    fn server_time(&self) -> Option<Duration> {
        None
    }

    /// Reads the current version of a claim, bypassing any cache.
    async fn get(&self, name: &str) -> Result<Option<ClaimVersion>, StoreError>;

    /// Like [`Store::get`] with a timeout, for a pending claim of this session. Concurrent calls may
    /// share one request.
    async fn poll(&self, session: &str, name: &str) -> Result<Option<ClaimVersion>, StoreError> {
        let _ = session;
        with_timeout(self.request_timeout(), self.get(name)).await
    }

    /// Like [`Store::get`], but also returns the claim's queue position (`status.ahead`) if the
    /// store knows it.
    async fn get_with_position(
        &self,
        name: &str,
    ) -> Result<Option<(ClaimVersion, Option<u32>)>, StoreError> {
        Ok(self.get(name).await?.map(|claim| (claim, None)))
    }

    /// Lists the claims that are bound to the pod with this UID. A store without pods returns none.
    async fn of_pod(&self, uid: &str) -> Result<Vec<ClaimVersion>, StoreError> {
        let _ = uid;
        Ok(Vec::new())
    }

    /// Renews a claim with sequence number `seq`, on a connection that other requests cannot block.
    ///
    /// `copies` is the number of concurrent acquisitions that need the claim from now on. Stores
    /// that decide each acquisition separately ignore it.
    async fn renew(
        &self,
        at: &ClaimAt,
        seq: i64,
        copies: Option<i32>,
    ) -> Result<ClaimVersion, StoreError>;

    /// Like [`Store::renew`], but only if the sequence number of the last renewal is `last`.
    ///
    /// A copy of this process in a cloned VM may have renewed the claim in the meantime. Stores
    /// that a copy cannot reach may skip the check.
    async fn renew_after(
        &self,
        at: &ClaimAt,
        last: i64,
        seq: i64,
        copies: Option<i32>,
    ) -> Result<ClaimVersion, StoreError> {
        let _ = last;
        self.renew(at, seq, copies).await
    }

    /// Takes over a claim by replacing its session, provided that the claim has not changed.
    async fn adopt(&self, swap: &Swap) -> Result<ClaimVersion, StoreError>;

    /// Releases a claim by setting `spec.release`.
    async fn release(&self, at: &ClaimAt) -> Result<ClaimVersion, StoreError>;

    /// Like [`Store::release`], but only if the sequence number of the last renewal is `last`.
    async fn release_after(&self, at: &ClaimAt, last: i64) -> Result<ClaimVersion, StoreError> {
        let _ = last;
        self.release(at).await
    }

    /// Deletes the named claim if its UID matches.
    async fn delete(&self, name: &str, uid: &str) -> Result<(), StoreError>;

    /// Streams all claims of a session and their changes. The stream never ends.
    fn watch(&self, session: &str) -> BoxStream<'static, Watched>;

    /// Creates a limit. Fails with [`StoreError::Exists`] if the key is in use.
    async fn create_limit(&self, key: &str, spec: &ConcurrencyLimitSpec) -> Result<(), StoreError>;

    /// Creates a lock. Fails with [`StoreError::Exists`] if the key is in use.
    async fn create_lock(&self, key: &str, spec: &LockSpec) -> Result<(), StoreError>;

    /// Like [`Store::create_lock`], but also records the `name` whose hash is `key`, if the store
    /// can display it.
    async fn create_hashed_lock(
        &self,
        key: &str,
        name: &str,
        spec: &LockSpec,
    ) -> Result<(), StoreError> {
        let _ = name;
        self.create_lock(key, spec).await
    }

    /// Reads the state of these limits and locks, as far as the caller has permission.
    async fn limit_statuses(&self, wanted: &[Wanted]) -> Vec<LimitStatus>;

    /// Like [`Store::limit_statuses`], but also returns the state of each limit's slot names if the
    /// store knows it.
    async fn limit_statuses_with_names(&self, wanted: &[Wanted]) -> Vec<(LimitStatus, NameStatus)> {
        self.limit_statuses(wanted)
            .await
            .into_iter()
            .map(|status| (status, NameStatus::default()))
            .collect()
    }

    /// Like [`Store::limit_statuses_with_names`] for one limit or lock, but returns the error
    /// of a failed read.
    async fn read_limit(&self, wanted: &Wanted) -> Result<(LimitStatus, NameStatus), StoreError> {
        Ok(self
            .limit_statuses_with_names(std::slice::from_ref(wanted))
            .await
            .pop()
            .unwrap_or_default())
    }

    /// Streams the fencing tokens of a lock's holders, initially and after each change. The stream
    /// may lag behind a read, and may end at any time.
    async fn watch_lock(&self, key: &str) -> Result<BoxStream<'static, Vec<i64>>, StoreError>;

    /// Returns the synchronous interface of this store, if it can decide on the calling thread.
    fn direct(&self) -> Option<&dyn InProcessStore> {
        None
    }

    /// Returns the limiter from which callers get a permit for each request, if requests need connections.
    #[doc(hidden)]
    fn limiter(&self) -> Option<&RequestLimiter> {
        None
    }

    /// Returns the state to which callers report the result of each request.
    #[doc(hidden)]
    fn startup(&self) -> &ServerStartup;

    /// Returns the timeout for a single request, after which its outcome is unknown.
    fn request_timeout(&self) -> Duration {
        Duration::from_secs(10)
    }
}
