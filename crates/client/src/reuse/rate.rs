//! Serves takes from rate allotments, so that a busy client does not need a request for each take
//! (docs/internals/design.md 5.9).
//!
//! An allotment's claim is renewed and released like any other. The controller recalls it when
//! other clients would wait too long, or when the rate changes. `allotments` decides how much may
//! be taken, and `take_queue` in which order. Tested by `tests/workloads` and
//! `tests/it/sdk/reuse_rate.rs`.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use sluice_api::Decay;
use tokio::sync::{Notify, oneshot};

use super::ReuseCache;
use super::allotments::{Allotment, Allotments, Take, TakeOutcome};
use super::bucket::{Bucket, allotment_size};
use super::take_queue::{TakeQueue, Ticket};
use crate::claim::{AcquireRequest, Caller, PendingAcquire, Slots, begin, launch};
use crate::data::{AcquireError, Found, LeaseState, Plan, Stamp, locked};
use crate::hold::{EventKind, Hold};

/// Another allotment is requested for a take that has to wait longer than this in total.
const ORDER_AFTER: Duration = Duration::from_millis(2);
/// The longest interval between two checks of the waiting takes, and of whether a requested
/// allotment is still needed.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The timeout for reading a limit.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The claim of an allotment. Dropping it releases the claim.
#[derive(Debug)]
pub(crate) struct AllotmentClaim {
    hold: Arc<Hold>,
    _slots: Slots,
    /// The limit's rate when the allotment was requested.
    rate: LimitRate,
}

/// The burst and refill of a limit.
#[derive(Clone, Copy, Debug, PartialEq)]
struct LimitRate {
    slots: u32,
    decay: Decay,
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
        Some(Self { slots, decay })
    }

    fn allotment_size(self, take: u32) -> Option<u32> {
        allotment_size(self.slots, self.decay, take)
    }

    /// Returns the allotment that a claim was granted, or `None` if the controller granted a single
    /// take instead.
    fn allotment(self, slots: Slots, size: u32, now: Stamp) -> Option<Allotment<AllotmentClaim>> {
        let hold = Arc::clone(slots.hold()?);
        let bucket = Bucket::new(size, hold.grant(|it| it.refill)?, now);
        let claim = AllotmentClaim {
            hold,
            _slots: slots,
            rate: self,
        };
        Some(Allotment::new(claim, bucket, now))
    }
}

impl AllotmentClaim {
    fn is_usable(&self) -> bool {
        self.hold.lease_state() == Some(LeaseState::Held) && !self.hold.is_recalled()
    }
}

impl ReuseCache {
    pub(super) fn rate_state(&self) -> MutexGuard<'_, RateState> {
        locked(&self.rates.state)
    }

    /// Starts a take of these slots.
    pub(crate) fn begin_take(
        self: &Arc<Self>,
        request: AcquireRequest,
        slots: Vec<(String, u32)>,
    ) -> Result<PendingAcquire, AcquireError> {
        let priority = request.plan.spec.priority.unwrap_or(0);
        let (take, now) = (Take { slots, priority }, self.engine.now());
        let outcome = self
            .rate_state()
            .allotments
            .try_take(&take, now, AllotmentClaim::is_usable);
        match outcome {
            TakeOutcome::Done if self.engine.is_closed() => Err(AcquireError::Closed),
            TakeOutcome::Done => {
                self.emit_taken(&request.plan, Duration::ZERO);
                Ok(PendingAcquire::ready(Slots::empty()))
            }
            TakeOutcome::Wait(_) if request.plan.may_wait() => self.wait_for_take(request, take),
            TakeOutcome::Wait(_) | TakeOutcome::NeedsClaim => begin(&self.engine, request),
        }
    }

    fn emit_taken(&self, plan: &Plan, waited: Duration) {
        let events = self.engine.events();
        events.emit("", None, &plan.summary, || EventKind::Acquired { waited });
    }

    fn wait_for_take(
        self: &Arc<Self>,
        request: AcquireRequest,
        take: Take,
    ) -> Result<PendingAcquire, AcquireError> {
        let hold = Hold::unnamed(self.engine.clock());
        launch(&self.engine, hold, |task_guard, hold, reply| {
            let cache = Arc::clone(self);
            let mut caller = Caller::new(&self.engine, &hold, request, reply);
            async move {
                // Keep the acquisition in the task count until this task finishes.
                let _task_guard = task_guard;
                let plan = Arc::clone(caller.plan());
                let taken = tokio::select! {
                    biased;
                    taken = cache.take_queued(&plan, take) => Some(taken),
                    _ = caller.gives_up() => None,
                };
                match taken {
                    Some(Ok(())) => {
                        caller.succeed();
                    }
                    Some(Err(error)) => caller.fail(error),
                    None => {}
                }
                hold.finish(Ok(()));
            }
        })
    }

    /// Waits in the queue until the take is debited from allotments, or granted to an ordinary
    /// claim.
    async fn take_queued(
        self: &Arc<Self>,
        plan: &Arc<Plan>,
        take: Take,
    ) -> Result<(), AcquireError> {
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
            return Ok(());
        }
        let own = begin(&self.engine, AcquireRequest::new(Plan::clone(plan)))?;
        own.held().await.map(drop)
    }

    fn enqueue(self: &Arc<Self>, take: Take, waiter: Waiter) -> Queued<'_> {
        let mut state = self.rate_state();
        state.allotments.set_waiting(&take, true);
        let ticket = state.queue.push(take, waiter);
        if std::mem::replace(&mut state.is_served, true) {
            self.rates.changed.notify_one();
        } else {
            self.engine.spawn(Arc::clone(self).serve_queue());
        }
        Queued(self, ticket)
    }

    /// Serves the queue until it is empty.
    async fn serve_queue(self: Arc<Self>) {
        while let Some(wait) = self.serve_once() {
            // Both outcomes lead to the next pass.
            let _ = tokio::time::timeout(wait, self.rates.changed.notified()).await;
        }
    }

    /// Serves the takes at the head of the queue, and requests missing allotments. Returns the time
    /// until the next pass, if any.
    fn serve_once(self: &Arc<Self>) -> Option<Duration> {
        let now = self.engine.now();
        let state = &mut *self.rate_state();
        let (allotments, queue) = (&mut state.allotments, &mut state.queue);
        let pass = queue.serve(now, |take| {
            allotments.take(take, now, AllotmentClaim::is_usable)
        });
        for (take, waiter, is_debited) in pass.finished {
            allotments.set_waiting(&take, false);
            // A caller that gives up leaves the queue on this thread, so it is still there.
            let _ = waiter.debited.send(is_debited);
        }
        for limit in pass.starved {
            self.engine
                .spawn(Arc::clone(self).disable_allotments(limit));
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
                let (plan, take) = (Arc::clone(&waiter.plan), take.clone());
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
        if let Some((rate, size)) = sizes.and_then(|sizes| sizes.get(index).copied()) {
            match self
                .claim_allotment(plan.allotment(index, size), limit)
                .await
            {
                Ok(None) => {}
                granted => {
                    let slots = granted.ok().flatten();
                    allotment = slots.and_then(|it| rate.allotment(it, size, self.engine.now()));
                    if allotment.is_none() {
                        // Ordinary claims work with any controller, and report an error to each caller.
                        self.mark_unsupported(limit);
                    }
                }
            }
        }
        self.rate_state()
            .allotments
            .ordered(limit, take.priority, allotment);
        self.rates.changed.notify_one();
        self.spawn_idle_reaper();
    }

    /// Stops using allotments of a limit for a while, because this client's share is too small for
    /// its takes. They would be recalled before they are used, and a released allotment counts as
    /// fully used. Does nothing if the limit is paused, which also explains the shortage.
    async fn disable_allotments(self: Arc<Self>, limit: String) {
        let status = self.engine.read_limit(&limit, READ_TIMEOUT).await;
        if status.found.is_some_and(|found| found.idle.is_empty()) {
            self.mark_unsupported(&limit);
            drop(self.remove_allotments(|key, _| key == limit));
            self.rates.changed.notify_one();
        }
    }

    fn mark_unsupported(&self, limit: &str) {
        self.rate_state()
            .allotments
            .mark_unsupported(limit, self.engine.now());
    }

    /// Reads all limits of a take, and returns the allotment size for each. Returns `None` if one
    /// has no suitable size, because the take then needs an ordinary claim for all of them.
    async fn read_allotment_sizes(
        &self,
        plan: &Plan,
        take: &Take,
    ) -> Option<Vec<(LimitRate, u32)>> {
        let statuses = self.engine.store().limit_statuses(&plan.wanted()).await;
        let mut sizes = Vec::new();
        for (index, (limit, slots)) in take.slots.iter().enumerate() {
            let found = statuses.get(index).and_then(|it| it.found.as_ref());
            let rate = found.and_then(LimitRate::of);
            match rate.filter(|rate| rate.allotment_size(1).is_some()) {
                None => self.mark_unsupported(limit),
                Some(rate) => match rate.allotment_size(*slots) {
                    Some(size) => sizes.push((rate, size)),
                    None => self.rate_state().allotments.mark_too_large(limit, *slots),
                },
            }
        }
        (sizes.len() == take.slots.len()).then_some(sizes)
    }

    /// Waits for the grant of an allotment's claim. Returns `None` once no take is waiting for the
    /// limit.
    async fn claim_allotment(
        self: &Arc<Self>,
        plan: Plan,
        limit: &str,
    ) -> Result<Option<Slots>, AcquireError> {
        let request = AcquireRequest {
            on_recall: Some(self.recall_callback(&Arc::new(plan.clone()))),
            ..AcquireRequest::new(plan)
        };
        let mut held = std::pin::pin!(begin(&self.engine, request)?.held());
        loop {
            if let Ok(granted) = tokio::time::timeout(POLL_INTERVAL, &mut held).await {
                return granted.map(Some);
            }
            if !self.rate_state().allotments.is_waited_for(limit) {
                // Dropping `held` withdraws the claim.
                return Ok(None);
            }
        }
    }

    /// Releases an allotment that the controller recalled. That is possible immediately, because
    /// takes hold nothing.
    pub(super) fn recall_allotment(&self, hold: &Arc<Hold>) {
        drop(self.remove_allotments(|_, allotment| Arc::ptr_eq(&allotment.hold, hold)));
    }

    /// Releases the other allotments of a recalled allotment's limit, if its rate has changed since
    /// they were granted.
    pub(super) fn release_stale_allotments(self: &Arc<Self>, allotment: &Plan) {
        let Some(wanted) = allotment.wanted().pop() else {
            return;
        };
        if !self.rate_state().allotments.has_any(&wanted.key) {
            return;
        }
        let cache = Arc::clone(self);
        self.engine.spawn(async move {
            let store = cache.engine.store();
            let limits = store.limit_statuses(std::slice::from_ref(&wanted)).await;
            let Some(limit) = limits.into_iter().next().and_then(|limit| limit.found) else {
                return;
            };
            let rate = LimitRate::of(&limit).filter(|_| limit.idle.is_empty());
            drop(cache.remove_allotments(|key, allotment| {
                key == wanted.key && Some(allotment.rate) != rate
            }));
        });
    }

    /// Releases all allotments.
    pub(super) fn release_allotments(&self) -> Vec<Arc<Hold>> {
        let allotments = self.remove_allotments(|_, _| true);
        allotments
            .iter()
            .map(|allotment| Arc::clone(&allotment.hold))
            .collect()
    }

    /// Removes the matching allotments. The caller drops them, so that their claims are released
    /// outside the lock.
    fn remove_allotments(
        &self,
        predicate: impl Fn(&str, &AllotmentClaim) -> bool,
    ) -> Vec<AllotmentClaim> {
        self.rate_state().allotments.remove(predicate)
    }
}
