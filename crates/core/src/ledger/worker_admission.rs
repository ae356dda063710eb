//! Enforces `maxWorkers`: admits waiting workers in queue order, and evicts the least recently used.
//!
//! A worker is registered in its family's status by compare-and-swap, so that the maximum holds
//! across all controllers. Tested in `tests/workers.rs`.
//!
//! | a worker is | if |
//! |---|---|
//! | registered | its family's status has an entry for it |
//! | busy | a holder is running on it |
//! | needed | it is busy, or a request is waiting for it and it does not yield (`worker_demand.rs`) |
//! | idle | it is not needed, and deleting its limit would lose no state |
//! | disowned | its limit belongs to a previous incarnation of the family |
//! | exempt | its limit only records the forced release of a running holder, so `maxWorkers` omits it |

use std::collections::BTreeSet;

use super::Ledger;
use crate::data::bounds::WORKERS_MAX;
use crate::data::{LimitKey, Name, Tick};
use crate::limit::Limit;
use crate::queue::Rank;

/// The position of a worker that is not registered. Lower is admitted first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Position<'a> {
    /// Its limit already exists, for example after a restore.
    Existing,
    /// This is its first request.
    Queued(&'a Rank),
    /// None of its requests can be granted yet.
    Ineligible,
}

/// The result of planning evictions.
struct Evictions {
    workers: Vec<LimitKey>,
    /// Whether idle workers suffice for all waiting ones, or for the next if none is waiting.
    suffice: bool,
}

impl Ledger {
    /// Returns the workers to list in a family's status, or `None` if the limit is not a family.
    ///
    /// Registered workers that are still needed take precedence over new ones.
    pub(super) fn desired_workers(&self, key: &LimitKey) -> Option<BTreeSet<Name>> {
        let limit = self.context.limits.get(key)?;
        let max = self.entries_max(key)?;
        let mut workers = limit.status()?.workers.clone();
        // The cache may lag, so a worker is unregistered only after a live read has confirmed that
        // its limit does not exist.
        workers.retain(|worker| {
            let key = key.child(worker);
            // A user has created a plain limit with the worker's name.
            if self.context.limits.is_user_limit(&key) {
                return false;
            }
            self.context
                .limits
                .get(&key)
                .is_none_or(|limit| !limit.is_absent() || limit.may_exist())
                || self.is_needed(&key)
        });
        if !limit.is_deleting() {
            self.register_busy_workers(key, &mut workers);
        }

        let free = max.saturating_sub(workers.len());
        if free > 0 && !limit.is_deleting() {
            let free = free.saturating_sub(self.busy_disowned_workers(key, &workers));
            let mut waiting: Vec<_> = self.unregistered_workers(key, &workers).collect();
            if waiting.len() > free {
                waiting.select_nth_unstable(free);
            }
            let admitted: Vec<Name> = waiting
                .into_iter()
                .take(free)
                .filter_map(|(_, worker)| worker.worker_in(key))
                .map(Name::from)
                .collect();
            workers.extend(admitted);
        }
        Some(workers)
    }

    /// Returns how many workers a family may register. `maxWorkers` counts only the workers that
    /// limit someone, so not one that is retained to remember the release of a running holder.
    pub(super) fn entries_max(&self, family: &LimitKey) -> Option<usize> {
        let limits = &self.context.limits;
        let max = limits.workers_max(family)?;
        let exempt = limits.workers(family).filter(|(key, limit)| {
            limit.has_only_releases(self.context.now)
                && !self.context.queues.is_wanted(key)
                && self.is_busy_worker(key)
                && !self.has_running_holder(key, |uid| !limit.is_released(uid))
        });
        Some(max.saturating_add(exempt.count()).min(WORKERS_MAX))
    }

    /// Registers workers whose holders are already running. They can exceed `maxWorkers`, as adopted
    /// holders can exceed the slots.
    fn register_busy_workers(&self, family: &LimitKey, registered: &mut BTreeSet<Name>) {
        for key in self.uncounted_workers.range(family.worker_range()) {
            if let Some(worker) = key.worker_in(family)
                && !registered.contains(worker)
                && registered.len() < WORKERS_MAX
                && self.is_busy_worker(key)
            {
                registered.insert(worker.into());
            }
        }
    }

    /// Returns how many workers of a previous incarnation of the family still have holders. Each
    /// needs an entry once its limit has been replaced.
    fn busy_disowned_workers(&self, family: &LimitKey, registered: &BTreeSet<Name>) -> usize {
        let limits = &self.context.limits;
        let disowned = limits.workers(family).filter(|(key, limit)| {
            limit.exists()
                && key
                    .worker_in(family)
                    .is_some_and(|worker| !registered.contains(worker))
                && !limits.may_be_worker_of(key, family)
        });
        disowned.filter(|(key, _)| self.is_busy_worker(key)).count()
    }

    /// Returns the workers that need an entry in the family's status, and have none.
    fn unregistered_workers<'a>(
        &'a self,
        family: &'a LimitKey,
        registered: &'a BTreeSet<Name>,
    ) -> impl Iterator<Item = (Position<'a>, &'a LimitKey)> {
        let limits = &self.context.limits;
        let queues = &self.context.queues;
        limits.workers(family).filter_map(move |(key, limit)| {
            if registered.contains(key.worker_in(family)?) {
                return None;
            }
            let position = match queues.first_rank(key) {
                _ if limit.exists() => limits
                    .may_be_worker_of(key, family)
                    .then_some(Position::Existing),
                Some(rank) => Some(Position::Queued(rank)),
                None => queues.is_wanted(key).then_some(Position::Ineligible),
            };
            Some((position?, key))
        })
    }

    /// Deletes the limits of as many idle workers as the waiting workers need.
    pub(super) fn evict_idle_workers(&mut self, family: &LimitKey) {
        let Some(evictions) = self.plan_evictions(family) else {
            return;
        };
        for key in evictions.workers {
            if let Some(limit) = self.context.limits.get_mut(&key) {
                let action = limit.evict(self.context.now);
                self.apply_worker_action(&key, action);
            }
        }

        if self
            .context
            .limits
            .get_mut(family)
            .is_some_and(|limit| limit.set_can_replace_workers(evictions.suffice))
        {
            // A pass updates the limit that is recorded as blocking each request.
            for (key, _) in self
                .context
                .limits
                .workers(family)
                .filter(|(_, limit)| !limit.exists())
            {
                self.work_queue.enqueue_pass(key);
            }
        }
    }

    fn plan_evictions(&self, family: &LimitKey) -> Option<Evictions> {
        let limits = &self.context.limits;
        let now = self.context.now.tick;
        let max = self.entries_max(family)?;
        let registered = &limits.get(family)?.status()?.workers;
        let mut active = 0_usize;
        let mut idle: Vec<(Tick, LimitKey)> = Vec::new();
        for key in registered.iter().map(|worker| family.child(worker)) {
            let is_needed = self.is_needed(&key);
            let limit = limits
                .existing(&key)
                .filter(|limit| !limit.is_deletion_in_flight());
            // A limit whose deletion fails must not block the eviction of the others.
            let evictable = limit.filter(|limit| !is_needed && !limit.is_backing_off(now));
            if let Some(since) = evictable.and_then(Limit::idle_since) {
                idle.push((since, key));
            } else if is_needed || limit.is_some() {
                active = active.saturating_add(1);
            }
        }

        let available = max.saturating_sub(active);
        // Stop counting early, because thousands of workers may be waiting.
        let waiting = self
            .unregistered_workers(family, registered)
            .take(available.saturating_add(1))
            .count();
        let retained = match waiting.min(available) {
            // No eviction would admit a waiting worker.
            0 => idle.len(),
            admitted => available.saturating_sub(admitted),
        };
        idle.sort_unstable();
        idle.truncate(idle.len().saturating_sub(retained));
        Some(Evictions {
            workers: idle.into_iter().map(|(_, key)| key).collect(),
            suffice: waiting.max(1) <= available,
        })
    }
}
