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
use crate::evidence::may_have_started;
use crate::limit::Limit;
use crate::pod::Pod;
use crate::request::{Amount, RecordedLease};
use crate::version::{Kind, ObjectRef};
use crate::violation::Invariant;

/// Counts the holders at each grant.
pub(super) struct Physical;

impl Rule for Physical {
    fn check(&mut self, cluster: &ClusterState, change: &Change, report: &mut Report<'_>) {
        let (object_ref, uid) = match change {
            Change::Pod(change) if change.became(Pod::is_granted).is_some() => {
                (&change.object_ref, &change.uid)
            }
            Change::Claim(change) if change.became(Claim::is_granted).is_some() => {
                (&change.object_ref, &change.uid)
            }
            _ => return,
        };
        let record = cluster.candidate(uid).and_then(Candidate::record);

        // Token 0 means that a Disabled limit admitted the pod without counting it. A take from a rate holds nothing.
        let counted = |lease: &&RecordedLease| lease.token != 0 && !lease.rate;
        let leases = record.into_iter().flat_map(|record| &record.leases);
        for lease in leases.filter(counted) {
            let faults = [
                excess(cluster, uid, lease),
                shared_name(cluster, uid, lease),
            ];
            for message in faults.into_iter().flatten() {
                report.add(Invariant::Physical, object_ref, message);
            }
        }
    }
}

/// Returns the current limit of a lease or, if that was deleted, the incarnation that granted it.
///
/// A startup limit's grant in flight stays valid until its successor's recount is complete. The
/// successor may count pods that the startup limit had released, which acts like a lower capacity.
fn limit_of<'a>(cluster: &'a ClusterState, lease: &RecordedLease) -> Option<&'a Limit> {
    let incarnation = cluster.incarnation(&lease.limit, &lease.limit_uid);
    let was_startup = incarnation.is_some_and(|it| it.last.startup_seconds.is_some());
    let limit = cluster.limit(&lease.limit);
    let limit = limit.filter(|it| !was_startup || it.uid == lease.limit_uid || it.status.fenced);
    limit.or(incarnation.map(|it| &it.last)).map(AsRef::as_ref)
}

/// Checks that no other running holder has a name of this new holder's lease.
fn shared_name(cluster: &ClusterState, uid: &str, lease: &RecordedLease) -> Option<String> {
    if lease.slot_names.is_empty() {
        return None;
    }
    let object_ref = &lease.limit;
    let holders = running_leases(cluster, object_ref, limit_of(cluster, lease)?);
    let mut others = holders.filter(|(other, ..)| *other != uid);
    others.find_map(|(_, other, theirs)| {
        let mut names = lease.slot_names.iter();
        let name = names.find(|name| theirs.slot_names.contains(name))?;
        let other = other.name();
        Some(format!(
            "the name {name} of {object_ref} is also held by {other}"
        ))
    })
}

fn excess(cluster: &ClusterState, uid: &str, lease: &RecordedLease) -> Option<String> {
    let incarnation = cluster.incarnation(&lease.limit, &lease.limit_uid);
    let limit = limit_of(cluster, lease)?;
    let running = running(cluster, &lease.limit, limit);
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
                "after this grant, {} holders run under {} and one of them excludes the others: {}",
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
            "after this grant, holders use {sum} slots of {}, but the capacity is {capacity}: {}",
            lease.limit,
            names()
        )
    })
}

/// Returns the existing pods that may run and the held claims whose record names this limit and counts against it.
pub(crate) fn running(
    cluster: &ClusterState,
    object_ref: &ObjectRef,
    limit: &Limit,
) -> Vec<(String, Amount)> {
    running_leases(cluster, object_ref, limit)
        .map(|(_, holder, lease)| (holder.name().to_owned(), lease.amount))
        .collect()
}

/// Returns the UID, the holder and the recorded lease for each of the [`running`] holders.
fn running_leases<'a>(
    cluster: &'a ClusterState,
    object_ref: &'a ObjectRef,
    limit: &'a Limit,
) -> impl Iterator<Item = (&'a str, Candidate<'a>, &'a RecordedLease)> {
    let settled = cluster.limits.get(object_ref).map(|it| &it.settled);
    cluster
        .candidates()
        .filter(move |(uid, holder)| {
            holder.may_work(limit)
                && !cluster.exempt_holders.contains(*uid)
                && !settled.is_some_and(|it| it.contains(*uid))
        })
        .filter_map(move |(uid, holder)| {
            let lease = holder
                .record()?
                .lease_on(object_ref)
                .filter(|it| !it.rate)?;
            // A pod that a Disabled limit admitted does not count until a recount adopts it. A new limit also does not
            // count a pod in a terminal phase.
            let terminal = matches!(holder, Candidate::Pod(pod) if pod.last.is_terminal());
            let counts = lease.token != 0 && !terminal || limit.status.entry(uid).is_some();
            // A startup limit counts only the pods that it granted itself, until they have started.
            let is_exempt = matches!(holder, Candidate::Pod(pod) if limit.startup_seconds.is_some()
                && (lease.limit_uid != limit.uid || may_have_started(cluster, object_ref, limit, pod)));
            (counts && !is_exempt).then_some((uid.as_str(), holder, lease))
        })
}
