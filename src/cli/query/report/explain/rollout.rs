//! Advice for pods that are blocked by other pods of the same Deployment or StatefulSet.
//!
//! Either the workload has more replicas than there are slots, or a rolling update is deadlocked:
//! the old pods hold the slots, and the Deployment keeps them until new pods are ready.
//! `tests/it/cli/rollouts.rs` and `advice.rs` verify that the advice works.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::{Deployment, ReplicaSet, StatefulSet};
use kube::api::Api;

use super::rollout_remedy::Rollout;
use crate::cli::args::Server;
use crate::cli::query::model::request::{self, RequestInfo};
use crate::cli::query::model::workload::Workload;
use crate::cli::query::read::lookup;
use crate::cli::query::read::snapshot::Snapshot;
use crate::ledger::{Cause, HolderKind, Lease, LimitKind, LimitState, Name, RequestState, Uid};

/// The annotation that holds the template revision of a Deployment or ReplicaSet.
const REVISION: &str = "deployment.kubernetes.io/revision";

/// Why a pod waits for its own workload.
pub(in crate::cli) struct Diagnosis {
    /// The cause and the commands that resolve it.
    pub(in crate::cli) advice: String,
    /// Whether an update cannot finish. Otherwise the pod may be an intended standby.
    pub(in crate::cli) is_deadlock: bool,
}

/// Returns a diagnosis if the pod cannot start until another pod of its Deployment or StatefulSet
/// terminates.
pub(in crate::cli) async fn diagnose(
    server: &Server,
    pod: &RequestInfo,
    snapshot: &Snapshot,
) -> Option<Diagnosis> {
    let is_supported = |it: &&Workload| matches!(it.kind, "Deployment" | "StatefulSet");
    let workload = pod.workload.as_ref().filter(is_supported)?;
    let Some(RequestState::Waiting(Some(Cause::NoRoom(full) | Cause::NamespaceFull(full)))) =
        snapshot.ledger.request_state(&pod.view.uid)
    else {
        return None;
    };

    let limit = snapshot.limits.get(&full)?;
    let status = limit.status.read()?;
    let spec = limit.spec.read()?;
    let mut capacity = snapshot.ledger.workload_capacity(&pod.view.uid, &full)?;
    let local = local_holders(server, status, &pod.view.namespace).await?;
    let own = local
        .values()
        .filter(|it| it.workload.as_ref() == Some(workload));
    let holders: Vec<&RequestInfo> = own.collect();
    let is_own = |uid: &Uid| {
        local
            .get(uid)
            .is_some_and(|it| it.workload.as_ref() == Some(workload))
    };
    let leases = || status.entries().filter(|lease| is_own(&lease.uid));
    let is_old = |holder: &RequestInfo| holder.template != pod.template;
    let old = leases().filter(|lease| local.get(&lease.uid).is_some_and(is_old));
    let old_request = old
        .map(|lease| lease.amount.units())
        .max()
        .unwrap_or(capacity.requested);
    capacity.held = leases().map(|lease| lease.amount.units()).sum();

    let others = capacity.holders.iter().filter(|uid| !is_own(uid));
    let others = others.filter_map(|uid| {
        local
            .get(uid)
            .or_else(|| snapshot.requests.get(uid).map(AsRef::as_ref))
    });
    let long_running: Vec<&RequestInfo> = others.chain(holders.iter().copied()).collect();
    if !capacity.is_exhausted() || !is_at_rest(server, &long_running).await {
        return None;
    }

    let outside = limit.outside.map_or(0, |report| report.units);
    let used = status.held().saturating_add(outside);
    let has_size = full.kind == LimitKind::Limit && spec.names.is_none();
    let (is_current, rollout) = match workload.kind {
        "Deployment" => read_deployment(server, workload, pod, &holders).await?,
        _ => (
            true,
            read_stateful_set(server, workload, pod, &holders).await?,
        ),
    };
    let rollout = Rollout {
        running: u64::try_from(holders.len()).ok()?,
        old_request,
        used_by_others: has_size.then(|| used.saturating_sub(capacity.held)),
        capacity,
        ..rollout
    };

    let blockers = if used == rollout.capacity.held {
        "all holders are"
    } else {
        "the slots that it needs are held by"
    };
    let remedy = rollout.remedy(workload, pod.view.namespace.as_str(), &full);
    let is_deadlock = remedy.is_some() && !rollout.is_same_template;
    let advice = match remedy {
        Some(remedy) => format!("{blockers} pods of the same {workload}, {remedy}"),
        None if is_current => return None,
        None => format!(
            "the pod was created from an earlier template of {workload} and will be replaced"
        ),
    };
    Some(Diagnosis {
        advice,
        is_deadlock,
    })
}

/// Reads the pods of one namespace that hold a limit. Returns `None` if one is missing, because it
/// may belong to the workload, and would make the advised numbers wrong.
async fn local_holders(
    server: &Server,
    status: &LimitState,
    namespace: &Name,
) -> Option<BTreeMap<Uid, RequestInfo>> {
    let is_local_pod = |it: &&Lease| it.kind == HolderKind::Pod && it.namespace == *namespace;
    let keys = request::keys(status.entries().filter(is_local_pod));
    let mut found = lookup::by_uid(&server.client, HolderKind::Pod, &keys).await;
    keys.into_keys()
        .map(|uid| Some((uid.clone(), found.remove(&uid)??)))
        .collect()
}

/// Returns `true` if none of these holders is starting, terminating or about to be removed.
async fn is_at_rest(server: &Server, holders: &[&RequestInfo]) -> bool {
    let mut templates: BTreeMap<(&str, &str), Vec<Option<&str>>> = BTreeMap::new();
    for holder in holders {
        if !holder.view.progress.ready || holder.view.deleting {
            return false;
        }
        if let Some(workload) = holder
            .workload
            .as_ref()
            .filter(|it| it.kind == "Deployment")
        {
            let key = (holder.view.namespace.as_str(), workload.name.as_str());
            templates
                .entry(key)
                .or_default()
                .push(holder.template.as_deref());
        }
    }

    // With `minReadySeconds`, an old pod outlasts the start of its replacement.
    templates.retain(|_, pods| pods.iter().any(|template| Some(template) != pods.first()));
    for ((namespace, name), pods) in templates {
        let deployments: Api<Deployment> = Api::namespaced(server.client.clone(), namespace);
        let deployment = deployments.get(name).await.ok();
        let rollout = deployment.as_ref().and_then(Rollout::of);
        let running = u64::try_from(pods.len()).unwrap_or(u64::MAX);
        if rollout.is_none_or(|rollout| running > rollout.min_available()) {
            return false;
        }
    }
    true
}

/// Reads the Deployment of a waiting pod. Also returns whether the pod has the current template.
async fn read_deployment(
    server: &Server,
    workload: &Workload,
    pod: &RequestInfo,
    holders: &[&RequestInfo],
) -> Option<(bool, Rollout)> {
    let namespace = pod.view.namespace.as_str();
    let deployments: Api<Deployment> = Api::namespaced(server.client.clone(), namespace);
    let deployment = deployments.get(&workload.name).await.ok()?;

    let template = pod.template.as_deref()?;
    let sets: Api<ReplicaSet> = Api::namespaced(server.client.clone(), namespace);
    let set = sets.get(&format!("{}-{template}", workload.name)).await;
    let revision = set.ok()?.metadata.annotations?.remove(REVISION);
    let current = deployment.metadata.annotations.as_ref()?.get(REVISION);
    let is_current = revision.as_ref() == current;

    let has_template = |it: &&RequestInfo| it.template.as_deref() == Some(template);
    let rollout = Rollout {
        is_same_template: is_current && holders.iter().all(has_template),
        ..Rollout::of(&deployment)?
    };
    Some((is_current, rollout))
}

/// Reads the StatefulSet of a waiting pod. Its updates cannot deadlock, because each pod is stopped
/// before its replacement is created.
async fn read_stateful_set(
    server: &Server,
    workload: &Workload,
    pod: &RequestInfo,
    holders: &[&RequestInfo],
) -> Option<Rollout> {
    let namespace = pod.view.namespace.as_str();
    let sets: Api<StatefulSet> = Api::namespaced(server.client.clone(), namespace);
    let spec = sets.get(&workload.name).await.ok()?.spec?;

    let start = spec.ordinals.and_then(|it| it.start).unwrap_or(0);
    let end = usize::try_from(start).ok()?.saturating_add(holders.len());
    let is_surplus = |name: &&str| {
        let ordinal = name.rsplit('-').next().and_then(|it| it.parse().ok());
        ordinal.is_some_and(|it: usize| it >= end)
    };
    let names = holders.iter().map(|it| it.view.name.as_str());
    let is_ordered = spec.pod_management_policy.as_deref() != Some("Parallel");
    let surplus = names.filter(|name| is_ordered && is_surplus(name));

    Some(Rollout {
        replicas: u64::try_from(spec.replicas.unwrap_or(1)).ok()?,
        surplus: surplus.map(str::to_owned).collect(),
        is_same_template: true,
        ..Rollout::default()
    })
}
