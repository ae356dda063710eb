//! Focused workloads in which one request competes with pooled claims, or with other requests of its process.

use std::time::Duration;

use super::builder::{Builder, rate, semaphore};
use crate::workload::{GiveUp, Limit, Step};

impl Builder {
    /// Long tasks leave few slots, which loops have pooled when a short task arrives.
    pub(super) fn pools(&mut self) {
        let slots = self.rng.one_of(&[1, 1, 2, 2, 3, 4]);
        let limit = if slots == 1 && self.rng.one_in(2) {
            Limit::Lock
        } else {
            semaphore(slots)
        };
        let quota = (slots > 2 && self.rng.one_in(2)).then_some(slots - 1);
        self.only_limit(limit).quota = quota;
        for _ in 0..self.number(1, 2) {
            let process = self.process();
            let (count, work) = (self.number(1, 3), self.millis(300, 600));
            if self.rng.one_in(2) {
                self.add_light(process)
            } else {
                self.add_saturating(process, count, work)
            }
        }
        let process = self.any_process();
        for _ in 0..self.number(0, quota.unwrap_or(slots) - 1) {
            // The short steps make the pool hot, so that the long one uses a pooled claim too.
            let mut steps = vec![self.step(Duration::ZERO); 4];
            let (start, work) = (self.millis(500, 1_500), self.millis(14_000, 18_000));
            steps.push(Step {
                work,
                ..steps[0].clone()
            });
            self.add_task(process, start, steps);
        }
        for _ in 0..self.number(1, 2) {
            let (start, work) = (self.millis(4_000, 6_000), self.millis(0, 200));
            let step = Step {
                has_max_hold: self.rng.one_in(8),
                holder: self.number(0, 1),
                ..self.step(work)
            };
            let count = self.rng.one_of(&[1, 3]);
            self.add_task(process, start, vec![step; count]);
        }
    }

    pub(super) fn crowd(&mut self) {
        if self.rng.one_in(2) {
            self.two_crowded_limits()
        } else {
            self.try_behind_waiters()
        }
    }

    /// Each of two limits has more workers than its admission window, and one call needs both.
    fn two_crowded_limits(&mut self) {
        let (limit, work) =
            self.rng
                .one_of(&[(rate(2, 3), 0), (rate(6, 6), 0), (semaphore(1), 250)]);
        let process = self.process();
        for index in 0..2 {
            // Rate limits need no delay to serve a request for both.
            self.limit(limit).reserve_after = (work > 0).then_some(Duration::from_secs(2));
            for _ in 0..self.number(17, 22) {
                let step = Step {
                    demand: vec![(index, 1)],
                    ..self.step(Duration::from_millis(work))
                };
                self.add_loop(process, step);
            }
        }
        let both = Step {
            demand: vec![(0, 1), (1, 1)],
            ..self.step(Duration::ZERO)
        };
        let start = self.millis(1_000, 3_000);
        self.add_task(process, start, vec![both]);
    }

    /// Tasks that each name their own lock wait for a full limit, and another task tries that limit.
    fn try_behind_waiters(&mut self) {
        self.limit(semaphore(1));
        let (process, holder) = (self.process(), self.process());
        let work = self.millis(8_000, 22_000);
        let held = self.step(work);
        self.add_task(holder, Duration::ZERO, vec![held]);
        for lock in 1..=self.rng.one_of(&[20, 40, 60]) {
            self.limit(Limit::Lock);
            let step = Step {
                demand: vec![(0, 1), (lock, 1)],
                ..self.step(Duration::ZERO)
            };
            self.add_task(process, Duration::from_secs(1), vec![step]);
        }
        for _ in 0..self.number(1, 3) {
            let step = Step {
                give_up: Some(self.short_timeout()),
                ..self.step(Duration::ZERO)
            };
            let start = self.millis(2_000, 5_000);
            self.add_task(process, start, vec![step]);
        }
    }

    pub(super) fn tries(&mut self) {
        match self.rng.index(3) {
            0 => self.polling(),
            _ => self.tries_on_a_free_limit(),
        }
    }

    /// One task tries a limit repeatedly. At most its own previous use, or an idle pooled claim, is in the way.
    fn tries_on_a_free_limit(&mut self) {
        let limit = self.rng.one_of(&[semaphore(1), semaphore(1), Limit::Lock]);
        self.only_limit(limit);
        let process = self.process();
        match self.rng.index(3) {
            0 => self.workload.latency = self.millis(30, 80),
            1 => self.workload.reordering = self.millis(20, 100),
            _ => {}
        }
        if self.rng.one_in(2) {
            let (owner, steps) = (self.any_process(), vec![self.step(Duration::ZERO); 5]);
            self.add_task(owner, Duration::ZERO, steps);
        }
        let work = self.millis(0, 20);
        let step = Step {
            give_up: Some(self.short_timeout()),
            id: self.rng.one_in(5).then_some(1),
            drops_guard: !self.rng.one_in(3),
            retry_after: Some(self.millis(50, 500)),
            ..self.step(work)
        };
        let start = self.millis(500, 3_000);
        self.add_task(process, start, vec![step; 15]);
    }

    /// Tasks poll a limit that is full for a while.
    fn polling(&mut self) {
        let slow = Limit::Rate {
            slots: 1,
            refill: 1,
            period: Duration::from_secs(10),
        };
        let limit = self.rng.one_of(&[semaphore(1), Limit::Lock, slow]);
        self.only_limit(limit);
        let (process, holder) = (self.process(), self.any_process());
        // Paced probes need the longer time to outnumber the claims that a process may have.
        let seconds = if matches!(limit, Limit::Lock) { 20 } else { 10 };
        let held = self.step(Duration::from_secs(seconds));
        self.add_task(holder, Duration::ZERO, vec![held]);
        let step = Step {
            give_up: Some(self.short_timeout()),
            id: (!limit.is_rate() && self.rng.one_in(5)).then_some(1),
            retry_after: Some(self.millis(10, 60)),
            ..self.step(Duration::ZERO)
        };
        self.add_task(process, Duration::from_secs(1), vec![step]);
    }

    fn short_timeout(&mut self) -> GiveUp {
        if self.rng.one_in(4) {
            GiveUp::Retries(self.number(0, 2))
        } else {
            GiveUp::Timeout(Duration::from_millis(
                self.rng.one_of(&[0, 0, 0, 1, 100, 270]),
            ))
        }
    }
}
