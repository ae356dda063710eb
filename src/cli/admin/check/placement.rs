//! Warns if all controller replicas share one node, because losing that node would stop all grants.

use k8s_openapi::api::core::v1::{Node, Pod, PodSpec, Taint, Toleration};
use kube::ResourceExt as _;
use kube::api::{Api, ListParams};
use kube::core::Selector;

use super::deployment::Release;
use super::{CheckContext, Finding};

const CHECK: &str = "placement";
/// The maximum number of pods, and of nodes, to list.
const READ_MAX: u32 = 100;

/// Returns a finding if the replicas share a node although another could run them, or if that cannot be determined.
pub(super) async fn check(context: &CheckContext, release: &Release) -> Option<Finding> {
    shared_node(context, release)
        .await
        .unwrap_or_else(|error| Some(Finding::from_error(CHECK, &error)))
}

async fn shared_node(context: &CheckContext, release: &Release) -> kube::Result<Option<Finding>> {
    let deployment = &release.deployment;
    let selector = deployment
        .spec
        .as_ref()
        .filter(|spec| spec.replicas > Some(1))
        .and_then(|spec| Selector::try_from(spec.selector.clone()).ok());
    let (Some(selector), Some(template)) = (selector, release.pod()) else {
        return Ok(None);
    };

    let namespace = deployment.namespace().unwrap_or_default();
    let pods: Api<Pod> = Api::namespaced(context.client.clone(), &namespace);
    let replicas = ListParams::default()
        .labels_from(&selector)
        .fields("status.phase=Running")
        .limit(READ_MAX);
    let pods = pods.list(&replicas).await?.items;
    let Some(node) = only_node(&pods) else {
        return Ok(None);
    };

    let labels: Vec<String> = template
        .node_selector
        .iter()
        .flatten()
        .map(|(key, value)| format!("{key}={value}"))
        .collect();
    let others = ListParams::default()
        .labels(&labels.join(","))
        .fields(&format!("spec.unschedulable=false,metadata.name!={node}"))
        .limit(READ_MAX);
    let nodes: Api<Node> = Api::all(context.client.clone());
    let others = nodes.list(&others).await?.items;

    let name = deployment.name_any();
    Ok(others
        .iter()
        .any(|other| can_run(other, template))
        .then(|| {
            Finding::warning(
                CHECK,
                format!(
                    "all replicas of Deployment {namespace}/{name} run on node {node}, so nothing \
                 is granted for minutes if it fails"
                ),
                "restart the Deployment to spread them, which causes a brief failover",
            )
        }))
}

/// Returns the node that all pods share, if there are at least two pods that are not being deleted.
fn only_node(pods: &[Pod]) -> Option<&str> {
    let remaining = pods
        .iter()
        .filter(|pod| pod.metadata.deletion_timestamp.is_none());
    let nodes: Vec<&str> = remaining
        .filter_map(|pod| pod.spec.as_ref()?.node_name.as_deref())
        .collect();
    let (first, rest) = nodes.split_first()?;
    (!rest.is_empty() && rest.iter().all(|node| node == first)).then_some(first)
}

/// Returns whether the pod tolerates the taints of a node. A node that is not ready has a taint too.
fn can_run(node: &Node, pod: &PodSpec) -> bool {
    node.spec
        .iter()
        .flat_map(|spec| &spec.taints)
        .flatten()
        .all(|taint| {
            let mut tolerations = pod.tolerations.iter().flatten();
            taint.effect == "PreferNoSchedule"
                || tolerations.any(|toleration| tolerates(toleration, taint))
        })
}

fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let matches =
        |own: Option<&str>, other: &str| own.is_none_or(|own| own.is_empty() || own == other);
    matches(toleration.key.as_deref(), &taint.key)
        && matches(toleration.effect.as_deref(), &taint.effect)
        && (toleration.operator.as_deref() == Some("Exists") || toleration.value == taint.value)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::CheckStatus;
    use super::*;
    use crate::client::ServerClock;
    use crate::mock_api_server::mock_client;

    /// Checks replicas on these nodes. `others` are the remaining nodes, or null if listing them is denied.
    async fn check_status(replicas: &[&str], others: Value) -> Option<CheckStatus> {
        let pod = |node| json!({"spec": {"containers": [], "nodeName": node}});
        let pods: Vec<Value> = replicas.iter().map(pod).collect();
        let client = mock_client(move |request| {
            if request.uri().path().ends_with("/pods") {
                (200, json!({"metadata": {}, "items": pods}))
            } else if others.is_null() {
                (403, json!({"kind": "Status", "code": 403}))
            } else {
                (200, json!({"metadata": {}, "items": others}))
            }
        });
        let context = CheckContext {
            client,
            clock: ServerClock::default(),
        };
        let tolerations = json!([{"key": "system", "operator": "Exists"}]);
        let deployment = json!({"metadata": {"name": "sluice", "namespace": "ops"}, "spec": {
            "replicas": 2, "selector": {"matchLabels": {"app": "sluice"}},
            "template": {"spec": {"containers": [], "tolerations": tolerations}}}});
        let release = Release::of(serde_json::from_value(deployment).unwrap());
        check(&context, &release).await.map(|it| it.result)
    }

    #[tokio::test]
    async fn colocated_replicas_are_reported_if_avoidable() {
        let tainted = |key| json!([{"spec": {"taints": [{"key": key, "effect": "NoSchedule"}]}}]);
        let (together, warning) = (&["a", "a"][..], Some(CheckStatus::Warning));
        for (replicas, others, expected) in [
            (together, json!([{}]), warning),
            (together, tainted("system"), warning),
            (together, tainted("control-plane"), None),
            (together, json!([]), None),
            (together, Value::Null, Some(CheckStatus::Unknown)),
            (&["a", "b"], Value::Null, None),
            (&["a"], json!([{}]), None),
        ] {
            let found = check_status(replicas, others.clone()).await;
            assert_eq!(found, expected, "{replicas:?} {others}");
        }
    }
}
