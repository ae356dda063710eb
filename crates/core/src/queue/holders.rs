//! Index of each limit's holders by the rank that they had in the queue.
//!
//! `blockers.rs` queries it for every blocked queue of a pass, so it is updated for one holder at a
//! time. It includes grants in progress: a limit with short claims always has some. A new leader
//! derives the index from the requests and their leases.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use super::{Holder, Holding, Rank};
use crate::data::{LimitKey, Micros, Name, SlotCount, Uid};

/// What one member of a [`Group`] holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Member {
    pub(super) slots: SlotCount,
    pub(super) granted_at: Micros,
}

/// The latest grant of a limit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct LatestGrant {
    pub(super) rank: Rank,
    pub(super) granted_at: Micros,
}

/// The holders of all limits.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct HolderIndex {
    by_uid: BTreeMap<Uid, Holder>,
    by_limit: BTreeMap<LimitKey, LimitHolders>,
}

/// The holders of one limit.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct LimitHolders {
    /// The holders other than long-running workloads, by priority and namespace.
    groups: BTreeMap<(Reverse<i32>, Name), Group>,
    /// The slots that the long-running workloads of each namespace hold.
    long_running: BTreeMap<Name, SlotCount>,
    /// The sum of `long_running`.
    long_running_slots: SlotCount,
    /// The rank and time of the latest grant, which may have been released since.
    latest: Option<LatestGrant>,
}

/// The holders of one limit that have the same priority and namespace.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Group {
    /// The slots and grant time of each holder.
    pub(super) holders: BTreeMap<Rank, Member>,
    pub(super) slots: SlotCount,
}

impl HolderIndex {
    pub(crate) fn get(&self, uid: &Uid) -> Option<&Holder> {
        self.by_uid.get(uid)
    }

    pub(super) fn of(&self, limit: &LimitKey) -> Option<&LimitHolders> {
        self.by_limit.get(limit)
    }

    /// Adds a holder, which must not be in the index.
    pub(crate) fn insert(&mut self, holder: Holder, granted_at: Micros) {
        for holding in &holder.holdings {
            self.by_limit
                .entry(holding.limit.clone())
                .or_default()
                .insert(&holder, holding, granted_at);
        }
        self.by_uid.insert(holder.rank.uid.clone(), holder);
    }

    /// Removes a holder, and returns it.
    pub(crate) fn remove(&mut self, uid: &Uid) -> Option<Holder> {
        let holder = self.by_uid.remove(uid)?;
        for holding in &holder.holdings {
            if let Some(limit) = self.by_limit.get_mut(&holding.limit) {
                limit.remove(&holder, holding);
            }
        }
        Some(holder)
    }

    /// Removes a deleted limit, also from the holdings of its holders, which `uids` must include.
    pub(crate) fn remove_limit<'a>(&mut self, key: &LimitKey, uids: impl Iterator<Item = &'a Uid>) {
        self.by_limit.remove(key);
        for uid in uids {
            if let Some(holder) = self.by_uid.get_mut(uid) {
                holder.holdings.retain(|holding| holding.limit != *key);
            }
        }
    }
}

impl LimitHolders {
    /// Iterates over the groups with their namespaces, from the lowest priority up to that of `rank`.
    pub(super) fn groups_up_to(&self, rank: &Rank) -> impl Iterator<Item = (&Name, &Group)> {
        self.groups
            .iter()
            .rev()
            .take_while(|((priority, _), _)| *priority >= rank.priority)
            .map(|((_, namespace), group)| (namespace, group))
    }

    /// Returns the slots that long-running workloads hold.
    pub(super) fn long_running_slots(&self) -> SlotCount {
        self.long_running_slots
    }

    /// Returns the slots that the long-running workloads of one namespace hold.
    pub(super) fn long_running_slots_in(&self, namespace: &Name) -> SlotCount {
        self.long_running.get(namespace).copied().unwrap_or(0)
    }

    /// Returns the rank and time of the latest grant.
    pub(super) fn latest(&self) -> Option<&LatestGrant> {
        self.latest.as_ref()
    }

    fn insert(&mut self, holder: &Holder, holding: &Holding, granted_at: Micros) {
        let namespace = holder.namespace.clone();
        let rank = holder.rank.clone();
        if self
            .latest
            .as_ref()
            .is_none_or(|latest| latest.granted_at <= granted_at)
        {
            self.latest = Some(LatestGrant {
                rank: rank.clone(),
                granted_at,
            });
        }

        let slots = if holding.is_long_running {
            self.long_running_slots = self.long_running_slots.saturating_add(holding.slots);
            self.long_running.entry(namespace).or_default()
        } else {
            let group = self.groups.entry((rank.priority, namespace)).or_default();
            group.holders.insert(
                rank,
                Member {
                    slots: holding.slots,
                    granted_at,
                },
            );
            &mut group.slots
        };
        *slots = slots.saturating_add(holding.slots);
    }

    fn remove(&mut self, holder: &Holder, holding: &Holding) {
        let namespace = holder.namespace.clone();
        if holding.is_long_running {
            self.long_running_slots = self.long_running_slots.saturating_sub(holding.slots);
            let left = self
                .long_running
                .remove(&namespace)
                .unwrap_or(0)
                .saturating_sub(holding.slots);
            if left > 0 {
                self.long_running.insert(namespace, left);
            }
        } else if let Entry::Occupied(mut entry) =
            self.groups.entry((holder.rank.priority, namespace))
        {
            let group = entry.get_mut();
            group.holders.remove(&holder.rank);
            group.slots = group.slots.saturating_sub(holding.slots);
            if group.holders.is_empty() {
                entry.remove();
            }
        }
    }
}
