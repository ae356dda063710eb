//! The reconciler of `ConcurrencyLimit` and `Lock`, and of the pods, Jobs and claims that request them.
//!
//! [`Ledger::poll_effect`] drains the work queue through three steps, in this order:
//!
//! 1. [`reconcile_request`](Ledger::reconcile_request) queues a request, opens its gate once its
//!    leases are durable, or releases them once it has terminated.
//! 2. [`grant`](Ledger::grant) selects the waiting requests that fit, and queues their leases.
//! 3. [`reconcile_limit`](Ledger::reconcile_limit) writes the queued changes to a limit's status.
//!
//! Each step is level-triggered, and does no I/O. `src/controller/reconciler.rs` runs the effects.

use std::collections::BTreeSet;

use super::Ledger;
use super::loop_guard::ReconcileKey;
use super::timers::Timer;
use crate::data::{Effect, LimitKey, Span, Uid};
use crate::queue::{Pass, PassOutcome, ShapeId};
use crate::request::Request;

impl Ledger {
    /// Reconciles a request: resolves the limits it names, then decides its next step.
    pub(super) fn reconcile_request(&mut self, uid: &Uid) {
        if let Some(request) = self.requests.get(uid) {
            self.context
                .sessions
                .observe(request.view(), self.context.now.tick);
        }

        self.record_ungranted(uid);
        self.update_queue_state(uid);
        self.with_request(uid, Request::reconcile);

        self.update_only_latest(uid);
        self.update_holder_details(uid);
        self.update_pooled(uid);
        self.update_back_off(uid);
        self.update_rolling_back(uid);
        self.mark_history_changed(uid);
    }

    fn update_rolling_back(&mut self, uid: &Uid) {
        if self
            .requests
            .get(uid)
            .is_some_and(|request| request.is_rolling_back(&self.context))
        {
            self.context.rolling_back.insert(uid.clone());
        } else {
            self.context.rolling_back.remove(uid);
        }
    }

    /// Starts every possible grant among the requests that a change in `limits` can affect.
    pub(super) fn grant(&mut self, limits: &BTreeSet<LimitKey>) {
        let affected = self.context.queues.connected(limits);
        self.context.update_rate_shares(&affected);

        let mut pass = Pass::new(&affected, &self.context);
        let mut blocked = Vec::new();
        while let Some(outcome) = pass.next(&self.context) {
            match outcome {
                PassOutcome::Grantable(uid, shape) => self.grant_request(&uid, shape),
                PassOutcome::TooManyCopies(uid) => {
                    if let Some(request) = self.requests.get_mut(&uid) {
                        request.fall_back_to_one_copy();
                        self.work_queue.enqueue_request(&uid);
                    }
                }
                PassOutcome::Blocked(head) => {
                    if self.on_blocked(&head.uid) {
                        self.context.queues.record_blocked(&head);
                        blocked.push(head);
                    }
                }
            }
        }

        self.recall(limits, &blocked);

        let wakeups = pass.wakeups();
        for (key, at) in wakeups.reservations {
            self.work_queue.set_timer(at, Timer::Reservation(key));
        }
        for (key, at) in wakeups.refills {
            self.work_queue.set_timer(at, Timer::Level(key));
        }

        // A waiting request is counted in the status of only the limit that blocks it, which may
        // have changed.
        for id in affected {
            let limit = self.context.blocking_limit(id);
            for key in self.context.queues.set_blocked_on(id, limit) {
                self.work_queue.enqueue_write(&key);
            }
        }
    }

    /// Reconciles a limit or lock, starting a live read, a recount step or a write as needed.
    pub(super) fn reconcile_limit(&mut self, key: &LimitKey) {
        let now = self.context.now.tick;
        let Some(limit) = self.context.limits.get_mut(key) else {
            return;
        };
        if let Some(at) = limit.no_write_before(now) {
            self.work_queue.set_timer(at, Timer::Limit(key.clone()));
            return;
        }

        if limit.start_read() {
            self.work_queue
                .enqueue_effect(Effect::ReadLimit(key.clone()));
        }
        limit.defer_reconcile_if_writing();
        if !limit.can_start_write() {
            return;
        }

        if limit.fill_level(now) {
            self.work_queue.enqueue_pass(key);
        }
        let can_overwrite_status = limit.can_overwrite_status();
        self.update_yielding_workers(key);
        self.delete_if_idle(key);
        if can_overwrite_status {
            self.write(key);
        } else {
            self.write_conditions_only(key);
        }
        self.reconcile_workers(key);
    }

    /// Queues the leases of a request that fits.
    fn grant_request(&mut self, uid: &Uid, shape: ShapeId) {
        if !self.admit_reconcile(|| ReconcileKey::Request(uid.clone())) {
            return;
        }
        self.context.pin_bypassed(shape);
        self.with_request(uid, |request, context, actions| {
            request.start_grant(shape, context, actions);
        });
        self.context.charge_rate_shares(shape);
    }

    /// Handles a request that does not fit. Returns `false` if it is no longer tracked.
    fn on_blocked(&mut self, uid: &Uid) -> bool {
        let Some(request) = self.requests.get_mut(uid) else {
            return false;
        };
        if request.mark_tried() {
            let soon = self.context.now.tick.after(Span(1));
            self.work_queue.set_timer(soon, Timer::Request(uid.clone()));
        }

        // Both depend on other holders, whose changes trigger only a pass.
        if request.has_outdated_size(&self.context)
            || request.allotment_denial(&self.context).is_some()
        {
            self.work_queue.enqueue_request(uid);
        }
        true
    }
}
