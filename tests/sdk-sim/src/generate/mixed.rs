//! Mixed workloads: random requests from many tasks, in a mostly constant environment.
//!
//! Each seed enables a random subset of the features (swarm testing). Enabling all of them in every run would rarely
//! leave a claim pool hot for long enough to go wrong.

use std::time::Duration;

use sluice_sim::rng::Rng;

use crate::workload::{Change, Edit, GiveUp, Limit, Process, Step, Task, Workload};

/// The features that one seed uses.
struct Features {
    weights: bool,
    several_limits: bool,
    priorities: bool,
    holders: bool,
    own_claims: bool,
    giving_up: bool,
    /// The longest work, in milliseconds.
    work: u64,
    /// The longest delay between two steps, in milliseconds.
    delay: u64,
}

struct Generator {
    rng: Rng,
    features: Features,
    limits: Vec<Limit>,
}

/// Returns the workload of a seed.
pub fn generate(seed: u64) -> Workload {
    let mut rng = Rng::new(seed);
    let features = Features {
        weights: rng.one_in(2),
        several_limits: rng.one_in(2),
        priorities: rng.one_in(3),
        holders: rng.one_in(5),
        own_claims: rng.one_in(5),
        giving_up: rng.one_in(3),
        work: rng.one_of(&[0, 5, 100, 600]),
        delay: rng.one_of(&[0, 0, 20, 1_500]),
    };
    let latency = Duration::from_millis(rng.one_of(&[1, 3, 10]));
    let mut generator = Generator {
        rng,
        features,
        limits: Vec::new(),
    };
    let mut processes = match seed % 10 {
        0..=3 => generator.semaphores(),
        4 => generator.kill(),
        5..=7 => generator.rates(),
        8 => generator.refunds(),
        _ => generator.burst(),
    };
    if let Some(first) = processes.first_mut().filter(|_| generator.rng.one_in(4)) {
        let from = generator.millis(2_000);
        first.blocked = Some((from, from + generator.millis(9_000)));
    }
    let mut changes = generator.changes();
    if generator.rng.one_in(2) {
        changes.extend(generator.add_names());
        changes.sort_by_key(|change| change.at);
        if seed % 10 < 2 {
            processes.extend(generator.name_loops());
        }
    }
    Workload {
        seed,
        latency,
        changes,
        limits: generator.limits,
        processes,
        ..Workload::default()
    }
}

impl Generator {
    fn number(&mut self, least: u32, most: u32) -> u32 {
        u32::try_from(self.rng.between(least.into(), most.into())).unwrap_or(most)
    }

    fn millis(&mut self, most: u64) -> Duration {
        Duration::from_millis(self.rng.between(0, most))
    }

    fn add_semaphores(&mut self) {
        for _ in 0..self.number(1, 3) {
            let limit = if self.rng.one_in(4) {
                Limit::Lock
            } else {
                Limit::Slots {
                    slots: self.rng.one_of(&[1, 2, 4, 4, 8, 50]),
                    lock_delay: Duration::from_secs(self.rng.one_of(&[0, 10])),
                    named: false,
                }
            };
            self.limits.push(limit);
        }
    }

    fn add_rates(&mut self) {
        for _ in 0..self.number(1, 2) {
            let (slots, refill, seconds) = self.rng.one_of(&[
                (5, 4, 1),
                (50, 450, 60),
                (100, 100, 1),
                (100, 150, 1),
                (127, 40, 1),
                (50_000, 900_000, 60),
            ]);
            let period = Duration::from_secs(seconds);
            self.limits.push(Limit::Rate {
                slots,
                refill,
                period,
            });
        }
    }

    fn semaphores(&mut self) -> Vec<Process> {
        self.add_semaphores();
        self.processes(8, 12)
    }

    fn rates(&mut self) -> Vec<Process> {
        self.add_rates();
        self.processes(8, 30)
    }

    /// A busy process is killed. The others start before that or just after, mostly on the same host.
    fn kill(&mut self) -> Vec<Process> {
        self.add_semaphores();
        self.features.work = self.features.work.max(100);
        self.features.delay = self.features.delay.min(20);
        let killed_at = self.millis(1_500);
        let mut processes = self.processes(3, 12);
        for process in &mut processes {
            process.host = usize::from(self.rng.one_in(4));
            if self.rng.one_in(2) {
                process
                    .tasks
                    .iter_mut()
                    .for_each(|it| it.start += killed_at);
            }
        }
        let most_tasks = self.rng.one_of(&[1, 3]);
        processes.push(Process {
            killed_at: Some(killed_at),
            host: 0,
            ..self.process(most_tasks, 40)
        });
        processes
    }

    /// Every call reports what it used, in the order of the requests. Calls may hang and then fail together.
    fn refunds(&mut self) -> Vec<Process> {
        self.add_rates();
        self.features.giving_up = false;
        let (work, outage) = (self.millis(1_000), self.millis(30_000));
        let share = self.rng.one_of(&[2, 5, 20]);
        let mut processes = self.processes(30, 3);
        for task in processes.iter_mut().flat_map(|it| &mut it.tasks) {
            for step in &mut task.steps {
                step.work = work;
                for (limit, amount) in &mut step.demand {
                    if let Limit::Rate { slots, .. } = self.limits[*limit] {
                        *amount = (slots / share).max(1);
                    }
                }
                step.refund_percent = Some(self.rng.one_of(&[0, 50, 100]));
            }
            if let Some(first) = task.steps.first_mut().filter(|_| outage > work * 10) {
                first.hangs_until = outage;
                first.refund_percent = Some(100);
            }
        }
        processes
    }

    /// One process starts all its tasks concurrently, as `asyncio.gather` does.
    fn burst(&mut self) -> Vec<Process> {
        if self.rng.one_in(2) {
            self.add_semaphores()
        } else {
            self.add_rates()
        }
        self.features.work = self.features.work.min(5);
        let mut processes = self.processes(2, 5);
        let count = self.rng.one_of(&[60, 60, 200, 200, 200, 2_000]);
        let task = |_| Task {
            start: Duration::ZERO,
            steps: vec![self.step()],
        };
        processes.push(Process {
            tasks: (0..count).map(task).collect(),
            ..Process::default()
        });
        processes
    }

    fn processes(&mut self, most_tasks: u32, most_steps: u32) -> Vec<Process> {
        let count = self.rng.one_of(&[1, 1, 2, 3]);
        (0..count)
            .map(|_| self.process(most_tasks, most_steps))
            .collect()
    }

    fn process(&mut self, most_tasks: u32, most_steps: u32) -> Process {
        let count = self.number(1, most_tasks);
        let task = |_| Task {
            start: self.millis(50),
            steps: (0..self.number(1, most_steps))
                .map(|_| self.step())
                .collect(),
        };
        let tasks = (0..count).map(task).collect();
        Process {
            host: self.rng.index(2),
            tasks,
            ..Process::default()
        }
    }

    fn step(&mut self) -> Step {
        let first = self.rng.index(self.limits.len());
        let mut demand = Vec::new();
        for limit in 0..self.limits.len() {
            if limit == first || self.features.several_limits && self.rng.one_in(2) {
                demand.push((limit, self.amount(limit)));
            }
        }
        let wait = self.rng.one_of(&[0, 1, 10, 200, 1_500]);
        let wait = Duration::from_millis(wait);
        let give_up = [GiveUp::Timeout, GiveUp::Cancel, GiveUp::Drop];
        let give_up = self.rng.one_of(&give_up)(wait);
        Step {
            demand,
            priority: i32::from(self.features.priorities) * self.rng.one_of(&[0, 0, -5, -10]),
            holder: u32::from(self.features.holders) * self.number(0, 40),
            own_claim: self.features.own_claims && self.rng.one_in(5),
            give_up: (self.features.giving_up && self.rng.one_in(3)).then_some(give_up),
            work: self.millis(self.features.work),
            delay: self.millis(self.features.delay),
            ..Step::default()
        }
    }

    fn amount(&mut self, limit: usize) -> u32 {
        match (self.limits[limit], self.features.weights) {
            (Limit::Rate { slots: 50_000, .. }, false) => 700,
            (_, false) => 1,
            (Limit::Lock, true) => self.number(0, 1),
            (Limit::Slots { slots, .. }, true) => self.number(1, slots.min(4)),
            (Limit::Rate { slots, .. }, true) => {
                let share = self.rng.one_of(&[50, 50, 50, 50, 10, 10, 2]);
                self.number(1, (slots / share).max(1))
            }
        }
    }

    /// Gives most semaphores slot names, and returns changes that pause some of the names for a while.
    fn add_names(&mut self) -> Vec<Change> {
        let mut changes = Vec::new();
        for limit in 0..self.limits.len() {
            let Limit::Slots { slots, named, .. } = &mut self.limits[limit] else {
                continue;
            };
            *named = !self.rng.one_in(4);
            // Names are assigned in order, so a short run uses only the first few.
            let candidates = if *named { (*slots).min(4) } else { 0 };
            for name in 0..candidates {
                if self.rng.one_in(2) {
                    let paused_at = self.millis(2_000);
                    let resumed_at = paused_at + self.millis(8_000);
                    let edits = [
                        (paused_at, Edit::PauseName(name)),
                        (resumed_at, Edit::ResumeName(name)),
                    ];
                    changes.extend(edits.map(|(at, edit)| Change { at, limit, edit }));
                }
            }
        }
        changes
    }

    /// Returns a process that loops on the first named limit. Most other processes finish too soon to hold a name for
    /// long after it is paused.
    fn name_loops(&self) -> Option<Process> {
        let is_named = |limit: &Limit| matches!(limit, Limit::Slots { named: true, .. });
        let step = Step {
            demand: vec![(self.limits.iter().position(is_named)?, 1)],
            work: Duration::from_millis(300),
            ..Step::default()
        };
        let task = Task {
            start: Duration::ZERO,
            steps: vec![step; 20],
        };
        Some(Process {
            tasks: vec![task; 3],
            ..Process::default()
        })
    }

    /// Every change is undone later, so that all requests can be granted in the end.
    fn changes(&mut self) -> Vec<Change> {
        if !self.rng.one_in(3) {
            return Vec::new();
        }
        let limit = self.rng.index(self.limits.len());
        let edits = match self.limits[limit] {
            // A request for more than the capacity is denied, so the capacity stays above every amount.
            Limit::Slots { slots, .. } if slots > 4 && self.rng.one_in(2) => {
                [Edit::Resize(4), Edit::Resize(slots)]
            }
            _ => [Edit::Pause, Edit::Resume],
        };
        let mut at = Duration::ZERO;
        let change = |edit| {
            at += self.millis(5_000);
            Change { at, limit, edit }
        };
        edits.map(change).into()
    }
}
