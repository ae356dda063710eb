//! Limit families, which have one limit per worker (docs/internals/design.md, section 6).
//!
//! A worker is first registered in the family's status by compare-and-swap, so that `maxWorkers`
//! holds across all controllers. Its limit is then created, kept in sync with the family's spec,
//! and deleted once idle (`limit/worker.rs`). In every other respect a worker limit is an ordinary
//! limit: it shares the code for recounts, grants and accounting.

use std::collections::BTreeSet;

use super::Ledger;
use super::timers::Timer;
use crate::data::{Effect, FamilyRef, LimitKey, Name, Span, Uid};
use crate::limit::{ChildAction, DesiredWorker, StaleReason};

/// Idle timeout of a worker limit whose family no longer exists.
const ORPHAN_IDLE_TIMEOUT: Span = Span::seconds(600);

impl Ledger {
    /// Records that a request needs the limit of this worker.
    pub(super) fn want_worker(&mut self, family: &LimitKey, worker: &Name) {
        let limit = self.context.limits.get_mut(family);
        if limit.is_some_and(|limit| limit.want_worker(worker)) {
            self.work_queue.write(family);
        }
    }

    /// Enqueues a changed limit. For a worker limit, also enqueues the family, whose status may
    /// change with it.
    pub(super) fn enqueue_limit(&mut self, key: &LimitKey) {
        self.work_queue.limit(key);
        if let Some((family, _)) = self.context.limits.parent_family(key) {
            self.work_queue.write(&family);
        }
    }

    /// Enqueues the holders of a family's worker limits, which may count against a different limit
    /// after the family has changed.
    pub(super) fn enqueue_worker_holders(&mut self, family: &LimitKey) {
        let workers = self.context.limits.workers(family);
        let holders = workers.flat_map(|(_, limit)| limit.holders().cloned());
        let holders: Vec<Uid> = holders.collect();
        self.work_queue.requests(holders);
    }

    /// Returns the workers to list in a family's status, or `None` if the limit is not a family.
    ///
    /// Registered workers that are still needed take precedence over new ones.
    pub(super) fn desired_workers(&self, key: &LimitKey) -> Option<BTreeSet<Name>> {
        let limit = self.context.limits.get(key)?;
        let family = limit.spec()?.family.as_ref()?;
        let mut workers = limit.status()?.workers.clone();
        // The cache may lag, so a worker is unregistered only after a live read has confirmed that
        // its limit does not exist.
        workers.retain(|worker| {
            let key = key.child(worker);
            let limit = self.context.limits.get(&key);
            !limit.is_some_and(|limit| limit.is_absent()) || self.is_worker_needed(&key)
        });
        if limit.is_deleting() {
            return Some(workers);
        }
        for worker in limit.workers_wanted() {
            if workers.len() < family.workers_max && self.is_worker_needed(&key.child(worker)) {
                workers.insert(worker.clone());
            }
        }
        Some(workers)
    }

    /// Returns `true` if the worker limit may exist or requests are waiting for it.
    fn is_worker_needed(&self, key: &LimitKey) -> bool {
        let limit = self.context.limits.get(key);
        limit.is_some_and(|limit| limit.may_exist()) || self.context.queues.is_wanted(key)
    }

    /// Creates missing limits for registered workers, and updates specs that have drifted from the
    /// family's.
    pub(super) fn reconcile_workers(&mut self, key: &LimitKey) {
        self.drop_unwanted_workers(key);
        let Some(limit) = self.context.limits.get(key) else {
            return;
        };
        let (Some(object), Some(spec)) = (limit.object(), limit.spec()) else {
            return;
        };
        if spec.family.is_none() || object.deleting {
            return;
        }
        let family = FamilyRef {
            name: key.name.clone(),
            uid: object.uid.clone(),
            generation: object.generation,
            units: spec.capacity,
        };
        let spec = spec.clone();
        let status = limit.status();
        let workers = status.map(|it| it.workers.clone()).unwrap_or_default();
        for worker in workers {
            let worker_key = key.child(&worker);
            let waited_for = self.context.queues.is_wanted(&worker_key);
            let now = self.context.now.tick;
            let limit = self.context.limits.get_or_insert(&worker_key);
            let overrides = spec.family.as_ref().map(|it| &it.overrides);
            let desired = DesiredWorker {
                spec: spec.for_worker(&worker),
                is_overridden: overrides.is_some_and(|it| it.contains_key(&worker)),
                waited_for,
            };
            let action = limit.reconcile_worker(&family, desired, now);
            if let ChildAction::Wait(at) = action {
                self.work_queue.wake(at, Timer::Limit(key.clone()));
            }
            self.apply_child_action(&worker_key, action);
        }
    }

    fn drop_unwanted_workers(&mut self, key: &LimitKey) {
        let Some(limit) = self.context.limits.get(key) else {
            return;
        };
        for worker in limit.workers_wanted().clone() {
            // A request that is being aborted leaves its queue briefly, but still names the limit.
            let worker_key = key.child(&worker);
            let limit = self.context.limits.get(&worker_key);
            let named = limit.is_some_and(|limit| !limit.named_by().is_empty());
            if !named
                && !self.is_worker_needed(&worker_key)
                && let Some(limit) = self.context.limits.get_mut(key)
            {
                limit.drop_worker(&worker);
                self.context.limits.remove_if_unused(&worker_key);
            }
        }
    }

    /// Deletes a worker limit that has had no holders or waiting requests for its family's idle
    /// timeout.
    pub(super) fn delete_if_idle(&mut self, key: &LimitKey) {
        let limits = &self.context.limits;
        let family = key.parent().and_then(|(family, _)| limits.family(&family));
        let idle_timeout = family.map_or(ORPHAN_IDLE_TIMEOUT, |family| family.idle);
        let waited_for = self.context.queues.is_wanted(key);
        let now = self.context.now.tick;
        if let Some(limit) = self.context.limits.get_mut(key) {
            let action = limit.delete_if_idle(waited_for, idle_timeout, now);
            self.apply_child_action(key, action);
        }
    }

    fn apply_child_action(&mut self, key: &LimitKey, action: ChildAction) {
        match action {
            ChildAction::Nothing => {}
            ChildAction::Write(write) => self.work_queue.effect(Effect::WriteChild(write)),
            ChildAction::Read => self.work_queue.write(key),
            ChildAction::ReadFamily => {
                if let Some((family, _)) = key.parent()
                    && let Some(limit) = self.context.limits.get_mut(&family)
                {
                    limit.mark_stale(StaleReason::NewerFamily);
                    self.work_queue.write(&family);
                }
            }
            ChildAction::Wait(at) => self.work_queue.wake(at, Timer::Limit(key.clone())),
        }
    }

    /// Stops or resumes grants on worker limits that lack the slot names of their family.
    pub(super) fn propagate_family_names(&mut self, family: &LimitKey) {
        for key in self.context.limits.propagate_family_names(family) {
            self.work_queue.limit(&key);
            self.enqueue_requests_of(&key);
        }
    }

    /// Propagates the start or end of a family's manual quarantine to its worker limits.
    pub(super) fn propagate_quarantine(&mut self, family: &LimitKey) {
        let workers = self.context.limits.workers(family);
        let keys: Vec<LimitKey> = workers.map(|(key, _)| key.clone()).collect();
        for key in keys {
            let limits = &self.context.limits;
            let object = limits.get(&key).and_then(|limit| limit.object());
            let reason = object.and_then(|object| limits.family_quarantine(object));
            let limit = self.context.limits.get_mut(&key);
            if limit.is_some_and(|limit| limit.set_family_quarantine(reason)) {
                self.work_queue.limit(&key);
                self.enqueue_requests_of(&key);
            }
        }
    }
}
