//! Decides which workers need a limit.
//!
//! A running holder always keeps its worker active, and so does a waiting request, with one
//! exception. A request that occupies a worker in one full family while it waits for another family
//! could deadlock. Such a worker therefore *yields* to a request that ranks earlier, as in
//! wound-wait. The first request never yields, so evictions cannot cycle.
//!
//! A request that needs a paused worker keeps none of its workers active, in any family. A drain
//! beside a backlog would otherwise occupy `maxWorkers` for as long as it lasts.
//!
//! Tested in `tests/workers.rs` and `tests/paused_workers.rs`.

use std::collections::BTreeSet;

use super::Ledger;
use super::worker_index::{Group, Position};
use crate::data::{LimitKey, Uid};
use crate::limit::Limit;
use crate::queue::{Rank, Shape};

impl Ledger {
    /// Returns `true` if a limit must be created or retained for the requests that name it.
    pub(super) fn is_needed(&self, key: &LimitKey) -> bool {
        if !key.may_be_worker() {
            return self.context.queues.is_wanted(key);
        }
        let yields = self.context.limits.get(key).is_some_and(Limit::yields);
        (self.is_requested(key) && !yields) || self.is_busy_worker(key)
    }

    /// Iterates over the shapes of a worker's requests, except those that need a paused worker.
    fn unpaused_shapes(&self, worker: &LimitKey) -> impl Iterator<Item = &Shape> {
        let shapes = self.context.queues.shapes_for(worker);
        shapes.filter(|shape| self.context.paused_worker(shape).is_none())
    }

    /// Returns `true` if a request that needs no paused worker is waiting for this one.
    pub(super) fn is_requested(&self, worker: &LimitKey) -> bool {
        self.unpaused_shapes(worker).next().is_some()
    }

    /// Returns the rank of the first such request that is queued.
    pub(super) fn first_rank(&self, worker: &LimitKey) -> Option<&Rank> {
        self.context
            .queues
            .heads_for(worker)
            .filter(|(shape, _)| self.context.paused_worker(shape).is_none())
            .map(|(_, rank)| rank)
            .min()
    }

    /// Determines which registered workers of a family yield.
    pub(super) fn update_yielding_workers(&mut self, family: &LimitKey) {
        if self.context.limits.family(family).is_none() {
            return;
        }
        self.refresh_worker_index();
        let yielding = self.yielding_workers(family).unwrap_or_default();
        let roster = self.worker_index.roster(family);
        let previous: BTreeSet<LimitKey> = roster.group(Group::Yielding).cloned().collect();

        for key in yielding.symmetric_difference(&previous) {
            if let Some(limit) = self.context.limits.get_mut(key) {
                limit.set_yields(yielding.contains(key));
                self.work_queue.enqueue_write(key);
            }
        }
        self.refresh_worker_index();
    }

    fn yielding_workers(&self, family: &LimitKey) -> Option<BTreeSet<LimitKey>> {
        let roster = self.worker_index.roster(family);
        let registered = &self.context.limits.get(family)?.status()?.workers;
        let is_full = registered.len() >= self.entries_max(family)?;
        if !is_full || roster.count(Group::Stalled) == 0 {
            return None;
        }

        // Workers that already have a limit come first, whatever their rank.
        let waiting = || roster.waiting.iter();
        let has_limit = |(position, _): &&(Position, LimitKey)| *position == Position::Existing;
        let first = waiting()
            .take_while(has_limit)
            .chain(waiting().find(|worker| !has_limit(worker)))
            .filter_map(|(_, key)| self.first_rank(key))
            .min()?;
        let later = roster
            .group(Group::Stalled)
            .filter(|key| self.first_rank(key).is_some_and(|own| first < own));
        Some(later.cloned().collect())
    }

    /// Returns `true` if a worker has waiting requests, and each also needs an unregistered worker.
    pub(super) fn is_stalled(&self, worker: &LimitKey) -> bool {
        // A recount briefly dequeues its requests, which hides their ranks.
        self.is_requested(worker)
            && self.context.queues.are_all_queued(worker)
            && self.unpaused_shapes(worker).all(|shape| {
                let mut others = shape.demand.keys().filter(|key| *key != worker);
                others.any(|key| self.lacks_registration(key))
            })
    }

    /// Returns `true` if `key` is a worker of a family whose status does not list it.
    pub(super) fn lacks_registration(&self, key: &LimitKey) -> bool {
        let limits = &self.context.limits;
        if limits.is_user_limit(key) {
            return false;
        }
        limits.parent_family(key).is_some_and(|(family, worker)| {
            limits
                .get(&family)
                .and_then(Limit::status)
                .is_some_and(|status| !status.workers.contains(&worker))
        })
    }

    /// Enqueues the other limits of the requests for a worker that is no longer registered, because
    /// their workers may have to yield now.
    pub(super) fn on_worker_unregistered(&mut self, worker: &LimitKey) {
        if let Some(limit) = self.context.limits.get_mut(worker) {
            limit.set_yields(false);
        }
        for key in self.requested_with(worker) {
            self.enqueue_limit_and_family(&key);
        }
        self.context.limits.remove_if_unused(worker);
    }

    /// Returns the limits of the requests that are waiting for a worker, including that worker.
    pub(super) fn requested_with(&self, worker: &LimitKey) -> BTreeSet<LimitKey> {
        self.context
            .queues
            .shapes_for(worker)
            .flat_map(|shape| shape.demand.keys().cloned())
            .collect()
    }

    /// Returns `true` if a holder is running on this worker, and the family counts its holders.
    pub(super) fn is_busy_worker(&self, key: &LimitKey) -> bool {
        self.has_running_holder(key, |_| true)
    }

    /// Like [`Self::is_busy_worker`], but considers only the holders that `is_included` selects.
    pub(super) fn has_running_holder(
        &self,
        key: &LimitKey,
        is_included: impl Fn(&Uid) -> bool,
    ) -> bool {
        let limits = &self.context.limits;
        let Some(worker) = limits.get(key) else {
            return false;
        };
        if limits.is_user_limit(key) {
            return false;
        }

        let mut holders = worker
            .named_by()
            .iter()
            .filter(|uid| is_included(uid))
            .filter_map(|uid| self.requests.get(uid))
            .filter(|request| request.view().is_gate_open());
        holders.any(|holder| {
            limits.parent_family(key).is_some_and(|(family, _)| {
                !limits.get(&family).is_some_and(Limit::is_disabled)
                    && holder.runs_on_worker(key, &family, &self.context)
            })
        })
    }

    /// Records the workers among a holder's limits that do not count it, and enqueues their families.
    pub(super) fn record_uncounted_workers(&mut self, holder: &Uid, keys: &BTreeSet<LimitKey>) {
        let limits = &mut self.context.limits;
        for key in keys {
            if let Some((family, _)) = limits.parent_family(key)
                && limits
                    .get(key)
                    .is_none_or(|limit| limit.lease(holder).is_none())
            {
                self.uncounted_workers.insert(key.clone());
                limits.mark_changed(key);
                self.work_queue.enqueue_write(&family);
            }
        }
    }

    /// Enqueues a worker that may have become idle without a change of its leases.
    pub(super) fn on_uncounted_worker_dereferenced(&mut self, key: &LimitKey) {
        if self
            .context
            .limits
            .get(key)
            .is_none_or(|limit| limit.named_by().is_empty())
        {
            self.uncounted_workers.remove(key);
        }
        self.enqueue_limit_and_family(key);
    }
}
