//! Consistency checks for one limit. They recompute usage and free names from the status,
//! independently of `accounting.rs` and `names.rs`.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use super::Limit;
use crate::data::{Amount, LOCK_SLOTS, Lease, LimitKind, Name, Uid};

fn size(amount: Amount) -> u128 {
    match amount {
        Amount::Slots(slots) | Amount::Rate(slots) => u128::from(slots),
        Amount::Shared => 1,
        Amount::Exclusive => u128::from(LOCK_SLOTS),
    }
}

/// The number of the violated invariant (0 for internal bookkeeping) and a description.
pub(crate) type Violation = (u8, String);

impl Limit {
    /// Returns all invariant violations in this limit.
    pub(crate) fn audit(&self) -> Vec<Violation> {
        let mut violations = Vec::new();
        self.audit_usage(&mut violations);
        self.audit_write(&mut violations);
        self.audit_index(&mut violations);
        self.audit_unconfirmed(&mut violations);
        self.audit_name_usage(&mut violations);
        self.audit_assigned_names(&mut violations);
        violations
    }

    /// Checks that the usage totals match the durable, queued and in-flight leases.
    fn audit_usage(&self, violations: &mut Vec<Violation>) {
        let key = &self.key;
        let Some(status) = self.object().and_then(|cached| cached.status.read()) else {
            return;
        };

        let mut holders: BTreeMap<&Uid, u128> = BTreeMap::new();
        let mut namespaces: BTreeMap<&Uid, (&Name, bool)> = BTreeMap::new();
        for lease in status.leases.iter().chain(&status.adopted) {
            if holders.insert(&lease.uid, size(lease.amount)).is_some() {
                violations.push((2, format!("{key} lists {} twice", lease.uid)));
            }
            namespaces.insert(&lease.uid, (&lease.namespace, lease.amount.is_rate()));
        }

        let in_flight = self.write.in_flight();
        let sent = in_flight
            .into_iter()
            .flat_map(|in_flight| &in_flight.removes);
        for (uid, release) in self.removes.iter().chain(sent) {
            let held = holders.remove(uid);
            if let Some(amount) = release.retained
                && held.is_some()
            {
                holders.insert(uid, size(amount));
            }
        }

        let sent = in_flight.into_iter().flat_map(|in_flight| &in_flight.adds);
        for (uid, new) in self.adds.iter().chain(sent) {
            if let Entry::Vacant(entry) = holders.entry(uid) {
                entry.insert(size(new.lease.amount));
                namespaces.insert(uid, (&new.lease.namespace, new.lease.amount.is_rate()));
            }
        }

        let mut sums: BTreeMap<&Name, u128> = BTreeMap::new();
        for (uid, slots) in &holders {
            if let Some((namespace, false)) = namespaces.get(uid) {
                let sum = sums.entry(namespace).or_default();
                *sum = sum.saturating_add(*slots);
            }
        }

        let counted = self.usage.by_namespace.iter().filter(|(_, sum)| **sum > 0);
        if !counted
            .map(|(namespace, sum)| (namespace, u128::from(*sum)))
            .eq(sums)
        {
            violations.push((
                0,
                format!("{key} has incorrect usage by namespace: {:?}", self.usage),
            ));
        }

        let total: u128 = holders.values().sum();
        let usage = &self.usage;
        if total != u128::from(usage.slots) || holders.len() != usage.holders {
            let count = holders.len();
            violations.push((
                0,
                format!("{key} has {usage:?}, expected {total} slots and {count} holders"),
            ));
        }

        let sent = in_flight
            .into_iter()
            .flat_map(|in_flight| &in_flight.removes);
        let draining: u128 = self
            .removes
            .iter()
            .chain(sent)
            .filter(|(uid, release)| release.used && self.held.get(*uid) == Some(&release.lease))
            .map(|(_, release)| {
                size(release.lease.amount).saturating_sub(release.retained.map_or(0, size))
            })
            .sum();
        if draining != u128::from(usage.draining) {
            violations.push((
                0,
                format!("{key} has {usage:?}, expected {draining} draining"),
            ));
        }
    }

    /// Checks that slots are reserved for an unconfirmed holder only while it names the limit,
    /// which ensures that it is reconciled again.
    fn audit_unconfirmed(&self, violations: &mut Vec<Violation>) {
        for uid in self.adds.keys().filter(|uid| self.is_unconfirmed(uid)) {
            if !self.named_by.contains(uid) {
                let key = &self.key;
                violations.push((
                    0,
                    format!("{key} reserves slots for {uid}, which does not name it"),
                ));
            }
        }
    }

    /// Checks that an in-flight write with grants stays within the capacity.
    fn audit_write(&self, violations: &mut Vec<Violation>) {
        let Some(cached) = self.object() else {
            return;
        };
        let Some(in_flight) = self.write.in_flight() else {
            return;
        };

        let grants = in_flight
            .adds
            .values()
            .any(|new| new.running_token.is_none());
        if !grants || in_flight.base != cached.version {
            return;
        }

        let written = &in_flight.write.status;
        let held: u128 = written
            .leases
            .iter()
            .chain(&written.adopted)
            .map(|lease| size(lease.amount))
            .sum();
        let spec = cached.spec.read();
        let decays = spec.is_some_and(|spec| spec.decay.is_some());
        let level = if decays { written.level } else { None };
        let unrefilled = level.map_or(0, |level| level.parts.div_ceil(level.parts_per_slot));
        let external_usage = cached
            .counted_external_usage()
            .map_or(0, |usage| u128::from(usage.slots));
        let written = held
            .saturating_add(u128::from(unrefilled))
            .saturating_add(external_usage);
        let capacity = spec.map_or(0, |spec| u128::from(spec.capacity));
        if written > capacity {
            let key = &self.key;
            violations.push((
                1,
                format!("{key} is granting {written} slots with a capacity of {capacity}"),
            ));
        }
    }

    /// Checks the totals for slot names, and that the queue is offered no more slots than there are
    /// free names.
    fn audit_name_usage(&self, violations: &mut Vec<Violation>) {
        let key = &self.key;
        if self.usage.names != self.count_names() {
            violations.push((0, format!("{key} has stale name counts: {:?}", self.usage)));
        }
        let Some(names) = self.names() else {
            return;
        };
        let Some(status) = self.status() else {
            return;
        };

        let is_released = |uid: &Uid| {
            let sent = self
                .write
                .in_flight()
                .and_then(|in_flight| in_flight.removes.get(uid));
            self.removes
                .get(uid)
                .or(sent)
                .is_some_and(|release| release.retained.is_none())
        };
        let mut holders: Vec<&Lease> = status.entries().collect();
        holders.retain(|lease| !is_released(&lease.uid));
        let listed: BTreeSet<&Uid> = holders.iter().map(|lease| &lease.uid).collect();
        let mut granting: BTreeMap<&Uid, u128> = BTreeMap::new();
        let sent = self
            .write
            .in_flight()
            .into_iter()
            .flat_map(|in_flight| &in_flight.adds);
        for (uid, new) in sent.chain(&self.adds) {
            if new.running_token.is_some() {
                holders.push(&new.lease);
            } else if !listed.contains(uid) {
                granting.entry(uid).or_insert(size(new.lease.amount));
            }
        }

        let used: BTreeSet<&Name> = holders.iter().flat_map(|lease| lease.names()).collect();
        let is_free = |name: &&Name| !used.contains(name) && !names.paused().contains_key(*name);
        let free = names
            .in_service(self.capacity())
            .iter()
            .filter(is_free)
            .map(|_| 1)
            .sum::<u128>()
            .saturating_sub(granting.values().sum());
        let taken = self.usage.slots.saturating_add(self.blocked_by_names());
        let offered = self.capacity().saturating_sub(taken);
        let has_unnamed = holders.iter().any(|lease| !lease.is_named());
        let is_blocked = self
            .usage
            .names
            .as_ref()
            .is_some_and(|usage| usage.has_unnamed());
        if has_unnamed != is_blocked || (!is_blocked && u128::from(offered) > free) {
            let message = format!("{key} has {free} free names, but {:?}", self.usage);
            violations.push((0, message));
        }
    }

    /// Checks that an in-flight write gives each granted slot a name that is in service, is not
    /// paused, and is in no other entry.
    fn audit_assigned_names(&self, violations: &mut Vec<Violation>) {
        let Some(cached) = self.object() else {
            return;
        };
        let Some(in_flight) = self.write.in_flight() else {
            return;
        };
        let Some(names) = self.names() else {
            return;
        };
        if in_flight.base != cached.version {
            return;
        }

        let written = &in_flight.write.status;
        let mut counts: BTreeMap<&Name, usize> = BTreeMap::new();
        for name in written.entries().flat_map(Lease::names) {
            let count = counts.entry(name).or_default();
            *count = count.saturating_add(1);
        }

        let is_valid = |name: &Name| {
            counts.get(name) == Some(&1)
                && names.is_in_service(name, self.capacity())
                && !names.paused().contains_key(name)
        };
        let all_named = written.entries().all(Lease::is_named);
        for lease in written.entries() {
            let is_grant = in_flight
                .adds
                .get(&lease.uid)
                .is_some_and(|new| new.running_token.is_none());
            if is_grant && !(all_named && lease.names().iter().all(is_valid)) {
                let key = &self.key;
                let uid = &lease.uid;
                let names = lease.names();
                violations.push((11, format!("{key} is granting {names:?} to {uid}")));
            }
        }
    }

    /// Checks that the holder index matches the status.
    fn audit_index(&self, violations: &mut Vec<Violation>) {
        let key = &self.key;
        let Some(status) = self.object().and_then(|cached| cached.status.read()) else {
            return;
        };

        let mut listed: Vec<&Uid> = status.leases.iter().map(|lease| &lease.uid).collect();
        listed.extend(status.adopted.iter().map(|lease| &lease.uid));
        listed.sort();
        listed.dedup();
        if !listed.into_iter().eq(self.held.keys()) {
            violations.push((
                0,
                format!("{key} has a holder index that differs from its status"),
            ));
        }

        let exclusive =
            |uid: &Uid| self.held.get(uid).map(|lease| lease.amount) == Some(Amount::Exclusive);
        if self.key.kind == LimitKind::Limit && self.held.keys().any(exclusive) {
            violations.push((0, format!("{key} is a limit with lock leases")));
        }
    }
}
