//! Decides how much of a refund on one rate limit may be used again, and for how long. A state machine without I/O.
//!
//! Slots that were taken but not used refill like any others. A refund is therefore worth only the slots that cannot
//! have refilled since the take, or they would be granted twice. This module computes a lower bound for that with a
//! leaky bucket that receives only this client's takes, and drains at the limit's full rate.
//!
//! `spent` does not say which take it refers to, so each call is attributed to the oldest take without a report. That
//! is exact if calls finish in order, and too cautious if some never report.

use std::collections::VecDeque;
use std::time::Duration;

use sluice_api::Decay;

use crate::data::Stamp;

/// A take without a report for this long is assumed never to get one.
const REPORTED_WITHIN: Duration = Duration::from_secs(600);
/// The maximum number of groups of takes. Beyond it the two oldest are merged, which can only lower their refunds.
const GROUPS_MAX: usize = 256;

/// The refunds of one client on one limit.
#[derive(Debug)]
pub(super) struct Credit {
    /// Slots that were used and have not refilled.
    used: u64,
    /// Slots that were refunded and have not refilled. They drain only after `used`.
    balance: u64,
    /// Consecutive takes, oldest first. The last group stays after its reports, for a take that reports twice.
    groups: VecDeque<Group>,
    /// The time up to which the refill has been applied.
    since: Stamp,
    /// The refill that did not amount to a whole slot, in slot-nanoseconds.
    remainder: u128,
    has_rate: bool,
}

/// Consecutive takes whose refunds have the same maximum value.
#[derive(Debug)]
struct Group {
    unreported: u64,
    /// The minimum of `used` since these takes.
    refundable: u64,
    last_take: Stamp,
}

impl Credit {
    pub(super) fn new(now: Stamp) -> Self {
        Self {
            used: 0,
            balance: 0,
            groups: VecDeque::new(),
            since: now,
            remainder: 0,
            has_rate: false,
        }
    }

    /// Returns the slots that may be used without taking them, as of the last refill.
    pub(super) fn balance(&self) -> u64 {
        self.balance
    }

    /// Applies the refill up to now. Call it before every other method once the limit's rate is known.
    pub(super) fn refill(&mut self, decay: Decay, now: Stamp) {
        let period = Duration::from_secs(decay.per_seconds.unsigned_abs().max(1).into()).as_nanos();
        let elapsed = now.at_most_since(self.since).as_nanos();
        let units = elapsed * u128::from(decay.slots.unsigned_abs()) + self.remainder;
        let slots = u64::try_from(units / period).unwrap_or(u64::MAX);
        self.since = now;
        self.remainder = units % period;

        if !std::mem::replace(&mut self.has_rate, true) {
            // The times of the earlier takes and refunds are unknown, so any of them may have refilled.
            self.lower_all(slots);
            self.balance = self.balance.saturating_sub(slots);
        } else {
            self.balance = self.balance.saturating_sub(slots.saturating_sub(self.used));
            self.used = self.used.saturating_sub(slots);
        }

        let newest = self.groups.iter_mut().rev();
        for group in newest.take_while(|group| group.refundable > self.used) {
            group.refundable = self.used;
        }
    }

    /// Records a granted take that lets its caller use `slots`, of which `discount` came from the balance.
    pub(super) fn take(&mut self, slots: u64, discount: u64, now: Stamp) {
        self.balance = self.balance.saturating_sub(discount);
        self.used = self.used.saturating_add(slots);

        self.groups.pop_back_if(|group| group.unreported == 0);
        self.groups.push_back(Group {
            unreported: 1,
            refundable: self.used,
            last_take: now,
        });

        if self.groups.len() > GROUPS_MAX
            && let Some(oldest) = self.groups.pop_front()
            && let Some(next) = self.groups.front_mut()
        {
            next.unreported += oldest.unreported;
            next.refundable = oldest.refundable;
        }
    }

    /// Records a report that a take left this many slots unused. Returns how many of them have refilled already.
    pub(super) fn report(&mut self, unused: u64, now: Stamp) -> u64 {
        let is_done = |group: &Group| {
            group.unreported == 0 || now.at_most_since(group.last_take) >= REPORTED_WITHIN
        };
        while self.groups.len() > 1 && self.groups.pop_front_if(|group| is_done(group)).is_some() {}

        let Some(oldest) = self.groups.front_mut() else {
            return unused;
        };
        oldest.unreported = oldest.unreported.saturating_sub(1);
        let value = unused.min(oldest.refundable);
        self.lower_all(value);
        self.balance += value;
        unused - value
    }

    /// Records the payment of a debt, whose slots were used.
    pub(super) fn pay(&mut self, slots: u64) {
        self.used += slots;
    }

    /// Uses slots of the balance for a call that used more than it took.
    pub(super) fn spend(&mut self, slots: u64) {
        self.balance = self.balance.saturating_sub(slots);
        self.used += slots;
    }

    fn lower_all(&mut self, slots: u64) {
        self.used = self.used.saturating_sub(slots);
        for group in &mut self.groups {
            group.refundable = group.refundable.saturating_sub(slots);
        }
    }
}
