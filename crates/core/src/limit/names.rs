//! Availability and round-robin assignment of slot names (docs/internals/design.md 5.13).
//!
//! The queue only counts slots. A name is chosen when its lease is written, so it is protected by
//! the same compare-and-swap. A name is free if it is in service, is not paused, and is absent from
//! every lease and every queued adoption.
//!
//! [`Limit::free`] must never exceed the number of names that [`FreeNames`] would find, or the
//! queue would keep planning a grant that the write keeps dropping. `name_usage.rs` maintains the
//! totals for that. Tested in `ledger/tests/named_slots.rs`.
//!
//! Round-robin delays the reuse of a name, and keeps one broken name from failing every request. A
//! request for more than the unpaused names is ineligible, or its reservation would block the limit
//! throughout the pause. Older CRDs prune the names but not the format, and users cannot remove
//! `slotNames`, so format 3 without names proves a rollback. Such a limit frees slots, but grants
//! none.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Limit;
use crate::data::{
    Amount, Lease, LeaseSlotNames, LimitObject, LimitSpec, LimitState, NAMES_SCHEMA, Name,
    NamedSlots, SlotCount, Uid,
};
use crate::messages::{Cause, NameConflict};

/// The names that one status write may assign, in round-robin order.
#[derive(Debug)]
pub(super) struct FreeNames<'a> {
    in_service: &'a [Name],
    /// Indexes into `in_service`, starting at the cursor.
    free: VecDeque<usize>,
}

impl FreeNames<'_> {
    /// Returns `true` if there is a name for each slot of `amount`.
    pub(super) fn covers(&self, amount: Amount) -> bool {
        usize::try_from(amount.slots()).is_ok_and(|count| count <= self.free.len())
    }

    /// Takes the next names for `amount`, and advances the cursor in `next`. Returns them in list
    /// order.
    pub(super) fn take(&mut self, amount: Amount, next: &mut LimitState) -> LeaseSlotNames {
        let count = usize::try_from(amount.slots()).unwrap_or(usize::MAX);
        let mut taken: Vec<usize> = self.free.drain(..count.min(self.free.len())).collect();
        let after = taken.last().map(|last| last.saturating_add(1));
        next.next_name = after
            .and_then(|after| after.checked_rem(self.in_service.len()))
            .and_then(|cursor| u32::try_from(cursor).ok());
        taken.sort_unstable();
        taken
            .into_iter()
            .filter_map(|at| self.in_service.get(at))
            .cloned()
            .collect()
    }
}

impl Limit {
    /// Returns the names in the spec, if this is a named limit.
    pub(super) fn names(&self) -> Option<&NamedSlots> {
        self.spec()?.names.as_deref()
    }

    /// Returns `true` if the spec lists slot names.
    pub(crate) fn is_named(&self) -> bool {
        self.names().is_some()
    }

    /// Returns `true` if the spec has no names although the status was written for a named limit.
    /// Names cannot be removed, so older CRDs must have pruned them.
    pub(crate) fn has_lost_names(&self) -> bool {
        self.status()
            .is_some_and(|status| status.schema == NAMES_SCHEMA)
            && self.spec().is_some_and(|spec| spec.names.is_none())
    }

    /// Returns `true` if the limit must assign names, but its spec has none.
    pub(super) fn lacks_names(&self) -> bool {
        self.has_lost_names() || (self.inherited.has_lost_names && !self.is_named())
    }

    /// Returns the reason why the names prevent a grant of `amount`, regardless of free capacity.
    /// A request that already has its lease is not affected by a later pause.
    pub(crate) fn names_obstacle(&self, amount: Amount, has_lease: bool) -> Option<Cause> {
        if self.lacks_names() {
            return Some(Cause::NamesMissing(self.key.clone()));
        }
        let usage = self.usage.names.as_ref()?;
        if !has_lease && amount.slots() > usage.unpaused() {
            return Some(Cause::NamesPaused(self.key.clone()));
        }
        let key = || self.key.clone();
        usage.has_unnamed().then(|| Cause::UnnamedHolders(key()))
    }

    /// Returns the slots that are not held but cannot be granted, because of their names.
    pub(crate) fn blocked_by_names(&self) -> SlotCount {
        self.usage.names.as_ref().map_or(0, |usage| usage.blocked())
    }

    /// Returns `true` if no other holder may be using the names of this durable lease, so that its
    /// gate may open. This is always the case on an unnamed limit.
    ///
    /// An adoption can arrive between the write of a lease and the opening of its gate.
    pub(crate) fn has_exclusive_names(&self, lease: &Lease) -> bool {
        let Some(usage) = &self.usage.names else {
            return !self.lacks_names();
        };
        lease.is_named()
            && !usage.has_unnamed()
            && lease.names().iter().all(|name| usage.holders(name) <= 1)
    }

    /// Returns `true` if this holder's names would not be assigned now, so that its client must not
    /// reuse them for another acquisition.
    pub(crate) fn has_unusable_names(&self, uid: &Uid) -> bool {
        let is_assignable = |name: &Name| {
            self.names().is_none_or(|names| {
                names.is_in_service(name, self.capacity()) && !names.paused().contains_key(name)
            })
        };
        self.lease(uid).is_some_and(|lease| {
            !self.has_exclusive_names(lease) || !lease.names().iter().all(is_assignable)
        })
    }

    /// Returns the names to write for a queued adoption. The spec may have changed since it was
    /// queued, so this is decided for each write.
    ///
    /// A limit without names in its spec records none. It would otherwise switch to format 3, and
    /// older CRDs would prune them anyway.
    pub(super) fn adopted_names(&self, lease: &Lease) -> Option<LeaseSlotNames> {
        if self.is_named() {
            lease.slot_names.clone()
        } else {
            None
        }
    }

    /// Voids all queued and in-flight grants if `object` adds names to this limit. They were
    /// planned without the rules for named limits, such as one copy per claim. Returns `true` if it
    /// adds names.
    pub(super) fn void_unnamed_grants(&mut self, object: &LimitObject) -> bool {
        let adds_names = has_names(object) && !self.is_named();
        if adds_names {
            let sent = self
                .write
                .in_flight_mut()
                .into_iter()
                .flat_map(|in_flight| in_flight.adds.values_mut());
            for new in sent.chain(self.adds.values_mut()) {
                new.is_void |= !new.is_adoption();
            }
        }
        adds_names
    }

    /// Returns the names that may be assigned in the draft status `next`, or `None` for an unnamed
    /// limit. No name is free while a holder's names are unknown.
    pub(super) fn free_names(&self, next: &LimitState) -> Option<FreeNames<'_>> {
        let names = self.names()?;
        let in_service = names.in_service(self.capacity());
        // Unconfirmed adoptions are not in the draft, but their holders may be running.
        let adoptions = self.adds.values().filter(|new| new.is_adoption());
        let holders = || {
            next.entries()
                .chain(adoptions.clone().map(|new| &new.lease))
        };
        let mut is_free = vec![holders().all(Lease::is_named); in_service.len()];
        let taken = holders()
            .flat_map(Lease::names)
            .chain(names.paused().keys());
        for at in taken.filter_map(|name| names.position(name)) {
            if let Some(is_free) = is_free.get_mut(at) {
                *is_free = false;
            }
        }

        let cursor = next
            .next_name
            .and_then(|index| usize::try_from(index).ok())
            .filter(|index| *index < in_service.len())
            .unwrap_or(0);
        let order = (cursor..in_service.len()).chain(0..cursor);
        let free = order.filter(|at| is_free.get(*at) == Some(&true)).collect();
        Some(FreeNames { in_service, free })
    }
}

/// Returns `true` if the spec of `object` lists slot names.
pub(super) fn has_names(object: &LimitObject) -> bool {
    object.spec.read().is_some_and(|spec| spec.names.is_some())
}

/// Moves each of the `leases` from index `first` on to `adopted` if another entry has one of its
/// names. The API server rejects a status with a name twice in `leases`.
pub(super) fn move_conflicts_to_adopted(next: &mut LimitState, first: usize) {
    let added = next.leases.get(first..).unwrap_or_default();
    if added.iter().all(|lease| lease.slot_names.is_none()) {
        return;
    }

    let added = next.leases.split_off(first);
    let mut taken: BTreeSet<Name> = next.entries().flat_map(Lease::names).cloned().collect();
    for lease in added {
        let conflicts = lease.names().iter().any(|name| taken.contains(name));
        taken.extend(lease.names().iter().cloned());
        if conflicts {
            next.adopted.push(lease);
        } else {
            next.leases.push(lease);
        }
    }
}

/// Returns the conflicts in a status that involve a holder for which `is_new` returns `true`, at
/// most one per entry.
pub(super) fn conflicts(status: &LimitState, is_new: impl Fn(&Uid) -> bool) -> Vec<NameConflict> {
    let mut first_holders: BTreeMap<&Name, &Lease> = BTreeMap::new();
    let mut conflicts = Vec::new();
    for lease in status.entries() {
        let mut conflict = None;
        for name in lease.names() {
            let first = *first_holders.entry(name).or_insert(lease);
            if first.uid != lease.uid && (is_new(&first.uid) || is_new(&lease.uid)) {
                conflict.get_or_insert_with(|| NameConflict::new(name, first, lease));
            }
        }
        conflicts.extend(conflict);
    }
    conflicts
}

/// Adjusts the desired spec of an existing worker limit so that the API server accepts it: the
/// limit cannot lose its names, or have more slots than names.
pub(super) fn constrain_worker_spec(desired: &mut LimitSpec, current: Option<&LimitSpec>) {
    if desired.names.is_none() {
        desired.names = current.and_then(|current| current.names.clone());
    }
    if let Some(names) = &desired.names {
        desired.capacity = desired.capacity.min(names.count());
    }
}
