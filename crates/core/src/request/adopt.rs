//! Adoption: writes a lease for a running holder that a limit does not count
//! (docs/internals/design.md 5.4).
//!
//! A holder is counted according to its grant record, or according to its annotations if it
//! bypassed admission. The recount of a new limit adopts all running holders at once, and a holder
//! that it missed is adopted when it is reconciled. An adopted holder takes its slots even if they
//! exceed the capacity; see `limit/write.rs`.
//!
//! A limit adopts only holders from namespaces that it serves. In other namespaces a grant record
//! proves nothing, because users may have forged it. Until a live read confirms that an uncounted
//! holder is still running, its slots are reserved tentatively.

use std::collections::BTreeSet;

use super::linger::Linger;
use super::resolve::{resolve, worker_of};
use super::{Action, Actions, Request};
use crate::data::{
    Amount, Ask, Attempt, End, Granted, GrantedLease, Lease, LeaseSlotNames, LimitKey, Mode, Token,
};
use crate::limit::{Limit, NewLease};
use crate::queue::Context;

/// The limits that concern a running holder.
pub(super) struct HeldLimits {
    /// The limits that must count it.
    pub(super) keys: Vec<LimitKey>,
    /// The limits whose changes can affect `keys`.
    referenced: BTreeSet<LimitKey>,
}

impl Request {
    /// Returns the lease that this running holder should have on a limit, or `None` if it does not
    /// count there.
    pub(crate) fn running_lease(&self, key: &LimitKey, context: &Context) -> Option<NewLease> {
        let limit = context.limits.existing(key)?;
        let settled = self.settles_at(limit, context.now);
        let ended = self.termination() == End::Confirmed
            || settled.is_some_and(|at| at <= context.now.tick);
        if self.is_unresolved()
            || !self.view.is_gate_open()
            || limit.is_released(self.uid())
            || self.is_presumed_dead(limit, context.now.tick)
            || ended
        {
            return None;
        }

        let is_written = limit.lease(self.uid()).is_some();
        if !is_written && !context.serves(key, &self.view.namespace) {
            return None;
        }
        let Some(granted) = &self.view.granted else {
            let demand = resolve(&self.view, context).into_demand();
            let amount = *demand.get(key)?;
            let attempt = self.view.attempt.unwrap_or(Attempt::Number(0));
            return self.lease_of(limit, amount, attempt, Token(0), None);
        };

        let mut leases = granted.leases.iter();
        if let Some(lease) = leases.clone().find(|lease| lease.limit == *key) {
            let names = lease.valid_names();
            return self.lease_of(limit, lease.amount, granted.attempt, lease.token, names);
        }

        // The holder never received a token from the limit that it was moved to, but it is still
        // using its names.
        let moved = leases.find(|lease| self.moved_to(lease, context).as_ref() == Some(key))?;
        let names = moved.valid_names();
        self.lease_of(limit, moved.amount, granted.attempt, Token(0), names)
    }

    fn lease_of(
        &self,
        limit: &Limit,
        amount: Amount,
        attempt: Attempt,
        token: Token,
        names: Option<&LeaseSlotNames>,
    ) -> Option<NewLease> {
        // Slots consumed for a rate are not held.
        if amount.is_rate() || !limit.adopts(self.view.kind()) {
            return None;
        }

        let terms = self.view.claim.as_ref().and_then(|claim| claim.terms);
        let lease = Lease {
            // Without our finalizer, a pod may vanish while it is still running.
            linger: if self.is_claim() || self.view.finalizer {
                Linger::for_grant(terms, amount, limit).encode()
            } else {
                None
            },
            comes_back: self.view.reuse().and_then(|reuse| reuse.comes_back),
            slot_names: names.cloned(),
            ..self.new_lease(amount, attempt)
        };
        Some(NewLease {
            running_token: Some(token),
            ..NewLease::of(lease)
        })
    }

    /// Returns the limit that would serve this lease today, if it differs from the recorded one.
    /// That happens when a family becomes a plain limit or vice versa, or when a family changes its
    /// worker label. The holder counts in both limits until it terminates.
    fn moved_to(&self, lease: &GrantedLease, context: &Context) -> Option<LimitKey> {
        let references = |key: &LimitKey| {
            let Ask::Wants(wants) = &self.view.ask else {
                return false;
            };
            wants.mentions.iter().any(|mention| mention.limit == *key)
        };
        let parent = lease.limit.parent().map(|(parent, _)| parent);
        let parent = parent.filter(|parent| {
            references(parent) || context.limits.is_worker_of(&lease.limit, parent)
        });
        let family = parent.unwrap_or_else(|| lease.limit.clone());
        let current = match &context.limits.get(&family)?.spec()?.family {
            None => family,
            // A pod that references a worker's limit directly does not use the label.
            Some(_) if !references(&family) => return None,
            Some(spec) => {
                let worker = worker_of(&family, &spec.label, &self.view);
                family.child(&worker.ok()?)
            }
        };
        (current != lease.limit).then_some(current)
    }

    /// Adopts this running holder in each of its limits that does not count it yet. A live read
    /// must first confirm that the holder is still running, so that a stale cache cannot undo a
    /// release.
    pub(super) fn adopt_if_uncounted(&self, context: &Context, actions: &mut Actions) {
        if self.is_counted_as_recorded(context) {
            return;
        }
        let keys = self.register_held(context, actions);
        let mut is_tentative = false;
        for key in keys {
            let Some(limit) = context.limits.get(&key) else {
                continue;
            };
            let Some(new) = self.running_lease(&key, context) else {
                self.cancel_tentative(&key, limit, actions);
                continue;
            };

            let active = limit.spec().is_some_and(|it| it.mode != Mode::Disabled);
            let has_tentative = limit.is_unconfirmed(self.uid());
            let queued =
                limit.has_queued(self.uid()) && !has_tentative || limit.may_write(self.uid());
            let counted = self.is_counted_as(limit, &new.lease);
            if counted && limit.is_named() {
                self.cancel_tentative(&key, limit, actions);
            }
            if !limit.is_counted() || !active || queued || counted {
                continue;
            }

            let is_certain = self.presence.is_confirmed_alive() || self.has_moved(&key);
            is_tentative |= !is_certain;
            if is_certain || !has_tentative {
                let is_tentative = !is_certain;
                let new = NewLease {
                    is_unconfirmed: is_tentative,
                    ..new
                };
                actions.push(Action::QueueLease(key, new));
            }
        }

        if is_tentative {
            self.request_read(context, actions);
        }
    }

    /// Registers and returns the limits that the request holds, or held until its presumed
    /// termination. A recount of those limits includes it.
    pub(super) fn register_held(&self, context: &Context, actions: &mut Actions) -> Vec<LimitKey> {
        let held = self.held_limits(context);
        actions.push(Action::References(held.referenced));
        held.keys
    }

    pub(super) fn held_limits(&self, context: &Context) -> HeldLimits {
        let Some(granted) = &self.view.granted else {
            let resolved = resolve(&self.view, context);
            return HeldLimits {
                referenced: resolved.referenced.clone(),
                keys: resolved.into_demand().into_keys().collect(),
            };
        };
        let leases = granted.leases.iter();
        let moved = leases.clone().filter_map(|it| self.moved_to(it, context));
        let keys: Vec<LimitKey> = leases.map(|it| it.limit.clone()).chain(moved).collect();
        HeldLimits {
            referenced: keys.iter().cloned().chain(families(granted)).collect(),
            keys,
        }
    }

    /// Returns `true` if this holder is running on a worker of `family`, even without a lease.
    pub(crate) fn runs_on_worker(
        &self,
        worker: &LimitKey,
        family: &LimitKey,
        context: &Context,
    ) -> bool {
        let Some(limit) = context.limits.existing(family) else {
            return false;
        };
        let is_running = self.view.is_gate_open()
            && self.termination() == End::Live
            && !self.is_presumed_dead(limit, context.now.tick);
        if !is_running
            || !limit.adopts(self.view.kind())
            || !context.serves(family, &self.view.namespace)
        {
            return false;
        }

        let Some(granted) = &self.view.granted else {
            let demand = resolve(&self.view, context).into_demand();
            return demand.get(worker).is_some_and(|amount| !amount.is_rate());
        };

        let mut held = granted
            .leases
            .iter()
            .filter(|lease| !lease.amount.is_rate());
        held.any(|lease| {
            lease.limit == *worker || self.moved_to(lease, context).as_ref() == Some(worker)
        })
    }

    /// Cancels the tentative lease on this limit, if there is one.
    fn cancel_tentative(&self, key: &LimitKey, limit: &Limit, actions: &mut Actions) {
        if limit.is_unconfirmed(self.uid()) {
            actions.push(Action::Cancel(key.clone()));
        }
    }

    /// Cancels the tentative leases on all referenced limits.
    pub(super) fn cancel_all_tentative(&self, context: &Context, actions: &mut Actions) {
        for key in &self.referenced {
            if let Some(limit) = context.limits.get(key) {
                self.cancel_tentative(key, limit, actions);
            }
        }
    }

    /// Returns `true` if the limit has a lease that matches `expected`, from
    /// [`Self::running_lease`].
    pub(crate) fn is_counted_as(&self, limit: &Limit, expected: &Lease) -> bool {
        let names = expected.slot_names.as_ref();
        self.is_counted(limit, expected.attempt, expected.amount, names)
    }

    /// Returns `true` if the limit has a lease that matches the holder's grant. A lease with
    /// another attempt must be rewritten, because a controller that has not observed the grant
    /// could treat it as invalid. So must a lease with other names, because the holder acts on its
    /// grant record.
    fn is_counted(
        &self,
        limit: &Limit,
        attempt: Attempt,
        amount: Amount,
        names: Option<&LeaseSlotNames>,
    ) -> bool {
        // A limit whose names were pruned cannot store any, so it must not keep rewriting leases.
        let compares_names = limit.is_named() && self.view.granted.is_some();
        let lease = limit.lease(self.uid());
        // A pooled claim may retain less than its lease (`copies.rs`).
        let may_retain_less = self.view.reuse().is_some();
        let covers =
            |held: Amount| held == amount || may_retain_less && held.units() > amount.units();
        let preserves_proof = self.is_claim() || self.view.finalizer;
        lease.is_some_and(|lease| {
            lease.attempt == attempt
                && covers(lease.amount)
                && (!compares_names || lease.slot_names.as_ref() == names)
                && (preserves_proof || Linger::of(lease) != Linger::VanishesTerminated)
        })
    }

    /// Returns `true` in the common case: every lease in the grant record is durable, and the
    /// request references only those limits and their families.
    fn is_counted_as_recorded(&self, context: &Context) -> bool {
        let Some(granted) = &self.view.granted else {
            return false;
        };
        let is_durable = |lease: &GrantedLease| {
            let limit = context.limits.get(&lease.limit);
            let is_counted = |limit: &Limit| {
                let names = lease.valid_names();
                self.is_counted(limit, granted.attempt, lease.amount, names)
                    && !(limit.is_named() && limit.is_unconfirmed(self.uid()))
            };
            self.referenced.contains(&lease.limit)
                && limit.is_some_and(is_counted)
                && self.moved_to(lease, context).is_none()
        };

        let is_recorded = |key: &LimitKey| {
            granted.leases.iter().any(|lease| lease.limit == *key)
                || families(granted).any(|it| it == *key)
        };
        granted.leases.iter().all(is_durable)
            && families(granted).all(|family| self.referenced.contains(&family))
            && self.referenced.iter().all(is_recorded)
    }

    /// Returns `true` if the holder counts in this limit only because it was moved there, and still
    /// has all leases of its grant. It can then be adopted immediately, before another request is
    /// granted, without undoing a release.
    fn has_moved(&self, key: &LimitKey) -> bool {
        let Some(granted) = &self.view.granted else {
            return false;
        };
        let stays = |lease: &GrantedLease| lease.limit != *key && self.held.contains(&lease.limit);
        granted.leases.iter().all(stays)
    }
}

/// Returns the keys that are or were the families of the granted limits. A limit that is created
/// under such a key must find the holder, even if the worker's limit is gone.
fn families(granted: &Granted) -> impl Iterator<Item = LimitKey> {
    let parents = granted
        .leases
        .iter()
        .filter_map(|lease| lease.limit.parent());
    parents.map(|(family, _)| family)
}
