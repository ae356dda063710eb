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
//! | `probe_server` | whether the API server responds |
//! | `limit_state` | reads limits and locks with their holders |
//! | `find_lock` | reads a lock by its key or by its name |
//! | `explain` | why a request is not granted, as a message and as values |
//! | `name_status` | how slot names restrict a limit's grants |

mod claim;
mod create_lock;
pub(crate) mod explain;
mod find_lock;
pub mod in_process;
pub(crate) mod limit_state;
pub(crate) mod limiter;
mod name_status;
mod probe_controller;
mod probe_lock;
pub(crate) mod probe_server;
mod retry;
mod startup;

use std::fmt::Debug;
use std::time::Duration;

use async_trait::async_trait;
use futures::stream::BoxStream;

use sluice_api::limit::ConcurrencyLimitSpec;
use sluice_api::lock::LockSpec;

use crate::data::{AcquireError, DeniedRequest, advice};
pub use crate::data::{Found, HeldBy, LimitStatus, LoginFailure, Lookup, Wanted};
pub use claim::{ClaimAt, ClaimVersion, NewClaim, Swap, Watched};
pub(crate) use create_lock::{create_lock, create_missing, create_on_demand};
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
                advice: None,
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

/// Reads a limit or lock once, for a caller that can continue without it.
pub(crate) async fn try_read_limit(store: &dyn Store, wanted: &Wanted) -> Option<Found> {
    let read = limiter::send(store, Priority::Ordinary, store.read_limit(wanted));
    let (status, _) = read.await.ok()?;
    status.found
}

/// A server that stores the claims of one namespace.
///
/// Every method that differs among stores is required, so that a wrapper cannot omit one.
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
/// assert_eq!(store.renew(&at, 0, 1, None).await?.spec.renew.seq, 1);
/// assert!(store.renew(&at, 1, 1, None).await.is_err());      // each attempt needs a new number
/// let version = store.get("build-7").await?.map_or(0, |claim| claim.version);
/// let swap = Swap { at: at.clone(), seq: 1, version, session: "c3d4".to_owned(), new_seq: 2 };
/// assert_eq!(store.adopt(&swap).await?.spec.session, "c3d4");
/// let at = ClaimAt { session: "c3d4".to_owned(), ..at };
/// assert!(store.release(&at, None).await?.spec.release);     // the controller deletes it
///
/// let claim = store.create(&NewClaim { name: "build-8".into(), spec }).await?;
/// store.delete(&claim.name, &claim.uid).await?;
/// assert_eq!(store.get("build-8").await?, None);
///
/// let template = LimitTemplate::with_slots(4);
/// store.create_limit("db", &template).await?;
/// assert!(matches!(store.create_limit("db", &template).await, Err(StoreError::Exists(_))));
/// let (status, _) = store.read_limit(&Wanted { lock: false, key: "db".to_owned() }).await?;
/// assert_eq!(status.what, "limit db");
/// # Ok(()) }
/// ```
#[async_trait]
pub trait Store: Debug + Send + Sync + 'static {
    /// Returns the namespace of the claims.
    fn namespace(&self) -> &str;

    /// Returns the store's address, if other processes can reach it. Stores with the same address
    /// have the same claims.
    fn address(&self) -> Option<String>;

    /// Returns the URL of the server, for error messages.
    fn server(&self) -> Option<&str>;

    /// Returns the credential plugin that must run before the next request, if there is one.
    fn pending_login(&self) -> Option<&str>;

    /// Waits for the result of that plugin, which keeps running if the future is dropped.
    async fn log_in(&self) -> Result<(), StoreError>;

    /// Returns how that plugin has failed, unless it has succeeded since.
    fn login_failure(&self) -> Option<LoginFailure>;

    /// Kills that plugin, and starts no other.
    async fn close(&self);

    /// Returns whether this process has ever obtained credentials, even if they have expired.
    fn has_logged_in(&self) -> bool;

    /// Returns the caller's authenticated user name. This is called before each new claim, so
    /// implementations should cache it.
    async fn user(&self) -> Result<String, StoreError>;

    /// Creates a claim.
    async fn create(&self, claim: &NewClaim) -> Result<ClaimVersion, StoreError>;

    /// Returns a lower bound on the time since the Unix epoch by the clock of `status.grantedAt`,
    /// if the store knows one.
    fn server_time(&self) -> Option<Duration>;

    /// Reads the current version of a claim, bypassing any cache.
    async fn get(&self, name: &str) -> Result<Option<ClaimVersion>, StoreError>;

    /// Like [`Store::get`] with a timeout, for a pending claim of this session. Concurrent calls may
    /// share one request.
    async fn poll(&self, session: &str, name: &str) -> Result<Option<ClaimVersion>, StoreError>;

    /// Lists the claims that are bound to the pod with this UID. A store without pods returns none.
    async fn of_pod(&self, uid: &str) -> Result<Vec<ClaimVersion>, StoreError>;

    /// Renews a claim with sequence number `seq`, on a connection that other requests cannot block.
    ///
    /// Fails unless the last renewal has the sequence number `last`, because a copy of this process
    /// in a cloned VM may have renewed the claim in the meantime.
    ///
    /// `copies` is the number of concurrent acquisitions that need the claim from now on. Stores
    /// that decide each acquisition separately ignore it.
    async fn renew(
        &self,
        at: &ClaimAt,
        last: i64,
        seq: i64,
        copies: Option<i32>,
    ) -> Result<ClaimVersion, StoreError>;

    /// Takes over a claim by replacing its session, provided that the claim has not changed.
    async fn adopt(&self, swap: &Swap) -> Result<ClaimVersion, StoreError>;

    /// Releases a claim by setting `spec.release`. If `last` is given, fails unless the last renewal
    /// has that sequence number.
    async fn release(&self, at: &ClaimAt, last: Option<i64>) -> Result<ClaimVersion, StoreError>;

    /// Deletes the named claim if its UID matches.
    async fn delete(&self, name: &str, uid: &str) -> Result<(), StoreError>;

    /// Streams all claims of a session and their changes. The stream never ends.
    fn watch(&self, session: &str) -> BoxStream<'static, Watched>;

    /// Creates a limit. Fails with [`StoreError::Exists`] if the key is in use.
    async fn create_limit(&self, key: &str, spec: &ConcurrencyLimitSpec) -> Result<(), StoreError>;

    /// Creates a lock. Fails with [`StoreError::Exists`] if the key is in use. If `key` is the hash
    /// of a `name`, a store that can display the name records it.
    async fn create_lock(
        &self,
        key: &str,
        name: Option<&str>,
        spec: &LockSpec,
    ) -> Result<(), StoreError>;

    /// Reads the state of a limit or lock, and of its slot names.
    async fn read_limit(&self, wanted: &Wanted) -> Result<(LimitStatus, NameStatus), StoreError>;

    /// Like [`Store::read_limit`], for an explanation: the result may miss the latest writes.
    #[doc(hidden)]
    async fn read_cached_limit(
        &self,
        wanted: &Wanted,
    ) -> Result<(LimitStatus, NameStatus), StoreError> {
        self.read_limit(wanted).await
    }

    /// Streams the fencing tokens of a lock's holders, initially and after each change. The stream
    /// may lag behind a read, and may end at any time.
    async fn watch_lock(&self, key: &str) -> Result<BoxStream<'static, Vec<i64>>, StoreError>;

    /// Returns the synchronous interface of this store, if it can decide on the calling thread.
    fn direct(&self) -> Option<&dyn InProcessStore>;

    /// Returns the limiter from which callers get a permit for each request, if requests need connections.
    #[doc(hidden)]
    fn limiter(&self) -> Option<&RequestLimiter>;

    /// Returns the state to which callers report the result of each request.
    #[doc(hidden)]
    fn startup(&self) -> &ServerStartup;

    /// Returns the timeout for a single request, after which its outcome is unknown.
    fn request_timeout(&self) -> Duration {
        Duration::from_secs(10)
    }
}
