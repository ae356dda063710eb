//! When a claim stops being reusable, and the patch that recalls it (docs/internals/design.md 5.8
//! and 5.9).
//!
//! A reused grant skips every check of a new request. It is therefore valid only for the generations
//! of the limits for which it was planned, which needs no knowledge of what an edit means. Tested
//! in `ledger/tests/reuse.rs`.

use super::{Actions, Request};
use crate::data::{ClaimAction, ClaimPhase, LimitKey, RequestAction, ReusePurpose};
use crate::limit::Limit;
use crate::messages::Cause;
use crate::queue::{Context, PooledClaim};

impl Request {
    /// Records the UID and generation of a limit on which a lease for a reusable claim was just queued.
    pub(super) fn record_spec_generation(&mut self, key: &LimitKey, limit: &Limit) {
        if let Some((uid, generation)) = limit.spec_generation()
            && self.view.reuse().is_some()
        {
            self.claim
                .planned_for
                .insert(key.clone(), (uid.clone(), generation));
        }
    }

    /// Returns `true` if a granted claim must not serve another acquisition. That includes every
    /// claim whose leases another controller wrote.
    pub(super) fn must_be_recalled(&self, context: &Context) -> bool {
        let Some(granted) = &self.view.granted else {
            return false;
        };
        let Some(_) = self.view.reuse() else {
            return false;
        };

        let namespace = &self.view.namespace;
        let is_reusable = |key: &LimitKey| {
            let limit = context.limits.requestable(key);
            let planned = self.claim.planned_for.get(key);
            let is_unchanged = planned.is_some_and(|(uid, generation)| {
                limit.and_then(Limit::spec_generation) == Some((uid, *generation))
            });
            is_unchanged
                && !limit.is_some_and(|limit| limit.forbids_reuse(self.uid()))
                && context.serves(key, namespace)
                && context.back_off_of(key, namespace).is_none()
        };
        !context.claims.reuse || !granted.leases.iter().all(|lease| is_reusable(&lease.limit))
    }

    /// Returns the entry for the index of pooled claims, if this is a reusable claim with a lease on
    /// the limit.
    pub(crate) fn as_pooled(&self, key: &LimitKey, context: &Context) -> Option<PooledClaim> {
        let reuse = self.view.reuse()?;
        let claim = self.view.claim.as_ref()?;
        // An order that was withdrawn during its grant has a lease until the abort is durable. A
        // try-once request must not fail on that lease.
        if claim.phase == ClaimPhase::Pending && !claim.release {
            return None;
        }

        let lease = context.limits.get(key)?.lease(self.uid())?;
        let mut granted = self.view.granted.iter().flat_map(|grant| &*grant.leases);
        let granted = granted.find(|granted| granted.limit == *key);
        let slots = granted
            .map_or(lease.amount, |granted| granted.amount)
            .slots();
        let now = context.now.tick;
        Some(PooledClaim {
            client: reuse.program.clone(),
            namespace: self.view.namespace.clone(),
            priority: self.view.priority,
            is_allotment: reuse.purpose == ReusePurpose::Rate,
            since: now,
            slots_per_copy: slots.checked_div(reuse.copies.into()).unwrap_or(slots),
            copies: reuse.copies,
            allowed: reuse.allowed,
            recalled_at: now,
            acknowledged: reuse.allowed,
            acknowledged_at: now,
            is_releasing: claim.phase != ClaimPhase::Granted || claim.release,
        })
    }

    /// Asks the client to retain at most `allowed` copies, and to release the rest once their
    /// current acquisitions finish. Allowing an allotment its only copy marks it as contended.
    pub(crate) fn recall(&mut self, allowed: u32, context: &Context, actions: &mut Actions) {
        let held = self
            .view
            .claim
            .as_ref()
            .filter(|claim| claim.phase == ClaimPhase::Granted && !claim.release);
        let is_lower = held
            .and_then(|claim| claim.reuse.as_ref())
            .is_some_and(|reuse| {
                allowed < reuse.allowed
                    && (allowed < reuse.copies || reuse.purpose == ReusePurpose::Rate)
            });
        if is_lower {
            let action = RequestAction::Claim(ClaimAction::Recall { allowed });
            self.side_patch(action, context, actions);
        }
    }

    /// Returns the cause for denying an allotment that does not fit its namespace's share. Takes
    /// are not subject to the share, so its client must not wait for it.
    pub(crate) fn allotment_denial(&self, context: &Context) -> Option<Cause> {
        let shape = context.queues.shape(self.queue_state.shape()?)?;
        let applies = shape.is_allotment && self.held.is_empty();
        applies.then(|| context.share_exhausted(shape))?
    }
}
