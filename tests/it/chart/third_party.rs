//! Tests that pods and Jobs still start when third-party admission policies mutate the controller's
//! writes.

use k8s_openapi::api::batch::v1::Job;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::scenarios::TestNamespace;

/// A platform team's policy labels every pod and Job that lacks the label. Like Kyverno and Gatekeeper by default, it also
/// applies to updates, so the label is added to the controller's own writes.
pub(super) async fn third_party_policy_labels_controller_writes(ns: &TestNamespace) {
    ns.create_ready_limit("gpu", 1).await;
    ns.create_ready_limit("jobs", 1).await;
    ns.pod("first").ungated().slots("gpu").create().await;
    ns.pod("busy").ungated().slots("jobs").create().await;
    ns.wait_for_granted("first").await;
    ns.wait_for_granted("busy").await;
    ns.pod("next").ungated().slots("gpu").create().await;
    let pod = ns.pod("unused").ungated().run_for("20ms");
    let job = json!({"apiVersion": "batch/v1", "kind": "Job",
        "metadata": {"name": "next", "annotations": {"sluice.dev/slots": "jobs"}}, "spec": {"template": pod.template()}});
    ns.apply_json(job).await;
    ns.wait_for_queue_length("gpu", 1).await;
    ns.wait_for_queue_length("jobs", 1).await;
    for object in label_policy(ns.namespace()) {
        ns.apply_json(object).await;
    }
    ns.wait_for("the policy to be active", async || {
        let (dry, nothing) = (PatchParams::default().dry_run(), Patch::Merge(json!({})));
        let first = ns.pods().patch("first", &dry, &nothing).await.unwrap();
        first
            .metadata
            .labels
            .is_some_and(|it| it.contains_key(LABEL))
    })
    .await;
    ns.terminate_pod("first").await;
    ns.terminate_pod("busy").await;
    let next = ns.wait_for_granted("next").await;
    assert_eq!(next.metadata.labels.unwrap()[LABEL], "none");
    let jobs = ns.api::<Job>();
    ns.wait_for("the Job to start, with the label", async || {
        let job = jobs.get("next").await.unwrap();
        job.spec.unwrap().suspend == Some(false) && job.metadata.labels.unwrap().contains_key(LABEL)
    })
    .await;
    ns.terminate_pod("next").await;
    ns.wait_for_holders("gpu", []).await;
    ns.wait_for_holders("jobs", []).await;
}

const LABEL: &str = "cost-center";

/// Builds the policy and its binding for one namespace.
fn label_policy(namespace: &str) -> [Value; 2] {
    let version = "admissionregistration.k8s.io/v1";
    let here = json!({"matchLabels": {"kubernetes.io/metadata.name": namespace}});
    let add = format!(
        "has(object.metadata.labels) ? [JSONPatch{{op: 'add', path: '/metadata/labels/{LABEL}', value: 'none'}}]
         : [JSONPatch{{op: 'add', path: '/metadata/labels', value: {{'{LABEL}': 'none'}}}}]"
    );
    let policy = json!({
        "reinvocationPolicy": "IfNeeded",
        "matchConstraints": {"resourceRules": [{"apiGroups": ["", "batch"], "apiVersions": ["v1"],
            "operations": ["CREATE", "UPDATE"], "resources": ["pods", "jobs"]}]},
        "matchConditions": [{"name": "missing", "expression": format!("!('{LABEL}' in object.metadata.?labels.orValue({{}}))")}],
        "mutations": [{"patchType": "JSONPatch", "jsonPatch": {"expression": add}}],
    });
    let binding = json!({"policyName": namespace, "matchResources": {"namespaceSelector": here}});
    [("MutatingAdmissionPolicy", policy), ("MutatingAdmissionPolicyBinding", binding)].map(|(kind, spec)| {
        json!({"apiVersion": version, "kind": kind, "metadata": {"name": namespace}, "spec": spec})
    })
}
