//! Usage accounting for a limit, across durable, queued and in-flight leases.
//!
//! New leases and removals are queued here. A queued removal applies only to the exact lease it was
//! created for. `write.rs` moves the changes into the next status, and `audit.rs` recomputes the
//! totals independently.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Limit;
use super::values::NewLease;
use crate::data::bounds::LEASES_MAX;
use crate::data::{Amount, Lease, Name, Uid, Units};

/// A full or partial release of a lease that is not yet durable.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Leaving {
    pub(super) lease: Arc<Lease>,
    /// Whether the lease was used. On a limit with decay, used slots must be refilled before they
    /// are free.
    pub(super) used: bool,
    /// The amount that the holder retains, or `None` if the whole lease is released.
    pub(super) keeps: Option<Amount>,
}

impl Leaving {
    /// Returns the number of units being released.
    pub(super) fn units(&self) -> Units {
        let keeps = self.keeps.map_or(0, Amount::units);
        self.lease.amount.units().saturating_sub(keeps)
    }
}

/// Totals over the durable, queued and in-flight leases.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Taken {
    /// Units of all holders, minus pending releases.
    pub(super) units: Units,
    /// The number of holders, excluding those being removed.
    pub(super) holders: usize,
    /// Units that are being released and will then await refill.
    pub(super) draining: Units,
    /// Units held per namespace, excluding takes from a rate limit.
    pub(super) by_namespace: BTreeMap<Name, Units>,
}

impl Taken {
    fn add(&mut self, namespace: &Name, amount: Amount) {
        self.holders = self.holders.saturating_add(1);
        self.units = self.units.saturating_add(amount.units());
        if let Some(sum) = self.by_namespace.get_mut(namespace) {
            *sum = sum.saturating_add(amount.held());
        } else {
            self.by_namespace.insert(namespace.clone(), amount.held());
        }
    }

    fn remove(&mut self, namespace: &Name, amount: Amount) {
        self.holders = self.holders.saturating_sub(1);
        self.units = self.units.saturating_sub(amount.units());
        if let Some(sum) = self.by_namespace.get_mut(namespace) {
            *sum = sum.saturating_sub(amount.held());
            if *sum == 0 {
                self.by_namespace.remove(namespace);
            }
        }
    }
}

impl Limit {
    /// Returns the units that are held or about to be held.
    pub(crate) fn taken(&self) -> Units {
        self.taken.units
    }

    /// Returns how many more leases fit in the status.
    pub(crate) fn lease_room(&self) -> usize {
        LEASES_MAX.saturating_sub(self.taken.holders)
    }

    /// Returns `true` if this holder has a durable, queued or in-flight lease.
    fn counts(&self, uid: &Uid) -> bool {
        self.held.contains_key(uid) || self.adds.contains_key(uid) || self.may_write(uid)
    }

    /// Returns the amount of this holder's durable lease that remains after all queued and
    /// in-flight changes.
    pub(super) fn stays(&self, uid: &Uid) -> Option<Amount> {
        let lease = self.held.get(uid)?;
        let sent = self.flight.as_ref().and_then(|it| it.removes.get(uid));
        match self.removes.get(uid).or(sent) {
            Some(leaving) => leaving.keeps,
            None => Some(lease.amount),
        }
    }

    /// Recomputes the totals from the durable, queued and in-flight leases.
    pub(super) fn sum_up(&mut self) {
        let flight = self.flight.as_ref();
        let is_sent = |uid: &Uid| flight.is_some_and(|flight| flight.adds.contains_key(uid));
        let durable = self.held.iter();
        let durable = durable.filter_map(|(uid, held)| Some((&held.namespace, self.stays(uid)?)));
        let sent = flight.into_iter().flat_map(|flight| &flight.adds);
        let sent = sent.filter(|(uid, _)| self.stays(uid).is_none());
        let queued = self.adds.iter();
        let queued = queued.filter(|(uid, _)| self.stays(uid).is_none() && !is_sent(uid));
        let coming = sent.chain(queued);
        let coming = coming.map(|(_, add)| (&add.lease.namespace, add.lease.amount));
        let mut taken = Taken::default();
        for (namespace, amount) in durable.chain(coming) {
            taken.add(namespace, amount);
        }
        let sent = flight.into_iter().flat_map(|flight| &flight.removes);
        for (uid, leaving) in self.removes.iter().chain(sent) {
            if leaving.used && self.held.get(uid) == Some(&leaving.lease) {
                taken.draining = taken.draining.saturating_add(leaving.units());
            }
        }
        self.taken = taken;
    }

    /// Queues a lease.
    pub(crate) fn take(&mut self, uid: Uid, new: NewLease) {
        let counted = self.counts(&uid);
        if !counted {
            self.taken.add(&new.lease.namespace, new.lease.amount);
        }
        self.adds.insert(uid, Box::new(new));
        if counted {
            self.sum_up();
        }
    }

    /// Cancels a queued lease. An in-flight lease may still become durable, but is not retried.
    pub(crate) fn cancel(&mut self, uid: &Uid) {
        let flight = self.flight.as_mut();
        if let Some(sent) = flight.and_then(|flight| flight.adds.get_mut(uid)) {
            sent.is_void |= sent.runs_with.is_none();
        }
        let Some(new) = self.adds.remove(uid) else {
            return;
        };
        if self.counts(uid) || self.removes.contains_key(uid) {
            self.sum_up();
        } else {
            self.taken.remove(&new.lease.namespace, new.lease.amount);
        }
    }

    /// Voids the queued or in-flight lease of an aborted grant, so that it is not written again.
    pub(crate) fn void(&mut self, uid: &Uid) {
        let sent = self.flight.as_mut().and_then(|it| it.adds.get_mut(uid));
        for lease in sent.into_iter().chain(self.adds.get_mut(uid)) {
            lease.is_void |= lease.runs_with.is_none();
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
    pub(crate) fn give_back(&mut self, uid: &Uid, used: bool) -> bool {
        let Some(lease) = self.held.get(uid).cloned() else {
            return false;
        };
        let flight = self.flight.as_ref();
        let is_sent = flight.is_some_and(|flight| flight.removes.contains_key(uid));
        let queued = self.removes.get(uid);
        if is_sent || queued.is_some_and(|it| it.keeps.is_none()) {
            return false;
        }
        let was_queued = queued.is_some();
        let is_counted_anew = was_queued || self.adds.contains_key(uid) || self.may_write(uid);
        if !is_counted_anew {
            self.taken.remove(&lease.namespace, lease.amount);
            if used {
                let units = lease.amount.units();
                self.taken.draining = self.taken.draining.saturating_add(units);
            }
        }
        let leaving = Leaving {
            lease,
            used,
            keeps: None,
        };
        self.removes.insert(uid.clone(), leaving);
        if is_counted_anew {
            self.sum_up();
        }
        true
    }

    /// Queues shrinking a durable lease to `retained`. Returns `true` if a change was queued.
    ///
    /// Nothing is queued while another change to this lease is in flight. The holder is reconciled
    /// again after that write.
    pub(crate) fn shrink(&mut self, uid: &Uid, keeps: Amount) -> bool {
        let Some(lease) = self.held.get(uid).cloned() else {
            return false;
        };
        let flight = self.flight.as_ref();
        let is_sent = flight.is_some_and(|it| it.removes.contains_key(uid));
        let is_less = self.stays(uid).is_some_and(|it| keeps.units() < it.units());
        if is_sent || !is_less || self.adds.contains_key(uid) || self.may_write(uid) {
            return false;
        }
        let leaving = Leaving {
            lease,
            used: true,
            keeps: Some(keeps),
        };
        self.removes.insert(uid.clone(), leaving);
        self.sum_up();
        true
    }
}
