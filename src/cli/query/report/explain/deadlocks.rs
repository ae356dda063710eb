//! Finds the updates and scale-downs that are waiting for their own pods, for the list of problems.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use kube::Client;

use super::rollout::{OwnWait, READY_WITHIN, StuckRollout};
use crate::cli::query::model::diagnosis::Diagnosis;
use crate::cli::query::model::leases;
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::model::workload::DEPLOYMENT;
use crate::cli::query::read::snapshot::Snapshot;
use crate::ledger::bounds::COUNTED_WITHIN;
use crate::ledger::{Name, Uid};

/// The maximum number of workloads to inspect. Each costs one API request.
pub(crate) const ROLLOUTS_MAX: usize = 20;

/// The diagnosis of each stuck workload, by its newest waiting pod.
pub(crate) type Deadlocks = BTreeMap<Uid, (StuckRollout, Diagnosis)>;

/// The namespace and the owner of a pod.
type Owner<'a> = (&'a Name, &'a Option<String>);

/// A workload that cannot continue with the slots that are free now.
type Stuck<'a> = (OwnWait<'a>, StuckRollout, Diagnosis);

/// Returns the stuck workloads among the first [`ROLLOUTS_MAX`] candidates.
pub(crate) async fn find(client: &Client, snapshot: &Snapshot) -> Deadlocks {
    let mut found = inspect(client, snapshot).await;
    let blocked = owners(&found);
    // Rollouts that share a spare slot take turns, and finish unaided.
    found.retain(|(wait, stuck, _)| {
        stuck.is_deadlocked
            || (wait.workload.kind == DEPLOYMENT && !expects_release(wait, &blocked, snapshot))
    });
    let described = found.into_iter().map(|(wait, stuck, mut diagnosis)| {
        diagnosis.facts.extend(wait.evidence());
        (wait.pod.view.uid.clone(), (stuck, diagnosis))
    });
    described.collect()
}

/// Returns whether [`find`] has any workload to inspect.
pub(crate) fn may_need_requests(snapshot: &Snapshot) -> bool {
    !newest_waiting(snapshot).is_empty()
}

/// Explains one wait. As in [`find`], a rollout that only waits for its turn is not stuck.
pub(super) async fn diagnose(
    client: &Client,
    wait: &OwnWait<'_>,
    snapshot: &Snapshot,
) -> Option<(Option<StuckRollout>, Diagnosis)> {
    let (stuck, diagnosis) = wait.diagnose(client).await?;
    let mut blocked = BTreeSet::from([owner(wait.pod)]);
    let is_blocked_by_others = stuck.as_ref().is_some_and(|stuck| !stuck.is_deadlocked);
    if !is_blocked_by_others || !expects_release(wait, &blocked, snapshot) {
        return Some((stuck, diagnosis));
    }

    // The other rollout may be stuck itself, which costs further requests to find out.
    blocked.extend(owners(&inspect(client, snapshot).await));
    Some(if expects_release(wait, &blocked, snapshot) {
        (None, wait.diagnose_turn())
    } else {
        (stuck, diagnosis)
    })
}

async fn inspect<'a>(client: &Client, snapshot: &'a Snapshot) -> Vec<Stuck<'a>> {
    let mut found = Vec::new();
    for wait in candidates(snapshot) {
        if let Some((Some(stuck), diagnosis)) = wait.diagnose(client).await {
            found.push((wait, stuck, diagnosis));
        }
    }
    found
}

fn owners<'a>(found: &[Stuck<'a>]) -> BTreeSet<Owner<'a>> {
    found.iter().map(|(wait, ..)| owner(wait.pod)).collect()
}

fn owner(pod: &RequestInfo) -> Owner<'_> {
    (&pod.view.namespace, &pod.owner)
}

/// Returns the newest waiting pod of each workload that also has a running one.
fn newest_waiting(snapshot: &Snapshot) -> Vec<&RequestInfo> {
    let running: BTreeSet<_> = snapshot
        .requests
        .values()
        .filter(|pod| pod.view.is_gate_open())
        .map(|pod| owner(pod))
        .collect();
    let mut waiting: Vec<&RequestInfo> = snapshot
        .waiting_requests()
        .filter(|(view, _)| snapshot.now.since(view.arrival) >= COUNTED_WITHIN)
        .filter_map(|(view, _)| snapshot.requests.get(&view.uid).map(AsRef::as_ref))
        .filter(|pod| running.contains(&owner(pod)))
        .collect();
    waiting.sort_by_key(|pod| (owner(pod), Reverse(pod.view.arrival)));
    waiting.dedup_by_key(|pod| owner(pod));
    waiting
}

/// Returns the newest pod of each workload that is waiting for its own slots. Probable standbys come
/// last, so that they displace no rollout.
fn candidates(snapshot: &Snapshot) -> Vec<OwnWait<'_>> {
    let mut candidates: Vec<OwnWait<'_>> = newest_waiting(snapshot)
        .into_iter()
        .filter_map(|pod| OwnWait::of(pod, snapshot))
        .collect();
    candidates.sort_by_cached_key(|wait| {
        let has_one_template = wait
            .own_holders()
            .all(|holder| holder.template == wait.pod.template);
        (has_one_template, Reverse(wait.pod.view.arrival))
    });
    candidates.truncate(ROLLOUTS_MAX);
    candidates
}

/// Returns whether a holder is terminating, or has recently started in a rollout that is not `blocked`.
fn expects_release(wait: &OwnWait<'_>, blocked: &BTreeSet<Owner<'_>>, snapshot: &Snapshot) -> bool {
    let recent: BTreeSet<&Uid> = snapshot
        .limits
        .values()
        .flat_map(leases::entries)
        .filter(|(lease, _)| snapshot.now.since(lease.granted_at) < READY_WITHIN)
        .map(|(lease, _)| &lease.uid)
        .collect();
    let is_rolling_out = |pod: &RequestInfo| {
        let is_of_other_template =
            |other: &RequestInfo| owner(other) == owner(pod) && other.template != pod.template;
        recent.contains(&pod.view.uid)
            && !blocked.contains(&owner(pod))
            && wait.holders().any(is_of_other_template)
    };
    wait.holders()
        .any(|pod| pod.view.deleting || is_rolling_out(pod))
}

#[cfg(test)]
#[path = "deadlocks_tests.rs"]
mod tests;
