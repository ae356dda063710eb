//! Admission, settling and deletion of claims (docs/internals/design.md 5.5).
//!
//! Claims are granted and aborted like pods (`grant.rs`, `abort.rs`), and `claim_expiry.rs` handles
//! them while they are held. Every duration is measured on this process's clock, from when this
//! process observed its start. A new leader restarts the measurement, so it may act late, but never
//! early.
//!
//! Denial is decided once, on arrival. A starting controller treats every waiting claim as new, so
//! a failover can deny claims whose limit is missing or too small.
//!
//! Tested in `ledger/tests/claims.rs`, `tests/data/golden` and the simulation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::live_read::LiveRead;
use super::termination::DeletionEvidence;
use super::{Action, Actions, Phase, Request};
use crate::data::bounds::{CLAIM_LEASE_DEFAULT, CLAIM_LEASE_MAX, HOLD_LEASE_MAX, RECHECK_EVERY};
use crate::data::{
    Admits, Attempt, ClaimAction, ClaimDeletion, ClaimPhase, ClaimView, Effect, End,
    InvalidRequest, LeaseTerms, LimitKey, PatchOutcome, RequestAction, Span, Tick, Uid,
};
use crate::limit::Limit;
use crate::messages::{Cause, WaitMessage};
use crate::queue::{Context, QueueState, Shape};

/// A renewal, and when this controller first observed it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Renewal {
    pub(super) seq: u64,
    pub(super) observed_at: Tick,
}

/// The result of checking a request on its arrival.
#[derive(Debug)]
pub(super) enum Arrival {
    /// The request may wait.
    Admitted,
    /// The claim is denied.
    Denied(Cause),
    /// The claim will be denied if a live read of this limit confirms the cause.
    NeedsRead(LimitKey),
}

/// In-memory state for a claim, with times on this process's clock.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct ClaimObservations {
    /// Whether the claim passed the checks on arrival. From then on it may wait, even if its limits
    /// change.
    admitted: bool,
    /// Limits confirmed by a live read, so that a denial can rely on them.
    pub(super) confirmed: BTreeSet<LimitKey>,
    /// Whether a scheduling pass has considered the claim.
    pub(super) tried: bool,
    /// Whether the claim has waited for the list of a recount or, with a short timeout, for a leader.
    pub(super) has_extended_grace: bool,
    /// The number of copies requested, once decided.
    pub(super) copies: Option<u32>,
    /// For a reusable claim, the UID and generation of each limit when this process queued its
    /// lease.
    pub(super) planned_for: BTreeMap<LimitKey, (Uid, i64)>,
    /// The attempt whose status reports that the claim is blocked.
    pub(super) block_reported: Option<Attempt>,
    /// The attempt whose status reports that a limit was deleted.
    pub(super) missing_reported: Option<Attempt>,
    /// Whether the claim had waited for more than half its lease duration when its grant was first
    /// sent.
    waited_long: Option<bool>,
    /// The grant lapses early unless the holder sends a renewal after this sequence number.
    pub(super) lapse_seq: Option<u64>,
    /// The latest renewal's sequence number, and when it was first observed.
    pub(super) renewed: Option<Renewal>,
    /// The renewal sequence number that the latest revocation tests.
    pub(super) revocation_seq: u64,
    /// Whether the latest revocation was rejected and the claim has not been read since.
    pub(super) revocation_rejected: bool,
    /// The number of rejected revocations that a concurrent renewal does not explain.
    pub(super) rejected_revocations: u32,
    /// When the claim was first observed to be finished.
    ended_at: Option<Tick>,
    /// Whether a deletion is in flight.
    deleting: bool,
    /// Set once the pod in `spec.podRef` is presumed or confirmed to have terminated, which revokes
    /// the claim.
    pub(super) pod_end: Option<End>,
    /// The schedule for polling that pod.
    pub(super) pod_read: LiveRead,
}

impl Request {
    /// Returns the lease terms for granting `shape` to this claim. The lease has the requested
    /// duration, capped by the shortest maximum among the limits. The lock delay is the longest
    /// among the limits, although each limit applies only its own.
    pub(super) fn terms_for(&self, shape: &Shape, context: &Context) -> Option<LeaseTerms> {
        let claim = self.view.claim.as_ref()?;
        let specs = || {
            shape
                .demand
                .keys()
                .filter_map(|key| context.limits.get(key)?.spec())
        };
        let limit_lease = specs().filter_map(|spec| spec.lease).min();
        let default_max = claim.until.map_or(CLAIM_LEASE_MAX, |_| HOLD_LEASE_MAX);
        let max_lease = limit_lease.unwrap_or(default_max);
        let lock_delay = specs().map(|spec| spec.lock_delay).max();
        Some(LeaseTerms {
            lease: claim
                .lease
                .or(limit_lease)
                .unwrap_or(CLAIM_LEASE_DEFAULT)
                .min(max_lease),
            lock_delay: lock_delay.unwrap_or_default(),
        })
    }

    /// Admits or denies a new claim, as when its limit is missing or too small. Once admitted, a claim
    /// is never checked again. Pods and Jobs are always admitted.
    pub(super) fn admit_on_arrival(&mut self, context: &Context) -> Arrival {
        if !self.is_claim() || self.claim.admitted {
            return Arrival::Admitted;
        }
        let Some(cause) = self.denial_cause(context) else {
            // A worker's size is known only once its limit has its family's spec, so its claims are
            // checked again until then.
            let obstacle = self.shape_obstacle(context);
            self.claim.admitted = !matches!(obstacle, Some(Cause::ChildPending(_)));
            self.claim.confirmed.clear();
            return Arrival::Admitted;
        };

        match self.limit_to_confirm(&cause) {
            Some(key) => Arrival::NeedsRead(key),
            None => Arrival::Denied(cause),
        }
    }

    /// Returns a limit that a live read must confirm before the claim is denied for `cause`. A denial
    /// is final, and the watch may not have delivered the limit's creation or latest edit yet.
    fn limit_to_confirm(&self, cause: &Cause) -> Option<LimitKey> {
        let (Cause::NotFound(key)
        | Cause::ExceedsLimit(key)
        | Cause::ExceedsShare(key)
        | Cause::TooManyNames(key)
        | Cause::NoDecay(key)
        | Cause::Forbidden(key)) = cause
        else {
            return None;
        };

        // The same applies to the family of a worker.
        let family = key
            .parent()
            .map(|(family, _)| family)
            .filter(|family| self.referenced.contains(family));
        std::iter::once(key.clone())
            .chain(family)
            .find(|key| !self.claim.confirmed.contains(key))
    }

    fn shape_obstacle(&self, context: &Context) -> Option<Cause> {
        let shape = context.queues.shape(self.queue_state.shape()?)?;
        context.obstacle(shape, Some(self.uid()))
    }

    fn denial_cause(&self, context: &Context) -> Option<Cause> {
        let wants = match &self.view.parsed {
            Err(InvalidRequest(message)) => return Some(Cause::BadAnnotation(Arc::clone(message))),
            Ok(wants) => wants,
        };
        let shape = self
            .queue_state
            .shape()
            .and_then(|id| context.queues.shape(id));

        // This applies even if the claim would wait for missing limits, because waiting would not
        // help.
        let without_decay = shape.and_then(|shape| context.without_decay(shape));
        if without_decay.is_some() || !(wants.deny_missing || wants.ignore_missing) {
            return without_decay;
        }

        let Some(shape) = shape else {
            return match &self.queue_state {
                // The claim references a family without a worker, or a worker name that is invalid
                // in a key.
                QueueState::Unresolvable(cause @ Cause::WorkerUnknown(..)) => Some(cause.clone()),
                // The labels of a new namespace may not have been observed yet.
                QueueState::Unresolvable(cause @ Cause::Forbidden(key)) => {
                    let own_only = context
                        .limits
                        .authoritative_spec(key)
                        .is_some_and(|spec| spec.admits == Admits::Same);
                    (own_only && wants.deny_missing).then(|| cause.clone())
                }
                QueueState::Unresolvable(_)
                | QueueState::NotWaiting
                | QueueState::Queued(..)
                | QueueState::Ineligible(..)
                | QueueState::Granting(_) => None,
            };
        };

        let cause = context.obstacle(shape, Some(self.uid()))?;
        let denies = if let Cause::ExceedsLimit(key) = &cause {
            // A limit may be scaled to 0 temporarily, so wait for it.
            context
                .limits
                .get(key)
                .is_some_and(|limit| limit.capacity() > 0)
        } else if matches!(cause, Cause::NotFound(_)) {
            wants.deny_missing
        } else {
            matches!(cause, Cause::ExceedsShare(_) | Cause::TooManyNames(_))
        };
        denies.then_some(cause)
    }

    /// Records that a scheduling pass could not grant the request. Returns `true` if it needs to be
    /// reconciled.
    pub(crate) fn mark_tried(&mut self) -> bool {
        let is_first = self.fails_on_timeout() && !self.claim.tried;
        self.claim.tried |= is_first;
        is_first
    }

    /// Records in the claim's status why it is waiting.
    pub(crate) fn explain(
        &mut self,
        cause: &Cause,
        message: &WaitMessage,
        context: &Context,
        actions: &mut Actions,
    ) {
        if let Some(attempt) = self.view.attempt
            && self.is_claim()
        {
            let action = ClaimAction::Explain {
                attempt,
                reason: cause.reason(),
                message: message.text.as_str().into(),
                ahead: message.ahead,
                limit: message.limit.clone(),
                other_kind_exists: message.other_kind_exists,
            };
            self.side_patch(RequestAction::Claim(action), context, actions);
        }
    }

    /// Records, when the grant is first sent, whether the claim had waited for more than half its
    /// lease duration.
    pub(super) fn on_open_gate_sent(&mut self, terms: LeaseTerms, context: &Context) {
        let long = context.now.tick.since(self.first_seen) > Span(terms.lease.0 / 2);
        self.claim.waited_long.get_or_insert(long);
    }

    /// Handles the acknowledgement of our grant. After a long wait, the holder must renew promptly
    /// to prove that it is still running.
    pub(super) fn on_open_gate_acked(&mut self, acked: &ClaimView) {
        if self.claim.waited_long == Some(true) && acked.phase == ClaimPhase::Granted {
            self.claim.lapse_seq = Some(acked.seq);
        }
    }

    /// Returns `true` if the claim only consumes from rate limits. Once granted, it has nothing to
    /// renew, lose or release.
    pub(super) fn is_rate_claim(&self) -> bool {
        let mentions = self.parsed().map_or(&[][..], |wants| &wants.mentions);
        let is_take =
            !mentions.is_empty() && mentions.iter().all(|mention| mention.amount.is_rate());
        self.is_claim() && is_take && !self.is_back_off()
    }

    /// Returns how long a limit retains the slots of a claim that finished without being released.
    /// Until then, the holder may still be using them, or its operations may be in flight.
    /// `written` is the linger time in the claim's lease, which another controller may have reduced
    /// to the time then remaining.
    pub(super) fn claim_settling_time(
        &self,
        claim: &ClaimView,
        limit: &Limit,
        written: Option<Span>,
    ) -> Span {
        let fixed = self.terms();
        let own = limit
            .spec()
            .map_or(fixed.lock_delay, |spec| spec.lock_delay);
        let lock_delay = own.min(fixed.lock_delay);
        if claim.phase == ClaimPhase::Revoked && claim.expired {
            let written = written.unwrap_or_default();
            return written.minus(fixed.expiry()).max(lock_delay);
        }

        let minimum = LeaseTerms {
            lock_delay,
            ..fixed
        }
        .linger();
        match (written, claim.terms) {
            // The lease is the only source of information.
            (Some(written), None) => written,
            (written, _) => written.unwrap_or_default().max(minimum),
        }
    }

    /// Returns the lease terms fixed at grant time, or the defaults if the claim has none.
    pub(super) fn terms(&self) -> LeaseTerms {
        self.view
            .claim
            .as_ref()
            .and_then(|claim| claim.terms)
            .unwrap_or(LeaseTerms {
                lease: CLAIM_LEASE_DEFAULT,
                lock_delay: Span(0),
            })
    }

    /// Returns until when a deleted claim must be remembered although it has no leases. A deleted
    /// limit may be re-created, and a disabled or quarantined limit may resume counting. Each must
    /// then count this claim for as long as its holder may be using the slots.
    pub(super) fn may_hold_until(&self, context: &Context) -> Option<Tick> {
        let claim = self.view.claim.as_ref()?;
        let granted = self.view.granted.as_ref()?;
        let was_granted = matches!(claim.phase, ClaimPhase::Granted | ClaimPhase::Revoked);
        let since = self.presumed_since?;
        if !was_granted || claim.release {
            return None;
        }

        let may_be_recounted = granted.leases.iter().any(|lease| {
            let limit = context.limits.get(&lease.limit);
            let same = limit
                .and_then(Limit::object)
                .is_some_and(|object| object.uid == lease.limit_uid);
            !same || limit.is_none_or(|limit| !limit.is_counted() || limit.is_disabled())
        });
        let linger = claim.terms.map_or(Span(0), LeaseTerms::linger);
        let at = self
            .hold_settles_at(context.now)
            .unwrap_or(since.after(linger));
        (may_be_recounted && at > context.now.tick).then_some(at)
    }

    /// Cleans up a finished claim that holds nothing: marks it `Released` if necessary, and deletes
    /// it after the retention time.
    pub(super) fn finish_claim(&mut self, context: &Context, actions: &mut Actions) {
        let now = context.now.tick;
        let options = context.claims;
        let Some(claim) = &self.view.claim else {
            return;
        };
        if self.presence.gone().is_some() {
            return;
        }

        let idle = matches!(self.phase, Phase::Waiting | Phase::Held);
        if !idle || !self.held.is_empty() || self.may_get_lease(context) {
            return;
        }

        let retention = match claim.phase {
            // There is nothing to release. Retain the claim so that its holder can read it.
            ClaimPhase::Granted if !claim.release && self.is_rate_claim() => options.ended,
            ClaimPhase::Pending | ClaimPhase::Granted if !claim.release => return,
            ClaimPhase::Pending | ClaimPhase::Granted if options.released == Span(0) => Span(0),
            ClaimPhase::Pending | ClaimPhase::Granted => {
                let action = ClaimAction::Finish {
                    from: claim.phase,
                    attempt: self.view.attempt.unwrap_or(Attempt::TimedOut),
                };
                self.side_patch(RequestAction::Claim(action), context, actions);
                return;
            }
            ClaimPhase::Released => options.released,
            // Its client has timed out too, and will not read the result.
            ClaimPhase::TimedOut if claim.release => options.released,
            ClaimPhase::Denied | ClaimPhase::TimedOut | ClaimPhase::Revoked => options.ended,
        };

        let ended_at = *self.claim.ended_at.get_or_insert(now);
        let due = ended_at.after(retention).max(self.side_patch_after);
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
            actions.push(Action::Effect(Effect::DeleteClaim(Box::new(deletion))));
        }
    }

    /// Handles the response to our deletion of a claim. The deletion was conditional on the known
    /// version, so that version is final.
    pub(crate) fn on_delete_response(
        &mut self,
        outcome: &PatchOutcome,
        context: &Context,
        actions: &mut Actions,
    ) {
        self.claim.deleting = false;
        match outcome {
            PatchOutcome::Applied(_) | PatchOutcome::Gone => {
                self.presence.mark_gone(DeletionEvidence::Watched);
            }
            PatchOutcome::Refused(_) | PatchOutcome::Busy | PatchOutcome::Unknown => {
                self.side_patch_after = context.now.tick.after(RECHECK_EVERY);
                self.request_read(context, actions);
            }
        }
    }

    /// Returns `true` if our deletion is in flight, which explains absence from the watch.
    pub(super) fn is_being_deleted(&self) -> bool {
        self.claim.deleting
    }
}
