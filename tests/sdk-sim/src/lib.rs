//! Seeded workloads that drive the real SDK against the real controller, in virtual time.
//!
//! [`generate()`] and [`generate_focused`] each turn a seed into a [`Workload`]. [`check()`] runs it twice on the modelled
//! API server of `sluice-sim`, once with a dedicated claim per acquisition and once with every optimisation on, and
//! verifies safety, progress, errors, cost and the absence of leaks. One thread runs everything, so a seed replays
//! exactly. [`Outage`] and [`Disturbance`] check the options for an outage, which have no baseline. [`sweep`] runs
//! each operation of the SDK with one failed request, and on a slow server. [`PauseRun`] checks the election and the timers.
//! docs/internals/testing.md lists the assumptions.

mod check;
mod cluster;
mod connection;
mod disturbance;
pub mod fault;
mod generate;
mod impairment;
mod limit_spec;
mod outage;
mod outcome;
mod pauses;
mod proxy_response;
mod run;
pub mod sweep;
pub mod workload;

pub use check::{Violation, check, check_run, violations};
pub use cluster::{Cluster, config};
pub use connection::{Connection, Degradation};
pub use disturbance::Disturbance;
pub use generate::{Focus, generate, generate_focused};
pub use impairment::Impairment;
pub use limit_spec::NAMESPACE;
pub use outage::{Outage, OutageKind};
pub use outcome::{BackOff, Call, Failure, Outcome, Use};
pub use pauses::{PauseRun, Replicas};
pub use proxy_response::ProxyResponse;
pub use run::{Options, run};
pub use workload::Workload;
