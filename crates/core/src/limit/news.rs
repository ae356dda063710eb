//! Applies a version of a limit from the API server, and reports which requests are affected.
//!
//! This module makes no decisions about holders. The caller first checks that the version is newer
//! ([`Limit::is_newer`]). Only a live read can roll a limit back to an older version, which is
//! treated as a deletion followed by a creation.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Changes, Former, Limit, Recount};
use crate::data::{Admits, Epoch, FamilySpec, LimitObject, LimitState, Name, Tick, Uid, Units};

impl Limit {
    /// Returns `true` if `object` is newer than the cached version.
    pub(crate) fn is_news(&self, object: &LimitObject) -> bool {
        let seen = self.seen.as_ref();
        seen.is_none_or(|seen| object.version > seen.version)
    }

    /// Applies a new version.
    ///
    /// Epochs at or above `horizon` are implausible. `family_quarantine` is the reason an operator
    /// gave for quarantining this limit's family.
    pub(crate) fn see(
        &mut self,
        object: LimitObject,
        family_set_aside: Option<Arc<str>>,
        horizon: Epoch,
        process: &Name,
        now: Tick,
    ) -> Changes {
        let mut changes = Changes::default();
        let seen = self.seen.as_ref();
        let is_same = seen.is_some_and(|seen| seen.uid == object.uid);
        changes.is_other = !is_same;
        changes.is_reshaped = !is_same
            || seen.and_then(family_of) != family_of(&object)
            || seen.and_then(owner_of) != owner_of(&object)
            || seen.and_then(admits_of) != admits_of(&object);
        if !is_same {
            self.begin_incarnation(&mut changes);
            self.came_at = Some(now);
        }
        self.index(&object, &mut changes);
        self.family_set_aside = family_set_aside;
        let seen = self.seen.as_ref();
        changes.set_aside =
            seen.and_then(|seen| seen.set_aside.as_ref()) != object.set_aside.as_ref();
        let is_edited = seen.is_none_or(|seen| seen.generation != object.generation);
        let is_touched = is_edited
            || seen.is_none_or(|seen| {
                seen.deleting != object.deleting
                    || seen.released != object.released
                    || seen.spec != object.spec
                    || seen.set_aside != object.set_aside
                    || units_outside(seen) != units_outside(&object)
            });
        let was_quarantined = self.quarantine().is_some();
        let recounted = self.follow_recount(&object, is_edited, process);
        self.gauge = self.gauge_of(&object, now);
        self.seen = Some(object);
        self.judge_epoch(horizon);
        self.worker.is_absent = false;
        self.sum_up();
        changes.quarantine = self.quarantine().is_some() != was_quarantined;
        changes.concerns_all = is_touched || changes.is_reshaped || recounted || changes.quarantine;
        changes
    }

    /// Starts or completes the recount according to the new version. Returns `true` if it did
    /// either.
    fn follow_recount(&mut self, object: &LimitObject, is_edited: bool, process: &Name) -> bool {
        let flags = |status: &LimitState| (status.fenced, status.open);
        let (was_counted, was_open) = self.status().map(flags).unwrap_or_default();
        let status = object.status.read();
        let (is_counted, is_open) = status.map(|status| flags(status)).unwrap_or_default();
        // The holders of the previous incarnation matter only to the first recount. A recount after
        // `open` covers all requests.
        if is_counted || is_open {
            self.former = None;
        }
        // The limit may have been Disabled since a recount started, perhaps too briefly to be
        // observed. Pods may then have been let through, which makes that recount's list stale.
        // Pods are let through only after a status sets `open`, so an edit matters only if another
        // process may have written such a status without this one observing it.
        let leader = status.and_then(|status| status.leader.as_ref());
        let missed = is_edited && leader != Some(process);
        let begins =
            !is_counted && (was_counted || self.is_counted() || (is_open && !was_open) || missed);
        // A holder found running during the recount's final write is missing from that write, so it
        // must be reconciled again.
        let ended = is_counted && !self.is_counted();
        if is_counted {
            self.recount = Recount::Done;
        } else if begins {
            self.recount = Recount::Needed;
        }
        begins || ended
    }

    /// Validates the epoch in the status. An epoch that no leader can have reached stops only this
    /// limit from granting.
    pub(crate) fn judge_epoch(&mut self, horizon: Epoch) {
        let epoch = self.status().map(|status| status.epoch);
        self.epoch_absurd = epoch.is_some_and(|epoch| epoch >= horizon);
    }

    /// Returns `true` if the status has an epoch that no leader can have reached.
    pub(crate) fn is_epoch_absurd(&self) -> bool {
        self.epoch_absurd
    }

    /// Rebuilds the holder index from the status of `object`.
    fn index(&mut self, object: &LimitObject, changes: &mut Changes) {
        let Some(status) = object.status.read() else {
            return;
        };
        let mut held = BTreeMap::new();
        for lease in status.entries() {
            if !self.held.contains_key(&lease.uid) {
                changes.came.push(lease.clone());
            }
            held.entry(lease.uid.clone())
                .or_insert_with(|| Arc::new(lease.clone()));
        }
        let old = std::mem::replace(&mut self.held, held);
        self.adds
            .retain(|uid, lease| !lease.is_doubtful || !self.held.contains_key(uid));
        self.removes
            .retain(|uid, leaving| self.held.get(uid) == Some(&leaving.lease));
        for (uid, was) in old {
            match self.held.get(&uid) {
                None => {
                    self.settling.remove(&uid);
                    changes.left.push(uid);
                }
                Some(is) if *is != was => {
                    if is.amount.units() < was.amount.units() {
                        changes.shrunk.push(uid.clone());
                    }
                    changes.changed.push(uid);
                }
                Some(_) => {}
            }
        }
    }

    /// Drops all queued and in-flight changes after the object was replaced or deleted.
    fn begin_incarnation(&mut self, changes: &mut Changes) {
        let queued = std::mem::take(&mut self.adds).into_keys();
        let sent = self.flight.take().map(|flight| flight.adds);
        changes.changed.extend(queued);
        changes
            .changed
            .extend(sent.into_iter().flat_map(BTreeMap::into_keys));
        self.removes.clear();
        self.settling.clear();
        self.read.forget_requests();
        self.conflict_base = None;
        self.recount = Recount::Needed;
        self.open_wanted = false;
        self.refusals = 0;
        self.refusal = None;
        self.worker.idle_since = None;
    }

    /// Handles the deletion of the object. `tombstone` is its final state, if that was observed.
    pub(crate) fn vanish(&mut self, former: Option<Former>) -> Changes {
        let mut changes = Changes {
            is_other: true,
            is_reshaped: true,
            concerns_all: true,
            ..Changes::default()
        };
        self.begin_incarnation(&mut changes);
        let seen = self.seen.take();
        changes.set_aside = seen.is_some_and(|seen| seen.set_aside.is_some());
        // A tombstone without holders is retained only if a request names the limit.
        let matters = |it: &Former| !it.holders.is_empty() || !self.named_by.is_empty();
        self.former = former.filter(matters);
        changes.left = std::mem::take(&mut self.held).into_keys().collect();
        self.sum_up();
        changes
    }

    /// Returns `true` if this entry can be dropped: the object does not exist, no request names it,
    /// and its final state is irrelevant.
    pub(super) fn is_idle(&self) -> bool {
        self.seen.is_none()
            && self.named_by.is_empty()
            && self.former.is_none()
            && !self.read.is_under_way()
            && !self.worker.is_being_written
    }
}

fn units_outside(object: &LimitObject) -> Option<Units> {
    object.outside.map(|outside| outside.units)
}

fn family_of(object: &LimitObject) -> Option<&Option<FamilySpec>> {
    object.spec.read().map(|spec| &spec.family)
}

fn admits_of(object: &LimitObject) -> Option<&Admits> {
    object.spec.read().map(|spec| &spec.admits)
}

fn owner_of(object: &LimitObject) -> Option<&Uid> {
    object.owner.as_ref().map(|owner| &owner.uid)
}

impl Former {
    /// Creates a tombstone from the final status of a deleted object.
    pub(crate) fn of(status: &LimitState) -> Self {
        let holders = status.entries();
        Self {
            narrow: status.fenced && !status.open,
            holders: holders
                .map(|lease| (lease.uid.clone(), lease.attempt))
                .collect(),
        }
    }
}
