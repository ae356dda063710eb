//! The lifecycle of a worker limit: creation, spec updates and deletion when idle. Locks with an
//! idle timeout are deleted in the same way.
//!
//! `ledger/family.rs` decides which workers have a limit, and this module reconciles each one. In
//! every other respect a worker limit is an ordinary limit.

use std::collections::BTreeSet;

use super::names::constrain_worker_spec;
use super::{ChildAction, DesiredWorker, Limit, StaleReason};
use crate::data::{ChildOutcome, ChildWrite, FamilyRef, Name, Owner, Span, Tick, Uid, Version};

/// Additional state of a worker limit.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct WorkerState {
    /// Whether a create, update or delete is in flight.
    pub(super) is_being_written: bool,
    /// The incarnation that is being deleted.
    deleting: Option<Uid>,
    /// Whether a live read found no object, and none has been observed since.
    pub(super) is_absent: bool,
    /// The version that referred to a newer family generation than the cached one, and has already
    /// triggered a read of the family.
    family_read_for: Option<Version>,
    /// When the limit last became free of holders and waiting requests.
    pub(super) idle_since: Option<Tick>,
}

impl Limit {
    /// Returns `true` if the limit was created for a worker of a family.
    pub(crate) fn is_worker_limit(&self) -> bool {
        let owner = self
            .cached
            .as_ref()
            .and_then(|cached| cached.owner.as_ref());
        owner.is_some()
    }

    /// Returns `true` if a user has overridden the slots of this worker limit.
    fn has_own_slots(&self) -> bool {
        let owner = self
            .cached
            .as_ref()
            .and_then(|cached| cached.owner.as_ref());
        let assigned = owner.and_then(|owner| owner.units);
        assigned.is_some() && assigned != self.spec().map(|spec| spec.capacity)
    }

    /// Returns `true` if this worker limit is being created, updated or deleted.
    pub(crate) fn is_being_rewritten(&self) -> bool {
        self.worker.is_being_written
    }

    /// Returns `true` if the object exists or its absence is uncertain.
    pub(crate) fn may_exist(&self) -> bool {
        self.cached.is_some() || self.worker.is_being_written || self.read.is_in_flight()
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
        family: &FamilyRef,
        desired: DesiredWorker,
        now: Tick,
    ) -> ChildAction {
        let DesiredWorker {
            mut spec,
            is_overridden,
            waited_for,
        } = desired;
        let undecided = self.read.is_in_flight() || self.read.is_needed();
        if self.worker.is_being_written || undecided {
            return ChildAction::Nothing;
        }
        if let Some(at) = self.no_write_before(now) {
            return ChildAction::Wait(at);
        }
        let limit = self.key.clone();
        let family = FamilyRef {
            units: spec.capacity,
            ..family.clone()
        };
        let write = match &self.cached {
            None if !waited_for && self.worker.is_absent => return ChildAction::Nothing,
            None if !waited_for => {
                self.mark_stale(StaleReason::WorkerRegistered);
                return ChildAction::Read;
            }
            None => ChildWrite::Create {
                limit,
                family,
                spec,
            },
            Some(cached) => {
                let owner = cached.owner.as_ref();
                let is_own = |owner: &&Owner| owner.uid == family.uid || owner.is_orphaned();
                let Some(owner) = owner.filter(is_own) else {
                    return ChildAction::Nothing;
                };
                let is_ahead = !owner.is_orphaned() && owner.generation > family.generation;
                if is_ahead && self.worker.family_read_for != Some(cached.version) {
                    // Either an update of the family has not been observed yet, or the family was
                    // restored from a backup. A live read distinguishes the two.
                    self.worker.family_read_for = Some(cached.version);
                    return ChildAction::ReadFamily;
                }
                let is_current = !owner.is_orphaned() && owner.generation == family.generation;
                let assigned = owner.units.or(is_current.then_some(family.units));
                let own = cached.spec.read().map(|it| it.capacity);
                let own = own.filter(|own| assigned.is_some_and(|assigned| assigned != *own));
                let is_newer = is_overridden && assigned != Some(family.units);
                if let Some(own) = own.filter(|_| !is_newer) {
                    spec.capacity = own;
                }
                constrain_worker_spec(&mut spec, cached.spec.read());
                let is_recorded = spec.capacity == family.units || owner.units.is_some();
                let is_same = is_current && is_recorded && cached.spec.read() == Some(&spec);
                if cached.deleting || is_same {
                    return ChildAction::Nothing;
                }
                ChildWrite::Update {
                    limit,
                    uid: cached.uid.clone(),
                    version: cached.version,
                    is_lost: owner.is_orphaned(),
                    family,
                    spec,
                }
            }
        };
        self.worker.is_being_written = true;
        self.worker.is_absent = false;
        ChildAction::Write(Box::new(write))
    }

    /// Deletes a worker limit that has had no holders or waiting requests for `after`, or a lock
    /// after the idle timeout in its spec.
    ///
    /// The deletion is conditional on the cached version.
    pub(crate) fn delete_if_idle(
        &mut self,
        waited_for: bool,
        after: Span,
        now: Tick,
    ) -> ChildAction {
        let Some(cached) = &self.cached else {
            return ChildAction::Nothing;
        };
        let empty = self
            .status()
            .is_some_and(|status| status.entries().next().is_none());
        let busy = waited_for
            || !empty
            || !self.adds.is_empty()
            || self.worker.is_being_written
            // A new object would lose track of the slots that await refill.
            || self.unrefilled(now) > 0
            || cached.deleting;
        let idle = cached.spec.read().and_then(|spec| spec.idle);
        let after = match &cached.owner {
            // A recreated limit would lose the slot count that a user has set.
            Some(owner) => Some(after).filter(|_| !owner.is_orphaned() && !self.has_own_slots()),
            // An operator may want to inspect a paused or quarantined lock.
            None => idle.filter(|_| self.still_grants()),
        };
        let Some(after) = after.filter(|_| !busy) else {
            self.worker.idle_since = None;
            let empty_at = self.empty_at().filter(|at| *at > now);
            return empty_at.map_or(ChildAction::Nothing, ChildAction::Wait);
        };
        let at = self.worker.idle_since.get_or_insert(now).after(after);
        if at > now {
            return ChildAction::Wait(at);
        }
        self.worker.is_being_written = true;
        self.worker.deleting = Some(cached.uid.clone());
        ChildAction::Write(Box::new(ChildWrite::Delete {
            limit: self.key.clone(),
            uid: cached.uid.clone(),
            version: cached.version,
        }))
    }

    /// Handles the response to a create, update or delete. Returns `true` if the cached object was
    /// deleted.
    pub(crate) fn on_worker_written(&mut self, outcome: &ChildOutcome, now: Tick) -> bool {
        self.worker.is_being_written = false;
        match outcome {
            ChildOutcome::Written(_) => false,
            // If the uids differ, the watch has already delivered the deletion, and possibly a new
            // incarnation.
            ChildOutcome::Deleted => {
                let deleted = self.worker.deleting.take();
                self.cached.as_ref().map(|cached| &cached.uid) == deleted.as_ref()
            }
            ChildOutcome::Unknown => {
                self.mark_stale(StaleReason::OutcomeUnknown);
                self.back_off_after_timeout(now);
                false
            }
            ChildOutcome::Doubtful(message) => {
                self.mark_stale(StaleReason::OutcomeUnknown);
                self.back_off_after_rejection(message, now);
                false
            }
        }
    }

    /// Records that a request needs this family's limit for `worker`. Returns `true` if it was not
    /// already needed.
    pub(crate) fn want_worker(&mut self, worker: &Name) -> bool {
        self.workers_wanted.insert(worker.clone())
    }

    /// Returns the workers of this family whose limits are needed.
    pub(crate) fn workers_wanted(&self) -> &BTreeSet<Name> {
        &self.workers_wanted
    }

    /// Records that this family's limit for `worker` is no longer needed.
    pub(crate) fn drop_worker(&mut self, worker: &Name) {
        self.workers_wanted.remove(worker);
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
            workers_max: 10,
            idle: Span::seconds(1),
        });
        assert_eq!(family.for_worker(&"big".into()).capacity, 9);
        assert_eq!(family.for_worker(&"small".into()).capacity, 4);
        assert!(family.for_worker(&"small".into()).family.is_none());
    }
}
