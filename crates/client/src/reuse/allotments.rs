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
//! within a second. An allotment that other requests are waiting for is used or released. A client
//! that has lost its last one in that way, or cannot get another, uses ordinary claims for a while.
//!
//! Allotments are requested one at a time. While a limit has plenty of free slots, each is as large
//! as the pool's previous ones together, as in TCP's slow start. With a fixed size, a busy client
//! would need a hundred claims, and so seconds, to reach the limit's rate.
//!
//! `U` is the claim of an allotment.

use std::collections::BTreeMap;
use std::time::Duration;

use super::bucket::Bucket;
use super::claim_pool::{HOT_WITHIN, IDLE_MAX, POOLS_MAX};
use crate::data::Stamp;
use sluice_core::bounds::REUSE_QUANTUM;

/// The maximum number of allotments in one pool. A limit of 127 slots can have an allotment for
/// each slot.
const ALLOTMENTS_MAX: usize = 128;
/// The maximum number of pending allotment requests for one limit.
const ORDERS_MAX: usize = 4;
/// The shortest interval over which the use of an allotment is measured.
const QUANTUM: Duration = Duration::from_millis(REUSE_QUANTUM.0);
/// How long a pool requests no allotment after one was denied or not worth its share.
const ORDERS_SUSPENDED_FOR: Duration = Duration::from_secs(20);

/// What the controller has requested for an allotment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Recall {
    None,
    /// Other requests are waiting, so it must be released unless it is used.
    IfUnderused,
    Now,
}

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
    /// The last two samples of the bucket's refill time, which are at least a quantum apart.
    samples: [(Stamp, Duration); 2],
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
    /// When the pool last stopped requesting allotments.
    suspended_at: Option<Stamp>,
    /// Takes of this size or more need an ordinary claim unless the pool has enough free slots,
    /// because an allotment for them would cover too much of the limit.
    too_large: Option<u32>,
    /// Whether an enlarged allotment was not granted promptly, so that no other is requested.
    has_stopped_growing: bool,
}

impl<U> Allotment<U> {
    pub(super) fn new(claim: U, bucket: Bucket, now: Stamp) -> Self {
        Self {
            claim,
            bucket,
            used_at: now,
            samples: [(now, Duration::ZERO); 2],
        }
    }

    /// Samples the bucket's refill time, if the last sample is at least a quantum old.
    fn sample_usage(&mut self, now: Stamp) {
        if now.at_least_since(self.samples[1].0) >= QUANTUM {
            self.samples = [self.samples[1], (now, self.bucket.refill_time(now))];
        }
    }

    /// Returns whether more than a quarter of the refill since the older sample was wasted. A
    /// saturated limit would otherwise deliver less than three quarters of its rate.
    fn is_underused(&self, now: Stamp) -> bool {
        let refill_time = self.bucket.refill_time(now);
        let (since, before) = self.samples[0];
        refill_time.saturating_sub(before) * 4 < now.at_least_since(since) * 3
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
        let mut needs_claim = false;
        let mut has_queue = false;
        for (limit, _) in &take.slots {
            let Some(pool) = self.pools.get_mut(limit) else {
                self.add_pool(limit, now);
                needs_claim = true;
                continue;
            };
            needs_claim |= pool.is_cold(now);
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
        let mut debits = Vec::new();
        let mut shortages = Vec::new();
        let mut is_too_large = false;
        for (index, (limit, slots)) in take.slots.iter().enumerate() {
            let Some(pool) = self.pools.get_mut(limit) else {
                return TakeOutcome::NeedsClaim;
            };
            is_too_large |= pool.too_large.is_some_and(|least| *slots >= least);
            match pool.select(*slots, now, &usable) {
                Ok(selected) => debits.push(selected),
                Err(_) if pool.is_suspended(now) => return TakeOutcome::NeedsClaim,
                Err(wait) => shortages.push(Shortage { index, wait }),
            }
        }
        if !shortages.is_empty() {
            // No allotment is requested for such a take, so it would wait for the pool's share of
            // the refill while the rest of the limit is idle.
            return if is_too_large {
                TakeOutcome::NeedsClaim
            } else {
                TakeOutcome::Wait(shortages)
            };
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
                pool.waiting = if is_waiting {
                    pool.waiting.saturating_add(1)
                } else {
                    pool.waiting.saturating_sub(1)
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
        if orders {
            pool.ordered.push(priority);
        }
        orders
    }

    /// Records that the request for an allotment has finished, successfully or not.
    pub(super) fn ordered(&mut self, limit: &str, priority: i32, allotment: Option<Allotment<U>>) {
        if let Some(pool) = self.pools.get_mut(limit) {
            pool.ordered.retain(|ordered| *ordered != priority);
            pool.allotments.extend(allotment);
        }
    }

    /// Stops requesting allotments of a limit for a while. Meanwhile, a take that the remaining ones
    /// cannot serve immediately needs an ordinary claim.
    pub(super) fn suspend_orders(&mut self, limit: &str, now: Stamp) {
        if let Some(pool) = self.pools.get_mut(limit) {
            pool.suspended_at = Some(now);
        }
    }

    /// Returns how many slots the next allotment of a limit may have, if that exceeds its usual size.
    pub(super) fn growth(&self, limit: &str) -> u32 {
        self.pools
            .get(limit)
            .filter(|pool| !pool.has_stopped_growing)
            .into_iter()
            .flat_map(|pool| &pool.allotments)
            .map(|allotment| allotment.bucket.slots())
            .sum()
    }

    /// Requests only allotments of the usual size, until the pool is removed.
    pub(super) fn stop_growth(&mut self, limit: &str) {
        if let Some(pool) = self.pools.get_mut(limit) {
            pool.has_stopped_growing = true;
        }
    }

    /// Records that no allotment can serve takes of this size.
    pub(super) fn mark_too_large(&mut self, limit: &str, slots: u32) {
        if let Some(pool) = self.pools.get_mut(limit) {
            pool.too_large = Some(pool.too_large.map_or(slots, |least| least.min(slots)));
        }
    }

    /// Removes all allotments and returns their claims.
    pub(super) fn remove_all(&mut self) -> Vec<U> {
        self.extract(|_| true)
    }

    /// Removes the allotments that have to be released, and returns their claims. Call it at least
    /// once per quantum.
    pub(super) fn remove_unwanted(&mut self, now: Stamp, recall: impl Fn(&U) -> Recall) -> Vec<U> {
        let mut removed = Vec::new();
        for pool in self
            .pools
            .values_mut()
            .filter(|pool| !pool.allotments.is_empty())
        {
            let mut all_underused = true;
            let unwanted = pool.allotments.extract_if(.., |allotment| {
                allotment.sample_usage(now);
                let is_underused = allotment.is_underused(now);
                all_underused &= is_underused;
                match recall(&allotment.claim) {
                    Recall::None => false,
                    Recall::IfUnderused => is_underused,
                    Recall::Now => true,
                }
            });
            removed.extend(unwanted.map(|allotment| allotment.claim));

            if pool.allotments.is_empty() && all_underused {
                pool.suspended_at = Some(now);
            }
        }
        removed
    }

    /// Removes idle allotments and returns their claims. Also removes unused pools.
    pub(super) fn expire(&mut self, now: Stamp) -> Vec<U> {
        let old = self.extract(|allotment| now.at_most_since(allotment.used_at) >= IDLE_MAX);
        self.pools
            .retain(|_, pool| !pool.is_cold(now) || pool.is_suspended(now));
        old
    }

    fn extract(&mut self, predicate: impl Fn(&Allotment<U>) -> bool) -> Vec<U> {
        let mut taken = Vec::new();
        for pool in self.pools.values_mut() {
            let allotments = pool
                .allotments
                .extract_if(.., |allotment| predicate(allotment));
            taken.extend(allotments.map(|allotment| allotment.claim));
        }
        taken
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
            suspended_at: None,
            too_large: None,
            has_stopped_growing: false,
        }
    }

    fn is_cold(&self, now: Stamp) -> bool {
        let is_idle = self.allotments.is_empty() && self.waiting == 0 && self.ordered.is_empty();
        is_idle && now.at_most_since(self.last_used) >= HOT_WITHIN
    }

    fn is_suspended(&self, now: Stamp) -> bool {
        self.suspended_at
            .is_some_and(|since| now.at_most_since(since) < ORDERS_SUSPENDED_FOR)
    }

    /// Returns the indices of the first allotments that together have this many free slots, so that
    /// surplus allotments stay unused and expire. Otherwise returns the wait of a [`Shortage`].
    fn select(
        &mut self,
        slots: u32,
        now: Stamp,
        usable: impl Fn(&U) -> bool,
    ) -> Result<Vec<usize>, Option<Duration>> {
        let mut selected = Vec::new();
        let mut missing = slots;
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
