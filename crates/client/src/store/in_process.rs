//! The synchronous extension of [`Store`](crate::Store) for stores in the caller's process.
//!
//! Such a store decides immediately, on the calling thread. An acquisition that is granted this way
//! needs no task, watch or renewal. One that has to wait falls back to the normal path.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use super::{ClaimVersion, NewClaim, StoreError};
pub use crate::data::GrantedNames;
use crate::data::{Loss, Token};
use sluice_api::claim::SlotClaimSpec;
use sluice_core::Uid;

/// An in-process holder, which is notified when its claim is lost.
pub trait Holder: Debug + Send + Sync {
    /// Called when the claim is lost.
    fn lost(&self, loss: Loss);
}

/// The id of a claim that is held in-process.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct InProcessId(pub(crate) Uid);

impl InProcessId {
    /// Returns the UID of the claim.
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }
}

/// The store's immediate response to a new claim.
#[derive(Debug)]
pub enum ClaimOutcome {
    /// The claim is granted, and lasts until the process releases it.
    Granted(InProcessId),
    /// The claim is pending or was rejected; its spec is returned. The caller must call
    /// [`InProcessStore::detach_claim`], and then track the claim like any other.
    Waits(InProcessId, Box<SlotClaimSpec>),
}

/// The slots that a request takes from a rate limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Take {
    /// The limit's key, including the worker if there is one.
    pub limit: String,
    /// Number of slots that the caller requested.
    pub named: u32,
    /// Number of slots actually taken: `named`, adjusted by the process's debt or credit.
    pub slots: u32,
}

/// The bounds of a limit that accepts requests larger than its burst.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pace {
    /// The burst size.
    pub at_once: u32,
    /// The maximum request size.
    pub most: u32,
}

/// A store that decides immediately, on the calling thread.
///
/// ```
/// use sluice::client::{Embedded, Loss, in_process::{ClaimOutcome, InProcessStore as _, Holder}, store::NewClaim};
///
/// #[derive(Debug)]
/// struct LogLoss;
/// impl Holder for LogLoss {
///     fn lost(&self, loss: Loss) {
///         eprintln!("{loss}");
///     }
/// }
///
/// let embedded = Embedded::new([("matlab", 1)])?;
/// let claim = || -> Result<_, Box<dyn std::error::Error>> {
///     let spec = serde_json::from_str(r#"{"session": "a1b2", "slots": [{"limit": "matlab"}]}"#)?;
///     let claim = NewClaim { name: "build-7".into(), spec };
///     match embedded.claim(claim, std::sync::Arc::new(LogLoss))? {
///         ClaimOutcome::Granted(id) => Ok(id),
///         ClaimOutcome::Waits(..) => Err("not granted".into()),
///     }
/// };
/// let id = claim()?;
/// assert_eq!(embedded.tokens(&id)[0].key, "matlab");
/// embedded.release_claim(&id);
/// assert!(embedded.tokens(&id).is_empty());
/// let left = embedded.detach_claim(&claim()?);     // another holder can resume it by name
/// assert_eq!(left.map(|claim| claim.name).as_deref(), Some("build-7"));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub trait InProcessStore: Debug + Send + Sync {
    /// Creates a claim.
    fn claim(&self, claim: NewClaim, holder: Arc<dyn Holder>) -> Result<ClaimOutcome, StoreError>;

    /// Returns the fencing tokens of the claim.
    fn tokens(&self, id: &InProcessId) -> Vec<Token>;

    /// Returns the slot names of the claim.
    fn slot_names(&self, id: &InProcessId) -> GrantedNames;

    /// Releases the claim.
    fn release_claim(&self, id: &InProcessId);

    /// Converts the claim to an ordinary one that depends on its lease. A rejected claim is deleted
    /// by this call.
    fn detach_claim(&self, id: &InProcessId) -> Option<ClaimVersion>;

    /// Returns the bounds of a limit that accepts requests larger than its burst, or `None` if it
    /// denies them.
    fn pace(&self, limit: &str) -> Option<Pace>;

    /// Returns a lower bound on the time until a request larger than the burst is admitted.
    fn least_wait(&self, takes: &[Take]) -> Duration;

    /// Charges the remaining slots of such a request after it has taken the burst. Returns the
    /// delay until it is admitted.
    fn let_through(&self, takes: &[Take]) -> Duration;
}
