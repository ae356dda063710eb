//! A black-box history checker that verifies Sluice's invariants from object versions alone.
//!
//! [`HistoryChecker`] checks writes incrementally, and [`check`] checks a whole [`History`].
//! [`check_quiescent`] checks the final state of a run after faults have stopped. [`check_holder_intervals`]
//! compares holders' logs with the history. [`History::transcript`] and [`History::summary`]
//! produce human-readable output.
//!
//! The simulation, the chaos tests and the tests on a real control plane all use this crate. It
//! shares no code with the product, not even annotation names or the grammar. It has no IO and no
//! clock; `sluice-testenv` reads histories from etcd. Times are the server's write timestamps in
//! whole seconds, and ambiguity is resolved in favour of the product. The simulation has exact
//! times, and also checks that a pod's presumed termination settles for `settleSeconds`.
//!
//! The checker assumes that the API server never reuses a UID and that its clock goes backwards
//! only on a restore. It also assumes that a watch delivers writes in order, and that no controller
//! overestimates the server's clock, unless a test declares otherwise. Names and sessions may
//! repeat: a claim is identified by its UID, and two holders that use the same claim count as two.
//!
//! Each [`Invariant`] has at least one invalid test history that must be reported under its number.
//! Valid histories must pass.
//!
//! ```
//! use serde_json::json;
//! use sluice_checker::{Assumptions, History, Invariant, Kind, ObjectRef, Scope, check};
//!
//! let limit = ObjectRef::new(Kind::Limit, "team-a", "gpu");
//! let lease = |pod: &str, token: u64| json!({"uid": pod, "name": pod, "slots": 1, "token": token});
//! let status = json!({"fenced": true, "lastToken": 2, "leases": [lease("a", 1), lease("b", 2)]});
//! let object = json!({"metadata": {"uid": "gpu-1"}, "spec": {"slots": 1}, "status": status});
//! let history = History::from_writes(Scope::Everything, 1, [(1, limit, Some(object))]);
//! let violations = check(&history, &Assumptions::none());
//! assert!(violations.iter().any(|it| it.invariant == Invariant::Capacity));
//! ```

mod assumptions;
#[cfg(test)]
mod builder;
mod candidate;
mod change;
mod checker;
#[allow(
    missing_docs,
    reason = "fields and variants mirror the custom resources"
)]
mod claim;
mod cluster_state;
mod evidence;
mod grammar;
mod holder_logs;
mod intervals;
mod job;
#[allow(
    missing_docs,
    reason = "fields and variants mirror the custom resources"
)]
mod limit;
#[allow(
    missing_docs,
    reason = "fields and variants mirror the custom resources"
)]
mod pod;
mod quiescence;
#[allow(
    missing_docs,
    reason = "fields and variants mirror the custom resources"
)]
mod request;
mod resolve;
mod rules;
mod scenario;
mod scope;
mod slot_names;
mod summary;
#[cfg(test)]
mod tests;
mod transcript;
mod version;
mod violation;
mod waiters;
mod worker;
mod write;

pub use assumptions::Assumptions;
pub use checker::{HistoryChecker, check};
pub use holder_logs::{HolderInterval, check_holder_intervals};
pub use intervals::LeaseInterval;
pub use quiescence::check_quiescent;
pub use scenario::{Held, Outcome, Scenario, Step};
pub use scope::Scope;
pub use summary::{LimitSummary, Summary};
pub use version::{History, Kind, ObjectRef, Version};
pub use violation::{Invariant, Violation};
pub use write::Write;

/// The checker's object types, for tests that build them from plain values.
pub mod objects {
    pub use crate::claim::{Claim, Phase};
    pub use crate::grammar::Mention;
    pub use crate::limit::{Allows, Decay, Level, Limit, Mode, Status};
    pub use crate::pod::Pod;
    pub use crate::request::{Amount, Attempt, Entry, Record, RecordedLease};
}
