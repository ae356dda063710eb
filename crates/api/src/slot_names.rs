//! Slot names: the grammar of `spec.slotNames` and `spec.pausedNames`, and the annotations and
//! environment variables that pass granted names to a holder.
//!
//! The API server enforces the same constraints with the rules in [`super::rules`]. The CLI and
//! the SDKs use this module to report an error before they send a request, and embedded clients
//! have no API server.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use crate::key::quoted;
use crate::names::SLOT_NAMES_PREFIX;

/// The maximum number of names of a limit.
pub const MAX_SLOT_NAMES: usize = 1000;
/// The maximum length of a slot name.
pub const MAX_SLOT_NAME_LENGTH: usize = 63;
/// The maximum number of names granted to one request, across all of its limits.
pub const MAX_GRANTED_NAMES: usize = 256;
/// The maximum length of the first key segment of a named limit. The segment is part of an
/// annotation key, which has at most 63 characters after its prefix.
pub const MAX_FIRST_SEGMENT_LENGTH: usize = 52;
/// The maximum number of entries in `spec.pausedNames`.
pub const MAX_PAUSED_NAMES: usize = 1000;
/// The maximum length of the reason for a pause, in characters.
pub const MAX_PAUSE_REASON_LENGTH: usize = 200;
/// The prefix of the environment variables that contain a command's slot names.
pub const VARIABLE_PREFIX: &str = "SLUICE_SLOT_NAMES_";

/// The maximum number of digits of each bound of a range.
const MAX_RANGE_DIGITS: usize = 9;

/// A validated list of 1 to [`MAX_SLOT_NAMES`] distinct slot names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotNames {
    entries: Vec<String>,
    names: Vec<String>,
}

/// An error in the slot names of a limit. Entries in the variants are quoted and escaped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadSlotNames {
    /// The list has no entries.
    #[error(
        "the list of slot names is empty: specify names such as amber,birch or a range such as 0..3"
    )]
    Empty,
    /// The list has more than [`MAX_SLOT_NAMES`] entries.
    #[error("{count} slot names are too many: specify at most {MAX_SLOT_NAMES}")]
    TooMany {
        /// The number of entries.
        count: usize,
    },
    /// An entry is not a valid name.
    #[error(
        "invalid slot name {entry}: expected at most {MAX_SLOT_NAME_LENGTH} letters and digits, separated by a single \
         '-', '_' or '.'"
    )]
    Name {
        /// The entry.
        entry: String,
    },
    /// A name is listed twice.
    #[error("slot name {entry} is listed twice: remove one entry")]
    Duplicate {
        /// The entry.
        entry: String,
    },
    /// An entry contains `..` but is not a valid range.
    #[error(
        "invalid range {entry}: expected two numbers of at most {MAX_RANGE_DIGITS} digits without leading zeros, such \
         as 0..3"
    )]
    Range {
        /// The entry.
        entry: String,
    },
    /// A range ends before it starts.
    #[error("range {entry} is reversed: put the lower number first")]
    RangeReversed {
        /// The entry.
        entry: String,
    },
    /// A range has more than [`MAX_SLOT_NAMES`] names.
    #[error("range {entry} has {count} names: specify at most {MAX_SLOT_NAMES}")]
    RangeTooLarge {
        /// The entry.
        entry: String,
        /// The number of names in the range.
        count: usize,
    },
    /// A range is combined with other entries.
    #[error("range {entry} must be the only entry: list every name instead")]
    RangeNotAlone {
        /// The entry.
        entry: String,
    },
    /// The limit has more slots than names.
    #[error(
        "{slots} slots need {slots} names, but the limit has {names}: add names or lower the slots"
    )]
    TooManySlots {
        /// The number of slots.
        slots: i32,
        /// The number of names.
        names: usize,
    },
    /// A worker's override has more slots than the family has names.
    #[error(
        "the {slots} slots of worker {worker} need {slots} names, but the limit has {names}: add names or lower the \
         override"
    )]
    TooManyWorkerSlots {
        /// The worker.
        worker: String,
        /// The number of slots.
        slots: i32,
        /// The number of names.
        names: usize,
    },
    /// The limit has names and a refill rate.
    #[error("a rate limit cannot have slot names: remove the names or the refill rate (decay)")]
    RateLimit,
    /// The limit has names and `mode: Disabled`.
    #[error(
        "a limit with slot names cannot be disabled, because holders would get no name: pause it instead"
    )]
    Disabled,
    /// The first segment of the limit's key exceeds [`MAX_FIRST_SEGMENT_LENGTH`].
    #[error(
        "key segment {segment} is too long for a limit with slot names: use at most {MAX_FIRST_SEGMENT_LENGTH} \
         characters"
    )]
    SegmentTooLong {
        /// The segment.
        segment: String,
    },
    /// The limit has paused names but no names.
    #[error("cannot pause name {entry}: the limit has no slot names")]
    PausedWithoutNames {
        /// The first key of `spec.pausedNames`.
        entry: String,
    },
    /// A key of `spec.pausedNames` is invalid.
    #[error(
        "invalid paused name {entry}: expected a slot name, or WORKER:NAME on a per-worker limit"
    )]
    PausedName {
        /// The key.
        entry: String,
    },
    /// `spec.pausedNames` has more than [`MAX_PAUSED_NAMES`] entries.
    #[error("{count} paused names are too many: pause at most {MAX_PAUSED_NAMES}")]
    TooManyPaused {
        /// The number of entries.
        count: usize,
    },
    /// A reason in `spec.pausedNames` exceeds [`MAX_PAUSE_REASON_LENGTH`].
    #[error(
        "the reason for pausing {entry} is too long: use at most {MAX_PAUSE_REASON_LENGTH} characters"
    )]
    ReasonTooLong {
        /// The key.
        entry: String,
    },
}

impl SlotNames {
    /// Parses the entries of `spec.slotNames`: distinct names, or one inclusive range such as
    /// `0..3`.
    pub fn parse(entries: &[impl AsRef<str>]) -> Result<Self, BadSlotNames> {
        if entries.len() > MAX_SLOT_NAMES {
            let count = entries.len();
            return Err(BadSlotNames::TooMany { count });
        }

        let entries: Vec<&str> = entries.iter().map(AsRef::as_ref).collect();
        let names = match entries.as_slice() {
            [] => return Err(BadSlotNames::Empty),
            [entry] if entry.contains("..") => expand_range(entry)?,
            list => {
                check_list(list)?;
                list.iter().copied().map(str::to_owned).collect()
            }
        };

        let entries = entries.into_iter().map(str::to_owned).collect();
        Ok(Self { entries, names })
    }

    /// Returns the entries as they were written, for `spec.slotNames`.
    pub fn entries(&self) -> &[String] {
        &self.entries
    }

    /// Returns the names in order, with a range expanded.
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Returns the number of names, which is the maximum of `spec.slots`.
    pub fn count(&self) -> i32 {
        i32::try_from(self.names.len()).unwrap_or(i32::MAX)
    }
}

impl FromStr for SlotNames {
    type Err = BadSlotNames;

    /// Parses comma-separated entries, such as `amber,birch` or `0..3`. Whitespace around an entry
    /// is ignored.
    fn from_str(text: &str) -> Result<Self, BadSlotNames> {
        if text.trim().is_empty() {
            return Err(BadSlotNames::Empty);
        }
        Self::parse(&text.split(',').map(str::trim).collect::<Vec<_>>())
    }
}

/// Checks that `name` is a valid slot name.
pub fn check_name(name: &str) -> Result<(), BadSlotNames> {
    let is_word = |word: &str| !word.is_empty() && word.bytes().all(|b| b.is_ascii_alphanumeric());
    if name.len() <= MAX_SLOT_NAME_LENGTH && name.split(['-', '_', '.']).all(is_word) {
        return Ok(());
    }
    Err(BadSlotNames::Name {
        entry: quoted(name),
    })
}

/// Checks that the limit with this key can have slot names.
pub fn check_key(key: &str) -> Result<(), BadSlotNames> {
    let segment = first_segment(key);
    if segment.len() > MAX_FIRST_SEGMENT_LENGTH {
        let segment = quoted(segment);
        return Err(BadSlotNames::SegmentTooLong { segment });
    }
    Ok(())
}

/// Splits a key of `spec.pausedNames` into the worker, if any, and the name.
pub fn split_paused_key(key: &str) -> (Option<&str>, &str) {
    match key.split_once(':') {
        Some((worker, name)) => (Some(worker), name),
        None => (None, key),
    }
}

/// Returns the entries of `spec.slotNames` for a list of names: a range if the names are two or
/// more consecutive numbers, otherwise the names themselves.
pub fn compact(names: impl IntoIterator<Item = impl AsRef<str>>) -> Vec<String> {
    let names: Vec<String> = names
        .into_iter()
        .map(|name| name.as_ref().to_owned())
        .collect();
    if let [first, .., last] = names.as_slice() {
        let range = format!("{first}..{last}");
        if expand_range(&range).is_ok_and(|expanded| expanded == names) {
            return vec![range];
        }
    }
    names
}

/// Returns the first segment of a key, without its namespace: `gpu` for `team/gpu:worker-1`.
pub fn first_segment(key: &str) -> &str {
    let key = key.split_once('/').map_or(key, |(_, key)| key);
    key.split_once(':').map_or(key, |(first, _)| first)
}

/// Returns the pod annotation that contains the names granted by the limit `key`, such as
/// `sluice.dev/slot-names.gpu` for `gpu:worker-1`.
pub fn annotation_key(key: &str) -> String {
    format!("{SLOT_NAMES_PREFIX}{}", first_segment(key))
}

/// Returns the environment variable that contains the names granted by the limit `key`, such as
/// `SLUICE_SLOT_NAMES_TEST_DB` for `test-db:eu`.
pub fn variable_name(key: &str) -> String {
    let segment = first_segment(key).to_ascii_uppercase();
    format!("{VARIABLE_PREFIX}{}", segment.replace(['-', '.'], "_"))
}

/// Groups granted names by `group_of(key)`, such as [`annotation_key`] or [`variable_name`].
///
/// Each grant is a namespace, a key and its names. The names of limits in the same group are
/// concatenated in order of key, then namespace. Grants without names are omitted.
pub fn group_names<'a>(
    grants: impl IntoIterator<Item = (&'a str, &'a str, &'a [String])>,
    group_of: impl Fn(&str) -> String,
) -> BTreeMap<String, Vec<&'a str>> {
    let mut grants: Vec<_> = grants
        .into_iter()
        .filter(|(_, _, names)| !names.is_empty())
        .collect();
    grants.sort_by_key(|&(namespace, key, _)| (key, namespace));

    let mut groups = BTreeMap::<String, Vec<&str>>::new();
    for (_, key, names) in grants {
        groups
            .entry(group_of(key))
            .or_default()
            .extend(names.iter().map(String::as_str));
    }
    groups
}

/// Returns whether a controller could have granted `names` with a lease of `slots` slots: one
/// valid, distinct name for each slot.
pub(crate) fn is_valid_grant(names: &[String], slots: u32) -> bool {
    usize::try_from(slots) == Ok(names.len())
        && names.len() <= MAX_GRANTED_NAMES
        && check_list(names).is_ok()
}

fn check_list(entries: &[impl AsRef<str>]) -> Result<(), BadSlotNames> {
    let mut seen = BTreeSet::new();
    for entry in entries.iter().map(AsRef::as_ref) {
        if range_bounds(entry).is_some() {
            return Err(BadSlotNames::RangeNotAlone {
                entry: quoted(entry),
            });
        }
        check_name(entry)?;
        if !seen.insert(entry) {
            return Err(BadSlotNames::Duplicate {
                entry: quoted(entry),
            });
        }
    }
    Ok(())
}

fn range_bounds(entry: &str) -> Option<(usize, usize)> {
    let number = |text: &str| {
        let number: usize = text.parse().ok()?;
        (text.len() <= MAX_RANGE_DIGITS && number.to_string() == text).then_some(number)
    };
    let (first, last) = entry.split_once("..")?;
    Some((number(first)?, number(last)?))
}

fn expand_range(text: &str) -> Result<Vec<String>, BadSlotNames> {
    let entry = quoted(text);
    let Some((first, last)) = range_bounds(text) else {
        return Err(BadSlotNames::Range { entry });
    };

    match (first..=last).count() {
        0 => Err(BadSlotNames::RangeReversed { entry }),
        1..=MAX_SLOT_NAMES => Ok((first..=last).map(|number| number.to_string()).collect()),
        count => Err(BadSlotNames::RangeTooLarge { entry, count }),
    }
}

/// Checks the keys and reasons of `spec.pausedNames`. Only a family's keys can have a worker.
pub(crate) fn check_paused(
    paused: &BTreeMap<String, String>,
    is_family: bool,
) -> Result<(), BadSlotNames> {
    if paused.len() > MAX_PAUSED_NAMES {
        let count = paused.len();
        return Err(BadSlotNames::TooManyPaused { count });
    }

    for (key, reason) in paused {
        let (worker, name) = split_paused_key(key);
        let is_valid_worker = |worker| is_family && crate::worker::segment(worker).is_ok();
        if !worker.is_none_or(is_valid_worker) || check_name(name).is_err() {
            return Err(BadSlotNames::PausedName { entry: quoted(key) });
        }
        if reason.chars().count() > MAX_PAUSE_REASON_LENGTH {
            return Err(BadSlotNames::ReasonTooLong { entry: quoted(key) });
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "slot_names_tests.rs"]
mod tests;
