//! Slots that programs keep and reuse for one acquisition after the other, and which program is asked to give some
//! back.
//!
//! This is an index of the claims with [`Reuse`](crate::data::Reuse), by limit. The router fills it. Slots are spread
//! evenly: a program is asked only if it keeps more than the waiting program, and each time only for the slots of one
//! acquisition. It is asked for its last slots only if the waiting program has none, and only after it has kept them
//! for a while. Nothing is freed here: slots are free when the program has given them back. Tested in
//! `testing/reuse.rs`.

use std::collections::BTreeMap;

use super::{KeptClaim, Waits};
use crate::data::bounds::{RECALL_FORGOTTEN_AFTER, RECALL_PATIENCE, RECALL_TURN, RECALLS_PAUSE};
use crate::data::{LimitKey, Name, Tick, Uid, Units, sum};

/// Claims that programs reuse.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct KeptClaims(BTreeMap<LimitKey, OfLimit>);

/// The reused claims of one limit.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct OfLimit {
    claims: BTreeMap<Uid, KeptClaim>,
    /// How many acquisitions of each program may use slots at the same time, without those that the program was asked
    /// to give back.
    programs: BTreeMap<Name, u32>,
    /// Until then, no program is asked to give slots to another program.
    moves_after: Tick,
    /// By program: the first claim that it was asked to give back because the limit grants nothing, and when that
    /// was.
    first_asked: BTreeMap<Name, (Uid, Tick)>,
}

/// Which claim is to be asked for slots.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Choice {
    Claim(Uid),
    /// No claim before this time.
    NotBefore(Tick),
    None,
}

impl KeptClaims {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Records how a claim is used now. Returns whether the claim is new.
    pub(crate) fn note(&mut self, key: &LimitKey, uid: &Uid, mut claim: KeptClaim) -> bool {
        let of = self.0.entry(key.clone()).or_default();
        let known = of.claims.get(uid);
        if let Some(known) = known {
            // What the program was asked for counts until the claim shows it, or until the program has not reacted
            // for a while.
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

    /// A limit has no lease of this claim any more.
    pub(crate) fn forget(&mut self, key: &LimitKey, uid: &Uid) {
        if let Some(of) = self.0.get_mut(key) {
            of.put(uid, None);
            if of.claims.is_empty() {
                self.0.remove(key);
            }
        }
    }

    /// How many acquisitions of a program may use slots of a limit at the same time.
    pub(crate) fn count(&self, key: &LimitKey, program: &Name) -> u32 {
        let count = self.0.get(key).and_then(|of| of.programs.get(program));
        count.copied().unwrap_or(0)
    }

    /// How many acquisitions may use this claim at the same time.
    pub(crate) fn usable(&self, key: &LimitKey, uid: &Uid) -> Option<u32> {
        let claim = self.0.get(key)?.claims.get(uid)?;
        Some(claim.usable())
    }

    /// Units that programs were asked for and may give back soon, or are giving back already, if the waiting request
    /// can use them.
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

    /// Units that would come back if the waiting request asked for every claim for which it may ask.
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

    /// Chooses a claim of the program that keeps the most slots of a limit. That program is to be asked for the slots
    /// of one acquisition.
    pub(crate) fn choose(&self, key: &LimitKey, waits: Waits<'_>, now: Tick) -> Choice {
        let Some(of) = self.0.get(key) else {
            return Choice::None;
        };
        let own = waits.program.map_or(0, |it| self.count(key, it));
        let kept = of.claims.iter();
        let kept = kept.filter(|(_, claim)| claim.usable() > 0 && waits.may_ask(claim));
        let kept = kept.map(|(uid, claim)| (self.count(key, &claim.program), claim.since, uid));
        // The claim whose program keeps the most. Of several such claims, the one that was kept for longest.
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

    /// A limit grants nothing, so a program is to give back this claim. At first the program is asked for one claim
    /// only. If that is another claim, returns until when this one has to wait.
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
            // The entry is old: it belongs to an earlier time when the limit granted nothing.
            *first = (uid.clone(), now);
        }
        let others_at = first.1.after(RECALL_PATIENCE);
        (first.0 != *uid && now < others_at).then_some(others_at)
    }

    /// The program of this claim was chosen to help the waiting request: it is asked for the slots of one
    /// acquisition.
    pub(crate) fn recall(&mut self, key: &LimitKey, uid: &Uid, waits: Waits<'_>, now: Tick) {
        let usable = self.usable(key, uid).unwrap_or(0);
        self.allow(key, uid, usable.saturating_sub(1), now);
        if let Some(of) = self.0.get_mut(key).filter(|_| waits.program.is_some()) {
            of.moves_after = now.after(RECALLS_PAUSE);
        }
    }

    /// A program is asked to let at most `allowed` acquisitions use this claim at the same time.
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
    /// Puts a claim into the index, or takes it out.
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
    /// Whether the waiting request may ask for this claim: it is of another program, and see [`Waits::outranked`].
    fn may_ask(&self, claim: &KeptClaim) -> bool {
        self.program != Some(&claim.program)
            && self.outranked.is_none_or(|own| claim.priority <= own)
            && self.is_helped_by(claim)
    }

    /// Whether the waiting request can use what this claim gives back.
    fn is_helped_by(&self, claim: &KeptClaim) -> bool {
        self.within.is_none_or(|it| *it == claim.namespace)
    }
}
