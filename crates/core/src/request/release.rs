//! Frees the slots of terminated holders, and cleans up afterwards.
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

use std::sync::Arc;

use super::linger::Linger;
use super::termination::{DeletionEvidence, classify};
use super::{Action, Actions, Phase, Release, ReleaseReason, Request};
use crate::data::bounds::{
    KUBELET_REJECTION_LINGER, NODE_CHECK_EVERY, RECHECK_EVERY, WAIT_EVENT_DELAY,
};
use crate::data::{
    Containers, End, Lease, LimitKey, Now, ReleasePolicy, RequestAction, RequestText, Span, Tick,
};
use crate::limit::Limit;
use crate::messages::EventMessage;
use crate::queue::{Context, QueueState};

/// When a lease may be released.
enum ReleaseTime {
    Now(ReleaseReason),
    At(Tick),
    /// Only after proof of termination, or by an administrator.
    OnProof,
}

impl Request {
    /// Returns when this terminated holder's lease on `limit` may be released.
    fn release_time(&self, end: End, limit: &Limit, lease: &Lease, now: Now) -> ReleaseTime {
        let is_rate = lease.amount.is_rate();
        match end {
            _ if is_rate => ReleaseTime::Now(ReleaseReason::Rate),
            _ if limit.is_released(self.uid()) => ReleaseTime::Now(ReleaseReason::Forced),
            End::Live => ReleaseTime::OnProof,
            End::Confirmed => ReleaseTime::Now(ReleaseReason::Confirmed),
            End::Presumed if self.node_out_of_service || self.vanished_after_termination(lease) => {
                ReleaseTime::Now(ReleaseReason::Confirmed)
            }
            End::Presumed => match self.settles_at(limit, now) {
                None => ReleaseTime::OnProof,
                Some(at) if at > now.tick => ReleaseTime::At(at),
                // The kubelet rejected the pod, or no pod of the Job remains.
                Some(_) if self.was_rejected_by_kubelet() || self.is_job() => {
                    ReleaseTime::Now(ReleaseReason::Confirmed)
                }
                Some(_) => ReleaseTime::Now(ReleaseReason::Presumed),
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

    /// Returns when the settling time of `limit` elapses for this holder, or `None` if only proof
    /// can free the slots.
    pub(super) fn settles_at(&self, limit: &Limit, now: Now) -> Option<Tick> {
        if let Some(at) = self.hold_settles_at(now) {
            return Some(at);
        }
        let written = limit.lease(self.uid()).and_then(|lease| lease.linger);

        // Use the deadline computed on first observation, because the value in the status keeps
        // decreasing. Another controller may know the end of a hold, and shorten that value.
        if self.checkpoints_settling()
            && let Some(at) = limit.settles_at(self.uid())
        {
            return Some(match written {
                Some(remaining) if self.is_claim() => at.min(now.tick.after(remaining)),
                _ => at,
            });
        }

        // The time in the lease applies only if nothing else is known about the holder.
        let remaining = if self.is_lease_only() { written } else { None };
        let policy = limit.spec().map(|spec| spec.release);
        let settle = match (&self.view.claim, policy) {
            (Some(claim), _) if !self.is_lease_only() || remaining.is_some() => {
                self.claim_settling_time(claim, limit, written)
            }
            (_, Some(ReleasePolicy::Presumed { settle })) => {
                let shorter = remaining.into_iter().chain(self.rejected_settling_time());
                shorter.fold(settle, Span::min)
            }
            (_, Some(ReleasePolicy::Confirmed)) => self.rejected_settling_time()?,
            (_, None) => return None,
        };
        Some(self.presumed_since?.after(settle))
    }

    /// Returns `true` if the remaining settling time is written to the lease, for a next controller
    /// that knows only the lease.
    fn checkpoints_settling(&self) -> bool {
        self.is_lease_only() || (self.is_hold() && self.presence.is_gone())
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

    fn release_action(&self, key: &LimitKey, lease: &Lease, reason: ReleaseReason) -> Action {
        let used = self.has_used(lease);
        Action::Release(key.clone(), Release { reason, used })
    }

    /// Handles a request that is gone or has terminated: cancels its grant and frees its slots.
    pub(super) fn end(&mut self, end: End, context: &Context, actions: &mut Actions) {
        self.cancel_queued(actions);
        self.stop_waiting(actions);
        self.phase = Phase::Held;
        self.free_slots(end, context, actions);
    }

    /// Handles a request whose gate is open. It holds its slots even if another controller or a
    /// user opened the gate.
    pub(super) fn reconcile_running(&mut self, end: End, context: &Context, actions: &mut Actions) {
        let is_just_granted = matches!(self.phase, Phase::OpeningGate(..));
        if let Some(plan) = self.plan() {
            // Another controller may have opened the gate while leases were still being written.
            let queued = |key: &&LimitKey| {
                context.limits.get(key).is_some_and(|limit| {
                    limit.has_queued(self.uid()) || limit.has_lease_in_flight(self.uid())
                })
            };
            for key in plan.entries.keys().filter(queued) {
                actions.push(Action::Void(key.clone()));
            }
        }

        self.stop_waiting(actions);
        self.phase = Phase::Held;
        self.start_timers(context.now.tick);
        if is_just_granted {
            self.on_granted(context, actions);
        }

        self.report_late_edit(actions);
        self.report_suspension(actions);
        self.report_no_pods(context, actions);
        if end != End::Live {
            self.register_held(context, actions);
            self.free_slots(end, context, actions);
            return;
        }

        // Slots consumed for a rate are not held. The request was granted them, so they count as
        // used.
        let rates = self
            .leases(context)
            .filter(|(_, _, lease)| lease.amount.is_rate());
        actions.extend(
            rates.map(|(key, _, lease)| self.release_action(key, lease, ReleaseReason::Rate)),
        );
        if self.is_claim() {
            // A claim is revoked before its slots are freed, even if an administrator releases them.
            self.check_lease(context, actions);
            self.shrink_leases(context, actions);
        } else {
            self.free_if_released(context, actions);
            self.free_if_overdue(context, actions);
            self.free_if_started(context, actions);
        }

        if self.is_back_off() {
            // An administrator can revoke it through an annotation on one of these limits.
            let limits = self.back_off_limits().cloned().collect();
            return actions.push(Action::References(limits));
        }
        self.adopt_if_uncounted(context, actions);
    }

    /// Removes the request from its queue.
    pub(super) fn stop_waiting(&mut self, actions: &mut Actions) {
        if matches!(self.phase, Phase::Held) {
            return;
        }
        // The gate may also have opened during an abort, or the holder may already have terminated.
        if self.phase != Phase::Waiting && self.view.granted.is_some() {
            actions.push(Action::RecordGrant);
        }
        actions.push(Action::UnblockRecount);
        if self.queue_state != QueueState::NotWaiting {
            actions.push(Action::SetQueueState(QueueState::NotWaiting));
        }
        self.resolved_from = None;
    }

    /// Frees a terminated holder's slots, as far as each limit's release policy currently allows.
    fn free_slots(&mut self, end: End, context: &Context, actions: &mut Actions) {
        let now = context.now.tick;
        self.cancel_all_tentative(context, actions);
        if end == End::Presumed {
            self.presumed_since.get_or_insert(now);
        }

        let mut needs_proof = false;
        let mut settles = false;
        for (key, limit, lease) in self.leases(context) {
            match self.release_time(end, limit, lease, context.now) {
                ReleaseTime::Now(reason) => actions.push(self.release_action(key, lease, reason)),
                ReleaseTime::At(at) if self.checkpoints_settling() => {
                    actions.push(Action::WakeAt(self.next_check(at, now)));
                    actions.push(Action::SettleUntil(key.clone(), at));
                }
                ReleaseTime::At(_) => settles = true,
                ReleaseTime::OnProof => needs_proof = true,
            }
        }

        if needs_proof || settles {
            let deadlines = self
                .leases(context)
                .map(|(_, limit, _)| limit)
                .filter_map(|limit| self.settles_at(limit, context.now));
            let soonest = deadlines.min().filter(|at| *at > now);
            actions.extend(soonest.map(|at| Action::WakeAt(self.next_check(at, now))));
        }
        if needs_proof
            && !self.node_out_of_service
            && let Some(node) = &self.view.node
        {
            actions.push(Action::WakeAt(now.after(NODE_CHECK_EVERY)));
            actions.push(Action::ReadNode(node.clone()));
        }
        self.finish(context, actions);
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

    /// Removes our finalizer and forgets the request, once it holds nothing.
    fn finish(&mut self, context: &Context, actions: &mut Actions) {
        if !self.held.is_empty() || self.may_get_lease(context) {
            return;
        }
        if !self.presence.is_gone() && self.is_claim() {
            self.finish_claim(context, actions);
            return;
        }
        if let Some(at) = self.may_hold_until(context) {
            actions.push(Action::WakeAt(at));
            return;
        }

        if !self.presence.is_gone() {
            // All slots were freed, on proof or by an administrator, so no further proof is needed.
            let end = classify(&self.view, None);
            if self.view.finalizer {
                let wanted = end == End::Presumed && self.may_require_proof(context);
                if end != End::Live && !wanted && !self.lags_behind_record(context, actions) {
                    let finalizers = Arc::clone(&self.view.finalizers);
                    self.side_patch(
                        RequestAction::StripFinalizer { finalizers },
                        context,
                        actions,
                    );
                }
                return;
            }
            if end == End::Live {
                return;
            }
        }

        if self.awaits_recount(context) {
            actions.push(Action::WakeAt(context.now.tick.after(RECHECK_EVERY)));
            return;
        }
        actions.push(Action::Forget);
    }

    /// Returns `true` if a recount in progress must count this holder, because its termination is
    /// only presumed.
    fn awaits_recount(&self, context: &Context) -> bool {
        if self.termination() == End::Confirmed {
            return false;
        }
        // The references of a holder that was just listed are not indexed yet.
        self.held_limits(context).keys.iter().any(|key| {
            context.limits.get(key).is_some_and(Limit::is_recounting)
                && self.running_lease(key, context).is_some()
        })
    }

    /// Returns `true` if an in-flight status write may still create a lease for this request.
    pub(super) fn may_get_lease(&self, context: &Context) -> bool {
        self.referenced
            .iter()
            .chain(&self.held)
            .filter_map(|key| context.limits.get(key))
            .any(|limit| limit.has_lease_in_flight(self.uid()))
    }

    /// Returns `true` if a limit in the grant record may still need to count this holder, because
    /// it is being recounted, or was deleted and may be re-created. A pod that is being deleted
    /// does not wait for a deleted limit.
    fn may_require_proof(&self, context: &Context) -> bool {
        let mut held = self
            .view
            .granted
            .iter()
            .flat_map(|granted| granted.leases.iter())
            .filter(|lease| !lease.amount.is_rate());
        held.any(|lease| match context.limits.existing(&lease.limit) {
            Some(limit) => {
                !limit.is_disabled() && !limit.is_counted() && !limit.is_released(self.uid())
            }
            None => !self.view.deleting,
        })
    }

    /// Returns `true` if the cached version of a limit may predate the lease in the grant record. A
    /// missing lease then proves nothing, so the finalizer, which preserves the proof of
    /// termination, stays until the limit has been read. A status is recent enough once its
    /// `last_token` has reached the lease's token.
    fn lags_behind_record(&self, context: &Context, actions: &mut Actions) -> bool {
        let mut lags = false;
        for lease in self
            .view
            .granted
            .iter()
            .flat_map(|granted| granted.leases.iter())
        {
            let token = lease.token.if_plausible(context.latest);
            let Some(limit) = context.limits.get(&lease.limit) else {
                continue;
            };
            let same = limit
                .object()
                .is_some_and(|object| object.uid == lease.limit_uid);
            if same
                && limit
                    .status()
                    .is_none_or(|status| status.last_token < token)
            {
                actions.push(Action::MarkStale(lease.limit.clone()));
                lags = true;
            }
        }

        if lags {
            actions.push(Action::WakeAt(context.now.tick.after(RECHECK_EVERY)));
        }
        lags
    }

    /// Counts a grant whose gate just opened. Emits an event if an earlier event reported that the
    /// request was waiting.
    fn on_granted(&self, context: &Context, actions: &mut Actions) {
        let waited = context.now.server.since(self.view.arrival);
        actions.push(Action::Granted(waited));
        let seen_for = context.now.tick.since(self.first_seen);
        if seen_for >= WAIT_EVENT_DELAY && self.reported_cause.is_some() {
            let event = EventMessage::Granted(self.view.kind(), waited.0 / 1000);
            actions.push(Action::Emit(event));
        }
    }

    /// Emits an event if the request is edited after its grant, because the edit has no effect.
    fn report_late_edit(&mut self, actions: &mut Actions) {
        let text = match self.view.text.attempt {
            None => Arc::clone(&self.view.text),
            Some(_) => Arc::new(RequestText {
                attempt: None,
                ..(*self.view.text).clone()
            }),
        };
        let settled = self.granted_text.replace(Arc::clone(&text));
        if settled.is_some_and(|settled| settled != text) {
            actions.push(Action::Emit(EventMessage::EditedTooLate));
        }
    }

    /// Returns when this process first observed the request holding its slots.
    pub(crate) fn held_since(&self) -> Option<Tick> {
        self.held_since
    }

    /// Records that the request no longer holds anything. Returns the hold time that this process
    /// observed.
    pub(crate) fn stop_holding(&mut self, now: Tick) -> Option<Span> {
        self.held_since.take().map(|since| now.since(since))
    }
}

#[cfg(test)]
#[path = "release_tests.rs"]
mod tests;
