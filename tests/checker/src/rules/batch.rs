//! Invariant 9: each status write identifies the write it was computed from.

use super::Rule;
use crate::change::Change;
use crate::checker::Report;
use crate::cluster_state::ClusterState;
use crate::limit::Status;
use crate::violation::Invariant;

/// Checks the chain of batches of one incarnation.
pub(super) struct BatchChain;

impl Rule for BatchChain {
    fn check(&mut self, _: &ClusterState, change: &Change, report: &mut Report<'_>) {
        let Change::Limit(change) = change else {
            return;
        };
        let (Some(old), Some(new)) = (&change.old, &change.new) else {
            return;
        };

        let old = &old.status;
        let new = &new.status;
        let name = |batch: &Option<String>| batch.clone().unwrap_or_else(|| "none".into());
        if new.batch == old.batch {
            if ledger(old) != ledger(new) {
                let message = format!(
                    "its ledger was changed without a new batch (still {})",
                    name(&old.batch)
                );
                report.add(Invariant::BatchChain, &change.object_ref, message);
            }
        } else if old.batch.is_some() && new.previous_batch != old.batch {
            let message = format!(
                "batch {} was computed from {}, but written over {}",
                name(&new.batch),
                name(&new.previous_batch),
                name(&old.batch)
            );
            report.add(Invariant::BatchChain, &change.object_ref, message);
        }
    }
}

/// The part of a status that matters for decisions.
fn ledger(status: &Status) -> impl PartialEq {
    (
        status.leases.clone(),
        status.adopted.clone(),
        status.last_token,
        status.fenced,
        status.open,
    )
}
