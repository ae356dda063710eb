//! The result types of the ledger's queries.

use crate::data::{
    Amount, ExternalUsage, HolderKind, LimitKey, Micros, Mode, Name, RequestView, SlotCount, Uid,
};
use crate::messages::Cause;

/// The state of a request, for tests and diagnostics.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RequestState {
    /// The request is waiting, with the cause if known.
    Waiting(Option<Cause>),
    /// The request's leases are being written, or its gate is being opened.
    Granting,
    /// The request's attempt is being raised.
    Aborting,
    /// The request's gate is open.
    Held,
}

/// A summary of a limit or lock, for metrics.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LimitSummary {
    /// The limit or lock.
    pub key: LimitKey,
    /// The capacity in slots. For a family, the capacity of each worker.
    pub capacity: SlotCount,
    /// Whether this is a family, which has one limit per worker instead of its own slots.
    pub per_worker: bool,
    /// The number of durably held slots, or of holders for a lock. With a decay, this includes used
    /// slots that await refill.
    pub in_use: i64,
    /// The reported usage outside Sluice, if any.
    pub external_usage: Option<ExternalUsage>,
    /// The part of `in_use` that clients have pooled for their next acquisition or hold as a rate
    /// allotment.
    pub kept: SlotCount,
    /// The grant time of the oldest holder.
    pub oldest_grant: Option<Micros>,
    /// The number of requests blocked by this limit.
    pub waiting: usize,
    /// Whether the running holders have been counted, so that the limit may grant.
    pub fenced: bool,
    /// Whether the limit has stopped granting until its problem is fixed or an administrator lifts the
    /// quarantine.
    pub quarantined: bool,
}

/// The mode of a limit, lock, family or paused worker, for metrics.
///
/// It is not part of [`LimitSummary`], because a paused worker need not have a limit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ModeSummary {
    /// The limit, lock, family or worker.
    pub key: LimitKey,
    /// The mode in its spec.
    pub mode: Mode,
    /// When the mode was set, as [`LimitObject::mode_since`](crate::LimitObject::mode_since)
    /// returns it.
    pub since: Option<Micros>,
}

/// A request that is waiting for a limit or lock.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Waiter {
    /// The kind of the requesting object.
    pub kind: HolderKind,
    /// The uid of the object.
    pub uid: Uid,
    /// The namespace of the object.
    pub namespace: Name,
    /// The name of the object.
    pub name: Name,
    /// The priority. Higher values are granted first.
    pub priority: i32,
    /// The arrival time.
    pub arrival: Micros,
    /// The limit or lock that the request is waiting for: the queried one, or one of its worker
    /// limits.
    pub limit: LimitKey,
    /// The requested amount.
    pub amount: Option<Amount>,
    /// The 1-based position in that limit's queue, or `None` if the request is not queued.
    pub position: Option<usize>,
    /// The state of the request.
    pub state: RequestState,
}

/// A summary of the requests blocked by a limit or lock. Requests that merely name it are excluded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Wait {
    /// The number of requests.
    pub requests: usize,
    /// The arrival time of the oldest request.
    pub since: Micros,
    /// The total slots requested. This is 0 for a lock, and excludes requests blocked by anything
    /// other than capacity, since more slots would not help them.
    pub slots: SlotCount,
}

/// Requests in one namespace that cannot start, for the same reason, until a user or administrator
/// acts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BlockedRequests {
    /// The namespace of the requests.
    pub namespace: Name,
    /// The CamelCase reason.
    pub reason: &'static str,
    /// The limit or lock that the reason refers to, if any.
    pub limit: Option<LimitKey>,
    /// The number of requests.
    pub requests: usize,
    /// The arrival time of the oldest request.
    pub since: Micros,
    /// The uid of the oldest request.
    pub first: Uid,
}

impl BlockedRequests {
    /// Creates a group from its first request, with a count of 0. Call [`Self::add`] for every
    /// request, including the first.
    pub fn of(first: &RequestView, reason: &'static str, limit: Option<LimitKey>) -> Self {
        Self {
            namespace: first.namespace.clone(),
            reason,
            limit,
            requests: 0,
            since: first.arrival,
            first: first.uid.clone(),
        }
    }

    /// Adds a request to the group.
    pub fn add(&mut self, request: &RequestView) {
        self.requests = self.requests.saturating_add(1);
        if request.arrival < self.since {
            self.since = request.arrival;
            self.first = request.uid.clone();
        }
    }
}

/// The holders of one limit or lock that are stuck for the same cause.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StuckHolders {
    /// The number of holders.
    pub holders: usize,
    /// When this leader first observed one of them stuck.
    pub since: Micros,
}
