//! Frees the slots of terminated holders. `cleanup.rs` then forgets the request.
//!
//! A lease is removed only on stable evidence (docs/internals/design.md 5.2, 5.3). Confirmed
//! termination frees the slots immediately, and presumed termination frees them after the limit's
//! settling time. A limit may require proof instead: the node is out of service, or an administrator
//! releases the slots. A DELETED watch event is never sufficient; a live read must confirm that the
//! pod is gone.
//!
//! The same rules apply to lease-only holders, whose pods or claims disappeared while no controller
//! was running. The remaining settling time is periodically written to the status
//! (`lingerSeconds`). The next controller resumes from there, so the slots are freed even if no
//! controller runs for the whole settling time.
//!
//! The first row that applies determines when a holder that is presumed dead has settled:
//!
//! | holder | settles |
//! |---|---|
//! | a pod or Job with a pending grace period, on a `Presumed` limit | `settleSeconds` after that (`grace.rs`) |
//! | a deleted or revoked hold whose end is known | as `hold.rs` computes |
//! | one whose deadline the limit is checkpointing | at that deadline |
//! | a claim | after its lease and lock delay (`claim.rs`) |
//! | a pod or Job on a `Presumed` limit | after `settleSeconds`, or the shorter time that is left |
//! | a pod that the kubelet rejected, on a `Confirmed` limit | after [`KUBELET_REJECTION_LINGER`] |
//! | any other | never: only proof frees its slots |

use std::collections::BTreeSet;

use super::linger::Linger;
use super::termination::DeletionEvidence;
use super::{Action, Actions, Phase, Release, ReleaseReason, Request};
use crate::data::bounds::{KUBELET_REJECTION_LINGER, NODE_CHECK_EVERY};
use crate::data::{Containers, End, Lease, LimitKey, Name, Now, ReleasePolicy, Span, Tick};
use crate::limit::Limit;
use crate::queue::Context;

/// When a lease may be released.
enum ReleaseTime {
    Now(ReleaseReason),
    At(Tick),
    /// Only after proof of termination, or by an administrator.
    OnProof,
}

/// The progress of a holder's settling time on one limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Settling {
    /// The holder is not presumed dead yet.
    NotStarted,
    /// The settling time elapses at this instant, which may have passed.
    Until(Tick),
    /// Time does not free the slots.
    NeedsProof,
}

impl Settling {
    /// Returns when the settling time elapses, if it has started.
    pub(super) fn deadline(self) -> Option<Tick> {
        match self {
            Self::Until(at) => Some(at),
            Self::NotStarted | Self::NeedsProof => None,
        }
    }
}

impl Request {
    /// Returns when this terminated holder's lease on `limit` may be released.
    fn release_time(&self, end: End, limit: &Limit, lease: &Lease, now: Now) -> ReleaseTime {
        let is_rate = lease.amount.is_rate();
        match end {
            _ if is_rate => ReleaseTime::Now(ReleaseReason::Rate),
            _ if limit.is_released(self.uid()) => ReleaseTime::Now(ReleaseReason::Forced),
            End::Live => ReleaseTime::OnProof,
            // Kubernetes finishes a Job once its pods are gone, even if they were force-deleted.
            End::Confirmed => match self.grace_settles_at(limit, now.tick) {
                Some(at) if at > now.tick => ReleaseTime::At(at),
                Some(_) | None => ReleaseTime::Now(ReleaseReason::Confirmed),
            },
            End::Presumed if self.node_out_of_service || self.vanished_after_termination(lease) => {
                ReleaseTime::Now(ReleaseReason::Confirmed)
            }
            End::Presumed => match self.settling(limit, now) {
                Settling::NotStarted | Settling::NeedsProof => ReleaseTime::OnProof,
                Settling::Until(at) if at > now.tick => ReleaseTime::At(at),
                // The kubelet rejected the pod, or no pod of the Job remains.
                Settling::Until(_) if self.was_rejected_by_kubelet() || self.is_job() => {
                    ReleaseTime::Now(ReleaseReason::Confirmed)
                }
                Settling::Until(_) => ReleaseTime::Now(ReleaseReason::Presumed),
            },
        }
    }

    /// Returns `true` if the pod was deleted unobserved, and its lease records that our finalizer
    /// retained it until its termination was confirmed.
    fn vanished_after_termination(&self, lease: &Lease) -> bool {
        !self.is_claim()
            && Linger::of(lease) == Linger::VanishesTerminated
            && self.presence.gone() == Some(DeletionEvidence::Missed)
    }

    /// Returns the progress of this holder's settling time on `limit`.
    pub(super) fn settling(&self, limit: &Limit, now: Now) -> Settling {
        if let Some(at) = self
            .presumed_since
            .and(self.grace_settles_at(limit, now.tick))
        {
            return Settling::Until(at);
        }
        if let Some(at) = self.hold_settles_at(now) {
            return Settling::Until(at);
        }
        if let Some(at) = self.checkpointed_deadline(limit, now) {
            return Settling::Until(at);
        }

        match (self.settling_time(limit), self.presumed_since) {
            (Some(time), Some(since)) => Settling::Until(since.after(time)),
            (Some(_), None) => Settling::NotStarted,
            (None, _) => Settling::NeedsProof,
        }
    }

    /// Returns the deadline that `limit` is checkpointing for this holder. It was computed on first
    /// observation, and cannot be derived again, because the time in the lease keeps decreasing.
    fn checkpointed_deadline(&self, limit: &Limit, now: Now) -> Option<Tick> {
        // The limit's policy may have changed to `Confirmed` since.
        let needs_proof = !self.is_claim() && self.settling_time(limit).is_none();
        if !self.checkpoints_settling(now.tick) || needs_proof {
            return None;
        }

        let at = limit.settles_at(self.uid())?;
        Some(match self.written_linger(limit) {
            // Another controller may know the end of a hold, and shorten the time in the lease.
            Some(remaining) if self.is_claim() => at.min(now.tick.after(remaining)),
            _ => at,
        })
    }

    /// Returns how long the slots remain occupied once the holder is presumed dead, or `None` if only
    /// proof can free them.
    fn settling_time(&self, limit: &Limit) -> Option<Span> {
        let written = self.written_linger(limit);
        // A claim that is known only from a lease without a linger time has no terms to follow, so
        // the limit's policy applies to it.
        if let Some(claim) = &self.view.claim
            && (!self.is_lease_only() || written.is_some())
        {
            return Some(self.claim_settling_time(claim, limit, written));
        }

        match limit.spec()?.release {
            ReleasePolicy::Presumed { settle } => {
                // The time in the lease applies only if nothing else is known about the holder.
                let remaining = if self.is_lease_only() { written } else { None };
                let shorter = remaining.into_iter().chain(self.rejected_settling_time());
                Some(shorter.fold(settle, Span::min))
            }
            ReleasePolicy::Confirmed => self.rejected_settling_time(),
        }
    }

    /// Returns the `lingerSeconds` of this holder's lease.
    fn written_linger(&self, limit: &Limit) -> Option<Span> {
        limit.lease(self.uid())?.linger
    }

    /// Returns `true` if the remaining settling time is written to the lease, for a next controller
    /// that knows only the lease.
    fn checkpoints_settling(&self, now: Tick) -> bool {
        let settles_long = self.is_hold() || self.pending_grace_end(now).is_some();
        self.is_lease_only() || (settles_long && self.presence.is_gone())
    }

    /// Returns `true` if the kubelet rejected the pod, most likely before any container ran.
    fn was_rejected_by_kubelet(&self) -> bool {
        self.view.progress.containers == Containers::Refused
    }

    fn rejected_settling_time(&self) -> Option<Span> {
        self.was_rejected_by_kubelet()
            .then_some(KUBELET_REJECTION_LINGER)
    }

    /// Returns `true` if the holder was, or may have been, granted this lease.
    fn has_used(&self, lease: &Lease) -> bool {
        if self.is_lease_only() {
            return true;
        }
        if let Some(granted) = &self.view.granted {
            return lease.attempt >= granted.attempt;
        }
        let is_void = self
            .view
            .attempt
            .is_some_and(|attempt| lease.attempt < attempt);
        let never_granted =
            !self.view.is_gate_open() && self.presence.gone() == Some(DeletionEvidence::Watched);
        !is_void && !never_granted
    }

    /// Iterates over the request's durable leases and their limits.
    pub(super) fn leases<'a>(
        &'a self,
        context: &'a Context,
    ) -> impl Iterator<Item = (&'a LimitKey, &'a Limit, &'a Lease)> {
        self.held.iter().filter_map(|key| {
            let limit = context.limits.get(key)?;
            Some((key, limit, limit.lease(self.uid())?))
        })
    }

    /// Returns the action that removes a lease.
    pub(super) fn release_action(
        &self,
        key: &LimitKey,
        lease: &Lease,
        reason: ReleaseReason,
    ) -> Action {
        let used = self.has_used(lease);
        Action::Release(key.clone(), Release { reason, used })
    }

    /// Handles a request that is gone or has terminated: cancels its grant and frees its slots.
    pub(super) fn end(&mut self, end: End, context: &Context, actions: &mut Actions) {
        self.cancel_queued(actions);
        self.stop_waiting(actions);
        self.phase = Phase::Held;
        // The holder may still be running, on a worker that changes with its family.
        if end != End::Confirmed && self.view.is_gate_open() && !self.is_lease_only() {
            self.register_held(context, actions);
        }
        self.free_slots(end, context, actions);
    }

    /// Frees a terminated holder's slots, as far as each limit's release policy currently allows.
    pub(super) fn free_slots(&mut self, end: End, context: &Context, actions: &mut Actions) {
        let now = context.now.tick;
        self.cancel_all_tentative(context, actions);
        if end == End::Presumed || self.pending_grace_end(now).is_some() {
            self.presumed_since.get_or_insert(now);
            self.cap_grace(now);
            self.follow_stopping_pods(context, actions);
            self.record_grace(context, actions);
        }

        let mut needs_proof = false;
        let mut settles = false;
        let mut awaits_grace = false;
        for (key, limit, lease) in self.leases(context) {
            let time = self.release_time(end, limit, lease, context.now);
            awaits_grace |=
                matches!(time, ReleaseTime::At(_)) && self.grace_settles_at(limit, now).is_some();
            match time {
                ReleaseTime::Now(reason) => actions.push(self.release_action(key, lease, reason)),
                // The next controller will know only the lease, so the limit records the deadline.
                ReleaseTime::At(at) if self.checkpoints_settling(now) => {
                    actions.push(Action::WakeAt(self.next_check(at, now)));
                    actions.push(Action::SettleUntil(key.clone(), at));
                }
                ReleaseTime::At(_) => settles = true,
                ReleaseTime::OnProof => needs_proof = true,
            }
        }

        if needs_proof || settles {
            self.wake_at_first_deadline(context, actions);
        }
        // An out-of-service node is proof, and nodes are not watched.
        let mut nodes: BTreeSet<&Name> = BTreeSet::new();
        if awaits_grace {
            nodes = self.nodes_in_grace(now);
        }
        if needs_proof && !self.node_out_of_service {
            nodes.extend(&self.view.node);
        }
        for node in nodes {
            actions.push(Action::WakeAt(now.after(NODE_CHECK_EVERY)));
            actions.push(Action::ReadNode(node.clone()));
        }
        self.finish(context, actions);
    }

    /// Schedules a reconcile for the earliest settling deadline among all leases. If that has passed,
    /// its lease is being removed, and the outcome of that write reconciles the request.
    fn wake_at_first_deadline(&self, context: &Context, actions: &mut Actions) {
        let now = context.now.tick;
        let first = self
            .leases(context)
            .filter_map(|(_, limit, _)| self.settling(limit, context.now).deadline())
            .min();
        if let Some(at) = first
            && at > now
        {
            actions.push(Action::WakeAt(self.next_check(at, now)));
        }
    }

    /// Frees the slots that an administrator has released, regardless of the pod's state and even
    /// if the request is lease-only.
    pub(super) fn free_if_released(&self, context: &Context, actions: &mut Actions) {
        let released = self
            .leases(context)
            .filter(|(_, limit, _)| limit.is_released(self.uid()));
        actions.extend(
            released.map(|(key, _, lease)| self.release_action(key, lease, ReleaseReason::Forced)),
        );
    }

    /// Returns a limit from which an administrator has released this gated pod or Job. The release
    /// would also remove its next lease, so it must not start. A claim is revoked instead.
    pub(super) fn released_while_gated<'a>(&self, context: &'a Context) -> Option<&'a LimitKey> {
        if self.is_claim() {
            return None;
        }
        let shape = context.queues.shape(self.queue_state.shape()?)?;
        shape.demand.keys().find(|key| {
            context
                .limits
                .get(key)
                .is_some_and(|limit| limit.is_released(self.uid()))
        })
    }

    /// Reads a lease-only holder live, to find out whether its pod or claim still exists.
    pub(super) fn read_holder(&self, context: &Context, actions: &mut Actions) {
        // A claim is revoked before its slots are freed, so first find out whether it still exists.
        if !self.is_claim() || self.cannot_be_revoked() {
            self.free_if_released(context, actions);
        }
        self.request_read(context, actions);
    }
}
