//! How long the holder of a claim may use its slots: renewals, expiry, the longest hold, its pod, and the revoke
//! (docs/internals/design.md 5.5; models `lease` and `ttl`).
//!
//! The controller revokes a claim by a write that tests the last renewal that it has seen, so a renewal that came
//! since prevents the revoke. The slots are freed only after that write (`holder.rs`). One exception: if the API
//! server refuses the write again and again, an operator can free the slots without it. Tested like `claim.rs`.

use super::{Action, Actions, Request};
use crate::data::bounds::{CLAIM_LAPSE_AFTER, CLAIM_POD_CHECK_EVERY, REVOKES_REFUSED_MAX};
use crate::data::{
    ClaimAction, ClaimPhase, Effect, End, Found, LimitKey, PatchOutcome, RequestAction,
    RevokeReason, Tick,
};
use crate::queue::Context;

/// Why a claim is taken away from its holder.
struct Revoke {
    reason: RevokeReason,
    message: String,
}

impl Request {
    /// Checks the lease of a claim that is Granted and not released. Revokes the claim if there is a reason, else
    /// looks again when the lease ends.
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
            // The revoke is sent now.
            self.claim.revoke_tests = seq;
        }
        let action = RequestAction::Claim(ClaimAction::Revoke {
            seq,
            reason: revoke.reason,
            message: revoke.message.into(),
        });
        self.side_patch(action, context, actions);
    }

    /// The API server has answered a revoke. After a refusal the claim is read, so that the next revoke tests the
    /// current renewal.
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

    /// A live read has shown the claim. If its holder has renewed it, the revoke was refused for that reason, and the
    /// next one follows immediately.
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

    /// One of its limits would not grant a new request now, or the reuse of claims is switched off.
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

    /// Asks its program to let at most `allowed` acquisitions use it at the same time, and to give back the rest
    /// after their current uses.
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

    /// Why a claim is to be taken away now.
    fn reason_to_revoke(&self, context: &Context) -> Option<Revoke> {
        let claim = self.view.claim.as_ref()?;
        let now = context.now.tick;
        let word = |key: &&LimitKey| {
            let limit = context.limits.get(key);
            limit.is_some_and(|limit| limit.is_released(self.uid()))
        };
        // The limits in its record count too, because its slots may have been freed before it could be revoked.
        let granted = self.view.granted.iter().flat_map(|it| it.leases.iter());
        let mut keys = self.held.iter().chain(granted.map(|it| &it.limit));
        if let Some(key) = keys.find(word) {
            return Some(Revoke {
                reason: RevokeReason::ReleasedByOperator,
                message: format!("an operator freed its slots of {key}"),
            });
        }
        if let Some(end) = self.claim.pod_end {
            let name = claim.pod.as_ref().map_or("", |(_, name)| name.as_str());
            return Some(Revoke {
                reason: match end {
                    End::Confirmed => RevokeReason::PodEnded,
                    End::Presumed | End::Live => RevokeReason::PodGone,
                },
                message: format!("its pod {name} (spec.podRef) has ended"),
            });
        }
        let held = now.since(self.held_since?);
        if let Some(most) = claim.hold_max
            && held >= most
        {
            return Some(Revoke {
                reason: RevokeReason::MaxHold,
                message: format!("it was held for maxHoldSeconds, {} s", most.0 / 1000),
            });
        }
        let (at, lapses) = self.lease_deadline()?;
        (at <= now).then(|| {
            let how = if lapses {
                "its holder has not confirmed the grant"
            } else {
                "its holder did not renew it in time"
            };
            Revoke {
                reason: RevokeReason::Expired,
                message: how.to_owned(),
            }
        })
    }

    /// Until when the lease of a granted claim lasts, and whether that is the short time of a grant that its holder
    /// has to confirm.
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

    /// Reads the pod in `spec.podRef` from time to time, because the claim ends with that pod.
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

    /// Takes in what a live read has found of the pod in `spec.podRef`.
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
