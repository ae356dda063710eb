//! The values that a request returns. The ledger applies actions in order (`ledger/actions.rs`).

use std::collections::BTreeSet;

use crate::data::{Amount, Effect, LimitKey, Name, RequestAction, Span, Tick};
use crate::limit::NewLease;
use crate::messages::EventMessage;
use crate::queue::{QueueState, ShapeId};

/// The actions that result from reconciling a request once.
pub(crate) type Actions = Vec<Action>;

/// A change for the ledger to apply on behalf of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Action {
    /// Queues a lease on this limit.
    QueueLease(LimitKey, NewLease),
    /// Removes the lease queued on this limit, which frees its capacity immediately.
    Cancel(LimitKey),
    /// Prevents a queued or in-flight lease on this limit from being written again, because its
    /// grant is over. Unlike `Cancel`, it spares an adoption, and a queued lease occupies its
    /// capacity until the next write drops it.
    Void(LimitKey),
    /// Removes the durable lease on this limit.
    Release(LimitKey, Release),
    /// Reduces the durable lease on this limit to the given amount.
    Shrink(LimitKey, Amount),
    /// Requires a new live read of this limit to confirm the state that the request relies on.
    ConfirmFresh(LimitKey),
    /// Like `ConfirmFresh`, but a live read already in flight for this request is sufficient.
    ConfirmOnce(LimitKey),
    /// Makes this limit's status record that pods are admitted without being counted.
    RecordPassThrough(LimitKey),
    /// Marks the cached version of this limit as possibly stale, so that it is read live.
    MarkStale(LimitKey),
    /// Records when the lease on this limit will be removed, so that the status can report the
    /// remaining time.
    SettleUntil(LimitKey, Tick),
    /// Replaces the linger time of the lease on this limit, and cancels an earlier `SettleUntil`.
    SetLinger(LimitKey, Option<Span>),
    /// Enqueues this limit, because the capacity available to other requests has changed.
    EnqueueLimit(LimitKey),

    /// Sets the request's queue state.
    SetQueueState(QueueState),
    /// Dequeues the request because its grant is starting, as the scheduling pass expects.
    StartGrant(ShapeId),
    /// Sets the limits that the request references. It is reconciled when one of them changes.
    References(BTreeSet<LimitKey>),

    /// Patches the request's object.
    Patch(RequestAction),
    /// Reads the request's object live.
    Read,
    /// Checks whether this node is out of service.
    ReadNode(Name),
    /// Passes an effect through to the shell.
    Effect(Effect),

    /// Reports that the attempt was raised.
    Aborted,
    /// Tells recounts to stop waiting for this request's attempt to be raised.
    UnblockRecount,
    /// Reports that the request was granted after waiting this long.
    Granted(Span),
    /// Records the leases of the grant record in the history.
    RecordGrant,
    Emit(EventMessage),
    /// Reports the timeout of a request that keeps waiting, once the rate limit of events allows it.
    ReportTimeout,

    /// Reconciles the request again at this time.
    WakeAt(Tick),
    /// Reconciles the request again immediately.
    Requeue,
    /// Drops the request, which needs no further work.
    Forget,
}

/// The parameters of a lease removal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Release {
    pub(crate) reason: ReleaseReason,
    /// Whether the slots were used. On a limit with decay, used slots only refill over time.
    pub(crate) used: bool,
}

/// The justification for removing a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReleaseReason {
    /// The attempt was raised before the holder was granted the lease.
    Void,
    /// The lease was for a rate, so nothing is held.
    Rate,
    /// The holder's termination is confirmed.
    Confirmed,
    /// The holder's termination is presumed, and the limit's settling time has elapsed.
    Presumed,
    /// An administrator released the lease.
    Forced,
    /// The pod is Ready, and the lease is on a startup limit.
    Ready,
    /// The pod was not Ready within this timeout of a startup limit.
    StartupTimeout(Span),
}

/// What a request is charged in the memory quotas.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Footprint {
    /// The charge to the namespace. It is independent of the memory layout, because users configure
    /// that quota as a number of requests.
    pub(crate) nominal_kb: usize,
    /// The memory that only this request needs.
    pub(crate) bytes: usize,
    /// A hash that is equal for requests that share a queue.
    pub(crate) queue: u64,
    /// The memory of that queue, which is charged once.
    pub(crate) queue_bytes: usize,
}
