//! A claim while it waits and after it has ended: whether it may wait at all, how long its slots stay, and when its
//! object is deleted (docs/internals/design.md 5.5).
//!
//! Claims are granted and aborted like pods (`grant.rs`, `abort.rs`). While a claim is held, `lease.rs` looks after
//! it. Every duration is measured by the clock of this process, from when this process saw its beginning. A new
//! leader measures again from the start, so it may act late, but never early.
//!
//! Tested in `testing/claims.rs`, by stories in `tests/scenarios`, and by the simulation.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::end::Gone;
use super::live_read::LiveRead;
use super::{Action, Actions, Phase, Request};
use crate::data::bounds::{CLAIM_LEASE_DEFAULT, CLAIM_LEASE_MAX, RECHECK_EVERY};
use crate::data::{
    Admits, Ask, Attempt, ClaimAction, ClaimDeletion, ClaimPhase, ClaimView, Effect, End, LimitKey,
    PatchOutcome, RequestAction, Span, Terms, Tick,
};
use crate::limit::Limit;
use crate::messages::{Cause, WaitMessage};
use crate::queue::{Context, Place, Shape};

/// What this process has seen of a claim, by its own clock.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct ClaimWatch {
    /// It was not refused on arrival. From now on it may wait, even if its limits change.
    admitted: bool,
    /// Limits that a live read has shown, so that a refusal may rely on them.
    pub(super) confirmed: BTreeSet<LimitKey>,
    /// A pass over the queues has tried to grant it.
    pub(super) tried: bool,
    /// For how many simultaneous acquisitions it asks for slots, once that is decided.
    pub(super) copies: Option<u32>,
    /// It had waited for more than half its lease when it was first told of its grant.
    waited_long: Option<bool>,
    /// Its grant lapses soon, unless its holder sends a renewal after this one.
    pub(super) lapses: Option<u64>,
    /// The last renewal, and when it was first seen.
    pub(super) renewed: Option<(u64, Tick)>,
    /// The renewal that the last revoke tests.
    pub(super) revoke_tests: u64,
    /// The last revoke was refused, and the claim was not read since.
    pub(super) revoke_refused: bool,
    /// How often the API server has refused to revoke it though its holder had not renewed it meanwhile.
    pub(super) revokes_refused: u32,
    /// The number of requests ahead, as stated by the latest message written to its status.
    pub(super) ahead: Option<u32>,
    /// When its end was first seen.
    ended_at: Option<Tick>,
    /// Its deletion is under way.
    deleting: bool,
    /// Set when the pod in `spec.podRef` has ended, with or without proof. The claim ends with that pod.
    pub(super) pod_end: Option<End>,
    /// The schedule for polling that pod.
    pub(super) pod_read: LiveRead,
}

impl Request {
    /// The terms that a grant of this shape would fix for a claim. Its lease is as long as the claim asks for, but no
    /// longer than the shortest that its limits allow. The lock delay is the longest of its limits, but each limit
    /// keeps its slots only for its own lock delay.
    pub(super) fn terms_for(&self, shape: &Shape, context: &Context) -> Option<Terms> {
        let claim = self.view.claim.as_ref()?;
        let specs = || {
            let keys = shape.demand.keys();
            keys.filter_map(|key| context.limits.get(key)?.spec())
        };
        let of_limits = specs().filter_map(|spec| spec.lease).min();
        let most = of_limits.unwrap_or(CLAIM_LEASE_MAX);
        let lock_delay = specs().map(|spec| spec.lock_delay).max();
        Some(Terms {
            lease: claim
                .lease
                .or(of_limits)
                .unwrap_or(CLAIM_LEASE_DEFAULT)
                .min(most),
            lock_delay: lock_delay.unwrap_or_default(),
        })
    }

    /// Why a new claim is refused because a limit that it names is missing or too small. `Err`: a live read of this
    /// limit has to confirm that first. `None`: the claim may wait, and is not refused later.
    pub(super) fn refusal_on_arrival(
        &mut self,
        context: &Context,
    ) -> Option<Result<Cause, LimitKey>> {
        if !self.is_claim() || self.claim.admitted {
            return None;
        }
        let Some(cause) = self.refusal(context) else {
            self.claim.admitted = true;
            self.claim.confirmed.clear();
            return None;
        };
        if let Cause::NotFound(key)
        | Cause::ExceedsLimit(key)
        | Cause::ExceedsShare(key)
        | Cause::NoDecay(key)
        | Cause::Forbidden(key) = &cause
            && !self.claim.confirmed.contains(key)
        {
            return Some(Err(key.clone()));
        }
        Some(Ok(cause))
    }

    fn refusal(&self, context: &Context) -> Option<Cause> {
        let wants = match &self.view.ask {
            Ask::Bad(why) => return Some(Cause::BadAnnotation(Arc::clone(why))),
            Ask::Wants(wants) => wants,
        };
        let shape = self.place.shape().and_then(|id| context.queues.shape(id));
        // This applies even to a claim that would wait for missing limits, because waiting would not help.
        let without_decay = shape.and_then(|shape| context.without_decay(shape));
        if without_decay.is_some() || !wants.deny_missing {
            return without_decay;
        }
        let Some(shape) = shape else {
            return match &self.place {
                // It names a family without a worker, or a worker whose name cannot be part of a key.
                Place::Unresolvable(cause @ Cause::WorkerUnknown(..)) => Some(cause.clone()),
                // Labels of a new namespace may not have been seen yet.
                Place::Unresolvable(cause @ Cause::Forbidden(key)) => {
                    let spec = context.limits.get(key).and_then(Limit::spec);
                    let own_only = spec.is_some_and(|spec| spec.admits == Admits::Same);
                    own_only.then(|| cause.clone())
                }
                Place::Unresolvable(_)
                | Place::NotWaiting
                | Place::Queued(..)
                | Place::Ineligible(..)
                | Place::Granting(_) => None,
            };
        };
        let cause = context.obstacle(shape, Some(self.uid()))?;
        let refuses = if let Cause::ExceedsLimit(key) = &cause {
            // A limit that is scaled to 0 for a while is waited for.
            context.limits.get(key).is_some_and(|it| it.capacity() > 0)
        } else {
            matches!(cause, Cause::NotFound(_) | Cause::ExceedsShare(_))
        };
        refuses.then_some(cause)
    }

    /// Notes that a pass over the queues could not grant it. Returns whether it is to be looked at because of that.
    pub(crate) fn note_tried(&mut self) -> bool {
        let is_news = self.is_claim() && !self.claim.tried;
        self.claim.tried |= is_news;
        is_news
    }

    /// Writes on the claim why it waits.
    pub(crate) fn explain(
        &mut self,
        reason: &'static str,
        message: &WaitMessage,
        context: &Context,
        actions: &mut Actions,
    ) {
        if let Some(attempt) = self.view.attempt.filter(|_| self.is_claim()) {
            let action = ClaimAction::Explain {
                attempt,
                reason,
                message: message.text.as_str().into(),
            };
            self.claim.ahead = message.ahead;
            self.side_patch(RequestAction::Claim(action), context, actions);
        }
    }

    /// Returns the queue position that goes with the latest message for the claim's status.
    pub(crate) fn reported_ahead(&self) -> Option<u32> {
        self.claim.ahead
    }

    /// Granted is being written on the claim. Remembers whether it had waited for long when that was first done.
    pub(super) fn note_open_gate_sent(&mut self, terms: Terms, context: &Context) {
        let long = context.now.tick.since(self.first_seen) > Span(terms.lease.0 / 2);
        self.claim.waited_long.get_or_insert(long);
    }

    /// Our own grant was acknowledged. The holder of a claim that had waited for long has to show soon that it still
    /// runs.
    pub(super) fn note_open_gate_answered(&mut self, answered: &ClaimView) {
        if self.claim.waited_long == Some(true) && answered.phase == ClaimPhase::Granted {
            self.claim.lapses = Some(answered.seq);
        }
    }

    /// A claim that takes for a rate: once it is Granted there is nothing to renew, to lose or to give back.
    pub(super) fn is_rate_claim(&self) -> bool {
        let mentions = self.wants().map_or(&[][..], |wants| &wants.mentions);
        self.is_claim() && !mentions.is_empty() && mentions.iter().all(|it| it.amount.is_rate())
    }

    /// How long a limit keeps the slots of a claim that has ended without a release by its holder. Until then the
    /// holder may still use them, or what it has sent may be under way. `written` is the time in the claim's lease;
    /// another controller may have written there how much was left at some moment.
    pub(super) fn claim_settle(
        &self,
        claim: &ClaimView,
        limit: &Limit,
        written: Option<Span>,
    ) -> Span {
        let fixed = self.terms();
        let own = limit.spec().map_or(fixed.lock_delay, |it| it.lock_delay);
        let lock_delay = own.min(fixed.lock_delay);
        if claim.phase == ClaimPhase::Revoked && claim.expired {
            let written = written.unwrap_or_default();
            return written.minus(fixed.expiry()).max(lock_delay);
        }
        let least = Terms {
            lock_delay,
            ..fixed
        }
        .linger();
        match (written, claim.terms) {
            // Nothing else is known of it.
            (Some(written), None) => written,
            (written, _) => written.unwrap_or_default().max(least),
        }
    }

    /// The terms that were fixed when the claim was granted. If it shows none, the defaults.
    pub(super) fn terms(&self) -> Terms {
        let fixed = self.view.claim.as_ref().and_then(|claim| claim.terms);
        fixed.unwrap_or(Terms {
            lease: CLAIM_LEASE_DEFAULT,
            lock_delay: Span(0),
        })
    }

    /// Until when a vanished claim is remembered although no limit has a lease of it. A deleted limit may be created
    /// again, and a limit that is Disabled or set aside may count again. Each of them has to count this claim while
    /// its holder may still use its slots.
    pub(super) fn believed_until(&self, context: &Context) -> Option<Tick> {
        let claim = self.view.claim.as_ref()?;
        let granted = self.view.granted.as_ref()?;
        let told = matches!(claim.phase, ClaimPhase::Granted | ClaimPhase::Revoked);
        let since = self.presumed_since?;
        if !told || claim.release {
            return None;
        }
        let left = granted.leases.iter().any(|lease| {
            let limit = context.limits.get(&lease.limit);
            let same = limit
                .and_then(Limit::object)
                .is_some_and(|it| it.uid == lease.limit_uid);
            !same || limit.is_none_or(|limit| !limit.is_counted() || limit.is_disabled())
        });
        let at = since.after(claim.terms.map_or(Span(0), Terms::linger));
        (left && at > context.now.tick).then_some(at)
    }

    /// If a claim has ended or given up, and holds nothing: writes that on it, or deletes it after a while.
    pub(super) fn finish_claim(&mut self, context: &Context, actions: &mut Actions) {
        let (now, times) = (context.now.tick, context.claims);
        let (Some(claim), None) = (&self.view.claim, self.presence.gone()) else {
            return;
        };
        let idle = matches!(self.phase, Phase::Waiting | Phase::Held);
        if !idle || !self.held.is_empty() || self.may_get_lease(context) {
            return;
        }
        let kept = match claim.phase {
            // There is nothing to give back. The claim stays for a while, so that its holder can read it.
            ClaimPhase::Granted if !claim.release && self.is_rate_claim() => times.ended,
            ClaimPhase::Pending | ClaimPhase::Granted if !claim.release => return,
            ClaimPhase::Pending | ClaimPhase::Granted if times.released == Span(0) => Span(0),
            ClaimPhase::Pending | ClaimPhase::Granted => {
                let action = ClaimAction::Finish {
                    from: claim.phase,
                    attempt: self.view.attempt.unwrap_or(Attempt::TimedOut),
                };
                self.side_patch(RequestAction::Claim(action), context, actions);
                return;
            }
            ClaimPhase::Released => times.released,
            ClaimPhase::Denied | ClaimPhase::TimedOut | ClaimPhase::Revoked => times.ended,
        };
        let ended_at = *self.claim.ended_at.get_or_insert(now);
        let due = ended_at.after(kept).max(self.side_patch_after);
        if due > now {
            actions.push(Action::WakeAt(due));
        } else if !self.claim.deleting && !self.side_patch {
            self.claim.deleting = true;
            let deletion = ClaimDeletion {
                uid: self.view.uid.clone(),
                namespace: self.view.namespace.clone(),
                name: self.view.name.clone(),
                version: self.view.version,
            };
            actions.push(Action::Outside(Effect::DeleteClaim(Box::new(deletion))));
        }
    }

    /// Our own deletion of a claim was answered. It named the version that was known: that is its final state.
    pub(crate) fn claim_deleted(
        &mut self,
        outcome: &PatchOutcome,
        context: &Context,
        actions: &mut Actions,
    ) {
        self.claim.deleting = false;
        match outcome {
            PatchOutcome::Applied(_) | PatchOutcome::Gone => {
                self.presence.mark_gone(Gone::Watched);
            }
            PatchOutcome::Refused(_) | PatchOutcome::Busy | PatchOutcome::Unknown => {
                self.side_patch_after = context.now.tick.after(RECHECK_EVERY);
                self.want_read(context, actions);
            }
        }
    }

    /// Its deletion is under way, so it may be missing from the watch.
    pub(super) fn is_being_deleted(&self) -> bool {
        self.claim.deleting
    }
}
