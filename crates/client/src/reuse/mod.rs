//! Claim pooling: a client that acquires frequently retains its claims briefly and passes them
//! between tasks in memory (docs/internals/design.md 5.8).
//!
//! Each pooled claim has a task that renews and releases it like any other. Each acquisition that
//! borrows it gets an inline guard, which is valid as long as the claim is. A claim may hold
//! several *copies* of the request, each serving one acquisition at a time. When another request is
//! waiting, the controller recalls copies, and they are released after their current uses. A
//! claim with slot names has one copy, and is also recalled when one of its names is paused or
//! retired.
//!
//! | module | purpose |
//! |---|---|
//! | `claim_pool` | idle copies and the acquisitions waiting for one; no I/O |
//! | `copies` | the copies of one claim |
//! | `waiting` | the task of an acquisition that is waiting for a copy |
//! | `allotments` | prefetched shares of rate limits; no I/O |
//! | `bucket`, `take_queue` | an allotment's token bucket, and the order of waiting takes; no I/O |
//! | `rate` | serves takes from allotments |
//! | this file | lends claims, orders more, and releases idle ones |
//!
//! Pooling is never used with an in-process store, which already decides in memory. Tested by
//! `tests/sdk-sim` and `tests/it/sdk/reuse.rs`.
//!
//! A claim is marked as in use before its guard is returned, because a killed process's children
//! may keep working. `detach` rejects any claim that could be shared, or applications would fail
//! only under load.

mod allotments;
mod bucket;
mod claim_pool;
mod copies;
mod rate;
mod take_queue;
mod waiting;

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};

use crate::claim::{PendingAcquire, RecallCallback, Slots, Submission, begin_dedicated};
use crate::data::{AcquireError, Plan, locked};
use crate::engine::{DrainReport, Engine, is_io_thread};
use crate::holder::{BackingClaim, EventKind, HolderState, InlineGuard, Intent};

use claim_pool::{Checkin, ClaimOrder, PoolScope};
use copies::ReusedClaim;
use rate::Rates;

/// After an order has been pending for this long, idle claims on the same limits are evicted.
const EVICT_AFTER: Duration = Duration::from_millis(20);
/// How often a pending order checks whether it is still needed. It is cancelled after two
/// consecutive negative checks.
const ORDER_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often to check for claims that have been idle for too long.
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long dropping a client's last handle waits for the release of idle claims.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);

/// Delivers a claim to a waiting acquisition.
type ReplyTo = oneshot::Sender<Result<ReusedClaim, AcquireError>>;

type ClaimPools = claim_pool::ClaimPools<ReusedClaim, ReplyTo, Arc<Plan>>;
/// The result of checking out a claim.
pub(crate) type Checkout = claim_pool::Checkout<ReusedClaim>;

/// A client's pooled claims and rate allotments. It lives as long as the client, a task that needs
/// it, or a guard that borrows a pooled claim.
pub(crate) struct ReuseCache {
    engine: Arc<Engine>,
    /// The pooled claims.
    pools: Mutex<ClaimPools>,
    /// The rate allotments.
    rates: Rates,
    /// Set when the last client handle is dropped, after which no claims are retained.
    is_disabled: AtomicBool,
    /// Whether the idle reaper task is running.
    reaper_running: AtomicBool,
    /// Makes the orders of pools without waiters withdraw their claims.
    withdraw_orders: Notify,
}

impl ReuseCache {
    /// Creates an empty cache.
    pub(crate) fn new(engine: Arc<Engine>) -> Arc<Self> {
        Arc::new(Self {
            engine,
            pools: Mutex::default(),
            rates: Rates::default(),
            is_disabled: AtomicBool::new(false),
            reaper_running: AtomicBool::new(false),
            withdraw_orders: Notify::new(),
        })
    }

    /// Returns the client's engine.
    pub(crate) fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }

    /// Closes the client and waits for all acquisitions to finish, for at most `within`.
    pub(crate) async fn drain(self: &Arc<Self>, within: Duration) -> DrainReport {
        let cache = Arc::clone(self);
        let release_idle = move || drop(cache.release_idle());
        self.engine.drain(within, release_idle).await
    }

    /// Blocking version of [`ReuseCache::drain`].
    pub(crate) fn drain_blocking(self: &Arc<Self>, within: Duration) -> DrainReport {
        let cache = Arc::clone(self);
        let release_idle = move || drop(cache.release_idle());
        self.engine.drain_blocking(within, release_idle)
    }

    fn pools(&self) -> MutexGuard<'_, ClaimPools> {
        locked(&self.pools)
    }

    /// Tries to check out a pooled claim for `plan`.
    pub(crate) fn check_out(&self, plan: &Plan) -> Checkout {
        let Some(pool) = plan.pool.as_deref() else {
            return Checkout::Dedicated;
        };

        let scope = || {
            let wanted = plan.wanted().into_iter();
            PoolScope {
                names: wanted
                    .map(|wanted| format!("{}/{}", wanted.lock, wanted.key))
                    .collect(),
                priority: plan.spec.priority.unwrap_or(0),
            }
        };
        self.pools()
            .check_out(pool, scope, self.engine.now(), ReusedClaim::is_usable)
    }

    /// Completes an acquisition immediately with a pooled claim.
    pub(crate) fn lend(
        self: &Arc<Self>,
        copy: ReusedClaim,
        description: String,
    ) -> Result<PendingAcquire, AcquireError> {
        let holder_state = Arc::new(HolderState::unnamed(self.engine.clock()));
        match self.engine.track_task(&holder_state) {
            Ok(task) => self.attach(&holder_state, task, copy, description, Duration::ZERO),
            Err(error) => {
                self.check_in_used(copy);
                return Err(error);
            }
        }

        let slots = Slots::new(holder_state, Arc::clone(&self.engine));
        Ok(PendingAcquire::ready(slots))
    }

    /// Attaches a pooled claim to an acquisition, which then holds its slots.
    fn attach(
        self: &Arc<Self>,
        holder_state: &Arc<HolderState>,
        task: u64,
        copy: ReusedClaim,
        description: String,
        waited: Duration,
    ) {
        self.engine.idle_claims.begin_use(copy.uid());

        let claim = Arc::clone(copy.holder_state());
        let events = Arc::clone(self.engine.events());
        let event = events.emit(claim.name(), Some(copy.uid()), &description, || {
            EventKind::Acquired { waited }
        });
        holder_state.set_acquired_event(event);

        let inline = InlineGuard {
            backing: BackingClaim::Claim {
                uses_left: copy.use_once(),
                index: copy.index(),
                holder_state: claim,
            },
            description,
            since: self.engine.now(),
            events,
        };
        let lender = Arc::clone(self);
        holder_state.begin_inline(inline, move |intent| {
            lender.end_use(copy, intent);
            lender.engine.untrack_task(task);
        });
    }

    /// Orders claims until the pending orders cover the demand.
    fn order_claims(self: &Arc<Self>, pool: &Arc<str>) {
        loop {
            let ordered = self.pools().next_order(pool, self.engine.now());
            let Some(ordered) = ordered else { return };
            self.engine
                .spawn(fetch(Arc::clone(self), Arc::clone(pool), ordered));
        }
    }

    /// Handles the result of an order.
    fn fetched(
        self: &Arc<Self>,
        pool: &Arc<str>,
        order: u64,
        fetched: Result<Slots, AcquireError>,
    ) {
        let claim = fetched.map(|slots| (slots.holder_state().cloned(), slots));
        match claim {
            Ok((Some(holder_state), slots)) => {
                let uses = holder_state.grant(|grant| grant.uses);
                let copies = ReusedClaim::split(pool, holder_state, slots);

                let mut pools = self.pools();
                pools.on_granted(pool, order, copies.len(), self.engine.now());
                if uses == 1 {
                    pools.mark_single_use(pool, self.engine.now());
                }
                drop(pools);

                for copy in copies {
                    self.check_in_granted(copy);
                }
            }
            // Unreachable: every non-empty acquisition has a claim.
            Ok((None, _)) => self.pools().end_order(pool, order),
            Err(error) => {
                let failed = self.pools().fail_order(pool, order, !error.is_retryable());
                for waiter in failed {
                    // The caller may be gone by now.
                    let _ = waiter.send(Err(error.clone()));
                }
            }
        }

        self.order_claims(pool);
    }

    /// Adds a copy of a newly granted claim to its pool.
    fn check_in_granted(self: &Arc<Self>, copy: ReusedClaim) {
        self.check_in(copy, true);
    }

    /// Returns a copy to its pool after use.
    fn check_in_used(self: &Arc<Self>, copy: ReusedClaim) {
        self.check_in(copy, false);
    }

    /// Passes an unused copy to the next waiter, retains it as idle, or releases it.
    fn check_in(self: &Arc<Self>, mut copy: ReusedClaim, is_new: bool) {
        let pool = Arc::clone(copy.pool());
        loop {
            let is_closing = self.engine.is_closed() || self.is_disabled.load(Ordering::Acquire);
            let is_usable = if is_new {
                copy.is_usable_once()
            } else {
                copy.is_usable()
            };
            let reusable = is_usable && !is_closing;
            let holder_state = Arc::clone(copy.holder_state());

            let check_in = if is_new {
                ClaimPools::check_in_granted
            } else {
                ClaimPools::check_in
            };
            let check_in = check_in(&mut self.pools(), &pool, copy, reusable, self.engine.now());
            match check_in {
                Checkin::Next(waiter, next) => match waiter.send(Ok(next)) {
                    // The waiter has just given up.
                    Err(Ok(back)) => copy = back,
                    Ok(()) | Err(Err(_)) => return,
                },
                Checkin::Idle => {
                    // The controller may have recalled the claim just before it became idle.
                    if holder_state.allowed() < u32::MAX {
                        self.recall(&holder_state);
                    }
                    return self.spawn_idle_reaper();
                }
                Checkin::Release(copy) => {
                    drop(copy);
                    // Any acquisition that was waiting for this copy needs a replacement.
                    return self.order_claims(&pool);
                }
            }
        }
    }

    /// Handles the drop of a guard that borrowed a pooled claim.
    fn end_use(self: &Arc<Self>, copy: ReusedClaim, intent: Intent) {
        if matches!(intent, Intent::Detach | Intent::Yield) {
            // The application may still be using the slots, so the claim stays marked as in use.
            copy.holder_state().set_intent(intent);
        } else {
            self.engine.idle_claims.end_use(copy.uid());
        }
        self.check_in_used(copy);
    }

    /// Returns the recall callback for a pooled claim or an allotment.
    fn recall_callback(self: &Arc<Self>) -> RecallCallback {
        let cache = Arc::downgrade(self);
        Box::new(move |holder_state| {
            // If the cache is gone, there is nothing to release.
            if let Some(cache) = cache.upgrade() {
                cache.recall(holder_state);
            }
        })
    }

    /// Handles a recall by immediately releasing the claim's surplus idle copies.
    fn recall(&self, holder_state: &Arc<HolderState>) {
        let mut surplus = None;
        let recalled = self.pools().take_idle(|copy| {
            if !Arc::ptr_eq(copy.holder_state(), holder_state) {
                return false;
            }
            let left = surplus.get_or_insert_with(|| copy.surplus());
            let is_surplus = *left > 0;
            *left = left.saturating_sub(1);
            is_surplus
        });
        drop(recalled);

        if holder_state.grant(|grant| grant.refill.is_some()) {
            self.release_unwanted_allotments();
        }
    }

    /// Releases all idle claims.
    fn release_idle(&self) -> Vec<Arc<HolderState>> {
        let idle = self.pools().take_idle(|_| true);
        idle.iter()
            .map(|copy| Arc::clone(copy.holder_state()))
            .chain(self.release_allotments())
            .collect()
    }

    /// Releases all idle claims when the last client handle is dropped, and waits briefly because
    /// the process may be about to exit.
    pub(crate) fn release_idle_now(self: &Arc<Self>) {
        self.is_disabled.store(true, Ordering::Release);
        let idle = self.release_idle();
        if idle.is_empty() || is_io_thread() {
            return;
        }

        let (done, all_done) = std::sync::mpsc::sync_channel(1);
        self.engine.spawn(async move {
            for holder_state in idle {
                // A claim whose release is not acknowledged expires.
                let _ = holder_state.finished().await;
            }
            let _ = done.send(());
        });
        let _ = all_done.recv_timeout(RELEASE_TIMEOUT);
    }

    /// Spawns a task that releases claims that have been idle for too long. It runs until no idle
    /// claims or allotments remain.
    fn spawn_idle_reaper(self: &Arc<Self>) {
        if self.reaper_running.swap(true, Ordering::AcqRel) {
            return;
        }

        let cache = Arc::downgrade(self);
        self.engine.spawn(async move {
            loop {
                tokio::time::sleep(IDLE_POLL_INTERVAL).await;
                let Some(cache) = cache.upgrade() else {
                    return;
                };

                let now = cache.engine.now();
                cache.release_unwanted_allotments();
                let expired_allotments = cache.rate_state().allotments.expire(now);
                drop(expired_allotments);

                let mut pools = cache.pools();
                let old = pools.expire(now);
                let is_done = pools.has_no_idle() && cache.rate_state().allotments.is_empty();
                if is_done {
                    cache.reaper_running.store(false, Ordering::Release);
                }
                drop(pools);
                drop(old);

                if is_done {
                    return;
                }
            }
        });
    }
}

impl fmt::Debug for ReuseCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ReuseCache").field(&self.engine).finish()
    }
}

/// Acquires the claim for an order from the server.
async fn fetch(cache: Arc<ReuseCache>, pool: Arc<str>, order: ClaimOrder<Arc<Plan>>) {
    let mut ordered = order.copies;
    let submission =
        Submission::background(order.plan.copies(ordered), Some(cache.recall_callback()));
    let pending = match begin_dedicated(&cache.engine, submission) {
        Ok(pending) => pending,
        Err(error) => return cache.fetched(&pool, order.id, Err(error)),
    };

    let mut held = std::pin::pin!(pending.held());
    let mut was_too_many = false;
    let mut interval = EVICT_AFTER;
    loop {
        tokio::select! {
            biased;
            fetched = &mut held => return cache.fetched(&pool, order.id, fetched),
            () = abandoned(&cache, &pool) => return cache.pools().end_order(&pool, order.id),
            () = tokio::time::sleep(interval) => {}
        }

        let evicted = cache.pools().evict_idle(&pool);
        drop(evicted);
        if interval == ORDER_POLL_INTERVAL && ordered > 1 {
            // The claim is queued, so it will serve only one acquisition. Each of the others needs
            // its own claim in the queue.
            cache
                .pools()
                .mark_contended(&pool, order.id, cache.engine.now());
            ordered = 1;
            cache.order_claims(&pool);
        }
        interval = ORDER_POLL_INTERVAL;

        let mut pools = cache.pools();
        let is_too_many = ordered == 1 && pools.is_surplus(&pool, order.id, cache.engine.now());
        if is_too_many && was_too_many {
            // Returning drops `held`, which cancels the order.
            return pools.end_order(&pool, order.id);
        }
        was_too_many = is_too_many;
    }
}

/// Waits until an expired timeout has left a pool without waiters.
async fn abandoned(cache: &ReuseCache, pool: &str) {
    loop {
        cache.withdraw_orders.notified().await;
        if !cache.pools().has_waiters(pool) {
            return;
        }
    }
}
