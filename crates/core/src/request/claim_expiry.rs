//! Lease expiry and revocation of granted claims (docs/internals/design.md 5.5; models `lease` and
//! `ttl`).
//!
//! A claim is revoked when its lease expires, its hold ends (`hold.rs`), its maximum hold time is
//! reached, its pod terminates or an administrator releases it. The revocation is conditional on the
//! latest observed renewal, so a concurrent renewal makes it fail. The slots are freed only after
//! that write succeeds (`release.rs`), with one exception: if the claim cannot be revoked or read,
//! an administrator can free them anyway. See `claim.rs` for the tests.

use super::claim::Renewal;
use super::{Action, Actions, Request};
use crate::data::bounds::{
    CLAIM_LAPSE_AFTER, CLAIM_POD_CHECK_EVERY, EXPIRED_SESSION_LAPSE_AFTER, REVOKES_REFUSED_MAX,
};
use crate::data::{
    ClaimAction, Effect, End, Found, LimitKey, PatchOutcome, RequestAction, RevokeReason, Tick,
};
use crate::queue::Context;

/// The reason and message for revoking a claim.
struct Revocation {
    reason: RevokeReason,
    message: String,
}

impl Request {
    /// Checks a granted, unreleased claim. Revokes it if necessary, and otherwise schedules the
    /// next check.
    pub(super) fn check_lease(&mut self, context: &Context, actions: &mut Actions) {
        let Some(claim) = &self.view.claim else {
            return;
        };
        if self.is_rate_claim() {
            self.finish_claim(context, actions);
            return;
        }

        let seq = claim.seq;
        let now = context.now.tick;
        let Some(revocation) = self.reason_to_revoke(context) else {
            if self.must_be_recalled(context) {
                self.recall(0, context, actions);
            }
            self.schedule_expiry_check(context, actions);
            return;
        };

        if self.cannot_be_revoked() {
            self.free_if_released(context, actions);
        }
        if !self.side_patch && self.side_patch_after <= now {
            // `side_patch` below will send the revocation immediately.
            self.claim.revocation_seq = seq;
        }

        let action = RequestAction::Claim(ClaimAction::Revoke {
            seq,
            reason: revocation.reason,
            message: revocation.message.into(),
        });
        self.side_patch(action, context, actions);
    }

    /// Returns `true` if revocations of this claim, or the reads that they need, fail repeatedly.
    pub(super) fn cannot_be_revoked(&self) -> bool {
        self.claim.rejected_revocations >= REVOKES_REFUSED_MAX
            || self.live_read.failures() >= REVOKES_REFUSED_MAX
    }

    /// Handles the response to a revocation. After a rejection, reads the claim so that the next
    /// revocation tests the current renewal.
    pub(super) fn on_revoke_response(
        &mut self,
        outcome: &PatchOutcome,
        context: &Context,
        actions: &mut Actions,
    ) {
        if matches!(outcome, PatchOutcome::Refused(_)) {
            self.claim.revocation_rejected = true;
            self.request_read(context, actions);
        }
    }

    /// Resolves a rejected revocation after a live read. If a renewal caused the rejection, the
    /// next revocation is not delayed.
    pub(super) fn resolve_rejected_revocation(&mut self, now: Tick) {
        if !std::mem::take(&mut self.claim.revocation_rejected) {
            return;
        }
        let seq = self.view.claim.as_ref().map(|claim| claim.seq);
        if seq == Some(self.claim.revocation_seq) {
            self.claim.rejected_revocations = self.claim.rejected_revocations.saturating_add(1);
        } else {
            self.side_patch_after = now;
        }
    }

    /// Returns the reason to revoke the claim now, if any.
    fn reason_to_revoke(&self, context: &Context) -> Option<Revocation> {
        let claim = self.view.claim.as_ref()?;
        let now = context.now.tick;
        let is_released = |key: &&LimitKey| {
            context
                .limits
                .get(key)
                .is_some_and(|limit| limit.is_released(self.uid()))
        };

        // Also check the limits in the grant record, because the slots may have been freed before
        // the claim could be revoked.
        let granted = self
            .view
            .granted
            .iter()
            .flat_map(|granted| granted.leases.iter());
        let granted = granted.map(|lease| &lease.limit);
        let mut keys = self
            .held
            .iter()
            .chain(granted)
            .chain(self.back_off_limits());
        if let Some(key) = keys.find(is_released) {
            return Some(Revocation {
                reason: RevokeReason::ReleasedByOperator,
                message: format!("an administrator released its slots in {key}"),
            });
        }

        if let Some(end) = self.claim.pod_end {
            let name = claim.pod.as_ref().map_or("", |(_, name)| name.as_str());
            return Some(Revocation {
                reason: match end {
                    End::Confirmed => RevokeReason::PodEnded,
                    End::Presumed | End::Live => RevokeReason::PodGone,
                },
                message: format!("its pod {name} (spec.podRef) terminated"),
            });
        }

        if self.hold_ends_at(context.now).is_some_and(|at| at <= now) {
            return Some(Revocation {
                reason: RevokeReason::Expired,
                message: "its hold ended (spec.renew.until)".to_owned(),
            });
        }

        let held = now.since(self.held_since?);
        if let Some(max_hold) = claim.hold_max
            && held >= max_hold
        {
            return Some(Revocation {
                reason: RevokeReason::MaxHold,
                message: format!("it reached maxHoldSeconds ({} s)", max_hold.0 / 1000),
            });
        }

        let (at, lapses) = self.lease_deadline(context)?;
        (at <= now).then(|| {
            let message = if lapses {
                "its holder did not confirm the grant"
            } else {
                "its holder did not renew it in time"
            };
            Revocation {
                reason: RevokeReason::Expired,
                message: message.to_owned(),
            }
        })
    }

    /// Returns when a granted claim's lease expires, and whether that is the shorter deadline for
    /// confirming a grant.
    fn lease_deadline(&self, context: &Context) -> Option<(Tick, bool)> {
        let claim = self.view.claim.as_ref()?;
        let Renewal {
            seq,
            observed_at: observed,
        } = self.claim.renewed?;
        if claim.pod.is_some() {
            return None;
        }

        let expiry = self.terms().expiry();
        // An `only_latest` request cannot be queued again if its client is alive after all.
        let lapse = if context.sessions.has_expired(self.uid()) && self.only_latest_key().is_none()
        {
            EXPIRED_SESSION_LAPSE_AFTER
        } else {
            CLAIM_LAPSE_AFTER
        };
        let lapses = self.claim.lapse_seq == Some(seq) && lapse < expiry;
        let timeout = if lapses { lapse } else { expiry };
        let earliest = context.expiry_suspended_until;
        Some((observed.after(timeout).max(earliest), lapses))
    }

    fn schedule_expiry_check(&mut self, context: &Context, actions: &mut Actions) {
        self.poll_holder_pod(context, actions);
        let max_hold = self
            .view
            .claim
            .as_ref()
            .and_then(|claim| claim.hold_max)
            .zip(self.held_since)
            .map(|(max_hold, since)| since.after(max_hold));
        let deadline = self.lease_deadline(context).map(|(at, _)| at);
        let deadlines = [max_hold, deadline, self.hold_ends_at(context.now)];
        if let Some(first) = deadlines.into_iter().flatten().min() {
            actions.push(Action::WakeAt(self.next_check(first, context.now.tick)));
        }
    }

    /// Polls the pod in `spec.podRef`, because the claim is revoked when that pod terminates.
    fn poll_holder_pod(&mut self, context: &Context, actions: &mut Actions) {
        let pod = self.view.claim.as_ref().and_then(|claim| claim.pod.clone());
        let Some((pod, name)) = pod else {
            return;
        };
        if !self.claim.pod_read.poll_ready(context.now.tick, actions) {
            return;
        }
        self.claim.pod_read.start();
        actions.push(Action::Effect(Effect::ReadHolderPod {
            uid: self.view.uid.clone(),
            namespace: self.view.namespace.clone(),
            name,
            pod,
        }));
    }

    /// Handles a live read of the pod in `spec.podRef`.
    pub(crate) fn on_holder_pod_read(&mut self, found: &Found<End>, now: Tick) {
        self.claim
            .pod_read
            .finish_and_schedule(now.after(CLAIM_POD_CHECK_EVERY));
        self.claim.pod_end = match found {
            Found::Present(End::Live) | Found::Unknown => self.claim.pod_end,
            Found::Present(end) => Some(*end),
            Found::Absent => Some(End::Presumed),
        };
    }
}
