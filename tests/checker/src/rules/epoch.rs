//! Invariant 11: leadership terms are sequential, and each has one leader.

use super::Rule;
use crate::change::Change;
use crate::checker::Report;
use crate::cluster_state::ClusterState;
use crate::violation::Invariant;

/// Checks the epochs of one incarnation.
pub(super) struct Epoch;

impl Rule for Epoch {
    fn check(&mut self, _: &ClusterState, change: &Change, report: &mut Report<'_>) {
        let Change::Limit(change) = change else {
            return;
        };
        let (Some(old), Some(new)) = (&change.old, &change.new) else {
            return;
        };

        let old = &old.status;
        let new = &new.status;
        let name = |leader: &Option<String>| leader.clone().unwrap_or_else(|| "nobody".into());
        if new.epoch < old.epoch {
            let message = format!(
                "epoch {} of {} was written over epoch {} of {}",
                new.epoch,
                name(&new.leader),
                old.epoch,
                name(&old.leader)
            );
            report.add(Invariant::Epoch, &change.object_ref, message);
        } else if new.epoch == old.epoch && new.leader != old.leader {
            let message = format!(
                "epoch {} has two leaders, {} and {}",
                new.epoch,
                name(&old.leader),
                name(&new.leader)
            );
            report.add(Invariant::Epoch, &change.object_ref, message);
        }
    }
}
