//! Lease-based leader election: one controller is active while the others keep their caches warm.
//!
//! The election provides failover and keeps controllers from interfering with each other's writes.
//! Safety never depends on it: double grants are prevented by compare-and-swap, the CRD validation
//! rules, attempts and epochs (docs/internals/design.md, section 3).
//!
//! [`decide()`] is a pure function from the observed Lease, the local monotonic clock and the
//! settings to a [`Step`]. [`stand`] is the task that executes those steps against a
//! [`LeaseStore`]. The result is a [`Mandate`], a time-limited permission that every writer checks
//! first. Its duration is measured from the *start* of the attempt that won it.
//!
//! The election never relies on another machine's clock; timestamps in the Lease are informational.
//! Every write is a compare-and-swap, and a leader never acts after its mandate expires.
//!
//! The Lease is compatible with client-go: `kubectl get lease` displays it, and a client-go elector
//! on the same object would respect it. Tested by a case table (`decide_tests`), random
//! two-candidate histories (`history_tests`), an in-memory store (`task_tests`), and on a real control
//! plane (`tests/it/election.rs`).
//!
//! kube has no election. This one also assigns the epoch, and runs in the simulation.

mod decide;
mod grace;
mod heartbeat;
mod mandate;
mod record;
mod takeover;
mod task;
mod timing;

#[cfg(test)]
mod decide_tests;
#[cfg(test)]
mod history_tests;
#[cfg(test)]
mod task_tests;

pub use decide::{Answer, Instants, Loss, Reconciler, State, Step, decide};
pub use heartbeat::{HUNG_AFTER, Heartbeat};
pub(crate) use mandate::changed;
pub use mandate::{Mandate, MandateSeen};
pub use record::{EPOCH_ANNOTATION, LeaseObject, Record, manifest, read};
pub use task::{Candidate, LeaseFailure, LeaseNews, LeaseStore, stand};
pub use timing::{Mono, Timing, TimingError};
