//! A workload as plain data. All times count from the start of the run.

use std::collections::BTreeMap;
use std::time::Duration;

/// The lease of every claim.
pub const LEASE: Duration = Duration::from_secs(15);

/// Limits, the processes that use them, and the operator's changes.
#[derive(Clone, Debug, Default)]
pub struct Workload {
    /// Seeds the latencies and the jitter.
    pub seed: u64,
    /// The maximum one-way network latency.
    pub latency: Duration,
    /// The maximum extra delay of a client's request, during which its later requests overtake it.
    pub reordering: Duration,
    /// Whether the controller reports why requests are waiting.
    pub events: bool,
    /// The limits and locks. Steps and changes refer to them by index.
    pub limits: Vec<Limit>,
    /// The settings that differ from the defaults, by the index of the limit.
    pub settings: BTreeMap<usize, Settings>,
    /// The processes, each with one client.
    pub processes: Vec<Process>,
    /// The operator's changes, in chronological order.
    pub changes: Vec<Change>,
    /// Loops run until all finite tasks have finished, and at least until this time.
    pub loops_until: Duration,
    /// From this time until [`Workload::loops_until`], loops saturate the first limit and nothing disrupts them.
    pub steady_from: Option<Duration>,
    /// When every task must have finished. Without it, the baseline's duration determines the deadline.
    pub deadline: Option<Duration>,
}

/// The optional parts of a limit's spec, and how it is created.
#[derive(Clone, Copy, Debug, Default)]
pub struct Settings {
    /// `maxSlotsPerNamespace`.
    pub quota: Option<u32>,
    /// `sharing: Fair`.
    pub is_fair: bool,
    /// `order: Strict`.
    pub is_strict: bool,
    /// `reserveAfterSeconds`.
    pub reserve_after: Option<Duration>,
    /// `leaseDurationSeconds` equals [`LEASE`].
    pub has_lease: bool,
    /// The limit is a family, and every request is for the same worker.
    pub is_family: bool,
    /// The limit or lock does not exist until a request creates it.
    pub is_on_demand: bool,
}

/// A limit or lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// A semaphore.
    Slots {
        /// The initial capacity.
        slots: u32,
        /// `lockDelaySeconds`.
        lock_delay: Duration,
        /// Whether the slots have names, which are the numbers from 0.
        named: bool,
    },
    /// A lock. An amount of 0 requests it in shared mode.
    Lock,
    /// A token bucket.
    Rate {
        /// The burst.
        slots: u32,
        /// The slots refilled per period.
        refill: u32,
        /// The period.
        period: Duration,
    },
}

/// An edit of a limit.
#[derive(Clone, Copy, Debug)]
pub struct Change {
    /// When it is applied.
    pub at: Duration,
    /// The index of the limit.
    pub limit: usize,
    /// What changes.
    pub edit: Edit,
}

/// What a [`Change`] does.
#[derive(Clone, Copy, Debug)]
pub enum Edit {
    /// Sets the capacity.
    Resize(u32),
    /// Pauses the limit.
    Pause,
    /// Resumes the limit.
    Resume,
    /// Pauses one slot name.
    PauseName(u32),
    /// Resumes one slot name.
    ResumeName(u32),
    /// Sets the slots that a rate limit refills per period.
    Refill(u32),
    /// Deletes the limit.
    Delete,
    /// Creates the limit again, with its initial spec.
    Create,
}

/// A process with one client.
#[derive(Clone, Debug, Default)]
pub struct Process {
    /// Processes on the same host can release each other's idle claims after a kill.
    pub host: usize,
    /// The process runs in a second namespace, and does not have permission to read the limits.
    pub is_guest: bool,
    /// The process has permission to read the limits even if it is a guest, so it can request allotments.
    pub reads_limits: bool,
    /// The concurrent finite tasks.
    pub tasks: Vec<Task>,
    /// Background tasks, numbered after the finite ones. They repeat their steps until the workload stops them, which
    /// also interrupts their work.
    pub loops: Vec<Task>,
    /// The start and end of an interval in which the network delivers nothing to or from the process.
    pub stalled: Option<(Duration, Duration)>,
    /// The start and end of an interval in which no task is polled, like a blocked event loop.
    pub blocked: Option<(Duration, Duration)>,
    /// When the process receives SIGKILL.
    pub killed_at: Option<Duration>,
}

/// A sequence of acquisitions.
#[derive(Clone, Debug, Default)]
pub struct Task {
    /// When the first step starts.
    pub start: Duration,
    /// The steps.
    pub steps: Vec<Step>,
}

/// One acquisition and the work done under it.
#[derive(Clone, Debug, Default)]
pub struct Step {
    /// The amount requested from each limit, by index. Either all of them are rate limits or none is.
    pub demand: Vec<(usize, u32)>,
    /// The priority.
    pub priority: i32,
    /// Distinguishes the holder description, and with it the claim pool.
    pub holder: u32,
    /// Requests a dedicated claim.
    pub own_claim: bool,
    /// Spells each key in a second way: with its namespace, and for a family with its worker.
    pub is_respelled: bool,
    /// Holds slots of rate limits for the duration of the work, instead of taking them.
    pub holds_rate: bool,
    /// Distinguishes the request's `id`.
    pub id: Option<u32>,
    /// Acquires the only lock of the demand through the lock manager, as this holder.
    pub manager_holder: Option<u32>,
    /// Sets a `max_hold` that the work does not reach.
    pub has_max_hold: bool,
    /// Waits for a missing limit. Otherwise the step is retried until the limit exists.
    pub waits_if_missing: bool,
    /// How the first attempt gives up. It is then repeated without a timeout, so that every run does the same work.
    pub give_up: Option<GiveUp>,
    /// Makes every attempt give up like the first, with this delay before the next.
    pub retry_after: Option<Duration>,
    /// Drops the guard, instead of waiting for its release.
    pub drops_guard: bool,
    /// How long the work takes.
    pub work: Duration,
    /// The work does not finish before this time, like a call to a provider during an outage.
    pub hangs_until: Duration,
    /// For rate limits: the percentage of each amount that the work did not use, reported through `spent`.
    pub refund_percent: Option<u32>,
    /// For rate limits: the slots of each limit that the work used beyond its amount, reported through `spent`.
    pub debt: u32,
    /// For rate limits: how many times `back_off` is called after the work, and for how long.
    pub back_off: Option<(u32, Duration)>,
    /// The delay before the task's next step.
    pub delay: Duration,
}

/// The ways in which a caller stops waiting.
#[derive(Clone, Copy, Debug)]
pub enum GiveUp {
    /// The request has a timeout. Zero tries once.
    Timeout(Duration),
    /// Its cancellation token is cancelled.
    Cancel(Duration),
    /// Its future is dropped.
    Drop(Duration),
    /// It polls with `max_retries`.
    Retries(u32),
}

impl Limit {
    /// Returns whether this is a rate limit.
    pub fn is_rate(self) -> bool {
        matches!(self, Self::Rate { .. })
    }
}

impl Process {
    /// Returns the finite tasks, followed by the loops.
    pub fn all_tasks(&self) -> impl Iterator<Item = &Task> {
        self.tasks.iter().chain(&self.loops)
    }
}

impl Workload {
    /// Returns the name of the limit or lock with this index.
    pub fn name(limit: usize) -> String {
        format!("l{limit}")
    }

    /// Returns the settings of the limit with this index.
    pub fn settings(&self, limit: usize) -> Settings {
        self.settings.get(&limit).copied().unwrap_or_default()
    }

    /// Returns the steps of all tasks and loops.
    pub fn steps(&self) -> impl Iterator<Item = &Step> {
        let tasks = self.processes.iter().flat_map(Process::all_tasks);
        tasks.flat_map(|task| &task.steps)
    }

    /// Returns the step with this index, of the task with these indexes of process and task.
    pub fn step(&self, (process, task): (usize, usize), step: usize) -> &Step {
        let Process { tasks, loops, .. } = &self.processes[process];
        let task = tasks
            .get(task)
            .unwrap_or_else(|| &loops[task - tasks.len()]);
        &task.steps[step]
    }

    /// Returns whether a step consumes slots of rate limits, and so has no guard.
    pub fn is_take(&self, step: &Step) -> bool {
        let is_rate = |(limit, _): &(usize, u32)| self.limits[*limit].is_rate();
        !step.holds_rate && step.demand.iter().any(is_rate)
    }

    /// Returns the total length of the blocked intervals and temporary changes that are not over at this time. A run
    /// that finishes by then escapes them, while one that is slightly slower does not.
    pub fn disruptions_after(&self, time: Duration) -> Duration {
        let changed = self.changes.first().zip(self.changes.last());
        let changed = changed.map(|(first, last)| (first.at, last.at));
        let blocked = self.processes.iter().filter_map(|it| it.blocked);
        let later = blocked.chain(changed).filter(|(_, until)| *until > time);
        later.map(|(from, until)| until - from).sum()
    }

    /// Returns whether any process is killed.
    pub fn has_kills(&self) -> bool {
        self.processes.iter().any(|it| it.killed_at.is_some())
    }
}
