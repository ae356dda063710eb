//! Classifies the holders that block a request, which decides whether it may keep slots idle.
//!
//! An *overtaker* is a holder that ranks after the request. If it was granted when the request had
//! waited for `w`, it counts until the request has waited for `2w`. A holder that was there first,
//! or that never ends, therefore cannot idle another limit indefinitely. The allowance grows with
//! the wait until it exceeds the duration of any job, so the request does not starve.
//!
//! A query visits one holder per namespace and priority, plus at most one per requested slot.
//! Tested in `ledger/tests/overtakers.rs` and `tests/histories/liveness`.

use super::{Context, Rank, Shape, Shortfall, SortKey};
use crate::data::{Amount, LedgerBug, LimitKey, LimitKind, Micros, Name, Span, Units};
use crate::limit::Limit;

/// The holders that a blocked request is waiting for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Blockers {
    /// The request would not fit into a limit even if only the pods of services remained.
    Services,
    /// The request would fit into all its limits without its overtakers.
    Overtakers {
        /// The time until the first of those overtakers stops counting.
        recheck_in: Span,
    },
    /// Any other holders, or the reservations of earlier requests.
    Others,
}

impl Context {
    /// Classifies the holders that cause the shortfalls of a request.
    pub(super) fn blockers(
        &self,
        shape: &Shape,
        sort_key: &SortKey,
        shortfalls: &[Shortfall],
    ) -> Blockers {
        // Later shared requests never overtake an exclusive one, not even behind a service.
        let mut limits = shortfalls.iter().map(|it| &it.limit);
        if limits.any(|key| key.kind == LimitKind::Limit && self.is_held_by_services(shape, key))
            && !self.has_bug(LedgerBug::ServicesIgnored)
        {
            return Blockers::Services;
        }
        // The reservation of a request for one limit does not depend on overtakers.
        if shape.demand.len() == 1
            || shortfalls.is_empty()
            || self.has_bug(LedgerBug::OvertakersIgnored)
        {
            return Blockers::Others;
        }
        let recheck_in = shortfalls.iter().try_fold(Span(u64::MAX), |soonest, it| {
            Some(soonest.min(self.overtaken_for(shape, sort_key, it)?))
        });
        recheck_in.map_or(Blockers::Others, |recheck_in| Blockers::Overtakers {
            recheck_in,
        })
    }

    /// Returns whether the pods of services leave too little of a limit or lock, or of the
    /// namespace's share, for a request of this shape.
    pub(crate) fn is_held_by_services(&self, shape: &Shape, key: &LimitKey) -> bool {
        let holders = self.holder_index.of(key);
        let (all, own) = holders.map_or((0, 0), |it| it.service_units(&shape.namespace));
        let exceeds = |(limit, amount): (&Limit, &Amount)| {
            let capacity = limit.capacity().saturating_sub(limit.blocked_by_names());
            let share = limit.share().unwrap_or(Units::MAX);
            amount.units() > capacity.saturating_sub(all)
                || amount.held() > share.saturating_sub(own)
        };
        let limit = || self.limits.get(key).filter(|it| !it.is_disabled());
        all > 0 && limit().zip(shape.demand.get(key)).is_some_and(exceeds)
    }

    /// Returns for how much longer overtakers account for a shortfall, or `None` if they do not.
    fn overtaken_for(
        &self,
        shape: &Shape,
        sort_key: &SortKey,
        shortfall: &Shortfall,
    ) -> Option<Span> {
        let (key, rank) = (&shortfall.limit, &sort_key.rank);
        let (limit, index) = (self.limits.get(key)?, self.holder_index.of(key)?);
        let needs_all = shape.demand.get(key) == Some(&Amount::Exclusive);
        let groups = index.groups_up_to(rank);
        let groups = groups.filter(|(it, _)| !shortfall.of_share || **it == shape.namespace);
        let holders = groups.flat_map(|(namespace, group)| {
            // A group is granted in about the order of its ranks. So the last holders count for
            // longest, and the whole group counts if its first holder does.
            let first = group.holders.first_key_value().filter(|_| needs_all);
            let whole = first.map(|(holder, (_, at))| (holder, group.units, *at));
            let each = group.holders.iter().rev().take_while(move |_| !needs_all);
            let each = each.map(|(holder, (units, at))| (holder, *units, *at));
            each.chain(whole).map_while(move |(holder, units, at)| {
                let left = self.allowance_left(rank, holder, at)?;
                let is_entitled = holder.priority == rank.priority
                    && !sort_key.is_pinned()
                    && holds_fewer(limit, namespace, units, &shape.namespace);
                (!is_entitled).then_some((units, left))
            })
        });
        // Slots that await refill have no holder, so they are attributed to the latest grant.
        let unrefilled = limit.unrefilled(self.now.tick);
        let latest = index.latest();
        let latest = latest.filter(|_| unrefilled > 0 && !shortfall.of_share);
        let refills = latest.and_then(|(holder, at)| self.allowance_left(rank, holder, *at));
        let refills = refills.map(|left| (unrefilled, left));
        let (mut missing, mut soonest) = (shortfall.missing, Span(u64::MAX));
        refills
            .into_iter()
            .chain(holders)
            .find_map(|(units, left)| {
                (missing, soonest) = (missing.saturating_sub(units), soonest.min(left));
                (missing == 0).then_some(soonest)
            })
    }

    /// Returns for how much longer a holder counts as an overtaker of a request, if it does now.
    fn allowance_left(&self, request: &Rank, holder: &Rank, granted_at: Micros) -> Option<Span> {
        #[cfg(test)]
        crate::testing::cost::count_comparison();
        // The grant changes a holder's version, so a new leader cannot order equal timestamps.
        let ranks_after = (holder.priority, holder.arrival) > (request.priority, request.arrival);
        if self.has_bug(LedgerBug::EveryHolderOvertakes)
            || ranks_after && self.has_bug(LedgerBug::OvertakersNeverExpire)
        {
            return Some(Span(u64::MAX));
        }
        let allowance = granted_at.since(request.arrival);
        let left = allowance.minus(self.now.server.since(granted_at));
        (ranks_after && left > Span(0)).then_some(left)
    }
}

/// Returns whether fair sharing would serve a holder's namespace before `other` again, if the holder
/// released its `units`. Waiting for that holder would then gain nothing.
fn holds_fewer(limit: &Limit, namespace: &Name, units: Units, other: &Name) -> bool {
    limit.shares_held_slots()
        && namespace != other
        && limit.taken_by(namespace).saturating_sub(units) < limit.taken_by(other)
}
