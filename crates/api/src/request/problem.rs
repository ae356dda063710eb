//! Errors from parsing request annotations.

use super::{MAX_ANNOTATION_BYTES, MAX_ENTRIES, MAX_ONLY_LATEST_LENGTH, MAX_WEIGHT};
use crate::duration::BadDuration;
use crate::key::BadKey;
#[cfg(doc)]
use crate::names;

/// An invalid request annotation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("annotation {annotation}: {problem}")]
pub struct BadAnnotation {
    /// Name of the annotation.
    pub annotation: &'static str,
    /// The cause of the error.
    pub problem: Problem,
}

/// The reason why an annotation is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Problem {
    /// The value exceeds [`MAX_ANNOTATION_BYTES`].
    #[error("has {length} bytes; at most {MAX_ANNOTATION_BYTES} bytes are allowed")]
    TooLong {
        /// The length in bytes.
        length: usize,
    },
    /// The value is empty or only whitespace.
    #[error("is empty: specify at least one {what}, or remove the annotation")]
    Empty {
        /// The kind of entry that was expected: `limit` or `lock`.
        what: &'static str,
    },
    /// The value has more than [`MAX_ENTRIES`] entries.
    #[error("has {count} entries; at most {MAX_ENTRIES} are allowed")]
    TooManyEntries {
        /// The number of entries.
        count: usize,
    },
    /// An entry is empty because of an extra comma.
    #[error("entry {position} is empty: remove the comma")]
    EmptyEntry {
        /// The 1-based position of the entry.
        position: usize,
    },
    /// An entry has an invalid key.
    #[error("entry {entry}: {problem}")]
    Key {
        /// The entry, quoted.
        entry: String,
        /// The error in the key.
        problem: BadKey,
    },
    /// An entry has an invalid number of slots.
    #[error(
        "entry {entry}: after '=', expected a whole number of slots from 1 to {MAX_WEIGHT}, without leading zeros{}",
        weight_advice(entry)
    )]
    Weight {
        /// The entry, quoted.
        entry: String,
    },
    /// A rate limit is also listed in [`names::SLOTS`].
    #[error(
        "entry {entry}: the limit is also listed in sluice.dev/slots; a pod can either hold its \
         slots or use it as a rate limit, not both"
    )]
    BothWays {
        /// The entry, quoted.
        entry: String,
    },
    /// An entry of [`names::LOCKS`] contains `=`.
    #[error("entry {entry}: a lock takes no slot count; use the name alone, or append \":shared\"")]
    LockWeight {
        /// The entry, quoted.
        entry: String,
    },
    /// The value is neither of the two allowed keywords.
    #[error("{value} is neither {first} nor {second}")]
    Word {
        /// The value, quoted.
        value: String,
        /// The first allowed keyword.
        first: &'static str,
        /// The second allowed keyword.
        second: &'static str,
    },
    /// The value is not a valid duration.
    #[error("{value} is not a duration: {problem}")]
    Duration {
        /// The value, quoted.
        value: String,
        /// The error in the duration.
        problem: BadDuration,
    },
    /// The value is not a valid name.
    #[error(
        "{value} is not a valid name: expected at most {MAX_ONLY_LATEST_LENGTH} characters a-z \
         and 0-9, separated by a single '-' or '.', such as deploy-shop"
    )]
    Name {
        /// The value, quoted.
        value: String,
    },
    /// The value is not a valid priority.
    #[error("{value} is not a whole number from -2147483648 to 2147483647")]
    Priority {
        /// The value, quoted.
        value: String,
    },
}

/// Returns advice for a quoted entry whose amount is a rate or a quantity of a node's resource.
fn weight_advice(entry: &str) -> &'static str {
    match entry.trim_start_matches('"').split_once('=') {
        Some(("cpu" | "memory" | "ephemeral-storage", _)) => {
            "; to request a resource of a node, use resources.limits in the container"
        }
        Some((_, amount)) if amount.contains('/') => "; set the rate in spec.decay of the limit",
        _ => "",
    }
}
