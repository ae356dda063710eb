//! Copies: the number of acquisitions that may use one claim concurrently (docs/internals/design.md
//! 5.8).
//!
//! The client states how many copies it could use. The claim requests as many as fit into the free
//! slots when it arrives. If requests ahead of it take those slots, it falls back to a single copy,
//! so that it does not block others. The client may later reduce its copies; leases shrink
//! accordingly, and never grow. A claim on a named limit has one copy, so that its names are fixed.
//!
//! Because leases never grow, a stale version overstates usage, and frees nothing that is in use.
//!
//! Tested in `ledger/tests/copies.rs` and the simulation.

use super::{Action, Actions, Request};
use crate::data::{GrantedLease, SlotCount};
use crate::limit::Limit;
use crate::queue::{Context, Shape};

impl Request {
    /// Returns the number of copies to request. This is decided once, when the claim arrives.
    pub(super) fn copies_to_request(&mut self, single: &Shape, context: &Context) -> u32 {
        let max_copies = self.view.reuse().map_or(1, |reuse| reuse.copies);
        if max_copies <= 1 {
            return 1;
        }

        let mut limits = single
            .demand
            .keys()
            .filter_map(|key| context.limits.get(key));
        if limits.any(Limit::is_named) {
            // This replaces an earlier decision if the names were added since.
            return *self.claim.copies.insert(1);
        }

        let free = || {
            let now = context.now.tick;
            let per_limit = single.demand.iter().map(|(key, amount)| {
                let grants = context
                    .limits
                    .requestable(key)
                    .filter(|limit| limit.still_grants() && limit.decay().is_none());
                grants
                    .map_or(0, |limit| limit.free_for(&single.namespace, now))
                    .checked_div(amount.slots())
                    .unwrap_or(0)
            });
            let copies: Option<SlotCount> = per_limit.min();
            u32::try_from(copies.unwrap_or(1)).unwrap_or(u32::MAX)
        };
        *self
            .claim
            .copies
            .get_or_insert_with(|| free().clamp(1, max_copies))
    }

    /// Falls back to a single copy, because the requested copies do not fit.
    pub(crate) fn fall_back_to_one_copy(&mut self) {
        self.claim.copies = Some(1);
        self.invalidate_resolution();
    }

    /// Returns the number of copies being granted.
    pub(super) fn copies(&self) -> u32 {
        self.claim.copies.unwrap_or(1)
    }

    /// Shrinks the leases to the amounts that the client retains. Those amounts never grow, so a
    /// stale version of the claim can only overestimate them.
    pub(super) fn shrink_leases(&self, context: &Context, actions: &mut Actions) {
        let granted = self.view.granted.as_ref();
        let Some(granted) = granted else {
            return;
        };
        if self.view.reuse().is_none() {
            return;
        }

        let is_reduced = |retained: &&GrantedLease| {
            context
                .limits
                .get(&retained.limit)
                .and_then(|limit| limit.lease(self.uid()))
                .is_some_and(|lease| {
                    lease.attempt == granted.attempt
                        && retained.amount.slots() < lease.amount.slots()
                })
        };
        let reduced = granted.leases.iter().filter(is_reduced);
        actions.extend(
            reduced.map(|retained| Action::Shrink(retained.limit.clone(), retained.amount)),
        );
    }
}
