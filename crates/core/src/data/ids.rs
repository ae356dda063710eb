//! Newtypes for identifiers, amounts and monotonic counters.
//!
//! Each prevents a mix-up that would otherwise compile: a UID with a name, or a token with an
//! attempt.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::bounds::TOKEN_EVIDENCE_AHEAD_MAX;
use super::time::Micros;

macro_rules! text {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Eq)]
        pub struct $name(Arc<str>);

        // Most comparisons are between clones of one string, so check pointer equality first.
        impl PartialEq for $name {
            fn eq(&self, other: &Self) -> bool {
                #[cfg(test)]
                crate::testing::cost::count_comparison();
                Arc::ptr_eq(&self.0, &other.0) || self.0 == other.0
            }
        }

        impl Ord for $name {
            fn cmp(&self, other: &Self) -> Ordering {
                #[cfg(test)]
                crate::testing::cost::count_comparison();
                if Arc::ptr_eq(&self.0, &other.0) {
                    return Ordering::Equal;
                }
                self.0.cmp(&other.0)
            }
        }

        impl PartialOrd for $name {
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl Hash for $name {
            fn hash<H: Hasher>(&self, state: &mut H) {
                self.0.hash(state);
            }
        }

        impl $name {
            /// Returns the string as it appears on the wire.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl From<&str> for $name {
            fn from(text: &str) -> Self {
                Self(Arc::from(text))
            }
        }

        impl From<String> for $name {
            fn from(text: String) -> Self {
                Self(Arc::from(text))
            }
        }

        impl From<Arc<str>> for $name {
            fn from(text: Arc<str>) -> Self {
                Self(text)
            }
        }

        impl Borrow<str> for $name {
            fn borrow(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str(&self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(formatter, "{:?}", &self.0)
            }
        }
    };
}

text! {
    /// The UID of an object. Unlike names, UIDs are never reused.
    Uid
}
text! {
    /// An opaque string that the ledger only compares: an object name, a namespace, a worker, or a
    /// label key or value.
    Name
}
text! {
    /// The ID of a status write: the controller's process ID plus a counter.
    Batch
}

/// The resource version of an object. Comparable within one kind (KEP-5504).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Version(pub u128);

/// The kind of object behind a request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum HolderKind {
    /// A pod, which waits behind a scheduling gate.
    Pod,
    /// A `SlotClaim`, which a process renews.
    Claim,
    /// A whole `Job`, which is suspended while it waits.
    Job,
}

impl HolderKind {
    /// Returns the lowercase name used in messages.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Pod => "pod",
            Self::Claim => "claim",
            Self::Job => "job",
        }
    }
}

/// The amount that a request takes from one limit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Amount {
    /// Slots of a limit, in the range 1..=1,000,000.
    Slots(u32),
    /// Slots of a limit with decay. They are consumed instead of held, and refill over time.
    Rate(u32),
    /// A shared lock.
    Shared,
    /// An exclusive lock.
    Exclusive,
}

/// A number of slots. A lock is counted in slots too: a shared holder takes one and an exclusive
/// holder takes [`LOCK_SLOTS`], so the same capacity check works for both.
pub type SlotCount = u64;

/// The capacity of a lock. Larger than the number of shared holders that fit in a status.
pub const LOCK_SLOTS: SlotCount = 1_000_000;

/// Returns the saturating sum of `slots`.
pub(crate) fn sum(slots: impl Iterator<Item = SlotCount>) -> SlotCount {
    slots.fold(0, SlotCount::saturating_add)
}

impl Amount {
    /// Returns the capacity that this amount takes.
    pub const fn slots(self) -> SlotCount {
        match self {
            Self::Slots(slots) | Self::Rate(slots) => slots as SlotCount,
            Self::Shared => 1,
            Self::Exclusive => LOCK_SLOTS,
        }
    }

    /// Returns `true` if the amount is consumed instead of held.
    pub const fn is_rate(self) -> bool {
        matches!(self, Self::Rate(_))
    }

    /// Returns the capacity that a holder of this amount occupies, which is 0 for a rate.
    pub(crate) const fn held(self) -> SlotCount {
        if self.is_rate() { 0 } else { self.slots() }
    }

    /// Returns the held slots as users count them: a holder of a lock counts as 1.
    pub(crate) const fn slots_held(self) -> SlotCount {
        match self {
            Self::Slots(_) | Self::Rate(_) => self.held(),
            Self::Shared | Self::Exclusive => 1,
        }
    }

    /// Multiplies slots by `copies`, saturating on overflow. Returns a lock amount unchanged.
    pub fn times(self, copies: u32) -> Self {
        match self {
            Self::Slots(slots) => Self::Slots(slots.saturating_mul(copies)),
            Self::Rate(slots) => Self::Rate(slots.saturating_mul(copies)),
            Self::Shared | Self::Exclusive => self,
        }
    }

    /// Merges two mentions of one limit in a request: slots are added, and the stronger lock mode
    /// wins. Returns `None` on overflow, or if slots are mixed with a rate.
    pub fn merge(self, other: Self) -> Option<Self> {
        match (self, other) {
            (Self::Slots(left), Self::Slots(right)) => left.checked_add(right).map(Self::Slots),
            (Self::Rate(left), Self::Rate(right)) => left.checked_add(right).map(Self::Rate),
            // One lease cannot be both held and consumed.
            (Self::Slots(_), Self::Rate(_)) | (Self::Rate(_), Self::Slots(_)) => None,
            (Self::Exclusive, _) | (_, Self::Exclusive) => Some(Self::Exclusive),
            (Self::Shared, _) | (_, Self::Shared) => Some(Self::Shared),
        }
    }
}

/// The fencing token of a lease. Strictly increasing per limit or lock, even across deletion and
/// re-creation. 0 means that the holder never received a token.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Token(pub u64);

impl Token {
    /// The largest token that the API accepts. Every JSON parser represents integers up to this
    /// value exactly.
    pub const MAX: Self = Self(1 << 52);

    /// Returns this token if it is plausible, or 0 otherwise. A genuine token is never far ahead of
    /// the API server's clock.
    pub(crate) fn if_plausible(self, latest: Micros) -> Self {
        let is_plausible = self.0 <= latest.after(TOKEN_EVIDENCE_AHEAD_MAX).0;
        if is_plausible { self } else { Self(0) }
    }
}

/// The number of a leadership term. Increases with every leader change. 0 means that no leader has
/// written yet.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Epoch(pub u64);

impl Epoch {
    /// The largest epoch that the API accepts.
    pub const MAX: Self = Self(1 << 52);
}

/// The attempt number of a request. Raising it invalidates the request's earlier leases and any
/// earlier patch that would open its gate.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Attempt {
    /// A numbered attempt. A missing annotation means 0.
    Number(u32),
    /// The final attempt: the request has stopped waiting and is never granted.
    TimedOut,
}

impl Attempt {
    /// Returns the next attempt, or `None` if there is none.
    pub fn next(self) -> Option<Self> {
        match self {
            Self::Number(number) => number.checked_add(1).map(Self::Number),
            Self::TimedOut => None,
        }
    }
}

impl fmt::Display for Attempt {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => write!(formatter, "{number}"),
            Self::TimedOut => formatter.write_str("timed-out"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_merge_by_adding_or_by_the_stronger_mode() {
        assert_eq!(
            Amount::Slots(2).merge(Amount::Slots(3)),
            Some(Amount::Slots(5))
        );
        assert_eq!(Amount::Slots(u32::MAX).merge(Amount::Slots(1)), None);
        assert_eq!(
            Amount::Shared.merge(Amount::Exclusive),
            Some(Amount::Exclusive)
        );
    }

    #[test]
    fn timed_out_is_the_last_attempt() {
        assert!(Attempt::Number(u32::MAX) < Attempt::TimedOut);
        assert_eq!(Attempt::TimedOut.next(), None);
    }
}
