//! Everything that the SDK asks of a server, as plain data.
//!
//! One implementation is [`Cluster`](crate::Cluster), for an API server. Another has a ledger in the same process. A store
//! sends each request once and never repeats it by itself. If it does not know whether a request was applied, it says so
//! ([`StoreError::Unknown`]). It decides nothing. Tests wrap a store to lose answers.
//!
//! | file | what |
//! |---|---|
//! | `claim` | claims, as they are created, read, written and watched |
//! | `at_once` | what a store in the same process can do in addition |
//! | `why` | why a request is not granted, in words and as values |

pub mod at_once;
mod claim;
pub(crate) mod why;

use std::fmt::Debug;
use std::time::Duration;

use async_trait::async_trait;
use futures::stream::BoxStream;

use sluice_api::limit::ConcurrencyLimitSpec;
use sluice_api::lock::LockSpec;

pub use crate::data::{Found, HeldBy, LimitStatus, Wanted};
pub(crate) use at_once::{AtOnce, Direct, DirectId, Holder, Pace, Take};
pub use claim::{ClaimAt, ClaimVersion, NewClaim, Swap, Watched};

/// Why a request failed, or why its result is not known.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// There is an object of that name already.
    #[error("exists already: {0}")]
    Exists(String),
    /// The object, or its kind, or its namespace, does not exist.
    #[error("does not exist: {0}")]
    NotFound(String),
    /// A precondition or a rule of the server did not hold: the request was not applied.
    #[error("refused: {0}")]
    Refused(String),
    /// The object is invalid.
    #[error("invalid: {0}")]
    Invalid(String),
    /// The caller is not allowed to do this: the request was not applied.
    #[error("forbidden: {0}")]
    Forbidden(String),
    /// The server is overloaded and has not looked at the request: the request was not applied.
    #[error("the server is overloaded: {why}")]
    Busy {
        /// The server's message.
        why: String,
        /// For how long it wants to be left alone.
        pause: Duration,
    },
    /// There was no answer, or an unclear one: the request may be applied, now or later.
    #[error("no answer: {0}")]
    Unknown(String),
}

impl StoreError {
    /// For how long the server wants to be left alone; zero if it has not said so.
    pub(crate) fn pause(&self) -> Duration {
        match self {
            Self::Busy { pause, .. } => *pause,
            _ => Duration::ZERO,
        }
    }
}

/// A server that keeps claims of one namespace.
///
/// ```
/// use futures::StreamExt as _;
/// use sluice::client::{Embedded, LimitTemplate, Store as _, store::*};
///
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let store = Embedded::new([("matlab", 1)])?;
/// let mut shown = store.watch("a1b2");
/// assert_eq!(shown.next().await, Some(Watched::Caught));     // there is no claim yet
/// let spec: Box<sluice::api::claim::SlotClaimSpec> = serde_json::from_str(r#"{"session": "a1b2", "slots": [{"limit": "matlab"}]}"#)?;
/// let claim = store.create(&NewClaim { name: "build-7".into(), spec: spec.clone() }).await?;
/// assert_eq!(claim.status.grants[0].key, "matlab");
/// let at = ClaimAt { name: claim.name, uid: claim.uid, session: "a1b2".to_owned() };
/// assert_eq!(store.renew(&at, 1, None).await?.spec.renew.seq, 1);
/// assert!(store.renew(&at, 1, None).await.is_err());         // every try has a number of its own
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
    /// The namespace its claims are in.
    fn namespace(&self) -> &str;

    /// Where its claims are, if other processes can reach them too: stores with the same address have the same claims.
    fn address(&self) -> Option<String> {
        None
    }

    /// The name under which the server knows the caller. The SDK asks for it before each new claim, so a store caches it.
    async fn user(&self) -> Result<String, StoreError>;

    /// Creates a claim.
    async fn create(&self, claim: &NewClaim) -> Result<ClaimVersion, StoreError>;

    /// Reads the present version of a claim, never an older one from a cache.
    async fn get(&self, name: &str) -> Result<Option<ClaimVersion>, StoreError>;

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

    /// Renews a claim with this number, on a connection that other requests cannot hold up. `copies`: how many acquisitions
    /// need the claim at the same time from now on. Stores that decide each acquisition by itself ignore this number.
    async fn renew(
        &self,
        at: &ClaimAt,
        seq: i64,
        copies: Option<i32>,
    ) -> Result<ClaimVersion, StoreError>;

    /// Renews a claim like [`Store::renew`], if its last renewal has the number `last`. A copy of this process, in a machine
    /// that was copied, may have renewed it meanwhile. Stores that are never shared with a copy need no such check.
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

    /// Takes over a claim: replaces its session, if the claim has not changed.
    async fn adopt(&self, swap: &Swap) -> Result<ClaimVersion, StoreError>;

    /// Releases a claim: sets `spec.release`.
    async fn release(&self, at: &ClaimAt) -> Result<ClaimVersion, StoreError>;

    /// Releases a claim like [`Store::release`], if its last renewal has the number `last`.
    async fn release_after(&self, at: &ClaimAt, last: i64) -> Result<ClaimVersion, StoreError> {
        let _ = last;
        self.release(at).await
    }

    /// Deletes the claim of this name, if it has this UID.
    async fn delete(&self, name: &str, uid: &str) -> Result<(), StoreError>;

    /// Shows all claims of a session and their changes. The stream does not end.
    fn watch(&self, session: &str) -> BoxStream<'static, Watched>;

    /// Creates a limit of this key; [`StoreError::Exists`] if there is one.
    async fn create_limit(&self, key: &str, spec: &ConcurrencyLimitSpec) -> Result<(), StoreError>;

    /// Creates a lock of this key; [`StoreError::Exists`] if there is one.
    async fn create_lock(&self, key: &str, spec: &LockSpec) -> Result<(), StoreError>;

    /// Reads the state of the limits and locks that a request names, as far as the caller is allowed to.
    async fn limit_statuses(&self, wanted: &[Wanted]) -> Vec<LimitStatus>;

    /// Pause between two looks at a lock that a caller waits for.
    fn look_pause(&self) -> Duration {
        Duration::from_millis(500)
    }

    /// This store as one that decides immediately, on the caller's thread; `None` if it cannot do that.
    fn direct(&self) -> Option<&dyn Direct> {
        None
    }

    /// How long one request may take before it counts as unanswered.
    fn request_timeout(&self) -> Duration {
        Duration::from_secs(10)
    }
}
