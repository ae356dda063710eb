//! The authority of a family over its workers (docs/internals/design.md, section 6).
//!
//! A worker's spec is a cache of what its family prescribes, so the worker grants only while the two
//! are equal. Contents are compared, because generations would miss an edit of the worker. The same
//! function computes the update in `worker.rs`, so the comparison and the update cannot disagree.
//!
//! Tested against the model of the manual in `tests/histories/reference_model`.

use std::sync::Arc;

use super::names::constrain_worker_spec;
use super::{DesiredWorker, Limit};
use crate::data::{FamilyRef, LimitObject, Mode, Name, Owner, SlotCount, Uid};

/// A worker limit's relation to its family, which decides whether its spec is authoritative. Every
/// limit counts and releases, but only a current one grants.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Standing {
    /// The limit belongs to no family, or has the spec that its family prescribes.
    #[default]
    Current,
    /// The worker's spec must be updated.
    Outdated,
    /// The worker's family has become a plain limit.
    Former,
    /// The worker's family is gone or being deleted.
    Disowned,
}

/// The state that a worker derives from its family. It is a function of the two cached objects.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Inherited {
    standing: Standing,
    /// The reason an administrator gave for quarantining the family.
    pub(super) quarantine: Option<Arc<str>>,
    /// The user's reason for pausing the worker or its family.
    pause_reason: Option<Arc<str>>,
    /// Whether older CRDs have pruned the family's slot names.
    pub(super) has_lost_names: bool,
}

impl Owner {
    /// Returns `true` if this family owns the worker, or can adopt it because a restored backup has
    /// left it without an owner.
    pub(super) fn may_be(&self, family: &Uid) -> bool {
        self.uid == *family || self.is_orphaned()
    }

    /// Returns `true` if the worker was last updated for this generation of its family.
    pub(super) fn is_up_to_date(&self, family: &FamilyRef) -> bool {
        !self.is_orphaned() && self.generation == family.generation
    }

    /// Returns the count that the family assigned at the last update, if known.
    pub(super) fn assigned_slots(&self, family: &FamilyRef) -> Option<SlotCount> {
        self.slots
            .or(self.is_up_to_date(family).then_some(family.slots))
    }
}

impl Limit {
    pub(crate) fn standing(&self) -> Standing {
        self.inherited.standing
    }

    /// Returns the user's reason for the pause, if the limit is paused and has one.
    pub(crate) fn pause_reason(&self) -> Option<&str> {
        let spec = self.spec().filter(|spec| spec.mode == Mode::Paused)?;
        let inherited = self.inherited.pause_reason.as_deref();
        inherited.or(spec.pause_reason.as_deref())
    }

    /// Returns this family's reason for pausing a worker: the worker's own, or else the family's.
    pub(crate) fn worker_pause_reason(&self, worker: &Name) -> Option<&Arc<str>> {
        let spec = self.spec()?;
        spec.worker_pause(worker)
            .filter(|reason| !reason.is_empty())
            .or(spec.pause_reason.as_ref())
    }

    /// Returns what this family prescribes for a worker, or `None` if it is not a family.
    pub(crate) fn prescribe(&self, worker: &Name) -> Option<DesiredWorker> {
        let object = self.object()?;
        let spec = self.spec()?;
        let is_overridden = spec.family.as_ref()?.overrides.contains_key(worker);

        let spec = spec.for_worker(worker);
        let family = FamilyRef {
            name: self.key.name.clone(),
            uid: object.uid.clone(),
            generation: object.generation,
            slots: spec.capacity,
            manual_slots: None,
            is_overridden,
        };
        Some(DesiredWorker { family, spec })
    }

    /// Applies this worker's manual slot count, unless its override has changed since the last update.
    pub(super) fn with_manual_size(&self, owner: &Owner, desired: DesiredWorker) -> DesiredWorker {
        let DesiredWorker {
            mut family,
            mut spec,
        } = desired;
        let assigned = owner.assigned_slots(&family);
        let is_override_resized = family.is_overridden && assigned != Some(family.slots);
        let is_override_toggled =
            !owner.is_up_to_date(&family) && owner.is_overridden == Some(!family.is_overridden);
        if !is_override_resized && !is_override_toggled {
            family.manual_slots = self.manual_slots(assigned);
        }

        spec.capacity = family.manual_slots.unwrap_or(family.slots);
        constrain_worker_spec(&mut spec, self.spec());
        DesiredWorker { family, spec }
    }

    /// Returns the slot count that a user has set on this worker limit. `assigned` is the count
    /// that the family assigned at the last update, if known.
    pub(super) fn manual_slots(&self, assigned: Option<SlotCount>) -> Option<SlotCount> {
        let spec = self.spec()?;
        let owner = self.owner()?;
        let names = spec
            .names
            .as_ref()
            .map_or(SlotCount::MAX, |names| names.count());
        // The record is outdated if a user has scaled the limit again.
        let recorded = owner
            .manual_slots
            .filter(|slots| names.min(*slots) == spec.capacity);
        recorded.or((assigned? != spec.capacity).then_some(spec.capacity))
    }

    /// Returns what this limit inherits from `parent`, the limit that its key's prefix names.
    pub(super) fn inherit_from(&self, parent: Option<&Self>, worker: &Name) -> Inherited {
        let Some(owner) = self.owner() else {
            return Inherited::default();
        };
        let desired = parent.and_then(|parent| parent.prescribe(worker));
        if owner.is_orphaned() && desired.is_none() {
            // Without an owner or a family, it is a plain limit.
            return Inherited::default();
        }

        let is_owner = |family: &LimitObject| owner.may_be(&family.uid);
        let Some(family) = parent.filter(|parent| parent.object().is_some_and(is_owner)) else {
            return Inherited {
                standing: Standing::Disowned,
                ..Inherited::default()
            };
        };

        let desired = desired.map(|desired| self.with_manual_size(owner, desired).spec);
        let standing = match desired {
            _ if family.is_deleting() => Standing::Disowned,
            Some(spec) if self.spec() == Some(&spec) => Standing::Current,
            None if family.spec().is_some() => Standing::Former,
            Some(_) | None => Standing::Outdated,
        };
        Inherited {
            standing,
            quarantine: family.object().and_then(|object| object.quarantine.clone()),
            pause_reason: family.worker_pause_reason(worker).cloned(),
            has_lost_names: family.has_lost_names(),
        }
    }
}
