//! Invariant 14: a limit with `decay` never exceeds its rate, and each used slot is refilled once.
//!
//! The check uses a leaky bucket. Used slots enter the bucket when their entry leaves the status.
//! The bucket drains at the rate of the fastest permitted controller clock
//! (docs/internals/design.md 5.6), so its level never exceeds that of a correct controller. A grant
//! that does not fit is a violation. The level in a status may rise only by the amount removed from
//! the entries in the same write, or up to the capacity after a back-off.

use std::collections::BTreeMap;

use super::Rule;
use crate::candidate::{Candidate, Claimant};
use crate::change::{Change, LimitChange};
use crate::checker::Report;

use crate::cluster_state::ClusterState;
use crate::limit::{Decay, Level, Limit};
use crate::request::Entry;
use crate::version::ObjectRef;
use crate::violation::Invariant;

/// Units per slot. All amounts here are whole units.
const SLOT: i128 = 1_000_000;

/// Checks each status of a limit against the previous status and the elapsed time.
#[derive(Default)]
pub(super) struct Rate {
    buckets: BTreeMap<ObjectRef, Bucket>,
}

/// A lower bound on the used slots of one incarnation that have not been refilled.
struct Bucket {
    of: String,
    units: i128,
    at: i64,
    /// The fastest decay since a controller's last write. Until its next write, a controller may still use an older decay.
    fastest: Option<Decay>,
    /// The time of that last write.
    written: i64,
}

impl Bucket {
    fn new(limit: &Limit, now: i64) -> Self {
        Self {
            of: limit.uid.clone(),
            units: 0,
            at: now,
            fastest: undelegated_decay(limit),
            written: now,
        }
    }

    /// Returns an upper bound on the units refilled since `since`.
    fn refilled(&self, cluster: &ClusterState, since: i64) -> i128 {
        let Some(decay) = self.fastest else { return 0 };
        let elapsed_ms = cluster.at_most(cluster.longest_ms(since, self.at).into());
        let units = i128::from(decay.slots).saturating_mul(SLOT);
        let period_ms = i128::from(decay.seconds.max(1)).saturating_mul(1000);
        units.saturating_mul(elapsed_ms) / period_ms + 1
    }

    fn drain(&mut self, cluster: &ClusterState) {
        let since = self.at;
        self.at = cluster.now.max(since);
        self.units = self
            .units
            .saturating_sub(self.refilled(cluster, since))
            .max(0);
    }

    /// Adds used slots. A controller may have counted them as early as `since`, so if the bucket is empty, some may
    /// already have been refilled.
    fn add_used(&mut self, cluster: &ClusterState, slots: i64, since: i64) {
        let more = i128::from(slots).saturating_mul(SLOT);
        let gone = if self.units == 0 {
            self.refilled(cluster, since)
        } else {
            0
        };
        self.units = self.units.saturating_add(more.saturating_sub(gone).max(0));
    }

    fn slots(&self) -> i128 {
        (self.units.saturating_add(SLOT - 1)) / SLOT
    }
}

/// Returns the limit's refill rate minus the shares delegated to clients. A share based on an earlier decay is being
/// recalled, and until then the limit refills nothing.
fn undelegated_decay(limit: &Limit) -> Option<Decay> {
    let decay = limit.decay?;
    let shares = limit.status.entries().filter_map(|it| it.comes_back);
    let taken = shares.fold(0_i64, |sum, share| {
        let is_current = share.seconds == decay.seconds;
        sum.saturating_add(if is_current { share.slots } else { decay.slots })
    });
    Some(Decay {
        slots: decay.slots.saturating_sub(taken).max(0),
        ..decay
    })
}

impl Rule for Rate {
    fn check(&mut self, cluster: &ClusterState, change: &Change, report: &mut Report<'_>) {
        let Change::Limit(change) = change else {
            return;
        };
        let Some(new) = &change.new else {
            self.buckets.remove(&change.object_ref);
            return;
        };

        let fresh = || Bucket::new(new, cluster.now);
        let bucket = self.buckets.entry(change.object_ref.clone());
        let bucket = bucket.or_insert_with(fresh);
        if bucket.of != new.uid {
            *bucket = fresh();
        }

        bucket.drain(cluster);
        let old = change.old.as_deref().filter(|old| old.uid == new.uid);
        if let Some(old) = old.filter(|old| old.status != new.status) {
            let mut faults = Vec::new();
            if !is_filled_after_back_off(cluster, &change.object_ref, new) {
                faults.extend(risen(cluster, old, new));
            }
            faults.extend(misplaced(cluster, change, old, new));
            faults.extend(bucket.check(cluster, old, new));
            for fault in faults {
                report.add(Invariant::Rate, &change.object_ref, fault);
            }
        }
        bucket.fastest = faster(bucket.fastest, undelegated_decay(new));
    }
}

impl Bucket {
    /// Checks the grants in this write against earlier usage.
    fn check(&mut self, cluster: &ClusterState, old: &Limit, new: &Limit) -> Option<String> {
        let granted_at = |entry: &Entry| {
            let holder = cluster.candidate(&entry.uid)?;
            let is_same_attempt = holder.record()?.attempt == entry.attempt;
            let is_checked = is_same_attempt && !cluster.exempt_holders.contains(&entry.uid);
            if is_checked {
                holder.granted_at()
            } else {
                None
            }
        };
        let used =
            removed_slots(old, new).filter_map(|(entry, slots)| Some((granted_at(entry)?, slots)));
        let used: Vec<(i64, i64)> = used.collect();
        if let Some(last_granted) = used.iter().map(|(at, _)| *at).max() {
            let slots = used.iter().map(|(_, slots)| slots).sum();
            self.add_used(cluster, slots, last_granted.max(self.written));
        }

        self.written = cluster.now;
        self.fastest = undelegated_decay(new);
        let is_ungranted = |entry: &Entry| {
            let holder = cluster.candidate(&entry.uid);
            old.status.entry(&entry.uid).is_none()
                && holder.is_some_and(|holder| !holder.is_granted())
        };
        // A restore can roll a running holder back to waiting. Its adoption is not a grant.
        let adopted = new.status.adopted.iter();
        let adopted = adopted.filter(|entry| !cluster.exempt_holders.contains(&entry.uid));
        let grants = new.status.leases.iter().chain(adopted).any(is_ungranted);
        let held = i128::from(new.status.held());
        let used = self.slots();
        let over = held.saturating_add(used) > i128::from(new.slots);
        (new.decay.is_some() && grants && over).then(|| {
            format!(
                "{held} of {} slots are held or taken, and {used} of those used before have not been refilled",
                new.slots
            )
        })
    }
}

/// Returns the slots that a write removed from each entry. If they were used, they must be refilled.
fn removed_slots<'a>(old: &'a Limit, new: &'a Limit) -> impl Iterator<Item = (&'a Entry, i64)> {
    let entries = old.status.entries();
    let entries = entries.filter(|entry| new.decay.is_some() || entry.rate);
    let slots = entries.map(|entry| {
        let kept = new.status.entry(&entry.uid);
        let kept = kept.map_or(0, |kept| kept.amount.slots());
        (entry, entry.amount.slots().saturating_sub(kept))
    });
    slots.filter(|(_, slots)| *slots > 0)
}

/// Returns `true` if a back-off of this limit was granted and has ended, and the level does not exceed the capacity.
fn is_filled_after_back_off(cluster: &ClusterState, object_ref: &ObjectRef, new: &Limit) -> bool {
    let level = new.status.level.unwrap_or(Level::EMPTY);
    let has_ended = |claimant: &Claimant| {
        let claim = &claimant.last;
        let mut mentions = claim.mentions.iter().flatten();
        claim.is_back_off
            && claim.record.is_some()
            && (claimant.gone || claim.release || !claim.is_granted())
            && mentions.any(|(limit, _)| limit == object_ref)
    };
    level.units <= level.units_per_slot.saturating_mul(new.slots)
        && cluster.claims.values().any(has_ended)
}

/// Reports a level that rises by more than what was used.
fn risen(cluster: &ClusterState, old: &Limit, new: &Limit) -> Option<String> {
    let never_granted = |entry: &Entry| {
        let holder = cluster.candidate(&entry.uid);
        // If the holder was deleted, a controller that never observed it must assume that it was granted.
        let holder = holder.filter(|holder| !holder.is_gone());
        holder.is_some_and(|holder| !holder.is_granted() && holder.attempt() > Some(entry.attempt))
    };

    let used = removed_slots(old, new).filter(|(entry, _)| !never_granted(entry));
    let used: i64 = used.map(|(_, slots)| slots).sum();
    let of = |limit: &Limit| limit.status.level.unwrap_or(Level::EMPTY);
    let was = of(old);
    let is = of(new);
    let was_slot = i128::from(was.units_per_slot.max(1));
    let is_slot = i128::from(is.units_per_slot.max(1));
    let most = i128::from(was.units)
        .saturating_mul(is_slot)
        .saturating_add(
            i128::from(used)
                .saturating_mul(was_slot)
                .saturating_mul(is_slot),
        )
        // The level is rounded up when the number of units per slot changes.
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
    cluster: &ClusterState,
    change: &LimitChange,
    old: &Limit,
    new: &Limit,
) -> Option<String> {
    let is_new = |entry: &&Entry| entry.rate && old.status.entry(&entry.uid).is_none();
    let taken = new.status.entries().find(is_new)?;
    if new.decay.is_none() {
        let holder = taken.holder();
        return Some(format!(
            "{holder} takes for a rate, but the limit has no decay"
        ));
    }
    let record = cluster.candidate(&taken.uid).and_then(Candidate::record)?;
    let again = record
        .lease_on(&change.object_ref)
        .is_some_and(|lease| lease.rate && lease.token == taken.token);
    again.then(|| {
        let holder = taken.holder();
        format!("the take of {holder} from a rate is recorded again as if it were held")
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
