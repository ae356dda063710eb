//! Describes the problems of unhealthy holders for an explanation. Tested in `tests/it/cli/why/unhealthy.rs`.

use std::collections::BTreeSet;

use super::State;
use super::advice::Advice;
use crate::cli::args::Server;
use crate::cli::query::model::health::Severity;
use crate::cli::query::model::leases;
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::read::limits;
use crate::cli::query::read::snapshot::Snapshot;
use crate::cli::query::read::unhealthy::{self, Unhealthy};
use crate::ledger::{LimitKey, LimitObject, Micros, Reason, Uid};

/// Returns the unhealthy holders that may be blocking a waiting request.
pub(super) async fn blocking(
    server: &Server,
    request: &RequestInfo,
    snapshot: &Snapshot,
) -> Vec<Unhealthy> {
    let uid = &request.view.uid;
    let full = snapshot.cause(uid).and_then(|cause| cause.limit().cloned());
    let keys = snapshot
        .demand(uid)
        .into_iter()
        .map(|(key, _)| key)
        .collect();
    let mut limits = existing(snapshot, &keys);
    let is_full = |key: &LimitKey| full.as_ref() == Some(key);
    // A holder that needs proof will also block the request, even at a limit that is not the
    // current cause.
    limits.retain(|limit| is_full(&limit.key) || unhealthy::requires_proof(limit));

    let mut found = inspect(server, &limits, None).await;
    found.retain(|holder| {
        holder.lease.uid != *uid && (holder.needs_proof || is_full(&holder.limit))
    });
    found
}

/// Describes the problems of a pod that holds slots. For a workload, also describes the other holders of the same limits that need
/// proof, because the pod that represents the workload may be a healthy one.
pub(super) async fn of_holder(
    server: &Server,
    pod: &RequestInfo,
    state: State,
    snapshot: &Snapshot,
    is_workload: bool,
) -> Advice {
    let uid = &pod.view.uid;
    let mut keys: BTreeSet<LimitKey> = pod
        .view
        .granted
        .iter()
        .flat_map(|granted| granted.leases.iter())
        .map(|lease| lease.limit.clone())
        .collect();
    let held = super::classify::entries(snapshot, uid);
    keys.extend(held.into_iter().map(|(limit, ..)| limit.key.clone()));

    let only = (!is_workload).then_some(uid);
    let mut found = inspect(server, &existing(snapshot, &keys), only).await;
    let is_own = |holder: &Unhealthy| holder.lease.uid == *uid;
    found.retain(|holder| holder.needs_proof || (is_own(holder) && state == State::Held));

    let mut advice = Advice::default();
    let is_unconfirmed = |holder: &Unhealthy| holder.problem.severity == Severity::Unconfirmed;
    if found
        .iter()
        .any(|holder| is_own(holder) && holder.needs_proof && is_unconfirmed(holder))
    {
        advice.reason = Some(Reason::AwaitingProof);
    }

    // Each limit reports the same problem, unless it needs a separate release.
    let mut described = BTreeSet::new();
    found.retain(|holder| holder.needs_proof || described.insert(holder.lease.uid.clone()));
    // The message already quotes the scheduler.
    if pod.unscheduled.is_some() {
        let own = found.extract_if(.., |holder| is_own(holder) && !holder.needs_proof);
        for remedy in own.filter_map(|holder| holder.remedy()) {
            advice.diagnosis.merge(remedy.advice);
        }
    }
    advice.diagnosis.merge(unhealthy::diagnose(&found));
    advice
}

/// Describes the leases of a pod that no longer exists.
pub(crate) async fn of_missing_pod(server: &Server, name: &str) -> Vec<String> {
    let all = limits::list_visible(server).await;
    let Some(uid) = all
        .iter()
        .flat_map(leases::entries)
        .map(|(lease, _)| lease)
        .find(|lease| lease.name.as_str() == name && lease.namespace.as_str() == server.namespace)
        .map(|lease| lease.uid.clone())
    else {
        return Vec::new();
    };

    let all: Vec<&LimitObject> = all.iter().collect();
    unhealthy::messages(&inspect(server, &all, Some(&uid)).await)
}

fn existing<'a>(snapshot: &'a Snapshot, keys: &BTreeSet<LimitKey>) -> Vec<&'a LimitObject> {
    keys.iter()
        .filter_map(|key| snapshot.limits.get(key))
        .collect()
}

async fn inspect(server: &Server, limits: &[&LimitObject], only: Option<&Uid>) -> Vec<Unhealthy> {
    let now = Micros(server.clock.micros());
    unhealthy::inspect(&server.client, limits, only, now)
        .await
        .unhealthy
}
