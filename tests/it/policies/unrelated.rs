//! Tests that the validating policies skip the requests that docs/admission-policies.md says they skip.

use k8s_openapi::api::admissionregistration::v1::ValidatingAdmissionPolicy;
use kube::api::{Api, ListParams};
use serde_json::{Value, json};

use super::claims::claim;
use super::cluster::{PolicyCluster, create, delete_at, pod, policy_cluster, workload};
use super::grammar::WORKLOADS;
use crate::chart::helm::wait_for;

const GROUP: &str = "admissionregistration.k8s.io/v1";

/// Copies each policy into one that warns whenever its match conditions pass in the test's namespace. Returns their names.
async fn install_probes(cluster: &PolicyCluster) -> Vec<String> {
    let admin = cluster.plane.client();
    let policies: Api<ValidatingAdmissionPolicy> = Api::all(admin.clone());
    let ours = ListParams::default().labels("app.kubernetes.io/part-of=sluice");
    let mut names = Vec::new();
    for policy in policies.list(&ours).await.unwrap() {
        let name = format!("probe-{}", policy.metadata.name.unwrap());
        let spec = json!(policy.spec);
        let probe = json!({"apiVersion": GROUP, "kind": "ValidatingAdmissionPolicy", "metadata": {"name": name},
            "spec": {"matchConstraints": spec["matchConstraints"], "matchConditions": spec["matchConditions"],
                "validations": [{"expression": "false"}]}});
        let namespace = json!({"matchLabels": {"kubernetes.io/metadata.name": cluster.namespace}});
        let binding = json!({"apiVersion": GROUP, "kind": "ValidatingAdmissionPolicyBinding", "metadata": {"name": name},
            "spec": {"policyName": name, "validationActions": ["Warn"], "matchResources": {"namespaceSelector": namespace}}});
        for object in [probe, binding] {
            create(&admin, "", &object).await.unwrap();
        }
        names.push(name);
    }
    names
}

/// Returns the warnings about applying an object, both before and after it exists.
async fn warnings(cluster: &PolicyCluster, mut object: Value) -> String {
    let created = cluster.apply_warnings(&object);
    let arguments = ["-n", &cluster.namespace];
    let stored = cluster.plane.apply(&object.to_string(), &arguments).await;
    stored.unwrap();
    object["metadata"]["labels"]["team"] = "a".into();
    created + &cluster.apply_warnings(&object)
}

#[tokio::test]
async fn unrelated_workloads_and_pods_pass_no_match_condition() {
    let cluster = policy_cluster("unrelated").await;
    let probes = install_probes(&cluster).await;
    // The policies are listed by name, so this is the last probe for a workload.
    let request = json!({"annotations": {"sluice.dev/slots": "gpu"}});
    let related = workload("Deployment", "related", &request);
    wait_for("the probes to be active", async || {
        let warnings = cluster.apply_warnings(&related);
        let is_active = warnings.contains("probe-sluice-template");
        is_active.then_some(()).ok_or(warnings)
    })
    .await;

    let foreign = json!({"annotations": {"example.com/slots": "gpu"}, "labels": {"app": "x"}});
    let workloads = WORKLOADS.map(|kind| workload(kind, &kind.to_lowercase(), &foreign));
    for object in workloads.into_iter().chain([pod("pod", foreign)]) {
        let kind = object["kind"].clone();
        assert_eq!(warnings(&cluster, object).await, "", "{kind}");
    }
    let ordinary = cluster.apply_warnings(&claim(
        "ordinary",
        json!({"slots": [{"limit": "gpu"}], "session": "s"}),
    ));
    assert!(!ordinary.contains("hint"), "{ordinary}");

    for name in probes {
        for kind in ["policybindings", "policies"] {
            let path = format!("/apis/{GROUP}/validatingadmission{kind}/{name}");
            let deleted = delete_at(&cluster.plane.client(), &path, false).await;
            deleted.unwrap();
        }
    }
}
