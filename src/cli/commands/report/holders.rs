//! Resolves the holders of a limit to the host names and addresses of their pods and nodes, as an
//! external system would see them.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::Pod;
use kube::{Api, ResourceExt as _};

use super::uses::{HolderHosts, normalize_host};
use crate::api::SlotClaim;
use crate::cli::args::Server;
use crate::cli::error::CliError;
use crate::cli::objects::list_all;
use crate::cli::query::rows;
use crate::ledger::{HolderKind, Lease, LimitObject};

/// Host names of the scheduled pods in a namespace, indexed by pod name and by pod or owner uid.
#[derive(Default)]
struct PodHosts {
    by_name: BTreeMap<String, BTreeSet<String>>,
    by_uid: BTreeMap<String, BTreeSet<String>>,
}

/// Returns the holders of `limit` with their host names.
pub(super) async fn read(
    server: &Server,
    limit: &LimitObject,
) -> Result<Vec<HolderHosts>, CliError> {
    let mut pods: BTreeMap<&str, PodHosts> = BTreeMap::new();
    let mut claims: BTreeMap<&str, BTreeMap<String, SlotClaim>> = BTreeMap::new();
    for (lease, _) in rows::entries(limit) {
        let namespace = lease.namespace.as_str();
        if !pods.contains_key(namespace) {
            pods.insert(namespace, pods_of(server, namespace).await?);
        }
        if lease.kind == HolderKind::Claim && !claims.contains_key(namespace) {
            let api: Api<SlotClaim> = Api::namespaced(server.client.clone(), namespace);
            let all = list_all(&api, "slotclaims", |_| true).await?;
            let by_uid = all.into_iter().filter_map(|it| Some((it.uid()?, it)));
            claims.insert(namespace, by_uid.collect());
        }
    }
    let holder = |lease: &Lease| {
        let namespace = lease.namespace.as_str();
        let claims = claims.get(namespace);
        let claim = claims.and_then(|it| it.get(lease.uid.as_str()));
        HolderHosts {
            slots: lease.amount.units(),
            names: pods
                .get(namespace)
                .map(|pods| names_of(lease, claim, pods))
                .unwrap_or_default(),
        }
    };
    Ok(rows::entries(limit)
        .map(|(lease, _)| holder(lease))
        .collect())
}

/// Returns the host names and addresses of one holder.
fn names_of(lease: &Lease, claim: Option<&SlotClaim>, pods: &PodHosts) -> BTreeSet<String> {
    let Some(claim) = claim else {
        return pods
            .by_uid
            .get(lease.uid.as_str())
            .cloned()
            .unwrap_or_default();
    };
    // The default descriptions are `host: program` and `host, process 7`.
    let holder = claim.spec.holder.as_str();
    let host_name = holder.split([':', ',', ' ']).next().unwrap_or_default();
    let pod = claim.spec.pod_ref.as_ref().map(|pod| pod.name.as_str());
    let mut names: BTreeSet<String> = [normalize_host(host_name)]
        .into_iter()
        .filter(|it| !it.is_empty())
        .collect();
    // A process in a pod uses the pod's host name.
    for name in [Some(host_name), pod].into_iter().flatten() {
        names.extend(
            pods.by_name
                .get(&normalize_host(name))
                .into_iter()
                .flatten()
                .cloned(),
        );
    }
    names
}

async fn pods_of(server: &Server, namespace: &str) -> Result<PodHosts, CliError> {
    let api: Api<Pod> = Api::namespaced(server.client.clone(), namespace);
    let what = format!("pods in namespace {namespace}");
    let all = list_all(&api, &what, |pod| {
        pod.spec.as_ref().is_some_and(|it| it.node_name.is_some())
    });
    let mut pods = PodHosts::default();
    for pod in all.await? {
        let names = names(&pod);
        let owners = pod.owner_references().iter().map(|owner| owner.uid.clone());
        for uid in owners.chain(pod.uid()) {
            pods.by_uid
                .entry(uid)
                .or_default()
                .extend(names.iter().cloned());
        }
        pods.by_name.insert(normalize_host(&pod.name_any()), names);
    }
    Ok(pods)
}

/// Returns the name, host name and addresses of a pod, plus the name and address of its node.
fn names(pod: &Pod) -> BTreeSet<String> {
    let (spec, status) = (pod.spec.as_ref(), pod.status.as_ref());
    let mut names = vec![pod.name_any()];
    names.extend(spec.and_then(|it| it.hostname.clone()));
    names.extend(spec.and_then(|it| it.node_name.clone()));
    names.extend(status.and_then(|it| it.host_ip.clone()));
    let addresses = status
        .and_then(|it| it.pod_ips.as_ref())
        .into_iter()
        .flatten();
    names.extend(addresses.map(|it| it.ip.clone()));
    names.iter().map(|name| normalize_host(name)).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod() -> Pod {
        serde_json::from_value(json!({
            "metadata": {"name": "Sim-x7", "namespace": "team", "uid": "p"},
            "spec": {"containers": [], "hostname": "solver", "nodeName": "node-1.example.com"},
            "status": {"hostIP": "192.0.2.1", "podIPs": [{"ip": "10.0.0.7"}, {"ip": "fd00::7"}]},
        }))
        .unwrap()
    }

    #[test]
    fn a_pod_has_its_own_names_and_those_of_its_node() {
        let expected = [
            "10.0.0.7",
            "192.0.2.1",
            "fd00::7",
            "node-1",
            "sim-x7",
            "solver",
        ];
        assert_eq!(names(&pod()), expected.map(str::to_owned).into());
    }
}
