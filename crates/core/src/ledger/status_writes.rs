//! Polls a limit for its next status, and starts writing it.

use super::Ledger;
use super::timers::Timer;
use crate::data::{Effect, LimitKey};
use crate::limit::WriteContext;

impl Ledger {
    /// Writes the next status of a limit if it differs from the current one.
    pub(super) fn write(&mut self, key: &LimitKey) {
        let Some(purpose) = self.step_recount(key) else {
            return;
        };
        let workers = self.desired_workers(key);
        let totals = workers
            .as_ref()
            .and_then(|_| self.refresh_family_totals(key));
        // A family counts thousands of queues, so only its cached totals may visit them.
        let waiting =
            totals.map_or_else(|| self.context.queues.waiting(key), |totals| totals.waiting);
        let context = WriteContext {
            now: self.context.now,
            latest: self.context.latest,
            process: &self.options.process,
            epoch: self.epoch().unwrap_or_default(),
            number: self.writes.saturating_add(1),
            purpose,
            waiting,
            guards_missing: self.guards_missing.as_ref(),
            crds_lacking: self.crds_lacking.as_ref(),
            workers,
            totals,
        };

        let Some(limit) = self.context.limits.get_mut(key) else {
            return;
        };
        let requests = &self.requests;
        limit.void_unless(|uid| {
            requests
                .get(uid)
                .is_some_and(|request| !request.is_lease_only())
        });
        let next = limit.next_write(&context);
        if !next.dropped.is_empty() {
            // Dropping a lease frees its slots, and a forgotten request cannot trigger a queue pass
            // itself.
            self.work_queue.enqueue_pass(key);
        }

        self.work_queue.enqueue_requests(next.dropped);
        if next.needs_pacing {
            let paced_at = self.write_pacer.schedule_cosmetic(self.context.now.tick);
            limit.set_paced_write(paced_at);
            self.work_queue
                .set_timer(paced_at, Timer::Limit(key.clone()));
        }
        for at in next.wakes {
            self.work_queue.set_timer(at, Timer::Limit(key.clone()));
        }
        if let Some(write) = next.write {
            self.writes = self.writes.saturating_add(1);
            self.work_queue.enqueue_effect(Effect::WriteStatus(write));
        }
    }

    /// Writes only the conditions of a status that must not be replaced, so that users can see why.
    pub(super) fn write_conditions_only(&mut self, key: &LimitKey) {
        let now = self.context.now.server;
        if let Some(conditions) = self
            .context
            .limits
            .get_mut(key)
            .and_then(|limit| limit.conditions_write(now))
        {
            self.work_queue
                .enqueue_effect(Effect::DescribeLimit(conditions));
        }
    }
}
