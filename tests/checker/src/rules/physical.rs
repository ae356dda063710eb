//! Invariant 7: the pods allowed to run and the claims held concurrently fit the capacity and have
//! disjoint slot names, according to their grant records alone.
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
            let faults = [excess(world, uid, lease), shared_name(world, uid, lease)];
            for message in faults.into_iter().flatten() {
                report.add(Invariant::Physical, place, message);
            }
        }
    }
}

/// Returns the current limit of a lease or, if that was deleted, the incarnation that granted it.
fn limit_of<'a>(world: &'a ClusterState, lease: &RecordedLease) -> Option<&'a Limit> {
    let incarnation = world.incarnation(&lease.limit, &lease.limit_uid);
    let limit = world.limit(&lease.limit);
    limit.or(incarnation.map(|it| &it.last)).map(AsRef::as_ref)
}

/// Checks that no other running holder has a name of this new holder's lease.
fn shared_name(world: &ClusterState, uid: &str, lease: &RecordedLease) -> Option<String> {
    if lease.slot_names.is_empty() {
        return None;
    }
    let place = &lease.limit;
    let holders = running_leases(world, place, limit_of(world, lease)?);
    let mut others = holders.filter(|(other, ..)| *other != uid);
    others.find_map(|(_, other, theirs)| {
        let mut names = lease.slot_names.iter();
        let name = names.find(|name| theirs.slot_names.contains(name))?;
        let other = other.name();
        Some(format!(
            "the name {name} of {place} is also held by {other}"
        ))
    })
}

fn excess(world: &ClusterState, uid: &str, lease: &RecordedLease) -> Option<String> {
    let incarnation = world.incarnation(&lease.limit, &lease.limit_uid);
    let limit = limit_of(world, lease)?;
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
    running_leases(world, place, limit)
        .map(|(_, holder, lease)| (holder.name().to_owned(), lease.amount))
        .collect()
}

/// Returns the UID, the holder and the recorded lease for each of the [`running`] holders.
fn running_leases<'a>(
    world: &'a ClusterState,
    place: &'a ObjectRef,
    limit: &'a Limit,
) -> impl Iterator<Item = (&'a str, Candidate<'a>, &'a RecordedLease)> {
    let settled = world.places.get(place).map(|it| &it.settled);
    world
        .candidates()
        .filter(move |(uid, holder)| {
            holder.may_work(limit)
                && !world.excused.contains(*uid)
                && !settled.is_some_and(|it| it.contains(*uid))
        })
        .filter_map(move |(uid, holder)| {
            let lease = holder.record()?.lease_on(place).filter(|it| !it.rate)?;
            // A pod that a Disabled limit let through does not count until a recount has counted it. And a new limit does
            // not count a pod whose phase is terminal.
            let terminal = matches!(holder, Candidate::Pod(pod) if pod.last.is_terminal());
            let counts = lease.token != 0 && !terminal || limit.status.entry(uid).is_some();
            counts.then_some((uid.as_str(), holder, lease))
        })
}
