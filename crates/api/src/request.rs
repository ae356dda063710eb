//! Parser for a pod's request annotations.
//!
//! [`parse`] defines the grammar of [`names::REQUEST_ANNOTATIONS`]. It takes linear time, is
//! bounded and never panics, and its errors name the annotation and the invalid entry. It is purely
//! syntactic. In particular, it does not merge entries for the same limit, because only the UID
//! shows whether two names refer to the same object.
//!
//! `tests/data/cases/annotations.yaml` is run against both this parser and the admission policy.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crate::duration::parse_duration;
use crate::key::{BadKey, Key, QualifiedKey, quoted};
use crate::names;

mod problem;
mod unknown;

pub use problem::{BadAnnotation, Problem};
pub use unknown::{UnknownAnnotation, unknown_annotation};

/// The maximum size of one annotation in bytes.
pub const MAX_ANNOTATION_BYTES: usize = 4096;
/// The maximum number of entries in one annotation.
pub const MAX_ENTRIES: usize = 64;
/// An optional kind prefix for a limit's name. As a result, a limit in another namespace called
/// `climit` cannot be referenced.
const LIMIT_PREFIX: &str = "climit/";
/// Like [`LIMIT_PREFIX`], for a lock.
const LOCK_PREFIX: &str = "lock/";
/// The maximum length of a [`names::ONLY_LATEST`] value.
pub const MAX_ONLY_LATEST_LENGTH: usize = 63;
/// The maximum number of slots that one entry can request.
pub const MAX_WEIGHT: u32 = 1_000_000;

/// A pod's request, which is granted atomically.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestSpec {
    /// The limits, locks and rate limits as written, in that order. Never empty; several entries
    /// can refer to the same object.
    pub mentions: Vec<Mention>,
    /// The action if a limit or lock does not exist.
    pub if_missing: IfMissing,
    /// The maximum time to wait. If `None`, the pod waits indefinitely.
    pub timeout: Option<Duration>,
    /// The action on timeout.
    pub on_timeout: OnTimeout,
    /// The requested queue priority. Higher priorities go first.
    pub priority: Option<i32>,
    /// A group name. Among requests in the namespace with the same name, only the newest keeps
    /// waiting.
    pub only_latest: Option<String>,
}

/// One entry of a request annotation: a reference to a limit or lock, with an amount.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Mention {
    /// The namespace before the `/`. If `None`, the pod's namespace is used.
    pub namespace: Option<String>,
    /// Name of the limit or lock.
    pub key: Key,
    /// The requested amount, which also determines whether the object is a limit or a lock.
    pub amount: Amount,
}

/// The requested number of slots or lock mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Amount {
    /// Slots of a limit, 1 to [`MAX_WEIGHT`].
    Slots(u32),
    /// Slots of a limit with `decay`, 1 to [`MAX_WEIGHT`]. They are consumed once and never held.
    Rate(u32),
    /// A lock in shared mode.
    Shared,
    /// A lock in exclusive mode.
    Exclusive,
}

/// The kind of object that a [`Mention`] refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum MentionKind {
    /// A `ConcurrencyLimit`.
    Limit,
    /// A `Lock`.
    Lock,
}

/// The action if a limit or lock does not exist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum IfMissing {
    /// The pod waits until the object is created.
    #[default]
    Wait,
    /// The entry is ignored.
    Ignore,
}

/// The action when a pod's timeout expires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum OnTimeout {
    /// The controller emits an event, and the pod keeps waiting.
    #[default]
    Wait,
    /// The controller sets the pod's phase to `Failed`.
    Fail,
}

/// Parses a pod's annotations. Returns `None` if they request no limit or lock.
pub fn parse(annotations: &BTreeMap<String, String>) -> Result<Option<RequestSpec>, BadAnnotation> {
    let mut mentions = read(annotations, names::SLOTS, parse_slots)?.unwrap_or_default();
    mentions.extend(read(annotations, names::LOCKS, parse_locks)?.unwrap_or_default());
    let rates = read(annotations, names::RATE_LIMITS, |value| {
        parse_rates(value, &mentions)
    })?;
    mentions.extend(rates.unwrap_or_default());
    if mentions.is_empty() {
        return Ok(None);
    }

    Ok(Some(RequestSpec {
        mentions,
        if_missing: read(annotations, names::IF_MISSING, parse_if_missing)?.unwrap_or_default(),
        timeout: read(annotations, names::TIMEOUT, parse_timeout)?,
        on_timeout: read(annotations, names::ON_TIMEOUT, parse_on_timeout)?.unwrap_or_default(),
        priority: read(annotations, names::PRIORITY, parse_priority)?,
        only_latest: read(annotations, names::ONLY_LATEST, parse_only_latest)?,
    }))
}

impl Mention {
    /// Returns the kind of object that this entry refers to.
    pub fn kind(&self) -> MentionKind {
        match self.amount {
            Amount::Slots(_) | Amount::Rate(_) => MentionKind::Limit,
            Amount::Shared | Amount::Exclusive => MentionKind::Lock,
        }
    }
}

impl fmt::Display for Mention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(namespace) = &self.namespace {
            write!(f, "{namespace}/")?;
        }
        match self.amount {
            Amount::Slots(slots) | Amount::Rate(slots) => write!(f, "{}={slots}", self.key),
            Amount::Shared => write!(f, "{}:shared", self.key),
            Amount::Exclusive => write!(f, "{}:exclusive", self.key),
        }
    }
}

/// Checks the size of one annotation and parses it, if it is present.
fn read<T>(
    annotations: &BTreeMap<String, String>,
    annotation: &'static str,
    parse: impl FnOnce(&str) -> Result<T, Problem>,
) -> Result<Option<T>, BadAnnotation> {
    let Some(value) = annotations.get(annotation) else {
        return Ok(None);
    };

    let parsed = if value.len() > MAX_ANNOTATION_BYTES {
        Err(Problem::TooLong {
            length: value.len(),
        })
    } else {
        parse(value)
    };
    parsed.map(Some).map_err(|problem| BadAnnotation {
        annotation,
        problem,
    })
}

fn parse_slots(value: &str) -> Result<Vec<Mention>, Problem> {
    parse_limits(value, Amount::Slots)
}

/// Parses the rate limit entries, and rejects limits that are also in `others`. Names are compared
/// as written; the controller detects different names for the same limit.
fn parse_rates(value: &str, others: &[Mention]) -> Result<Vec<Mention>, Problem> {
    let rates = parse_limits(value, Amount::Rate)?;
    for (rate, entry) in rates.iter().zip(value.split(',')) {
        let both = others.iter().any(|other| {
            other.kind() == MentionKind::Limit
                && other.key == rate.key
                && other.namespace == rate.namespace
        });
        if both {
            return Err(Problem::BothWays {
                entry: quoted(entry.trim()),
            });
        }
    }
    Ok(rates)
}

fn parse_limits(value: &str, amount: fn(u32) -> Amount) -> Result<Vec<Mention>, Problem> {
    parse_entries(value, "limit", |entry| {
        let (name, weight) = match entry.split_once('=') {
            Some((name, weight)) => (name, Some(weight)),
            None => (entry, None),
        };
        let QualifiedKey { namespace, key } =
            parse_entry_key(name, LIMIT_PREFIX).map_err(|problem| Problem::Key {
                entry: quoted(entry),
                problem,
            })?;

        let slots = match weight {
            Some(digits) => parse_weight(digits).ok_or_else(|| Problem::Weight {
                entry: quoted(entry),
            })?,
            None => 1,
        };

        Ok(Mention {
            namespace,
            key,
            amount: amount(slots),
        })
    })
}

fn parse_locks(value: &str) -> Result<Vec<Mention>, Problem> {
    parse_entries(value, "lock", |entry| {
        if entry.contains('=') {
            return Err(Problem::LockWeight {
                entry: quoted(entry),
            });
        }

        let (name, amount) = if let Some(name) = entry.strip_suffix(":shared") {
            (name, Amount::Shared)
        } else {
            (
                entry.strip_suffix(":exclusive").unwrap_or(entry),
                Amount::Exclusive,
            )
        };

        let bad_key = |problem| Problem::Key {
            entry: quoted(entry),
            problem,
        };
        let QualifiedKey { namespace, key } =
            parse_entry_key(name, LOCK_PREFIX).map_err(bad_key)?;
        key.check_lock().map_err(bad_key)?;

        Ok(Mention {
            namespace,
            key,
            amount,
        })
    })
}

/// Parses an entry's key, which can have the kind prefix that the CLI prints: `lock/deploy` is the
/// same as `deploy`.
fn parse_entry_key(name: &str, kind: &str) -> Result<QualifiedKey, BadKey> {
    let bare = name.strip_prefix(kind).filter(|rest| !rest.contains('/'));
    QualifiedKey::parse(bare.unwrap_or(name))
}

/// Splits `value` at commas, trims whitespace and parses each entry.
fn parse_entries(
    value: &str,
    what: &'static str,
    parse: impl Fn(&str) -> Result<Mention, Problem>,
) -> Result<Vec<Mention>, Problem> {
    if value.trim().is_empty() {
        return Err(Problem::Empty { what });
    }
    let count = value.split(',').count();
    if count > MAX_ENTRIES {
        return Err(Problem::TooManyEntries { count });
    }

    let mut mentions = Vec::with_capacity(count);
    for (index, entry) in value.split(',').enumerate() {
        let entry = entry.trim();
        if entry.is_empty() {
            return Err(Problem::EmptyEntry {
                position: index + 1,
            });
        }
        mentions.push(parse(entry)?);
    }
    Ok(mentions)
}

fn parse_weight(digits: &str) -> Option<u32> {
    let plain = digits.bytes().all(|b| b.is_ascii_digit()) && !digits.starts_with('0');
    digits
        .parse()
        .ok()
        .filter(|weight| plain && (1..=MAX_WEIGHT).contains(weight))
}

fn parse_if_missing(value: &str) -> Result<IfMissing, Problem> {
    match value {
        "Wait" => Ok(IfMissing::Wait),
        "Ignore" => Ok(IfMissing::Ignore),
        _ => Err(Problem::Word {
            value: quoted(value),
            first: "Wait",
            second: "Ignore",
        }),
    }
}

/// Parses a [`names::ONLY_LATEST`] value, which is one key segment. Claims and the CLI use the same
/// syntax.
pub fn parse_only_latest(value: &str) -> Result<String, Problem> {
    let is_name = Key::parse(value)
        .ok()
        .is_some_and(|key| key.segments().count() == 1);
    if is_name && value.len() <= MAX_ONLY_LATEST_LENGTH {
        Ok(value.to_owned())
    } else {
        Err(Problem::Name {
            value: quoted(value),
        })
    }
}

fn parse_on_timeout(value: &str) -> Result<OnTimeout, Problem> {
    match value {
        "Wait" => Ok(OnTimeout::Wait),
        "Fail" => Ok(OnTimeout::Fail),
        _ => Err(Problem::Word {
            value: quoted(value),
            first: "Wait",
            second: "Fail",
        }),
    }
}

fn parse_timeout(value: &str) -> Result<Duration, Problem> {
    parse_duration(value).map_err(|problem| Problem::Duration {
        value: quoted(value),
        problem,
    })
}

fn parse_priority(value: &str) -> Result<i32, Problem> {
    let digits = value.strip_prefix('-').unwrap_or(value);
    let plain =
        digits.bytes().all(|b| b.is_ascii_digit()) && (digits == "0" || !digits.starts_with('0'));
    match value.parse() {
        Ok(number) if plain && value != "-0" => Ok(number),
        _ => Err(Problem::Priority {
            value: quoted(value),
        }),
    }
}

#[cfg(test)]
#[path = "request_tests.rs"]
mod tests;
