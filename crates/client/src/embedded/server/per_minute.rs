//! Per-minute limits, which admit at most N slots in any 60-second window. Only embedded clients
//! have them, to implement Python's `"500/min"`.
//!
//! The underlying limit is an ordinary rate limit whose burst (`slots`) and refill per minute add
//! up to N. A single request may still exceed the burst. It takes the whole burst, and is
//! *admitted* once the limit has been idle (at level zero) for as long as the excess takes to
//! refill. The excess counts as used from then on.
//!
//! No window can exceed N: everything admitted before such a request had refilled by the start of
//! that idle gap, and everything after it waits until the request itself has refilled.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::EmbeddedServer;
use crate::store::{Pace, Take};
use sluice_core::{
    Command, Decay, Lease, Level, LimitKey, LimitObject, LimitState, Parsed, SlotCount, Span, Tick,
};

/// The window length. Older admissions no longer matter.
const MINUTE: Span = Span(60_001);

/// The state of all per-minute limits.
#[derive(Debug, Default)]
pub(super) struct PerMinuteLimits {
    /// The maximum request size for each limit or family.
    most: BTreeMap<LimitKey, u32>,
    gaps: BTreeMap<LimitKey, IdleGap>,
}

/// The idle periods of a limit.
#[derive(Clone, Copy, Debug)]
struct IdleGap {
    /// When all used slots will have refilled.
    empty_at: Tick,
    /// How long the limit had been idle when slots were last taken. `None` means since its
    /// creation.
    before: Option<Span>,
}

/// The burst and refill rate of a limit.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Rate {
    slots: SlotCount,
    decay: Decay,
}

impl Rate {
    fn of(object: &LimitObject) -> Option<Self> {
        let spec = object.spec.read()?;
        Some(Self {
            slots: spec.capacity,
            decay: spec.decay?,
        })
    }

    /// Returns how long `slots` take to refill.
    fn refill_time(self, slots: SlotCount) -> Span {
        let parts = slots.saturating_mul(self.decay.period.0);
        Span(parts.div_ceil(u64::from(self.decay.slots).max(1)))
    }

    /// Returns the slots that are admitted with a request. The remainder is earlier debt.
    fn admitted(self, take: &Take) -> SlotCount {
        let named = SlotCount::from(take.named);
        let slots = SlotCount::from(take.slots);
        named.max(self.slots).min(slots)
    }

    /// Returns how long a request must wait after taking the whole burst of a limit that had been
    /// idle for `empty`.
    fn wait(self, take: &Take, empty: Option<Span>) -> Span {
        let admitted = self.admitted(take);
        let gap = self
            .refill_time(admitted.saturating_sub(self.slots))
            .min(MINUTE);
        let gap = empty.map_or(Span(0), |empty| gap.minus(empty));
        let owed = SlotCount::from(take.slots).saturating_sub(admitted);
        gap.plus(self.refill_time(owed))
    }
}

impl PerMinuteLimits {
    fn most(&self, limit: &LimitKey) -> Option<u32> {
        let family = || self.most.get(&limit.parent()?.0);
        self.most.get(limit).or_else(family).copied()
    }

    /// Records a new status of a limit.
    fn record(
        &mut self,
        limit: &LimitKey,
        rate: Rate,
        old: &LimitState,
        new: &LimitState,
        now: Tick,
    ) {
        let is_known = |lease: &Lease| old.entries().any(|known| known.uid == lease.uid);
        let takes = !new.entries().all(is_known);
        let used = new
            .slots()
            .saturating_add(new.level.map_or(0, Level::slots));

        let known = self.gaps.get(limit).copied();
        let before = if takes {
            known.map(|known| now.since(known.empty_at))
        } else {
            known.and_then(|known| known.before)
        };

        if used > 0 {
            let empty_at = now.after(rate.refill_time(used));
            self.gaps
                .insert(limit.clone(), IdleGap { empty_at, before });
        }
    }
}

impl EmbeddedServer {
    /// Marks a limit as per-minute with this maximum request size, or as ordinary if `most` is
    /// `None`.
    pub(in crate::embedded) fn set_most(&mut self, limit: LimitKey, most: Option<u32>) {
        match most {
            Some(most) => self.per_minute.most.insert(limit, most),
            None => self.per_minute.most.remove(&limit),
        };
    }

    /// Records the effect of a status write on a per-minute limit.
    pub(super) fn record_minute(&mut self, limit: &LimitKey, old: &LimitState) {
        let Some(object) = self.limits.get(limit) else {
            return;
        };
        if let (Some(rate), Some(new), Some(_)) = (
            Rate::of(object),
            object.status.read(),
            self.per_minute.most(limit),
        ) {
            self.per_minute.record(limit, rate, old, new, self.now.tick);
        }
    }

    /// Returns whether there are any per-minute limits.
    pub(in crate::embedded) fn has_per_minute_limits(&self) -> bool {
        !self.per_minute.most.is_empty()
    }

    /// Returns the burst and maximum request size of a per-minute limit, or `None` for any other
    /// limit.
    pub(in crate::embedded) fn pace(&self, limit: &LimitKey) -> Option<Pace> {
        let most = self.per_minute.most(limit)?;
        let family = || self.limits.get(&limit.parent()?.0);
        let object = self.limits.get(limit).or_else(family)?;
        Some(Pace {
            at_once: u32::try_from(Rate::of(object)?.slots).ok()?,
            most,
        })
    }

    /// Returns a lower bound on the time until this request can be admitted.
    pub(in crate::embedded) fn least_wait(&self, takes: &[(LimitKey, Take)]) -> Span {
        let now = self.now.tick;
        let waits = takes.iter().filter_map(|(limit, take)| {
            let rate = Rate::of(self.limits.get(limit)?)?;
            if SlotCount::from(take.slots) <= rate.slots {
                return None;
            }

            let gap = self.per_minute.gaps.get(limit);
            let empty = gap.map(|gap| now.since(gap.empty_at));
            let used = gap.map_or(Span(0), |gap| gap.empty_at.since(now));
            Some(rate.wait(take, empty).plus(used))
        });
        waits.max().unwrap_or(Span(0))
    }

    /// Charges the part of a request that exceeds the burst it has already taken. Returns the delay
    /// until it is admitted.
    pub(in crate::embedded) fn let_through(&mut self, takes: &[(LimitKey, Take)]) -> Span {
        let rates = takes.iter().filter_map(|(limit, take)| {
            self.per_minute.most(limit)?;
            let rate = Rate::of(self.limits.get(limit)?)?;
            let before = self.per_minute.gaps.get(limit);
            let wait = rate.wait(take, before.and_then(|gap| gap.before));
            Some((limit, take, rate, wait))
        });
        let rates: Vec<_> = rates.collect();

        let wait = rates
            .iter()
            .map(|(.., wait)| *wait)
            .max()
            .unwrap_or(Span(0));

        for (limit, take, rate, _) in rates {
            let taken = SlotCount::from(take.slots).min(rate.slots);
            let more = rate.admitted(take).saturating_sub(taken);
            let refilled = u64::from(rate.decay.slots).saturating_mul(wait.0);
            let parts = more.saturating_mul(rate.decay.period.0);
            self.raise_level(limit, rate, parts.saturating_add(refilled));
        }
        wait
    }

    /// Raises the level of a limit, as an external status write would.
    fn raise_level(&mut self, limit: &LimitKey, rate: Rate, parts: u64) {
        let version = self.next_version();
        let Some(object) = self.limits.get_mut(limit) else {
            return;
        };
        let Parsed::Read(status) = &mut object.status else {
            return;
        };

        let status = Arc::make_mut(status);
        let level = status.level.unwrap_or(Level {
            parts: 0,
            parts_per_slot: rate.decay.period.0,
        });
        let level = Level {
            parts: level.parts.saturating_add(parts),
            ..level
        };
        status.level = Some(level);

        let used = level.slots().saturating_add(status.slots());
        if let Some(gap) = self.per_minute.gaps.get_mut(limit) {
            gap.empty_at = self.now.tick.after(rate.refill_time(used));
        }

        object.version = version;
        let seen = Command::LimitSeen(Box::new(object.clone()));
        self.ledger.handle(self.now, seen);
    }
}

#[cfg(test)]
#[path = "per_minute_tests.rs"]
mod tests;
