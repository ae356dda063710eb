//! Reconciles an enqueued limit, which may need a live read, a recount step or a status write.

use super::Ledger;
use super::data::{Effect, LimitKey};
use super::limit::WriteContext;
use super::timers::Timer;

impl Ledger {
    /// Reconciles a limit, starting a live read, a recount step or a write as needed.
    pub(super) fn write_if_needed(&mut self, key: &LimitKey) {
        let now = self.context.now.tick;
        let Some(limit) = self.context.limits.get_mut(key) else {
            return;
        };
        if let Some(at) = limit.no_write_before(now) {
            self.work.wake(at, Timer::Limit(key.clone()));
            return;
        }
        if limit.begin_read() {
            self.work.effect(Effect::ReadLimit(key.clone()));
        }
        if !limit.is_free_to_write() {
            return;
        }
        let is_writable = limit.is_writable();
        self.delete_if_idle(key);
        if is_writable {
            self.write(key);
        } else {
            self.say_why_not_written(key);
        }
        self.keep_workers(key);
    }

    /// Writes the next status of a limit if it differs from the current one.
    fn write(&mut self, key: &LimitKey) {
        let Some(purpose) = self.step_recount(key) else {
            return;
        };
        let workers = self.workers_of(key);
        let context = WriteContext {
            now: self.context.now,
            latest: self.context.latest,
            process: &self.options.process,
            epoch: self.epoch().unwrap_or_default(),
            number: self.writes.saturating_add(1),
            purpose,
            waiting: self.context.queues.waiting(key),
            guards_missing: self.guards_missing.as_ref(),
            crds_lacking: self.crds_lacking.as_ref(),
            workers,
        };
        let Some(limit) = self.context.limits.get_mut(key) else {
            return;
        };
        let requests = &self.requests;
        limit.void_unless(|uid| requests.get(uid).is_some_and(|it| !it.is_unresolved()));
        let next = limit.next_write(&context);
        if !next.dropped.is_empty() {
            // Dropping a lease frees its slots, and a forgotten request cannot trigger a queue pass
            // itself.
            self.work.pass(key);
        }
        self.work.requests(next.dropped);
        if next.wants_turn {
            let turn = self.turns.next(self.context.now.tick);
            limit.set_turn(turn);
            self.work.wake(turn, Timer::Limit(key.clone()));
        }
        for at in next.wakes {
            self.work.wake(at, Timer::Limit(key.clone()));
        }
        if let Some(write) = next.write {
            self.writes = self.writes.saturating_add(1);
            self.work.effect(Effect::WriteStatus(write));
        }
    }

    /// Writes only the conditions of a status that must not be replaced, so that users can see why.
    fn say_why_not_written(&mut self, key: &LimitKey) {
        let now = self.context.now.server;
        let limit = self.context.limits.get_mut(key);
        if let Some(words) = limit.and_then(|limit| limit.words(now)) {
            self.work.effect(Effect::DescribeLimit(words));
        }
    }
}
