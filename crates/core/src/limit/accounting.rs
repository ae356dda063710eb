//! Usage accounting for a limit, across durable, queued and in-flight leases.
//!
//! New leases and removals are queued here. A queued removal applies only to the exact lease it was
//! created for. `write.rs` moves the changes into the next status, and `audit.rs` recomputes the
//! totals independently.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Limit;
use super::name_usage::NameUsage;
use super::values::NewLease;
use crate::data::bounds::LEASES_MAX;
use crate::data::{Amount, Lease, Name, SlotCount, Uid};

/// A full or partial release of a lease that is not yet durable.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct PendingRelease {
    pub(super) lease: Arc<Lease>,
    /// Whether the lease was used. On a limit with decay, used slots must be refilled before they
    /// are free.
    pub(super) used: bool,
    /// The amount that the holder retains, or `None` if the whole lease is released.
    pub(super) retained: Option<Amount>,
}

impl PendingRelease {
    /// Applies this release to a new version of its lease, and returns `true`, if the decision
    /// still holds: the lease has the same amount, attempt and token, and lingers no longer.
    pub(super) fn retarget(&mut self, current: &Arc<Lease>) -> bool {
        let identity = |lease: &Lease| {
            (
                lease.amount,
                lease.attempt,
                lease.token,
                lease.linger.is_some(),
            )
        };
        let applies =
            identity(current) == identity(&self.lease) && current.linger <= self.lease.linger;
        if applies {
            self.lease = Arc::clone(current);
        }
        applies
    }

    /// Returns the number of slots being released.
    pub(super) fn slots(&self) -> SlotCount {
        let retained = self.retained.map_or(0, Amount::slots);
        self.lease.amount.slots().saturating_sub(retained)
    }
}

/// Totals over the durable, queued and in-flight leases.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Usage {
    /// Slots of all holders, minus pending releases.
    pub(super) slots: SlotCount,
    /// The number of holders, excluding those being removed.
    pub(super) holders: usize,
    /// Slots that are being released and will then await refill.
    pub(super) draining: SlotCount,
    /// Slots held per namespace, excluding takes from a rate limit.
    pub(super) by_namespace: BTreeMap<Name, SlotCount>,
    /// The names in use, if this is a named limit.
    pub(super) names: Option<Box<NameUsage>>,
}

impl Usage {
    fn add(&mut self, namespace: &Name, amount: Amount) {
        self.holders = self.holders.saturating_add(1);
        self.slots = self.slots.saturating_add(amount.slots());
        if let Some(sum) = self.by_namespace.get_mut(namespace) {
            *sum = sum.saturating_add(amount.held());
        } else {
            self.by_namespace.insert(namespace.clone(), amount.held());
        }
    }

    fn remove(&mut self, namespace: &Name, amount: Amount) {
        self.holders = self.holders.saturating_sub(1);
        self.slots = self.slots.saturating_sub(amount.slots());
        if let Some(sum) = self.by_namespace.get_mut(namespace) {
            *sum = sum.saturating_sub(amount.held());
            if *sum == 0 {
                self.by_namespace.remove(namespace);
            }
        }
    }
}

impl Limit {
    /// Returns the slots that are held or about to be held.
    pub(crate) fn taken(&self) -> SlotCount {
        self.usage.slots
    }

    /// Returns how many more leases fit in the status.
    pub(crate) fn lease_capacity_left(&self) -> usize {
        LEASES_MAX.saturating_sub(self.usage.holders)
    }

    /// Returns `true` if this holder has a durable, queued or in-flight lease.
    fn counts(&self, uid: &Uid) -> bool {
        self.held.contains_key(uid) || self.adds.contains_key(uid) || self.has_lease_in_flight(uid)
    }

    /// Returns the amount of this holder's durable lease that remains after all queued and
    /// in-flight changes.
    pub(crate) fn retained_amount(&self, uid: &Uid) -> Option<Amount> {
        self.retained_of(uid, self.held.get(uid)?)
    }

    fn retained_of(&self, uid: &Uid, lease: &Lease) -> Option<Amount> {
        let sent = self
            .write
            .in_flight()
            .and_then(|in_flight| in_flight.removes.get(uid));
        match self.removes.get(uid).or(sent) {
            Some(release) => release.retained,
            None => Some(lease.amount),
        }
    }

    /// Iterates over the durable leases that are not being released, with the retained amounts.
    pub(crate) fn retained(&self) -> impl Iterator<Item = (&Uid, Amount)> {
        self.held
            .iter()
            .filter_map(|(uid, lease)| Some((uid, self.retained_of(uid, lease)?)))
    }

    /// Recomputes the totals from the durable, queued and in-flight leases.
    pub(super) fn recompute_usage(&mut self) {
        let in_flight = self.write.in_flight();
        let is_sent =
            |uid: &Uid| in_flight.is_some_and(|in_flight| in_flight.adds.contains_key(uid));
        let durable = self
            .held
            .iter()
            .filter_map(|(uid, held)| Some((&held.namespace, self.retained_of(uid, held)?)));
        let sent = in_flight
            .into_iter()
            .flat_map(|in_flight| &in_flight.adds)
            .filter(|(uid, _)| self.retained_amount(uid).is_none());
        let queued = self
            .adds
            .iter()
            .filter(|(uid, _)| self.retained_amount(uid).is_none() && !is_sent(uid));
        let pending = sent
            .chain(queued)
            .map(|(_, add)| (&add.lease.namespace, add.lease.amount));
        let mut usage = Usage {
            names: self.count_names(),
            ..Usage::default()
        };
        for (namespace, amount) in durable.chain(pending) {
            usage.add(namespace, amount);
        }

        let sent = in_flight
            .into_iter()
            .flat_map(|in_flight| &in_flight.removes);
        for (uid, release) in self.removes.iter().chain(sent) {
            if release.used && self.held.get(uid) == Some(&release.lease) {
                usage.draining = usage.draining.saturating_add(release.slots());
            }
        }
        self.usage = usage;
    }

    /// Queues a lease.
    pub(crate) fn queue_lease(&mut self, uid: Uid, new: NewLease) {
        let counted = self.counts(&uid);
        if !counted {
            self.usage.add(&new.lease.namespace, new.lease.amount);
            if new.is_adoption()
                && let Some(names) = &mut self.usage.names
            {
                names.add(&new.lease);
            }
        }
        self.adds.insert(uid, Box::new(new));
        if counted {
            self.recompute_usage();
        }
    }

    /// Cancels a queued lease. An in-flight lease may still become durable, but is not retried.
    pub(crate) fn cancel(&mut self, uid: &Uid) {
        if let Some(sent) = self
            .write
            .in_flight_mut()
            .and_then(|in_flight| in_flight.adds.get_mut(uid))
        {
            sent.is_void |= !sent.is_adoption();
        }
        let Some(new) = self.adds.remove(uid) else {
            return;
        };
        if self.counts(uid) || self.removes.contains_key(uid) {
            self.recompute_usage();
        } else {
            self.usage.remove(&new.lease.namespace, new.lease.amount);
            if new.is_adoption()
                && let Some(names) = &mut self.usage.names
            {
                names.remove(&new.lease);
            }
        }
    }

    /// Voids the queued or in-flight lease of an aborted grant, so that it is not written again.
    pub(crate) fn void(&mut self, uid: &Uid) {
        let sent = self
            .write
            .in_flight_mut()
            .and_then(|in_flight| in_flight.adds.get_mut(uid));
        for lease in sent.into_iter().chain(self.adds.get_mut(uid)) {
            lease.is_void |= !lease.is_adoption();
        }
    }

    /// Voids the queued leases of requests that the ledger has forgotten.
    pub(crate) fn void_unless(&mut self, is_known: impl Fn(&Uid) -> bool) {
        for (uid, lease) in &mut self.adds {
            lease.is_void |= !is_known(uid);
        }
    }

    /// Queues the removal of a durable lease. `used` is whether the holder may have used it.
    /// Returns `true` if the removal was not already pending.
    pub(crate) fn queue_release(&mut self, uid: &Uid, used: bool) -> bool {
        let Some(lease) = self.held.get(uid).cloned() else {
            return false;
        };
        let is_sent = self
            .write
            .in_flight()
            .is_some_and(|in_flight| in_flight.removes.contains_key(uid));
        let queued = self.removes.get(uid);
        if is_sent || queued.is_some_and(|release| release.retained.is_none()) {
            return false;
        }

        let was_queued = queued.is_some();
        let needs_recompute =
            was_queued || self.adds.contains_key(uid) || self.has_lease_in_flight(uid);
        if !needs_recompute {
            self.usage.remove(&lease.namespace, lease.amount);
            if let Some(names) = &mut self.usage.names {
                names.remove(&lease);
            }
            if used {
                let slots = lease.amount.slots();
                self.usage.draining = self.usage.draining.saturating_add(slots);
            }
        }

        let release = PendingRelease {
            lease,
            used,
            retained: None,
        };
        self.removes.insert(uid.clone(), release);
        if needs_recompute {
            self.recompute_usage();
        }
        true
    }

    /// Queues shrinking a durable lease to `retained`. Returns `true` if a change was queued.
    ///
    /// Nothing is queued while another change to this lease is in flight. The holder is reconciled
    /// again after that write. A lease with names never shrinks, because it is unknown which of
    /// them the holder retains.
    pub(crate) fn shrink(&mut self, uid: &Uid, retained: Amount) -> bool {
        let Some(lease) = self
            .held
            .get(uid)
            .filter(|lease| lease.slot_names.is_none())
            .cloned()
        else {
            return false;
        };

        let is_sent = self
            .write
            .in_flight()
            .is_some_and(|in_flight| in_flight.removes.contains_key(uid));
        let is_less = self
            .retained_amount(uid)
            .is_some_and(|current| retained.slots() < current.slots());
        if is_sent || !is_less || self.adds.contains_key(uid) || self.has_lease_in_flight(uid) {
            return false;
        }

        let release = PendingRelease {
            lease,
            used: true,
            retained: Some(retained),
        };
        self.removes.insert(uid.clone(), release);
        self.recompute_usage();
        true
    }
}
