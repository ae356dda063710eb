//! Classifies the holders that block a request, which decides whether it may keep slots idle.
//!
//! An *overtaker* is a holder that ranks after the request. If it was granted when the request had
//! waited for `w`, it counts until the request has waited for `2w`. A holder that was there first,
//! or that never ends, therefore cannot idle another limit indefinitely. The allowance grows with
//! the wait until it exceeds the duration of any job, so the request does not starve.
//!
//! A query visits one holder per namespace and priority, plus at most one per requested slot.
//! Tested in `ledger/tests/overtakers.rs` and `tests/histories/liveness`.
//!
//! A holder of equal priority from the same second never counts, because a new leader cannot order
//! the two. Nor do the pods of long-running workloads, except in startup limits. With fair sharing,
//! another namespace's holder does not count if that namespace would hold fewer slots per weight than
//! the request's without it, unless the request is pinned.

use super::{Context, Rank, Shape, Shortfall, SortKey};
use crate::data::{Amount, LimitKey, LimitKind, Micros, Name, SlotCount, Span};
use crate::limit::Limit;

/// The holders that a blocked request is waiting for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Blockers {
    /// The request would not fit into a limit even if only the pods of long-running workloads remained.
    LongRunning,
    /// The request would fit into all its limits without its overtakers.
    Overtakers {
        /// The time until the first of those overtakers stops counting.
        recheck_in: Span,
    },
    /// Any other holders, or the reservations of earlier requests.
    Others,
}

/// The overtakers that have been counted against a shortfall.
struct Tally {
    /// The part of the shortfall that they do not account for.
    missing: SlotCount,
    /// The time until the first of them stops counting.
    soonest: Span,
}

impl Tally {
    /// Adds an overtaker. Returns whether the whole shortfall is accounted for.
    fn add(&mut self, slots: SlotCount, counts_for: Span) -> bool {
        self.missing = self.missing.saturating_sub(slots);
        self.soonest = self.soonest.min(counts_for);
        self.missing == 0
    }
}

impl Context {
    /// Classifies the holders that cause the shortfalls of a request.
    pub(super) fn blockers(
        &self,
        shape: &Shape,
        sort_key: &SortKey,
        shortfalls: &[Shortfall],
    ) -> Blockers {
        // Later shared requests never overtake an exclusive one, not even behind a long-running workload.
        let mut limits = shortfalls.iter().map(|shortfall| &shortfall.limit);
        if limits
            .any(|key| key.kind == LimitKind::Limit && self.is_held_by_long_running(shape, key))
        {
            return Blockers::LongRunning;
        }

        // The reservation of a request for one limit does not depend on overtakers.
        if shape.demand.len() == 1 || shortfalls.is_empty() {
            return Blockers::Others;
        }

        let mut recheck_in = Span(u64::MAX);
        for shortfall in shortfalls {
            match self.overtaken_for(shape, sort_key, shortfall) {
                Some(left) => recheck_in = recheck_in.min(left),
                None => return Blockers::Others,
            }
        }
        Blockers::Overtakers { recheck_in }
    }

    /// Returns whether the pods of long-running workloads leave too little of a limit or lock, or of the
    /// namespace's share, for a request of this shape.
    pub(crate) fn is_held_by_long_running(&self, shape: &Shape, key: &LimitKey) -> bool {
        let Some(holders) = self.holder_index.of(key) else {
            return false;
        };
        let held = holders.long_running_slots();
        if held == 0 {
            return false;
        }
        let Some(limit) = self.limits.get(key).filter(|limit| !limit.is_disabled()) else {
            return false;
        };

        let Some(amount) = shape.demand.get(key) else {
            return false;
        };

        let capacity = limit.capacity().saturating_sub(limit.blocked_by_names());
        let share = limit.share(&shape.namespace).unwrap_or(SlotCount::MAX);
        let held_in_namespace = holders.long_running_slots_in(&shape.namespace);
        amount.slots() > capacity.saturating_sub(held)
            || amount.held() > share.saturating_sub(held_in_namespace)
    }

    /// Returns for how much longer overtakers account for a shortfall, or `None` if they do not.
    fn overtaken_for(
        &self,
        shape: &Shape,
        sort_key: &SortKey,
        shortfall: &Shortfall,
    ) -> Option<Span> {
        let limit = self.limits.get(&shortfall.limit)?;
        let index = self.holder_index.of(&shortfall.limit)?;
        let rank = &sort_key.rank;
        let mut tally = Tally {
            missing: shortfall.missing,
            soonest: Span(u64::MAX),
        };

        // Slots that await refill have no holder, so they are attributed to the latest grant.
        let unrefilled = limit.unrefilled(self.now.tick);
        if unrefilled > 0
            && !shortfall.of_share
            && let Some(latest) = index.latest()
            && let Some(left) = self.allowance_left(rank, &latest.rank, latest.granted_at)
            && tally.add(unrefilled, left)
        {
            return Some(tally.soonest);
        }

        let is_exclusive = shape.demand.get(&shortfall.limit) == Some(&Amount::Exclusive);
        for (namespace, group) in index.groups_up_to(rank) {
            if shortfall.of_share && *namespace != shape.namespace {
                continue;
            }
            let counts_for = |holder: &Rank, slots: SlotCount, granted_at: Micros| {
                let left = self.allowance_left(rank, holder, granted_at)?;
                let is_entitled = holder.priority == rank.priority
                    && !sort_key.is_pinned()
                    && holds_fewer(limit, namespace, slots, &shape.namespace);
                (!is_entitled).then_some(left)
            };

            // A group is granted in about the order of its ranks. So the whole group counts if its
            // first holder does, and its last holders count for longest.
            if is_exclusive {
                if let Some((first, member)) = group.holders.first_key_value()
                    && let Some(left) = counts_for(first, group.slots, member.granted_at)
                    && tally.add(group.slots, left)
                {
                    return Some(tally.soonest);
                }
                continue;
            }

            for (holder, member) in group.holders.iter().rev() {
                let Some(left) = counts_for(holder, member.slots, member.granted_at) else {
                    break;
                };
                if tally.add(member.slots, left) {
                    return Some(tally.soonest);
                }
            }
        }
        None
    }

    /// Returns for how much longer a holder counts as an overtaker of a request, if it does now.
    fn allowance_left(&self, request: &Rank, holder: &Rank, granted_at: Micros) -> Option<Span> {
        #[cfg(test)]
        crate::testing::cost::count_comparison();
        // The grant changes a holder's version, so a new leader cannot order equal timestamps.
        let ranks_after = (holder.priority, holder.arrival) > (request.priority, request.arrival);
        let allowance = granted_at.since(request.arrival);
        let left = allowance.minus(self.now.server.since(granted_at));
        (ranks_after && left > Span(0)).then_some(left)
    }
}

/// Returns whether fair sharing would serve a holder's namespace before `other` again, if the holder
/// released its `slots`. Waiting for that holder would then gain nothing.
fn holds_fewer(limit: &Limit, namespace: &Name, slots: SlotCount, other: &Name) -> bool {
    let rest = limit.taken_by(namespace).saturating_sub(slots);
    namespace != other && limit.fraction(namespace, rest) < limit.held_fraction(other)
}
