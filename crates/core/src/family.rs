//! Limit families, which have one limit per worker (docs/internals/design.md, section 6).
//!
//! A worker is first registered in the family's status by compare-and-swap, so that `maxWorkers`
//! holds across all controllers. Its limit is then created, kept in sync with the family's spec,
//! and deleted once idle (`limit/worker.rs`). In every other respect a worker limit is an ordinary
//! limit: it shares the code for recounts, grants and accounting.

use std::collections::BTreeSet;

use super::Ledger;
use super::data::{Effect, FamilyRef, LimitKey, Name, Span, Uid};
use super::limit::{Chore, Doubt, WorkerWants, worker_spec};
use super::timers::Timer;

/// Idle timeout of a worker limit whose family no longer exists.
const ORPHAN_IDLE: Span = Span::seconds(600);

impl Ledger {
    /// Records that a request needs the limit of this worker.
    pub(super) fn want_worker(&mut self, family: &LimitKey, worker: &Name) {
        let limit = self.context.limits.get_mut(family);
        if limit.is_some_and(|limit| limit.want_worker(worker)) {
            self.work.write(family);
        }
    }

    /// Enqueues a changed limit. For a worker limit, also enqueues the family, whose status may
    /// change with it.
    pub(super) fn look_at_limit(&mut self, key: &LimitKey) {
        self.work.limit(key);
        if let Some((family, _)) = self.context.limits.family_above(key) {
            self.work.write(&family);
        }
    }

    /// Enqueues the holders of a family's worker limits, which may count against a different limit
    /// after the family has changed.
    pub(super) fn look_at_workers_holders(&mut self, family: &LimitKey) {
        let workers = self.context.limits.workers(family);
        let holders = workers.flat_map(|(_, limit)| limit.holders().cloned());
        let holders: Vec<Uid> = holders.collect();
        self.work.requests(holders);
    }

    /// Returns the workers to list in a family's status, or `None` if the limit is not a family.
    ///
    /// Registered workers that are still needed take precedence over new ones.
    pub(super) fn workers_of(&self, key: &LimitKey) -> Option<BTreeSet<Name>> {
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
    pub(super) fn keep_workers(&mut self, key: &LimitKey) {
        self.drop_unwanted_workers(key);
        let Some(limit) = self.context.limits.get(key) else {
            return;
        };
        let (Some(seen), Some(spec)) = (limit.object(), limit.spec()) else {
            return;
        };
        if spec.family.is_none() || seen.deleting {
            return;
        }
        let family = FamilyRef {
            name: key.name.clone(),
            uid: seen.uid.clone(),
            generation: seen.generation,
            units: spec.capacity,
        };
        let spec = spec.clone();
        let status = limit.status();
        let workers = status.map(|it| it.workers.clone()).unwrap_or_default();
        for worker in workers {
            let place = key.child(&worker);
            let waited_for = self.context.queues.is_wanted(&place);
            let now = self.context.now.tick;
            let limit = self.context.limits.at(&place);
            let overrides = spec.family.as_ref().map(|it| &it.overrides);
            let wanted = WorkerWants {
                spec: worker_spec(&spec, &worker),
                is_overridden: overrides.is_some_and(|it| it.contains_key(&worker)),
                waited_for,
            };
            let chore = limit.keep_for_worker(&family, wanted, now);
            if let Chore::Wait(at) = chore {
                self.work.wake(at, Timer::Limit(key.clone()));
            }
            self.do_chore(&place, chore);
        }
    }

    fn drop_unwanted_workers(&mut self, key: &LimitKey) {
        let Some(limit) = self.context.limits.get(key) else {
            return;
        };
        for worker in limit.workers_wanted().clone() {
            // A request that is being aborted leaves its queue briefly, but still names the limit.
            let place = key.child(&worker);
            let limit = self.context.limits.get(&place);
            let named = limit.is_some_and(|limit| !limit.named_by().is_empty());
            if !named
                && !self.is_worker_needed(&place)
                && let Some(limit) = self.context.limits.get_mut(key)
            {
                limit.drop_worker(&worker);
                self.context.limits.forget_if_idle(&place);
            }
        }
    }

    /// Deletes a worker limit that has had no holders or waiting requests for its family's idle
    /// timeout.
    pub(super) fn delete_if_idle(&mut self, key: &LimitKey) {
        let limits = &self.context.limits;
        let family = key.parent().and_then(|(family, _)| limits.family(&family));
        let after = family.map_or(ORPHAN_IDLE, |family| family.idle);
        let waited_for = self.context.queues.is_wanted(key);
        let now = self.context.now.tick;
        if let Some(limit) = self.context.limits.get_mut(key) {
            let chore = limit.delete_if_idle(waited_for, after, now);
            self.do_chore(key, chore);
        }
    }

    fn do_chore(&mut self, key: &LimitKey, chore: Chore) {
        match chore {
            Chore::Nothing => {}
            Chore::Write(write) => self.work.effect(Effect::WriteChild(write)),
            Chore::Read => self.work.write(key),
            Chore::ReadFamily => {
                if let Some((family, _)) = key.parent()
                    && let Some(limit) = self.context.limits.get_mut(&family)
                {
                    limit.doubt(Doubt::Family);
                    self.work.write(&family);
                }
            }
            Chore::Wait(at) => self.work.wake(at, Timer::Limit(key.clone())),
        }
    }

    /// Propagates the start or end of a family's manual quarantine to its worker limits.
    pub(super) fn pass_on_quarantine(&mut self, family: &LimitKey) {
        let workers = self.context.limits.workers(family);
        let keys: Vec<LimitKey> = workers.map(|(key, _)| key.clone()).collect();
        for key in keys {
            let limits = &self.context.limits;
            let object = limits.get(&key).and_then(|limit| limit.object());
            let said = object.and_then(|object| limits.family_set_aside(object));
            let limit = self.context.limits.get_mut(&key);
            if limit.is_some_and(|limit| limit.set_family_aside(said)) {
                self.work.limit(&key);
                self.look_at_requests_of(&key);
            }
        }
    }
}
