//! Claim pools: the idle copies of a client's claims, and the acquisitions waiting for one. A state
//! machine without I/O.
//!
//! A *pool* serves requests that are identical except for their timeouts. It has idle copies, a
//! FIFO queue of waiters, and *orders*: claims requested from the server and not yet granted.
//!
//! - A client that acquires rarely retains nothing. A pool starts retaining claims with its second
//!   acquisition within a second.
//! - Waiters are served in order, from copies that were returned or newly granted.
//! - Missing copies are ordered as one claim with several copies. If a limit had insufficient
//!   capacity for that, the pool temporarily orders one claim per acquisition. These wait in the
//!   limit's queue, where they are visible to other clients.
//! - A claim is not retained while another pool of this client is waiting for the same limit,
//!   because the controller would recall it only after two seconds. A new grant always serves one acquisition first;
//!   otherwise two pools could livelock by yielding to each other.
//! - Surplus orders are cancelled newest first, so that the older ones keep their queue positions.
//!
//! Time is always passed in. `U` is a copy, `W` a waiter, and `P` the plan with which claims are
//! ordered.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::time::Duration;

use crate::data::Stamp;

/// How long an idle claim is retained.
pub(super) const IDLE_MAX: Duration = Duration::from_secs(5);
/// A pool retains claims if its acquisitions are less than this far apart.
pub(super) const HOT_WITHIN: Duration = Duration::from_secs(1);
/// How long an acquisition waits for one of the client's existing claims before another is ordered
/// for it.
pub(super) const LONG_WAIT: Duration = Duration::from_millis(150);
/// Maximum number of copies on order for one pool.
const ORDERS_MAX: usize = 64;
/// Maximum number of pools. Requests that would need another one use dedicated claims.
pub(super) const POOLS_MAX: usize = 1_024;
/// How long a pool orders one claim per acquisition after a limit had insufficient capacity.
const CONTENDED_FOR: Duration = Duration::from_secs(1);
/// How long pooling is disabled after the controller granted a single-use claim.
const POOLING_DISABLED_FOR: Duration = Duration::from_secs(60);

/// All pools, keyed by request.
#[derive(Debug)]
pub(crate) struct ClaimPools<U, W, P> {
    pools: BTreeMap<String, ClaimPool<U, W, P>>,
    tickets: u64,
}

#[derive(Debug)]
struct ClaimPool<U, W, P> {
    /// The plan with which claims are ordered.
    plan: Option<P>,
    scope: PoolScope,
    /// Idle copies and when each became idle. Used in LIFO order, so that surplus copies expire.
    idle: Vec<(U, Stamp)>,
    lent: usize,
    waiting: VecDeque<Waiter<W>>,
    /// The number of copies in each order, by ID.
    orders: BTreeMap<u64, usize>,
    /// Whether an order has been pending for a while.
    is_stalled: bool,
    /// When the last acquisition started.
    last_used: Option<Stamp>,
    /// When the pool was last granted a single-use claim.
    single_use_at: Option<Stamp>,
    /// When an order was last granted with too few copies, or had to wait.
    contended_at: Option<Stamp>,
}

/// The properties that determine whether two pools compete.
#[derive(Debug)]
pub(super) struct PoolScope {
    /// The limits and locks that the pool's requests name.
    pub(super) names: HashSet<String>,
    pub(super) priority: i32,
}

/// An order: a claim that a pool has requested from the server and that is not granted yet. It may
/// have several copies.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ClaimOrder<P> {
    /// Monotonically increasing, from the same counter as waiter tickets.
    pub(super) id: u64,
    pub(super) plan: P,
    /// The number of acquisitions that can use the claim concurrently.
    pub(super) copies: usize,
}

/// An acquisition in the queue of its pool.
#[derive(Debug)]
struct Waiter<W> {
    ticket: u64,
    since: Stamp,
    caller: W,
}

/// The result of checking out a claim.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Checkout<U> {
    /// An idle copy is available.
    Claim(U),
    /// The acquisition must wait for a copy; see [`ClaimPools::wait`].
    Wait,
    /// The acquisition needs a dedicated claim.
    Dedicated,
}

/// The result of checking in a copy that was granted or returned.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Checkin<U, W> {
    /// The copy goes to the first waiter.
    Next(W, U),
    Idle,
    /// The copy must be released.
    Release(U),
}

impl<U, W, P> Default for ClaimPools<U, W, P> {
    fn default() -> Self {
        Self {
            pools: BTreeMap::new(),
            tickets: 0,
        }
    }
}

impl<U, W, P: Clone> ClaimPools<U, W, P> {
    /// Tries to check out a copy for a new acquisition. Drops idle claims that are no longer
    /// `usable`.
    pub(super) fn check_out(
        &mut self,
        pool: &str,
        scope: impl FnOnce() -> PoolScope,
        now: Stamp,
        usable: impl Fn(&U) -> bool,
    ) -> Checkout<U> {
        if !self.pools.contains_key(pool) {
            if self.pools.len() >= POOLS_MAX {
                self.pools.retain(|_, pool| !pool.is_cold(now));
            }
            if self.pools.len() >= POOLS_MAX {
                return Checkout::Dedicated;
            }
            self.pools.insert(pool.to_owned(), ClaimPool::new(scope()));
        }

        let Some(pool) = self.pools.get_mut(pool) else {
            return Checkout::Dedicated;
        };
        let is_hot = !pool.is_cold(now);
        pool.last_used = Some(now);
        let is_single_use = pool
            .single_use_at
            .is_some_and(|since| now.at_most_since(since) < POOLING_DISABLED_FOR);
        if !is_hot || is_single_use {
            return Checkout::Dedicated;
        }

        while pool.waiting.is_empty()
            && let Some((claim, _)) = pool.idle.pop()
        {
            if usable(&claim) {
                pool.lent = pool.lent.saturating_add(1);
                return Checkout::Claim(claim);
            }
        }
        Checkout::Wait
    }

    /// Adds an acquisition to its pool's queue, and returns a ticket for [`ClaimPools::leave`].
    /// `plan` builds the plan with which claims are ordered.
    pub(super) fn wait(
        &mut self,
        pool: &str,
        caller: W,
        plan: impl FnOnce() -> P,
        since: Stamp,
    ) -> u64 {
        self.tickets = self.tickets.wrapping_add(1);
        let ticket = self.tickets;
        if let Some(pool) = self.pools.get_mut(pool) {
            pool.plan.get_or_insert_with(plan);
            pool.waiting.push_back(Waiter {
                ticket,
                since,
                caller,
            });
        }
        ticket
    }

    /// Removes an acquisition from the queue. Returns false if it has already been served.
    pub(super) fn leave(&mut self, pool: &str, ticket: u64) -> bool {
        let Some(pool) = self.pools.get_mut(pool) else {
            return false;
        };
        pool.waiting
            .binary_search_by_key(&ticket, |waiter| waiter.ticket)
            .is_ok_and(|index| pool.waiting.remove(index).is_some())
    }

    /// Returns whether an acquisition is waiting in this pool's queue.
    pub(super) fn has_waiters(&self, pool: &str) -> bool {
        self.pools
            .get(pool)
            .is_some_and(|pool| !pool.waiting.is_empty())
    }

    /// Records and returns the next order, if the pending orders do not cover the demand.
    pub(super) fn next_order(&mut self, pool: &str, now: Stamp) -> Option<ClaimOrder<P>> {
        let pool = self.pools.get_mut(pool)?;
        let missing = pool.needs(now).saturating_sub(pool.ordered());
        if missing == 0 {
            return None;
        }

        let is_contended = pool
            .contended_at
            .is_some_and(|since| now.at_most_since(since) < CONTENDED_FOR);
        let copies = if is_contended { 1 } else { missing };
        let plan = pool.plan.clone()?;

        self.tickets = self.tickets.wrapping_add(1);
        let id = self.tickets;
        pool.orders.insert(id, copies);
        Some(ClaimOrder { id, plan, copies })
    }

    /// Returns whether the orders older than this one already cover the demand.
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

    /// Records that an order for several copies is waiting in its limit's queue. It now counts as
    /// one copy.
    pub(super) fn mark_contended(&mut self, pool: &str, order: u64, now: Stamp) {
        if let Some(pool) = self.pools.get_mut(pool) {
            pool.orders.insert(order, 1);
            pool.contended_at = Some(now);
        }
    }

    /// Records that an order was granted as a single-use claim.
    pub(super) fn mark_single_use(&mut self, pool: &str, now: Stamp) {
        if let Some(pool) = self.pools.get_mut(pool) {
            pool.single_use_at = Some(now);
        }
    }

    /// Removes the acquisitions that get the error of a failed order: the first one, and if the error `is_final`, all
    /// that were waiting before the order was placed.
    pub(super) fn fail_order(&mut self, pool: &str, order: u64, is_final: bool) -> Vec<W> {
        let Some(pool) = self.pools.get_mut(pool) else {
            return Vec::new();
        };
        pool.orders.remove(&order);

        let earlier = pool.waiting.partition_point(|waiter| waiter.ticket < order);
        let count = if is_final { earlier.max(1) } else { 1 };
        pool.waiting
            .drain(..count.min(pool.waiting.len()))
            .map(|waiter| waiter.caller)
            .collect()
    }

    /// Records that an order was granted with this many copies. The caller must pass each to
    /// `check_in_granted`.
    pub(super) fn on_granted(&mut self, pool: &str, order: u64, copies: usize, now: Stamp) {
        if let Some(pool) = self.pools.get_mut(pool) {
            let ordered = pool.orders.remove(&order).unwrap_or(0);
            pool.is_stalled = false;
            pool.lent = pool.lent.saturating_add(copies);
            if copies < ordered {
                pool.contended_at = Some(now);
            }
        }
    }

    /// Like [`ClaimPools::check_in`], for a copy that was just granted. The controller chose this
    /// pool, so it does not yield.
    pub(super) fn check_in_granted(
        &mut self,
        pool: &str,
        claim: U,
        reusable: bool,
        now: Stamp,
    ) -> Checkin<U, W> {
        if reusable
            && let Some(own) = self.pools.get_mut(pool)
            && let Some(waiter) = own.waiting.pop_front()
        {
            return Checkin::Next(waiter.caller, claim);
        }
        self.check_in(pool, claim, reusable, now)
    }

    /// Checks in a copy after use. `reusable` means that it may be used again.
    pub(super) fn check_in(
        &mut self,
        pool: &str,
        claim: U,
        reusable: bool,
        now: Stamp,
    ) -> Checkin<U, W> {
        let reusable = reusable && !self.blocks_other_pool(pool);
        let Some(pool) = self.pools.get_mut(pool) else {
            return Checkin::Release(claim);
        };
        if reusable && let Some(waiter) = pool.waiting.pop_front() {
            return Checkin::Next(waiter.caller, claim);
        }

        pool.lent = pool.lent.saturating_sub(1);
        if !reusable {
            return Checkin::Release(claim);
        }
        pool.idle.push((claim, now));
        Checkin::Idle
    }

    /// Returns whether another pool of this client is waiting for one of this pool's limits or
    /// locks, and has precedence.
    fn blocks_other_pool(&self, name: &str) -> bool {
        let Some(pool) = self.pools.get(name) else {
            return false;
        };
        self.pools.iter().any(|(other, other_pool)| {
            other_pool.is_stalled
                && !other_pool.waiting.is_empty()
                && other != name
                && (pool.waiting.is_empty() || other_pool.scope.priority >= pool.scope.priority)
                && !other_pool.scope.names.is_disjoint(&pool.scope.names)
        })
    }

    /// Marks this pool's order as stalled, and removes the idle claims of all other pools that
    /// share a limit or lock with it.
    pub(super) fn evict_idle(&mut self, name: &str) -> Vec<U> {
        let Some(pool) = self.pools.get_mut(name) else {
            return Vec::new();
        };
        pool.is_stalled = true;

        let names = pool.scope.names.clone();
        let others = self.pools.iter_mut().filter(|(other, _)| *other != name);
        let competing = others.filter(|(_, other)| !other.scope.names.is_disjoint(&names));
        competing
            .flat_map(|(_, other)| other.take_idle(|_, _| true))
            .collect()
    }

    /// Removes the idle claims that match `predicate`.
    pub(super) fn take_idle(&mut self, mut predicate: impl FnMut(&U) -> bool) -> Vec<U> {
        self.pools
            .values_mut()
            .flat_map(|pool| pool.take_idle(|claim, _| predicate(claim)))
            .collect()
    }

    /// Removes claims that have been idle for too long, and drops unused pools.
    pub(super) fn expire(&mut self, now: Stamp) -> Vec<U> {
        let is_old = |_: &U, since: Stamp| now.at_most_since(since) >= IDLE_MAX;
        let old = self
            .pools
            .values_mut()
            .flat_map(|pool| pool.take_idle(is_old))
            .collect();
        self.pools
            .retain(|_, pool| !pool.is_cold(now) || pool.single_use_at.is_some());
        old
    }

    /// Returns whether no pool has an idle claim.
    pub(super) fn has_no_idle(&self) -> bool {
        self.pools.values().all(|pool| pool.idle.is_empty())
    }
}

impl<U, W, P> ClaimPool<U, W, P> {
    fn new(scope: PoolScope) -> Self {
        Self {
            plan: None,
            scope,
            idle: Vec::new(),
            lent: 0,
            waiting: VecDeque::new(),
            orders: BTreeMap::new(),
            is_stalled: false,
            last_used: None,
            single_use_at: None,
            contended_at: None,
        }
    }

    fn ordered(&self) -> usize {
        self.orders.values().sum()
    }

    /// Returns how many copies should be on order.
    ///
    /// With no copies in use, that is one per waiter. Otherwise it is at most the number in use,
    /// but at least one per long-waiting acquisition. If copies are returned quickly, further
    /// orders would only sit in the queue of a full limit, ahead of other clients.
    fn needs(&self, now: Stamp) -> usize {
        let waiting = self.waiting.len();
        let long = self
            .waiting
            .partition_point(|waiter| now.at_most_since(waiter.since) >= LONG_WAIT);
        let needs = match self.lent {
            0 => waiting,
            lent => waiting.min(lent).max(long),
        };
        needs.min(ORDERS_MAX)
    }

    /// Returns whether the pool has no claims, orders or waiters, and has not been used recently.
    fn is_cold(&self, now: Stamp) -> bool {
        let is_recent = self
            .last_used
            .is_some_and(|since| now.at_most_since(since) < HOT_WITHIN);
        let has_any = !self.idle.is_empty() || self.lent > 0 || !self.waiting.is_empty();
        !is_recent && !has_any && self.orders.is_empty()
    }

    fn take_idle(&mut self, mut predicate: impl FnMut(&U, Stamp) -> bool) -> Vec<U> {
        self.idle
            .extract_if(.., |(claim, since)| predicate(claim, *since))
            .map(|(claim, _)| claim)
            .collect()
    }
}

#[cfg(test)]
#[path = "claim_pool_tests.rs"]
mod tests;
