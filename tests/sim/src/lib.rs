//! Deterministic simulation testing for Sluice.
//!
//! Several instances of the production controller (`sluice::controller::run`, including the ledger)
//! run against one modelled API server ([`server`]). Each has a dedicated runtime ([`process`]) and
//! uses the same trait as in a cluster ([`transport`]). Time is virtual, execution is
//! single-threaded, and all randomness derives from one seed, so a failing run replays exactly.
//! After every event, [`check`] verifies the durable state without access to controller internals.
//! [`simulation`] models everything else: users, kubelets, the network and their faults.
//!
//! This crate never waits on real time, never opens a socket and is not published. `tests/` covers
//! determinism and the detection of seeded bugs, and `../contract` the server's contract.

pub mod batch;
pub mod bugs;
pub mod check;
pub mod crash_points;
pub mod direct;
pub mod directed;
pub mod process;
pub mod run;
pub mod scenarios;
pub mod server;
pub mod simulation;
pub mod thread_pool;
pub mod transport;

pub use sluice::ledger::testing::rng;

/// Panics because the simulation itself has a bug.
#[allow(clippy::panic)]
pub(crate) fn bug(what: &str) -> ! {
    panic!("bug in the simulation: {what}")
}
