//! Configuration of an embedded client's limits and locks.

use std::collections::BTreeMap;
use std::time::Duration;

use super::server::limit_key;
use crate::convert::limit_spec;
use crate::data::whole_seconds;
use sluice_api::key::{BadKey, QualifiedKey};
use sluice_api::limit::{ConcurrencyLimitSpec, Decay, PerWorker};
use sluice_api::lock::LockSpec;
use sluice_api::rate::burst_of_quota;
use sluice_api::slot_names::{BadSlotNames, check_key};
use sluice_api::spec::MAX_SLOTS;
use sluice_core::{LimitKey, LimitKind, LimitSpec};

/// Namespace of all embedded claims, and of the limits and locks whose key has none.
pub(super) const NAMESPACE: &str = "embedded";

/// The limits and locks of an embedded client.
///
/// A key can have a namespace, such as `licences/matlab`. Such a limit always serves the client.
///
/// ```
/// use sluice::client::{Client, Limits};
/// use std::time::Duration;
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// // For plain limits, (key, slots) pairs are enough:
/// let client = Client::embedded([("matlab", 2), ("db", 10)])?;
/// # drop(client);
/// let client = Client::embedded(
///     Limits::new()
///         .slots("matlab", 2)
///         .rate("api", 5, Duration::from_secs(1))
///         .family("db", 5)
///         .named("staging", ["amber", "birch"])
///         .lock("deploy"),
/// )?;
/// # drop(client);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default)]
#[must_use = "limits have no effect until they are passed to a client"]
pub struct Limits {
    /// An error is reported when the store is created.
    pub(super) limits: BTreeMap<String, Result<ConcurrencyLimitSpec, BadSlotNames>>,
    pub(super) locks: BTreeMap<String, LockSpec>,
}

impl Limits {
    /// Creates an empty set of limits and locks.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a limit with this many slots and default settings.
    pub fn slots(self, key: impl Into<String>, slots: u32) -> Self {
        self.limit(key, spec(slots))
    }

    /// Adds a rate limit that refills `slots` per `period`, with a burst of `slots`. The period is
    /// rounded up to whole seconds.
    pub fn rate(self, key: impl Into<String>, slots: u32, period: Duration) -> Self {
        let decay = Decay {
            slots: saturating_i32(slots),
            per_seconds: whole_seconds(period),
        };
        let spec = ConcurrencyLimitSpec {
            decay: Some(decay),
            ..spec(slots)
        };
        self.limit(key, spec)
    }

    /// Adds a family, in which each worker has this many slots under the key `db:worker-1`,
    /// `db:worker-2` and so on.
    pub fn family(self, key: impl Into<String>, slots: u32) -> Self {
        let spec = ConcurrencyLimitSpec {
            per_worker: Some(PerWorker::default()),
            ..spec(slots)
        };
        self.limit(key, spec)
    }

    /// Adds a limit with one slot for each name. Holders read their name with
    /// [`Slots::name`](crate::Slots::name).
    ///
    /// `names` is a list of 1 to 1,000 distinct names, or one inclusive range such as `["0..3"]`.
    /// If it is invalid, creating the client fails with [`EmbeddedError::Spec`].
    pub fn named(
        mut self,
        key: impl Into<String>,
        names: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        self.limits.insert(key.into(), named_spec(names));
        self
    }

    /// Adds a [family](Limits::family) in which each worker has one slot for each name. `names` is
    /// interpreted as in [`Limits::named`].
    pub fn named_family(
        mut self,
        key: impl Into<String>,
        names: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        let spec = named_spec(names).map(|spec| ConcurrencyLimitSpec {
            per_worker: Some(PerWorker::default()),
            ..spec
        });
        self.limits.insert(key.into(), spec);
        self
    }

    /// Adds a limit with the same spec as on a cluster. If a key is added twice, the last spec
    /// wins.
    pub fn limit(mut self, key: impl Into<String>, spec: ConcurrencyLimitSpec) -> Self {
        self.limits.insert(key.into(), Ok(spec));
        self
    }

    /// Adds a lock with default settings.
    pub fn lock(self, key: impl Into<String>) -> Self {
        self.lock_with(key, LockSpec::default())
    }

    /// Adds a lock with the same spec as on a cluster.
    pub fn lock_with(mut self, key: impl Into<String>, spec: LockSpec) -> Self {
        self.locks.insert(key.into(), spec);
        self
    }
}

impl<K: Into<String>, const N: usize> From<[(K, u32); N]> for Limits {
    fn from(pairs: [(K, u32); N]) -> Self {
        pairs.into_iter().collect()
    }
}

impl<K: Into<String>> From<Vec<(K, u32)>> for Limits {
    fn from(pairs: Vec<(K, u32)>) -> Self {
        pairs.into_iter().collect()
    }
}

impl<K: Into<String>> FromIterator<(K, u32)> for Limits {
    fn from_iter<I: IntoIterator<Item = (K, u32)>>(pairs: I) -> Self {
        pairs
            .into_iter()
            .fold(Self::new(), |limits, (key, slots)| limits.slots(key, slots))
    }
}

/// Adjusts a limit's spec so that it admits at most `most` slots in any 60-second window: a tenth
/// as the burst, and the rest as an even refill.
#[doc(hidden)]
pub fn by_minute(spec: ConcurrencyLimitSpec, most: u32) -> ConcurrencyLimitSpec {
    let burst = burst_of_quota(most);
    let (slots, per_seconds) = match most.saturating_sub(burst) {
        // A single slot must refill just after the window, not within it.
        0 => (1, 61),
        slots if saturating_i32(slots) > MAX_SLOTS => (slots / 60, 1),
        slots => (slots, 60),
    };

    let decay = Decay {
        slots: saturating_i32(slots),
        per_seconds,
    };
    ConcurrencyLimitSpec {
        slots: saturating_i32(burst),
        decay: Some(decay),
        ..spec
    }
}

/// An error creating an embedded client or changing one of its limits.
///
/// ```
/// use sluice::client::{Embedded, EmbeddedError};
///
/// let result = Embedded::new([("No key", 1)]);
/// assert!(matches!(result, Err(EmbeddedError::Key { .. })));
/// ```
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EmbeddedError {
    /// A key is invalid.
    #[error("{what} {key:?}: {why}")]
    Key {
        /// `"limit"` or `"lock"`.
        what: &'static str,
        /// The invalid key.
        key: String,
        /// The validation error.
        why: BadKey,
    },
    /// A spec is invalid, and would be rejected by an API server too.
    #[error("{what} {key}: {why}")]
    Spec {
        /// `"limit"` or `"lock"`.
        what: &'static str,
        /// The key of the limit or lock.
        key: String,
        /// The validation error.
        why: String,
    },
    /// No limit with that key exists.
    #[error(
        "limit {key} does not exist; add it when creating the client, or create it with create_if_missing"
    )]
    Missing {
        /// The requested key.
        key: String,
    },
    /// The timer thread could not be started.
    #[error("failed to start the timer thread for embedded limits: {0}")]
    NoThread(#[from] std::io::Error),
    /// The client could not be created.
    #[error(transparent)]
    Client(#[from] crate::ConnectError),
}

/// Validates a key and converts it to the ledger's key.
pub(super) fn ledger_key(kind: LimitKind, key: &str) -> Result<LimitKey, EmbeddedError> {
    let parsed = QualifiedKey::parse(key).and_then(|parsed| {
        if kind == LimitKind::Lock {
            parsed.key.check_lock()?;
        }
        Ok(parsed)
    });

    match parsed {
        Ok(QualifiedKey { namespace, key }) => {
            let namespace = namespace.as_deref().unwrap_or(NAMESPACE);
            Ok(limit_key(kind, namespace, &key.object_name()))
        }
        Err(why) => Err(EmbeddedError::Key {
            what: kind.word(),
            key: key.to_owned(),
            why,
        }),
    }
}

/// Validates the spec of the limit with this key, and converts it to the ledger's spec.
pub(super) fn checked_spec(key: &str, spec: ConcurrencyLimitSpec) -> Result<LimitSpec, String> {
    let spec = limit_spec(spec)?;
    if spec.names.is_some() {
        check_key(key).map_err(|why| why.to_string())?;
    }
    Ok(spec)
}

/// Checks that an API server would accept this change to a limit's slots or names.
pub(super) fn check_update(old: &LimitSpec, new: LimitSpec) -> Result<LimitSpec, String> {
    let count = new.names.as_ref().map(|names| names.list().len());
    let slots = i32::try_from(new.capacity).unwrap_or(i32::MAX);
    match count {
        None if old.names.is_some() => {
            Err("slot names cannot be removed: keep the names, or use a new limit".to_owned())
        }
        Some(names) if usize::try_from(slots).is_ok_and(|slots| slots > names) => {
            Err(BadSlotNames::TooManySlots { slots, names }.to_string())
        }
        _ => Ok(new),
    }
}

/// Adds the kind and key to a spec conversion error.
pub(super) fn checked(
    kind: LimitKind,
    key: &str,
    spec: Result<LimitSpec, String>,
) -> Result<LimitSpec, EmbeddedError> {
    spec.map_err(|why| EmbeddedError::Spec {
        what: kind.word(),
        key: key.to_owned(),
        why,
    })
}

fn spec(slots: u32) -> ConcurrencyLimitSpec {
    ConcurrencyLimitSpec::with_slots(saturating_i32(slots))
}

/// Rejects an empty list, which a spec cannot distinguish from a limit without names.
fn named_spec(
    names: impl IntoIterator<Item = impl Into<String>>,
) -> Result<ConcurrencyLimitSpec, BadSlotNames> {
    let spec = ConcurrencyLimitSpec::with_names(names);
    if spec.slot_names.is_empty() {
        Err(BadSlotNames::Empty)
    } else {
        Ok(spec)
    }
}

fn saturating_i32(slots: u32) -> i32 {
    i32::try_from(slots).unwrap_or(i32::MAX)
}
