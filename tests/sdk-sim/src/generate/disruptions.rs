//! Focused workloads in which the environment changes: edits, deletions, restarts and network stalls.

use std::time::Duration;

use super::builder::{Builder, ENDLESS, rate, semaphore};
use crate::workload::{Edit, GiveUp, Limit, Step};

/// After a disruption, a client may use ordinary claims for 20 s, and then needs a moment to obtain allotments.
const RECOVERED_WITHIN: Duration = Duration::from_secs(24);

impl Builder {
    /// Loops use a limit while it is edited or deleted.
    pub(super) fn changes(&mut self) {
        if self.rng.one_in(3) {
            return self.deleted_on_demand();
        }
        let limit = self.rng.one_of(&[
            semaphore(4),
            semaphore(4),
            Limit::Lock,
            rate(12, 12),
            rate(12, 12),
        ]);
        self.only_limit(limit);
        self.add_busy_processes(limit);
        let at = self.millis(2_000, 4_000);
        let undone_at = at + self.millis(50, 7_000);
        let (edit, undo) = match (self.rng.index(5), limit) {
            (0, _) => (Edit::Pause, Edit::Resume),
            (1 | 2, Limit::Slots { slots, .. }) | (1, Limit::Rate { slots, .. }) => {
                (Edit::Resize(self.number(1, 2)), Edit::Resize(slots))
            }
            (2, Limit::Rate { refill, .. }) => (Edit::Refill(2), Edit::Refill(refill)),
            _ => (Edit::Delete, Edit::Create),
        };
        self.edit(at, edit);
        self.edit(undone_at, undo);
        let waits_if_missing = self.rng.one_in(3);
        self.for_each_step(|step| step.waits_if_missing = waits_if_missing);
        self.workload.loops_until = undone_at + Duration::from_secs(3);
    }

    /// A lock or limit that its requests create is deleted while one holds it and others are waiting.
    fn deleted_on_demand(&mut self) {
        // The controller's report is the only sign that the lock of a waiting request is missing.
        self.workload.events = true;
        self.without_guests();
        let limit = self.rng.one_of(&[Limit::Lock, Limit::Lock, semaphore(1)]);
        self.limit(limit).is_on_demand = true;
        let (holder, work) = (self.process(), self.millis(3_000, 8_000));
        let held = self.step(work);
        self.add_task(holder, Duration::ZERO, vec![held]);
        for _ in 0..self.number(1, 3) {
            let amount = u32::from(limit != Limit::Lock || !self.rng.one_in(3));
            let step = Step {
                demand: vec![(0, amount)],
                ..self.step(Duration::from_millis(200))
            };
            let (process, start, count) = (
                self.any_process(),
                self.millis(500, 2_000),
                self.rng.one_of(&[1, 8]),
            );
            self.add_task(process, start, vec![step; count]);
        }
        let at = self.millis(2_000, 6_000);
        self.edit(at, Edit::Delete);
    }

    /// A holder is killed, and its replacement makes the same request, while a third process may compete.
    pub(super) fn restart(&mut self) {
        let is_managed = self.rng.one_in(3);
        let limit = if is_managed || self.rng.one_in(2) {
            Limit::Lock
        } else {
            semaphore(1)
        };
        self.limit(limit);
        let mut step = self.step(ENDLESS);
        if is_managed {
            step.manager_holder = Some(1);
        } else {
            let timeout = self
                .rng
                .one_of(&[None, Some(0), Some(1), Some(5), Some(14), Some(20)]);
            step.id = Some(1);
            step.give_up = timeout.map(|it| GiveUp::Timeout(Duration::from_secs(it)));
            step.retry_after = Some(self.millis(500, 2_000));
        }
        let (killed, restarted, killed_at) =
            (self.process(), self.process(), self.millis(1_000, 7_000));
        let processes = &mut self.workload.processes;
        processes[restarted].is_guest = processes[killed].is_guest;
        processes[killed].killed_at = Some(killed_at);
        self.add_task(killed, Duration::ZERO, vec![step.clone()]);
        // The work outlasts the lease that the killed process left.
        step.work = self.millis(18_000, 25_000);
        let start = killed_at + self.millis(100, 6_000);
        self.add_task(restarted, start, vec![step]);
        if self.rng.one_in(2) {
            let other = Step {
                manager_holder: is_managed.then_some(2),
                ..self.step(Duration::from_secs(1))
            };
            let (process, start) = (self.process(), self.millis(500, 15_000));
            self.add_task(process, start, vec![other]);
        }
    }

    /// The network of a process stalls while its calls are waiting.
    pub(super) fn stall(&mut self) {
        let limit = self
            .rng
            .one_of(&[rate(1, 1), rate(2, 2), rate(6, 6), semaphore(2)]);
        self.only_limit(limit);
        let (process, count) = (self.process(), self.number(4, 20));
        let work = Duration::from_millis(if limit.is_rate() { 0 } else { 300 });
        self.add_saturating(process, count, work);
        if self.rng.one_in(2) {
            let other = self.process();
            self.add_light(other);
        }
        // A holder would lose its lease in a longer stall.
        let (from, length) = (
            self.millis(1_500, 4_000),
            self.millis(2_000, if limit.is_rate() { 9_500 } else { 4_000 }),
        );
        self.workload.processes[process].stalled = Some((from, from + length));
        self.workload.loops_until = from + length + Duration::from_secs(2);
    }

    /// A busy client has a limit to itself, and is disrupted once.
    pub(super) fn recovery(&mut self) {
        self.without_guests();
        // An allotment's refill is rounded down, so a rate that its slots do not divide may have none.
        let limit = self
            .rng
            .one_of(&[rate(8, 8), rate(5, 10), rate(4, 8), semaphore(2)]);
        self.only_limit(limit);
        let (process, count) = (self.process(), self.number(1, 2));
        let work = Duration::from_millis(if limit.is_rate() { 0 } else { 150 });
        self.add_saturating(process, count, work);
        let (from, length) = (self.millis(2_000, 3_000), self.millis(3_200, 4_000));
        let until = from + length;
        match self.rng.index(5) {
            0 | 1 if limit.is_rate() => {
                let rejected = Step {
                    back_off: Some((1, length)),
                    ..self.step(Duration::ZERO)
                };
                let caller = self.any_process();
                self.add_task(caller, from, vec![rejected]);
            }
            0 | 2 => self.workload.processes[process].stalled = Some((from, until)),
            1 | 3 => {
                self.edit(from, Edit::Pause);
                self.edit(until, Edit::Resume);
            }
            _ => {
                self.edit(from, Edit::Delete);
                self.edit(until, Edit::Create);
            }
        }
        let steady_from = until
            + if limit.is_rate() {
                RECOVERED_WITHIN
            } else {
                Duration::from_secs(3)
            };
        self.workload.steady_from = Some(steady_from);
        self.workload.loops_until = steady_from + Duration::from_secs(5);
    }

    fn add_busy_processes(&mut self, limit: Limit) {
        for _ in 0..self.number(1, 2) {
            let (process, count) = (self.process(), self.number(1, 3));
            let work = if limit.is_rate() {
                Duration::ZERO
            } else {
                self.millis(200, 400)
            };
            self.add_saturating(process, count, work);
        }
    }
}
