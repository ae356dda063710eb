//! Snapshots of limits and locks, used to explain what blocks a request.

use sluice_api::Decay;

use super::AcquireError;
use super::printable::printable;

/// A limit or lock that a request refers to.
///
/// ```
/// # use sluice::client::{Client, Wait as _};
/// # let client = Client::embedded([("matlab", 2)])?;
/// let request = client.concurrency("db").if_missing(sluice::api::claim::ClaimIfMissing::Ignore);
/// let missing: Vec<sluice::client::Wanted> = request.acquire().wait()?.missing();
/// assert_eq!(missing[0].key, "db");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Wanted {
    /// True for a lock, false for a limit.
    pub lock: bool,
    /// The key, optionally prefixed with a namespace.
    pub key: String,
}

/// An informational snapshot of a limit or lock.
///
/// ```
/// # use sluice::client::{Client, Wait as _};
/// # let client = Client::embedded([("matlab", 2)])?;
/// let key = String::from("matlab");
/// let statuses: Vec<sluice::client::LimitStatus> = client.look(&key).wait()?;
/// assert_eq!(statuses[0].key(), key);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LimitStatus {
    /// The kind and key, such as `limit matlab`.
    pub what: String,
    /// The current state, or `None` if the limit or lock could not be read.
    pub found: Option<Found>,
    /// Whether the limit or lock does not exist.
    pub missing: bool,
}

impl LimitStatus {
    /// Returns a status in which nothing is known yet.
    pub(crate) fn of(wanted: &Wanted) -> Self {
        let kind = if wanted.lock { "lock" } else { "limit" };
        Self {
            what: format!("{kind} {}", wanted.key),
            ..Self::default()
        }
    }

    /// Returns `limit` or `lock`.
    pub(crate) fn kind(&self) -> &str {
        self.what.split_once(' ').map_or("", |(kind, _)| kind)
    }

    /// Returns the key as it was requested.
    pub fn key(&self) -> &str {
        self.what.split_once(' ').map_or("", |(_, key)| key)
    }
}

/// The result of reading a limit or lock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lookup {
    /// The state, as far as it is known.
    pub status: LimitStatus,
    /// Why the state is unknown.
    pub error: Option<AcquireError>,
}

/// The observed state of a limit or lock.
///
/// ```
/// # use sluice::client::{Client, Wait as _};
/// # let client = Client::embedded([("matlab", 2)])?;
/// let found: Option<sluice::client::Found> = client.look("matlab").wait()?.remove(0).found;
/// assert_eq!(found.and_then(|found| found.slots), Some(2));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// Total number of slots; `None` for a lock.
    pub slots: Option<i64>,
    /// Number of slots held.
    pub held: i64,
    /// Number of waiting requests.
    pub waiting: i64,
    /// Number of used slots that have yet to refill, as of the last status write; 0 without
    /// `decay`.
    pub coming_back: i64,
    /// The refill rate of a rate limit.
    pub decay: Option<Decay>,
    /// Why nothing is granted even if slots are free, such as `is paused`. Empty in normal
    /// operation.
    pub idle: String,
    /// Whether its mode is `Disabled`, so that it blocks no request.
    pub is_disabled: bool,
    /// The holders.
    pub holders: Vec<HeldBy>,
    /// Fencing tokens of the holders. A new grant always has a new token.
    pub tokens: Vec<i64>,
    /// Whether a limit has `leaseDurationSeconds`.
    #[doc(hidden)]
    pub has_lease: bool,
    /// Whether a limit has `perWorker`.
    #[doc(hidden)]
    pub is_family: bool,
}

/// A holder, displayed as `claim build-7 (nightly run on host-a)`, with control characters escaped.
///
/// ```
/// # use sluice::client::{Client, Wait as _};
/// # let client = Client::embedded([("matlab", 2)])?;
/// let slots = client.concurrency("matlab").holder("run 7").acquire().wait()?;
/// let found = client.look("matlab").wait()?.remove(0).found.unwrap_or_default();
/// let held_by: &sluice::client::HeldBy = &found.holders[0];
/// assert_eq!(held_by.holder, "run 7");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeldBy {
    /// The kind and name, such as `claim build-7` or `pod other/train-x2k`.
    pub who: String,
    /// The claim name, if the holder is a claim in this store's namespace.
    pub claim: Option<String>,
    /// The holder description from that claim. Empty if it has none or was not read.
    pub holder: String,
}

impl std::fmt::Display for HeldBy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // A generated name already states the kind.
        let generated = self
            .who
            .strip_prefix("claim ")
            .filter(|name| name.starts_with("claim-"));
        f.write_str(&printable(generated.unwrap_or(&self.who)))?;

        if self.holder.is_empty() {
            return Ok(());
        }
        write!(f, " ({})", printable(&self.holder))
    }
}
