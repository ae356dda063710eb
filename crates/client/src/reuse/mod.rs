//! Claim pooling: a client that acquires frequently retains its claims briefly and passes them
//! between tasks in memory (docs/internals/design.md 5.8).
//!
//! Each pooled claim has a task that renews and releases it like any other. Each acquisition that
//! borrows it gets an inline guard, which is valid as long as the claim is. A claim may hold
//! several *copies* of the request, each serving one acquisition at a time. When another request is
//! waiting, the controller recalls copies, and they are released after their current uses.
//!
//! | module | purpose |
//! |---|---|
//! | `claim_pool` | idle copies and the acquisitions waiting for one; no I/O |
//! | `copies` | the copies of one claim |
//! | `waiting` | the task of an acquisition that is waiting for a copy |
//! | `allotments` | prefetched shares of rate limits; no I/O |
//! | `bucket`, `take_queue` | an allotment's token bucket, and the order of waiting takes; no I/O |
//! | `rate` | serves takes from allotments |
//! | `rate_debt`, `credit` | debts and refunds from `spent`; no I/O |
//! | `surplus` | releases claims immediately when a limit is paused or shrinks |
//! | this file | lends claims, orders more, and releases idle ones |
//!
//! Pooling is never used with an in-process store, which already decides in memory. Tested by
//! `tests/workloads` and `tests/it/sdk/reuse.rs`.

mod bucket;
mod copies;
mod credit;
mod owed;
mod parts;
mod rate;
mod shelf;
mod surplus;
mod take_queue;
mod waiting;

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::oneshot;

use crate::claim::{AcquireRequest, PendingAcquire, Recalled, Slots, begin};
use crate::data::{AcquireError, Plan, SeededBug, locked};
use crate::engine::{DrainReport, Engine, does_io};
use crate::hold::{EventKind, Hold, Intent, Lent, Under};

use copies::ReusedClaim;
pub(crate) use owed::{KnownLimit, Owed, Spend};
use rate::Rates;
use shelf::{ClaimOrder, PoolScope, Put};

/// After an order has been pending for this long, idle claims on the same limits are evicted.
const MAKE_WAY_AFTER: Duration = Duration::from_millis(20);
/// How often a pending order checks whether it is still needed. It is cancelled after two
/// consecutive negative checks.
const ORDERS_LOOK_EVERY: Duration = Duration::from_millis(100);
/// How often to check for claims that have been idle for too long.
const IDLE_LOOK_EVERY: Duration = Duration::from_millis(500);
/// How long dropping a client's last handle waits for the release of idle claims.
const RETURNED_WITHIN: Duration = Duration::from_millis(500);

/// Delivers a claim to a waiting acquisition.
type ReplyTo = oneshot::Sender<Result<ReusedClaim, AcquireError>>;

type Shelf = shelf::Shelf<ReusedClaim, ReplyTo, Arc<Plan>>;
/// The result of checking out a claim.
pub(crate) type Offer = shelf::Offer<ReusedClaim>;

/// A client's pooled claims and rate allotments. It lives as long as the client, a task that needs
/// it, or a guard that borrows a pooled claim.
pub(crate) struct Kept {
    engine: Arc<Engine>,
    /// The pooled claims.
    shelf: Mutex<Shelf>,
    /// The rate allotments.
    rates: Rates,
    /// Set when the last client handle is dropped, after which no claims are retained.
    keeps_nothing: AtomicBool,
    /// Whether the idle reaper task is running.
    looks_for_idle: AtomicBool,
}

impl Kept {
    /// Creates an empty cache.
    pub(crate) fn new(engine: Arc<Engine>) -> Arc<Self> {
        Arc::new(Self {
            engine,
            shelf: Mutex::default(),
            rates: Rates::default(),
            keeps_nothing: AtomicBool::new(false),
            looks_for_idle: AtomicBool::new(false),
        })
    }

    /// Returns the client's engine.
    pub(crate) fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }

    /// Closes the client and waits for all acquisitions to finish, for at most `within`.
    pub(crate) async fn drain(self: &Arc<Self>, within: Duration) -> DrainReport {
        let kept = Arc::clone(self);
        let release_idle = move || drop(kept.release_idle());
        self.engine.drain(within, release_idle).await
    }

    /// Blocking version of [`ReuseCache::drain`].
    pub(crate) fn drain_blocking(self: &Arc<Self>, within: Duration) -> DrainReport {
        let kept = Arc::clone(self);
        let release_idle = move || drop(kept.release_idle());
        self.engine.drain_blocking(within, release_idle)
    }

    fn shelf(&self) -> MutexGuard<'_, Shelf> {
        locked(&self.shelf)
    }

    /// Tries to check out a pooled claim for `plan`.
    pub(crate) fn ask(&self, plan: &Plan) -> Offer {
        let Some(pool) = plan.pool.as_deref() else {
            return Offer::Own;
        };
        let scope = || {
            let wanted = plan.wanted().into_iter();
            PoolScope {
                names: wanted.map(|it| format!("{}/{}", it.lock, it.key)).collect(),
                priority: plan.spec.priority.unwrap_or(0),
            }
        };
        self.shelf()
            .ask(pool, scope, self.engine.now(), ReusedClaim::is_usable)
    }

    /// Completes an acquisition immediately with a pooled claim.
    pub(crate) fn lend(
        self: &Arc<Self>,
        kept: ReusedClaim,
        shown: String,
    ) -> Result<PendingAcquire, AcquireError> {
        let hold = Arc::new(Hold::unnamed(self.engine.clock()));
        match self.engine.count(&hold) {
            Ok(task) => self.hand_to(&hold, task, kept, shown, Duration::ZERO),
            Err(error) => {
                self.put_back(kept);
                return Err(error);
            }
        }
        let slots = Slots::of(hold, Arc::clone(&self.engine));
        Ok(PendingAcquire::held_already(slots))
    }

    /// Attaches a pooled claim to an acquisition, which then holds its slots.
    fn hand_to(
        self: &Arc<Self>,
        hold: &Arc<Hold>,
        task: u64,
        kept: ReusedClaim,
        shown: String,
        waited: Duration,
    ) {
        if !self.engine.has_bug(SeededBug::UseNotRecorded) {
            self.engine.record.begin_use(kept.uid());
        }
        let claim = Arc::clone(kept.hold());
        let events = Arc::clone(self.engine.events());
        let event = events.emit(claim.name(), Some(kept.uid()), &shown, || {
            EventKind::Acquired { waited }
        });
        hold.set_acquired_event(event);
        let lent = Lent {
            under: Under::Claim {
                later: kept.use_once(),
                place: kept.place(),
                hold: claim,
            },
            shown,
            since: self.engine.now(),
            events,
        };
        let lender = Arc::clone(self);
        hold.begin_lent(lent, move |intent| {
            lender.end_use(kept, intent);
            lender.engine.uncount(task);
        });
    }

    /// Orders claims until the pending orders cover the demand.
    fn order(self: &Arc<Self>, pool: &Arc<str>) {
        loop {
            let ordered = self.shelf().order(pool, self.engine.now());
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
        let claim = fetched.map(|slots| (slots.hold().cloned(), slots));
        match claim {
            Ok((Some(hold), slots)) => {
                let uses = hold.grant(|it| it.uses);
                let copies = ReusedClaim::all_of(pool, hold, slots);
                let mut shelf = self.shelf();
                shelf.came(pool, order, copies.len(), self.engine.now());
                if uses == 1 {
                    shelf.note_plain(pool, self.engine.now());
                }
                drop(shelf);
                let is_new = !self.engine.has_bug(SeededBug::GrantReleasedUnused);
                for kept in copies {
                    self.put(kept, is_new);
                }
            }
            // Unreachable: every non-empty acquisition has a claim.
            Ok((None, _)) => self.shelf().end_order(pool, order),
            Err(error) => {
                let failed = self.shelf().fail_order(pool, order, !error.is_retryable());
                for waits in failed {
                    // The caller may be gone by now.
                    let _ = waits.send(Err(error.clone()));
                }
            }
        }
        self.order(pool);
    }

    /// Returns a copy to its pool after use.
    fn put_back(self: &Arc<Self>, kept: ReusedClaim) {
        self.put(kept, false);
    }

    /// Passes an unused copy to the next waiter, retains it as idle, or releases it.
    fn put(self: &Arc<Self>, mut kept: ReusedClaim, is_new: bool) {
        let pool = Arc::clone(kept.pool());
        loop {
            let ends = self.engine.is_closed() || self.keeps_nothing.load(Ordering::Acquire);
            let keeps = kept.is_usable() && !ends;
            let hold = Arc::clone(kept.hold());
            let put = if is_new {
                Shelf::put_granted
            } else {
                Shelf::put
            };
            let put = put(&mut self.shelf(), &pool, kept, keeps, self.engine.now());
            match put {
                Put::Next(waits, next) => match waits.send(Ok(next)) {
                    // The waiter has just given up.
                    Err(Ok(back)) => kept = back,
                    Ok(()) | Err(Err(_)) => return,
                },
                Put::Kept => {
                    // The controller may have recalled the claim just before it became idle.
                    if hold.allowed() < u32::MAX {
                        self.recall(&hold);
                    }
                    return self.look_for_idle();
                }
                Put::Leaves(kept) => {
                    drop(kept);
                    // Any acquisition that was waiting for this copy needs a replacement.
                    return self.order(&pool);
                }
            }
        }
    }

    /// Handles the drop of a guard that borrowed a pooled claim.
    fn end_use(self: &Arc<Self>, kept: ReusedClaim, intent: Intent) {
        if matches!(intent, Intent::Detach | Intent::Yield) {
            // The application may still be using the slots, so the claim stays marked as in use.
            kept.hold().intend(intent);
        } else {
            self.engine.record.end_use(kept.uid());
        }
        self.put_back(kept);
    }

    /// Returns the recall callback for a claim ordered with `plan`.
    fn when_recalled(self: &Arc<Self>, plan: &Arc<Plan>) -> Recalled {
        let (kept, plan) = (Arc::downgrade(self), Arc::clone(plan));
        Box::new(move |hold| {
            // If the cache is gone, there is nothing to release.
            let Some(kept) = kept.upgrade() else { return };
            kept.recall(hold);
            if hold.is_recalled() {
                kept.look_for_surplus(&plan);
            }
        })
    }

    /// Handles a recall by immediately releasing the claim's surplus idle copies.
    fn recall(&self, hold: &Arc<Hold>) {
        let mut surplus = None;
        let recalled = self.shelf().take_idle(|kept| {
            if !Arc::ptr_eq(kept.hold(), hold) {
                return false;
            }
            let left = surplus.get_or_insert_with(|| kept.surplus());
            let goes = *left > 0;
            *left = left.saturating_sub(1);
            goes
        });
        drop(recalled);
        if hold.is_recalled() {
            self.recall_part(hold);
        }
    }

    /// Releases all idle claims.
    fn release_idle(&self) -> Vec<Arc<Hold>> {
        let idle = self.shelf().take_idle(|_| true);
        let idle = idle.iter().map(|kept| Arc::clone(kept.hold()));
        idle.chain(self.release_parts()).collect()
    }

    /// Releases all idle claims when the last client handle is dropped, and waits briefly because
    /// the process may be about to exit.
    pub(crate) fn release_idle_now(self: &Arc<Self>) {
        self.keeps_nothing.store(true, Ordering::Release);
        let idle = self.release_idle();
        if idle.is_empty() || does_io() {
            return;
        }
        let (done, all_done) = std::sync::mpsc::sync_channel(1);
        self.engine.spawn(async move {
            for hold in idle {
                // A claim whose release is not acknowledged expires.
                let _ = hold.ended().await;
            }
            let _ = done.send(());
        });
        let _ = all_done.recv_timeout(RETURNED_WITHIN);
    }

    /// Spawns a task that releases claims that have been idle for too long. It runs until no idle
    /// claims or allotments remain.
    fn look_for_idle(self: &Arc<Self>) {
        if self.looks_for_idle.swap(true, Ordering::AcqRel) {
            return;
        }
        let kept = Arc::downgrade(self);
        self.engine.spawn(async move {
            loop {
                tokio::time::sleep(IDLE_LOOK_EVERY).await;
                let Some(kept) = kept.upgrade() else {
                    return;
                };
                let now = kept.engine.now();
                let old_parts = kept.rate_state().parts.expire(now);
                drop(old_parts);
                let mut shelf = kept.shelf();
                let old = shelf.expire(now);
                let is_done = shelf.has_no_idle() && kept.rate_state().parts.is_empty();
                if is_done {
                    kept.looks_for_idle.store(false, Ordering::Release);
                }
                drop(shelf);
                drop(old);
                if is_done {
                    return;
                }
            }
        });
    }
}

impl fmt::Debug for Kept {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ReuseCache").field(&self.engine).finish()
    }
}

/// Acquires the claim for an order from the server.
async fn fetch(kept: Arc<Kept>, pool: Arc<str>, order: ClaimOrder<Arc<Plan>>) {
    let mut ordered = order.copies;
    let request = AcquireRequest {
        recalled: Some(kept.when_recalled(&order.plan)),
        ..AcquireRequest::of(order.plan.copies(ordered))
    };
    let begun = match begin(&kept.engine, request) {
        Ok(begun) => begun,
        Err(error) => return kept.fetched(&pool, order.id, Err(error)),
    };
    let mut held = std::pin::pin!(begun.held());
    let mut was_too_many = false;
    let mut pause = MAKE_WAY_AFTER;
    loop {
        tokio::select! {
            biased;
            fetched = &mut held => return kept.fetched(&pool, order.id, fetched),
            () = tokio::time::sleep(pause) => {}
        }
        let in_the_way = kept.shelf().make_way(&pool);
        drop(in_the_way);
        if pause == ORDERS_LOOK_EVERY && ordered > 1 {
            // The claim is queued, so it will serve only one acquisition. Each of the others needs
            // its own claim in the queue.
            kept.shelf().note_scarce(&pool, order.id, kept.engine.now());
            ordered = 1;
            kept.order(&pool);
        }
        pause = ORDERS_LOOK_EVERY;
        let mut shelf = kept.shelf();
        let is_too_many = ordered == 1 && shelf.is_surplus(&pool, order.id, kept.engine.now());
        if is_too_many && was_too_many {
            // Returning drops `held`, which cancels the order.
            return shelf.end_order(&pool, order.id);
        }
        was_too_many = is_too_many;
    }
}
