//! Checks on claim leases: when a lease may be removed, which processes may work, and how many
//! units claims actually hold.

use sluice::api::claim::ClaimPhase;
use sluice::ledger::{
    Attempt, GrantedLease, HolderKind, Lease, LimitKey, LimitObject, Mode, Token, Uid,
};

use super::{is_expired, wrong};
use crate::check::{Checker, Truth, Violation, is_take};
use crate::server::SeenClaim;
use crate::world::processes::Processes;
use crate::world::{Counts, reach};

impl Checker {
    /// The lease of a claim may go only when no process works under it. Whether the reason is a valid one is judged by
    /// [`super::super::invariants`].
    pub(in crate::check) fn claim_removal(
        &self,
        limit: &LimitObject,
        lease: &Lease,
        at: u64,
        processes: &Processes,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let (key, uid) = (&limit.key, &lease.uid);
        let live = self.claims.get(uid);
        let known = live.or_else(|| self.gone_claims.get(uid));
        let Some(seen) = known.filter(|_| !self.excused.contains(uid)) else {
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
        let by_word = self.released.contains(&(key.clone(), uid.clone()));
        if is_void || by_word && !claim.spec.release {
            return Ok(());
        }
        if claim.spec.release {
            reach(counts, "claim: released");
        } else if claim.is_granted() {
            reach(counts, "claim: vanished, and was freed");
        }
        match processes.believer(uid, at) {
            Some(process) => {
                let what = format!("{key} drops its lease while process {process} believes");
                wrong("8: a process believes what was passed on", seen, &what)
            }
            None => Ok(()),
        }
    }

    /// A lease may not become smaller than what its program uses.
    pub(in crate::check) fn claim_shrink(
        &self,
        limit: &LimitObject,
        lease: &Lease,
        at: u64,
        processes: &Processes,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        reach(counts, "claim: a lease became smaller");
        let (key, uid) = (&limit.key, &lease.uid);
        let Some(seen) = self.claims.get(uid).filter(|_| !self.excused.contains(uid)) else {
            return Ok(());
        };
        let leases = seen.view.granted.iter().flat_map(|it| it.leases.iter());
        let mut recorded = leases.into_iter().filter(|it| it.limit == *key);
        let used = recorded
            .next()
            .map(|it| in_use(it, seen, processes.uses(uid, at)));
        if used.is_some_and(|used| used > lease.amount.units()) {
            let what = format!("{key} leaves it {:?}, and it uses {used:?}", lease.amount);
            return wrong("8: a process uses what was passed on", seen, &what);
        }
        Ok(())
    }

    /// A process may work only under leases that exist, and only if no other process works with the same claim.
    pub fn works(&self, truth: Truth<'_>, number: usize) -> Result<(), Violation> {
        let (now, processes) = (truth.server.now, truth.processes);
        let Some((_, seen)) = processes.believers(now).find(|(it, _)| *it == number) else {
            return Ok(());
        };
        let uid = &seen.claim.uid;
        if self.excused.contains(uid) {
            return Ok(());
        }
        let others = processes.believers(now).filter(|(it, _)| *it != number);
        if let Some((other, _)) = others.into_iter().find(|(_, it)| it.claim.uid == *uid) {
            let what = format!("processes {number} and {other} both believe to hold it");
            return wrong("7: two guards of one claim", seen, &what);
        }
        if let Some(token) = processes.tokens.repeated(uid) {
            let what = format!(
                "process {number} has token {token}, and a holder before it had no lower one"
            );
            return wrong("5: a takeover with an old token", seen, &what);
        }
        let live = self.claims.get(uid);
        if let Some(live) = live
            && live.claim.status.phase == ClaimPhase::Revoked
            && is_expired(&live.claim.status)
        {
            let what = format!("process {number} begins to believe after its expiry");
            return wrong("8: a process believes what has expired", seen, &what);
        }
        let leases = seen.view.granted.iter().flat_map(|it| it.leases.iter());
        for lease in leases {
            if self.lacks(uid, lease) {
                let what = format!("process {number} works without a lease of {}", lease.limit);
                return wrong("7: a process works without a slot", seen, &what);
            }
        }
        Ok(())
    }

    /// Whether the limit that granted this lease has to count the holder, but does not.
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

    /// Units of a limit that claims use: claims that are granted, and claims that a process still believes to hold.
    pub(in crate::check) fn claimed(&self, key: &LimitKey, processes: &Processes, at: u64) -> u64 {
        let granted = self
            .claims
            .values()
            .filter(|seen| seen.claim.is_granted() && !seen.claim.spec.release);
        let believed = processes.believers(at).map(|(_, seen)| seen);
        let mut holders = std::collections::BTreeMap::new();
        for seen in granted.chain(believed) {
            let uid = &seen.claim.uid;
            let word = self.released.contains(&(key.clone(), uid.clone()));
            let limit = self.limits.get(key);
            let counts = limit.is_none_or(|limit| Self::counts(limit, &seen.claim.namespace));
            if word || !counts || self.excused.contains(uid) {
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
                let units = in_use(lease, seen, processes.uses(uid, at));
                holders.insert(uid.clone(), units);
            }
        }
        holders.values().sum()
    }

    /// Remembers how much room a limit had, and since when.
    pub(in crate::check) fn note_room(
        &mut self,
        key: &LimitKey,
        limit: Option<&LimitObject>,
        at: u64,
    ) {
        let room = limit.map(|limit| Room {
            slots: limit.spec.read().map_or(0, |spec| spec.capacity),
            is_family: limit.spec.read().is_some_and(|spec| spec.family.is_some()),
            decays: limit.spec.read().is_some_and(|spec| spec.decay.is_some()),
        });
        self.rooms.entry(key.clone()).or_default().push((at, room));
    }

    /// Whether `what` was true of a limit's room at any moment between `from` and `to`.
    pub(super) fn was(
        &self,
        key: &LimitKey,
        from: u64,
        to: u64,
        what: impl Fn(Option<Room>) -> bool,
    ) -> bool {
        let Some(rooms) = self.rooms.get(key) else {
            return what(None);
        };
        let before = rooms.iter().rev().find(|(at, _)| *at <= from);
        what(before.and_then(|it| it.1))
            || rooms
                .iter()
                .filter(|(at, _)| *at >= from && *at <= to)
                .any(|(_, room)| what(*room))
    }

    /// Whether a lease belongs to a claim.
    pub(in crate::check) fn is_of_claim(lease: &Lease) -> bool {
        lease.kind == HolderKind::Claim
    }
}

/// How many units of a claim's lease are in use, if `uses` acquisitions hold it at the same time. If their number is
/// unknown, everything counts that was granted and not given back.
fn in_use(lease: &GrantedLease, seen: &SeenClaim, uses: Option<u32>) -> u64 {
    let claim = &seen.claim;
    let copies = claim.spec.copies_in(&claim.status);
    let each = lease.amount.units() / u64::from(copies);
    each.saturating_mul(u64::from(uses.unwrap_or(copies)))
}

/// How much room a limit had.
#[derive(Clone, Copy, Debug)]
pub(in crate::check) struct Room {
    pub(super) slots: u64,
    pub(super) is_family: bool,
    pub(super) decays: bool,
}
