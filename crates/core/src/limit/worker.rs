//! The lifecycle of a worker limit: creation, spec updates and deletion when idle. Locks with an
//! idle timeout are deleted in the same way.
//!
//! `ledger/family.rs` decides which workers have a limit, and this module reconciles each one. In
//! every other respect a worker limit is an ordinary limit.
//!
//! The patch that reverts an edit tests the UID and the generations, but not the version, so that
//! status writes cannot stall it. A worker is not deleted while that would lose a manual size, a
//! quarantine, an unrefilled rate or a usage report. Its overrides and pauses are stored in the
//! family, so they survive the deletion.

use std::sync::Arc;

use super::observed::Ticket;
use super::{DesiredWorker, Limit, Observation, StaleReason, Standing, WorkerAction};
use crate::data::backoff::retry_delay;
use crate::data::bounds::REPORT_OLD_AFTER;
use crate::data::{ChildOutcome, ChildWrite, Name, Now, Owner, Span, Tick, Version};
use crate::messages::RetainedState;

/// The cause that is reported if an update of a worker limit is applied with another spec.
const UPDATE_ALTERED: &str = "the stored spec differs from the family's; exclude worker limits from \
     the webhook or policy that modifies them";

/// Additional state of a worker limit.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct WorkerState {
    /// Whether a create, update or delete is in flight.
    pub(super) is_being_written: bool,
    /// The ticket of that write, if it is a deletion.
    deleting: Option<Ticket>,
    /// Whether a live read found no object, and none has been observed since.
    pub(super) is_absent: bool,
    /// The version that referred to a newer family generation than the cached one, and has already
    /// triggered a read of the family.
    family_read_for: Option<Version>,
    /// When the limit last became free of holders and waiting requests.
    pub(super) idle_since: Option<Tick>,
    /// The end of the last activity that this process observed as a follower. It becomes
    /// `idle_since` if the first reconcile finds the limit idle.
    pub(super) active_until: Option<Tick>,
    /// Whether its waiting requests do not keep the worker active (`ledger/worker_demand.rs`).
    yields: bool,
    /// The backoff of creations and updates. A change of the standing resets it.
    update: Backoff,
    /// The backoff of deletions. A new holder resets it.
    deletion: Backoff,
}

impl WorkerState {
    pub(super) fn forget_rejection(&mut self) {
        self.update = Backoff::default();
        self.deletion = Backoff::default();
    }
}

/// The consecutive rejections of one operation. They delay no other operation, and no status write.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Backoff {
    rejections: u32,
    retry_at: Tick,
    message: Option<Arc<str>>,
}

impl Backoff {
    fn on_rejected(&mut self, name: &Name, message: &str, now: Tick) {
        self.rejections = self.rejections.saturating_add(1);
        self.retry_at = now.after(retry_delay(self.rejections, name.as_str()));
        self.message = Some(message.into());
    }

    fn delayed_until(&self, now: Tick) -> Option<Tick> {
        (self.retry_at > now).then_some(self.retry_at)
    }
}

impl Limit {
    /// Returns `true` if the limit was created for a worker of a family.
    pub(crate) fn is_worker_limit(&self) -> bool {
        self.owner().is_some()
    }

    pub(super) fn owner(&self) -> Option<&Owner> {
        self.object()?.owner.as_ref()
    }

    /// Returns why this worker limit could not be created or updated, if that has failed.
    pub(crate) fn update_rejection(&self) -> Option<&Arc<str>> {
        self.worker.update.message.as_ref()
    }

    /// Returns the state that deleting this worker limit would lose, apart from its leases.
    pub(crate) fn retained_state(&self, now: Now) -> Option<RetainedState> {
        let object = self.object()?;
        let owner = object.owner.as_ref()?;
        let has_external_usage = object.external_usage.is_some_and(|report| report.slots > 0);

        if self.manual_slots(owner.slots).is_some() {
            Some(RetainedState::ManualSize)
        } else if object.quarantine.is_some() {
            Some(RetainedState::Quarantine)
        } else if has_external_usage || self.report_fresh_until(now).is_some() {
            // Even after a report of 0, a running reporter needs the object for its next one.
            Some(RetainedState::UsageReport)
        } else {
            (self.unrefilled(now.tick) > 0).then_some(RetainedState::UnrefilledRate)
        }
    }

    /// Returns `true` if [`retained_state`](Self::retained_state) can be set at any time.
    pub(crate) fn may_retain_state(&self) -> bool {
        let Some(object) = self.object() else {
            return false;
        };
        let assigned = self.owner().and_then(|owner| owner.slots);
        self.manual_slots(assigned).is_some()
            || object.quarantine.is_some()
            || object.external_usage.is_some()
            || self.decay().is_some()
    }

    /// Returns when the usage report becomes stale, or `None` if there is no fresh one.
    fn report_fresh_until(&self, now: Now) -> Option<Tick> {
        let stale_at = self
            .object()?
            .external_usage?
            .counted_at
            .after(REPORT_OLD_AFTER);
        let remaining = stale_at.since(now.server);
        (remaining > Span(0)).then(|| now.tick.after(remaining))
    }

    /// Returns `true` if an annotation releases a holder.
    pub(crate) fn has_releases(&self) -> bool {
        self.object()
            .is_some_and(|object| !object.released.is_empty())
    }

    /// Returns `true` if the limit stores nothing but the annotation that releases a holder.
    pub(crate) fn has_only_releases(&self, now: Now) -> bool {
        self.has_releases() && self.held.is_empty() && self.retained_state(now).is_none()
    }

    /// Returns `true` if the worker can be evicted although requests are waiting for it.
    pub(crate) fn yields(&self) -> bool {
        self.worker.yields
    }

    /// Sets [`yields`](Self::yields).
    pub(crate) fn set_yields(&mut self, yields: bool) {
        self.worker.yields = yields;
    }

    /// Returns since when this limit could have been deleted without losing anything.
    pub(crate) fn idle_since(&self) -> Option<Tick> {
        self.worker.idle_since
    }

    /// Records that a follower has observed a change of this limit, or of a request for it.
    pub(crate) fn record_activity(&mut self, now: Tick) {
        self.worker.active_until = self.empty_at().max(Some(now));
    }

    /// Returns `true` if this controller's deletion of the limit is in flight.
    pub(crate) fn is_deletion_in_flight(&self) -> bool {
        self.worker.deleting.is_some()
    }

    /// Returns `true` if a deletion was rejected or a write timed out, and its backoff has not elapsed.
    pub(crate) fn is_backing_off(&self, now: Tick) -> bool {
        self.worker.deletion.delayed_until(now).is_some()
            || (self.read.is_needed() && self.no_write_before(now).is_some())
    }

    /// Returns `true` if [`is_backing_off`](Self::is_backing_off) can be true at any time.
    pub(crate) fn may_be_backing_off(&self) -> bool {
        self.worker.deletion.rejections > 0 || self.read.is_needed()
    }

    /// Deletes an idle worker limit before its timeout, so that another worker can be admitted.
    pub(crate) fn evict(&mut self, now: Now) -> WorkerAction {
        // The deletion would conflict. The response enqueues the family again.
        if self.write.in_flight().is_some() || self.read.is_in_flight() || self.read.is_needed() {
            return WorkerAction::Nothing;
        }
        self.delete_if_idle(false, Span(0), now)
    }

    /// Returns `true` if this worker limit is being created, updated or deleted.
    pub(crate) fn is_being_rewritten(&self) -> bool {
        self.worker.is_being_written
    }

    /// Returns `true` if the object exists or its absence is uncertain.
    pub(crate) fn may_exist(&self) -> bool {
        self.exists() || self.worker.is_being_written || self.read.is_in_flight()
    }

    /// Returns `true` if a live read found no object, and none has been observed since.
    pub(crate) fn is_absent(&self) -> bool {
        self.worker.is_absent
    }

    /// Records that a live read found no object. This proves nothing while a creation is in flight.
    pub(crate) fn record_absent(&mut self) {
        self.worker.is_absent = !self.worker.is_being_written;
    }

    /// Creates the limit of a registered worker, or updates its spec to match the family's. A slot
    /// count that a user has set on the worker limit is preserved.
    pub(crate) fn reconcile_worker(
        &mut self,
        desired: DesiredWorker,
        is_needed: bool,
        now: Tick,
    ) -> WorkerAction {
        let undecided = self.read.is_in_flight() || self.read.is_needed();
        if self.worker.is_being_written || undecided {
            return WorkerAction::Nothing;
        }
        if let Some(at) = self
            .no_write_before(now)
            .max(self.worker.update.delayed_until(now))
        {
            return WorkerAction::Wait(at);
        }

        let action = match self.object() {
            None if is_needed => WorkerAction::Write(Box::new(ChildWrite::Create {
                limit: self.key.clone(),
                family: desired.family,
                spec: desired.spec,
            })),
            None if self.worker.is_absent => WorkerAction::Nothing,
            None => {
                self.mark_stale(StaleReason::WorkerRegistered);
                WorkerAction::Read
            }
            Some(_) => {
                // The family retries a rejected eviction.
                let retry_at = self.worker.deletion.delayed_until(now);
                let wait = retry_at.map_or(WorkerAction::Nothing, WorkerAction::Wait);
                self.update_worker(desired).unwrap_or(wait)
            }
        };
        if let WorkerAction::Write(_) | WorkerAction::Revert(_) = action {
            self.worker.is_being_written = true;
            self.worker.is_absent = false;
        }
        action
    }

    /// Returns the action that brings an existing worker limit up to date, if it needs one.
    fn update_worker(&mut self, desired: DesiredWorker) -> Option<WorkerAction> {
        let family = &desired.family;
        let cached = self.observed.object()?;
        let owner = cached
            .owner
            .as_ref()
            .filter(|owner| owner.may_be(&family.uid))?;
        let is_ahead = !owner.is_orphaned() && owner.generation > family.generation;
        if is_ahead && self.worker.family_read_for != Some(cached.version) {
            // Either an update of the family has not been observed yet, or the family was restored
            // from a backup. A live read distinguishes the two.
            self.worker.family_read_for = Some(cached.version);
            return Some(WorkerAction::ReadFamily);
        }

        let DesiredWorker { family, spec } = self.with_manual_size(owner, desired);
        let is_current = owner.is_up_to_date(&family);
        let differs = cached.spec.read() != Some(&spec);

        // An earlier release did not record the override, which matters only for a manual scale.
        let is_recorded = owner.manual_slots == family.manual_slots
            && (family.manual_slots.is_none() || owner.is_overridden == Some(family.is_overridden));
        if cached.deleting || (is_current && !differs && is_recorded) {
            return None;
        }

        let is_edited =
            differs && is_current && owner.assigned_slots(&family) == Some(family.slots);
        let write = Box::new(ChildWrite::Update {
            limit: self.key.clone(),
            uid: cached.uid.clone(),
            generation: cached.generation,
            parent_generation: owner.generation,
            is_lost: owner.is_orphaned(),
            family,
            spec,
        });
        Some(if is_edited {
            WorkerAction::Revert(write)
        } else {
            WorkerAction::Write(write)
        })
    }

    /// Deletes a worker limit that has had no holders or waiting requests for `after`, or a lock
    /// after the idle timeout in its spec.
    ///
    /// The deletion is conditional on the cached version.
    pub(crate) fn delete_if_idle(
        &mut self,
        is_needed: bool,
        after: Span,
        now: Now,
    ) -> WorkerAction {
        let Some(cached) = self.observed.object() else {
            return WorkerAction::Nothing;
        };
        let empty = self
            .status()
            .is_some_and(|status| status.entries().next().is_none());
        if !empty {
            self.worker.deletion = Backoff::default();
        }
        let busy = is_needed
            || !empty
            || !self.adds.is_empty()
            || self.worker.is_being_written
            // A new object would lose track of the slots that await refill.
            || self.unrefilled(now.tick) > 0
            || cached.deleting;

        let idle = cached.spec.read().and_then(|spec| spec.idle);
        let after = match &cached.owner {
            _ if busy => None,
            Some(owner) if owner.is_orphaned() || self.retained_state(now).is_some() => None,
            Some(_) => Some(after),
            // An administrator may want to inspect a paused or quarantined lock.
            None if !self.still_grants() => None,
            None => idle,
        };
        let since = self.worker.active_until.take().unwrap_or(now.tick);
        let Some(after) = after else {
            self.worker.idle_since = None;
            let empty_at = self.empty_at().filter(|at| *at > now.tick);
            let stale_at = cached.owner.as_ref().and(self.report_fresh_until(now));
            return empty_at
                .max(stale_at)
                .map_or(WorkerAction::Nothing, WorkerAction::Wait);
        };

        let at = self
            .worker
            .idle_since
            .get_or_insert(since)
            .after(after)
            .max(self.worker.deletion.retry_at);
        if at > now.tick {
            return WorkerAction::Wait(at);
        }

        self.worker.is_being_written = true;
        self.worker.deleting = Some(self.observed.ticket());
        WorkerAction::Write(Box::new(ChildWrite::Delete {
            limit: self.key.clone(),
            uid: cached.uid.clone(),
            version: cached.version,
        }))
    }

    /// Handles the response to a create, update or delete, and returns what it reports about
    /// the object.
    pub(crate) fn on_worker_written(
        &mut self,
        outcome: ChildOutcome,
        now: Tick,
    ) -> Option<Observation> {
        self.worker.is_being_written = false;
        let deleting = self.worker.deleting.take();
        match outcome {
            ChildOutcome::Written(object) => {
                // The result for an outdated worker may have been altered.
                if self.standing() == Standing::Current {
                    self.worker.update = Backoff::default();
                }
                return Some(Observation::Written(*object));
            }
            ChildOutcome::Deleted => return deleting.map(Observation::Absent),
            ChildOutcome::Unknown => {
                self.mark_stale(StaleReason::OutcomeUnknown);
                self.write.on_timeout(&self.key.name, now);
            }
            ChildOutcome::Doubtful(message) => {
                self.mark_stale(StaleReason::OutcomeUnknown);
                let backoff = if deleting.is_some() {
                    &mut self.worker.deletion
                } else {
                    &mut self.worker.update
                };
                backoff.on_rejected(&self.key.name, &message, now);
            }
        }
        None
    }

    /// Treats a write as rejected if its result, `written`, is outdated although the family has not
    /// changed. Repeating such a write immediately would never end.
    pub(crate) fn reject_if_altered(
        &mut self,
        written: Version,
        family_generation: i64,
        now: Tick,
    ) {
        let is_result = self
            .object()
            .is_some_and(|object| object.version == written);
        let is_latest = self
            .owner()
            .is_some_and(|owner| owner.generation == family_generation);
        if is_result && is_latest && self.standing() == Standing::Outdated {
            self.worker
                .update
                .on_rejected(&self.key.name, UPDATE_ALTERED, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::data::{FamilySpec, Span};
    use crate::testing::limit_spec;

    #[test]
    fn worker_slots_come_from_its_override_or_family() {
        let mut family = limit_spec(4);
        family.family = Some(FamilySpec {
            label: "sluice.dev/worker".into(),
            overrides: [("big".into(), 9)].into(),
            paused: [].into(),
            workers_max: 10,
            idle: Span::seconds(1),
        });
        assert_eq!(family.for_worker(&"big".into()).capacity, 9);
        assert_eq!(family.for_worker(&"small".into()).capacity, 4);
        assert!(family.for_worker(&"small".into()).family.is_none());
    }
}
