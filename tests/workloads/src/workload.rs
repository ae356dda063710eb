//! A workload as plain data. All times count from the start of the run.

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
    /// The limits and locks. Steps and changes refer to them by index.
    pub limits: Vec<Limit>,
    /// The processes, each with one client.
    pub processes: Vec<Process>,
    /// The operator's changes, in chronological order.
    pub changes: Vec<Change>,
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
}

/// A process with one client.
#[derive(Clone, Debug, Default)]
pub struct Process {
    /// Processes on the same host can release each other's idle claims after a kill.
    pub host: usize,
    /// The concurrent tasks.
    pub tasks: Vec<Task>,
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
    /// How the first attempt gives up. It is then repeated without a timeout, so that every run does the same work.
    pub give_up: Option<GiveUp>,
    /// How long the work takes.
    pub work: Duration,
    /// The work does not finish before this time, like a call to a provider during an outage.
    pub hangs_until: Duration,
    /// For rate limits: the percentage of each amount that the work did not use, reported through `spent`.
    pub refund_percent: Option<u32>,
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
}

impl Workload {
    /// Returns the name of the limit or lock with this index.
    pub fn name(limit: usize) -> String {
        format!("l{limit}")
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
