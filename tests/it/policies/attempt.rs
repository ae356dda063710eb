//! Tests that editing a waiting pod's request increments its attempt in the same write, regardless
//! of the account and of other changes in that write.

use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, ApiResource, DynamicObject, PostParams};
use serde_json::{Value, json};

use super::cluster::{
    PolicyCluster, annotated, annotation, assert_denied, is_gated, labelled, requesting_pod,
};

const ATTEMPT: &str = "sluice.dev/attempt";

by_policy_and_webhook! {
    request_edits_increment_attempt,
    pod_with_duplicate_ports_can_be_edited,
    other_edits_keep_attempt,
    user_written_attempt_is_ignored,
    timed_out_is_final,
    replaced_waiting_pod_stays_gated,
    controller_can_set_attempt,
}

fn attempt(pod: &DynamicObject) -> Option<&str> {
    annotation(pod, ATTEMPT)
}

fn annotations(value: Value) -> Value {
    json!({"metadata": {"annotations": value}})
}

/// With `kubectl replace`, or Argo CD with Replace=true, the manifest has neither gate nor label, and administrators are allowed
/// to remove gates.
async fn replaced_waiting_pod_stays_gated(cluster: PolicyCluster) {
    let waiting = cluster.create_waiting_pod("pod").await;
    let operator = cluster.operator();
    let mut manifest = waiting.clone();
    manifest.metadata.labels = None;
    manifest.metadata.resource_version = None;
    manifest.data["spec"]["schedulingGates"] = Value::Null;
    let resource = ApiResource::erase::<Pod>(&());
    let pods: Api<DynamicObject> =
        Api::namespaced_with(operator.clone(), &cluster.namespace, &resource);
    for number in ["1", "2"] {
        let params = PostParams::default();
        let replaced = pods.replace("pod", &params, &manifest).await.unwrap();
        assert!(is_gated(&replaced), "{replaced:?}");
        assert_eq!(attempt(&replaced), Some(number));
    }
    // The controller is about to fail this pod, and its attempt is final.
    let timed_out = annotated(ATTEMPT, "timed-out");
    let controller = cluster.controller().await;
    cluster.edited(&controller, "pod", &timed_out).await;
    let replaced = pods.replace("pod", &PostParams::default(), &manifest).await;
    assert!(is_gated(&replaced.unwrap()));

    // An administrator who removes only the gate wants the pod to start.
    let open = json!({"spec": {"schedulingGates": null}});
    assert!(!is_gated(&cluster.edited(&operator, "pod", &open).await));
}

/// Kubernetes 1.34 rejects such an edit if a policy responds with an apply configuration.
async fn pod_with_duplicate_ports_can_be_edited(cluster: PolicyCluster) {
    let dev = cluster.dev();
    let mut pod = requesting_pod("pod");
    pod["spec"]["containers"][0]["ports"] = json!([{"containerPort": 80}, {"containerPort": 80}]);
    cluster.create(&dev, &pod).await.unwrap();

    let edit = annotated("sluice.dev/slots", "gpu=2");
    assert_eq!(
        attempt(&cluster.edited(&dev, "pod", &edit).await),
        Some("1")
    );
}

async fn request_edits_increment_attempt(cluster: PolicyCluster) {
    let created = cluster.create_waiting_pod("pod").await;
    assert_eq!(attempt(&created), None);
    let dev = cluster.dev();
    let edits = [
        annotated("sluice.dev/slots", "gpu=2"),
        // Reverts to the first value. This edit matters most, because only the attempt reveals it.
        annotated("sluice.dev/slots", "gpu"),
        annotated("sluice.dev/locks", "deploy"),
        annotated("sluice.dev/locks", Value::Null),
        annotated("sluice.dev/if-missing", "Ignore"),
        labelled("sluice.dev/worker", "w1"),
        labelled("sluice.dev/worker", Value::Null),
        // A family may take its worker from any label.
        labelled("example.com/limit", "a"),
        annotated("sluice.dev/slots", Value::Null),
        annotated("sluice.dev/slots", "gpu"),
    ];
    for (number, edit) in edits.iter().enumerate() {
        let edited = cluster.edited(&dev, "pod", edit).await;
        assert_eq!(
            attempt(&edited),
            Some((number + 1).to_string().as_str()),
            "{edit}"
        );
    }
    // Edits by an administrator also increment the attempt.
    let edited = cluster
        .edit(
            &cluster.plane.client(),
            "pod",
            &annotated("sluice.dev/slots", "db"),
        )
        .await;
    assert_eq!(attempt(&edited.unwrap()), Some("11"));
}

async fn other_edits_keep_attempt(cluster: PolicyCluster) {
    cluster.create_waiting_pod("pod").await;
    let dev = cluster.dev();
    for edit in [
        annotations(json!({"sluice.dev/timeout": "5m", "sluice.dev/on-timeout": "Fail"})),
        annotated("sluice.dev/priority", "-1"),
        annotated("example.com/note", "x"),
        annotated("sluice.dev/slots", "gpu"),
        json!({"spec": {"tolerations": [{"key": "x", "operator": "Exists"}]}}),
        json!({"metadata": {"finalizers": ["example.com/mine"]}}),
    ] {
        let edited = cluster.edited(&dev, "pod", &edit).await;
        assert_eq!(attempt(&edited), None, "{edit}");
    }
}

async fn user_written_attempt_is_ignored(cluster: PolicyCluster) {
    cluster.create_waiting_pod("pod").await;
    let dev = cluster.dev();
    for forged in ["7", "0", "timed-out", "x"] {
        let edit =
            annotations(json!({"sluice.dev/slots": format!("db-{forged}"), ATTEMPT: forged}));
        let before = cluster.edited(&dev, "pod", &json!({})).await;
        let expected = attempt(&before)
            .map_or(1, |text| text.parse::<u32>().unwrap() + 1)
            .to_string();
        let edited = cluster.edited(&dev, "pod", &edit).await;
        assert_eq!(attempt(&edited), Some(expected.as_str()), "{forged}");
    }
    // A user cannot change the attempt without editing the request, not even by one.
    for forged in [json!("5"), json!("99"), json!(null), json!("timed-out")] {
        let result = cluster.edit(&dev, "pod", &annotated(ATTEMPT, forged)).await;
        assert_denied(
            "guard",
            result,
            "annotation sluice.dev/attempt: only the Sluice controller",
        );
    }
}

async fn timed_out_is_final(cluster: PolicyCluster) {
    cluster.create_waiting_pod("pod").await;
    cluster
        .edited(
            &cluster.controller().await,
            "pod",
            &annotated(ATTEMPT, "timed-out"),
        )
        .await;
    let edited = cluster
        .edited(&cluster.dev(), "pod", &annotated("sluice.dev/slots", "db"))
        .await;
    assert_eq!(attempt(&edited), Some("timed-out"));
}

async fn controller_can_set_attempt(cluster: PolicyCluster) {
    cluster.create_waiting_pod("pod").await;
    let controller = cluster.controller().await;
    let raised = cluster
        .edited(&controller, "pod", &annotated(ATTEMPT, "4"))
        .await;
    assert_eq!(attempt(&raised), Some("4"));
    let labels = labelled("sluice.dev/managed", "yes");
    let labelled = cluster.edited(&controller, "pod", &labels).await;
    assert_eq!(
        attempt(&labelled),
        Some("4"),
        "a controller write must not count as an edit"
    );
}
