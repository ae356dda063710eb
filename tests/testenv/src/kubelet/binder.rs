//! A minimal scheduler, for a control plane whose binaries do not include kube-scheduler.
//!
//! It binds each pod without scheduling gates to an untainted node that matches its `nodeSelector`, and ignores affinity and
//! resources. The API server rejects the binding of a gated pod, so the gate does not depend on this module.

use std::time::Duration;

use k8s_openapi::api::core::v1::{Node, Pod, PodSpec};
use kube::api::{ListParams, PostParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};

/// The interval between passes. Each pass also retries the failures of the previous one.
const INTERVAL: Duration = Duration::from_millis(200);

/// Binds pods until the future is dropped.
pub(super) async fn bind_pods(client: Client) {
    loop {
        if let Err(error) = bind_pending(&client).await {
            tracing::debug!(%error, "failed to list unbound pods; will retry");
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

async fn bind_pending(client: &Client) -> kube::Result<()> {
    let unbound = ListParams::default().fields("spec.nodeName=,status.phase=Pending");
    let mut pods = Api::<Pod>::all(client.clone()).list(&unbound).await?.items;
    pods.retain(is_schedulable);
    if pods.is_empty() {
        return Ok(());
    }

    let all = ListParams::default();
    let nodes = Api::<Node>::all(client.clone()).list(&all).await?.items;
    for pod in pods {
        let spec = pod.spec.clone().unwrap_or_default();
        let Some(node) = nodes.iter().find(|node| fits(&spec, node)) else {
            continue;
        };
        if let Err(error) = bind(client, &pod, node).await {
            tracing::debug!(pod = pod.name_any(), %error, "failed to bind a pod; will retry");
        }
    }
    Ok(())
}

fn is_schedulable(pod: &Pod) -> bool {
    let gates = pod.spec.iter().flat_map(|spec| &spec.scheduling_gates);
    gates.flatten().next().is_none() && pod.metadata.deletion_timestamp.is_none()
}

fn fits(pod: &PodSpec, node: &Node) -> bool {
    let taints = node.spec.iter().flat_map(|spec| &spec.taints);
    if taints.flatten().next().is_some() {
        return false;
    }
    let mut selector = pod.node_selector.iter().flatten();
    selector.all(|(key, value)| node.labels().get(key) == Some(value))
}

async fn bind(client: &Client, pod: &Pod, node: &Node) -> kube::Result<Value> {
    let binding = json!({
        "apiVersion": "v1",
        "kind": "Binding",
        "metadata": {"name": pod.name_any(), "uid": pod.uid()},
        "target": {"kind": "Node", "name": node.name_any()},
    });
    Api::<Pod>::namespaced(client.clone(), &pod.namespace().unwrap_or_default())
        .create_subresource("binding", &pod.name_any(), &PostParams::default(), &binding)
        .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pod_fits_untainted_nodes_that_match_its_selector() {
        let pod = json!({"containers": [], "nodeSelector": {"disk": "ssd"}});
        let pod: PodSpec = serde_json::from_value(pod).unwrap();
        let taint = json!([{"key": "node.kubernetes.io/unreachable", "effect": "NoSchedule"}]);
        for (disk, taints, expected) in [
            ("ssd", json!([]), true),
            ("hdd", json!([]), false),
            ("ssd", taint, false),
        ] {
            let node = json!({"metadata": {"labels": {"disk": disk}}, "spec": {"taints": taints}});
            let node: Node = serde_json::from_value(node).unwrap();
            assert_eq!(fits(&pod, &node), expected, "{node:?}");
        }
    }
}
