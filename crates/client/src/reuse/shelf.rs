//! Which copies of claims this program keeps for reuse, and which acquisitions wait for one. A state machine without I/O.
//!
//! Requests of one *pool* ask for the same in the same way; only their timeouts may differ. A pool has idle copies, a queue
//! of waiting acquisitions, and *orders*: copies that the client has asked the server for and has not got yet.
//!
//! - A program that acquires rarely keeps nothing. A pool keeps claims from its second acquisition within a second.
//! - Waiting acquisitions are served in order, with copies that were given back or ordered.
//! - Missing copies are ordered as one claim with several copies. If a limit had too little room for that, each acquisition
//!   has a claim of its own for a while. Such a claim waits in the queue of the limit, where other programs can see it.
//! - A claim is not kept if another pool of this program waits for the same limit: the controller would not ask for it.
//!   A new grant always serves one acquisition first, or two pools would release their claims for each other forever.
//! - Surplus orders are cancelled newest first, so that the older ones keep their queue positions.
//!
//! Never reads a clock and never sends anything. `U` is a copy, `W` a caller that waits, `P` what is ordered. Tested in
//! `shelf_tests`.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::time::Duration;

use crate::data::Stamp;

/// How long an unused claim is kept.
pub(super) const IDLE_MAX: Duration = Duration::from_secs(5);
/// A pool keeps its claims if its next acquisition follows within this time.
pub(super) const HOT_WITHIN: Duration = Duration::from_secs(1);
/// How long an acquisition waits for claims that its program has, before another claim is ordered for it.
pub(super) const WAITS_LONG: Duration = Duration::from_millis(150);
/// Most copies of one pool that are ordered at the same time.
const ORDERS_MAX: usize = 64;
/// Most pools that are remembered. Requests of further pools keep nothing.
pub(super) const KINDS_MAX: usize = 1_024;
/// For this long after a limit had too little room, a claim is ordered for each acquisition.
const SCARCE_FOR: Duration = Duration::from_secs(1);
/// How long a pool keeps nothing after it got a claim that serves only one acquisition.
pub(super) const PLAIN_FOR: Duration = Duration::from_secs(60);

/// All pools, by what they ask for.
#[derive(Debug)]
pub(crate) struct Shelf<U, W, P> {
    pools: BTreeMap<String, Pool<U, W, P>>,
    tickets: u64,
}

#[derive(Debug)]
struct Pool<U, W, P> {
    /// The request with which a claim is ordered.
    plan: Option<P>,
    scope: PoolScope,
    /// Idle copies, and since when they are idle. The last one is used first, so that the others can expire.
    idle: Vec<(U, Stamp)>,
    lent: usize,
    waiting: VecDeque<Waiter<W>>,
    /// The number of copies of each order, by its id.
    orders: BTreeMap<u64, usize>,
    /// An order has not been granted for a while.
    is_held_up: bool,
    /// How many of the claims in use must not be reused, because the limit has no room for them.
    surplus: usize,
    /// Its limits are being read, to find out `surplus`.
    is_looked_at: bool,
    /// When the last acquisition of this pool began.
    asked: Option<Stamp>,
    /// When the pool got a claim that serves only one acquisition.
    plain: Option<Stamp>,
    /// When a claim was granted with fewer copies than were ordered, or not soon.
    scarce: Option<Stamp>,
}

/// What decides whether two pools compete.
#[derive(Debug)]
pub(super) struct PoolScope {
    /// The limits and locks that the pool's requests name.
    pub(super) names: HashSet<String>,
    pub(super) priority: i32,
}

/// An order of one claim, possibly with several copies.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ClaimOrder<P> {
    /// Increases with time, in one sequence with the tickets of waiting acquisitions.
    pub(super) id: u64,
    pub(super) plan: P,
    /// How many acquisitions can use the claim at the same time.
    pub(super) copies: usize,
}

/// An acquisition in the queue of its pool.
#[derive(Debug)]
struct Waiter<W> {
    ticket: u64,
    since: Stamp,
    who: W,
}

/// What an acquisition gets.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Offer<U> {
    /// This claim, immediately.
    Claim(U),
    /// It has to wait for one: [`Shelf::wait`].
    Waits,
    /// A claim of its own.
    Own,
}

/// What happens to a copy that was granted or given back.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Put<U, W> {
    /// The first acquisition in the queue gets it.
    Next(W, U),
    Kept,
    /// It is to be released.
    Leaves(U),
}

impl<U, W, P> Default for Shelf<U, W, P> {
    fn default() -> Self {
        Self {
            pools: BTreeMap::new(),
            tickets: 0,
        }
    }
}

impl<U, W, P: Clone> Shelf<U, W, P> {
    /// Returns what a new acquisition gets. Drops idle claims that are no longer `usable`.
    pub(super) fn ask(
        &mut self,
        pool: &str,
        scope: impl FnOnce() -> PoolScope,
        now: Stamp,
        usable: impl Fn(&U) -> bool,
    ) -> Offer<U> {
        if !self.pools.contains_key(pool) {
            if self.pools.len() >= KINDS_MAX {
                self.pools.retain(|_, pool| !pool.is_cold(now));
            }
            if self.pools.len() >= KINDS_MAX {
                return Offer::Own;
            }
            self.pools.insert(pool.to_owned(), Pool::new(scope()));
        }
        let Some(pool) = self.pools.get_mut(pool) else {
            return Offer::Own;
        };
        let is_hot = !pool.is_cold(now);
        pool.asked = Some(now);
        let is_plain = pool
            .plain
            .is_some_and(|since| now.at_most_since(since) < PLAIN_FOR);
        if !is_hot || is_plain {
            return Offer::Own;
        }
        while pool.waiting.is_empty()
            && let Some((claim, _)) = pool.idle.pop()
        {
            if usable(&claim) {
                pool.lent = pool.lent.saturating_add(1);
                return Offer::Claim(claim);
            }
        }
        Offer::Waits
    }

    /// Adds an acquisition to the queue of its pool. Returns a ticket for [`Shelf::leave`]. `plan` is the request with
    /// which a claim is ordered.
    pub(super) fn wait(
        &mut self,
        pool: &str,
        who: W,
        plan: impl FnOnce() -> P,
        since: Stamp,
    ) -> u64 {
        self.tickets = self.tickets.wrapping_add(1);
        let ticket = self.tickets;
        if let Some(pool) = self.pools.get_mut(pool) {
            pool.plan.get_or_insert_with(plan);
            pool.waiting.push_back(Waiter { ticket, since, who });
        }
        ticket
    }

    /// Removes an acquisition from the queue. False if it was served already.
    pub(super) fn leave(&mut self, pool: &str, ticket: u64) -> bool {
        let Some(pool) = self.pools.get_mut(pool) else {
            return false;
        };
        let index = pool.waiting.binary_search_by_key(&ticket, |it| it.ticket);
        index.is_ok_and(|index| pool.waiting.remove(index).is_some())
    }

    /// The next order, if more copies are needed than are ordered already.
    pub(super) fn order(&mut self, pool: &str, now: Stamp) -> Option<ClaimOrder<P>> {
        let pool = self.pools.get_mut(pool)?;
        let missing = pool.needs(now).saturating_sub(pool.ordered());
        if missing == 0 {
            return None;
        }
        let scarce = pool.scarce;
        let is_scarce = scarce.is_some_and(|since| now.at_most_since(since) < SCARCE_FOR);
        let copies = if is_scarce { 1 } else { missing };
        let plan = pool.plan.clone()?;
        self.tickets = self.tickets.wrapping_add(1);
        let id = self.tickets;
        pool.orders.insert(id, copies);
        Some(ClaimOrder { id, plan, copies })
    }

    /// Returns whether the orders that are older than this one provide all copies that are needed.
    pub(super) fn is_surplus(&self, pool: &str, order: u64, now: Stamp) -> bool {
        self.pools.get(pool).is_some_and(|pool| {
            let older: usize = pool.orders.range(..order).map(|(_, copies)| copies).sum();
            older >= pool.needs(now)
        })
    }

    /// Removes an order that was cancelled or has failed.
    pub(super) fn end_order(&mut self, pool: &str, order: u64) {
        if let Some(pool) = self.pools.get_mut(pool) {
            pool.orders.remove(&order);
        }
    }

    /// A claim that was ordered with several copies still waits in the queue of its limit. It counts as one copy now.
    pub(super) fn note_scarce(&mut self, pool: &str, order: u64, now: Stamp) {
        if let Some(pool) = self.pools.get_mut(pool) {
            pool.orders.insert(order, 1);
            pool.scarce = Some(now);
        }
    }

    /// An ordered claim serves only one acquisition.
    pub(super) fn note_plain(&mut self, pool: &str, now: Stamp) {
        if let Some(pool) = self.pools.get_mut(pool) {
            pool.plain = Some(now);
        }
    }

    /// Removes the acquisitions that get the error of a failed order: the first one, and if the error `is_final`, all
    /// that were waiting before the order was placed.
    pub(super) fn fail_order(&mut self, pool: &str, order: u64, is_final: bool) -> Vec<W> {
        let Some(pool) = self.pools.get_mut(pool) else {
            return Vec::new();
        };
        pool.orders.remove(&order);
        let earlier = pool.waiting.partition_point(|it| it.ticket < order);
        let count = if is_final { earlier.max(1) } else { 1 };
        let failed = pool.waiting.drain(..count.min(pool.waiting.len()));
        failed.map(|waits| waits.who).collect()
    }

    /// An ordered claim was granted with this many copies. The caller passes each of them to `put_granted` next.
    pub(super) fn came(&mut self, pool: &str, order: u64, copies: usize, now: Stamp) {
        if let Some(pool) = self.pools.get_mut(pool) {
            let ordered = pool.orders.remove(&order).unwrap_or(0);
            pool.is_held_up = false;
            pool.lent = pool.lent.saturating_add(copies);
            if copies < ordered {
                pool.scarce = Some(now);
            }
        }
    }

    /// Like [`Shelf::put`], for a copy that was just granted. The controller chose this pool, so it does not yield.
    pub(super) fn put_granted(
        &mut self,
        pool: &str,
        claim: U,
        keeps: bool,
        now: Stamp,
    ) -> Put<U, W> {
        let own = self.pools.get_mut(pool).filter(|_| keeps);
        match own.and_then(|pool| pool.waiting.pop_front()) {
            Some(waits) => Put::Next(waits.who, claim),
            None => self.put(pool, claim, keeps, now),
        }
    }

    /// Takes back a copy that is not used any more. `keeps`: it may be used again.
    pub(super) fn put(&mut self, pool: &str, claim: U, keeps: bool, now: Stamp) -> Put<U, W> {
        let keeps = keeps && !self.is_in_the_way(pool);
        let Some(pool) = self.pools.get_mut(pool) else {
            return Put::Leaves(claim);
        };
        let keeps = keeps && pool.surplus == 0;
        if keeps && let Some(waits) = pool.waiting.pop_front() {
            return Put::Next(waits.who, claim);
        }
        pool.lent = pool.lent.saturating_sub(1);
        if !keeps {
            pool.surplus = pool.surplus.saturating_sub(1);
            return Put::Leaves(claim);
        }
        pool.idle.push((claim, now));
        Put::Kept
    }

    /// The controller asked for one claim of a pool. True if the pool has others, so that its limits have to be read.
    pub(super) fn begin_look(&mut self, pool: &str) -> bool {
        let Some(pool) = self.pools.get_mut(pool) else {
            return false;
        };
        let claims = pool.lent.saturating_add(pool.idle.len());
        let looks = claims > 1 && !pool.is_looked_at;
        pool.is_looked_at |= looks;
        looks
    }

    /// The limits were read, and have no room for `surplus` claims. Removes idle claims first; the others are released
    /// after their current use.
    pub(super) fn end_look(&mut self, pool: &str, surplus: usize) -> Vec<U> {
        let Some(pool) = self.pools.get_mut(pool) else {
            return Vec::new();
        };
        pool.is_looked_at = false;
        let idle = pool.idle.len().min(surplus);
        pool.surplus = surplus.saturating_sub(idle).min(pool.lent);
        pool.idle.drain(..idle).map(|(claim, _)| claim).collect()
    }

    /// Whether another pool of this program waits for a limit or lock of this pool, and may go first.
    fn is_in_the_way(&self, name: &str) -> bool {
        let Some(pool) = self.pools.get(name) else {
            return false;
        };
        self.pools.iter().any(|(other, waits)| {
            waits.is_held_up
                && !waits.waiting.is_empty()
                && other != name
                && (pool.waiting.is_empty() || waits.scope.priority >= pool.scope.priority)
                && !waits.scope.names.is_disjoint(&pool.scope.names)
        })
    }

    /// An order of this pool has not been granted for a while: removes all idle claims of other pools that use the same
    /// limits or locks.
    pub(super) fn make_way(&mut self, name: &str) -> Vec<U> {
        let Some(pool) = self.pools.get_mut(name) else {
            return Vec::new();
        };
        pool.is_held_up = true;
        let names = pool.scope.names.clone();
        let others = self.pools.iter_mut().filter(|(other, _)| *other != name);
        let in_the_way = others.filter(|(_, other)| !other.scope.names.is_disjoint(&names));
        in_the_way
            .flat_map(|(_, other)| other.take_idle(|_, _| true))
            .collect()
    }

    /// Removes the idle claims that `which` chooses.
    pub(super) fn take_idle(&mut self, mut which: impl FnMut(&U) -> bool) -> Vec<U> {
        let pools = self.pools.values_mut();
        pools
            .flat_map(|pool| pool.take_idle(|claim, _| which(claim)))
            .collect()
    }

    /// Removes claims that were idle for long, and forgets pools that are not asked for.
    pub(super) fn expire(&mut self, now: Stamp) -> Vec<U> {
        let is_old = |_: &U, since: Stamp| now.at_most_since(since) >= IDLE_MAX;
        let pools = self.pools.values_mut();
        let old = pools.flat_map(|pool| pool.take_idle(is_old)).collect();
        self.pools
            .retain(|_, pool| !pool.is_cold(now) || pool.plain.is_some());
        old
    }

    /// Whether no pool has an idle claim.
    pub(super) fn has_no_idle(&self) -> bool {
        self.pools.values().all(|pool| pool.idle.is_empty())
    }
}

impl<U, W, P> Pool<U, W, P> {
    fn new(scope: PoolScope) -> Self {
        Self {
            plan: None,
            scope,
            idle: Vec::new(),
            lent: 0,
            waiting: VecDeque::new(),
            orders: BTreeMap::new(),
            is_held_up: false,
            surplus: 0,
            is_looked_at: false,
            asked: None,
            plain: None,
            scarce: None,
        }
    }

    fn ordered(&self) -> usize {
        self.orders.values().sum()
    }

    /// How many copies should be ordered. If the program has none: one for each waiting acquisition. Otherwise: no more
    /// than are in use, but at least one for each acquisition that waits for long. If claims are soon given back, more of
    /// them would only wait in the queue of a full limit, ahead of other programs.
    fn needs(&self, now: Stamp) -> usize {
        let waiting = self.waiting.len();
        let long = self
            .waiting
            .partition_point(|waits| now.at_most_since(waits.since) >= WAITS_LONG);
        let needs = match self.lent {
            0 => waiting,
            lent => waiting.min(lent).max(long),
        };
        needs.min(ORDERS_MAX)
    }

    /// Whether the pool has no claims, orders or waiting acquisitions, and was not asked for lately.
    fn is_cold(&self, now: Stamp) -> bool {
        let asked = self
            .asked
            .is_some_and(|asked| now.at_most_since(asked) < HOT_WITHIN);
        let has_any = !self.idle.is_empty() || self.lent > 0 || !self.waiting.is_empty();
        !asked && !has_any && self.orders.is_empty()
    }

    fn take_idle(&mut self, mut which: impl FnMut(&U, Stamp) -> bool) -> Vec<U> {
        let taken = self
            .idle
            .extract_if(.., |(claim, since)| which(claim, *since));
        taken.map(|(claim, _)| claim).collect()
    }
}

#[cfg(test)]
#[path = "shelf_tests.rs"]
mod tests;
