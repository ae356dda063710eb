//! Checks on claim leases: when a lease may be removed, which processes may work, and how many
//! slots claims actually hold.

use sluice::api::claim::ClaimPhase;
use sluice::ledger::{
    Attempt, GrantedLease, HolderKind, Lease, LimitKey, LimitObject, Mode, Token, Uid,
};

use super::{claim_violation, is_expired};
use crate::check::{Checker, GroundTruth, Violation, is_take};
use crate::server::SeenClaim;
use crate::simulation::processes::Processes;
use crate::simulation::{Counts, reach};

impl Checker {
    /// Checks that a claim's lease is removed only when no process is working under it. [`super::super::invariants`] checks
    /// the reason for the removal.
    pub(in crate::check) fn claim_removal(
        &self,
        limit: &LimitObject,
        lease: &Lease,
        at: u64,
        processes: &Processes,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let key = &limit.key;
        let uid = &lease.uid;
        let live = self.claims.get(uid);
        let known = live.or_else(|| self.gone_claims.get(uid));
        if self.exempted.contains(uid) {
            return Ok(());
        }
        let Some(seen) = known else {
            return Ok(());
        };

        let claim = &seen.claim;
        let record = seen.view.granted.as_ref().map(|record| record.attempt);
        let attempt = record.or(seen.view.attempt).unwrap_or(Attempt::TimedOut);
        if attempt > lease.attempt {
            reach(counts, "claim: a void lease was dropped");
            return Ok(());
        }

        let is_void = match claim.status.phase {
            ClaimPhase::Pending | ClaimPhase::Denied | ClaimPhase::TimedOut => true,
            ClaimPhase::Granted => is_take(lease.amount),
            ClaimPhase::Revoked | ClaimPhase::Released => false,
        };

        let by_operator = self.released.contains(&(key.clone(), uid.clone()));
        if is_void || by_operator && !claim.spec.release {
            return Ok(());
        }
        if claim.spec.release {
            reach(counts, "claim: released");
        } else if claim.is_granted() {
            reach(counts, "claim: vanished, and was freed");
        }

        match processes.active_holder(uid, at) {
            Some(process) => {
                let what =
                    format!("{key} drops its lease while process {process} still relies on it");
                claim_violation("8: a process relies on a removed lease", seen, &what)
            }
            None => Ok(()),
        }
    }

    /// Checks that a lease does not shrink below what its client is using.
    pub(in crate::check) fn claim_shrink(
        &self,
        limit: &LimitObject,
        lease: &Lease,
        at: u64,
        processes: &Processes,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        reach(counts, "claim: a lease became smaller");
        let key = &limit.key;
        let uid = &lease.uid;
        if self.exempted.contains(uid) {
            return Ok(());
        }
        let Some(seen) = self.claims.get(uid) else {
            return Ok(());
        };

        let leases = seen.view.granted.iter().flat_map(|it| it.leases.iter());
        let mut recorded = leases.into_iter().filter(|it| it.limit == *key);
        let used = recorded
            .next()
            .map(|it| in_use(it, seen, processes.uses(uid, at)));
        if used.is_some_and(|used| used > lease.amount.slots()) {
            let what = format!(
                "{key} shrinks the lease to {:?} while {used:?} is in use",
                lease.amount
            );
            return claim_violation(
                "8: a process uses slots removed from its lease",
                seen,
                &what,
            );
        }
        Ok(())
    }

    /// Checks that a process works only under leases that exist, and that no other process works with the same claim.
    pub fn works(&self, truth: GroundTruth<'_>, number: usize) -> Result<(), Violation> {
        let now = truth.server.now;
        let processes = truth.processes;
        let Some((_, seen)) = processes.active_holders(now).find(|(it, _)| *it == number) else {
            return Ok(());
        };

        let uid = &seen.claim.uid;
        if self.exempted.contains(uid) {
            return Ok(());
        }

        let others = processes
            .active_holders(now)
            .filter(|(it, _)| *it != number);
        if let Some((other, _)) = others.into_iter().find(|(_, it)| it.claim.uid == *uid) {
            let what =
                format!("processes {number} and {other} both consider themselves its holder");
            return claim_violation("7: two guards of one claim", seen, &what);
        }
        if let Some(holder) = processes.get(number)
            && let Some(token) = processes.tokens.repeated(uid, holder)
        {
            let what = format!(
                "process {number} has token {token}, which does not exceed a previous holder's"
            );
            return claim_violation("5: a takeover with an old token", seen, &what);
        }

        let live = self.claims.get(uid);
        if let Some(live) = live
            && live.claim.status.phase == ClaimPhase::Revoked
            && is_expired(&live.claim.status)
        {
            let what = format!("process {number} starts working after the expiry");
            return claim_violation("8: a process relies on an expired claim", seen, &what);
        }

        let leases = seen.view.granted.iter().flat_map(|it| it.leases.iter());
        for lease in leases {
            if self.lacks(uid, lease) {
                let what = format!("process {number} works without a lease of {}", lease.limit);
                return claim_violation("7: a process works without a slot", seen, &what);
            }
        }
        Ok(())
    }

    /// Returns `true` if the limit that granted this lease must count the holder, but does not.
    fn lacks(&self, uid: &Uid, lease: &GrantedLease) -> bool {
        let Some(limit) = self.limits.get(&lease.limit) else {
            return false;
        };
        let (Some(spec), Some(status)) = (limit.spec.read(), limit.status.read()) else {
            return false;
        };
        let counts = limit.uid == lease.limit_uid
            && status.fenced
            && spec.mode != Mode::Disabled
            && lease.token != Token(0)
            && !self.released.contains(&(lease.limit.clone(), uid.clone()));
        counts && !status.entries().any(|it| it.uid == *uid)
    }

    /// Returns the slots of a limit in use by claims that are granted, or that a process still considers valid.
    pub(in crate::check) fn claimed(&self, key: &LimitKey, processes: &Processes, at: u64) -> u64 {
        let granted = self
            .claims
            .values()
            .filter(|seen| seen.claim.is_granted() && !seen.claim.spec.release);
        let active = processes.active_holders(at).map(|(_, seen)| seen);
        let mut holders = std::collections::BTreeMap::new();
        for seen in granted.chain(active) {
            let uid = &seen.claim.uid;
            let by_operator = self.released.contains(&(key.clone(), uid.clone()));
            let limit = self.limits.get(key);
            let counts = limit.is_none_or(|limit| Self::counts(limit, &seen.claim.namespace));
            if by_operator || !counts || self.exempted.contains(uid) {
                continue;
            }
            // A limit that was created again, or was Disabled, counts the granted claims that exist. A controller that
            // started later may not know of claims that have vanished, because nothing durable is left of them
            // (docs/internals/design.md 5.5, Vanishing).
            let stands = self.claims.get(uid).is_some_and(|it| it.claim.is_granted());
            let present = self.limits.get(key).map(|limit| &limit.uid);
            let leases = seen.view.granted.iter().flat_map(|it| it.leases.iter());
            let mut held = leases.into_iter().filter(|lease| !is_take(lease.amount));
            let of_key = held.find(|lease| lease.limit == *key);
            let durable =
                |it: &&GrantedLease| Some(&it.limit_uid) == present && it.token != Token(0);
            if let Some(lease) = of_key.filter(|it| stands || durable(it)) {
                let slots = in_use(lease, seen, processes.uses(uid, at));
                holders.insert(uid.clone(), slots);
            }
        }
        holders.values().sum()
    }

    /// Records a limit's capacity and the time of the change.
    pub(in crate::check) fn record_capacity(
        &mut self,
        key: &LimitKey,
        limit: Option<&LimitObject>,
        at: u64,
    ) {
        let capacity = limit.map(|limit| Capacity {
            slots: limit.spec.read().map_or(0, |spec| spec.capacity),
            is_family: limit.spec.read().is_some_and(|spec| spec.family.is_some()),
            decays: limit.spec.read().is_some_and(|spec| spec.decay.is_some()),
        });
        self.capacities
            .entry(key.clone())
            .or_default()
            .push((at, capacity));
    }

    /// Returns `true` if `predicate` held for a limit's capacity at any moment between `from` and `to`.
    pub(super) fn was(
        &self,
        key: &LimitKey,
        from: u64,
        to: u64,
        predicate: impl Fn(Option<Capacity>) -> bool,
    ) -> bool {
        let Some(capacities) = self.capacities.get(key) else {
            return predicate(None);
        };
        let before = capacities.iter().rev().find(|(at, _)| *at <= from);
        predicate(before.and_then(|it| it.1))
            || capacities
                .iter()
                .filter(|(at, _)| *at >= from && *at <= to)
                .any(|(_, capacity)| predicate(*capacity))
    }

    /// Whether a lease belongs to a claim.
    pub(in crate::check) fn is_of_claim(lease: &Lease) -> bool {
        lease.kind == HolderKind::Claim
    }
}

/// Returns how many slots of a claim's lease are used by `uses` concurrent acquisitions. If their number is unknown,
/// everything counts that was granted and not released.
fn in_use(lease: &GrantedLease, seen: &SeenClaim, uses: Option<u32>) -> u64 {
    let claim = &seen.claim;
    let copies = claim.spec.copies_in(&claim.status);
    let each = lease.amount.slots() / u64::from(copies);
    each.saturating_mul(u64::from(uses.unwrap_or(copies)))
}

/// A limit's capacity at one point in time.
#[derive(Clone, Copy, Debug)]
pub(in crate::check) struct Capacity {
    pub(super) slots: u64,
    pub(super) is_family: bool,
    pub(super) decays: bool,
}
