//! Consistency checks for one limit. They recompute usage from the status and share no code with
//! `accounting.rs`.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use super::Limit;
use crate::data::{Amount, LOCK_UNITS, LimitKind, Name, Uid};

fn size(amount: Amount) -> u128 {
    match amount {
        Amount::Slots(slots) | Amount::Rate(slots) => u128::from(slots),
        Amount::Shared => 1,
        Amount::Exclusive => u128::from(LOCK_UNITS),
    }
}

/// The number of the violated invariant (0 for internal bookkeeping) and a description.
pub(crate) type Violation = (u8, String);

impl Limit {
    /// Returns all invariant violations in this limit.
    pub(crate) fn audit(&self) -> Vec<Violation> {
        let mut found = Vec::new();
        self.audit_sums(&mut found);
        self.audit_write(&mut found);
        self.audit_index(&mut found);
        self.audit_doubtful(&mut found);
        found
    }

    /// Checks that the usage totals match the durable, queued and in-flight leases.
    fn audit_sums(&self, found: &mut Vec<Violation>) {
        let key = &self.key;
        let Some(status) = self.seen.as_ref().and_then(|seen| seen.status.read()) else {
            return;
        };
        let mut holders: BTreeMap<&Uid, u128> = BTreeMap::new();
        let mut namespaces: BTreeMap<&Uid, (&Name, bool)> = BTreeMap::new();
        for lease in status.leases.iter().chain(&status.adopted) {
            if holders.insert(&lease.uid, size(lease.amount)).is_some() {
                found.push((2, format!("{key} lists {} twice", lease.uid)));
            }
            namespaces.insert(&lease.uid, (&lease.namespace, lease.amount.is_rate()));
        }
        let flight = self.flight.as_ref();
        let sent = flight.into_iter().flat_map(|flight| &flight.removes);
        for (uid, leaving) in self.removes.iter().chain(sent) {
            let held = holders.remove(uid);
            if let Some(amount) = leaving.keeps.filter(|_| held.is_some()) {
                holders.insert(uid, size(amount));
            }
        }
        let sent = flight.into_iter().flat_map(|flight| &flight.adds);
        for (uid, new) in self.adds.iter().chain(sent) {
            if let Entry::Vacant(new_one) = holders.entry(uid) {
                new_one.insert(size(new.lease.amount));
                namespaces.insert(uid, (&new.lease.namespace, new.lease.amount.is_rate()));
            }
        }
        let mut sums: BTreeMap<&Name, u128> = BTreeMap::new();
        for (uid, units) in &holders {
            if let Some((namespace, false)) = namespaces.get(uid) {
                let sum = sums.entry(namespace).or_default();
                *sum = sum.saturating_add(*units);
            }
        }
        let counted = self.taken.by_namespace.iter().filter(|(_, sum)| **sum > 0);
        if !counted
            .map(|(namespace, sum)| (namespace, u128::from(*sum)))
            .eq(sums)
        {
            found.push((
                0,
                format!("{key} has incorrect usage by namespace: {:?}", self.taken),
            ));
        }
        let total: u128 = holders.values().sum();
        let taken = &self.taken;
        if total != u128::from(taken.units) || holders.len() != taken.holders {
            let by = holders.len();
            found.push((
                0,
                format!("{key} has {taken:?}, expected {total} units and {by} holders"),
            ));
        }
        let sent = flight.into_iter().flat_map(|flight| &flight.removes);
        let draining: u128 = self
            .removes
            .iter()
            .chain(sent)
            .filter(|(uid, it)| it.used && self.held.get(*uid) == Some(&it.lease))
            .map(|(_, it)| size(it.lease.amount).saturating_sub(it.keeps.map_or(0, size)))
            .sum();
        if draining != u128::from(taken.draining) {
            found.push((
                0,
                format!("{key} has {taken:?}, expected {draining} draining"),
            ));
        }
    }

    /// Checks that slots are reserved for an unconfirmed holder only while it names the limit,
    /// which ensures that it is reconciled again.
    fn audit_doubtful(&self, found: &mut Vec<Violation>) {
        for uid in self.adds.keys().filter(|uid| self.is_doubtful(uid)) {
            if !self.named_by.contains(uid) {
                let key = &self.key;
                found.push((
                    0,
                    format!("{key} reserves slots for {uid}, which does not name it"),
                ));
            }
        }
    }

    /// Checks that an in-flight write with grants stays within the capacity.
    fn audit_write(&self, found: &mut Vec<Violation>) {
        let (Some(seen), Some(flight)) = (&self.seen, &self.flight) else {
            return;
        };
        let grants = flight.adds.values().any(|new| new.runs_with.is_none());
        if !grants || flight.base != seen.version {
            return;
        }
        let written = &flight.write.status;
        let leases = written.leases.iter().chain(&written.adopted);
        let held: u128 = leases.map(|it| size(it.amount)).sum();
        let spec = seen.spec.read();
        let decays = spec.is_some_and(|spec| spec.decay.is_some());
        let level = written.level.filter(|_| decays);
        let used_up = level.map_or(0, |it| it.parts.div_ceil(it.parts_per_slot));
        let outside = seen.counted_outside();
        let outside = outside.map_or(0, |outside| u128::from(outside.units));
        let written = held
            .saturating_add(u128::from(used_up))
            .saturating_add(outside);
        let capacity = spec.map_or(0, |spec| u128::from(spec.capacity));
        if written > capacity {
            let key = &self.key;
            found.push((
                1,
                format!("{key} is granting {written} units with a capacity of {capacity}"),
            ));
        }
    }

    /// Checks that the holder index matches the status.
    fn audit_index(&self, found: &mut Vec<Violation>) {
        let key = &self.key;
        let Some(status) = self.seen.as_ref().and_then(|seen| seen.status.read()) else {
            return;
        };
        let mut named: Vec<&Uid> = status.leases.iter().map(|lease| &lease.uid).collect();
        named.extend(status.adopted.iter().map(|lease| &lease.uid));
        named.sort();
        named.dedup();
        if !named.into_iter().eq(self.held.keys()) {
            found.push((
                0,
                format!("{key} has a holder index that differs from its status"),
            ));
        }
        let exclusive =
            |uid: &Uid| self.held.get(uid).map(|it| it.amount) == Some(Amount::Exclusive);
        if self.key.kind == LimitKind::Limit && self.held.keys().any(exclusive) {
            found.push((0, format!("{key} is a limit with lock leases")));
        }
    }
}
