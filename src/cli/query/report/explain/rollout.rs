//! Advice for pods that are blocked by other pods of the same Deployment or StatefulSet.
//!
//! Either the workload has more replicas than there are slots, or a rolling update is deadlocked:
//! the old pods hold the slots, and the Deployment keeps them until new pods are ready.
//! `tests/it/cli/rollouts.rs` and `advice.rs` verify that the advice works.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::apps::v1::{Deployment, ReplicaSet};
use kube::{Api, Client};

use super::rollout_remedy::{Strategy, Update};
use crate::cli::command_line::manual;
use crate::cli::query::model::request::{self, RequestInfo};
use crate::cli::query::read::lookup;
use crate::cli::query::read::snapshot::Snapshot;
use crate::ledger::{Cause, HolderKind, Lease, LimitKey, LimitKind, Name, RequestState};

pub(super) const DEPLOYMENT: &str = "Deployment";
/// The annotation that holds the template revision of a Deployment or ReplicaSet.
const REVISION: &str = "deployment.kubernetes.io/revision";
/// The maximum number of Deployments that one inspector reads. Any other counts as unreadable.
const DEPLOYMENTS_MAX: usize = 60;

/// Why a pod waits for its own workload.
pub(super) struct Diagnosis {
    /// The cause and the remedies.
    pub(super) advice: String,
    /// Whether an update cannot finish. Otherwise the pod may be an intended standby.
    pub(super) is_deadlock: bool,
}

/// A pod that holds slots.
type Holder<'a> = (&'a Lease, &'a RequestInfo);

/// Diagnoses the pods of one snapshot, and reads each Deployment at most once.
pub(super) struct Inspector<'a> {
    client: &'a Client,
    snapshot: &'a Snapshot,
    deployments: BTreeMap<(Name, String), Option<Deployment>>,
}

impl<'a> Inspector<'a> {
    pub(super) fn new(client: &'a Client, snapshot: &'a Snapshot) -> Self {
        Self {
            client,
            snapshot,
            deployments: BTreeMap::new(),
        }
    }

    /// Returns a diagnosis if the pod cannot start until another pod of its Deployment or
    /// StatefulSet terminates.
    pub(super) async fn diagnose(&mut self, pod: &RequestInfo) -> Option<Diagnosis> {
        let snapshot = self.snapshot;
        let namespace = &pod.view.namespace;
        let workload = pod.workload.as_ref()?;
        let RequestState::Waiting(Some(Cause::NoRoom(full) | Cause::NamespaceFull(full))) =
            snapshot.ledger.request_state(&pod.view.uid)?
        else {
            return None;
        };
        if !matches!(workload.kind, DEPLOYMENT | "StatefulSet") {
            return None;
        }

        let limit = snapshot.limits.get(&full)?;
        let status = limit.status.read()?;
        let mut capacity = snapshot.ledger.workload_capacity(&pod.view.uid, &full)?;

        // A snapshot can omit terminating and unlabelled pods, which may belong to the workload.
        let missing = request::keys(status.entries().filter(|lease| {
            lease.kind == HolderKind::Pod
                && lease.namespace == *namespace
                && !snapshot.requests.contains_key(&lease.uid)
        }));
        let found = lookup::by_uid(self.client, HolderKind::Pod, &missing).await;
        let mut holders: Vec<Holder<'_>> = Vec::new();
        for lease in status.entries() {
            match snapshot.requests.get(&lease.uid) {
                Some(holder) => holders.push((lease, holder)),
                None if missing.contains_key(&lease.uid) => {
                    holders.push((lease, found.get(&lease.uid)?.as_ref()?));
                }
                None => {}
            }
        }

        let mut own = holders.clone();
        own.retain(|(lease, holder)| {
            lease.namespace == *namespace && holder.workload == pod.workload
        });
        capacity.held = own.iter().map(|(lease, _)| lease.amount.units()).sum();
        if !capacity.is_exhausted()
            || own.iter().any(|(_, holder)| holder.view.deleting)
            || self.find_progress(&holders).await
        {
            return None;
        }

        let outside = limit.outside.map_or(0, |report| report.units);
        let others = status
            .held()
            .saturating_add(outside)
            .saturating_sub(capacity.held);
        let has_size = full.kind == LimitKind::Limit && limit.spec.read()?.names.is_none();
        let old = own
            .iter()
            .filter(|(_, holder)| holder.template != pod.template);
        let update = Update {
            running: u64::try_from(own.len()).ok()?,
            old_request: old.map(|(lease, _)| lease.amount.units()).max(),
            used_by_others: has_size.then_some(others),
            capacity,
        };
        let blockers = match others {
            0 => "all holders are",
            _ => "the slots that it needs are held by",
        };
        self.advise(
            pod,
            &full,
            &update,
            format!("{blockers} pods of the same {workload}"),
        )
        .await
    }

    /// Completes the `facts` about a pod that does not fit beside the other pods of its workload.
    async fn advise(
        &mut self,
        pod: &RequestInfo,
        full: &LimitKey,
        update: &Update,
        facts: String,
    ) -> Option<Diagnosis> {
        let workload = pod.workload.as_ref()?;
        let namespace = &pod.view.namespace;
        // An autoscaler may own the replica count, so there is no command.
        let standby = Diagnosis {
            advice: format!(
                "{facts}, which has capacity for only {} of its replicas: unless this pod is a \
                 standby, scale it down or add slots; see {}",
                update.running,
                manual("workloads.md#more-replicas-than-slots")
            ),
            is_deadlock: false,
        };
        // A StatefulSet stops each pod before it creates the replacement.
        if workload.kind != DEPLOYMENT {
            return Some(standby);
        }

        let deployment = self.deployment(namespace, &workload.name).await?;
        let strategy = Strategy::of(deployment)?;
        let revision = deployment
            .metadata
            .annotations
            .as_ref()?
            .get(REVISION)
            .cloned();
        let sets: Api<ReplicaSet> = Api::namespaced(self.client.clone(), namespace.as_str());
        let set = sets
            .get(&format!("{}-{}", workload.name, pod.template.as_ref()?))
            .await;
        let is_current = set.ok()?.metadata.annotations?.remove(REVISION) == revision;
        if is_current && update.old_request.is_none() {
            return (strategy.replicas > update.running).then_some(standby);
        }
        // The Deployment stops an old pod only while more than the minimum number are available.
        if update.running > strategy.min_available() {
            return (!is_current).then(|| Diagnosis {
                advice: format!(
                    "the pod was created from an earlier template of {workload} and will be replaced"
                ),
                is_deadlock: false,
            });
        }

        let remedy = match self.obstacle(pod, full).await {
            None => update.remedy(&strategy, &workload.name, namespace.as_str(), full),
            Some(obstacle) => format!(
                "{obstacle}, so stopping an old pod first could leave it without pods. Add slots \
                 for all waiting pods, or scale a workload down; see {}",
                manual("workloads.md#deployments-rolling-updates-can-deadlock")
            ),
        };
        Some(Diagnosis {
            advice: format!("{facts}, which keeps them until a new pod is ready: {remedy}"),
            is_deadlock: true,
        })
    }

    /// Returns whether one of these holders' Deployments is about to stop an old pod.
    async fn find_progress(&mut self, holders: &[Holder<'_>]) -> bool {
        let mut by_deployment: BTreeMap<(&Name, &str), Vec<Holder<'_>>> = BTreeMap::new();
        for &(lease, holder) in holders {
            if let Some(owner) = &holder.workload
                && owner.kind == DEPLOYMENT
                && !holder.view.deleting
            {
                by_deployment
                    .entry((&lease.namespace, &owner.name))
                    .or_default()
                    .push((lease, holder));
            }
        }

        let now = self.snapshot.now;
        for ((namespace, name), pods) in by_deployment {
            let templates: BTreeSet<_> = pods.iter().map(|(_, pod)| &pod.template).collect();
            if templates.len() == 1 {
                continue;
            }
            let Some(strategy) = self
                .deployment(namespace, name)
                .await
                .and_then(Strategy::of)
            else {
                return true;
            };

            let has_surplus =
                u64::try_from(pods.len()).unwrap_or(u64::MAX) > strategy.min_available();
            // A new pod that never becomes ready leaves the old one running indefinitely.
            let is_recent =
                |(lease, _): &Holder<'_>| now.since(lease.granted_at) < strategy.deadline;
            if has_surplus && pods.iter().any(is_recent) {
                return true;
            }
        }
        false
    }

    /// Returns why the pod might not start even if slots of `full` were freed or added.
    async fn obstacle(&mut self, pod: &RequestInfo, full: &LimitKey) -> Option<String> {
        let snapshot = self.snapshot;
        let ledger = &snapshot.ledger;
        for (key, _) in ledger.demand(&pod.view.uid) {
            let Some(own) = ledger.workload_capacity(&pod.view.uid, &key) else {
                continue;
            };
            if key != *full && own.requested > own.available() {
                return Some(format!("the pod does not fit into {key} either"));
            }
            if key != *full && !own.is_exhausted() {
                continue;
            }
            if snapshot.is_partly_read(&key) {
                return Some(format!(
                    "you do not have permission to read the whole queue of {key}"
                ));
            }

            let mut checked = BTreeSet::from([(&pod.view.namespace, &pod.owner)]);
            for waiter in ledger.waiters(&key) {
                if waiter.position.is_some()
                    && let Some(other) = snapshot.requests.get(&waiter.uid)
                    && checked.insert((&other.view.namespace, &other.owner))
                    && self.would_keep_slots(other, &key).await
                {
                    let owner = other.owner.as_ref()?;
                    return Some(format!(
                        "{owner} in namespace {} is also waiting for {key}, and would keep the \
                         slots that it receives",
                        waiter.namespace
                    ));
                }
            }
        }
        None
    }

    /// Returns whether a waiting pod belongs to a long-running workload that needs more slots than
    /// it holds. A Deployment that only rolls out returns the slots.
    async fn would_keep_slots(&mut self, pod: &RequestInfo, key: &LimitKey) -> bool {
        let Some(capacity) = self.snapshot.ledger.workload_capacity(&pod.view.uid, key) else {
            return false;
        };
        let strategy = match &pod.workload {
            Some(owner) if owner.kind == DEPLOYMENT => self
                .deployment(&pod.view.namespace, &owner.name)
                .await
                .and_then(Strategy::of),
            Some(_) | None => None,
        };
        strategy.is_none_or(|strategy| {
            strategy.is_paused
                || strategy.replicas.saturating_mul(capacity.requested) > capacity.held
        })
    }

    async fn deployment(&mut self, namespace: &Name, name: &str) -> Option<&Deployment> {
        let key = (namespace.clone(), name.to_owned());
        if !self.deployments.contains_key(&key) && self.deployments.len() < DEPLOYMENTS_MAX {
            let api: Api<Deployment> = Api::namespaced(self.client.clone(), namespace.as_str());
            self.deployments
                .insert(key.clone(), api.get(name).await.ok());
        }
        self.deployments.get(&key)?.as_ref()
    }
}
