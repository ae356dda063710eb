//! Tests that pods and Jobs still start when third-party admission policies mutate the controller's
//! writes.

use k8s_openapi::api::batch::v1::Job;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::scenarios::TestNamespace;

/// A platform team gives a label to each pod and Job that lacks it, as Kyverno and Gatekeeper do by default also on updates. So
/// it arrives with the controller's own writes.
pub(super) async fn a_policy_labels_what_is_updated(space: &TestNamespace) {
    space.limit("gpu", 1).await;
    space.limit("jobs", 1).await;
    space.pod("first").ungated().slots("gpu").create().await;
    space.pod("busy").ungated().slots("jobs").create().await;
    space.granted("first").await;
    space.granted("busy").await;
    space.pod("next").ungated().slots("gpu").create().await;
    let pod = space.pod("unused").ungated().run_for("20ms");
    let job = json!({"apiVersion": "batch/v1", "kind": "Job",
        "metadata": {"name": "next", "annotations": {"sluice.dev/slots": "jobs"}}, "spec": {"template": pod.template()}});
    space.apply_json(job).await;
    space.waiting("gpu", 1).await;
    space.waiting("jobs", 1).await;
    for object in labels(space.namespace()) {
        space.apply_json(object).await;
    }
    space
        .eventually("the policy to be in force", async || {
            let (dry, nothing) = (PatchParams::default().dry_run(), Patch::Merge(json!({})));
            let first = space.pods().patch("first", &dry, &nothing).await.unwrap();
            first
                .metadata
                .labels
                .is_some_and(|it| it.contains_key(LABEL))
        })
        .await;
    space.end("first").await;
    space.end("busy").await;
    let next = space.granted("next").await;
    assert_eq!(next.metadata.labels.unwrap()[LABEL], "none");
    let jobs = space.api::<Job>();
    space
        .eventually("the Job to start, with the label", async || {
            let job = jobs.get("next").await.unwrap();
            job.spec.unwrap().suspend == Some(false)
                && job.metadata.labels.unwrap().contains_key(LABEL)
        })
        .await;
    space.end("next").await;
    space.holders("gpu", []).await;
    space.holders("jobs", []).await;
}

const LABEL: &str = "cost-center";

/// The policy and its binding, for one namespace.
fn labels(namespace: &str) -> [Value; 2] {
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
