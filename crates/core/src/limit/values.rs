//! Argument and result types for the methods of a limit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Verdict;
use crate::data::{
    Attempt, ChildWrite, Epoch, FamilyRef, Lease, LimitObject, LimitSpec, Micros, Mode, Name, Now,
    ReusePurpose, SlotCount, StatusWrite, Tick, Token, Uid,
};
use crate::messages::NameConflict;

/// The desired state of a worker limit, derived from its family.
#[derive(Debug)]
pub(crate) struct DesiredWorker {
    pub(crate) family: FamilyRef,
    pub(crate) spec: LimitSpec,
}

/// The sums over the workers of a family.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct FamilyTotals {
    pub(crate) held: SlotCount,
    /// The slots that are held, or consumed and not yet refilled.
    pub(crate) taken: SlotCount,
    pub(crate) waiting: usize,
}

/// What a live read reveals about a status write that got no response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WriteEvidence {
    /// No write has an unknown outcome.
    NoneInDoubt,
    /// The status carries the batch of the write.
    Applied,
    /// The status carries another batch, or none.
    NotApplied,
}

/// A lease to be written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct NewLease {
    /// The lease. The write fills in the token and the grant time.
    pub(crate) lease: Lease,
    /// The token of a holder that is already running. Such a holder keeps its token and is counted
    /// even if it exceeds the capacity.
    pub(crate) running_token: Option<Token>,
    /// Whether the holder was found uncounted and may have terminated. Its slots are reserved, but
    /// the lease is not written until a live read confirms that it is running.
    pub(crate) is_unconfirmed: bool,
    /// Whether the grant was aborted while this lease was in flight. If that write fails, the lease
    /// is not retried.
    pub(crate) is_void: bool,
    /// Set if the lease may serve successive acquisitions.
    pub(crate) reuse: Option<ReusePurpose>,
}

impl NewLease {
    /// Creates a lease for a holder that is not running yet.
    pub(crate) fn of(lease: Lease) -> Self {
        Self {
            lease,
            running_token: None,
            is_unconfirmed: false,
            is_void: false,
            reuse: None,
        }
    }

    /// Returns `true` if the lease counts a holder that is already running, instead of granting slots.
    pub(crate) fn is_adoption(&self) -> bool {
        self.running_token.is_some()
    }
}

/// The role of a status write in a recount.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WritePurpose {
    /// An ordinary write.
    Plain,
    /// Records the token floor of a new incarnation.
    Floor,
    /// Records the running holders and completes the recount.
    CountRunning,
}

/// The progress of an incarnation's recount (`ledger/recount.rs`).
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum RecountPhase {
    /// The recount has not started.
    Needed,
    /// The token floor is durable, and a list of requests is needed.
    ListWanted,
    /// The list with this ticket is in flight.
    Listing(u64),
    /// The list is complete. The attempts to raise are known once all listed requests have been
    /// reconciled.
    Listed,
    /// These attempts must be raised.
    Raising(BTreeMap<Uid, Attempt>),
    /// The running holders must be written to the status.
    Adopting,
    /// The recount is complete, and the limit may grant.
    Done,
}

/// The final state of a deleted incarnation whose deletion was observed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Tombstone {
    /// Whether the limit was fenced and not open, so that only `holders` can have grants in flight.
    pub(crate) is_exhaustive: bool,
    pub(crate) holders: BTreeMap<Uid, Attempt>,
}

/// Inputs to a status write from outside the limit.
#[derive(Clone, Debug)]
pub(crate) struct WriteContext<'a> {
    pub(crate) now: Now,
    /// The highest server time observed so far.
    pub(crate) latest: Micros,
    pub(crate) process: &'a Name,
    pub(crate) epoch: Epoch,
    /// The sequence number of this process's next write.
    pub(crate) number: u64,
    pub(crate) purpose: WritePurpose,
    /// The number of requests waiting for the limit.
    pub(crate) waiting: usize,
    /// Admission policies that are not in force, if known.
    pub(crate) guards_missing: Option<&'a Arc<str>>,
    /// Features missing from the installed CRDs, if known.
    pub(crate) crds_lacking: Option<&'a Arc<str>>,
    /// For a family, the workers that have or should have a limit.
    pub(crate) workers: Option<Arc<BTreeSet<Name>>>,
    /// For a family, the counts to display in place of its own.
    pub(crate) totals: Option<FamilyTotals>,
}

/// The result of polling a limit for its next write.
#[derive(Clone, Debug, Default)]
pub(crate) struct NextWrite {
    pub(crate) write: Option<Box<StatusWrite>>,
    /// Requests whose queued leases cannot be written.
    pub(crate) dropped: Vec<Uid>,
    /// Times at which a write may become due.
    pub(crate) wakes: Vec<Tick>,
    /// Whether a cosmetic write is pending and must be scheduled with
    /// [`super::Limit::set_paced_write`].
    pub(crate) needs_pacing: bool,
}

/// The next step after the response to a status write.
#[derive(Clone, Debug)]
pub(crate) enum WriteFollowUp {
    /// Ignore the response, which is not for the in-flight write.
    Ignore,
    /// Observe this object: the write was applied.
    Applied(Box<LimitObject>),
    /// Resend the same bytes.
    Resend(Box<StatusWrite>),
    /// Do a live read: the write may have been applied.
    Read,
    /// Write again: the write was not applied, and its changes were requeued.
    Requeued,
    /// Like `Requeued`, but without this request's lease, which was rejected with this message.
    Rejected(Uid, String),
}

/// A status write that was applied.
#[derive(Clone, Debug)]
pub(crate) struct Applied {
    /// Holders to reconcile, such as those whose leases were added, changed or removed.
    pub(crate) holders: Vec<Uid>,
    /// The running holders that the write adopted, unless the watch has already delivered them.
    pub(crate) adopted: Vec<Uid>,
    pub(crate) purpose: WritePurpose,
    /// Whether the status records a pass-through, so that requests may start without a lease.
    pub(crate) records_pass_through: bool,
    /// Whether the status is up to date, so the limit needs no reconcile before the next event.
    pub(crate) is_up_to_date: bool,
    /// Names that a holder adopted by this write shares with another holder.
    pub(crate) conflicts: Vec<NameConflict>,
}

/// The effects of a new version of a limit on requests and other limits.
#[derive(Clone, Debug, Default)]
pub(crate) struct LimitDelta {
    /// Leases that were added.
    pub(crate) added: Vec<Lease>,
    /// The running holders that the write in flight has adopted.
    pub(crate) adopted: Vec<Uid>,
    /// Holders whose leases were removed.
    pub(crate) removed: Vec<Uid>,
    /// Holders whose leases shrank.
    pub(crate) shrunk: Vec<Uid>,
    /// Requests whose leases changed or will no longer be written.
    pub(crate) changed: Vec<Uid>,
    /// Workers that a family has started to list.
    pub(crate) registered: Vec<Name>,
    /// Workers that a family no longer lists.
    pub(crate) unregistered: Vec<Name>,
    /// Whether the object was created, replaced or deleted.
    pub(crate) is_replaced: bool,
    /// Whether requests that name this limit may now resolve to a different limit.
    pub(crate) affects_resolution: bool,
    /// Whether the limit became or ceased to be a family, or its pod label changed.
    pub(crate) has_new_pod_label: bool,
    /// Whether the limit entered or left quarantine.
    pub(crate) is_quarantine_toggled: bool,
    /// The mode that the status records, if the previous version recorded another or none.
    pub(crate) new_mode: Option<Mode>,
    /// Whether what the limit inherits, or passes on to its workers, may have changed.
    pub(crate) affects_inheritance: bool,
    /// Whether every request that names or holds the limit is affected.
    pub(crate) affects_all: bool,
}

/// The result of a live read of a limit.
#[derive(Debug)]
pub(crate) enum ReadResult {
    /// The object exists. Includes the requests that were waiting for this read.
    Present(Box<LimitObject>, Verdict, BTreeSet<Uid>),
    /// The object does not exist. Includes the requests that were waiting for this read.
    Absent(Verdict, BTreeSet<Uid>),
    /// The read failed, was outdated or revealed a restored backup. The requests need another one.
    Unconfirmed(Verdict),
}

/// The state of a limit as confirmed by a live read, for a request that takes no lease from it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ConfirmedState {
    /// The limit does not exist.
    Absent,
    /// The limit exists, and requests cannot pass through it.
    Present,
    /// The limit is `Disabled`, and its status records the pass-through.
    PassThrough,
}

/// The next action for a worker limit.
#[derive(Clone, Debug)]
pub(crate) enum WorkerAction {
    Nothing,
    Write(Box<ChildWrite>),
    /// Like `Write`, but the write reverts a user's edit.
    Revert(Box<ChildWrite>),
    /// Do a live read of the worker limit.
    Read,
    /// Do a live read of the family, whose cached version may be stale.
    ReadFamily,
    Wait(Tick),
}
