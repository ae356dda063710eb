//! The lifecycle of a worker limit: creation, spec updates and deletion when idle. Locks with an
//! idle timeout are deleted in the same way.
//!
//! `ledger/family.rs` decides which workers have a limit, and this module reconciles each one. In
//! every other respect a worker limit is an ordinary limit.

use std::collections::BTreeSet;

use super::{Chore, Doubt, Limit, WorkerWants};
use crate::data::{
    ChildOutcome, ChildWrite, FamilyRef, LimitSpec, Name, Owner, Span, Tick, Uid, Units, Version,
};

/// Additional state of a worker limit.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Worker {
    /// Whether a create, update or delete is in flight.
    pub(super) is_being_written: bool,
    /// The incarnation that is being deleted.
    deleting: Option<Uid>,
    /// Whether a live read found no object, and none has been observed since.
    pub(super) is_absent: bool,
    /// The version that referred to a newer family generation than the cached one, and has already
    /// triggered a read of the family.
    doubted: Option<Version>,
    /// When the limit last became free of holders and waiting requests.
    pub(super) idle_since: Option<Tick>,
}

impl Limit {
    /// Returns `true` if the limit was created for a worker of a family.
    pub(crate) fn is_of_worker(&self) -> bool {
        let owner = self.seen.as_ref().and_then(|seen| seen.owner.as_ref());
        owner.is_some()
    }

    /// Returns `true` if a user has overridden the slots of this worker limit.
    fn has_own_slots(&self) -> bool {
        let owner = self.seen.as_ref().and_then(|seen| seen.owner.as_ref());
        let given = owner.and_then(|owner| owner.units);
        given.is_some() && given != self.spec().map(|spec| spec.capacity)
    }

    /// Returns `true` if this worker limit is being created, updated or deleted.
    pub(crate) fn is_being_rewritten(&self) -> bool {
        self.worker.is_being_written
    }

    /// Returns `true` if the object exists or its absence is uncertain.
    pub(crate) fn may_exist(&self) -> bool {
        self.seen.is_some() || self.worker.is_being_written || self.read.is_under_way()
    }

    /// Returns `true` if a live read found no object, and none has been observed since.
    pub(crate) fn is_absent(&self) -> bool {
        self.worker.is_absent
    }

    /// Records that a live read found no object. This proves nothing while a creation is in flight.
    pub(crate) fn note_absence(&mut self) {
        self.worker.is_absent = !self.worker.is_being_written;
    }

    /// Creates the limit of a registered worker, or updates its spec to match the family's. A slot
    /// count that a user has set on the worker limit is preserved.
    pub(crate) fn keep_for_worker(
        &mut self,
        family: &FamilyRef,
        wanted: WorkerWants,
        now: Tick,
    ) -> Chore {
        let WorkerWants {
            mut spec,
            is_overridden,
            waited_for,
        } = wanted;
        let undecided = self.read.is_under_way() || self.read.is_needed();
        if self.worker.is_being_written || undecided {
            return Chore::Nothing;
        }
        if let Some(at) = self.no_write_before(now) {
            return Chore::Wait(at);
        }
        let limit = self.key.clone();
        let family = FamilyRef {
            units: spec.capacity,
            ..family.clone()
        };
        let write = match &self.seen {
            None if !waited_for && self.worker.is_absent => return Chore::Nothing,
            None if !waited_for => {
                self.doubt(Doubt::Reserved);
                return Chore::Read;
            }
            None => ChildWrite::Create {
                limit,
                family,
                spec,
            },
            Some(seen) => {
                let owner = seen.owner.as_ref();
                let is_own = |owner: &&Owner| owner.uid == family.uid || owner.is_lost();
                let Some(owner) = owner.filter(is_own) else {
                    return Chore::Nothing;
                };
                let is_ahead = !owner.is_lost() && owner.generation > family.generation;
                if is_ahead && self.worker.doubted != Some(seen.version) {
                    // Either an update of the family has not been observed yet, or the family was
                    // restored from a backup. A live read distinguishes the two.
                    self.worker.doubted = Some(seen.version);
                    return Chore::ReadFamily;
                }
                let is_current = !owner.is_lost() && owner.generation == family.generation;
                let given = owner.units.or(is_current.then_some(family.units));
                let own = seen.spec.read().map(|it| it.capacity);
                let own = own.filter(|own| given.is_some_and(|given| given != *own));
                let is_newer = is_overridden && given != Some(family.units);
                if let Some(own) = own.filter(|_| !is_newer) {
                    spec.capacity = own;
                }
                let is_noted = spec.capacity == family.units || owner.units.is_some();
                let is_same = is_current && is_noted && seen.spec.read() == Some(&spec);
                if seen.deleting || is_same {
                    return Chore::Nothing;
                }
                ChildWrite::Update {
                    limit,
                    uid: seen.uid.clone(),
                    version: seen.version,
                    is_lost: owner.is_lost(),
                    family,
                    spec,
                }
            }
        };
        self.worker.is_being_written = true;
        self.worker.is_absent = false;
        Chore::Write(Box::new(write))
    }

    /// Deletes a worker limit that has had no holders or waiting requests for `after`, or a lock
    /// after the idle timeout in its spec.
    ///
    /// The deletion is conditional on the cached version.
    pub(crate) fn delete_if_idle(&mut self, waited_for: bool, after: Span, now: Tick) -> Chore {
        let Some(seen) = &self.seen else {
            return Chore::Nothing;
        };
        let empty = self
            .status()
            .is_some_and(|status| status.entries().next().is_none());
        let busy = waited_for
            || !empty
            || !self.adds.is_empty()
            || self.worker.is_being_written
            // A new object would lose track of the slots that await refill.
            || self.used_up(now) > 0
            || seen.deleting;
        let idle = seen.spec.read().and_then(|spec| spec.idle);
        let after = match &seen.owner {
            // A recreated limit would lose the slot count that a user has set.
            Some(owner) => Some(after).filter(|_| !owner.is_lost() && !self.has_own_slots()),
            // An operator may want to inspect a paused or quarantined lock.
            None => idle.filter(|_| self.still_grants()),
        };
        let Some(after) = after.filter(|_| !busy) else {
            self.worker.idle_since = None;
            let empty_at = self.empty_at().filter(|at| *at > now);
            return empty_at.map_or(Chore::Nothing, Chore::Wait);
        };
        let at = self.worker.idle_since.get_or_insert(now).after(after);
        if at > now {
            return Chore::Wait(at);
        }
        self.worker.is_being_written = true;
        self.worker.deleting = Some(seen.uid.clone());
        Chore::Write(Box::new(ChildWrite::Delete {
            limit: self.key.clone(),
            uid: seen.uid.clone(),
            version: seen.version,
        }))
    }

    /// Handles the response to a create, update or delete. Returns `true` if the cached object was
    /// deleted.
    pub(crate) fn worker_written(&mut self, outcome: &ChildOutcome, now: Tick) -> bool {
        self.worker.is_being_written = false;
        match outcome {
            ChildOutcome::Written(_) => false,
            // If the uids differ, the watch has already delivered the deletion, and possibly a new
            // incarnation.
            ChildOutcome::Deleted => {
                let deleted = self.worker.deleting.take();
                self.seen.as_ref().map(|seen| &seen.uid) == deleted.as_ref()
            }
            ChildOutcome::Unknown => {
                self.doubt(Doubt::Unanswered);
                self.note_no_answer(now);
                false
            }
            ChildOutcome::Doubtful(message) => {
                self.doubt(Doubt::Unanswered);
                self.note_refusal(message, now);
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

/// Returns the spec of a worker limit: the family's spec with the worker's slots and without the
/// family section.
pub(crate) fn worker_spec(family: &LimitSpec, worker: &Name) -> LimitSpec {
    let overrides = family.family.as_ref().map(|spec| &spec.overrides);
    let slots = overrides.and_then(|overrides| overrides.get(worker));
    LimitSpec {
        capacity: slots.map_or(family.capacity, |slots| Units::from(*slots)),
        family: None,
        ..family.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::FamilySpec;
    use crate::testing::limit_spec;

    #[test]
    fn a_worker_has_its_override_or_the_familys_slots() {
        let mut family = limit_spec(4);
        family.family = Some(FamilySpec {
            label: "sluice.dev/worker".into(),
            overrides: [("big".into(), 9)].into(),
            workers_max: 10,
            idle: Span::seconds(1),
        });
        assert_eq!(worker_spec(&family, &"big".into()).capacity, 9);
        assert_eq!(worker_spec(&family, &"small".into()).capacity, 4);
        assert!(worker_spec(&family, &"small".into()).family.is_none());
    }
}
