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
        let mut violations = Vec::new();
        self.audit_usage(&mut violations);
        self.audit_write(&mut violations);
        self.audit_index(&mut violations);
        self.audit_unconfirmed(&mut violations);
        violations
    }

    /// Checks that the usage totals match the durable, queued and in-flight leases.
    fn audit_usage(&self, violations: &mut Vec<Violation>) {
        let key = &self.key;
        let Some(status) = self.cached.as_ref().and_then(|cached| cached.status.read()) else {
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
        let in_flight = self.in_flight.as_ref();
        let sent = in_flight
            .into_iter()
            .flat_map(|in_flight| &in_flight.removes);
        for (uid, release) in self.removes.iter().chain(sent) {
            let held = holders.remove(uid);
            if let Some(amount) = release.retained.filter(|_| held.is_some()) {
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
        for (uid, units) in &holders {
            if let Some((namespace, false)) = namespaces.get(uid) {
                let sum = sums.entry(namespace).or_default();
                *sum = sum.saturating_add(*units);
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
        if total != u128::from(usage.units) || holders.len() != usage.holders {
            let count = holders.len();
            violations.push((
                0,
                format!("{key} has {usage:?}, expected {total} units and {count} holders"),
            ));
        }
        let sent = in_flight
            .into_iter()
            .flat_map(|in_flight| &in_flight.removes);
        let draining: u128 = self
            .removes
            .iter()
            .chain(sent)
            .filter(|(uid, it)| it.used && self.held.get(*uid) == Some(&it.lease))
            .map(|(_, it)| size(it.lease.amount).saturating_sub(it.retained.map_or(0, size)))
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
        let (Some(cached), Some(in_flight)) = (&self.cached, &self.in_flight) else {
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
        let leases = written.leases.iter().chain(&written.adopted);
        let held: u128 = leases.map(|it| size(it.amount)).sum();
        let spec = cached.spec.read();
        let decays = spec.is_some_and(|spec| spec.decay.is_some());
        let level = written.level.filter(|_| decays);
        let unrefilled = level.map_or(0, |it| it.parts.div_ceil(it.parts_per_slot));
        let outside = cached.counted_outside();
        let outside = outside.map_or(0, |outside| u128::from(outside.units));
        let written = held
            .saturating_add(u128::from(unrefilled))
            .saturating_add(outside);
        let capacity = spec.map_or(0, |spec| u128::from(spec.capacity));
        if written > capacity {
            let key = &self.key;
            violations.push((
                1,
                format!("{key} is granting {written} units with a capacity of {capacity}"),
            ));
        }
    }

    /// Checks that the holder index matches the status.
    fn audit_index(&self, violations: &mut Vec<Violation>) {
        let key = &self.key;
        let Some(status) = self.cached.as_ref().and_then(|cached| cached.status.read()) else {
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
            |uid: &Uid| self.held.get(uid).map(|it| it.amount) == Some(Amount::Exclusive);
        if self.key.kind == LimitKind::Limit && self.held.keys().any(exclusive) {
            violations.push((0, format!("{key} is a limit with lock leases")));
        }
    }
}
