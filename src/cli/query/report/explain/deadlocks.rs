//! Finds the Deployments whose rolling update cannot finish, for the list of problems.
//!
//! Candidates are selected from the snapshot alone, so standby replicas cause no API request.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use kube::Client;

use super::rollout::{DEPLOYMENT, Inspector};
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::read::snapshot::Snapshot;
use crate::ledger::Uid;
use crate::ledger::bounds::COUNTED_WITHIN;

/// The maximum number of rollouts to inspect. Each costs a few API requests.
pub(in crate::cli) const ROLLOUTS_MAX: usize = 20;

/// The cause and the remedies of each deadlock, by its newest waiting pod.
pub(in crate::cli) type Deadlocks = BTreeMap<Uid, String>;

/// Returns the deadlocks among the newest [`ROLLOUTS_MAX`] rollouts that are waiting for slots.
pub(in crate::cli) async fn find(client: &Client, snapshot: &Snapshot) -> Deadlocks {
    let mut inspector = Inspector::new(client, snapshot);
    let mut deadlocks = Deadlocks::new();
    for pod in candidates(snapshot) {
        if let Some(diagnosis) = inspector.diagnose(pod).await
            && diagnosis.is_deadlock
        {
            deadlocks.insert(pod.view.uid.clone(), diagnosis.advice);
        }
    }
    deadlocks
}

/// Returns the newest pod of each Deployment that does not fit beside its pods of another template.
fn candidates(snapshot: &Snapshot) -> Vec<&RequestInfo> {
    let ledger = &snapshot.ledger;
    let mut running: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for pod in snapshot.requests.values() {
        if pod.view.is_gate_open()
            && pod
                .workload
                .as_ref()
                .is_some_and(|owner| owner.kind == DEPLOYMENT)
        {
            running
                .entry((&pod.view.namespace, &pod.owner))
                .or_default()
                .insert(&pod.template);
        }
    }

    let mut waiting: Vec<_> = ledger
        .waiting_requests()
        .filter(|(view, _)| snapshot.now.since(view.arrival) >= COUNTED_WITHIN)
        .filter_map(|(view, limit)| Some((&**snapshot.requests.get(&view.uid)?, limit?)))
        .collect();
    waiting.sort_by_key(|(pod, _)| Reverse(pod.view.arrival));

    let mut checked = BTreeSet::new();
    let mut candidates = Vec::new();
    for (pod, limit) in waiting {
        let deployment = (&pod.view.namespace, &pod.owner);
        if candidates.len() < ROLLOUTS_MAX
            && let Some(templates) = running.get(&deployment)
            && templates.iter().any(|template| **template != pod.template)
            && checked.insert(deployment)
            && let Some(capacity) = ledger.workload_capacity(&pod.view.uid, &limit)
            && capacity.is_exhausted()
        {
            candidates.push(pod);
        }
    }
    candidates
}

#[cfg(test)]
#[path = "deadlocks_tests.rs"]
mod tests;
