//! An incremental index of each family's workers, so that a change to one worker visits one worker.
//!
//! A worker's [`Facts`] are a function of its limit, its queues, its requests and its family. A change
//! to any of these marks the worker in [`Limits`](crate::limit::Limits), and a refresh computes the
//! facts of the marked workers again. No fact depends on the time, except that a terminating pod
//! stops being busy. A condition that does is indexed by a superset, and evaluated when it is used.
//!
//! `audit.rs` compares the index with the facts of all workers, and `tests/cost.rs` counts the work.

use std::collections::{BTreeMap, BTreeSet};

use super::Ledger;
use crate::data::{LimitKey, Tick};
use crate::limit::Limit;
use crate::queue::Rank;

/// The position of a worker that is not registered. Lower is admitted first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Position {
    /// Its limit already exists, for example after a restore.
    Existing,
    /// This is its first request.
    Queued(Rank),
    /// None of its requests can be granted yet.
    Ineligible,
}

/// A property by which a family selects workers. `worker_admission.rs` defines the terms.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Group {
    /// Registered, not idle, and either needed or with a limit.
    Active,
    /// Idle, but its deletion may be backing off.
    Delayed,
    /// Registered, although its entry can be removed.
    Obsolete,
    /// Not registered, although its requests need that.
    Unregistered,
    /// Busy with a holder that has no lease, and not registered.
    Uncounted,
    /// Busy and disowned.
    Disowned,
    /// Without a limit.
    Missing,
    /// With a limit that records a forced release.
    Released,
    /// Registered, and each of its requests also needs an unregistered worker.
    Stalled,
    Yielding,
    /// Paused individually.
    Paused,
}

/// What the index records about one worker.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Facts {
    family: LimitKey,
    groups: Vec<Group>,
    /// Set if the worker needs an entry in the family's status, and has none.
    position: Option<Position>,
    /// Set if the worker is registered and idle.
    idle_since: Option<Tick>,
    /// Whether it has no holders, and may have state that prevents its eviction.
    may_retain_state: bool,
}

/// The workers of one family.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Roster {
    members: usize,
    groups: BTreeMap<Group, BTreeSet<LimitKey>>,
    /// The workers that need an entry in the family's status and have none, in order of admission.
    pub(super) waiting: BTreeSet<(Position, LimitKey)>,
    /// The idle workers, in order of eviction.
    pub(super) idle: BTreeSet<(Tick, LimitKey)>,
    /// The workers that have changed since the family last reconciled them.
    changed: BTreeSet<LimitKey>,
}

/// The roster of a family without workers.
static NO_WORKERS: Roster = Roster {
    members: 0,
    groups: BTreeMap::new(),
    waiting: BTreeSet::new(),
    idle: BTreeSet::new(),
    changed: BTreeSet::new(),
};

impl Roster {
    pub(super) fn group(&self, group: Group) -> impl Iterator<Item = &LimitKey> {
        self.groups.get(&group).into_iter().flatten()
    }

    pub(super) fn count(&self, group: Group) -> usize {
        self.groups.get(&group).map_or(0, BTreeSet::len)
    }
}

/// The facts of all workers, and the rosters that they add up to.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct WorkerIndex {
    facts: BTreeMap<LimitKey, Facts>,
    rosters: BTreeMap<LimitKey, Roster>,
}

impl WorkerIndex {
    pub(super) fn roster(&self, family: &LimitKey) -> &Roster {
        self.rosters.get(family).unwrap_or(&NO_WORKERS)
    }

    /// Takes the workers that have changed since the last call for this family.
    pub(super) fn take_changed(&mut self, family: &LimitKey) -> BTreeSet<LimitKey> {
        self.rosters
            .get_mut(family)
            .map(|roster| std::mem::take(&mut roster.changed))
            .unwrap_or_default()
    }

    fn is_in(&self, key: &LimitKey, group: Group) -> bool {
        self.facts
            .get(key)
            .is_some_and(|facts| facts.groups.contains(&group))
    }

    /// Replaces the facts of a worker, and records that it has changed.
    fn update(&mut self, key: &LimitKey, facts: Option<Facts>) {
        if self.facts.get(key) != facts.as_ref() {
            self.remove(key);
            if let Some(facts) = &facts {
                self.insert(key, facts.clone());
            }
        }
        if let Some(roster) = facts.and_then(|facts| self.rosters.get_mut(&facts.family)) {
            roster.changed.insert(key.clone());
        }
    }

    fn insert(&mut self, key: &LimitKey, facts: Facts) {
        let roster = self.rosters.entry(facts.family.clone()).or_default();
        roster.members = roster.members.saturating_add(1);
        for group in &facts.groups {
            roster.groups.entry(*group).or_default().insert(key.clone());
        }
        if let Some(position) = &facts.position {
            roster.waiting.insert((position.clone(), key.clone()));
        }
        if let Some(since) = facts.idle_since {
            roster.idle.insert((since, key.clone()));
        }
        self.facts.insert(key.clone(), facts);
    }

    fn remove(&mut self, key: &LimitKey) {
        let Some(facts) = self.facts.remove(key) else {
            return;
        };
        let Some(roster) = self.rosters.get_mut(&facts.family) else {
            return;
        };

        for group in &facts.groups {
            if let Some(members) = roster.groups.get_mut(group) {
                members.remove(key);
            }
        }
        if let Some(position) = facts.position {
            roster.waiting.remove(&(position, key.clone()));
        }
        if let Some(since) = facts.idle_since {
            roster.idle.remove(&(since, key.clone()));
        }
        roster.changed.remove(key);
        roster.members = roster.members.saturating_sub(1);
        if roster.members == 0 {
            self.rosters.remove(&facts.family);
        }
    }
}

impl Ledger {
    /// Updates the facts of the marked workers. Returns `true` if there were any.
    pub(super) fn refresh_worker_index(&mut self) -> bool {
        let mut is_refreshed = false;
        while let Some(key) = self.context.limits.next_changed_worker() {
            self.refresh_worker(&key);
            is_refreshed = true;
        }
        is_refreshed
    }

    fn refresh_worker(&mut self, key: &LimitKey) {
        let facts = self.worker_facts(key);
        if facts.as_ref().is_some_and(|facts| facts.may_retain_state) {
            self.context.retaining_workers.insert(key.clone());
        } else {
            self.context.retaining_workers.remove(key);
        }

        let was_unregistered = self.worker_index.is_in(key, Group::Unregistered);
        let was_paused = self.worker_index.is_in(key, Group::Paused);
        self.worker_index.update(key, facts);

        // The other workers of its requests may have become stalled or unneeded, or ceased to be.
        let is_pause_toggled = was_paused != self.worker_index.is_in(key, Group::Paused);
        if is_pause_toggled || was_unregistered != self.worker_index.is_in(key, Group::Unregistered)
        {
            for other in self.requested_with(key) {
                self.context.limits.mark_changed(&other);
                if is_pause_toggled {
                    self.enqueue_limit_and_family(&other);
                }
            }
        }
    }

    /// Marks all workers of a limit that is or was a family.
    pub(super) fn mark_all_workers_changed(&mut self, family: &LimitKey) {
        for key in self.known_workers(family) {
            self.context.limits.mark_changed(&key);
        }
    }

    /// Returns the workers that are tracked, registered or indexed.
    fn known_workers(&self, family: &LimitKey) -> BTreeSet<LimitKey> {
        let limits = &self.context.limits;
        let tracked = limits.workers(family).map(|(key, _)| key);
        let indexed = self.worker_index.facts.range(family.worker_range());
        let status = limits.get(family).and_then(Limit::status);
        let registered = status.into_iter().flat_map(|status| status.workers.iter());
        tracked
            .chain(indexed.map(|(key, _)| key))
            .cloned()
            .chain(registered.map(|worker| family.child(worker)))
            .collect()
    }

    /// Computes the facts of a worker. Returns `None` if it has no family, or is neither tracked nor
    /// registered.
    fn worker_facts(&self, key: &LimitKey) -> Option<Facts> {
        let limits = &self.context.limits;
        let (family, worker) = limits.parent_family(key)?;
        let is_registered = limits.is_registered(&family, &worker);
        let limit = limits.get(key);
        if limit.is_none() && !is_registered {
            return None;
        }

        let existing = limit.filter(|limit| limit.exists());
        let remaining = existing.filter(|limit| !limit.is_deletion_in_flight());
        let is_needed = is_registered && self.is_needed(key);
        let idle = remaining.filter(|_| is_registered && !is_needed);
        let idle_since = idle.and_then(Limit::idle_since);
        let is_active = is_registered && idle_since.is_none() && (is_needed || remaining.is_some());
        let is_delayed = idle_since.is_some() && idle.is_some_and(Limit::may_be_backing_off);

        // The cache may lag, so only a live read proves that a worker's limit does not exist.
        let is_gone = limit.is_some_and(|limit| limit.is_absent() && !limit.may_exist());
        let is_obsolete = is_registered && (limits.is_user_limit(key) || (is_gone && !is_needed));
        let is_uncounted =
            !is_registered && self.uncounted_workers.contains(key) && self.is_busy_worker(key);
        let is_disowned = limits.is_name_taken(key, &family) && self.is_busy_worker(key);

        let groups = [
            (Group::Active, is_active),
            (Group::Delayed, is_delayed),
            (Group::Obsolete, is_obsolete),
            (Group::Unregistered, self.lacks_registration(key)),
            (Group::Uncounted, is_uncounted),
            (Group::Disowned, is_disowned),
            (Group::Missing, limit.is_some() && existing.is_none()),
            (Group::Released, existing.is_some_and(Limit::has_releases)),
            (Group::Stalled, is_registered && self.is_stalled(key)),
            (Group::Paused, limits.is_paused_worker(key)),
            (Group::Yielding, limit.is_some_and(Limit::yields)),
        ];
        let position = if is_registered {
            None
        } else {
            self.admission_position(key, &family)
        };
        Some(Facts {
            family,
            groups: groups
                .into_iter()
                .filter_map(|(group, applies)| applies.then_some(group))
                .collect(),
            position,
            idle_since,
            may_retain_state: existing
                .is_some_and(|limit| limit.holders().len() == 0 && limit.may_retain_state()),
        })
    }

    /// Describes each worker whose indexed facts are wrong, for the audit.
    pub(super) fn misindexed_workers(&self) -> Vec<String> {
        let limits = &self.context.limits;
        let families = limits.keys().filter(|key| limits.family(key).is_some());
        let families: BTreeSet<_> = families.chain(self.worker_index.rosters.keys()).collect();
        let workers = families
            .into_iter()
            .flat_map(|family| self.known_workers(family));
        let misindexed = workers.filter_map(|key| {
            let actual = self.worker_facts(&key);
            let indexed = self.worker_index.facts.get(&key);
            (actual.as_ref() != indexed && !self.has_terminating_pod(&key))
                .then(|| format!("{key} has {actual:?}, but is indexed as {indexed:?}"))
        });
        misindexed.collect()
    }

    fn has_terminating_pod(&self, key: &LimitKey) -> bool {
        let limit = self.context.limits.get(key);
        limit
            .into_iter()
            .flat_map(Limit::named_by)
            .filter_map(|uid| self.requests.get(uid))
            .any(|request| request.is_terminating_pod())
    }
}
