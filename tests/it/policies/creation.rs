//! Tests pod creation: which pods are gated, left unchanged or denied.

use kube::api::DynamicObject;
use serde_json::{Value, json};
use sluice::api::request::unknown_annotation;

use super::cluster::{
    GATE, PolicyCluster, annotated, annotation, assert_denied, create_dry, denial_message,
    is_gated, pod, policy_cluster, requesting_pod, webhook_cluster, workload,
};
use super::manifests::restored;

by_policy_and_webhook! {
    requests_are_gated_and_labelled,
    user_fields_are_preserved,
    grace_period_of_zero_is_raised_in_gated_pods_of_workloads,
    other_pods_are_unchanged,
    pod_cannot_choose_its_slot_names,
    pod_with_node_name_is_denied,
    only_real_mirror_pods_are_exempt,
    copied_pod_makes_a_new_request,
    unknown_annotations_are_denied,
    gate_without_label_is_denied,
    excluded_namespace_has_no_gates,
}

/// Builds a pod that requests a slot, with these fields added to its spec.
fn requesting_pod_with(spec: Value) -> Value {
    let mut object = requesting_pod("pod");
    object["spec"]
        .as_object_mut()
        .unwrap()
        .extend(spec.as_object().unwrap().clone());
    object
}

async fn requests_are_gated_and_labelled(cluster: PolicyCluster) {
    for annotations in [
        json!({"sluice.dev/slots": "gpu=1, db=2, licences/matlab"}),
        json!({"sluice.dev/locks": "deploy"}),
        json!({"sluice.dev/slots": "gpu", "sluice.dev/locks": "deploy:shared", "sluice.dev/timeout": "10m",
            "sluice.dev/on-timeout": "Fail", "sluice.dev/priority": "-5", "sluice.dev/if-missing": "Ignore"}),
    ] {
        let created = cluster
            .create_dry_run(&pod("pod", json!({"annotations": annotations})))
            .await
            .unwrap();
        assert!(is_gated(&created), "{annotations}: {created:?}");
    }
}

async fn user_fields_are_preserved(cluster: PolicyCluster) {
    let mut object = requesting_pod_with(
        json!({"schedulingGates": [{"name": "example.com/other"}, {"name": GATE}]}),
    );
    object["metadata"]["labels"] =
        json!({"app": "x", "sluice.dev/worker": "w1", "sluice.dev/managed": "false"});
    // These lists are keyed in the schema, but can contain duplicate keys.
    object["spec"]["containers"][0]["env"] =
        json!([{"name": "A", "value": "1"}, {"name": "A", "value": "2"}]);
    object["spec"]["containers"][0]["ports"] =
        json!([{"containerPort": 80}, {"containerPort": 80}]);
    let created = cluster.create_dry_run(&object).await.unwrap();
    assert!(is_gated(&created));
    let gates = &created.data["spec"]["schedulingGates"];
    assert_eq!(
        *gates,
        json!([{"name": "example.com/other"}, {"name": GATE}])
    );
    let labels = created.metadata.labels.unwrap();
    assert_eq!(
        (labels["app"].as_str(), labels["sluice.dev/worker"].as_str()),
        ("x", "w1")
    );
    let container = &created.data["spec"]["containers"][0];
    assert_eq!(container["env"].as_array().unwrap().len(), 2);
    assert_eq!(container["ports"].as_array().unwrap().len(), 2);
}

async fn grace_period_of_zero_is_raised_in_gated_pods_of_workloads(cluster: PolicyCluster) {
    let request = json!({"sluice.dev/locks": "deploy"});
    let owned = |version: &str, annotations: &Value| {
        let owner = json!({"apiVersion": version, "kind": "Owner", "name": "web", "uid": "1", "controller": true});
        json!({"annotations": annotations, "ownerReferences": [owner]})
    };
    for (metadata, written, expected) in [
        (owned("apps/v1", &request), 0, 1),
        (owned("batch/v1", &request), 0, 1),
        (owned("apps/v1", &request), 5, 5),
        (owned("apps/v1", &json!({})), 0, 0),
        (owned("apps.kruise.io/v1", &request), 0, 0),
        (owned("v1", &request), 0, 0),
        (json!({"annotations": request}), 0, 0),
    ] {
        let mut object = pod("pod", metadata);
        object["spec"]["terminationGracePeriodSeconds"] = written.into();
        let created = cluster.create_dry_run(&object).await.unwrap();
        let grace = &created.data["spec"]["terminationGracePeriodSeconds"];
        assert_eq!(*grace, expected, "{object}");
    }
}

async fn other_pods_are_unchanged(cluster: PolicyCluster) {
    for metadata in [
        json!({}),
        json!({"annotations": {"example.com/slots": "gpu"}, "labels": {"app": "x"}}),
    ] {
        let created = cluster
            .create_dry_run(&pod("pod", metadata.clone()))
            .await
            .unwrap();
        assert_eq!(
            created.data["spec"]["schedulingGates"],
            Value::Null,
            "{metadata}"
        );
        let labels = created.metadata.labels.unwrap_or_default();
        assert!(
            !labels.keys().any(|label| label.starts_with("sluice.dev/")),
            "{metadata}"
        );
    }
}

async fn pod_with_node_name_is_denied(cluster: PolicyCluster) {
    let message = denial_message(
        "request",
        cluster
            .create_dry_run(&requesting_pod_with(json!({"nodeName": "node-1"})))
            .await,
    )
    .unwrap();
    assert!(
        message.starts_with("a pod with spec.nodeName set cannot wait for slots or locks"),
        "{message}"
    );
    let mut plain = requesting_pod_with(json!({"nodeName": "node-1"}));
    plain["metadata"]["annotations"] = json!({});
    cluster.create_dry_run(&plain).await.unwrap();
}

async fn only_real_mirror_pods_are_exempt(cluster: PolicyCluster) {
    let mut mirror =
        requesting_pod_with(json!({"nodeName": "node-1", "automountServiceAccountToken": false}));
    mirror["metadata"]["annotations"]["kubernetes.io/config.mirror"] = "abc".into();
    let kubelet = cluster
        .plane
        .client_as("system:node:node-1", &["system:nodes"])
        .unwrap();
    let created = create_dry(&kubelet, &cluster.namespace, &mirror)
        .await
        .unwrap();
    assert_eq!(created.data["spec"]["schedulingGates"], Value::Null);
    assert!(created.metadata.labels.is_none());
    let result = cluster.create_dry_run(&mirror).await;
    assert_denied("request", result, "spec.nodeName");
}

/// Copies come from `kubectl get -o yaml | kubectl replace --force -f -`, `kubectl debug --copy-to` or a backup. A user may
/// also write such records by hand.
async fn copied_pod_makes_a_new_request(cluster: PolicyCluster) {
    let record = json!({"sluice.dev/granted": "{}", "sluice.dev/tokens": "gpu=1", "sluice.dev/lock-tokens": "deploy=1",
        "sluice.dev/attempt": "timed-out", "sluice.dev/confirmed-by": "kubelet", "example.com/note": "x",
        "sluice.dev/slot-names.gpu": "2,3", "sluice.dev/slot-names.staging": "amber"});
    let labels = json!({"sluice.dev/managed": "true"});
    let finalizers = json!(["example.com/mine", "sluice.dev/confirm-end"]);
    let mut copy = pod(
        "pod",
        json!({"annotations": record, "labels": labels, "finalizers": finalizers}),
    );
    copy["spec"]["nodeName"] = "node-1".into();
    let left = |created: &DynamicObject| {
        let annotations = created.metadata.annotations.clone().unwrap_or_default();
        annotations.into_keys().collect::<Vec<_>>()
    };
    for client in [cluster.dev(), cluster.operator()] {
        let created = create_dry(&client, &cluster.namespace, &copy)
            .await
            .unwrap();
        assert_eq!(left(&created), ["example.com/note"]);
        assert_eq!(created.metadata.finalizers.unwrap(), ["example.com/mine"]);
        assert!(
            !created.data["spec"]["nodeName"].is_null(),
            "a copy without a request keeps its node"
        );

        let mut requesting = copy.clone();
        requesting["metadata"]["annotations"]["sluice.dev/slots"] = "gpu".into();
        let created = create_dry(&client, &cluster.namespace, &requesting)
            .await
            .unwrap();
        assert!(is_gated(&created), "{created:?}");
        assert_eq!(left(&created), ["example.com/note", "sluice.dev/slots"]);
        assert!(
            created.data["spec"]["nodeName"].is_null(),
            "a copy with a request must be scheduled again"
        );
        // `kubectl debug` leaves its copies without labels.
        requesting["metadata"]["labels"] = json!({});
        let created = create_dry(&client, &cluster.namespace, &requesting)
            .await
            .unwrap();
        assert!(is_gated(&created), "{created:?}");
    }
}

async fn pod_cannot_choose_its_slot_names(cluster: PolicyCluster) {
    let key = "sluice.dev/slot-names.staging";
    let forged = pod("pod", json!({"annotations": {key: "amber"}}));
    let created = cluster.create_dry_run(&forged).await.unwrap();
    assert_eq!(annotation(&created, key), None);

    cluster.create_waiting_pod("waiting").await;
    let result = cluster
        .edit(&cluster.dev(), "waiting", &annotated(key, "amber"))
        .await;
    assert_denied(
        "guard",
        result,
        "slot-names.staging: only the Sluice controller",
    );

    let template = workload("Job", "job", &json!({"annotations": {key: "amber"}}));
    assert_denied("template", cluster.create_dry_run(&template).await, key);
}

/// The controller emits an event for exactly the pods that the policy labels, and that are denied unless exempt.
#[tokio::test]
async fn pod_with_misspelt_key_is_labelled_not_gated() {
    let (cluster, older) = tokio::join!(policy_cluster("misspelt"), webhook_cluster("misspelt"));
    for (key, is_misspelt) in [
        ("sluice.dev/slot", true),
        ("sluice.io/slots", true),
        ("sluice/lock", true),
        ("sluice.dev.rate-limits", true),
        ("sluice.dev/priority", false),
        ("sluice.io/owner", false),
        ("sluice.example.com/slots", false),
        ("sluicebox.io/slots", false),
    ] {
        let annotations = [(key.to_owned(), "1".to_owned())].into();
        let reported = unknown_annotation(&annotations);
        assert_eq!(reported.is_some(), is_misspelt, "{key}");
        let object = pod("pod", json!({"annotations": annotations}));
        let created = create_dry(&cluster.operator(), &cluster.namespace, &object).await;
        assert_eq!(created.is_err(), is_misspelt, "{key}");

        let object = restored(&object);
        for (cluster, is_labelled) in [(&cluster, is_misspelt), (&older, false)] {
            let created = create_dry(&cluster.operator(), &cluster.namespace, &object).await;
            let created = created.unwrap();
            let labels = created.metadata.labels.unwrap_or_default();
            let has_label = labels.contains_key("sluice.dev/managed");
            assert_eq!(has_label, is_labelled, "{key}");
            assert_eq!(created.data["spec"]["schedulingGates"], Value::Null);
        }
    }
}

async fn unknown_annotations_are_denied(cluster: PolicyCluster) {
    for name in ["sluice.dev/group", "sluice.dev/slot"] {
        let unknown = pod("pod", json!({"annotations": {name: "1"}}));
        let message = denial_message("request", cluster.create_dry_run(&unknown).await).unwrap();
        assert!(
            message.contains(name) && message.contains("is unknown"),
            "{message}"
        );
        let result = create_dry(&cluster.operator(), &cluster.namespace, &unknown).await;
        assert_denied("request", result, "is unknown");
    }
}

async fn gate_without_label_is_denied(cluster: PolicyCluster) {
    let mut object = pod("pod", json!({}));
    object["spec"]["schedulingGates"] = json!([{"name": GATE}]);
    let result = cluster.create_dry_run(&object).await;
    assert_denied("request", result, "sluice.dev/managed");
    object["metadata"]["labels"] = json!({"sluice.dev/managed": "yes"});
    denial_message("request", cluster.create_dry_run(&object).await).unwrap();
    // With the label, a user may add the request later.
    object["metadata"]["labels"] = json!({"sluice.dev/managed": "true"});
    cluster.create(&cluster.dev(), &object).await.unwrap();
    let request = annotated("sluice.dev/slots", "gpu");
    let edited = cluster.edited(&cluster.dev(), "pod", &request).await;
    assert_eq!(annotation(&edited, "sluice.dev/attempt"), Some("1"));
}

async fn excluded_namespace_has_no_gates(cluster: PolicyCluster) {
    for slots in ["gpu", "NONSENSE"] {
        let object = pod("pod", json!({"annotations": {"sluice.dev/slots": slots}}));
        let result = create_dry(&cluster.dev(), "kube-system", &object).await;
        assert_denied("request", result, "admission.excludedNamespaces");
        let created = create_dry(&cluster.dev(), "kube-system", &restored(&object)).await;
        assert!(!is_gated(&created.unwrap()), "{slots}");
    }
}

/// The controller writes a waiting pod's attempt and grant into annotations, so space must be reserved for them.
#[tokio::test]
async fn annotation_space_is_reserved_for_the_controller() {
    const MAX_BYTES: usize = 131_072;
    let cluster = policy_cluster("room").await;
    let request = json!({"sluice.dev/slots": "gpu"});
    // Builds annotations with this total size in bytes, including the keys.
    let filled = |bytes: usize| {
        let mut annotations = request.clone();
        annotations["pad"] = "x"
            .repeat(bytes - "sluice.dev/slots".len() - "gpu".len() - "pad".len())
            .into();
        json!({"annotations": annotations})
    };
    let result = cluster
        .create_dry_run(&pod("pod", filled(MAX_BYTES + 1)))
        .await;
    assert_denied("request", result, "leaves too little space");
    cluster
        .create(&cluster.dev(), &pod("pod", filled(MAX_BYTES)))
        .await
        .unwrap();
    let larger = json!({"metadata": filled(MAX_BYTES + 1)});
    denial_message("guard", cluster.edit(&cluster.dev(), "pod", &larger).await).unwrap();
    denial_message(
        "guard",
        cluster.edit_status(&cluster.dev(), "pod", &larger).await,
    )
    .unwrap();
    let attempt = annotated("sluice.dev/attempt", "1");
    cluster
        .edited(&cluster.controller().await, "pod", &attempt)
        .await;
    // A pod without a request can use the full size.
    let plain = json!({"annotations": {"pad": "x".repeat(2 * MAX_BYTES - 3)}});
    cluster.create_dry_run(&pod("plain", plain)).await.unwrap();
}
