//! Per-namespace usage of a limit, with its bound and weight (`spec.maxSlotsPerNamespace` and
//! `spec.namespaceShares`).
//!
//! Released slots that await refill count against no namespace. A share uses the limit's own
//! ordering and reservations (`queue/pass.rs`). With fair sharing (`spec.sharing`), the fraction
//! that each namespace holds per weight determines which request is next (`queue/order.rs`). Tested
//! in `shares.rs`, `fair_sharing.rs` and `isolation.rs` under `ledger/tests/`.

use super::Limit;
use crate::data::{Amount, LimitState, Name, Sharing, SlotCount, Tick, sum};

/// The fixed-point scale for fractions of a limit, large enough that different numbers of slots per
/// weight map to different values, with a million slots and weights up to 100.
const FRACTION_SCALE: u64 = 100_000_000_000;

impl Limit {
    /// Returns the unused part of a namespace's share, or `SlotCount::MAX` if there is no bound.
    pub(crate) fn share_left(&self, namespace: &Name) -> SlotCount {
        self.share(namespace).map_or(SlotCount::MAX, |max| {
            max.saturating_sub(self.taken_by(namespace))
        })
    }

    /// Returns `true` if `amount` is more than a namespace may hold.
    pub(crate) fn exceeds_share(&self, namespace: &Name, amount: Amount) -> bool {
        self.share(namespace).is_some_and(|max| amount.held() > max)
    }

    /// Returns the slots currently available to a request in this namespace.
    pub(crate) fn free_for(&self, namespace: &Name, now: Tick) -> SlotCount {
        self.free(now).min(self.share_left(namespace))
    }

    /// Returns the most slots that a namespace may hold, if there is such a bound.
    pub(crate) fn share(&self, namespace: &Name) -> Option<SlotCount> {
        self.spec()?.max_slots_of(namespace)
    }

    /// Returns the slots that a namespace holds or is about to hold.
    pub(crate) fn taken_by(&self, namespace: &Name) -> SlotCount {
        self.usage.by_namespace.get(namespace).copied().unwrap_or(0)
    }

    /// Returns `true` if the namespace that holds the fewest slots per weight is served first.
    pub(crate) fn shares_held_slots(&self) -> bool {
        self.shares_fairly() && self.decay().is_none()
    }

    /// Returns `true` with `sharing: Fair`.
    pub(crate) fn shares_fairly(&self) -> bool {
        self.spec()
            .is_some_and(|spec| spec.sharing == Sharing::Fair)
    }

    /// Returns `true` if busy namespaces get equal shares of the refill (`queue/rate_shares.rs`).
    pub(crate) fn shares_rate(&self) -> bool {
        self.shares_fairly() && self.decay().is_some()
    }

    /// Returns a namespace's `slots` as a fraction of the capacity, divided by its weight.
    pub(crate) fn fraction(&self, namespace: &Name, slots: SlotCount) -> u64 {
        let weight = self.spec().and_then(|spec| spec.share_of(namespace).weight);
        let whole = self.capacity().max(1).saturating_mul(weight.unwrap_or(1));
        let parts = slots.saturating_mul(FRACTION_SCALE);
        parts.checked_div(whole).unwrap_or(parts)
    }

    /// Returns the [fraction](Self::fraction) that a namespace holds, or 0 if held slots do not
    /// affect the order.
    pub(crate) fn held_fraction(&self, namespace: &Name) -> u64 {
        if self.shares_held_slots() {
            self.fraction(namespace, self.taken_by(namespace))
        } else {
            0
        }
    }

    /// Returns `true` if adding `amount` to the draft `status` would put the namespace over its
    /// share.
    pub(super) fn exceeds_share_in(
        &self,
        status: &LimitState,
        namespace: &Name,
        amount: Amount,
    ) -> bool {
        let Some(max) = self.share(namespace) else {
            return false;
        };
        // A take holds nothing, so the queue grants it even in a namespace above its share.
        if amount.held() == 0 {
            return false;
        }

        let theirs = status
            .entries()
            .filter(|lease| lease.namespace == *namespace);
        let taken = sum(theirs.map(|lease| lease.amount.held()));
        taken.saturating_add(amount.held()) > max
    }
}
