//! Rate limits (`spec.decay`), implemented as a leaky bucket whose level counts the used slots that
//! have not been refilled yet.
//!
//! With a period of P milliseconds, a slot consists of P parts, and `decay.slots` parts are
//! refilled each millisecond. All arithmetic is therefore in integers and never loses a fraction
//! (docs/internals/design.md, section 5.6).
//!
//! A take from a rate limit is first written as a lease entry. Once the request's gate is open,
//! another write removes the entry and adds its slots to the level. The same happens when a holder
//! terminates. The level drains by this process's clock, starting from when it was computed if this
//! process wrote it, and otherwise from when it was first observed. Any earlier refill is lost, but
//! no slot is granted twice.
//!
//! A client that takes frequently holds an allotment: some of the slots and the same fraction of
//! the refill rate (`Lease::refills`). It meters its own takes. The level drains only at the
//! remaining rate, so all clients together never take more than a single client could.
//!
//! `queue/pass.rs` decides which request is granted. Tested in `rate/tests/`, by a scenario in
//! `tests/data/golden`, and on a real control plane in `tests/it`.

use super::Limit;
use crate::data::bounds::{LEVEL_PARTS_MAX, REFILL_WRITES_MAX};
use crate::data::{Decay, Lease, Level, LimitObject, LimitState, SlotCount, Span, Tick, sum};

/// A level, the local time at which it was measured, and its drain rate.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct LeakyBucket {
    pub(super) level: Level,
    pub(super) at: Tick,
    /// The refill rate of the limit itself, or `None` if it does not refill.
    pub(super) rate: Option<Decay>,
}

impl Level {
    /// The level with no used slots.
    pub const EMPTY: Self = Self {
        parts: 0,
        parts_per_slot: 1,
    };

    /// Returns the number of used slots, rounded up.
    pub fn slots(self) -> SlotCount {
        self.parts.div_ceil(self.parts_per_slot.max(1))
    }

    /// Returns the level after using `slots` more slots.
    fn with(self, slots: SlotCount) -> Self {
        let more = slots.saturating_mul(self.parts_per_slot);
        let parts = self.parts.saturating_add(more).min(LEVEL_PARTS_MAX);
        Self { parts, ..self }
    }

    /// Converts the level to the parts per slot of `decay`, rounding up so that no slots become
    /// free.
    fn rescaled(self, decay: Decay) -> Self {
        let old = self.parts_per_slot.max(1);
        let new = decay.period.0.max(1);
        if old == new {
            return self;
        }
        let scaled = u128::from(self.parts).saturating_mul(u128::from(new));
        let parts = u64::try_from(scaled.div_ceil(u128::from(old))).unwrap_or(u64::MAX);
        Self {
            parts: parts.min(LEVEL_PARTS_MAX),
            parts_per_slot: new,
        }
    }

    /// Returns the level that remains after `elapsed`.
    fn drained(self, decay: Decay, elapsed: Span) -> Self {
        let level = self.rescaled(decay);
        let refilled = u64::from(decay.slots).saturating_mul(elapsed.0);
        Self {
            parts: level.parts.saturating_sub(refilled),
            ..level
        }
    }
}

impl LimitState {
    /// Returns the [`level`](Self::level) that remains `elapsed` after the status was written.
    /// `decay` is the decay in the spec.
    pub fn level_after(&self, decay: Decay, elapsed: Span) -> Option<Level> {
        let level = self
            .level?
            .drained(remaining_rate(decay, self.entries()), elapsed);
        (level.parts > 0).then_some(level)
    }
}

impl LeakyBucket {
    pub(super) const EMPTY: Self = Self {
        level: Level::EMPTY,
        at: Tick(0),
        rate: None,
    };

    /// Returns the level at `now`. Without a decay, the level is constant.
    fn level_at(self, now: Tick) -> Level {
        match self.rate {
            Some(rate) => self.level.drained(rate, now.since(self.at)),
            None => self.level,
        }
    }

    /// Returns when the level will have drained to `slots`, or `None` if it never will.
    fn drains_to(self, slots: SlotCount) -> Option<Tick> {
        let rate = self.rate?;
        let level = self.level.rescaled(rate);
        let surplus = level
            .parts
            .saturating_sub(slots.saturating_mul(level.parts_per_slot));
        let time = match surplus {
            0 => 0,
            _ => surplus
                .checked_add(u64::from(rate.slots).saturating_sub(1))?
                .checked_div(u64::from(rate.slots))?,
        };
        Some(self.at.after(Span(time)))
    }
}

/// Returns the refill rate of the limit itself: its decay minus the allotments of these holders.
fn remaining_rate<'a>(decay: Decay, holders: impl Iterator<Item = &'a Lease>) -> Decay {
    let parts = holders.filter_map(|lease| lease.refills);
    parts.fold(decay, |remaining_rate, part| Decay {
        // An allotment with a different period predates a change of the decay. It is being
        // recalled, and the limit itself does not refill until it is released.
        slots: if part.period == remaining_rate.period {
            remaining_rate.slots.saturating_sub(part.slots)
        } else {
            0
        },
        ..remaining_rate
    })
}

impl Limit {
    pub(crate) fn decay(&self) -> Option<Decay> {
        self.spec()?.decay
    }

    /// Returns the slots that are not held but await refill: the level, plus the queued and
    /// in-flight removals that will be added to it.
    pub(crate) fn unrefilled(&self, now: Tick) -> SlotCount {
        match self.decay() {
            Some(decay) => {
                let level = self.bucket.level_at(now).rescaled(decay);
                level.slots().saturating_add(self.usage.draining)
            }
            None => 0,
        }
    }

    /// Returns the number of durably held slots, or of holders for a lock. With a decay, this
    /// includes slots that await refill.
    pub(crate) fn in_use(&self, now: Tick) -> i64 {
        let Some(status) = self.status() else {
            return 0;
        };
        if self.decay().is_none() {
            return status.in_use;
        }
        let used = self.slots_of(self.next_level(0, now));
        i64::try_from(status.slots().saturating_add(used)).unwrap_or(i64::MAX)
    }

    /// Returns when to refresh the displayed usage if nothing else changes after `written`: after
    /// each step of the refill, and when it completes. Returns `None` if the level does not drain.
    pub(super) fn next_refresh_at(&self, written: Option<Level>) -> Option<Tick> {
        let step = self.capacity().div_ceil(REFILL_WRITES_MAX);
        self.bucket
            .drains_to(self.slots_of(written).saturating_sub(step))
    }

    /// Returns the level for a status written at `now`, with `more` slots added.
    pub(super) fn next_level(&self, more: SlotCount, now: Tick) -> Option<Level> {
        let level = self.bucket.level_at(now).with(more);
        (level.parts > 0).then_some(level)
    }

    /// Converts a level to slots. Returns 0 if the limit has no decay.
    pub(super) fn slots_of(&self, level: Option<Level>) -> SlotCount {
        match (self.decay(), level) {
            (Some(_), Some(level)) => level.slots(),
            (None, _) | (_, None) => 0,
        }
    }

    /// Returns when `slots` will be free if nothing is taken or released, or `None` if refill alone
    /// cannot free them.
    pub(crate) fn free_at(&self, slots: SlotCount) -> Option<Tick> {
        let capacity = self.spec()?.capacity;
        let held = self.usage.slots.saturating_add(self.usage.draining);
        let left = capacity.checked_sub(held)?.checked_sub(slots)?;
        self.bucket.drains_to(left)
    }

    /// Returns the slots that are neither held nor allotted, once holders have released `releasing`.
    pub(crate) fn shared_after(&self, releasing: SlotCount) -> SlotCount {
        let held = sum(self.usage.by_namespace.values().copied()).saturating_sub(releasing);
        self.capacity().saturating_sub(held)
    }

    /// Returns whether refills cover `total` slots within `span`, if requests need at most
    /// `concurrent` of them at a time, and holders release `releasing` slots now.
    ///
    /// Unlike [`Self::free_at`], the slots need not be free at the same moment.
    pub(crate) fn refills_in_turn(
        &self,
        concurrent: SlotCount,
        total: SlotCount,
        releasing: SlotCount,
        span: Span,
        now: Tick,
    ) -> bool {
        let shared = self.shared_after(releasing);
        let Some(rate) = self.allotment_rate(shared) else {
            return false;
        };
        if shared < concurrent {
            return false;
        }
        let refilled = u64::from(rate.slots)
            .saturating_mul(span.0)
            .checked_div(rate.period.0)
            .unwrap_or(0);
        let needed = sum([self.usage.slots, self.unrefilled(now), total].into_iter());
        self.capacity().saturating_add(refilled) >= needed
    }

    /// Returns when the level will have drained completely.
    pub(super) fn empty_at(&self) -> Option<Tick> {
        self.bucket.drains_to(0)
    }

    /// Returns the most slots that one take can get while the current holders remain. Allotments do
    /// not count, because they are recalled.
    pub(crate) fn largest_take(&self) -> SlotCount {
        let is_allotment = |uid| self.lease(uid).is_some_and(|lease| lease.refills.is_some());
        let holders = self.retained().filter(|(uid, _)| !is_allotment(uid));
        let held = sum(holders.map(|(_, amount)| amount.held()));
        self.capacity().saturating_sub(held)
    }

    /// Makes the limit refill from empty, because a back-off has ended. It grants nothing until
    /// [`Self::fill_level`] has run.
    pub(crate) fn request_fill(&mut self) {
        self.is_fill_pending = true;
    }

    /// Returns `true` if the level has yet to be raised after a back-off.
    pub(crate) fn is_fill_pending(&self) -> bool {
        self.is_fill_pending
    }

    /// Raises the level to fill the free slots, if that was requested. Returns `true` if it did.
    ///
    /// No write may be in flight, because its response would restore the previous level.
    pub(crate) fn fill_level(&mut self, now: Tick) -> bool {
        if !std::mem::take(&mut self.is_fill_pending) {
            return false;
        }
        self.bucket = LeakyBucket {
            level: self.bucket.level_at(now).with(self.free(now)),
            at: now,
            ..self.bucket
        };
        true
    }

    /// Returns the refill rate for an allotment of `slots`: its proportional share of the decay.
    fn allotment_rate(&self, slots: SlotCount) -> Option<Decay> {
        let decay = self.decay()?;
        let part = u64::from(decay.slots)
            .saturating_mul(slots)
            .checked_div(self.capacity())?;
        let slots = u32::try_from(part).ok()?.min(decay.slots);
        (slots > 0).then_some(Decay { slots, ..decay })
    }

    /// Like [`allotment_rate`](Self::allotment_rate), but returns `None` if the holders in `status`
    /// leave too little of the decay.
    pub(super) fn available_allotment_rate(
        &self,
        slots: SlotCount,
        status: &LimitState,
    ) -> Option<Decay> {
        let remaining_rate = remaining_rate(self.decay()?, status.entries());
        self.allotment_rate(slots)
            .filter(|part| part.slots <= remaining_rate.slots)
    }

    /// Returns the bucket for a new version of the object.
    ///
    /// A level that this process wrote drains from when it was computed, however late the response
    /// arrives. A level that is already known keeps draining. Any other level drains from `now`.
    /// Time before a change of the decay is counted at the old rate.
    pub(super) fn bucket_for(&self, object: &LimitObject, now: Tick) -> LeakyBucket {
        let same = self.object().is_some_and(|seen| seen.uid == object.uid);
        let status = object.status.read();
        let observed = status.and_then(|status| status.level);
        let batch = status.and_then(|status| status.batch.as_ref());
        let level = observed.unwrap_or(Level::EMPTY);
        let known = self
            .status()
            .is_some_and(|known| known.batch.as_ref() == batch && known.level == observed);
        let decay = object.spec.read().and_then(|spec| spec.decay);
        let holders = status.into_iter().flat_map(|status| status.entries());
        let rate = decay.map(|decay| remaining_rate(decay, holders));
        let is_edited = same && decay != self.decay();
        let before = if is_edited { self.bucket.rate } else { rate };
        let mut bucket = match &self.last_computed {
            // This arm comes first because the current bucket may already reflect a change of the
            // decay.
            _ if same && known => self.bucket,
            Some((own, at)) if same && batch == Some(own) => LeakyBucket {
                level,
                at: *at,
                rate: before,
            },
            _ => LeakyBucket {
                level,
                at: now,
                rate: before,
            },
        };
        if bucket.rate != rate {
            bucket = LeakyBucket {
                level: bucket.level_at(now),
                at: now,
                rate,
            };
        }

        if let Some(decay) = decay {
            bucket.level = bucket.level.rescaled(decay);
        }
        bucket
    }
}

#[cfg(test)]
mod tests;
