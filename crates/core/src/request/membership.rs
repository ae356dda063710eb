//! Family membership of a holder: recorded with its grant, and followed when the family changes
//! (docs/internals/design.md, section 6).
//!
//! A holder counts where it was granted. If the limit or family that it requested has since changed
//! its form or its worker label, the holder also counts in the one limit that now serves it:
//!
//! | granted through | later change | also counts in |
//! |---|---|---|
//! | plain `gpu` | `gpu` becomes a family | the worker that its label selects |
//! | `gpu:a`, by label | `podLabel` changes | the worker that the new label selects |
//! | `gpu:a`, by label or key | `gpu` becomes plain | `gpu` |
//!
//! The record stores a hash of the label, because full label names would not fit. It is optional,
//! because a rollback can drop it; membership is then inferred from the request's keys and current
//! labels. After such a change, each relabelling adds a lease, because a lease is removed only on
//! evidence of termination.
//!
//! Tested against the model of the manual in `tests/histories/reference_model`.

use super::Request;
use super::resolve::worker_of;
use crate::data::{GrantedLease, LimitKey, LimitKind, Mention, Name, SlotCount, Via, sum};
use crate::limit::{Limit, Standing};
use crate::queue::Context;

/// How a holder reached the limit of one of its leases.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Membership {
    /// The grant record states it, or it follows from the request.
    Known(Via),
    /// A label selected the worker, but the release that granted the lease did not record which.
    UnknownLabel,
}

impl Membership {
    /// Returns `true` if the holder certainly retains its worker in a family with this `podLabel`.
    fn retains_worker(self, label: &Name) -> bool {
        match self {
            Self::Known(Via::Key) => true,
            Self::Known(via @ Via::Label(_)) => via == Via::label(label),
            Self::Known(Via::Plain) | Self::UnknownLabel => false,
        }
    }
}

/// The limit that would serve a granted lease now.
pub(super) struct ServingLimit {
    pub(super) key: LimitKey,
    /// Whether a user's limit has the name of that worker, so that nothing serves the lease.
    pub(super) is_name_taken: bool,
}

impl Request {
    /// Returns how this request reaches a limit, for its grant record. Returns `None` if the key
    /// cannot be a worker's.
    pub(super) fn via(&self, key: &LimitKey, context: &Context) -> Option<Via> {
        if key.kind == LimitKind::Lock {
            return None;
        }
        let (parent, worker) = key.parent()?;
        let family = context.limits.family(&parent);

        // Without an owner or a family, a limit is current, and acts as a plain one.
        let is_worker = |limit: &Limit| {
            limit.is_worker_limit() && (family.is_some() || limit.standing() != Standing::Current)
        };
        if !context.limits.get(key).is_some_and(is_worker) {
            return Some(Via::Plain);
        }

        if let Some(family) = family
            && self.requests_slots_of(&parent)
            && self.view.worker(family.label.as_str()) == Some(worker.as_str())
        {
            return Some(Via::label(&family.label));
        }
        Some(Via::Key)
    }

    /// Returns the membership of a lease.
    fn membership(&self, lease: &GrantedLease, context: &Context) -> Membership {
        match lease.via {
            Some(via) => Membership::Known(via),
            None => self.infer_membership(&lease.limit, context),
        }
    }

    /// Infers the membership of a lease whose grant record has none: its key cannot be a worker's, or
    /// an earlier release granted it.
    fn infer_membership(&self, key: &LimitKey, context: &Context) -> Membership {
        let Some((family, _)) = key.parent() else {
            return Membership::Known(Via::Plain);
        };
        if key.kind == LimitKind::Lock {
            return Membership::Known(Via::Plain);
        }

        // If the request names the family, and no other lease accounts for that, a label led here.
        let serves_family = |other: &LimitKey| {
            *other == family
                || (other.worker_in(&family).is_some() && !self.requests_slots_of(other))
        };
        let mut others = self.held_leases().filter(|other| other.limit != *key);
        if self.requests_slots_of(&family) && !others.any(|other| serves_family(&other.limit)) {
            Membership::UnknownLabel
        } else if context.limits.is_worker_of(key, &family) {
            Membership::Known(Via::Key)
        } else {
            Membership::Known(Via::Plain)
        }
    }

    /// Returns `true` if the request names this key, other than for a rate.
    fn requests_slots_of(&self, key: &LimitKey) -> bool {
        let is_held = |mention: &Mention| mention.limit == *key && !mention.amount.is_rate();
        self.parsed()
            .is_some_and(|wants| wants.mentions.iter().any(is_held))
    }

    /// Iterates over the leases in the grant record, except for slots consumed for a rate.
    pub(super) fn held_leases(&self) -> impl Iterator<Item = &GrantedLease> + Clone {
        self.view
            .granted
            .iter()
            .flat_map(|granted| granted.leases.iter())
            .filter(|lease| !lease.amount.is_rate())
    }

    /// Returns the limit that would serve a lease now, if it differs from the one that granted it.
    pub(super) fn serving_limit(
        &self,
        lease: &GrantedLease,
        context: &Context,
    ) -> Option<ServingLimit> {
        let membership = self.membership(lease, context);
        let requested = match membership {
            Membership::Known(Via::Plain) => lease.limit.clone(),
            Membership::Known(Via::Key | Via::Label(_)) | Membership::UnknownLabel => {
                lease.limit.parent()?.0
            }
        };

        let limits = &context.limits;
        let serving = match &limits.get(&requested)?.spec()?.family {
            // A plain limit serves the lease itself, even if it was a family.
            None => ServingLimit {
                key: requested,
                is_name_taken: false,
            },
            Some(family) if membership.retains_worker(&family.label) => return None,
            // The limit has become a family, or its label may have changed. A holder without a valid
            // value for that label counts only where it was granted.
            Some(family) => {
                let worker = worker_of(&requested, &family.label, &self.view).ok()?;
                let key = requested.child(&worker);
                ServingLimit {
                    is_name_taken: limits.is_name_taken(&key, &requested),
                    key,
                }
            }
        };
        (serving.key != lease.limit).then_some(serving)
    }

    /// Returns the slots by which this holder's leases in a family exceed its grant, because it has
    /// moved between workers.
    ///
    /// For example, a pod was granted 2 slots of `gpu:a`. The family's `podLabel` then changes, and
    /// selects `gpu:b` for that pod. Both limits count 2 slots, 4 in total. The pod uses 2, so the
    /// result is 2.
    pub(crate) fn slots_counted_twice(&self, family: &LimitKey, context: &Context) -> SlotCount {
        let is_member = |key: &LimitKey| {
            key == family
                || (key.worker_in(family).is_some() && context.limits.may_be_worker_of(key, family))
        };
        let counted: Vec<SlotCount> = self
            .leases(context)
            .filter(|(key, ..)| is_member(key))
            .map(|(.., lease)| lease.amount.held())
            .collect();

        let was_member = |lease: &&GrantedLease| {
            is_member(&lease.limit)
                || (lease.limit.worker_in(family).is_some() && lease.via != Some(Via::Plain))
        };
        let granted = self.held_leases().filter(was_member);
        let granted = sum(granted.map(|lease| lease.amount.held()));
        // A holder without a grant record is assumed to use one worker.
        let used = counted.iter().copied().fold(granted, SlotCount::max);
        sum(counted.into_iter()).saturating_sub(used)
    }

    /// Returns `true` if a granted lease counts in this limit.
    pub(super) fn counts_in(
        &self,
        lease: &GrantedLease,
        key: &LimitKey,
        context: &Context,
    ) -> bool {
        lease.limit == *key
            || self
                .serving_limit(lease, context)
                .is_some_and(|serving| serving.key == *key && !serving.is_name_taken)
    }
}
