//! The plan of a grant in progress, and the checks that it is still valid.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::linger::Linger;
use super::{Phase, Request};
use crate::data::{
    Amount, Attempt, Lease, LeaseTerms, LimitKey, LimitKind, Name, RequestText, Span, Token, Uid,
};
use crate::limit::Limit;
use crate::queue::{Context, Shape};

/// A lease in an acknowledged status.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct DurableLease {
    pub(super) limit_uid: Uid,
    pub(super) token: Token,
}

/// The leases that a grant needs, computed from one snapshot of the request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Plan {
    pub(super) attempt: Attempt,
    pub(super) text: Arc<RequestText>,
    pub(super) labels: Vec<(Name, Option<Name>)>,
    pub(super) entries: BTreeMap<LimitKey, PlanEntry>,
    /// The lease terms, if the request is a claim.
    pub(super) terms: Option<LeaseTerms>,
}

/// The part of a plan that concerns one limit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum PlanEntry {
    /// A lease is needed. `durable` holds the limit's UID and the token once the lease is durable.
    Lease {
        planned: PlannedLease,
        durable: Option<DurableLease>,
    },
    /// The limit is `Disabled`, so the request passes through it without a lease. `confirmed` is set
    /// once a live read has confirmed the mode, and that the status records the pass-through.
    PassThrough { amount: Amount, confirmed: bool },
    /// The limit is missing, and no family would create it. `unread` has the objects of which a live
    /// read has yet to confirm that.
    Absent { unread: BTreeSet<LimitKey> },
    /// The request is a back-off, which needs nothing from the limit.
    BackOff,
}

/// The fields of a lease that a grant depends on.
///
/// Another controller may write a lease for the same request from an older version of the request
/// or the limit. The grant can use that lease only if these fields are equal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct PlannedLease {
    pub(super) amount: Amount,
    pub(super) attempt: Attempt,
    pub(super) linger: Option<Span>,
}

impl PlannedLease {
    pub(super) fn new(
        amount: Amount,
        attempt: Attempt,
        terms: Option<LeaseTerms>,
        limit: &Limit,
    ) -> Self {
        Self {
            amount,
            attempt,
            linger: Linger::for_grant(terms, amount, limit).encode(),
        }
    }

    /// Returns the request's lease on `limit`, if it is the planned one.
    pub(super) fn find<'a>(self, uid: &Uid, limit: &'a Limit) -> Option<&'a Lease> {
        limit.lease(uid).filter(|lease| {
            (lease.amount, lease.attempt, lease.linger) == (self.amount, self.attempt, self.linger)
        })
    }

    /// Like [`find`](Self::find), but returns what identifies the lease in a grant.
    pub(super) fn find_durable(self, uid: &Uid, limit: &Limit) -> Option<DurableLease> {
        let token = self.find(uid, limit)?.token;
        Some(DurableLease {
            limit_uid: limit.object()?.uid.clone(),
            token,
        })
    }
}

impl PlanEntry {
    /// Plans to run without a limit. The watch may not have delivered a new family yet, so the
    /// limit that would be its family is read too.
    pub(super) fn absent(key: &LimitKey) -> Self {
        let mut unread = BTreeSet::from([key.clone()]);
        if key.kind == LimitKind::Limit {
            unread.extend(key.parent().map(|(family, _)| family));
        }
        Self::Absent { unread }
    }

    /// Returns the objects that must still be read to confirm an absence.
    pub(super) fn unread(&self) -> impl Iterator<Item = &LimitKey> {
        let unread = match self {
            Self::Absent { unread } => Some(unread),
            Self::Lease { .. } | Self::PassThrough { .. } | Self::BackOff => None,
        };
        unread.into_iter().flatten()
    }
}

impl Plan {
    pub(super) fn is_durable(&self) -> bool {
        self.entries.values().all(|entry| match entry {
            PlanEntry::Lease { durable, .. } => durable.is_some(),
            PlanEntry::PassThrough { confirmed, .. } => *confirmed,
            PlanEntry::Absent { unread } => unread.is_empty(),
            PlanEntry::BackOff => true,
        })
    }

    /// Returns `true` if the plan matches the demand of `shape`.
    pub(super) fn matches(&self, shape: &Shape) -> bool {
        let planned = |(key, amount): (&LimitKey, &Amount)| match self.entries.get(key) {
            Some(PlanEntry::Lease { planned, .. }) => planned.amount == *amount,
            Some(PlanEntry::PassThrough { .. } | PlanEntry::Absent { .. } | PlanEntry::BackOff) => {
                true
            }
            None => false,
        };
        shape.demand.len() == self.entries.len() && shape.demand.iter().all(planned)
    }

    /// Returns `true` if every entry of the plan is durable or can still become durable.
    pub(super) fn can_complete(&self, uid: &Uid, context: &Context) -> bool {
        self.entries.iter().all(|(key, entry)| {
            let Some(limit) = context.limits.get(key) else {
                return matches!(entry, PlanEntry::Absent { .. } | PlanEntry::BackOff);
            };
            match entry {
                PlanEntry::Lease {
                    planned,
                    durable: Some(DurableLease { limit_uid, token }),
                } => {
                    let lease = planned.find(uid, limit);
                    limit
                        .object()
                        .is_some_and(|object| object.uid == *limit_uid)
                        && lease.is_some_and(|lease| {
                            lease.token == *token && limit.has_exclusive_names(lease)
                        })
                }
                PlanEntry::Lease {
                    planned,
                    durable: None,
                } => {
                    planned.find(uid, limit).is_some()
                        || limit.has_lease_in_flight(uid)
                        || (limit.has_queued(uid) && limit.still_grants())
                }
                // A limit that was replaced since the confirmation has not recorded the pass-through.
                PlanEntry::PassThrough { confirmed, .. } => {
                    limit.allows_pass_through() && (!confirmed || limit.records_pass_through())
                }
                PlanEntry::Absent { .. } => {
                    context.limits.requestable(key).is_none()
                        && context.limits.parent_family(key).is_none()
                }
                PlanEntry::BackOff => true,
            }
        })
    }
}

impl Request {
    /// Returns the plan of the grant in progress, if any.
    pub(super) fn plan(&self) -> Option<&Plan> {
        match &self.phase {
            Phase::Acquiring(plan) | Phase::OpeningGate(plan, _) => Some(plan),
            Phase::Waiting | Phase::Aborting(_) | Phase::Held => None,
        }
    }

    pub(super) fn plan_mut(&mut self) -> Option<&mut Plan> {
        match &mut self.phase {
            Phase::Acquiring(plan) | Phase::OpeningGate(plan, _) => Some(plan),
            Phase::Waiting | Phase::Aborting(_) | Phase::Held => None,
        }
    }
}
