//! Index of pooled claims by limit, and the policy for choosing which one to recall.
//!
//! The ledger records every claim with [`Reuse`](crate::data::Reuse) here. Progress depends only on
//! [`PooledClaims::overdue`], which selects every claim that is old enough.
//!
//! [`PooledClaims::choose`] is an optimisation that recalls one copy earlier. Claims of lower
//! priority than the waiting request are recalled first. Otherwise, recalls spread slots evenly
//! across clients: a client is chosen only if it has pooled more than the waiting client. A client's
//! last slots are recalled only if the waiting client has none, and only after a minimum hold time.
//!
//! A busy allotment never ends, so [`PooledClaims::choose_yielding`] applies the grant order to
//! allotments: those of a lower priority yield, and those beyond a namespace's fair share.
//!
//! A recall frees nothing; the slots are free once the client releases them. Tested in
//! `ledger/tests/reuse.rs` and `ledger/tests/priority.rs`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::{PooledClaim, RecallRequester};
use crate::data::bounds::{
    RECALL_INTERVAL_MIN, RECALL_TIMEOUT, RECALL_TURN, REUSE_QUANTUM, REUSE_QUANTUM_PER_COPY,
    SLOW_WRITE,
};
use crate::data::{LimitKey, Name, SlotCount, Span, Tick, Uid, sum};

/// The pooled claims of all limits.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct PooledClaims(BTreeMap<LimitKey, LimitPool>);

/// The pooled claims of one limit.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct LimitPool {
    claims: BTreeMap<Uid, PooledClaim>,
    /// The number of usable copies per client, excluding recalled copies.
    copies_by_client: BTreeMap<Name, u32>,
    /// The slots of the usable allotments of each namespace.
    allotted: BTreeMap<Name, SlotCount>,
    /// The earliest time for the next recall on behalf of another client.
    next_transfer_at: Tick,
}

/// The result of choosing a claim to recall.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum RecallChoice {
    Claim(Uid),
    /// No claim may be recalled before this time.
    NotBefore(Tick),
    None,
}

impl PooledClaims {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Records the current state of a claim. Returns `true` if the claim is new.
    pub(crate) fn record(&mut self, key: &LimitKey, uid: &Uid, mut claim: PooledClaim) -> bool {
        let pool = self.0.entry(key.clone()).or_default();
        let known = pool.claims.get(uid);
        if let Some(known) = known {
            // A recall stays in effect until the claim reflects it or the client's time to respond
            // runs out.
            if claim.recalled_at < known.recalled_at.after(RECALL_TIMEOUT) {
                claim.allowed = claim.allowed.min(known.allowed);
            }
            if claim.allowed >= known.allowed {
                claim.recalled_at = known.recalled_at;
            }
            if claim.acknowledged == known.acknowledged {
                claim.acknowledged_at = known.acknowledged_at;
            }
            claim.since = known.since;
        }

        let is_new = known.is_none();
        pool.set(uid, Some(claim));
        is_new
    }

    /// Removes a claim that no longer has a lease on this limit.
    pub(crate) fn remove(&mut self, key: &LimitKey, uid: &Uid) {
        if let Some(pool) = self.0.get_mut(key) {
            pool.set(uid, None);
            if pool.claims.is_empty() {
                self.0.remove(key);
            }
        }
    }

    /// Returns the number of usable copies that a client has pooled on a limit.
    pub(crate) fn count(&self, key: &LimitKey, client: &Name) -> u32 {
        self.0
            .get(key)
            .and_then(|pool| pool.copies_by_client.get(client))
            .copied()
            .unwrap_or(0)
    }

    /// Returns the slots of a namespace's usable allotments of a limit.
    pub(super) fn allotted(&self, key: &LimitKey, namespace: &Name) -> SlotCount {
        self.0.get(key).map_or(0, |pool| pool.allotted(namespace))
    }

    /// Iterates over the namespaces that have usable allotments of a limit.
    pub(super) fn namespaces(&self, key: &LimitKey) -> impl Iterator<Item = &Name> {
        self.0
            .get(key)
            .into_iter()
            .flat_map(|pool| pool.allotted.keys())
    }

    /// Returns the number of copies that a claim's client may retain.
    pub(crate) fn allowed(&self, key: &LimitKey, uid: &Uid) -> Option<u32> {
        Some(self.0.get(key)?.claims.get(uid)?.allowed)
    }

    /// Returns the slots that are being released, or were recalled recently enough to be expected,
    /// and that the requester could use.
    pub(crate) fn pending_slots(
        &self,
        key: &LimitKey,
        requester: RecallRequester<'_>,
        now: Tick,
    ) -> SlotCount {
        let claims = self.claims(key).filter(|claim| requester.can_use(claim));
        sum(claims.map(|claim| {
            let is_late = now >= claim.recalled_at.after(RECALL_TIMEOUT);
            if is_late && !claim.is_releasing {
                0
            } else {
                claim.slots(claim.copies.saturating_sub(claim.usable()))
            }
        }))
    }

    /// Returns `true` if slots that the requester could use are recalled, and may still be idle: the
    /// recall or their release may be a slow write.
    pub(crate) fn awaits_release(
        &self,
        key: &LimitKey,
        requester: RecallRequester<'_>,
        now: Tick,
    ) -> bool {
        let mut claims = self.claims(key).filter(|claim| requester.can_use(claim));
        claims.any(|claim| {
            let deadline = claim
                .recalled_at
                .max(claim.acknowledged_at)
                .after(SLOW_WRITE);
            claim.is_releasing || (claim.usable() < claim.copies && now < deadline)
        })
    }

    /// Returns the slots that would be released if the requester recalled every claim that it may
    /// recall.
    pub(crate) fn recallable_slots(
        &self,
        key: &LimitKey,
        requester: RecallRequester<'_>,
    ) -> SlotCount {
        sum(self
            .claims(key)
            .filter(|claim| requester.may_recall(claim))
            .map(|claim| claim.slots(claim.copies)))
    }

    fn claims(&self, key: &LimitKey) -> impl Iterator<Item = &PooledClaim> {
        self.0
            .get(key)
            .into_iter()
            .flat_map(|pool| pool.claims.values())
    }

    /// Chooses a claim from which to recall one copy. The claim has the lowest priority below the
    /// requester's, if there is one, and belongs to the client with the most copies pooled.
    ///
    /// `fits_after_refill` is whether the recall would only shorten the wait. It then spares the
    /// fair shares of other namespaces.
    pub(crate) fn choose(
        &self,
        key: &LimitKey,
        requester: RecallRequester<'_>,
        fits_after_refill: bool,
        now: Tick,
    ) -> RecallChoice {
        let Some(pool) = self.0.get(key) else {
            return RecallChoice::None;
        };
        let own = requester.client.map_or(0, |client| self.count(key, client));
        let candidates = pool
            .claims
            .iter()
            .filter(|(_, claim)| claim.usable() > 0 && requester.may_recall(claim))
            .filter_map(|(uid, claim)| {
                let is_spared = pool.is_within_fair_share(claim, requester);
                let lower =
                    (claim.priority < requester.priority).then_some(Reverse(claim.priority));
                let count = self.count(key, &claim.client);
                // Break ties in favor of recalling the claim that has been pooled longest.
                let order = (lower, !is_spared, count, Reverse(claim.since), Reverse(uid));
                (!is_spared || !fits_after_refill).then_some(order)
            });

        let Some((lower, _, count, Reverse(since), Reverse(uid))) = candidates.max() else {
            return RecallChoice::None;
        };
        let min_hold_ends = match count.saturating_sub(own) {
            _ if lower.is_some() => now,
            0 => return RecallChoice::None,
            1 if own > 0 => return RecallChoice::None,
            1 => since.after(RECALL_TURN),
            _ => now,
        };
        let next_transfer_at = requester.client.map_or(Tick(0), |_| pool.next_transfer_at);
        let at = min_hold_ends.max(next_transfer_at);
        if at > now {
            RecallChoice::NotBefore(at)
        } else {
            RecallChoice::Claim(uid.clone())
        }
    }

    /// Chooses an allotment that must yield to a blocked request, however soon that request fits.
    ///
    /// These recalls are paced, so an occasional request costs a busy client one allotment.
    pub(crate) fn choose_yielding(
        &self,
        key: &LimitKey,
        requester: RecallRequester<'_>,
        now: Tick,
    ) -> RecallChoice {
        let Some(pool) = self.0.get(key).filter(|pool| !pool.allotted.is_empty()) else {
            return RecallChoice::None;
        };
        let candidates = pool.claims.iter().filter(|(_, claim)| {
            let yields = claim.priority < requester.priority
                || (claim.priority == requester.priority
                    && pool.exceeds_fair_share(claim, requester));
            yields && claim.allotted() > 0 && requester.may_recall(claim)
        });
        let chosen = candidates.max_by_key(|(_, claim)| {
            let allotted = pool.allotted(&claim.namespace);
            let count = self.count(key, &claim.client);
            (Reverse(claim.priority), allotted, count)
        });
        match chosen {
            None => RecallChoice::None,
            Some(_) if pool.next_transfer_at > now => {
                RecallChoice::NotBefore(pool.next_transfer_at)
            }
            Some((uid, _)) => RecallChoice::Claim(uid.clone()),
        }
    }

    /// Returns the claims to recall for a request that has been blocked for a quantum, each with
    /// the number of copies that its client may retain, and when the next claim is old enough.
    /// `within` restricts them to one namespace.
    ///
    /// An allotment retains its copy. That marks it as contended, and its client releases it unless
    /// it uses it.
    pub(crate) fn overdue(
        &self,
        key: &LimitKey,
        within: Option<&Name>,
        now: Tick,
    ) -> (Vec<(Uid, u32)>, Option<Tick>) {
        let holds = self.claims(key).filter(|claim| !claim.is_allotment);
        let copies = sum(holds.map(|claim| SlotCount::from(claim.copies)));
        let age = Span(REUSE_QUANTUM_PER_COPY.0.saturating_mul(copies)).max(REUSE_QUANTUM);
        let mut due = Vec::new();
        let mut next = None::<Tick>;
        for (uid, claim) in self.0.get(key).into_iter().flat_map(|pool| &pool.claims) {
            let retained = u32::from(claim.is_allotment);
            let is_within = within.is_none_or(|namespace| *namespace == claim.namespace);
            if !is_within || claim.is_releasing || claim.allowed <= retained {
                continue;
            }
            match claim.since.after(age) {
                at if at <= now => due.push((uid.clone(), retained)),
                at => next = Some(next.map_or(at, |next| next.min(at))),
            }
        }
        (due, next)
    }

    /// Records a recall of one copy of this claim. `is_paced` delays the next transfer.
    pub(crate) fn recall(&mut self, key: &LimitKey, uid: &Uid, is_paced: bool, now: Tick) {
        let usable = self
            .0
            .get(key)
            .and_then(|pool| pool.claims.get(uid))
            .map_or(0, PooledClaim::usable);
        self.allow(key, uid, usable.saturating_sub(1), now);
        if let Some(pool) = self.0.get_mut(key)
            && is_paced
        {
            pool.next_transfer_at = now.after(RECALL_INTERVAL_MIN);
        }
    }

    /// Records that a claim is being recalled down to `allowed` copies.
    pub(crate) fn allow(&mut self, key: &LimitKey, uid: &Uid, allowed: u32, now: Tick) {
        let Some(pool) = self.0.get_mut(key) else {
            return;
        };
        if let Some(claim) = pool
            .claims
            .get(uid)
            .filter(|claim| allowed < claim.allowed && !claim.is_releasing)
            .cloned()
        {
            let recalled = PooledClaim {
                allowed,
                recalled_at: now,
                ..claim
            };
            pool.set(uid, Some(recalled));
        }
    }
}

impl LimitPool {
    fn allotted(&self, namespace: &Name) -> SlotCount {
        self.allotted.get(namespace).copied().unwrap_or(0)
    }

    /// Returns `true` if an allotment is part of another namespace's even share.
    fn is_within_fair_share(&self, claim: &PooledClaim, requester: RecallRequester<'_>) -> bool {
        requester.fair_share.is_some_and(|share| {
            claim.priority == requester.priority
                && claim.namespace != *share.namespace
                && self.allotted(&claim.namespace) <= share.even
        })
    }

    /// Returns `true` if the namespace of an allotment has more than its even share, and would still
    /// have more than the requester's without it.
    fn exceeds_fair_share(&self, claim: &PooledClaim, requester: RecallRequester<'_>) -> bool {
        requester.fair_share.is_some_and(|share| {
            let theirs = self.allotted(&claim.namespace);
            theirs > share.even
                && theirs.saturating_sub(claim.allotted()) > self.allotted(share.namespace)
        })
    }

    /// Inserts or replaces a claim, or removes it if `claim` is `None`.
    fn set(&mut self, uid: &Uid, claim: Option<PooledClaim>) {
        let known = self.claims.get(uid);
        if let Some(namespace) = claim
            .as_ref()
            .or(known)
            .map(|claim| claim.namespace.clone())
        {
            let slots = self
                .allotted
                .remove(&namespace)
                .unwrap_or(0)
                .saturating_sub(known.map_or(0, PooledClaim::allotted));
            let slots = slots.saturating_add(claim.as_ref().map_or(0, PooledClaim::allotted));
            self.allotted
                .extend((slots > 0).then_some((namespace, slots)));
        }

        let added = claim
            .as_ref()
            .map(|claim| (claim.client.clone(), claim.usable()));
        let previous = match claim {
            Some(claim) => self.claims.insert(uid.clone(), claim),
            None => self.claims.remove(uid),
        };
        let removed = previous.map(|previous| (previous.client.clone(), previous.usable()));
        if let Some((client, copies)) = added {
            let count = self.copies_by_client.entry(client).or_default();
            *count = count.saturating_add(copies);
        }

        if let Some((client, copies)) = removed
            && let Some(count) = self.copies_by_client.get_mut(&client)
        {
            *count = count.saturating_sub(copies);
            if *count == 0 {
                self.copies_by_client.remove(&client);
            }
        }
    }
}

impl RecallRequester<'_> {
    /// Returns `true` if the requester may recall this claim. The claim must belong to another
    /// client; see also [`RecallRequester::is_outranked`].
    fn may_recall(&self, claim: &PooledClaim) -> bool {
        self.client != Some(&claim.client)
            && (!self.is_outranked || claim.priority <= self.priority)
            && self.can_use(claim)
    }

    /// Returns `true` if the requester could use the slots of this claim.
    fn can_use(&self, claim: &PooledClaim) -> bool {
        self.within
            .is_none_or(|namespace| *namespace == claim.namespace)
    }
}
