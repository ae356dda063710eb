//! Invariant 7: the pods allowed to run and the claims held concurrently fit the capacity, counted
//! from their grant records alone.
//!
//! The only input from limit statuses is the capacity while the new holder had its lease. A lease
//! that fit remains valid if the limit shrinks before the gate opens.

use super::Rule;
use crate::candidate::Candidate;
use crate::change::Change;
use crate::checker::Report;
use crate::claim::Claim;
use crate::cluster_state::ClusterState;
use crate::limit::Limit;
use crate::pod::Pod;
use crate::request::{Amount, RecordedLease};
use crate::version::{Kind, ObjectRef};
use crate::violation::Invariant;

/// Counts the holders at each grant.
pub(super) struct Physical;

impl Rule for Physical {
    fn check(&mut self, world: &ClusterState, change: &Change, report: &mut Report<'_>) {
        let (place, uid) = match change {
            Change::Pod(change) if change.became(Pod::is_told).is_some() => {
                (&change.place, &change.uid)
            }
            Change::Claim(change) if change.became(Claim::is_granted).is_some() => {
                (&change.place, &change.uid)
            }
            _ => return,
        };
        let record = world.candidate(uid).and_then(Candidate::record);
        // Token 0 means that a Disabled limit let the pod through uncounted. What is taken for a rate holds nothing.
        let counted = |lease: &&RecordedLease| lease.token != 0 && !lease.rate;
        let leases = record.into_iter().flat_map(|record| &record.leases);
        for lease in leases.filter(counted) {
            if let Some(message) = excess(world, uid, lease) {
                report.add(Invariant::Physical, place, message);
            }
        }
    }
}

fn excess(world: &ClusterState, uid: &str, lease: &RecordedLease) -> Option<String> {
    let incarnation = world.incarnation(&lease.limit, &lease.limit_uid);
    let limit = world
        .limit(&lease.limit)
        .or(incarnation.map(|it| &it.last))?;
    let running = running(world, &lease.limit, limit);
    let names = || {
        running
            .iter()
            .map(|(name, _)| name.as_str())
            .collect::<Vec<_>>()
            .join(", ")
    };
    if lease.limit.kind == Kind::Lock {
        let exclusive = running
            .iter()
            .any(|(_, amount)| *amount == Amount::Exclusive);
        return (exclusive && running.len() > 1).then(|| {
            format!(
                "with it {} pods run under {} and one of them excludes the others: {}",
                running.len(),
                lease.limit,
                names()
            )
        });
    }
    let granted = incarnation
        .and_then(|it| it.held.get(uid))
        .map_or(0, |held| held.capacity);
    let capacity = limit.slots.max(granted);
    let sum = running
        .iter()
        .fold(0_i64, |sum, (_, amount)| sum.saturating_add(amount.slots()));
    (sum > capacity).then(|| {
        format!(
            "with it pods with {sum} slots of {} run, and it has {capacity}: {}",
            lease.limit,
            names()
        )
    })
}

/// The pods that exist and may run, and the claims that hold, with a record that names this place and counts there.
pub(crate) fn running(
    world: &ClusterState,
    place: &ObjectRef,
    limit: &Limit,
) -> Vec<(String, Amount)> {
    let settled = world.places.get(place).map(|it| &it.settled);
    world
        .candidates()
        .filter(|(uid, holder)| {
            holder.may_work(limit)
                && !world.excused.contains(*uid)
                && !settled.is_some_and(|it| it.contains(*uid))
        })
        .filter_map(|(uid, holder)| {
            let lease = holder.record()?.lease_on(place).filter(|it| !it.rate)?;
            // A pod that a Disabled limit let through does not count until a recount has counted it. And a new limit does
            // not count a pod whose phase is terminal.
            let terminal = matches!(holder, Candidate::Pod(pod) if pod.last.is_terminal());
            let counts = lease.token != 0 && !terminal || limit.status.entry(uid).is_some();
            counts.then(|| (holder.name().to_owned(), lease.amount))
        })
        .collect()
}
