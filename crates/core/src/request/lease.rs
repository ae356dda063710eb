//! Lease expiry and revocation of granted claims (docs/internals/design.md 5.5; models `lease` and
//! `ttl`).
//!
//! A claim is revoked when its lease expires, its maximum hold time is reached, its pod terminates
//! or an operator releases it. The revocation is conditional on the latest observed renewal, so a
//! concurrent renewal makes it fail. The slots are freed only after that write succeeds
//! (`release.rs`), with one exception: if the API server rejects it repeatedly, an operator can
//! free them anyway. See `claim.rs` for the tests.

use super::{Action, Actions, Request};
use crate::data::bounds::{CLAIM_LAPSE_AFTER, CLAIM_POD_CHECK_EVERY, REVOKES_REFUSED_MAX};
use crate::data::{
    ClaimAction, ClaimPhase, Effect, End, Found, LimitKey, PatchOutcome, RequestAction,
    RevokeReason, Tick,
};
use crate::queue::Context;

/// The reason and message for revoking a claim.
struct Revoke {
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
        let (seq, now) = (claim.seq, context.now.tick);
        if self.claim.renewed.is_none_or(|(seen, _)| seen < seq) {
            self.claim.renewed = Some((seq, now));
        }
        let Some(revoke) = self.reason_to_revoke(context) else {
            if self.may_not_be_reused(context) {
                actions.push(Action::AskBack);
            }
            self.come_back_for_lease(context, actions);
            return;
        };
        if self.claim.revokes_refused >= REVOKES_REFUSED_MAX {
            self.free_if_released(context, actions);
        }
        if !self.side_patch && self.side_patch_after <= now {
            // `side_patch` below will send the revocation immediately.
            self.claim.revoke_tests = seq;
        }
        let action = RequestAction::Claim(ClaimAction::Revoke {
            seq,
            reason: revoke.reason,
            message: revoke.message.into(),
        });
        self.side_patch(action, context, actions);
    }

    /// Handles the response to a revocation. After a rejection, reads the claim so that the next
    /// revocation tests the current renewal.
    pub(super) fn note_revoke_answered(
        &mut self,
        outcome: &PatchOutcome,
        context: &Context,
        actions: &mut Actions,
    ) {
        if matches!(outcome, PatchOutcome::Refused(_)) {
            self.claim.revoke_refused = true;
            self.want_read(context, actions);
        }
    }

    /// Resolves a rejected revocation after a live read. If a renewal caused the rejection, the
    /// next revocation is not delayed.
    pub(super) fn settle_refused_revoke(&mut self, now: Tick) {
        if !std::mem::take(&mut self.claim.revoke_refused) {
            return;
        }
        let seq = self.view.claim.as_ref().map(|claim| claim.seq);
        if seq == Some(self.claim.revoke_tests) {
            self.claim.revokes_refused = self.claim.revokes_refused.saturating_add(1);
        } else {
            self.side_patch_after = now;
        }
    }

    /// Returns `true` if claim reuse is disabled, or one of the claim's limits would not grant a
    /// new request.
    fn may_not_be_reused(&self, context: &Context) -> bool {
        let Some(reuse) = self.view.reuse() else {
            return false;
        };
        self.held.iter().any(|key| {
            let limit = context.limits.existing(key);
            !context.claims.reuse
                || limit.is_some_and(|limit| limit.forbids_reuse(self.uid(), reuse.purpose))
                || !context.serves(key, &self.view.namespace)
        })
    }

    /// Asks the client to retain at most `allowed` copies, and to release the rest once their
    /// current acquisitions finish.
    pub(crate) fn recall(&mut self, allowed: u32, context: &Context, actions: &mut Actions) {
        let is_kept = self
            .view
            .claim
            .as_ref()
            .is_some_and(|claim| claim.phase == ClaimPhase::Granted && !claim.release);
        if is_kept && self.view.reuse().is_some_and(|it| allowed < it.usable()) {
            let action = RequestAction::Claim(ClaimAction::Recall { allowed });
            self.side_patch(action, context, actions);
        }
    }

    /// Returns the reason to revoke the claim now, if any.
    fn reason_to_revoke(&self, context: &Context) -> Option<Revoke> {
        let claim = self.view.claim.as_ref()?;
        let now = context.now.tick;
        let word = |key: &&LimitKey| {
            let limit = context.limits.get(key);
            limit.is_some_and(|limit| limit.is_released(self.uid()))
        };
        // Also check the limits in the grant record, because the slots may have been freed before
        // the claim could be revoked.
        let granted = self.view.granted.iter().flat_map(|it| it.leases.iter());
        let mut keys = self.held.iter().chain(granted.map(|it| &it.limit));
        if let Some(key) = keys.find(word) {
            return Some(Revoke {
                reason: RevokeReason::ReleasedByOperator,
                message: format!("an operator released its slots in {key}"),
            });
        }
        if let Some(end) = self.claim.pod_end {
            let name = claim.pod.as_ref().map_or("", |(_, name)| name.as_str());
            return Some(Revoke {
                reason: match end {
                    End::Confirmed => RevokeReason::PodEnded,
                    End::Presumed | End::Live => RevokeReason::PodGone,
                },
                message: format!("its pod {name} (spec.podRef) terminated"),
            });
        }
        let held = now.since(self.held_since?);
        if let Some(most) = claim.hold_max
            && held >= most
        {
            return Some(Revoke {
                reason: RevokeReason::MaxHold,
                message: format!("it reached maxHoldSeconds ({} s)", most.0 / 1000),
            });
        }
        let (at, lapses) = self.lease_deadline()?;
        (at <= now).then(|| {
            let how = if lapses {
                "its holder did not confirm the grant"
            } else {
                "its holder did not renew it in time"
            };
            Revoke {
                reason: RevokeReason::Expired,
                message: how.to_owned(),
            }
        })
    }

    /// Returns when a granted claim's lease expires, and whether that is the shorter deadline for
    /// confirming a grant.
    fn lease_deadline(&self) -> Option<(Tick, bool)> {
        let claim = self.view.claim.as_ref()?;
        let (seq, seen) = self.claim.renewed?;
        if claim.pod.is_some() {
            return None;
        }
        let expiry = self.terms().expiry();
        let lapses = self.claim.lapses == Some(seq) && CLAIM_LAPSE_AFTER < expiry;
        let patience = if lapses { CLAIM_LAPSE_AFTER } else { expiry };
        Some((seen.after(patience), lapses))
    }

    fn come_back_for_lease(&mut self, context: &Context, actions: &mut Actions) {
        self.look_after_its_pod(context, actions);
        let claim = self.view.claim.as_ref();
        let most = claim
            .and_then(|claim| claim.hold_max)
            .zip(self.held_since)
            .map(|(most, since)| since.after(most));
        let deadline = self.lease_deadline().map(|(at, _)| at);
        actions.extend(most.into_iter().chain(deadline).min().map(Action::WakeAt));
    }

    /// Polls the pod in `spec.podRef`, because the claim is revoked when that pod terminates.
    fn look_after_its_pod(&mut self, context: &Context, actions: &mut Actions) {
        let pod = self.view.claim.as_ref().and_then(|it| it.pod.clone());
        let Some((pod, name)) = pod else {
            return;
        };
        if !self.claim.pod_read.poll_ready(context.now.tick, actions) {
            return;
        }
        self.claim.pod_read.start();
        actions.push(Action::Outside(Effect::ReadHolderPod {
            uid: self.view.uid.clone(),
            namespace: self.view.namespace.clone(),
            name,
            pod,
        }));
    }

    /// Handles a live read of the pod in `spec.podRef`.
    pub(crate) fn holder_pod_read(&mut self, found: &Found<End>, now: Tick) {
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
