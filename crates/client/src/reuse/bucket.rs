//! The token bucket of a rate allotment, and the choice of an allotment's size. No I/O.
//!
//! The bucket measures time by the slower of two clocks, so that a client never exceeds its
//! allotment.

use std::time::Duration;

use sluice_api::Decay;

use crate::data::Stamp;

/// A limit with enough slots is divided into at most this many allotments.
const ALLOTMENTS_PER_LIMIT: u32 = 64;
/// An allotment has at most the limit's slots divided by this.
const MIN_ALLOTMENTS: u32 = 4;
/// An allotment that is sized by [`REFILLS_TAKE_WITHIN_SECONDS`] has at most the limit's slots
/// divided by this.
const MIN_TIMED_ALLOTMENTS: u32 = 8;
/// An allotment should refill one take in this time. Otherwise it would expire as idle between two
/// takes.
const REFILLS_TAKE_WITHIN_SECONDS: u64 = 2;
/// A limit that refills fewer slots per second has no allotments, because a claim for each take is
/// cheap enough.
const MIN_RATE: u64 = 5;
/// The controller rounds an allotment's refill down to whole slots per period. The loss must not
/// exceed the refill divided by this.
const ROUNDING_LOSS_MAX: u64 = 10;
/// A bucket starts a new measurement after this time, so that a clock adjustment has only a short effect.
const REBASE_AFTER: Duration = Duration::from_secs(1);

/// The free slots of an allotment. Amounts are in *units*: a slot has one unit per nanosecond of
/// the refill period, so that no fraction is lost.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bucket {
    units_per_slot: u128,
    slots: u32,
    /// Slots per period, which is also units per nanosecond.
    refill: u32,
    /// The units that were in use at `since`.
    used: u128,
    since: Stamp,
    /// The units taken since the bucket was created.
    taken: u128,
}

/// Returns the size in slots of an allotment that serves takes of this size, or `None` if there is
/// no suitable size.
///
/// For example, a limit of 100 slots refills 10 per second, and a take has one slot. An allotment
/// needs 5 slots to refill that in two seconds. Its refill of 0.5 per second would be rounded down to
/// nothing, so it grows to 10 slots, which refill exactly 1.
pub(super) fn allotment_size(limit_slots: u32, decay: Decay, take: u32) -> Option<u32> {
    let refill = u64::try_from(decay.slots).ok()?;
    let seconds = u64::try_from(decay.per_seconds).ok()?;
    if refill.checked_div(seconds)? < MIN_RATE {
        return None;
    }

    let slots = u64::from(limit_slots);
    let timed = u64::from(take)
        .saturating_mul(slots * seconds)
        .div_ceil(refill * REFILLS_TAKE_WITHIN_SECONDS);
    let timed = u32::try_from(timed).unwrap_or(u32::MAX);
    let largest = limit_slots / MIN_ALLOTMENTS;
    // The limit serves fewer than two such takes per second, so a claim for each is cheap. Through
    // an allotment, they would wait for its share of the refill while other shares are idle.
    if timed > largest {
        return None;
    }

    let minimum = (limit_slots / ALLOTMENTS_PER_LIMIT)
        .max(timed.min(limit_slots / MIN_TIMED_ALLOTMENTS))
        .max(take)
        .max(1);

    (minimum..=largest).find(|size| {
        let exact = u64::from(*size) * refill;
        exact % slots * ROUNDING_LOSS_MAX <= exact
    })
}

impl Bucket {
    /// Returns a full bucket.
    pub(super) fn new(slots: u32, refill: Decay, now: Stamp) -> Self {
        let seconds = u64::try_from(refill.per_seconds).unwrap_or(1).max(1);
        Self {
            units_per_slot: Duration::from_secs(seconds).as_nanos(),
            slots,
            refill: u32::try_from(refill.slots).unwrap_or(0),
            used: 0,
            since: now,
            taken: 0,
        }
    }

    /// Returns the capacity in slots.
    pub(super) fn slots(&self) -> u32 {
        self.slots
    }

    /// Brings the bucket up to date, and returns the number of whole slots that are free.
    pub(super) fn free(&mut self, now: Stamp) -> u32 {
        let used = self.used(now);
        if used == 0 || now.at_most_since(self.since) >= REBASE_AFTER {
            self.used = used;
            self.since = now;
        }

        let used = u32::try_from(used.div_ceil(self.units_per_slot)).unwrap_or(u32::MAX);
        self.slots.saturating_sub(used)
    }

    /// Takes up to this many slots, and returns how many it took.
    pub(super) fn take(&mut self, slots: u32, now: Stamp) -> u32 {
        let taken = slots.min(self.free(now));
        let units = u128::from(taken) * self.units_per_slot;
        self.used += units;
        self.taken += units;
        taken
    }

    /// Returns for how long the bucket has been refilling in total. For the rest of its life it was
    /// full, and its share of the rate was wasted.
    pub(super) fn refill_time(&self, now: Stamp) -> Duration {
        let refilled = self.taken.saturating_sub(self.used(now));
        let nanos = refilled.checked_div(self.refill.into()).unwrap_or(0);
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    /// Returns the time until this many more slots are free, or the bucket is full. `None` if it is full already.
    pub(super) fn refills_in(&self, slots: u32, now: Stamp) -> Option<Duration> {
        let used = self.used(now);
        let target = used
            .div_ceil(self.units_per_slot)
            .saturating_sub(slots.into());
        let units = used.saturating_sub(target * self.units_per_slot);
        if units == 0 || self.refill == 0 {
            return None;
        }

        let nanos = units.div_ceil(self.refill.into());
        u64::try_from(nanos).ok().map(Duration::from_nanos)
    }

    fn used(&self, now: Stamp) -> u128 {
        let elapsed = now.at_least_since(self.since).as_nanos();
        self.used
            .saturating_sub(elapsed.saturating_mul(self.refill.into()))
    }
}
