//! Replays jobs that last minutes to days through the ledger, in virtual time and without latency.
//!
//! The liveness tests (`tests/histories/liveness`) and the `queue` benchmark share this
//! module. Times are milliseconds since the start of the workload.

mod cluster;
mod idle;

pub use cluster::Cluster;
pub use idle::idle_percent;

use super::rng::Rng;
use crate::{Admits, Amount, LimitKey, LimitSpec, SlotCount};

/// One minute.
pub const MINUTE: u64 = 60_000;
/// One hour.
pub const HOUR: u64 = 60 * MINUTE;
/// One day.
pub const DAY: u64 = 24 * HOUR;

/// Limits, and the jobs that compete for them.
#[derive(Clone, Debug, Default)]
pub struct Workload {
    /// The limits and locks. The entry of a worker limit has its family's spec.
    pub limits: Vec<(LimitKey, LimitSpec)>,
    /// The jobs, in order of arrival.
    pub jobs: Vec<Job>,
    /// The times at which the leader is replaced by a new process, in ascending order.
    pub restarts: Vec<u64>,
}

/// One request, and the duration of its work.
#[derive(Clone, Debug, Default)]
pub struct Job {
    /// The object that makes the request.
    pub kind: JobKind,
    /// The creation time.
    pub arrival: u64,
    /// The time from the grant to the release.
    pub duration: u64,
    /// The requested amounts, each with an index into [`Workload::limits`].
    pub demand: Vec<(usize, Amount)>,
    /// The number of the namespace.
    pub namespace: u64,
    /// The priority.
    pub priority: i32,
}

/// The object that makes a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum JobKind {
    /// A pod that runs to completion.
    #[default]
    Pod,
    /// A claim, which its client renews.
    Claim,
    /// A pod of the namespace's only Deployment.
    Service,
}

impl Workload {
    /// Adds a limit or lock that serves all namespaces, and returns its index.
    pub fn add_limit(&mut self, key: LimitKey, spec: LimitSpec) -> usize {
        let admits = Admits::All;
        self.limits.push((key, LimitSpec { admits, ..spec }));
        self.limits.len() - 1
    }

    /// Returns the capacity of each limit.
    pub fn capacities(&self) -> Vec<SlotCount> {
        self.limits.iter().map(|(_, spec)| spec.capacity).collect()
    }
}

impl Job {
    /// Returns whether the job fits into the free slots of each limit.
    pub fn fits(&self, free: &[SlotCount]) -> bool {
        let mut demand = self.demand.iter();
        demand.all(|(limit, amount)| free[*limit] >= amount.held())
    }

    /// Subtracts the job's demand from the free slots.
    pub fn acquire(&self, free: &mut [SlotCount]) {
        for (limit, amount) in &self.demand {
            free[*limit] = free[*limit].saturating_sub(amount.held());
        }
    }

    /// Adds the job's demand to the free slots.
    pub fn release(&self, free: &mut [SlotCount]) {
        for (limit, amount) in &self.demand {
            free[*limit] += amount.held();
        }
    }
}

/// Returns a duration of one minute to `longest`, with each order of magnitude equally likely.
pub fn random_duration(rng: &mut Rng, longest: u64) -> u64 {
    let most = longest >> rng.roll(u64::from((longest / MINUTE).ilog2()));
    rng.between(most / 2, most)
}
