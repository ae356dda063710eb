//! The ledger's work queue: requests and limits to reconcile, timers, and effects for the caller.
//!
//! The queue is level-triggered and deduplicating. Events only enqueue objects, which are later
//! reconciled in their current state, so a burst of events for one object costs one reconcile. The
//! sets are ordered so that the same history always produces the same effects.

use std::collections::{BTreeSet, VecDeque};

use super::timers::{Timer, Timers};
use crate::data::{Effect, LimitKey, Tick, Uid};

/// The ledger's pending work.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct WorkQueue {
    /// Requests to reconcile.
    requests: BTreeSet<Uid>,
    /// Limits that may be able to grant another request.
    passes: BTreeSet<LimitKey>,
    /// Limits that may need a write or a live read.
    limits: BTreeSet<LimitKey>,
    /// Waiting requests whose events are due for a check.
    wait_checks: VecDeque<Uid>,
    /// Requests that keep waiting after a timeout which no event has reported.
    timeouts: BTreeSet<Uid>,
    timers: Timers,
    effects: VecDeque<Effect>,
}

impl WorkQueue {
    pub(super) fn enqueue_request(&mut self, uid: &Uid) {
        if !self.requests.contains(uid) {
            self.requests.insert(uid.clone());
        }
    }

    pub(super) fn enqueue_requests(&mut self, uids: impl IntoIterator<Item = Uid>) {
        self.requests.extend(uids);
    }

    /// Enqueues a limit for both a queue pass and a write.
    pub(super) fn enqueue_limit(&mut self, key: &LimitKey) {
        self.enqueue_pass(key);
        self.enqueue_write(key);
    }

    /// Enqueues a limit for a queue pass, because a request may have become grantable.
    pub(super) fn enqueue_pass(&mut self, key: &LimitKey) {
        insert_key(&mut self.passes, key);
    }

    /// Enqueues a limit that may need a write or a live read.
    pub(super) fn enqueue_write(&mut self, key: &LimitKey) {
        insert_key(&mut self.limits, key);
    }

    pub(super) fn enqueue_wait_check(&mut self, uid: Uid) {
        self.wait_checks.push_back(uid);
    }

    pub(super) fn enqueue_timeout(&mut self, uid: &Uid) {
        self.timeouts.insert(uid.clone());
    }

    pub(super) fn set_timer(&mut self, at: Tick, timer: Timer) {
        self.timers.set(at, timer);
    }

    pub(super) fn enqueue_effect(&mut self, effect: Effect) {
        self.effects.push_back(effect);
    }

    /// Drops the timers of this request.
    pub(super) fn cancel_timers(&mut self, uid: &Uid) {
        self.timers.cancel_request(uid);
    }

    /// Drops all timers at the start of a leadership term, which sets them again.
    pub(super) fn clear_timers(&mut self) {
        self.timers = Timers::default();
    }

    /// Drops all work except timers, for a follower. Returns the requests that were enqueued.
    pub(super) fn drop_all(&mut self) -> BTreeSet<Uid> {
        self.passes.clear();
        self.limits.clear();
        self.wait_checks.clear();
        self.timeouts.clear();
        self.effects.clear();
        std::mem::take(&mut self.requests)
    }

    pub(super) fn next_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    pub(super) fn next_request(&mut self) -> Option<Uid> {
        self.requests.pop_first()
    }

    /// Takes all limits that are enqueued for a queue pass.
    pub(super) fn next_passes(&mut self) -> Option<BTreeSet<LimitKey>> {
        for key in &self.passes {
            // The pass sets the timer again if a reservation remains.
            self.timers.cancel_reservation(key);
        }
        (!self.passes.is_empty()).then(|| std::mem::take(&mut self.passes))
    }

    pub(super) fn next_limit(&mut self) -> Option<LimitKey> {
        self.limits.pop_first()
    }

    pub(super) fn next_wait_check(&mut self) -> Option<Uid> {
        self.wait_checks.pop_front()
    }

    pub(super) fn next_timeout(&mut self) -> Option<Uid> {
        self.timeouts.pop_first()
    }

    pub(super) fn next_wake(&self) -> Option<Tick> {
        self.timers.next()
    }

    pub(super) fn pop_due(&mut self, now: Tick) -> Option<Timer> {
        self.timers.pop_due(now)
    }

    /// Returns `true` if the request is waiting to be reconciled.
    pub(crate) fn has_request(&self, uid: &Uid) -> bool {
        self.requests.contains(uid)
    }

    /// Returns `true` if any request is waiting to be reconciled.
    pub(super) fn has_requests(&self) -> bool {
        !self.requests.is_empty()
    }

    /// Returns `true` if the limit is waiting to be reconciled.
    #[cfg(test)]
    pub(crate) fn has_limit(&self, key: &LimitKey) -> bool {
        self.limits.contains(key)
    }
}

/// Inserts a key, avoiding the clone in the common case that it is already present.
fn insert_key(keys: &mut BTreeSet<LimitKey>, key: &LimitKey) {
    if !keys.contains(key) {
        keys.insert(key.clone());
    }
}
