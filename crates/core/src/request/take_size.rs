//! Sizes a take that accepts fewer slots than it requests (`minSlots`, docs/internals/design.md
//! 5.6).
//!
//! A client adds its debt to a take without knowing the limit's size or holders. The take gets as
//! many slots as can ever be free beside those holders, so the debt neither stalls it nor has it
//! denied. Tested in `limit/rate/tests/take_size.rs`.

use super::plan::PlanEntry;
use super::{Phase, Request};
use crate::data::{Amount, LimitKey, SlotCount};
use crate::queue::{Context, Shape};

impl Request {
    /// Sets the amounts of a newly resolved shape.
    pub(super) fn size_take(&self, shape: &mut Shape, context: &Context) {
        for (key, amount) in &mut shape.demand {
            *amount = self.take_size(key, context).unwrap_or(*amount);
        }
    }

    /// Returns `true` if the request is waiting for amounts that it would no longer be given.
    pub(crate) fn has_outdated_size(&self, context: &Context) -> bool {
        if self.min_slots().is_empty() || self.phase != Phase::Waiting {
            return false;
        }
        self.queue_state
            .shape()
            .and_then(|id| context.queues.shape(id))
            .into_iter()
            .flat_map(|shape| &shape.demand)
            .any(|(key, amount)| {
                self.take_size(key, context)
                    .is_some_and(|size| size != *amount)
            })
    }

    fn min_slots(&self) -> &[u32] {
        self.view
            .claim
            .as_ref()
            .map_or(&[], |claim| &claim.min_slots)
    }

    /// Returns the amount to take from a limit, or `None` if the claim fixes it.
    fn take_size(&self, key: &LimitKey, context: &Context) -> Option<Amount> {
        let (least, most) = self.take_range(key)?;
        let limit = context
            .limits
            .requestable(key)
            .filter(|limit| !limit.is_disabled());
        let Some(limit) = limit else {
            return Some(Amount::Rate(most));
        };

        // A grant in progress retains its amount, also under a new leader.
        let planned = match self.plan().and_then(|plan| plan.entries.get(key)) {
            Some(PlanEntry::Lease { planned, .. }) => Some(planned.amount),
            Some(_) | None => None,
        };
        let lease = limit
            .lease(self.uid())
            .filter(|lease| Some(lease.attempt) == self.view.attempt);
        let fixed = planned.or(lease.map(|lease| lease.amount));
        let slots: SlotCount = fixed.map_or_else(|| limit.largest_take(), Amount::slots);
        let slots = u32::try_from(slots).unwrap_or(u32::MAX);
        Some(Amount::Rate(slots.max(least).min(most)))
    }

    /// Returns the fewest and the most slots that the claim's entries for a limit add up to.
    fn take_range(&self, key: &LimitKey) -> Option<(u32, u32)> {
        let ranges = self
            .parsed()?
            .mentions
            .iter()
            .zip(self.min_slots())
            .filter_map(|(mention, least)| match mention.amount {
                Amount::Rate(most) if mention.limit == *key => Some((*least, most)),
                Amount::Rate(_) | Amount::Slots(_) | Amount::Shared | Amount::Exclusive => None,
            });
        ranges.reduce(|sum, next| (sum.0.saturating_add(next.0), sum.1.saturating_add(next.1)))
    }
}
