//! Requests, as users write them.

use std::collections::BTreeMap;
use std::fmt;

/// The key of a limit, such as `gpu` or `gpu:worker-1`, or of a lock, such as `lock/deploy`.
pub type Key = String;

/// The label of the [`Namespace::Guest`], as its key and value.
pub const GUEST_LABEL: [&str; 2] = ["tenant", "guest"];

/// The slots of a lock. An exclusive holder takes them all, and a shared holder takes one.
pub(crate) const LOCK_SLOTS: u64 = 1_000;

/// A pod, Job or claim that requests slots and locks.
#[derive(Clone, Debug)]
pub struct Request {
    /// The name, which is unique in a history.
    pub name: String,
    /// The kind of object.
    pub kind: Kind,
    /// The namespace of the object.
    pub namespace: Namespace,
    /// The labels. A claim has none.
    pub labels: BTreeMap<String, String>,
    /// The requested slots, locks and rates.
    pub entries: Vec<Entry>,
    /// The policy for a limit that does not exist.
    pub if_missing: IfMissing,
}

impl fmt::Display for Request {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{}: {:?} in {:?}",
            self.name, self.kind, self.namespace
        )?;
        for entry in &self.entries {
            write!(formatter, ", {} {:?}", entry.key, entry.amount)?;
        }
        write!(formatter, ", {:?}, {:?}", self.if_missing, self.labels)
    }
}

/// The kind of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// An annotated pod.
    Pod,
    /// A whole Job.
    Job,
    /// A claim that its client renews.
    Claim,
    /// A hold.
    Hold {
        /// The end time, in seconds since the start of the history.
        until: u64,
    },
}

/// The namespace of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Namespace {
    /// The namespace of all limits and locks.
    Home,
    /// Another namespace.
    Guest,
}

impl Namespace {
    /// Returns the name by which a spec refers to the namespace.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Home => "ns",
            Self::Guest => "guest",
        }
    }
}

/// The policy for a limit that does not exist.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IfMissing {
    /// Wait for the limit.
    Wait,
    /// Run without the limit.
    Ignore,
    /// Deny the claim.
    Deny,
}

/// One entry of a request.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The key as written.
    pub key: Key,
    /// The requested amount.
    pub amount: Amount,
}

/// The amount of an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Amount {
    /// Slots that are held.
    Slots(u32),
    /// Slots that are consumed from a rate limit.
    Rate(u32),
    /// A shared lock.
    Shared,
    /// An exclusive lock.
    Exclusive,
}

impl Amount {
    pub(crate) fn slots(self) -> u64 {
        match self {
            Self::Slots(slots) | Self::Rate(slots) => slots.into(),
            Self::Shared => 1,
            Self::Exclusive => LOCK_SLOTS,
        }
    }
}
