//! Index of pooled claims by limit, and the policy for choosing which one to recall.
//!
//! The ledger records every claim with [`Reuse`](crate::data::Reuse) here. Recalls spread slots
//! evenly across clients: a client is chosen only if it has pooled more than the waiting client,
//! and each recall covers the slots of one acquisition. A client's last slots are recalled only if
//! the waiting client has none, and only after a minimum hold time. A recall frees nothing; the
//! slots are free once the client releases them. Tested in `ledger/tests/reuse.rs`.

use std::collections::BTreeMap;

use super::{KeptClaim, Waits};
use crate::data::bounds::{RECALL_FORGOTTEN_AFTER, RECALL_PATIENCE, RECALL_TURN, RECALLS_PAUSE};
use crate::data::{LimitKey, Name, Tick, Uid, Units, sum};

/// The pooled claims of all limits.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct KeptClaims(BTreeMap<LimitKey, OfLimit>);

/// The pooled claims of one limit.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct OfLimit {
    claims: BTreeMap<Uid, KeptClaim>,
    /// The number of usable copies per client, excluding recalled copies.
    programs: BTreeMap<Name, u32>,
    /// The earliest time for the next recall on behalf of another client.
    moves_after: Tick,
    /// For each client, the first claim recalled because the limit stopped granting, and the time
    /// of that recall.
    first_asked: BTreeMap<Name, (Uid, Tick)>,
}

/// The result of choosing a claim to recall.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Choice {
    Claim(Uid),
    /// No claim may be recalled before this time.
    NotBefore(Tick),
    None,
}

impl KeptClaims {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Records the current state of a claim. Returns `true` if the claim is new.
    pub(crate) fn note(&mut self, key: &LimitKey, uid: &Uid, mut claim: KeptClaim) -> bool {
        let of = self.0.entry(key.clone()).or_default();
        let known = of.claims.get(uid);
        if let Some(known) = known {
            // A recall stays in effect until the claim reflects it or the client's time to respond
            // runs out.
            if claim.asked < known.asked.after(RECALL_PATIENCE) {
                claim.allowed = claim.allowed.min(known.allowed);
            }
            if claim.allowed >= known.allowed {
                claim.asked = known.asked;
            }
            claim.since = known.since;
        }
        let is_new = known.is_none();
        of.put(uid, Some(claim));
        is_new
    }

    /// Removes a claim that no longer has a lease on this limit.
    pub(crate) fn forget(&mut self, key: &LimitKey, uid: &Uid) {
        if let Some(of) = self.0.get_mut(key) {
            of.put(uid, None);
            if of.claims.is_empty() {
                self.0.remove(key);
            }
        }
    }

    /// Returns the number of usable copies that a client has pooled on a limit.
    pub(crate) fn count(&self, key: &LimitKey, program: &Name) -> u32 {
        let count = self.0.get(key).and_then(|of| of.programs.get(program));
        count.copied().unwrap_or(0)
    }

    /// Returns the number of usable copies of a claim.
    pub(crate) fn usable(&self, key: &LimitKey, uid: &Uid) -> Option<u32> {
        let claim = self.0.get(key)?.claims.get(uid)?;
        Some(claim.usable())
    }

    /// Returns the units that are being released, or were recalled recently enough to be expected,
    /// and that the requester could use.
    pub(crate) fn coming(&self, key: &LimitKey, waits: Waits<'_>, now: Tick) -> Units {
        let claims = self.claims(key).filter(|claim| waits.is_helped_by(claim));
        sum(claims.map(|claim| {
            let is_late = now >= claim.asked.after(RECALL_PATIENCE);
            match is_late && !claim.is_leaving {
                true => 0,
                false => claim.units(claim.copies.saturating_sub(claim.usable())),
            }
        }))
    }

    /// Returns the units that would be released if the requester recalled every claim that it may
    /// recall.
    pub(crate) fn within_reach(&self, key: &LimitKey, waits: Waits<'_>) -> Units {
        let claims = self.claims(key).filter(|claim| waits.may_ask(claim));
        sum(claims.map(|claim| claim.units(claim.copies)))
    }

    fn claims(&self, key: &LimitKey) -> impl Iterator<Item = &KeptClaim> {
        self.0
            .get(key)
            .into_iter()
            .flat_map(|of| of.claims.values())
    }

    /// Chooses a claim from which to recall one copy. The claim belongs to the client with the most
    /// copies pooled on this limit.
    pub(crate) fn choose(&self, key: &LimitKey, waits: Waits<'_>, now: Tick) -> Choice {
        let Some(of) = self.0.get(key) else {
            return Choice::None;
        };
        let own = waits.program.map_or(0, |it| self.count(key, it));
        let kept = of.claims.iter();
        let kept = kept.filter(|(_, claim)| claim.usable() > 0 && waits.may_ask(claim));
        let kept = kept.map(|(uid, claim)| (self.count(key, &claim.program), claim.since, uid));
        // Break ties in favor of recalling the claim that has been pooled longest.
        let most = kept.max_by(|one, other| {
            let by_since = other.1.cmp(&one.1);
            one.0.cmp(&other.0).then(by_since).then(other.2.cmp(one.2))
        });
        let Some((count, since, uid)) = most else {
            return Choice::None;
        };
        let turn_ends = match count.saturating_sub(own) {
            0 => return Choice::None,
            1 if own > 0 => return Choice::None,
            1 => since.after(RECALL_TURN),
            _ => now,
        };
        let moves_after = waits.program.map_or(Tick(0), |_| of.moves_after);
        let at = turn_ends.max(moves_after);
        if at > now {
            Choice::NotBefore(at)
        } else {
            Choice::Claim(uid.clone())
        }
    }

    /// Staggers recalls from a limit that has stopped granting: at first, only one claim per client
    /// is recalled. If that is a different claim, returns the time until which this one is
    /// deferred.
    pub(crate) fn turn(
        &mut self,
        key: &LimitKey,
        uid: &Uid,
        program: &Name,
        now: Tick,
    ) -> Option<Tick> {
        let of = self.0.get_mut(key)?;
        let first = of
            .first_asked
            .entry(program.clone())
            .or_insert_with(|| (uid.clone(), now));
        if now >= first.1.after(RECALL_FORGOTTEN_AFTER) {
            // The entry is left over from an earlier period in which the limit granted nothing.
            *first = (uid.clone(), now);
        }
        let others_at = first.1.after(RECALL_PATIENCE);
        (first.0 != *uid && now < others_at).then_some(others_at)
    }

    /// Records a recall of one copy of this claim on behalf of the requester.
    pub(crate) fn recall(&mut self, key: &LimitKey, uid: &Uid, waits: Waits<'_>, now: Tick) {
        let usable = self.usable(key, uid).unwrap_or(0);
        self.allow(key, uid, usable.saturating_sub(1), now);
        if let Some(of) = self.0.get_mut(key).filter(|_| waits.program.is_some()) {
            of.moves_after = now.after(RECALLS_PAUSE);
        }
    }

    /// Records that a claim is being recalled down to `allowed` copies.
    pub(crate) fn allow(&mut self, key: &LimitKey, uid: &Uid, allowed: u32, now: Tick) {
        let Some(of) = self.0.get_mut(key) else {
            return;
        };
        let claim = of.claims.get(uid).filter(|it| allowed < it.usable());
        if let Some(claim) = claim.cloned() {
            let asked = KeptClaim {
                allowed,
                asked: now,
                ..claim
            };
            of.put(uid, Some(asked));
        }
    }
}

impl OfLimit {
    /// Inserts or replaces a claim, or removes it if `claim` is `None`.
    fn put(&mut self, uid: &Uid, claim: Option<KeptClaim>) {
        let added = claim.as_ref().map(|it| (it.program.clone(), it.usable()));
        let was = match claim {
            Some(claim) => self.claims.insert(uid.clone(), claim),
            None => self.claims.remove(uid),
        };
        let removed = was.map(|was| (was.program.clone(), was.usable()));
        if let Some((program, copies)) = added {
            let count = self.programs.entry(program).or_default();
            *count = count.saturating_add(copies);
        }
        if let Some((program, copies)) = removed
            && let Some(count) = self.programs.get_mut(&program)
        {
            *count = count.saturating_sub(copies);
            if *count == 0 {
                self.programs.remove(&program);
                self.first_asked.remove(&program);
            }
        }
    }
}

impl Waits<'_> {
    /// Returns `true` if the requester may recall this claim. The claim must belong to another
    /// client; see also [`RecallRequester::outranked`].
    fn may_ask(&self, claim: &KeptClaim) -> bool {
        self.program != Some(&claim.program)
            && self.outranked.is_none_or(|own| claim.priority <= own)
            && self.is_helped_by(claim)
    }

    /// Returns `true` if the requester could use the slots of this claim.
    fn is_helped_by(&self, claim: &KeptClaim) -> bool {
        self.within.is_none_or(|it| *it == claim.namespace)
    }
}
