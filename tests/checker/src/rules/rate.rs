//! Invariant 14: a limit with `decay` never exceeds its rate, and each used slot is refilled once.
//!
//! The check uses a leaky bucket. Used slots enter the bucket when their entry leaves the status.
//! The bucket drains at the rate of the fastest permitted controller clock
//! (docs/internals/design.md 5.6), so its level never exceeds that of a correct controller. A grant
//! that does not fit is a violation. The level in a status may rise only by the amount removed from
//! the entries in the same write.

use std::collections::BTreeMap;

use super::Rule;
use crate::candidate::Candidate;
use crate::change::{Change, LimitChange};
use crate::checker::Report;
use crate::cluster_state::ClusterState;
use crate::limit::{Decay, Level, Limit};
use crate::request::Entry;
use crate::version::ObjectRef;
use crate::violation::Invariant;

/// Parts of one slot: the smallest unit that is counted here.
const SLOT: i128 = 1_000_000;

/// Judges each status of a limit by the status before, and by the time since then.
#[derive(Default)]
pub(super) struct Rate {
    buckets: BTreeMap<ObjectRef, Bucket>,
}

/// Slots of one incarnation that were used and have not come back. The real number may be higher.
struct Bucket {
    of: String,
    parts: i128,
    at: i64,
    /// The fastest decay since the last write of a controller. Until
    /// its next write, a controller may count by an older decay.
    fastest: Option<Decay>,
    /// The time of that last write.
    written: i64,
}

impl Bucket {
    fn new(limit: &Limit, now: i64) -> Self {
        Self {
            of: limit.uid.clone(),
            parts: 0,
            at: now,
            fastest: rest(limit),
            written: now,
        }
    }

    /// The most that can have come back since this time, in parts of slots.
    fn back(&self, world: &ClusterState, since: i64) -> i128 {
        let Some(decay) = self.fastest else { return 0 };
        let shown_ms = world.shown_at_most(world.longest_ms(since, self.at).into());
        let parts = i128::from(decay.slots).saturating_mul(SLOT);
        let period_ms = i128::from(decay.seconds.max(1)).saturating_mul(1000);
        parts.saturating_mul(shown_ms) / period_ms + 1
    }

    fn drain(&mut self, world: &ClusterState) {
        let since = self.at;
        self.at = world.now.max(since);
        self.parts = self.parts.saturating_sub(self.back(world, since)).max(0);
    }

    /// Adds slots that were used. A controller may have counted them as early as `since`, so if the bucket is empty, some
    /// of them may have come back since then.
    fn pour(&mut self, world: &ClusterState, slots: i64, since: i64) {
        let more = i128::from(slots).saturating_mul(SLOT);
        let gone = if self.parts == 0 {
            self.back(world, since)
        } else {
            0
        };
        self.parts = self.parts.saturating_add(more.saturating_sub(gone).max(0));
    }

    fn slots(&self) -> i128 {
        (self.parts.saturating_add(SLOT - 1)) / SLOT
    }
}

/// What comes back to the limit itself, without the parts of the rate that programs have. A part that follows an earlier
/// decay is being asked back, and until then nothing comes back to the limit.
fn rest(limit: &Limit) -> Option<Decay> {
    let decay = limit.decay?;
    let parts = limit.status.entries().filter_map(|it| it.comes_back);
    let taken = parts.fold(0_i64, |sum, part| {
        let is_current = part.seconds == decay.seconds;
        sum.saturating_add(if is_current { part.slots } else { decay.slots })
    });
    Some(Decay {
        slots: decay.slots.saturating_sub(taken).max(0),
        ..decay
    })
}

impl Rule for Rate {
    fn check(&mut self, world: &ClusterState, change: &Change, report: &mut Report<'_>) {
        let Change::Limit(change) = change else {
            return;
        };
        let Some(new) = &change.new else {
            self.buckets.remove(&change.place);
            return;
        };
        let fresh = || Bucket::new(new, world.now);
        let bucket = self.buckets.entry(change.place.clone());
        let bucket = bucket.or_insert_with(fresh);
        if bucket.of != new.uid {
            *bucket = fresh();
        }
        bucket.drain(world);
        let old = change.old.as_deref().filter(|old| old.uid == new.uid);
        if let Some(old) = old.filter(|old| old.status != new.status) {
            let mut faults = Vec::new();
            faults.extend(risen(world, old, new));
            faults.extend(misplaced(world, change, old, new));
            faults.extend(bucket.check(world, old, new));
            for fault in faults {
                report.add(Invariant::Rate, &change.place, fault);
            }
        }
        bucket.fastest = faster(bucket.fastest, rest(new));
    }
}

impl Bucket {
    /// What is wrong with the grants of this write, given what was used before.
    fn check(&mut self, world: &ClusterState, old: &Limit, new: &Limit) -> Option<String> {
        let told_at = |entry: &Entry| {
            let who = world.candidate(&entry.uid)?;
            let is_of_it = who.record()?.attempt == entry.attempt;
            let is_judged = is_of_it && !world.excused.contains(&entry.uid);
            who.told_at().filter(|_| is_judged)
        };
        let used = given_back(old, new).filter_map(|(entry, slots)| Some((told_at(entry)?, slots)));
        let used: Vec<(i64, i64)> = used.collect();
        if let Some(told_last) = used.iter().map(|(at, _)| *at).max() {
            let slots = used.iter().map(|(_, slots)| slots).sum();
            self.pour(world, slots, told_last.max(self.written));
        }
        self.written = world.now;
        self.fastest = rest(new);
        let untold = |entry: &Entry| {
            let who = world.candidate(&entry.uid);
            old.status.entry(&entry.uid).is_none() && who.is_some_and(|who| !who.is_told())
        };
        let grants = new.status.entries().any(untold);
        let (held, used) = (i128::from(new.status.held()), self.slots());
        let over = held.saturating_add(used) > i128::from(new.slots);
        (new.decay.is_some() && grants && over).then(|| {
            format!(
                "{held} of {} slots are held or taken, and {used} of those used before have not come back",
                new.slots
            )
        })
    }
}

/// The slots that a write took from each entry. If they were used, they have to come back.
fn given_back<'a>(old: &'a Limit, new: &'a Limit) -> impl Iterator<Item = (&'a Entry, i64)> {
    let entries = old.status.entries();
    let entries = entries.filter(|entry| new.decay.is_some() || entry.rate);
    let slots = entries.map(|entry| {
        let kept = new.status.entry(&entry.uid);
        let kept = kept.map_or(0, |kept| kept.amount.slots());
        (entry, entry.amount.slots().saturating_sub(kept))
    });
    slots.filter(|(_, slots)| *slots > 0)
}

/// Reports a level that rises by more than what was used.
fn risen(world: &ClusterState, old: &Limit, new: &Limit) -> Option<String> {
    let never_told = |entry: &Entry| {
        let who = world.candidate(&entry.uid);
        // If the holder is gone, a controller that never saw it has to assume that it was granted its slots.
        let who = who.filter(|who| !who.is_gone());
        who.is_some_and(|who| !who.is_told() && who.attempt() > Some(entry.attempt))
    };
    let used = given_back(old, new).filter(|(entry, _)| !never_told(entry));
    let used: i64 = used.map(|(_, slots)| slots).sum();
    let of = |limit: &Limit| limit.status.level.unwrap_or(Level::EMPTY);
    let (was, is) = (of(old), of(new));
    let (was_slot, is_slot) = (
        i128::from(was.units_per_slot.max(1)),
        i128::from(is.units_per_slot.max(1)),
    );
    let most = i128::from(was.units)
        .saturating_mul(is_slot)
        .saturating_add(
            i128::from(used)
                .saturating_mul(was_slot)
                .saturating_mul(is_slot),
        )
        // When a slot gets another number of parts, the level is rounded up.
        .saturating_add(was_slot.saturating_mul(is_slot) / 100);
    (i128::from(is.units).saturating_mul(was_slot) > most).then(|| {
        format!(
            "its level rises from {}/{was_slot} to {}/{is_slot}, and {used} slots were used",
            was.units, is.units
        )
    })
}

/// Reports an entry for a rate on a limit without `decay`, or a second entry for what a holder has already taken.
fn misplaced(
    world: &ClusterState,
    change: &LimitChange,
    old: &Limit,
    new: &Limit,
) -> Option<String> {
    let come = |entry: &&Entry| entry.rate && old.status.entry(&entry.uid).is_none();
    let taken = new.status.entries().find(come)?;
    if new.decay.is_none() {
        let holder = taken.holder();
        return Some(format!(
            "{holder} takes for a rate, and nothing of it comes back"
        ));
    }
    let record = world.candidate(&taken.uid).and_then(Candidate::record)?;
    let again = record
        .lease_on(&change.place)
        .is_some_and(|lease| lease.rate && lease.token == taken.token);
    again.then(|| {
        let holder = taken.holder();
        format!("what {holder} took for a rate is written down again as if it were held")
    })
}

fn faster(one: Option<Decay>, other: Option<Decay>) -> Option<Decay> {
    let (Some(first), Some(second)) = (one, other) else {
        return one.or(other);
    };
    let left = first.slots.saturating_mul(second.seconds);
    let right = second.slots.saturating_mul(first.seconds);
    Some(if left >= right { first } else { second })
}
