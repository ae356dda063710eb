//! The granted leases as the history log counts them, and when each holder is next logged.
//!
//! The index is updated for one holder at a time, so the cost of a history line does not depend on
//! the number of holders. `audit.rs` recomputes the totals independently.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use crate::data::bounds::{HELD_LINE_EVERY, HELD_LINES_PER_SECOND};
use crate::data::{LimitKey, SlotCount, Span, Tick, Uid};

/// The granted slots and the latest capacity of a limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct LimitUsage {
    slots: SlotCount,
    capacity: Capacity,
}

/// A holder's granted lease on one limit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct IndexedLease {
    pub(super) limit: LimitKey,
    pub(super) slots: SlotCount,
    pub(super) capacity: Capacity,
}

/// The size of a limit, as a history line reports it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Capacity {
    pub(super) slots: SlotCount,
    /// Slots that have no holder, but cannot be granted because their names are paused.
    pub(super) paused: SlotCount,
}

/// The granted leases, by holder and by limit.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct HistoryIndex {
    holders: BTreeMap<Uid, Holder>,
    /// The granted slots and the latest capacity of each limit that has granted leases.
    limits: BTreeMap<LimitKey, LimitUsage>,
    /// The holders, ordered by the time of their next `held` line.
    schedule: BTreeSet<(Tick, Uid)>,
    /// The start of the current second.
    window_start: Tick,
    /// The number of `held` lines in that second.
    window_lines: usize,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Holder {
    leases: Vec<(LimitKey, SlotCount)>,
    due: Tick,
}

impl HistoryIndex {
    /// Returns the granted slots of a limit, or the number of holders of a lock.
    pub(super) fn in_use(&self, key: &LimitKey) -> SlotCount {
        self.limits.get(key).map_or(0, |usage| usage.slots)
    }

    /// Returns `true` if the holder has a granted lease.
    pub(super) fn contains(&self, uid: &Uid) -> bool {
        self.holders.contains_key(uid)
    }

    /// Replaces the leases of a holder. `is_logged` is whether this pass logs its grant or adoption.
    ///
    /// Any other new holder was inherited from the previous leader, and is due immediately. So is
    /// the first holder that is updated after a limit's capacity has changed.
    pub(super) fn update(
        &mut self,
        uid: &Uid,
        leases: &[IndexedLease],
        is_logged: bool,
        now: Tick,
    ) {
        if self.is_current(uid, leases) {
            return;
        }
        let mut is_resized = false;
        for lease in leases {
            let entry = self.limits.entry(lease.limit.clone());
            let LimitUsage { slots, capacity } = entry.or_insert(LimitUsage {
                slots: 0,
                capacity: lease.capacity,
            });
            *slots = slots.saturating_add(lease.slots);
            is_resized |= std::mem::replace(capacity, lease.capacity) != lease.capacity;
        }

        let previous = self.remove(uid);
        let due = match previous {
            None if is_logged => now.after(HELD_LINE_EVERY),
            Some(due) if !is_resized => due,
            None | Some(_) => now,
        };
        if !leases.is_empty() {
            let leases = leases
                .iter()
                .map(|lease| (lease.limit.clone(), lease.slots))
                .collect();
            self.holders.insert(uid.clone(), Holder { leases, due });
            self.schedule.insert((due, uid.clone()));
        }
    }

    /// Returns `true` if the index has exactly these leases for the holder, with their capacities.
    fn is_current(&self, uid: &Uid, leases: &[IndexedLease]) -> bool {
        let indexed = self
            .holders
            .get(uid)
            .map_or(&[][..], |holder| &holder.leases);
        let is_same = |((key, slots), lease): (&(LimitKey, SlotCount), &IndexedLease)| {
            let capacity = self.limits.get(key).map(|usage| usage.capacity);
            *key == lease.limit && *slots == lease.slots && capacity == Some(lease.capacity)
        };
        indexed.len() == leases.len() && indexed.iter().zip(leases).all(is_same)
    }

    /// Removes a holder, and returns when it was due.
    fn remove(&mut self, uid: &Uid) -> Option<Tick> {
        let Holder { leases, due } = self.holders.remove(uid)?;
        for (key, removed) in leases {
            if let Entry::Occupied(mut limit) = self.limits.entry(key) {
                let LimitUsage { slots, .. } = limit.get_mut();
                *slots = slots.saturating_sub(removed);
                if *slots == 0 {
                    limit.remove();
                }
            }
        }
        self.schedule.remove(&(due, uid.clone()));
        Some(due)
    }

    /// Returns the next holder that is due, with its limits, and schedules it again. Returns `None`
    /// once this second's lines are used up.
    pub(super) fn pop_due(&mut self, now: Tick) -> Option<(Uid, Vec<LimitKey>)> {
        if now.since(self.window_start) >= Span::seconds(1) {
            self.window_start = now;
            self.window_lines = 0;
        }
        if self.schedule.first()?.0 > now || self.window_lines >= HELD_LINES_PER_SECOND {
            return None;
        }
        let (_, uid) = self.schedule.pop_first()?;
        let holder = self.holders.get_mut(&uid)?;
        holder.due = now.after(HELD_LINE_EVERY);
        self.schedule.insert((holder.due, uid.clone()));
        self.window_lines = self.window_lines.saturating_add(holder.leases.len());
        let limits = holder.leases.iter().map(|(key, _)| key.clone());
        Some((uid, limits.collect()))
    }
}
