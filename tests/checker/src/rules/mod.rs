//! The checker's rules: one module per invariant, or per pair of invariants that read the same
//! lists.
//!
//! A rule receives a change and the cluster state after it. It reports violations and modifies
//! neither.

mod batch;
mod capacity;
mod claim_end;
mod claim_lifecycle;
mod epoch;
pub(super) mod hold;
mod isolation;
mod names;
mod once;
mod open_gate;
mod physical;
mod priority;
mod rate;
mod recount;
mod release;
mod startup;
mod token;

use super::change::Change;
use super::checker::Report;
use super::cluster_state::ClusterState;
use super::scope::Scope;

pub(super) use physical::running;

/// A rule and its state.
pub(super) trait Rule {
    /// Checks a write. `cluster` is the state after it.
    fn check(&mut self, cluster: &ClusterState, change: &Change, report: &mut Report<'_>);
}

/// All rules that hold at every revision.
pub(super) fn all(scope: &Scope) -> Vec<Box<dyn Rule>> {
    vec![
        Box::new(capacity::Capacity::default()),
        Box::new(open_gate::OpenGate::new(scope)),
        Box::new(release::Release::new(scope)),
        Box::new(token::Token),
        Box::new(once::Once::default()),
        Box::new(physical::Physical),
        Box::new(recount::Recount),
        Box::new(isolation::Isolation),
        Box::new(batch::BatchChain),
        Box::new(epoch::Epoch),
        Box::new(claim_lifecycle::ClaimLifecycle),
        Box::new(hold::Hold),
        Box::new(priority::Priority::default()),
        Box::new(rate::Rate::default()),
        Box::new(names::Names::default()),
        Box::new(startup::Startup),
    ]
}
