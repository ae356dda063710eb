//! Generates workloads from seeds.
//!
//! A mixed workload combines random requests. A focused workload has few requests, and varies the environment of one
//! guarantee: starvation and lost rate need background loops that run for longer than a mixed workload can afford.

mod builder;
mod contention;
mod disruptions;
mod mixed;
mod rates;

pub use mixed::generate;

use crate::workload::Workload;
use builder::Builder;

/// The subject of a focused workload. Its discriminant is the last digit of the seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Focus {
    /// Finite tasks compete with the pooled claims of loops.
    Pools,
    /// One request is queued behind many others of its process.
    Crowd,
    /// Requests try once, or have short timeouts.
    Tries,
    /// A process calls `back_off`.
    BackOff,
    /// Calls use more than they took.
    Debt,
    /// Busy and light clients share a rate.
    Sharing,
    /// A limit is edited, deleted or recreated while it is in use.
    Changes,
    /// A killed process restarts with the same `id` or lock manager holder.
    Restart,
    /// The network stalls.
    Stall,
    /// A busy client continues after a disruption.
    Recovery,
}

impl Focus {
    /// Returns the focus of a seed.
    pub fn of(seed: u64) -> Self {
        match seed % 10 {
            0 => Self::Pools,
            1 => Self::Crowd,
            2 => Self::Tries,
            3 => Self::BackOff,
            4 => Self::Debt,
            5 => Self::Sharing,
            6 => Self::Changes,
            7 => Self::Restart,
            8 => Self::Stall,
            _ => Self::Recovery,
        }
    }
}

/// Returns the focused workload of a seed.
pub fn generate_focused(seed: u64) -> Workload {
    let mut builder = Builder::new(seed);
    match Focus::of(seed) {
        Focus::Pools => builder.pools(),
        Focus::Crowd => builder.crowd(),
        Focus::Tries => builder.tries(),
        Focus::BackOff => builder.back_off(),
        Focus::Debt => builder.debt(),
        Focus::Sharing => builder.sharing(),
        Focus::Changes => builder.changes(),
        Focus::Restart => builder.restart(),
        Focus::Stall => builder.stall(),
        Focus::Recovery => builder.recovery(),
    }
    builder.finish()
}
