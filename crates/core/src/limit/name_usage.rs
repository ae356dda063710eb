//! Reference counts for the slot names of a named limit, across durable leases and pending
//! adoptions.
//!
//! `accounting.rs` updates them in the same step as the usage. A pending grant has no names yet, so
//! it appears only in the usage. `audit.rs` recomputes the totals independently.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use super::Limit;
use crate::data::{Lease, Name, NamedSlots, SlotCount};

/// The names in use, and the totals that the queue needs in constant time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct NameUsage {
    names: Arc<NamedSlots>,
    capacity: SlotCount,
    /// The number of holders of each name that has any.
    holders: BTreeMap<Name, usize>,
    /// The number of holders whose names are unknown.
    unnamed: usize,
    /// The number of names that are in service and not paused.
    unpaused: SlotCount,
    /// The number of paused names in service that have a holder.
    paused_held: SlotCount,
    /// Slots of pending adoptions that are missing from the limit's usage, because their holders
    /// are already counted under other names.
    renamed: SlotCount,
}

impl NameUsage {
    /// Counts a holder.
    pub(super) fn add(&mut self, lease: &Lease) {
        self.unnamed = self.unnamed.saturating_add(usize::from(!lease.is_named()));
        for name in lease.names() {
            let holders = self.holders.entry(name.clone()).or_default();
            *holders = holders.saturating_add(1);
            if *holders == 1 && self.is_paused(name) {
                self.paused_held = self.paused_held.saturating_add(1);
            }
        }
    }

    /// Reverses [`Self::add`].
    pub(super) fn remove(&mut self, lease: &Lease) {
        self.unnamed = self.unnamed.saturating_sub(usize::from(!lease.is_named()));
        for name in lease.names() {
            let Entry::Occupied(mut holders) = self.holders.entry(name.clone()) else {
                continue;
            };
            *holders.get_mut() = holders.get().saturating_sub(1);
            if *holders.get() == 0 {
                holders.remove();
                let paused = SlotCount::from(self.is_paused(name));
                self.paused_held = self.paused_held.saturating_sub(paused);
            }
        }
    }

    fn is_paused(&self, name: &Name) -> bool {
        self.names.paused().contains_key(name) && self.names.is_in_service(name, self.capacity)
    }

    /// Returns the number of holders of a name.
    pub(super) fn holders(&self, name: &Name) -> usize {
        self.holders.get(name).copied().unwrap_or(0)
    }

    /// Returns `true` if the names of a holder are unknown.
    pub(super) fn has_unnamed(&self) -> bool {
        self.unnamed > 0
    }

    /// Returns the number of names that are in service and not paused.
    pub(super) fn unpaused(&self) -> SlotCount {
        self.unpaused
    }

    /// Returns the slots that cannot be granted although the limit's usage do not include them.
    pub(super) fn blocked(&self) -> SlotCount {
        self.paused_idle().saturating_add(self.renamed)
    }

    fn paused_idle(&self) -> SlotCount {
        let paused = self.capacity.saturating_sub(self.unpaused);
        paused.saturating_sub(self.paused_held)
    }
}

impl Limit {
    /// Returns the slots that have no holder, but whose names are paused.
    pub(crate) fn paused_slots(&self) -> SlotCount {
        self.usage
            .names
            .as_ref()
            .map_or(0, |usage| usage.paused_idle())
    }

    /// Counts the names of the durable leases and pending adoptions. Returns `None` for an unnamed
    /// limit.
    pub(super) fn count_names(&self) -> Option<Box<NameUsage>> {
        let spec = self.spec()?;
        let names = Arc::clone(spec.names.as_ref()?);
        let paused = SlotCount::try_from(spec.paused_names().count()).unwrap_or(SlotCount::MAX);
        let mut usage = NameUsage {
            unpaused: spec.capacity.min(names.count()).saturating_sub(paused),
            names,
            capacity: spec.capacity,
            holders: BTreeMap::new(),
            unnamed: 0,
            paused_held: 0,
            renamed: 0,
        };

        let durable = |uid| self.retained_amount(uid).and(self.lease(uid));
        for lease in self.held.keys().filter_map(durable) {
            usage.add(lease);
        }

        let sent = self
            .write
            .in_flight()
            .into_iter()
            .flat_map(|in_flight| &in_flight.adds)
            .map(|(uid, new)| (uid, new, false));
        let queued = self
            .adds
            .iter()
            .map(|(uid, new)| (uid, new, self.has_lease_in_flight(uid)));
        for (uid, new, is_also_sent) in sent.chain(queued) {
            let counted = durable(uid);
            let is_same = counted.is_some_and(|lease| lease.slot_names == new.lease.slot_names);
            if !new.is_adoption() || is_same {
                continue;
            }
            usage.add(&new.lease);
            if counted.is_some() || is_also_sent {
                usage.renamed = usage.renamed.saturating_add(new.lease.amount.slots());
            }
        }
        Some(Box::new(usage))
    }
}
