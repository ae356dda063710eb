//! The parts that focused workloads share: limits with random settings, processes, tasks and loops.

use std::time::Duration;

use sluice_sim::rng::Rng;

use crate::workload::{Change, Edit, Limit, Process, Settings, Step, Task, Workload};

/// Every focused workload can finish in half of this time.
const DEADLINE: Duration = Duration::from_secs(120);
/// Work that lasts until the loops are stopped, or the process is killed.
pub(super) const ENDLESS: Duration = Duration::from_secs(3_600);

/// A focused workload in progress.
pub(super) struct Builder {
    pub(super) rng: Rng,
    pub(super) workload: Workload,
    has_guests: bool,
    has_spellings: bool,
}

pub(super) fn semaphore(slots: u32) -> Limit {
    Limit::Slots {
        slots,
        lock_delay: Duration::ZERO,
        named: false,
    }
}

pub(super) fn rate(slots: u32, per_second: u32) -> Limit {
    Limit::Rate {
        slots,
        refill: per_second,
        period: Duration::from_secs(1),
    }
}

pub(super) fn task(start: Duration, steps: Vec<Step>) -> Task {
    Task { start, steps }
}

impl Builder {
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let workload = Workload {
            seed,
            latency: Duration::from_millis(rng.one_of(&[1, 3, 10])),
            reordering: Duration::from_millis(rng.one_of(&[0, 0, 40])),
            events: !rng.one_in(4),
            deadline: Some(DEADLINE),
            ..Workload::default()
        };
        Self {
            has_guests: rng.one_in(3),
            has_spellings: rng.one_in(2),
            rng,
            workload,
        }
    }

    pub(super) fn finish(mut self) -> Workload {
        self.workload.changes.sort_by_key(|change| change.at);
        self.workload
    }

    pub(super) fn number(&mut self, least: u32, most: u32) -> u32 {
        u32::try_from(self.rng.between(least.into(), most.into())).unwrap_or(most)
    }

    pub(super) fn millis(&mut self, least: u64, most: u64) -> Duration {
        Duration::from_millis(self.rng.between(least, most))
    }

    /// Adds a limit with random settings that do not change how much it grants.
    pub(super) fn limit(&mut self, limit: Limit) -> &mut Settings {
        let index = self.workload.limits.len();
        self.workload.limits.push(limit);
        self.workload.settings.entry(index).or_insert(Settings {
            is_fair: limit != Limit::Lock && self.rng.one_in(5),
            is_strict: self.rng.one_in(5),
            has_lease: self.rng.one_in(5),
            ..Settings::default()
        })
    }

    /// Adds the only limit of the workload, sometimes as a family.
    pub(super) fn only_limit(&mut self, limit: Limit) -> &mut Settings {
        let is_family = limit != Limit::Lock && self.rng.one_in(6);
        let settings = self.limit(limit);
        settings.is_family = is_family;
        settings
    }

    /// Keeps all processes that are added from now on in the namespace of the limits.
    pub(super) fn without_guests(&mut self) {
        self.has_guests = false;
    }

    /// Adds a process without tasks, and returns its index.
    pub(super) fn process(&mut self) -> usize {
        self.workload.processes.push(Process {
            host: self.rng.index(2),
            is_guest: self.has_guests && self.rng.one_in(2),
            ..Process::default()
        });
        self.workload.processes.len() - 1
    }

    /// Returns the first process, or a new one.
    pub(super) fn any_process(&mut self) -> usize {
        if self.rng.one_in(2) {
            0
        } else {
            self.process()
        }
    }

    /// Returns a step that requests one slot of the first limit.
    pub(super) fn step(&mut self, work: Duration) -> Step {
        Step {
            demand: vec![(0, 1)],
            is_respelled: self.has_spellings && self.rng.one_in(2),
            work,
            ..Step::default()
        }
    }

    pub(super) fn add_task(&mut self, process: usize, start: Duration, steps: Vec<Step>) {
        self.workload.processes[process]
            .tasks
            .push(task(start, steps));
    }

    pub(super) fn add_loop(&mut self, process: usize, step: Step) {
        let start = self.millis(200, 700);
        self.workload.processes[process]
            .loops
            .push(task(start, vec![step]));
    }

    /// Adds loops that request the first limit again as soon as their work has finished.
    pub(super) fn add_saturating(&mut self, process: usize, count: u32, work: Duration) {
        for _ in 0..count {
            let step = self.step(work);
            self.add_loop(process, step);
        }
    }

    /// Adds a loop that uses the first limit briefly, about twice a second.
    pub(super) fn add_light(&mut self, process: usize) {
        let step = Step {
            delay: self.millis(350, 700),
            ..self.step(Duration::from_millis(10))
        };
        self.add_loop(process, step);
    }

    /// Adds a process that holds slots of the first limit, which is a rate limit, throughout the run.
    pub(super) fn add_rate_holder(&mut self, slots: u32) {
        let step = Step {
            demand: vec![(0, slots)],
            holds_rate: true,
            ..self.step(ENDLESS)
        };
        let process = self.process();
        self.workload.processes[process]
            .loops
            .push(task(Duration::ZERO, vec![step]));
    }

    /// Edits the first limit.
    pub(super) fn edit(&mut self, at: Duration, edit: Edit) {
        self.workload.changes.push(Change { at, limit: 0, edit });
    }

    /// Modifies every step so far.
    pub(super) fn for_each_step(&mut self, modify: impl FnMut(&mut Step)) {
        let processes = self.workload.processes.iter_mut();
        let tasks = processes.flat_map(|it| it.tasks.iter_mut().chain(&mut it.loops));
        tasks.flat_map(|it| &mut it.steps).for_each(modify);
    }
}
