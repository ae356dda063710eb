//! Start-time fair queueing among the namespaces of a rate limit with `sharing: Fair`.
//!
//! A take holds nothing, so namespaces are ordered by their *lead*: the slots that they were granted
//! beyond the start of the latest grant. An idle namespace therefore saves no credit.
//!
//! Takes from allotments never reach the ledger. Allotments are instead balanced towards an *even
//! share*, the limit's slots divided among the namespaces that use it (`ledger/recall.rs`).
//!
//! Nothing here is persisted. Tested in `limit/rate/tests/fair_sharing.rs` and `tests/sdk-sim`.

use std::collections::{BTreeMap, BTreeSet};

use super::{Context, Shape, ShapeId};
use crate::data::bounds::RATE_NAMESPACES_MAX;
use crate::data::{LimitKey, Name, SlotCount};
use crate::limit::Limit;

/// The shares of all fair rate limits.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct RateShares(BTreeMap<LimitKey, Shares>);

#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Shares {
    /// The lead of each namespace that has one.
    leads: BTreeMap<Name, SlotCount>,
    /// The lead that the latest grant's namespace had before it. It is subtracted from all leads
    /// only between passes, because a pass assumes that no request moves forward.
    latest_start: SlotCount,
    /// The even share at the start of the last pass.
    even: SlotCount,
}

impl RateShares {
    /// Removes a deleted limit.
    pub(crate) fn remove(&mut self, key: &LimitKey) {
        self.0.remove(key);
    }
}

impl Context {
    /// Updates the shares of the fair rate limits among `shapes`, before a pass over their queues.
    pub(crate) fn update_rate_shares(&mut self, shapes: &BTreeSet<ShapeId>) {
        let limits: BTreeMap<&LimitKey, &Limit> = shapes
            .iter()
            .filter_map(|id| self.queues.shape(*id))
            .flat_map(|shape| shape.demand.keys())
            .filter_map(|key| Some((key, self.limits.get(key)?)))
            .filter(|(_, limit)| limit.shares_rate())
            .collect();
        for (key, limit) in limits {
            let waiting = self
                .queues
                .of_limit(key)
                .map(|(_, shape_queue)| &shape_queue.shape.namespace);
            let users: BTreeSet<&Name> = waiting.chain(self.pooled.namespaces(key)).collect();
            let users = SlotCount::try_from(users.len()).unwrap_or(SlotCount::MAX);
            let shares = self.rate_shares.0.entry(key.clone()).or_default();
            shares.even = limit.capacity().div_ceil(users.max(1));
            let start = std::mem::take(&mut shares.latest_start);
            if shares.leads.len() > RATE_NAMESPACES_MAX {
                shares.leads.clear();
            } else if start > 0 {
                shares.leads.retain(|_, lead| {
                    *lead = lead.saturating_sub(start);
                    *lead > 0
                });
            }
        }
    }

    /// Adds a grant to the lead of its namespace in each fair rate limit.
    pub(crate) fn charge_rate_shares(&mut self, id: ShapeId) {
        let Some(shape) = self.queues.shape(id) else {
            return;
        };
        for (key, amount) in &shape.demand {
            if !self.limits.get(key).is_some_and(Limit::shares_rate) {
                self.rate_shares.remove(key);
            } else if let Some(shares) = self.rate_shares.0.get_mut(key) {
                let lead = shares.leads.entry(shape.namespace.clone()).or_default();
                shares.latest_start = *lead;
                *lead = lead.saturating_add(amount.slots());
            }
        }
    }

    /// Returns the even share of a fair rate limit, or `None` for any other limit.
    pub(crate) fn even_share(&self, key: &LimitKey) -> Option<SlotCount> {
        let even = self.rate_shares.0.get(key)?.even;
        self.limits.get(key)?.shares_rate().then_some(even)
    }

    /// Returns the usage by which a fair rate limit orders a shape: its namespace's lead. A further
    /// allotment beyond the even share sorts after every lead.
    pub(super) fn rate_usage(&self, key: &LimitKey, limit: &Limit, shape: &Shape) -> SlotCount {
        let Some(shares) = self.rate_shares.0.get(key) else {
            return 0;
        };
        let Some(amount) = shape.demand.get(key) else {
            return 0;
        };
        let allotted = self.pooled.allotted(key, &shape.namespace);
        let exceeds_even = allotted > 0 && allotted.saturating_add(amount.slots()) > shares.even;
        if shape.is_allotment && exceeds_even {
            limit.capacity().saturating_add(allotted)
        } else {
            shares.leads.get(&shape.namespace).copied().unwrap_or(0)
        }
    }
}
