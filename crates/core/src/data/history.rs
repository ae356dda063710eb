//! The entries of the history log. No decision depends on them.

use super::ids::{HolderKind, Name, SlotCount, Uid};
use super::limit_key::LimitKey;
use super::limit_object::Lease;
use super::time::{Micros, Span};

/// One entry of the history. Times are on the API server's clock.
///
/// The shell adds `Started`, `Alive` and `Stopped`, which tell a reader the period that a log
/// covers. It also replaces an excess of `Ungranted` entries with `Omitted`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HistoryEntry {
    /// A leadership term started.
    Started(Micros),
    /// The leader is still running.
    Alive(Micros),
    /// The leader shut down.
    Stopped(Micros),
    /// A limit was deleted while it had holders. Their releases are not recorded unless it is
    /// re-created.
    Deleted(Micros, LimitKey),
    /// A lease was granted, adopted or released, or is still held.
    Lease(Box<Transition>),
    /// A request ended without a grant.
    Ungranted(Box<Ungranted>),
    /// Requests ended without a grant, and have no entries.
    Omitted(Micros, OmittedGroup, OmittedTotal),
}

/// A request that waited, and ended without a grant.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ungranted {
    /// When the request ended.
    pub at: Micros,
    /// The limit or lock that blocked it last.
    pub limit: LimitKey,
    /// The kind of the object.
    pub kind: HolderKind,
    /// The namespace of the object.
    pub namespace: Name,
    /// The name of the object.
    pub name: Name,
    /// The UID of the object.
    pub uid: Uid,
    /// The user that owns the claim, if known.
    pub user: Option<Name>,
    /// The claim's description of its holder, if known. Untrusted text that is not escaped.
    pub description: Option<Name>,
    /// The time from the request's creation to its end.
    pub waited: Span,
    /// Why the request ended.
    pub cause: UngrantedCause,
}

/// Why a request ended without a grant.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum UngrantedCause {
    /// It waited for its whole timeout.
    Timeout,
    /// It was deleted, withdrawn or denied.
    Cancelled,
    /// A newer request with the same `only-latest` name replaced it.
    Superseded,
}

/// What the requests of an [`HistoryEntry::Omitted`] have in common.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct OmittedGroup {
    /// The limit or lock that blocked them.
    pub limit: LimitKey,
    /// Their namespace.
    pub namespace: Name,
    /// Why they ended.
    pub cause: UngrantedCause,
}

/// The totals of an [`OmittedGroup`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct OmittedTotal {
    /// The number of requests.
    pub count: u64,
    /// The longest of their waits.
    pub longest_wait: Span,
}

/// A change in the holders of a limit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Transition {
    /// The change.
    pub kind: TransitionKind,
    /// The time of the decision.
    pub at: Micros,
    /// The limit or lock.
    pub limit: LimitKey,
    /// The holder's lease, as recorded in the limit's status.
    pub lease: Lease,
    /// The user that owns the claim, if known.
    pub user: Option<Name>,
    /// The claim's description of its holder, if known. Untrusted text that is not escaped.
    pub description: Option<Name>,
    /// The time from the holder's creation to its grant. `None` after an adoption, or if only the
    /// lease is known.
    pub waited: Option<Span>,
    /// The limit's slots, or 1 for a lock.
    pub capacity: SlotCount,
    /// The slots that have no holder, but cannot be granted because their names are paused.
    pub paused: SlotCount,
    /// The slots held after this transition, or the number of holders for a lock.
    pub in_use: SlotCount,
}

impl Transition {
    /// Returns the holder's slots, or 1 for a lock.
    pub fn slots(&self) -> SlotCount {
        self.lease.amount.slots_held()
    }
}

/// The kind of a [`Transition`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TransitionKind {
    /// The holder's gate opened.
    Granted,
    /// A lease for a holder that was already running became durable.
    Adopted,
    /// The lease is being removed.
    Released(ReleaseCause),
    /// The lease is unchanged. It is repeated for a new leader, after a resize, and periodically.
    Held,
}

/// The justification for a release.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReleaseCause {
    /// The holder terminated or released its slots.
    Confirmed,
    /// The holder vanished or its lease expired, and the settling time has elapsed.
    Presumed,
    /// An administrator released the slots.
    Forced,
    /// The pod became Ready under a startup limit.
    Ready,
    /// The pod was not Ready within the timeout of a startup limit.
    Timeout,
}
