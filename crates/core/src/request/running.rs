//! Reconciles a request whose gate is open.
//!
//! The request leaves its queue, and its timers start. While the holder is live, each reconcile checks
//! the rules that can free its slots early, and adopts it in any limit that does not count it. Once it
//! has terminated, `release.rs` takes over.

use std::sync::Arc;

use super::{Action, Actions, Phase, ReleaseReason, Request};
use crate::data::bounds::WAIT_EVENT_DELAY;
use crate::data::{End, LimitKey, RequestText, Span, Tick};
use crate::messages::EventMessage;
use crate::queue::{Context, QueueState};

impl Request {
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
            self.follow_stopping_pods(context, actions);
            self.record_grace(context, actions);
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
