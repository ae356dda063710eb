//! Limit families, which have one limit per worker (docs/internals/design.md, section 6).
//!
//! A worker is first registered in the family's status (`worker_admission.rs`). Its limit is then
//! created, kept in sync with the family's spec, and deleted once idle (`limit/worker.rs`). It grants
//! only while it is in sync (`limit/standing.rs`). In every other respect a worker limit is an
//! ordinary limit: it shares the code for recounts, grants and accounting.

use std::collections::BTreeMap;

use super::Ledger;
use super::timers::Timer;
use crate::data::{Effect, LimitKey, LimitState, Name, SlotCount, Span, Version, sum};
use crate::limit::{FamilyTotals, Limit, StaleReason, Standing, WorkerAction};
use crate::messages::EventMessage;

/// Idle timeout of a worker limit whose family no longer exists.
const ORPHAN_IDLE_TIMEOUT: Span = Span::seconds(600);

impl Ledger {
    /// Enqueues a changed limit. For a worker limit, also enqueues the family, whose status may
    /// change with it.
    pub(super) fn enqueue_limit_and_family(&mut self, key: &LimitKey) {
        self.work_queue.enqueue_limit(key);
        if let Some((family, _)) = self.context.limits.parent_family(key) {
            self.work_queue.enqueue_write(&family);
        }
    }

    /// Updates the cached totals that a family's status displays, or schedules that update if it is
    /// not due. Returns the totals, or `None` if the limit is not a family.
    pub(super) fn refresh_family_totals(&mut self, key: &LimitKey) -> Option<FamilyTotals> {
        let now = self.context.now.tick;
        self.context.limits.family(key)?;
        if let Some((totals, expiry)) = self.context.limits.get(key)?.cached_totals(now) {
            self.work_queue.set_timer(expiry, Timer::Limit(key.clone()));
            return Some(totals);
        }

        let totals = self.family_totals(key)?;
        self.context.limits.get_mut(key)?.record_totals(totals, now);
        Some(totals)
    }

    /// Returns the usage and the queue length of a family, including its workers.
    fn family_totals(&self, key: &LimitKey) -> Option<FamilyTotals> {
        let limits = &self.context.limits;
        let queues = &self.context.queues;
        // The family has the leases from before it became one.
        let own = limits.get(key)?.status()?;
        let mut statuses = vec![own];
        let mut taken = own.held();
        let mut waiting = queues.waiting(key);

        for (worker, limit) in limits.workers(key) {
            let is_unrelated = limit.exists() && !limits.may_be_worker_of(worker, key);
            if is_unrelated {
                continue;
            }
            waiting = waiting.saturating_add(queues.waiting(worker));
            if let Some(status) = limit.status() {
                taken = taken.saturating_add(status.taken.unwrap_or(0));
                statuses.push(status);
            }
        }

        let held = sum(statuses.iter().map(|status| status.held()));
        let repeated = self.slots_counted_twice(key, &statuses);
        Some(FamilyTotals {
            held: held.saturating_sub(repeated),
            taken: taken.saturating_sub(repeated),
            waiting,
        })
    }

    /// Returns the slots that appear in several of a family's statuses, but were granted once.
    fn slots_counted_twice(&self, family: &LimitKey, statuses: &[&LimitState]) -> SlotCount {
        let mut holding_several = BTreeMap::new();
        for lease in statuses.iter().flat_map(|status| status.entries()) {
            if let Some(holder) = self.requests.get(&lease.uid)
                && holder.held().len() > 1
            {
                holding_several.insert(&lease.uid, holder);
            }
        }
        sum(holding_several
            .values()
            .map(|holder| holder.slots_counted_twice(family, &self.context)))
    }

    /// Creates missing limits for registered workers, and updates specs that have drifted from the
    /// family's. Visits only the workers that have changed, so the index must be up to date.
    pub(super) fn reconcile_workers(&mut self, key: &LimitKey) {
        let limits = &self.context.limits;
        if limits.family(key).is_none() || limits.get(key).is_some_and(Limit::is_deleting) {
            return;
        }

        for worker in self.worker_index.take_changed(key) {
            self.reconcile_worker(key, &worker);
        }
        self.refresh_worker_index();
        self.evict_idle_workers(key);
        self.emit_unmatched_setting(key);
    }

    fn reconcile_worker(&mut self, family: &LimitKey, key: &LimitKey) {
        let Some(worker) = key.worker_in(family).map(Name::from) else {
            return;
        };
        let limits = &self.context.limits;
        // An outdated worker blocks its requests, so it is updated even if it is not registered.
        let is_outdated = limits.get(key).map(Limit::standing) == Some(Standing::Outdated);
        if !is_outdated && !limits.is_registered(family, &worker) {
            return;
        }
        let Some(desired) = limits
            .get(family)
            .and_then(|limit| limit.prescribe(&worker))
        else {
            return;
        };

        let is_needed = self.is_needed(key);
        let limits = &mut self.context.limits;
        let action =
            limits
                .get_or_insert(key)
                .reconcile_worker(desired, is_needed, self.context.now.tick);
        // Otherwise the family would visit this worker in every reconcile.
        if matches!(action, WorkerAction::Nothing | WorkerAction::Wait(_)) {
            limits.mark_unchanged(key);
        }
        if let WorkerAction::Wait(at) = action {
            self.work_queue.set_timer(at, Timer::Limit(family.clone()));
        }
        self.apply_worker_action(key, action);
    }

    /// Checks that the version that a write of a worker limit produced has the requested spec.
    pub(super) fn verify_worker_write(&mut self, key: &LimitKey, written: Version) {
        let limits = &mut self.context.limits;
        let generation = key
            .parent()
            .and_then(|(family, _)| limits.get(&family))
            .and_then(Limit::object)
            .map(|object| object.generation);
        if let Some(generation) = generation
            && let Some(limit) = limits.get_mut(key)
        {
            limit.reject_if_altered(written, generation, self.context.now.tick);
        }
    }

    /// Emits one event per generation about an override or pod label that matches no pod.
    fn emit_unmatched_setting(&mut self, key: &LimitKey) {
        let Some(warning) = self
            .context
            .limits
            .get(key)
            .and_then(Limit::unreported_setting)
        else {
            return;
        };
        let message = EventMessage::UnmatchedSetting(warning.to_owned());
        // An event that the rate limit drops is emitted by a later reconcile.
        let was_emitted = self.emit_for_limit(key, message);
        if was_emitted && let Some(limit) = self.context.limits.get_mut(key) {
            limit.mark_setting_reported();
        }
    }

    /// Deletes a worker limit that has had no holders or waiting requests for its family's idle
    /// timeout.
    pub(super) fn delete_if_idle(&mut self, key: &LimitKey) {
        let limits = &self.context.limits;
        let family = key.parent().and_then(|(family, _)| limits.family(&family));
        let standing = limits.get(key).map(Limit::standing).unwrap_or_default();
        let idle_timeout = match family {
            Some(family) => family.idle,
            None if standing == Standing::Former => Span(0),
            None => ORPHAN_IDLE_TIMEOUT,
        };
        // A worker without its family grants nothing, so waiting requests do not retain it.
        let has_family = matches!(standing, Standing::Current | Standing::Outdated);
        let is_needed = has_family && self.is_needed(key);

        let now = self.context.now;
        if let Some(limit) = self.context.limits.get_mut(key) {
            let was_idle = limit.idle_since().is_some();
            let action = limit.delete_if_idle(is_needed, idle_timeout, now);
            let is_idle = limit.idle_since().is_some();
            // The family may be waiting for a worker that it can evict.
            if is_idle != was_idle
                && let Some((family, _)) = self.context.limits.parent_family(key)
            {
                self.work_queue.enqueue_write(&family);
            }
            self.apply_worker_action(key, action);
        }
    }

    /// Applies the next action of a worker limit.
    pub(super) fn apply_worker_action(&mut self, key: &LimitKey, action: WorkerAction) {
        match action {
            WorkerAction::Nothing => {}
            WorkerAction::Write(write) => self.work_queue.enqueue_effect(Effect::WriteChild(write)),
            WorkerAction::Revert(write) => {
                self.work_queue.enqueue_effect(Effect::WriteChild(write));
                if let Some((family, _)) = key.parent() {
                    let worker = key.clone();
                    self.emit_for_limit(key, EventMessage::EditReverted { family, worker });
                }
            }
            WorkerAction::Read => self.work_queue.enqueue_write(key),
            WorkerAction::ReadFamily => {
                if let Some((family, _)) = key.parent()
                    && let Some(limit) = self.context.limits.get_mut(&family)
                {
                    limit.mark_stale(StaleReason::NewerFamily);
                    self.work_queue.enqueue_write(&family);
                }
            }
            WorkerAction::Wait(at) => self.work_queue.set_timer(at, Timer::Limit(key.clone())),
        }
    }

    /// Stops or resumes grants on the worker limits that a change of this limit affects.
    pub(super) fn update_inheritance(&mut self, key: &LimitKey) {
        self.mark_all_workers_changed(key);
        for key in self.context.limits.update_inheritance(key) {
            self.enqueue_limit_and_family(&key);
            self.invalidate_references(&key);
        }
    }
}
