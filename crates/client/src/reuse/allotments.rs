//! Allotments: prefetched shares of rate limits, from which the client takes slots locally. A state
//! machine without I/O.
//!
//! An allotment is a claim for some slots of one limit with `decay`, and for the same share of its
//! refill. Each limit has one *pool* of allotments, which serves all takes of the client. A take is
//! debited from every limit that it names or from none, and may be split across the allotments of a
//! pool. Each allotment stays within its own token bucket, so the limit's bound holds for their
//! sum.
//!
//! A client that takes rarely has no allotments. A pool qualifies for them with its second take
//! within a second.
//!
//! `U` is the claim of an allotment.

use std::collections::BTreeMap;
use std::time::Duration;

use super::bucket::Bucket;
use super::claim_pool::{HOT_WITHIN, IDLE_MAX, POOLING_DISABLED_FOR, POOLS_MAX};
use crate::data::Stamp;

/// The maximum number of allotments in one pool. A limit of 127 slots can have an allotment for
/// each slot.
const ALLOTMENTS_MAX: usize = 128;
/// The maximum number of pending allotment requests for one limit.
const ORDERS_MAX: usize = 4;

/// A request to take from rate limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Take {
    /// The number of slots for each limit, sorted by key.
    pub(super) slots: Vec<(String, u32)>,
    pub(super) priority: i32,
}

/// The result of a take.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum TakeOutcome {
    /// All limits were debited.
    Done,
    /// Nothing was debited. The list is empty if the take only has to wait for earlier takes.
    Wait(Vec<Shortage>),
    /// The take needs an ordinary claim.
    NeedsClaim,
}

/// A limit whose allotments do not have enough free slots for a take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Shortage {
    /// The index of the limit in the take.
    pub(super) index: usize,
    /// The earliest time at which enough slots can be free; `None` if the allotments are too small
    /// even when full.
    pub(super) wait: Option<Duration>,
}

/// A granted allotment.
#[derive(Debug)]
pub(super) struct Allotment<U> {
    claim: U,
    bucket: Bucket,
    used_at: Stamp,
}

/// All pools, by limit.
#[derive(Debug)]
pub(crate) struct Allotments<U> {
    pools: BTreeMap<String, AllotmentPool<U>>,
}

#[derive(Debug)]
struct AllotmentPool<U> {
    allotments: Vec<Allotment<U>>,
    waiting: usize,
    /// The priorities at which an allotment is being requested.
    ordered: Vec<i32>,
    last_used: Stamp,
    /// When the limit was found not to support allotments.
    unsupported_at: Option<Stamp>,
    /// Takes of this size or more need an ordinary claim, because an allotment would cover too much
    /// of the limit.
    too_large: Option<u32>,
}

impl<U> Allotment<U> {
    pub(super) fn new(claim: U, bucket: Bucket, now: Stamp) -> Self {
        Self {
            claim,
            bucket,
            used_at: now,
        }
    }
}

impl<U> Default for Allotments<U> {
    fn default() -> Self {
        Self {
            pools: BTreeMap::new(),
        }
    }
}

impl<U> Allotments<U> {
    /// Takes slots for a new caller, unless earlier callers are waiting for one of its limits.
    pub(super) fn try_take(
        &mut self,
        take: &Take,
        now: Stamp,
        usable: impl Fn(&U) -> bool,
    ) -> TakeOutcome {
        let (mut needs_claim, mut has_queue) = (false, false);
        for (limit, _) in &take.slots {
            let Some(pool) = self.pools.get_mut(limit) else {
                self.add_pool(limit, now);
                needs_claim = true;
                continue;
            };
            needs_claim |= pool.is_cold(now) || pool.is_unsupported(now);
            has_queue |= pool.waiting > 0;
            pool.last_used = now;
        }
        match (needs_claim, has_queue) {
            (true, _) => TakeOutcome::NeedsClaim,
            (false, true) => TakeOutcome::Wait(Vec::new()),
            (false, false) => self.take(take, now, usable),
        }
    }

    fn add_pool(&mut self, limit: &str, now: Stamp) {
        if self.pools.len() >= POOLS_MAX {
            self.pools.retain(|_, pool| !pool.is_cold(now));
        }
        if self.pools.len() < POOLS_MAX {
            self.pools.insert(limit.to_owned(), AllotmentPool::new(now));
        }
    }

    /// Takes slots for a caller at the head of the queue: from all of its limits, or from none.
    pub(super) fn take(
        &mut self,
        take: &Take,
        now: Stamp,
        usable: impl Fn(&U) -> bool,
    ) -> TakeOutcome {
        let (mut debits, mut shortages) = (Vec::new(), Vec::new());
        for (index, (limit, slots)) in take.slots.iter().enumerate() {
            let Some(pool) = self
                .pools
                .get_mut(limit)
                .filter(|it| !it.is_unsupported(now))
            else {
                return TakeOutcome::NeedsClaim;
            };
            match pool.select(*slots, now, &usable) {
                Ok(selected) => debits.push(selected),
                Err(None) if pool.too_large.is_some_and(|least| *slots >= least) => {
                    return TakeOutcome::NeedsClaim;
                }
                Err(wait) => shortages.push(Shortage { index, wait }),
            }
        }
        if !shortages.is_empty() {
            return TakeOutcome::Wait(shortages);
        }
        for ((limit, slots), selected) in take.slots.iter().zip(debits) {
            if let Some(pool) = self.pools.get_mut(limit) {
                pool.debit(*slots, &selected, now);
            }
        }
        TakeOutcome::Done
    }

    /// Counts a caller that starts or stops waiting.
    pub(super) fn set_waiting(&mut self, take: &Take, is_waiting: bool) {
        for (limit, _) in &take.slots {
            if let Some(pool) = self.pools.get_mut(limit) {
                pool.waiting = match is_waiting {
                    true => pool.waiting.saturating_add(1),
                    false => pool.waiting.saturating_sub(1),
                };
            }
        }
    }

    /// Returns whether a caller is waiting for this limit.
    pub(super) fn is_waited_for(&self, limit: &str) -> bool {
        self.pools.get(limit).is_some_and(|pool| pool.waiting > 0)
    }

    /// Returns whether to request another allotment now. One is in flight at a time for each
    /// priority.
    pub(super) fn order(&mut self, limit: &str, priority: i32) -> bool {
        let Some(pool) = self.pools.get_mut(limit) else {
            return false;
        };
        let orders = !pool.ordered.contains(&priority)
            && pool.ordered.len() < ORDERS_MAX
            && pool.allotments.len() < ALLOTMENTS_MAX;
        pool.ordered.extend(orders.then_some(priority));
        orders
    }

    /// Records that the request for an allotment has finished, successfully or not.
    pub(super) fn ordered(&mut self, limit: &str, priority: i32, allotment: Option<Allotment<U>>) {
        if let Some(pool) = self.pools.get_mut(limit) {
            pool.ordered.retain(|it| *it != priority);
            pool.allotments.extend(allotment);
        }
    }

    /// Records that a limit does not support allotments.
    pub(super) fn mark_unsupported(&mut self, limit: &str, now: Stamp) {
        if let Some(pool) = self.pools.get_mut(limit) {
            pool.unsupported_at = Some(now);
        }
    }

    /// Records that no allotment can serve takes of this size.
    pub(super) fn mark_too_large(&mut self, limit: &str, slots: u32) {
        if let Some(pool) = self.pools.get_mut(limit) {
            pool.too_large = pool.too_large.into_iter().chain([slots]).min();
        }
    }

    /// Removes the allotments that `predicate` selects by limit and claim, and returns their
    /// claims.
    pub(super) fn remove(&mut self, predicate: impl Fn(&str, &U) -> bool) -> Vec<U> {
        self.extract(|limit, allotment| predicate(limit, &allotment.claim))
    }

    /// Removes idle allotments and returns their claims. Also removes unused pools.
    pub(super) fn expire(&mut self, now: Stamp) -> Vec<U> {
        let old = self.extract(|_, allotment| now.at_most_since(allotment.used_at) >= IDLE_MAX);
        self.pools
            .retain(|_, pool| !pool.is_cold(now) || pool.is_unsupported(now));
        old
    }

    fn extract(&mut self, predicate: impl Fn(&str, &Allotment<U>) -> bool) -> Vec<U> {
        let mut taken = Vec::new();
        for (limit, pool) in &mut self.pools {
            let allotments = pool
                .allotments
                .extract_if(.., |allotment| predicate(limit, allotment));
            taken.extend(allotments.map(|allotment| allotment.claim));
        }
        taken
    }

    /// Returns whether the client has an allotment of this limit.
    pub(super) fn has_any(&self, limit: &str) -> bool {
        self.pools
            .get(limit)
            .is_some_and(|pool| !pool.allotments.is_empty())
    }

    /// Returns whether the client has no allotments.
    pub(super) fn is_empty(&self) -> bool {
        self.pools.values().all(|pool| pool.allotments.is_empty())
    }
}

impl<U> AllotmentPool<U> {
    fn new(now: Stamp) -> Self {
        Self {
            allotments: Vec::new(),
            waiting: 0,
            ordered: Vec::new(),
            last_used: now,
            unsupported_at: None,
            too_large: None,
        }
    }

    fn is_cold(&self, now: Stamp) -> bool {
        let is_idle = self.allotments.is_empty() && self.waiting == 0 && self.ordered.is_empty();
        is_idle && now.at_most_since(self.last_used) >= HOT_WITHIN
    }

    fn is_unsupported(&self, now: Stamp) -> bool {
        self.unsupported_at
            .is_some_and(|since| now.at_most_since(since) < POOLING_DISABLED_FOR)
    }

    /// Returns the indices of the first allotments that together have this many free slots, so that
    /// surplus allotments stay unused and expire. Otherwise returns the wait of a [`Shortage`].
    fn select(
        &mut self,
        slots: u32,
        now: Stamp,
        usable: impl Fn(&U) -> bool,
    ) -> Result<Vec<usize>, Option<Duration>> {
        let (mut selected, mut missing) = (Vec::new(), slots);
        for (index, allotment) in self.allotments.iter_mut().enumerate() {
            if usable(&allotment.claim) {
                selected.push(index);
                missing = missing.saturating_sub(allotment.bucket.free(now));
            }
            if missing == 0 {
                return Ok(selected);
            }
        }
        let allotments = selected
            .iter()
            .filter_map(|index| self.allotments.get(*index));
        let buckets = allotments.map(|allotment| &allotment.bucket);
        let capacity: u32 = buckets.clone().map(Bucket::slots).sum();
        if capacity < slots {
            return Err(None);
        }
        // Before the missing slots are free, some allotment has refilled its proportional share of
        // them.
        let wait = buckets.filter_map(|bucket| {
            let share = u64::from(missing) * u64::from(bucket.slots());
            let share = u32::try_from(share.div_ceil(capacity.into())).ok()?;
            bucket.refills_in(share, now)
        });
        Err(wait.min())
    }

    fn debit(&mut self, mut slots: u32, selected: &[usize], now: Stamp) {
        for index in selected {
            if let Some(allotment) = self.allotments.get_mut(*index) {
                let taken = allotment.bucket.take(slots, now);
                slots -= taken;
                if taken > 0 {
                    allotment.used_at = now;
                }
            }
        }
    }
}

#[cfg(test)]
#[path = "allotments_tests.rs"]
mod tests;
