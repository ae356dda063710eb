//! Invariant 8: attempts never decrease, and a new incarnation grants nothing before its recount.

use super::Rule;
use crate::change::{Change, HolderChange, LimitChange};
use crate::checker::Report;
use crate::cluster_state::ClusterState;
use crate::pod::Pod;
use crate::violation::Invariant;

/// Checks each version against the previous one.
pub(super) struct Recount;

impl Rule for Recount {
    fn check(&mut self, _: &ClusterState, change: &Change, report: &mut Report<'_>) {
        match change {
            Change::Pod(change) => attempt_never_decreases(change, report),
            Change::Limit(change) => no_grant_before_the_recount(change, report),
            // `claim_lifecycle` checks the attempts of claims.
            Change::Claim(_) | Change::Node => {}
        }
    }
}

fn attempt_never_decreases(change: &HolderChange<Pod>, report: &mut Report<'_>) {
    let (Some(old), Some(new)) = (&change.old, &change.new) else {
        return;
    };
    let message = match (old.attempt, new.attempt) {
        (Some(before), Some(after)) if after < before => format!("{before} decreased to {after}"),
        (Some(before), None) => {
            format!("{before} was overwritten with an invalid attempt")
        }
        _ => return,
    };
    report.add(Invariant::Recount, &change.object_ref, message);
}

fn no_grant_before_the_recount(change: &LimitChange, report: &mut Report<'_>) {
    let fenced = change.old.as_ref().is_some_and(|old| old.status.fenced);
    if fenced {
        return;
    }
    let Some(granted) = change.fresh.first() else {
        return;
    };
    let message = format!(
        "{} was given token {} while this incarnation had not yet fenced and adopted",
        granted.holder(),
        granted.token
    );
    report.add(Invariant::Recount, &change.object_ref, message);
}
