//! Focused workloads on one rate limit: back-offs, debts, and clients that share the rate.

use std::time::Duration;

use super::builder::{Builder, rate};
use crate::workload::{Edit, Step};

impl Builder {
    /// A call is rejected, backs off and retries, while loops keep calling.
    pub(super) fn back_off(&mut self) {
        let (slots, per_second) = self.rng.one_of(&[(4, 3), (10, 10), (20, 8)]);
        let quota = self.rng.one_in(4).then_some(slots / 2);
        self.only_limit(rate(slots, per_second)).quota = quota;
        for _ in 0..self.number(1, 2) {
            let (process, count) = (self.process(), self.number(1, 3));
            if self.rng.one_in(3) {
                self.add_light(process)
            } else {
                self.add_saturating(process, count, Duration::ZERO)
            }
        }
        for _ in 0..self.rng.one_of(&[1, 1, 2]) {
            let back_off = Some((self.rng.one_of(&[1, 1, 1, 200]), self.millis(3_000, 8_000)));
            let rejected = Step {
                back_off,
                ..self.step(Duration::ZERO)
            };
            let retried = self.step(Duration::from_secs(1));
            let (process, start) = (self.any_process(), self.millis(1_000, 4_000));
            self.add_task(process, start, vec![rejected, retried]);
        }
        let priority = self.rng.one_of(&[-1, 0, 5]);
        self.for_each_step(|step| step.priority = priority);
        if self.rng.one_in(3) {
            self.add_rate_holder(1);
        }
    }

    /// Calls use up to one and a half bursts more than they took.
    pub(super) fn debt(&mut self) {
        let (slots, per_second) = self.rng.one_of(&[(1_000, 1_000), (1_000, 500), (100, 100)]);
        let quota = self.rng.one_in(5).then_some(slots / 4);
        self.only_limit(rate(slots, per_second)).quota = quota;
        let most_debt = self.rng.one_of(&[slots / 10, slots, slots * 3 / 2]);
        for _ in 0..self.number(1, 2) {
            let process = self.process();
            for _ in 0..self.rng.one_of(&[1, 1, 1, 2]) {
                let mut steps = Vec::new();
                for _ in 0..self.number(3, 7) {
                    let (amount, work) = (self.number(1, slots / 10), self.millis(0, 100));
                    steps.push(Step {
                        demand: vec![(0, amount)],
                        debt: self.number(0, most_debt),
                        ..self.step(work)
                    });
                }
                let start = self.millis(300, 1_000);
                self.add_task(process, start, steps);
            }
        }
        if self.rng.one_in(2) {
            let held = self.rng.one_of(&[1, slots / 4]);
            self.add_rate_holder(held);
        }
        if self.rng.one_in(4) {
            let at = self.millis(500, 3_000);
            self.edit(at, Edit::Resize(slots / 2));
        }
    }

    /// One client always has a call waiting, beside light clients or under a quota.
    pub(super) fn sharing(&mut self) {
        let (slots, per_second) = self.rng.one_of(&[(4, 20), (6, 24), (16, 16)]);
        let quota = self.rng.one_in(3).then_some(slots / 4);
        self.only_limit(rate(slots, per_second)).quota = quota;
        let (busy, count) = (self.process(), self.number(1, 4));
        self.add_saturating(busy, count, Duration::ZERO);
        // The light clients obtain their allotments first.
        for task in &mut self.workload.processes[busy].loops {
            task.start += Duration::from_secs(3);
        }
        let least = u32::from(quota.is_none());
        for _ in 0..self.number(least, (slots - 1).min(5)) {
            let process = self.process();
            self.add_light(process);
        }
        self.workload.steady_from = Some(Duration::from_secs(10));
        self.workload.loops_until = Duration::from_secs(16);
    }
}
