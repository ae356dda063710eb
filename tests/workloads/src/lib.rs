//! Seeded workloads that drive the real SDK against the real controller, in virtual time.
//!
//! [`generate()`] turns a seed into a [`Workload`]. [`check()`] runs it twice on the modelled API server of `sluice-sim`,
//! once with a dedicated claim per acquisition and once with every optimisation on, and verifies safety, progress, cost
//! and the absence of leaks. One thread runs everything, so a seed replays exactly. docs/internals/testing.md lists the
//! assumptions.

mod check;
mod cluster;
mod generate;
mod outcome;
mod run;
mod store;
pub mod workload;

pub use check::{Violation, check, check_run};
pub use generate::generate;
pub use outcome::{Outcome, Use};
pub use run::{Options, run};
pub use workload::Workload;
