//! Applies a version of a limit from the API server, and reports which requests are affected.
//!
//! This module makes no decisions about holders, and applies only the versions and deletions that
//! `observed.rs` has accepted.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::family::FamilyState;
use super::names::has_names;
use super::standing::Inherited;
use super::{
    AcceptedDeletion, AcceptedVersion, Limit, LimitDelta, Observation, RecountPhase, Tombstone,
    Verdict,
};
use crate::data::{
    Admits, Epoch, FamilySpec, Lease, LimitObject, LimitState, Mode, Name, SlotCount, Tick, Uid,
};

impl Limit {
    /// Compares an observation with the cached version. The caller must apply the verdict.
    pub(crate) fn observe(&mut self, observation: Observation, now: Tick) -> Verdict {
        self.observed.observe(observation, now)
    }

    /// Applies a new version.
    ///
    /// Epochs at or above `horizon` are implausible.
    pub(crate) fn apply_version(
        &mut self,
        accepted: AcceptedVersion,
        horizon: Epoch,
        process: &Name,
        now: Tick,
    ) -> LimitDelta {
        let object = accepted.object();
        let mut delta = LimitDelta::default();
        let cached = self.object();
        let is_same = cached.is_some_and(|cached| cached.uid == object.uid);
        delta.is_replaced = !is_same;
        if is_same && cached.and_then(recorded_mode_of) != recorded_mode_of(object) {
            delta.new_mode = recorded_mode_of(object);
        }
        delta.has_new_pod_label = cached.and_then(pod_label_of) != pod_label_of(object);
        delta.affects_resolution = !is_same
            || cached.and_then(family_of) != family_of(object)
            || cached.and_then(owner_of) != owner_of(object)
            || cached.and_then(admits_of) != admits_of(object)
            || cached.is_some_and(is_disabled_family) != is_disabled_family(object)
            || cached.is_some_and(has_startup) != has_startup(object);

        // Claims must be resolved again, because a named limit grants only one copy.
        delta.affects_resolution |= self.void_unnamed_grants(object);
        let had_lost_names = self.has_lost_names();
        if !is_same {
            self.reset_incarnation(&mut delta);
        }

        self.reindex(object, &mut delta);
        let cached = self.object();
        let has_new_owner = cached.is_none_or(|cached| cached.owner != object.owner);
        let is_edited = cached.is_none_or(|cached| cached.generation != object.generation);
        let is_touched = is_edited
            || cached.is_none_or(|cached| {
                cached.deleting != object.deleting
                    || cached.released != object.released
                    || cached.spec != object.spec
                    || cached.quarantine != object.quarantine
                    || external_slots(cached) != external_slots(object)
            });

        let is_readability_changed = self.status().is_some() != object.status.read().is_some();
        let was_quarantined = self.quarantine().is_some();
        let recounted = self.update_recount(object, is_edited, process);
        self.bucket = self.bucket_for(object, now);
        self.observed.update(accepted);
        self.validate_epoch(horizon);
        self.worker.is_absent = false;
        self.recompute_usage();
        delta.affects_inheritance = is_touched
            || has_new_owner
            || !is_same
            || is_readability_changed
            || self.has_lost_names() != had_lost_names;
        delta.is_quarantine_toggled = self.quarantine().is_some() != was_quarantined;
        delta.affects_all =
            is_touched || delta.affects_resolution || recounted || delta.is_quarantine_toggled;
        delta
    }

    /// Starts or completes the recount according to the new version. Returns `true` if it did
    /// either.
    fn update_recount(&mut self, object: &LimitObject, is_edited: bool, process: &Name) -> bool {
        let flags = |status: &LimitState| (status.fenced, status.open);
        let (was_counted, was_open) = self.status().map(flags).unwrap_or_default();
        let status = object.status.read();
        let (is_counted, is_open) = status.map(|status| flags(status)).unwrap_or_default();

        // The holders of the previous incarnation matter only to the first recount. A recount after
        // `open` covers all requests.
        if is_counted || is_open {
            self.tombstone = None;
        }

        // The limit may have been Disabled since a recount started, perhaps too briefly to be
        // observed. Pods may then have been let through, which makes that recount's list stale.
        // Pods are let through only after a status sets `open`, so an edit matters only if another
        // process may have written such a status without this one observing it.
        let leader = status.and_then(|status| status.leader.as_ref());
        let missed = is_edited && leader != Some(process);
        let starts =
            !is_counted && (was_counted || self.is_counted() || (is_open && !was_open) || missed);

        // A holder found running during the recount's final write is missing from that write, so it
        // must be reconciled again.
        let completed = is_counted && !self.is_counted();
        if is_counted {
            self.recount = RecountPhase::Done;
        } else if starts {
            self.recount = RecountPhase::Needed;
        }
        starts || completed
    }

    /// Validates the epoch in the status. An epoch that no leader can have reached stops only this
    /// limit from granting.
    pub(crate) fn validate_epoch(&mut self, horizon: Epoch) {
        self.epoch_implausible = self
            .status()
            .map(|status| status.epoch)
            .is_some_and(|epoch| epoch >= horizon);
    }

    /// Returns `true` if the status has an epoch that no leader can have reached.
    pub(crate) fn is_epoch_implausible(&self) -> bool {
        self.epoch_implausible
    }

    /// Rebuilds the holder index from the status of `object`.
    fn reindex(&mut self, object: &LimitObject, delta: &mut LimitDelta) {
        let Some(status) = object.status.read() else {
            return;
        };
        if let Some(write) = self.write.in_flight() {
            delta.adopted = self.new_adoptions(write, status);
        }
        if let Some(previous) = self.status()
            && !Arc::ptr_eq(&previous.workers, &status.workers)
        {
            for worker in previous.workers.symmetric_difference(&status.workers) {
                if status.workers.contains(worker) {
                    delta.registered.push(worker.clone());
                } else {
                    delta.unregistered.push(worker.clone());
                }
            }
        }

        let mut held = BTreeMap::new();
        for lease in status.entries() {
            if !self.held.contains_key(&lease.uid) {
                delta.added.push(lease.clone());
            }
            held.entry(lease.uid.clone())
                .or_insert_with(|| Arc::new(lease.clone()));
        }

        let old = std::mem::replace(&mut self.held, held);
        // A lease makes a tentative one redundant, unless the holder may be using other names.
        self.adds.retain(|uid, new| {
            let differs =
                |held: &Arc<Lease>| has_names(object) && held.slot_names != new.lease.slot_names;
            !new.is_unconfirmed || self.held.get(uid).is_none_or(differs)
        });
        self.removes.retain(|uid, release| {
            self.held.get(uid).is_some_and(|lease| {
                // A pod often terminates while the write of its grace period is in flight.
                if self.lingers.get(uid) == Some(&lease.linger) {
                    Arc::make_mut(&mut release.lease).linger = lease.linger;
                }
                release.retarget(lease)
            })
        });
        self.drop_written_lingers();
        for (uid, previous) in old {
            match self.held.get(&uid) {
                None => {
                    self.settling.remove(&uid);
                    delta.removed.push(uid);
                }
                Some(current) if *current != previous => {
                    if current.amount.slots() < previous.amount.slots() {
                        delta.shrunk.push(uid.clone());
                    }
                    delta.changed.push(uid);
                }
                Some(_) => {}
            }
        }
    }

    /// Drops all queued and in-flight changes after the object was replaced or deleted.
    fn reset_incarnation(&mut self, delta: &mut LimitDelta) {
        let queued = std::mem::take(&mut self.adds).into_keys();
        let sent = self.write.reset().map(|flight| flight.adds);
        self.worker.forget_rejection();
        delta.changed.extend(queued);
        delta
            .changed
            .extend(sent.into_iter().flat_map(BTreeMap::into_keys));
        self.removes.clear();
        self.settling.clear();
        self.lingers.clear();
        self.read.clear_waiters();
        self.recount = RecountPhase::Needed;
        self.is_pass_through_wanted = false;
        self.is_fill_pending = false;
        self.inherited = Inherited::default();
        self.worker.idle_since = None;
        self.worker.active_until = None;
        self.family = FamilyState::default();
    }

    /// Handles the deletion of the object. `tombstone` is its final state, if that was observed.
    pub(crate) fn on_deleted(
        &mut self,
        deletion: AcceptedDeletion,
        tombstone: Option<Tombstone>,
    ) -> LimitDelta {
        let mut delta = LimitDelta {
            is_replaced: true,
            affects_resolution: true,
            has_new_pod_label: self.object().and_then(pod_label_of).is_some(),
            affects_all: true,
            affects_inheritance: true,
            ..LimitDelta::default()
        };
        self.reset_incarnation(&mut delta);
        self.observed.delete(deletion);

        // A tombstone without holders is retained only if a request names the limit.
        let matters =
            |tombstone: &Tombstone| !tombstone.holders.is_empty() || !self.named_by.is_empty();
        self.tombstone = tombstone.filter(matters);
        delta.removed = std::mem::take(&mut self.held).into_keys().collect();
        self.recompute_usage();
        delta
    }

    /// Drops the tombstone if no request names the limit, and none of its holders can still be
    /// granted.
    pub(crate) fn expire_tombstone(&mut self, is_waiting: impl Fn(&Uid) -> bool) {
        let mut holders = self
            .tombstone
            .iter()
            .flat_map(|tombstone| tombstone.holders.keys());
        if !self.exists() && self.named_by.is_empty() && !holders.any(is_waiting) {
            self.tombstone = None;
        }
    }

    /// Returns `true` if this entry can be dropped: the object does not exist, no request names it,
    /// and its final state is irrelevant.
    pub(super) fn is_unused(&self) -> bool {
        self.observed.can_forget()
            && self.named_by.is_empty()
            && self
                .tombstone
                .iter()
                .all(|tombstone| tombstone.holders.is_empty())
            && !self.read.is_in_flight()
            && !self.read.is_disputed()
            && !self.worker.is_being_written
    }
}

fn recorded_mode_of(object: &LimitObject) -> Option<Mode> {
    object.recorded_mode().map(|(mode, _)| mode)
}

fn external_slots(object: &LimitObject) -> Option<SlotCount> {
    object.external_usage.map(|usage| usage.slots)
}

fn family_of(object: &LimitObject) -> Option<&Option<FamilySpec>> {
    object.spec.read().map(|spec| &spec.family)
}

fn pod_label_of(object: &LimitObject) -> Option<&Name> {
    family_of(object)?.as_ref().map(|family| &family.label)
}

fn admits_of(object: &LimitObject) -> Option<&Admits> {
    object.spec.read().map(|spec| &spec.admits)
}

fn is_disabled_family(object: &LimitObject) -> bool {
    object
        .spec
        .read()
        .is_some_and(|spec| spec.family.is_some() && spec.mode == Mode::Disabled)
}

fn has_startup(object: &LimitObject) -> bool {
    object
        .spec
        .read()
        .is_some_and(|spec| spec.startup_timeout.is_some())
}

fn owner_of(object: &LimitObject) -> Option<&Uid> {
    object.owner.as_ref().map(|owner| &owner.uid)
}

impl Tombstone {
    /// Returns `true` if the incarnation can have no grants in flight: it was fenced, and had no
    /// holders.
    pub(crate) fn is_drained(&self) -> bool {
        self.is_exhaustive && self.holders.is_empty()
    }

    /// Creates a tombstone from the final status of a deleted object.
    pub(crate) fn from_status(status: &LimitState) -> Self {
        let holders = status.entries();
        Self {
            is_exhaustive: status.fenced && !status.open,
            holders: holders
                .map(|lease| (lease.uid.clone(), lease.attempt))
                .collect(),
        }
    }
}
