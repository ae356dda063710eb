//! Resolves the holders of a limit to the host names and addresses of their pods, nodes and
//! machines, as an external system would see them.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::Pod;
use kube::{Api, ResourceExt as _};

use super::host::{LOCALHOST, normalize_host};
use super::uses::HolderHosts;
use crate::api::SlotClaim;
use crate::api::names::{ADDRESSES, HOST};
use crate::cli::args::Server;
use crate::cli::error::CliError;
use crate::cli::objects::{list_all, list_pages};
use crate::cli::query::model::leases;
use crate::ledger::{HolderKind, Lease, LimitObject};

/// Host names of the scheduled pods in a namespace, indexed by pod name or address, and by pod
/// or owner uid.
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
    for (lease, _) in leases::entries(limit) {
        let namespace = lease.namespace.as_str();
        if !pods.contains_key(namespace) {
            pods.insert(namespace, pods_of(server, namespace).await?);
        }
        if lease.kind == HolderKind::Claim && !claims.contains_key(namespace) {
            let api: Api<SlotClaim> = Api::namespaced(server.client.clone(), namespace);
            let all = list_all(&api, "slotclaims", |_| true).await?;
            let by_uid = all
                .into_iter()
                .filter_map(|claim| Some((claim.uid()?, claim)));
            claims.insert(namespace, by_uid.collect());
        }
    }

    let own_host = nix::unistd::gethostname()
        .ok()
        .map(|host| normalize_host(&host.to_string_lossy()));
    let holder = |lease: &Lease| {
        let namespace = lease.namespace.as_str();
        let claim = claims
            .get(namespace)
            .and_then(|claims| claims.get(lease.uid.as_str()));
        let names = pods.get(namespace).map(|pods| match claim {
            Some(claim) => claim_names(claim, pods),
            None => pods
                .by_uid
                .get(lease.uid.as_str())
                .cloned()
                .unwrap_or_default(),
        });
        let mut names = names.unwrap_or_default();

        // A loopback address in the script's output means the machine that runs the script.
        if own_host.as_ref().is_some_and(|host| names.contains(host)) {
            names.insert(LOCALHOST.to_owned());
        }
        HolderHosts {
            slots: lease.amount.slots(),
            names,
            is_process: claim.is_some(),
        }
    };

    Ok(leases::entries(limit)
        .map(|(lease, _)| holder(lease))
        .collect())
}

/// Returns the host name and addresses that a claim's client recorded. For a process in a pod, adds
/// those of the pod.
fn claim_names(claim: &SlotClaim, pods: &PodHosts) -> BTreeSet<String> {
    let recorded = |key| claim.annotations().get(key).map(String::as_str);
    let host = recorded(HOST).or_else(|| host_in_default_description(&claim.spec.holder));
    let addresses = recorded(ADDRESSES)
        .into_iter()
        .flat_map(|list| list.split(','));
    let pod = claim.spec.pod_ref.as_ref().map(|pod| pod.name.as_str());

    let own = host.into_iter().chain(addresses).chain(pod);
    let own: BTreeSet<String> = own
        .map(|name| normalize_host(name.trim()))
        .filter(|name| !name.is_empty() && name != LOCALHOST)
        .collect();
    let of_pods = own
        .iter()
        .filter_map(|name| pods.by_name.get(name))
        .flatten();
    of_pods.chain(&own).cloned().collect()
}

/// Returns the host of `HOST: PROGRAM` or `HOST, process PID`. Clients that do not record their host
/// write these descriptions by default. Any other description is free text.
fn host_in_default_description(description: &str) -> Option<&str> {
    let (host, _) = description
        .split_once(", process ")
        .filter(|(_, id)| id.parse::<u32>().is_ok())
        .or_else(|| description.split_once(": "))?;
    (!host.contains(' ')).then_some(host)
}

async fn pods_of(server: &Server, namespace: &str) -> Result<PodHosts, CliError> {
    let api: Api<Pod> = Api::namespaced(server.client.clone(), namespace);
    let what = format!("pods in namespace {namespace}");
    // The addresses of a terminated pod may belong to another pod by now.
    let running = "spec.nodeName!=,status.phase!=Succeeded,status.phase!=Failed";
    let running = kube::api::ListParams::default().fields(running);

    let mut pods = PodHosts::default();
    let listed = list_pages(&api, &what, running, |pod| {
        let names = names(&pod);
        let owners = pod.owner_references().iter().map(|owner| owner.uid.clone());
        for uid in owners.chain(pod.uid()) {
            pods.by_uid
                .entry(uid)
                .or_default()
                .extend(names.iter().cloned());
        }

        // A pod on the host network shares its addresses with every process on the node.
        let shares_network = pod.spec.as_ref().and_then(|spec| spec.host_network) == Some(true);
        let mut own_names = vec![pod.name_any()];
        if !shares_network {
            own_names.extend(addresses(&pod));
        }
        for name in own_names {
            pods.by_name
                .entry(normalize_host(&name))
                .or_default()
                .extend(names.iter().cloned());
        }
    });
    listed.await?;
    Ok(pods)
}

/// Returns the name, host name and addresses of a pod, plus the name and addresses of its node.
fn names(pod: &Pod) -> BTreeSet<String> {
    let spec = pod.spec.as_ref();
    let status = pod.status.as_ref();
    let mut names = vec![pod.name_any()];
    names.extend(spec.and_then(|spec| spec.hostname.clone()));
    names.extend(spec.and_then(|spec| spec.node_name.clone()));
    names.extend(status.and_then(|status| status.host_ip.clone()));
    let of_node = status.and_then(|status| status.host_ips.as_ref());
    names.extend(
        of_node
            .into_iter()
            .flatten()
            .map(|address| address.ip.clone()),
    );
    names.extend(addresses(pod));
    names.iter().map(|name| normalize_host(name)).collect()
}

fn addresses(pod: &Pod) -> impl Iterator<Item = String> {
    pod.status
        .iter()
        .flat_map(|status| status.pod_ips.iter().flatten())
        .map(|address| address.ip.clone())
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
    fn pod_host_names_include_its_node() {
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

    #[test]
    fn claim_hosts_come_from_client_metadata() {
        let mut pods = PodHosts::default();
        pods.by_name
            .insert("10.0.0.7".to_owned(), ["node-1".to_owned()].into());
        let in_pod = json!({(HOST): "solver", (ADDRESSES): "10.0.0.7,FD00::7"});
        for (annotations, description, expected) in [
            (json!({(HOST): "Desk.example.com"}), "other: run", "desk"),
            (in_pod, "", "10.0.0.7 fd00::7 node-1 solver"),
            (json!({(HOST): "localhost.localdomain"}), "", ""),
            (json!({}), "desk: matlab", "desk"),
            (json!({}), "desk, process 7", "desk"),
            (json!({}), "nightly report", ""),
            (json!({}), "flow run: etl", ""),
            (json!({}), "desk", ""),
        ] {
            let claim =
                json!({"metadata": {"annotations": annotations}, "spec": {"holder": description}});
            let names = claim_names(&serde_json::from_value(claim).unwrap(), &pods);
            assert_eq!(Vec::from_iter(names).join(" "), expected, "{description}");
        }
    }
}
