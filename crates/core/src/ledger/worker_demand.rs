//! Decides which workers need a limit.
//!
//! A running holder always keeps its worker active, and so does a waiting request, with one
//! exception. A request that occupies a worker in one full family while it waits for another family
//! could deadlock. Such a worker therefore *yields* to a request that ranks earlier, as in
//! wound-wait. The first request never yields, so evictions cannot cycle.
//!
//! Tested in `tests/workers.rs`.

use std::collections::BTreeSet;

use super::Ledger;
use crate::data::{LedgerBug, LimitKey};
use crate::limit::Limit;

impl Ledger {
    /// Returns `true` if a limit must be created or retained for the requests that name it.
    pub(super) fn is_needed(&self, key: &LimitKey) -> bool {
        let yields = self.context.limits.get(key).is_some_and(Limit::yields);
        self.context.queues.is_wanted(key) && !yields || self.is_busy_worker(key)
    }

    /// Determines which registered workers of a family yield.
    pub(super) fn update_yielding_workers(&mut self, family: &LimitKey) {
        if self.context.limits.family(family).is_none() {
            return;
        }
        let yielding = self.yielding_workers(family).unwrap_or_default();
        let workers = self.context.limits.workers(family);
        let changed = workers.filter(|(key, limit)| limit.yields() != yielding.contains(*key));
        let changed: Vec<LimitKey> = changed.map(|(key, _)| key.clone()).collect();

        for key in changed {
            self.context
                .limits
                .get_or_insert(&key)
                .set_yields(yielding.contains(&key));
            self.work_queue.write(&key);
        }
    }

    fn yielding_workers(&self, family: &LimitKey) -> Option<BTreeSet<LimitKey>> {
        let limits = &self.context.limits;
        let queues = &self.context.queues;
        let registered = &limits.get(family)?.status()?.workers;
        let is_full = registered.len() >= limits.family(family)?.workers_max;
        if !is_full || self.context.has_bug(LedgerBug::WorkersNeverYield) {
            return None;
        }

        let workers = registered.iter().map(|worker| family.child(worker));
        let mut stalled: BTreeSet<LimitKey> = workers.filter(|key| self.is_stalled(key)).collect();
        if stalled.is_empty() {
            return None;
        }

        let waiting = limits
            .workers(family)
            .filter(|(key, _)| self.lacks_registration(key));
        let first = waiting
            .filter_map(|(key, _)| queues.first_rank(key))
            .min()?;
        stalled.retain(|key| queues.first_rank(key).is_some_and(|own| first < own));
        Some(stalled)
    }

    /// Returns `true` if a worker has waiting requests, and each also needs an unregistered worker.
    fn is_stalled(&self, worker: &LimitKey) -> bool {
        let queues = &self.context.queues;
        // A recount briefly dequeues its requests, which hides their ranks.
        queues.is_wanted(worker)
            && queues.are_all_queued(worker)
            && queues.shapes_for(worker).all(|shape| {
                let mut others = shape.demand.keys().filter(|key| *key != worker);
                others.any(|key| self.lacks_registration(key))
            })
    }

    fn lacks_registration(&self, key: &LimitKey) -> bool {
        let limits = &self.context.limits;
        limits.parent_family(key).is_some_and(|(family, worker)| {
            let status = limits.get(&family).and_then(Limit::status);
            status.is_some_and(|status| !status.workers.contains(&worker))
        })
    }

    /// Enqueues the other limits of the requests for a worker that is no longer registered, because
    /// their workers may have to yield now.
    pub(super) fn on_worker_unregistered(&mut self, worker: &LimitKey) {
        let shapes = self.context.queues.shapes_for(worker);
        let keys: BTreeSet<LimitKey> = shapes.flat_map(|it| it.demand.keys().cloned()).collect();
        for key in &keys {
            self.enqueue_limit(key);
        }
        self.context.limits.remove_if_unused(worker);
    }

    /// Returns `true` if a holder is running on this worker, and the family counts its holders.
    pub(super) fn is_busy_worker(&self, key: &LimitKey) -> bool {
        let limits = &self.context.limits;
        let Some(worker) = limits.get(key) else {
            return false;
        };
        if worker.exists() && !worker.is_worker_limit() {
            return false;
        }

        let requests = worker
            .named_by()
            .iter()
            .filter_map(|uid| self.requests.get(uid));
        let mut holders = requests.filter(|request| request.view().is_gate_open());
        holders.any(|holder| {
            limits.parent_family(key).is_some_and(|(family, _)| {
                !limits.get(&family).is_some_and(Limit::is_disabled)
                    && holder.runs_on_worker(key, &family, &self.context)
            })
        })
    }

    /// Enqueues a worker that a holder without a lease has started or stopped referencing.
    pub(super) fn enqueue_if_leaseless_worker(&mut self, key: &LimitKey) {
        let limits = &self.context.limits;
        if limits
            .get(key)
            .is_none_or(|limit| limit.holders().len() == 0)
            && let Some((family, _)) = limits.parent_family(key)
        {
            self.work_queue.write(key);
            self.work_queue.write(&family);
        }
    }
}
