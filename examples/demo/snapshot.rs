//! A snapshot of the limits, the lock and their pods.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, Resource, ResourceExt as _};
use serde::de::DeserializeOwned;
use sluice::api::{ConcurrencyLimit, Key, Lock, names, slot_names};

use super::Result;
use super::cluster::DemoCluster;

/// Limits and locks, sorted by key.
#[derive(Default)]
pub(super) struct Snapshot {
    pub(super) rows: BTreeMap<String, Row>,
}

/// A limit or lock and the pods that request it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Row {
    /// The capacity of a limit, or 1 for a lock, which the demo never shares.
    pub(super) slots: i32,
    /// Slots in use, according to the status of the limit or lock.
    pub(super) held: i32,
    /// Pods that are still gated.
    pub(super) waiting: usize,
    /// Ungated pods that have not terminated.
    pub(super) running: usize,
    pub(super) succeeded: usize,
    pub(super) failed: usize,
    /// The limit's slot names, each with the running pod whose annotation contains it.
    pub(super) names: BTreeMap<String, Option<String>>,
}

impl Snapshot {
    /// Lists the limits, locks and pods.
    pub(super) async fn take(cluster: &DemoCluster) -> Result<Self> {
        let mut snapshot = Self::default();
        for limit in list::<ConcurrencyLimit>(cluster).await? {
            // Skip families: their slots belong to the derived per-worker limits, which are also
            // listed.
            if limit.spec.per_worker.is_none() {
                let row = snapshot.row(key_of(&limit.name_any()));
                row.slots = limit.spec.slots;
                row.names = limit
                    .spec
                    .slot_names
                    .into_iter()
                    .map(|name| (name, None))
                    .collect();
                row.held = limit.status.map_or(0, |status| status.ledger.in_use);
            }
        }
        for lock in list::<Lock>(cluster).await? {
            let row = snapshot.row(key_of(&lock.name_any()));
            row.slots = 1;
            row.held = lock.status.map_or(0, |status| status.in_use);
        }
        for pod in list::<Pod>(cluster).await? {
            if let Some(key) = requested_key(&pod) {
                let slot_name = pod.annotations().get(&slot_names::annotation_key(&key));
                snapshot.row(key).count(&pod, slot_name);
            }
        }
        Ok(snapshot)
    }

    pub(super) fn succeeded(&self) -> usize {
        self.rows.values().map(|row| row.succeeded).sum()
    }

    pub(super) fn failed(&self) -> usize {
        self.rows.values().map(|row| row.failed).sum()
    }

    fn row(&mut self, key: String) -> &mut Row {
        self.rows.entry(key).or_default()
    }
}

impl Row {
    fn count(&mut self, pod: &Pod, slot_name: Option<&String>) {
        let gates = pod.spec.iter().flat_map(|spec| &spec.scheduling_gates);
        let gated = gates.flatten().any(|gate| gate.name == names::GATE);
        let phase = pod.status.as_ref().and_then(|it| it.phase.as_deref());
        let counter = match phase {
            Some("Succeeded") => &mut self.succeeded,
            Some("Failed") => &mut self.failed,
            _ if gated => &mut self.waiting,
            _ => {
                if let Some(name) = slot_name {
                    self.names.insert(name.clone(), Some(pod.name_any()));
                }
                &mut self.running
            }
        };
        *counter += 1;
    }
}

async fn list<K>(cluster: &DemoCluster) -> Result<Vec<K>>
where
    K: Resource<Scope = kube::core::NamespaceResourceScope, DynamicType = ()>
        + Clone
        + DeserializeOwned
        + std::fmt::Debug,
{
    let api = Api::<K>::namespaced(cluster.client.clone(), &cluster.namespace);
    Ok(api.list(&ListParams::default()).await?.items)
}

/// Returns the key for an object name, as users write it.
fn key_of(object_name: &str) -> String {
    Key::from_object_name(object_name).map_or(object_name.to_owned(), |key| key.to_string())
}

/// Returns the key of the single limit or lock that a demo pod requests.
fn requested_key(pod: &Pod) -> Option<String> {
    let annotations = pod.annotations();
    let key = annotations
        .get(names::SLOTS)
        .or_else(|| annotations.get(names::LOCKS))?;
    Some(match pod.labels().get(names::WORKER) {
        Some(worker) => format!("{key}:{worker}"),
        None => key.clone(),
    })
}
