//! Serves takes from rate allotments, so that a busy client does not need a request for each take
//! (docs/internals/design.md 5.9).
//!
//! An allotment's claim is renewed and released like any other. The controller recalls it when
//! other clients would wait too long, or when the limit changes. `allotments` decides how much may
//! be taken, and `take_queue` in which order. Tested by `tests/sdk-sim` and
//! `tests/it/sdk/reuse_rate.rs`.
//!
//! A take falls back to an ordinary claim after a short wait for allotments, so that clients cannot
//! deadlock on each other's. While nothing waits at a limit, each further allotment is larger, so
//! shares are equal only to within one such allotment.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use sluice_api::Decay;
use tokio::sync::{Notify, oneshot};

use super::ReuseCache;
use super::allotments::{Allotment, Allotments, Recall, Take, TakeOutcome};
use super::bucket::{Bucket, allotment_size};
use super::take_queue::{TakeQueue, Ticket};
use crate::claim::{Caller, PendingAcquire, Slots, Submission, begin_dedicated, launch};
use crate::data::{AcquireError, Found, LeaseState, Plan, Stamp, locked};
use crate::holder::{EventKind, Grant, HolderState};
use crate::store::try_read_limit;

/// Another allotment is requested for a take that has to wait longer than this in total.
const ORDER_AFTER: Duration = Duration::from_millis(2);
/// The longest interval between two checks of the waiting takes, and of whether a requested
/// allotment is still needed.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// An enlarged allotment has at most the limit's slots divided by this, which bounds how unequal
/// the shares of clients can become.
const ENLARGED_PER_LIMIT: u32 = 8;
/// It also has at most the free slots divided by this, so that those of several clients fit.
const ENLARGED_PER_FREE_SLOTS: u32 = 4;

/// The claim of an allotment. Dropping it releases the claim.
#[derive(Debug)]
pub(crate) struct AllotmentClaim {
    holder_state: Arc<HolderState>,
    _slots: Slots,
}

/// The burst, refill and free slots of a limit.
#[derive(Clone, Copy, Debug, PartialEq)]
struct LimitRate {
    slots: u32,
    decay: Decay,
    /// The slots that were free at the last status write, or zero if a request was waiting.
    uncontended: u32,
}

/// The size of an allotment to request, in slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OrderSize {
    /// The smallest suitable size, which waits in the limit's queue.
    Usual(u32),
    /// A multiple of that size. It is withdrawn unless it is granted promptly, because it may never
    /// fit.
    Enlarged(u32),
}

impl OrderSize {
    fn slots(self) -> u32 {
        match self {
            Self::Usual(slots) | Self::Enlarged(slots) => slots,
        }
    }
}

/// A client's allotments, and the takes that are waiting for them.
#[derive(Debug, Default)]
pub(crate) struct Rates {
    state: Mutex<RateState>,
    /// Wakes the task that serves the queue.
    changed: Notify,
}

#[derive(Debug, Default)]
pub(super) struct RateState {
    pub(super) allotments: Allotments<AllotmentClaim>,
    queue: TakeQueue<Waiter>,
    is_served: bool,
}

/// The caller of a waiting take.
#[derive(Debug)]
struct Waiter {
    plan: Arc<Plan>,
    since: Stamp,
    /// Receives true if the take was debited, and false if it needs an ordinary claim.
    debited: oneshot::Sender<bool>,
}

/// Removes a take from the queue when dropped.
struct Queued<'a>(&'a ReuseCache, Ticket);

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        let mut state = self.0.rate_state();
        if let Some((take, _)) = state.queue.remove(self.1) {
            state.allotments.set_waiting(&take, false);
            self.0.rates.changed.notify_one();
        }
    }
}

impl LimitRate {
    fn of(limit: &Found) -> Option<Self> {
        let slots = u32::try_from(limit.slots?).ok()?;
        let decay = limit.decay?;
        let used = limit.held.saturating_add(limit.coming_back);
        let uncontended = match limit.waiting {
            0 => slots.saturating_sub(u32::try_from(used).unwrap_or(u32::MAX)),
            _ => 0,
        };
        Some(Self {
            slots,
            decay,
            uncontended,
        })
    }

    fn allotment_size(self, take: u32) -> Option<u32> {
        allotment_size(self.slots, self.decay, take)
    }

    /// Returns the size to request for takes of this size, from a pool that may grow by `growth`
    /// slots.
    fn order_size(self, take: u32, growth: u32) -> Option<OrderSize> {
        let usual = self.allotment_size(take)?;
        let largest = growth
            .min(self.slots / ENLARGED_PER_LIMIT)
            .min(self.uncontended / ENLARGED_PER_FREE_SLOTS);

        // A multiple loses no more of its refill to rounding than the usual size.
        Some(match largest / usual {
            0 | 1 => OrderSize::Usual(usual),
            factor => OrderSize::Enlarged(factor * usual),
        })
    }
}

impl AllotmentClaim {
    /// Returns the allotment that a claim was granted, or `None` if the controller granted a single
    /// take instead.
    fn allotment(slots: Slots, size: u32, now: Stamp) -> Option<Allotment<Self>> {
        let holder_state = Arc::clone(slots.holder_state()?);
        let bucket = Bucket::new(size, holder_state.grant(|grant| grant.refill)?, now);
        let claim = Self {
            holder_state,
            _slots: slots,
        };
        Some(Allotment::new(claim, bucket, now))
    }

    fn is_usable(&self) -> bool {
        self.holder_state.lease_state() == Some(LeaseState::Held)
    }
}

impl ReuseCache {
    pub(super) fn rate_state(&self) -> MutexGuard<'_, RateState> {
        locked(&self.rates.state)
    }

    /// Starts a take of these slots.
    pub(crate) fn begin_take(
        self: &Arc<Self>,
        submission: Submission,
        slots: Vec<(String, u32)>,
    ) -> Result<PendingAcquire, AcquireError> {
        let priority = submission.plan.spec.priority.unwrap_or(0);
        let take = Take { slots, priority };
        let now = self.engine.now();
        let outcome = self
            .rate_state()
            .allotments
            .try_take(&take, now, AllotmentClaim::is_usable);

        match outcome {
            TakeOutcome::Done if self.engine.is_closed() => Err(AcquireError::Closed),
            TakeOutcome::Done => {
                self.emit_taken(&submission.plan, Duration::ZERO);
                Ok(PendingAcquire::ready(Slots::empty()))
            }
            TakeOutcome::Wait(_) if submission.plan.may_wait() => {
                self.wait_for_take(submission, take)
            }
            TakeOutcome::Wait(_) | TakeOutcome::NeedsClaim => {
                begin_dedicated(&self.engine, submission)
            }
        }
    }

    fn emit_taken(&self, plan: &Plan, waited: Duration) {
        self.engine
            .events()
            .emit("", None, &plan.summary, || EventKind::Acquired { waited });
    }

    fn wait_for_take(
        self: &Arc<Self>,
        submission: Submission,
        take: Take,
    ) -> Result<PendingAcquire, AcquireError> {
        let holder_state = HolderState::unnamed(self.engine.clock());
        launch(
            &self.engine,
            holder_state,
            |task_guard, holder_state, reply| {
                let cache = Arc::clone(self);
                let mut caller = Caller::new(&self.engine, &holder_state, submission, reply);
                async move {
                    // Keep the acquisition in the task count until this task finishes.
                    let _task_guard = task_guard;
                    let plan = Arc::clone(caller.plan());
                    let taken = tokio::select! {
                        biased;
                        taken = cache.take_queued(&plan, take) => Some(taken),
                        _ = caller.wait_for_give_up() => None,
                    };

                    match taken {
                        Some(Ok(grant)) => {
                            holder_state.grant(|current| *current = grant);
                            caller.succeed();
                        }
                        Some(Err(error)) => caller.fail(error),
                        None => {}
                    }
                    holder_state.finish(Ok(()));
                }
            },
        )
    }

    /// Waits in the queue until the take is debited from allotments, or granted to an ordinary
    /// claim. Returns that claim's grant.
    async fn take_queued(
        self: &Arc<Self>,
        plan: &Arc<Plan>,
        take: Take,
    ) -> Result<Grant, AcquireError> {
        let started = self.engine.now();
        let (debited, served) = oneshot::channel();
        let waiter = Waiter {
            plan: Arc::clone(plan),
            since: started,
            debited,
        };
        let _queued = self.enqueue(take, waiter);

        if served.await == Ok(true) {
            self.emit_taken(plan, self.engine.now().at_most_since(started));
            return Ok(Grant::default());
        }

        let own = begin_dedicated(
            &self.engine,
            Submission::background(Plan::clone(plan), None),
        )?;
        let slots = own.held().await?;
        Ok(slots
            .holder_state()
            .map(|holder_state| holder_state.grant(std::mem::take))
            .unwrap_or_default())
    }

    fn enqueue(self: &Arc<Self>, take: Take, waiter: Waiter) -> Queued<'_> {
        let mut state = self.rate_state();
        state.allotments.set_waiting(&take, true);
        let ticket = state.queue.push(take, waiter, self.engine.now());

        if std::mem::replace(&mut state.is_served, true) {
            self.rates.changed.notify_one();
        } else {
            self.engine.spawn(Arc::clone(self).serve_queue());
        }
        Queued(self, ticket)
    }

    /// Serves the queue until it is empty.
    async fn serve_queue(self: Arc<Self>) {
        loop {
            let wait = self.serve_once();
            // An allotment that was recalled together with its grant has now served one pass.
            // Otherwise a client that is slow to observe its grants would starve.
            self.release_unwanted_allotments();
            let Some(wait) = wait else { return };
            // Both outcomes lead to the next pass.
            let _ = tokio::time::timeout(wait, self.rates.changed.notified()).await;
        }
    }

    /// Serves the takes at the head of the queue, and requests missing allotments. Returns the time
    /// until the next pass, if any.
    fn serve_once(self: &Arc<Self>) -> Option<Duration> {
        let now = self.engine.now();
        let state = &mut *self.rate_state();
        let allotments = &mut state.allotments;
        let queue = &mut state.queue;

        let pass = queue.serve(now, |take| {
            allotments.take(take, now, AllotmentClaim::is_usable)
        });
        for (take, waiter, is_debited) in pass.finished {
            allotments.set_waiting(&take, false);
            // A caller that gives up leaves the queue on this thread, so it is still there.
            let _ = waiter.debited.send(is_debited);
        }

        let mut next_pass = POLL_INTERVAL;
        for (ticket, shortage) in pass.shortages {
            let wait = shortage.wait.unwrap_or(POLL_INTERVAL);
            next_pass = next_pass.min(wait);
            if let Some((take, waiter)) = queue.get(ticket)
                && now.at_most_since(waiter.since) + wait > ORDER_AFTER
                && let Some((limit, _)) = take.slots.get(shortage.index)
                && allotments.order(limit, take.priority)
            {
                let plan = Arc::clone(&waiter.plan);
                let take = take.clone();
                let fetch = Arc::clone(self).fetch_allotment(plan, take, shortage.index);
                self.engine.spawn(fetch);
            }
        }

        state.is_served = !queue.is_empty();
        state.is_served.then_some(next_pass)
    }

    /// Requests an allotment of the limit with this index in the take.
    async fn fetch_allotment(self: Arc<Self>, plan: Arc<Plan>, take: Take, index: usize) {
        let Some((limit, _)) = take.slots.get(index) else {
            return;
        };

        let sizes = self.read_allotment_sizes(&plan, &take).await;
        let mut allotment = None;
        if let Some(size) = sizes.and_then(|sizes| sizes.get(index).copied()) {
            let granted = self
                .claim_allotment(plan.allotment(index, size.slots()), limit, size)
                .await;
            if let Some(granted) = granted.transpose() {
                let now = self.engine.now();
                allotment = granted
                    .ok()
                    .and_then(|slots| AllotmentClaim::allotment(slots, size.slots(), now));
                if allotment.is_none() {
                    // Ordinary claims work with any controller, and report an error to each caller.
                    self.suspend_orders(limit);
                }
            }
        }

        let mut state = self.rate_state();
        state.allotments.ordered(limit, take.priority, allotment);
        let is_served = state.is_served;
        drop(state);

        if is_served {
            self.rates.changed.notify_one()
        } else {
            self.release_unwanted_allotments()
        }
        self.spawn_idle_reaper();
    }

    fn suspend_orders(&self, limit: &str) {
        self.rate_state()
            .allotments
            .suspend_orders(limit, self.engine.now());
    }

    /// Reads all limits of a take, and returns the allotment size for each. Returns `None` if one
    /// has no suitable size, because the take then needs an ordinary claim for all of them.
    async fn read_allotment_sizes(&self, plan: &Plan, take: &Take) -> Option<Vec<OrderSize>> {
        let store = self.engine.store().as_ref();
        let wanted = plan.wanted();
        let reads = wanted.iter().map(|wanted| try_read_limit(store, wanted));
        let limits = futures::future::join_all(reads).await;

        let mut sizes = Vec::new();
        for (index, (limit, slots)) in take.slots.iter().enumerate() {
            let rate = limits
                .get(index)
                .and_then(Option::as_ref)
                .and_then(LimitRate::of);
            let growth = self.rate_state().allotments.growth(limit);
            match rate.filter(|rate| rate.allotment_size(1).is_some()) {
                None => self.suspend_orders(limit),
                Some(rate) => match rate.order_size(*slots, growth) {
                    Some(size) => sizes.push(size),
                    None => self.rate_state().allotments.mark_too_large(limit, *slots),
                },
            }
        }

        (sizes.len() == take.slots.len()).then_some(sizes)
    }

    /// Waits for the grant of an allotment's claim. Returns `None` once no take is waiting for the
    /// limit, or if an enlarged allotment is not granted promptly.
    async fn claim_allotment(
        self: &Arc<Self>,
        plan: Plan,
        limit: &str,
        size: OrderSize,
    ) -> Result<Option<Slots>, AcquireError> {
        let submission = Submission::background(plan, Some(self.recall_callback()));
        let mut held = std::pin::pin!(begin_dedicated(&self.engine, submission)?.held());
        loop {
            if let Ok(granted) = tokio::time::timeout(POLL_INTERVAL, &mut held).await {
                return granted.map(Some);
            }

            // Dropping `held` withdraws the claim.
            let allotments = &mut self.rate_state().allotments;
            if matches!(size, OrderSize::Enlarged(_)) {
                allotments.stop_growth(limit);
                return Ok(None);
            }
            if !allotments.is_waited_for(limit) {
                return Ok(None);
            }
        }
    }

    /// Releases the allotments that the controller recalled, or marked as contended while they are
    /// underused. That is possible immediately, because takes hold nothing.
    pub(super) fn release_unwanted_allotments(&self) {
        let recall = |claim: &AllotmentClaim| match claim.holder_state.allowed() {
            0 => Recall::Now,
            1 => Recall::IfUnderused,
            _ => Recall::None,
        };

        let now = self.engine.now();
        // The claims are released outside the lock.
        let unwanted = self.rate_state().allotments.remove_unwanted(now, recall);
        if !unwanted.is_empty() {
            self.rates.changed.notify_one();
        }
    }

    /// Releases all allotments.
    pub(super) fn release_allotments(&self) -> Vec<Arc<HolderState>> {
        let allotments = self.rate_state().allotments.remove_all();
        allotments
            .iter()
            .map(|claim| Arc::clone(&claim.holder_state))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::OrderSize::{Enlarged, Usual};
    use super::*;

    #[test]
    fn allotments_are_enlarged_only_while_the_limit_is_uncontended() {
        // The slots that the pool has, the limit's used slots, and its waiting requests.
        for (growth, held, waiting, expected) in [
            (0, 0, 0, Usual(1)),
            (4, 4, 0, Enlarged(4)),
            (40, 40, 0, Enlarged(12)),
            (40, 80, 0, Enlarged(5)),
            (40, 95, 0, Usual(1)),
            (40, 120, 0, Usual(1)),
            (40, 40, 1, Usual(1)),
        ] {
            let limit = Found {
                slots: Some(100),
                decay: Some(Decay {
                    slots: 1_000,
                    per_seconds: 1,
                }),
                held,
                waiting,
                ..Found::default()
            };
            let size = LimitRate::of(&limit).unwrap().order_size(1, growth);
            assert_eq!(size, Some(expected), "{growth} {held} {waiting}");
        }
    }
}
