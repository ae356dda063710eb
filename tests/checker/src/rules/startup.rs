//! Invariant 18: a startup limit never adopts a pod.
//!
//! `release` and `physical` check for how long such a limit counts the pods that it granted.

use super::Rule;
use crate::change::Change;
use crate::checker::Report;
use crate::cluster_state::ClusterState;
use crate::violation::Invariant;

/// Checks each status against the previous one.
pub(super) struct Startup;

impl Rule for Startup {
    fn check(&mut self, cluster: &ClusterState, change: &Change, report: &mut Report<'_>) {
        let Change::Limit(change) = change else {
            return;
        };
        let (Some(old), Some(new)) = (&change.old, &change.new) else {
            return;
        };
        if new.startup_seconds.is_none() {
            return;
        }
        for entry in new.status.entries().filter(|it| it.kind == "Pod") {
            let is_known = old.status.entry(&entry.uid).is_some() || change.fresh.contains(entry);
            if !is_known && !cluster.exempt_holders.contains(&entry.uid) {
                let message = format!("a startup limit adopted {}", entry.holder());
                report.add(Invariant::Startup, &change.object_ref, message);
            }
        }
    }
}
