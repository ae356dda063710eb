//! Livelock protection: suspends an object that is reconciled repeatedly in one pass without making
//! progress.
//!
//! A pass finishes when the work queue is empty. A rule that enqueues an object every time it
//! reconciles it would prevent that and starve all other objects. Long passes therefore count
//! reconciles per object. An object that exceeds its bound is suspended for a minute, with a cause
//! that names the bug, and then retried. The pass continues with the other objects.
//!
//! Such a loop is always a bug in the ledger, never the object's fault. While an object is
//! suspended, holders keep their slots, and nothing is granted to it or by it. Tested in
//! `ledger/tests/loop_guard.rs`.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Ledger;
use super::timers::Timer;
use crate::data::bounds::{
    LIMIT_RECONCILES_MAX, LOOP_GUARD_SUSPENSION, LOOP_GUARD_THRESHOLD, REQUEST_RECONCILES_MAX,
};
use crate::data::{LimitKey, Tick, Uid};
use crate::messages::Cause;
use crate::queue::QueueState;
use crate::request::PhaseKind;

/// The object being reconciled.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum ReconcileKey {
    Request(Uid),
    Limit(LimitKey),
}

/// Reconcile counts for the current pass, and the set of suspended objects.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct LoopGuard {
    total: usize,
    /// Reconciles per object. Short passes are not counted.
    counts: BTreeMap<ReconcileKey, usize>,
    /// Suspended objects, and when each suspension expires.
    suspended: BTreeMap<ReconcileKey, Tick>,
}

impl LoopGuard {
    /// Resets the counts once the work queue is empty.
    pub(super) fn end_pass(&mut self) {
        self.total = 0;
        self.counts.clear();
    }

    pub(super) fn suspended_requests(&self) -> impl Iterator<Item = &Uid> {
        self.suspended.keys().filter_map(|object| match object {
            ReconcileKey::Request(uid) => Some(uid),
            ReconcileKey::Limit(_) => None,
        })
    }
}

impl Ledger {
    /// Counts a reconcile of the object, and suspends the object if it has had too many in this pass.
    /// Returns `false` if it is suspended, and must be skipped.
    pub(super) fn admit_reconcile(&mut self, make_key: impl FnOnce() -> ReconcileKey) -> bool {
        self.loop_guard.total = self.loop_guard.total.saturating_add(1);
        if self.loop_guard.total <= LOOP_GUARD_THRESHOLD && self.loop_guard.suspended.is_empty() {
            return true;
        }

        let object = make_key();
        match self.loop_guard.suspended.get(&object) {
            Some(until) if *until > self.context.now.tick => return false,
            Some(_) => self.resume(&object),
            None => {}
        }

        let count = self.loop_guard.counts.entry(object.clone()).or_default();
        *count = count.saturating_add(1);
        let max = match object {
            ReconcileKey::Request(_) => REQUEST_RECONCILES_MAX,
            ReconcileKey::Limit(_) => LIMIT_RECONCILES_MAX,
        };
        if *count <= max {
            return true;
        }
        self.suspend(object);
        false
    }

    fn suspend(&mut self, object: ReconcileKey) {
        let until = self.context.now.tick.after(LOOP_GUARD_SUSPENSION);
        let name: Arc<str> = match &object {
            ReconcileKey::Request(uid) => {
                self.work_queue
                    .set_timer(until, Timer::Request(uid.clone()));
                self.leave_queue(uid);
                let name = self
                    .requests
                    .get(uid)
                    .map(|request| request.view())
                    .map(|view| format!("{}/{}", view.namespace, view.name));
                format!("{} ({uid})", name.unwrap_or_default()).into()
            }
            ReconcileKey::Limit(key) => {
                self.work_queue.set_timer(until, Timer::Limit(key.clone()));
                if let Some(limit) = self.context.limits.get_mut(key) {
                    limit.set_suspended(true);
                }
                self.emit_quarantine(key);
                key.to_string().into()
            }
        };
        self.stats.suspended.push(name);
        self.loop_guard.suspended.insert(object, until);
    }

    /// Makes a waiting request ineligible, so that the next queue pass skips it. Requests in other
    /// phases are left unchanged.
    fn leave_queue(&mut self, uid: &Uid) {
        let Some(request) = self.requests.get(uid) else {
            return;
        };
        if request.phase_kind() == PhaseKind::Waiting {
            let state = match request.queue_state().shape() {
                Some(shape) => QueueState::Ineligible(shape, Cause::Endless),
                None => QueueState::Unresolvable(Cause::Endless),
            };
            self.set_queue_state(uid, state);
        }
    }

    fn resume(&mut self, object: &ReconcileKey) {
        self.loop_guard.suspended.remove(object);
        if let ReconcileKey::Limit(key) = object
            && let Some(limit) = self.context.limits.get_mut(key)
        {
            limit.set_suspended(false);
            self.emit_quarantine(key);
            self.work_queue.enqueue_limit(key);
            self.enqueue_requests_of(key);
        }
    }
}
