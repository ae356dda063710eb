//! Adoption: writes a lease for a running holder that a limit does not count
//! (docs/internals/design.md 5.4).
//!
//! A holder is counted according to its grant record (`membership.rs`), or according to its
//! annotations if it bypassed admission. The recount of a new limit adopts all running holders at
//! once, and a holder that it missed is adopted when it is reconciled. An adopted holder takes its
//! slots even if they exceed the capacity; see `limit/write.rs`.
//!
//! A limit adopts only holders from namespaces that it serves. In other namespaces a grant record
//! proves nothing, because users may have forged it. Until a live read confirms that an uncounted
//! holder is still running, its slots are reserved tentatively.

use std::collections::BTreeSet;

use super::linger::Linger;
use super::resolve::resolve;
use super::{Action, Actions, Request};
use crate::data::{
    Amount, Attempt, End, Granted, GrantedLease, Lease, LeaseSlotNames, LimitKey, Mode, Token,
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
        let settled = self.settling(limit, context.now).deadline();
        let ended = self.termination() == End::Confirmed
            || settled.is_some_and(|at| at <= context.now.tick);
        if self.is_lease_only()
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

        let leases = self
            .held_leases()
            .filter(|lease| self.counts_in(lease, key, context));
        let first = leases.clone().next()?;
        let mut others = leases.clone().skip(1);
        let amount = others.try_fold(first.amount, |sum, lease| sum.merge(lease.amount))?;

        // A limit that serves the holder only since a change never gave it a token, but the holder is
        // still using its names. The names of several workers may be equal, so their sum has none.
        let own = leases.clone().find(|lease| lease.limit == *key);
        let token = own.map_or(Token(0), |own| own.token);
        let names = if amount == first.amount {
            first.valid_names()
        } else {
            None
        };
        self.lease_of(limit, amount, granted.attempt, token, names)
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
            refills: self.view.reuse().and_then(|reuse| reuse.refills),
            slot_names: names.cloned(),
            ..self.new_lease(amount, attempt)
        };
        Some(NewLease {
            running_token: Some(token),
            ..NewLease::of(lease)
        })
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

            let active = limit.spec().is_some_and(|spec| spec.mode != Mode::Disabled);
            let has_tentative = limit.is_unconfirmed(self.uid());
            let queued = (limit.has_queued(self.uid()) && !has_tentative)
                || limit.has_lease_in_flight(self.uid());
            let counted = self.is_counted_as(limit, &new.lease);
            if counted && limit.is_named() {
                self.cancel_tentative(&key, limit, actions);
            }
            if !limit.is_counted() || !active || queued || counted {
                continue;
            }

            let is_certain = self.presence.is_confirmed_alive() || self.has_moved(&key, context);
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
        let mut keys: Vec<LimitKey> = granted
            .leases
            .iter()
            .map(|lease| lease.limit.clone())
            .collect();
        let mut referenced: BTreeSet<_> = keys.iter().cloned().chain(families(granted)).collect();

        for serving in self
            .held_leases()
            .filter_map(|lease| self.serving_limit(lease, context))
        {
            referenced.insert(serving.key.clone());
            if !serving.is_name_taken && !keys.contains(&serving.key) {
                keys.push(serving.key);
            }
        }
        HeldLimits { keys, referenced }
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

        if self.view.granted.is_none() {
            return resolve(&self.view, context)
                .into_demand()
                .get(worker)
                .is_some_and(|amount| !amount.is_rate());
        }
        self.held_leases()
            .any(|lease| self.counts_in(lease, worker, context))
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
            |held: Amount| held == amount || (may_retain_less && held.slots() > amount.slots());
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
                && self.serving_limit(lease, context).is_none()
        };

        let is_recorded = |key: &LimitKey| {
            granted.leases.iter().any(|lease| lease.limit == *key)
                || families(granted).any(|family| family == *key)
        };
        granted.leases.iter().all(is_durable)
            && families(granted).all(|family| self.referenced.contains(&family))
            && self.referenced.iter().all(is_recorded)
    }

    /// Returns `true` if one of the holder's leases has moved to this limit, and the holder still
    /// has all leases of its grant. It can then be adopted immediately, before another request is
    /// granted, without undoing a release.
    fn has_moved(&self, key: &LimitKey, context: &Context) -> bool {
        let Some(granted) = &self.view.granted else {
            return false;
        };
        let stays = |lease: &GrantedLease| self.held.contains(&lease.limit);
        let has_moved =
            |lease: &GrantedLease| lease.limit != *key && self.counts_in(lease, key, context);
        granted.leases.iter().all(stays) && self.held_leases().any(has_moved)
    }
}

/// Returns the keys that are or were the families of the granted limits. A limit that is created
/// under such a key must find the holder, even if the worker's limit is gone.
fn families(granted: &Granted) -> impl Iterator<Item = LimitKey> {
    granted
        .leases
        .iter()
        .filter_map(|lease| lease.limit.parent())
        .map(|(family, _)| family)
}
