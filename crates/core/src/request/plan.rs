//! The plan of a grant in progress, and the checks that it is still valid.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Phase, Request};
use crate::data::{Amount, Attempt, LeaseTerms, LimitKey, Name, RequestText, Token, Uid};
use crate::queue::{Context, Shape};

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
        amount: Amount,
        durable: Option<(Uid, Token)>,
    },
    /// The limit is `Disabled`. `confirmed` is set once a live read has confirmed that, along with
    /// an open status.
    Open { amount: Amount, confirmed: bool },
    /// The limit does not exist. `confirmed` is set once a live read has confirmed that.
    Absent { confirmed: bool },
}

impl Plan {
    pub(super) fn is_durable(&self) -> bool {
        self.entries.values().all(|entry| match entry {
            PlanEntry::Lease { durable, .. } => durable.is_some(),
            PlanEntry::Open { confirmed, .. } | PlanEntry::Absent { confirmed } => *confirmed,
        })
    }

    /// Returns `true` if the plan matches the demand of `shape`.
    pub(super) fn matches(&self, shape: &Shape) -> bool {
        let planned = |(key, amount): (&LimitKey, &Amount)| match self.entries.get(key) {
            Some(PlanEntry::Lease {
                amount: planned_amount,
                ..
            }) => planned_amount == amount,
            Some(PlanEntry::Open { .. } | PlanEntry::Absent { .. }) => true,
            None => false,
        };
        shape.demand.len() == self.entries.len() && shape.demand.iter().all(planned)
    }

    /// Returns `true` if every entry of the plan is durable or can still become durable.
    pub(super) fn is_backed(&self, uid: &Uid, context: &Context) -> bool {
        self.entries.iter().all(|(key, entry)| {
            let Some(limit) = context.limits.get(key) else {
                return matches!(entry, PlanEntry::Absent { .. });
            };
            match entry {
                PlanEntry::Lease {
                    durable: Some((limit_uid, token)),
                    ..
                } => {
                    let lease = limit.lease(uid);
                    limit
                        .object()
                        .is_some_and(|object| object.uid == *limit_uid)
                        && lease.is_some_and(|lease| {
                            lease.token == *token
                                && lease.attempt == self.attempt
                                && limit.has_exclusive_names(lease)
                        })
                }
                PlanEntry::Lease { durable: None, .. } => {
                    limit.lease(uid).is_some()
                        || limit.may_write(uid)
                        || limit.has_queued(uid) && limit.still_grants()
                }
                PlanEntry::Open { .. } => limit.lets_through(),
                PlanEntry::Absent { .. } => !limit.exists(),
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
