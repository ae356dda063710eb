//! Index of pooled claims by limit, with the recalls that are in progress.
//!
//! The ledger records every claim with [`Reuse`](crate::data::Reuse) here, and `ledger/recall.rs`
//! decides which to recall. A recall frees nothing; the slots are free once the client releases
//! them. Tested in `ledger/tests/reuse.rs`.

use std::collections::BTreeMap;

use super::PooledClaim;
use crate::data::bounds::RECALL_TIMEOUT;
use crate::data::{LimitKey, Name, SlotCount, Tick, Uid};

/// The pooled claims of all limits.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct PooledClaims(BTreeMap<LimitKey, LimitPool>);

/// The pooled claims of one limit, and the totals that every sort key reads.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct LimitPool {
    claims: BTreeMap<Uid, PooledClaim>,
    /// The usable copies of each client.
    copies: Totals,
    /// The slots of the usable allotments of each namespace.
    allotted: Totals,
    /// The earliest time for the next paced recall.
    next_transfer_at: Tick,
}

/// Sums by name. A sum of zero has no entry.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Totals(BTreeMap<Name, u64>);

impl PooledClaims {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn get(&self, key: &LimitKey, uid: &Uid) -> Option<&PooledClaim> {
        self.0.get(key)?.claims.get(uid)
    }

    /// Iterates over the claims of a limit. `within` restricts them to one namespace.
    pub(crate) fn claims<'a>(
        &'a self,
        key: &LimitKey,
        within: Option<&'a Name>,
    ) -> impl Iterator<Item = (&'a Uid, &'a PooledClaim)> + use<'a> {
        let all = self.0.get(key).into_iter().flat_map(|pool| &pool.claims);
        all.filter(move |(_, claim)| within.is_none_or(|namespace| *namespace == claim.namespace))
    }

    /// Returns the number of usable copies that a client has pooled on a limit.
    pub(crate) fn copies(&self, key: &LimitKey, client: &Name) -> u64 {
        self.0.get(key).map_or(0, |pool| pool.copies.get(client))
    }

    /// Returns the slots of a namespace's usable allotments of a limit.
    pub(crate) fn allotted(&self, key: &LimitKey, namespace: &Name) -> SlotCount {
        let pool = self.0.get(key);
        pool.map_or(0, |pool| pool.allotted.get(namespace))
    }

    /// Iterates over the namespaces that have usable allotments of a limit.
    pub(super) fn namespaces(&self, key: &LimitKey) -> impl Iterator<Item = &Name> {
        let pool = self.0.get(key).into_iter();
        pool.flat_map(|pool| pool.allotted.0.keys())
    }

    /// Returns the earliest time for the next paced recall from a limit.
    pub(crate) fn next_transfer_at(&self, key: &LimitKey) -> Tick {
        let pool = self.0.get(key);
        pool.map_or(Tick(0), |pool| pool.next_transfer_at)
    }

    /// Delays the next paced recall from a limit.
    pub(crate) fn delay_transfers(&mut self, key: &LimitKey, until: Tick) {
        if let Some(pool) = self.0.get_mut(key) {
            pool.next_transfer_at = until;
        }
    }

    /// Records the latest version of a claim, whose times are all `now`. A known claim retains the
    /// time of everything that has not changed.
    pub(crate) fn record(&mut self, key: &LimitKey, uid: &Uid, mut claim: PooledClaim, now: Tick) {
        let pool = self.0.entry(key.clone()).or_default();
        if let Some(known) = pool.take(uid) {
            // The claim's status lags behind a recall, but the patch may also have failed.
            if now < known.recalled_at.after(RECALL_TIMEOUT) {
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
        pool.insert(uid, claim);
    }

    /// Records that a claim is being recalled down to `allowed` copies.
    pub(crate) fn recall(&mut self, key: &LimitKey, uid: &Uid, allowed: u32, now: Tick) {
        if let Some(pool) = self.0.get_mut(key)
            && let Some(mut claim) = pool.take(uid)
        {
            if claim.may_retain_more_than(allowed) {
                claim.allowed = allowed;
                claim.recalled_at = now;
            }
            pool.insert(uid, claim);
        }
    }

    /// Removes a claim that no longer has a lease on this limit.
    pub(crate) fn remove(&mut self, key: &LimitKey, uid: &Uid) {
        if let Some(pool) = self.0.get_mut(key) {
            pool.take(uid);
            if pool.claims.is_empty() {
                self.0.remove(key);
            }
        }
    }
}

impl LimitPool {
    /// Adds a claim, which must not be in the pool.
    fn insert(&mut self, uid: &Uid, claim: PooledClaim) {
        self.copies.add(&claim.client, claim.usable().into());
        self.allotted.add(&claim.namespace, claim.allotted());
        self.claims.insert(uid.clone(), claim);
    }

    /// Removes a claim, and returns it.
    fn take(&mut self, uid: &Uid) -> Option<PooledClaim> {
        let claim = self.claims.remove(uid)?;
        self.copies.subtract(&claim.client, claim.usable().into());
        self.allotted.subtract(&claim.namespace, claim.allotted());
        Some(claim)
    }
}

impl Totals {
    fn get(&self, name: &Name) -> u64 {
        self.0.get(name).copied().unwrap_or(0)
    }

    fn add(&mut self, name: &Name, count: u64) {
        self.set(name, self.get(name).saturating_add(count));
    }

    fn subtract(&mut self, name: &Name, count: u64) {
        self.set(name, self.get(name).saturating_sub(count));
    }

    fn set(&mut self, name: &Name, total: u64) {
        match total {
            0 => self.0.remove(name),
            _ => self.0.insert(name.clone(), total),
        };
    }
}
