//! Enforces `maxWorkers`: admits waiting workers in queue order, and evicts the least recently used.
//!
//! A worker is registered in its family's status by compare-and-swap, so that the maximum holds
//! across all controllers. The decisions read `worker_index.rs`. Tested in `tests/workers.rs`.
//!
//! | a worker is | if |
//! |---|---|
//! | registered | its family's status has an entry for it |
//! | busy | a holder is running on it |
//! | needed | it is busy, or a request that needs no paused worker is waiting for it and it does not yield (`worker_demand.rs`) |
//! | idle | it is not needed, and deleting its limit would lose no state |
//! | disowned | its limit belongs to a previous incarnation of the family |
//! | exempt | its limit only records the forced release of a running holder, so `maxWorkers` omits it |

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Ledger;
use super::worker_index::{Group, Position};
use crate::data::bounds::WORKERS_MAX;
use crate::data::{LimitKey, Name};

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
    pub(super) fn desired_workers(&self, family: &LimitKey) -> Option<Arc<BTreeSet<Name>>> {
        let limit = self.context.limits.get(family)?;
        let max = self.entries_max(family)?;
        let roster = self.worker_index.roster(family);
        let names = |group| roster.group(group).filter_map(|key| key.worker_in(family));

        // The set is copied only if it changes.
        let mut workers = Arc::clone(&limit.status()?.workers);
        for worker in names(Group::Obsolete) {
            Arc::make_mut(&mut workers).remove(worker);
        }
        if limit.is_deleting() {
            return Some(workers);
        }

        // Workers whose holders are already running can exceed `maxWorkers`, as adopted holders can
        // exceed the slots.
        for worker in names(Group::Uncounted).take(WORKERS_MAX.saturating_sub(workers.len())) {
            Arc::make_mut(&mut workers).insert(worker.into());
        }

        // A busy worker of a previous incarnation needs an entry once its limit has been replaced.
        let disowned = names(Group::Disowned).filter(|worker| !workers.contains(*worker));
        let free = max
            .saturating_sub(workers.len())
            .saturating_sub(disowned.count());
        for worker in self.next_workers(family, &workers, free) {
            Arc::make_mut(&mut workers).insert(worker);
        }
        Some(workers)
    }

    /// Returns how many workers a family may register. `maxWorkers` counts only the workers that
    /// limit someone, so not one that is retained to remember the release of a running holder.
    pub(super) fn entries_max(&self, family: &LimitKey) -> Option<usize> {
        let limits = &self.context.limits;
        let max = limits.workers_max(family)?;
        let released = self.worker_index.roster(family).group(Group::Released);
        let exempt = released.filter(|key| {
            limits.get(key).is_some_and(|limit| {
                limit.has_only_releases(self.context.now)
                    && !self.is_requested(key)
                    && self.is_busy_worker(key)
                    && !self.has_running_holder(key, |uid| !limit.is_released(uid))
            })
        });
        Some(max.saturating_add(exempt.count()).min(WORKERS_MAX))
    }

    /// Returns the first `count` workers that need an entry and are not in `registered`.
    fn next_workers(
        &self,
        family: &LimitKey,
        registered: &BTreeSet<Name>,
        count: usize,
    ) -> Vec<Name> {
        let roster = self.worker_index.roster(family);
        let waiting = roster.waiting.iter().filter(|(_, key)| {
            key.worker_in(family)
                .is_some_and(|worker| !registered.contains(worker))
        });
        // A worker that has yielded competes for the entry that it is about to lose.
        let yielded = roster
            .group(Group::Obsolete)
            .filter_map(|key| Some((self.admission_position(key, family)?, key.clone())));

        let mut candidates: Vec<_> = waiting.take(count).cloned().chain(yielded).collect();
        candidates.sort_unstable();
        candidates
            .iter()
            .take(count)
            .filter_map(|(_, key)| key.worker_in(family).map(Name::from))
            .collect()
    }

    /// Returns the position of a worker that has no entry in the family's status, if it needs one.
    pub(super) fn admission_position(&self, key: &LimitKey, family: &LimitKey) -> Option<Position> {
        let limits = &self.context.limits;
        if limits.get(key)?.exists() {
            return limits
                .may_be_worker_of(key, family)
                .then_some(Position::Existing);
        }
        match self.first_rank(key) {
            Some(rank) => Some(Position::Queued(rank.clone())),
            None => self.is_requested(key).then_some(Position::Ineligible),
        }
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
            for key in self.worker_index.roster(family).group(Group::Missing) {
                self.work_queue.enqueue_pass(key);
            }
        }
    }

    fn plan_evictions(&self, family: &LimitKey) -> Option<Evictions> {
        let limits = &self.context.limits;
        let max = self.entries_max(family)?;
        limits.get(family)?.status()?;
        let roster = self.worker_index.roster(family);

        // A limit whose deletion fails must not block the eviction of the others.
        let is_backing_off = |key: &&LimitKey| {
            limits
                .get(key)
                .is_some_and(|limit| limit.is_backing_off(self.context.now.tick))
        };
        let backing_off = roster.group(Group::Delayed).filter(is_backing_off).count();
        let active = roster.count(Group::Active).saturating_add(backing_off);
        let idle = roster.idle.len().saturating_sub(backing_off);

        let available = max.saturating_sub(active);
        let waiting = roster.waiting.len();
        let retained = match waiting.min(available) {
            // No eviction would admit a waiting worker.
            0 => idle,
            admitted => available.saturating_sub(admitted),
        };
        let evicted = roster
            .idle
            .iter()
            .map(|(_, key)| key)
            .filter(|key| !is_backing_off(key))
            .take(idle.saturating_sub(retained));
        Some(Evictions {
            workers: evicted.cloned().collect(),
            suffice: waiting.max(1) <= available,
        })
    }
}
