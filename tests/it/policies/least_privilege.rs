//! Tests the policies that restrict Sluice's own accounts: the controller can do its job, and a
//! stolen controller token allows no other changes to pods and limits.

use serde_json::{Value, json};

use super::cluster::{
    GATE, PolicyCluster, annotated, assert_denied, create, delete_at, denial_message, labelled,
    patch, patch_at, pod, policy_cluster,
};

/// Returns every patch that the controller applies during a pod's lifetime.
fn required_patches() -> Vec<Value> {
    vec![
        annotated("sluice.dev/attempt", "1"),
        // OpenShift adds the name of a security context constraint to the patch that removes the gate.
        json!({"metadata": {"annotations": {"sluice.dev/granted": "{}", "sluice.dev/tokens": "gpu=1",
            "sluice.dev/lock-tokens": "deploy=1", "openshift.io/scc": "node-exporter",
            "security.openshift.io/validated-scc-subject-type": "user"}, "finalizers": ["sluice.dev/confirm-end", "example.com/mine"]},
            "spec": {"schedulingGates": [{"name": "example.com/other"}]}}),
        labelled("sluice.dev/managed", "yes"),
        labelled("sluice.dev/managed", "true"),
        json!({"metadata": {"finalizers": ["example.com/mine"]}}),
    ]
}

/// Returns pod patches that the controller must never be able to apply, each with its denial message.
fn forbidden_patches() -> Vec<(Value, &'static str)> {
    let spec = "only change the scheduling gate sluice.dev/slots in a pod's spec";
    let annotations = "sluice.dev annotations";
    let labels = "the label sluice.dev/managed";
    let finalizers = "the finalizer sluice.dev/confirm-end";
    let owner = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "x", "uid": "1"});
    let image = json!({"op": "replace", "path": "/spec/containers/0/image", "value": "evil"});
    let toleration =
        json!({"op": "add", "path": "/spec/tolerations/-", "value": {"operator": "Exists"}});
    vec![
        (json!([image]), spec),
        (json!([toleration]), spec),
        (json!({"spec": {"activeDeadlineSeconds": 1}}), spec),
        (json!({"spec": {"nodeSelector": {"a": "b"}}}), spec),
        (json!({"spec": {"schedulingGates": [{"name": GATE}]}}), spec),
        (annotated("example.com/note", Value::Null), annotations),
        (labelled("team", "other"), labels),
        (labelled("team", Value::Null), labels),
        (labelled("sluice.dev/worker", "w1"), labels),
        (json!({"metadata": {"finalizers": []}}), finalizers),
        (
            json!({"metadata": {"finalizers": ["example.com/mine", "sluice.dev/other"]}}),
            finalizers,
        ),
        (
            json!({"metadata": {"ownerReferences": [owner]}}),
            "this part of a pod's metadata",
        ),
    ]
}

impl PolicyCluster {
    async fn create_large_pod(&self) {
        // The pod has the maximum size for a waiting pod, because the policy's comparison has a cost budget.
        let large = "x".repeat(127 * 1024);
        let annotations =
            json!({"sluice.dev/slots": "gpu", "example.com/note": "x", "example.com/large": large});
        let mut object = pod(
            "pod",
            json!({"annotations": annotations, "labels": {"team": "own"}, "finalizers": ["example.com/mine"]}),
        );
        object["spec"]["schedulingGates"] = json!([{"name": "example.com/other"}]);
        object["spec"]["containers"][0]["resources"] =
            json!({"requests": {"cpu": "1500m", "memory": "1Gi"}});
        object["spec"]["volumes"] = json!([{"name": "v", "emptyDir": {"sizeLimit": "1Gi"}}]);
        self.create(&self.dev(), &object).await.unwrap();
    }
}

#[tokio::test]
async fn controller_writes_are_allowed() {
    let cluster = policy_cluster("work").await;
    cluster.create_large_pod().await;
    let controller = cluster.controller().await;
    for patch in required_patches() {
        cluster.edited(&controller, "pod", &patch).await;
    }
    cluster.create_waiting_pod("late").await;
    let timed_out = annotated("sluice.dev/attempt", "timed-out");
    cluster.edited(&controller, "late", &timed_out).await;
    cluster
        .edit_status(&controller, "late", &failed())
        .await
        .unwrap();
}

/// Other policies and webhooks add metadata on every update, including the controller's own writes.
#[tokio::test]
async fn other_policies_can_add_metadata_to_controller_writes() {
    let cluster = policy_cluster("marked").await;
    cluster.create_large_pod().await;
    let controller = cluster.controller().await;
    let open = json!({"metadata": {"annotations": {"sluice.dev/granted": "{}"}},
        "spec": {"schedulingGates": [{"name": "example.com/other"}]}});
    let writes = [
        annotated("sluice.dev/attempt", "1"),
        open,
        labelled("sluice.dev/managed", "yes"),
    ];
    let mut finalizers = vec!["example.com/mine".to_owned()];
    for (number, mut write) in writes.into_iter().enumerate() {
        finalizers.push(format!("example.com/{number}"));
        let metadata = &mut write["metadata"];
        metadata["labels"][format!("cost-center-{number}")] = "none".into();
        metadata["annotations"]["example.com/note"] = number.to_string().into();
        metadata["annotations"][format!("example.com/{number}")] = "seen".into();
        metadata["finalizers"] = json!(finalizers);
        cluster.edited(&controller, "pod", &write).await;
    }
}

#[tokio::test]
async fn denial_names_changes_by_other_policies() {
    let cluster = policy_cluster("blamed").await;
    cluster.create_large_pod().await;
    let controller = cluster.controller().await;
    let selector = json!({"spec": {"nodeSelector": {"a": "b"}}});
    for (change, named) in [
        (labelled("team", "other"), "not change team."),
        (selector, "spec, not nodeSelector."),
    ] {
        let result = cluster.edit(&controller, "pod", &change).await;
        assert_denied("guard", result, named);
        let result = cluster.edit(&controller, "pod", &change).await;
        assert_denied("guard", result, "Another admission policy or webhook");
    }
}

/// Returns the status patch for a pod that timed out.
fn failed() -> Value {
    json!({"status": {"phase": "Failed", "reason": "SlotTimeout", "message": "waited for 10m",
        "conditions": [{"type": "sluice.dev/Granted", "status": "False"}]}})
}

#[tokio::test]
async fn controller_can_fail_or_annotate_only_waiting_pods() {
    let cluster = policy_cluster("free").await;
    let controller = cluster.controller().await;
    let plain = pod("plain", json!({}));
    cluster.create(&cluster.dev(), &plain).await.unwrap();
    cluster.create_granted_pod("opened").await;
    cluster.create_waiting_pod("waiting").await;
    for name in ["plain", "opened", "waiting"] {
        let ended = cluster.edit_status(&controller, name, &failed()).await;
        assert_denied("guard", ended, "has timed out");
    }
    for name in ["plain", "opened"] {
        let record = annotated("sluice.dev/granted", "[]");
        let result = cluster.edit(&controller, name, &record).await;
        assert_denied("guard", result, "while the pod is waiting");
        let constraint = annotated("openshift.io/scc", "privileged");
        denial_message("guard", cluster.edit(&controller, name, &constraint).await).unwrap();
    }
    for name in ["plain", "waiting"] {
        let stuck = json!({"metadata": {"finalizers": ["sluice.dev/confirm-end"]}});
        let result = cluster.edit(&controller, name, &stuck).await;
        assert_denied("guard", result, "when it removes the gate");
    }
}

#[tokio::test]
async fn controller_changes_only_worker_limits() {
    let cluster = policy_cluster("limits").await;
    let (dev, controller) = (cluster.dev(), cluster.controller().await);
    let limit = |name: &str, owners: Value| {
        json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit",
            "metadata": {"name": name, "ownerReferences": owners}, "spec": {"slots": 1}})
    };
    let family = cluster
        .create(&dev, &limit("gpu", json!([])))
        .await
        .unwrap();
    let owner = json!([{"apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit", "name": "gpu",
        "uid": family.metadata.uid, "controller": true}]);
    let path = |name: &str| {
        let namespace = &cluster.namespace;
        format!("/apis/sluice.dev/v1alpha1/namespaces/{namespace}/concurrencylimits/{name}")
    };
    let more = json!({"spec": {"slots": 9}});
    for result in [
        cluster.create(&controller, &limit("own", json!([]))).await,
        patch_at(&controller, &path("gpu"), &more, false).await,
        delete_at(&controller, &path("gpu"), false).await,
    ] {
        assert_denied("limit-cage", result, "a family's workers");
    }
    // A backup was restored without owner references. The controller restores the owner of a worker's limit.
    let mut lost = limit("gpu--w2", json!([]));
    cluster.create(&dev, &lost).await.unwrap();
    let found = json!({"metadata": {"ownerReferences": owner}});
    let result = patch_at(&controller, &path("gpu--w2"), &found, false).await;
    assert_denied("limit-cage", result, "a family's workers");
    lost["metadata"]["name"] = "gpu--w3".into();
    lost["metadata"]["annotations"] = json!({"sluice.dev/parent-generation": "1"});
    cluster.create(&dev, &lost).await.unwrap();
    let result = delete_at(&controller, &path("gpu--w3"), false).await;
    assert_denied("limit-cage", result, "a family's workers");
    patch_at(&controller, &path("gpu--w3"), &found, false)
        .await
        .unwrap();
    let worker = limit("gpu--w1", owner);
    cluster.create(&controller, &worker).await.unwrap();
    let path = path("gpu--w1");
    patch_at(&controller, &path, &more, false).await.unwrap();
    // The controller cannot make a worker's limit independent of its family.
    let freed = json!({"metadata": {"ownerReferences": null}});
    denial_message(
        "limit-cage",
        patch_at(&controller, &path, &freed, false).await,
    )
    .unwrap();
    delete_at(&controller, &path, false).await.unwrap();
}

#[tokio::test]
async fn controller_deletes_only_locks_with_idle_seconds() {
    let cluster = policy_cluster("locks").await;
    let (dev, controller) = (cluster.dev(), cluster.controller().await);
    let path = |name: &str| {
        let namespace = &cluster.namespace;
        format!("/apis/sluice.dev/v1alpha1/namespaces/{namespace}/locks/{name}")
    };
    for (name, spec) in [("kept", json!({})), ("brief", json!({"idleSeconds": 60}))] {
        let lock = json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "Lock", "metadata": {"name": name}, "spec": spec});
        cluster.create(&dev, &lock).await.unwrap();
    }
    let result = delete_at(&controller, &path("kept"), false).await;
    assert_denied("limit-cage", result, "spec.idleSeconds");
    // The controller cannot set `idleSeconds` on a lock in order to delete it.
    let brief = json!({"spec": {"idleSeconds": 1}});
    let result = patch_at(&controller, &path("kept"), &brief, false).await;
    assert!(result.is_err(), "{result:?}");
    delete_at(&controller, &path("brief"), false).await.unwrap();
}

#[tokio::test]
async fn controller_cannot_change_other_pod_fields() {
    let cluster = policy_cluster("cage").await;
    cluster.create_large_pod().await;
    let controller = cluster.controller().await;
    for (patch, expected) in forbidden_patches() {
        assert_denied(
            "guard",
            cluster.edit(&controller, "pod", &patch).await,
            expected,
        );
    }
    for patch in [
        json!({"status": {"podIP": "10.0.0.1", "podIPs": [{"ip": "10.0.0.1"}]}}),
        json!({"status": {"nominatedNodeName": "node-1"}}),
        json!({"status": {"containerStatuses": [{"name": "main", "image": "x", "imageID": "x", "ready": true,
            "restartCount": 0}]}}),
    ] {
        let result = cluster.edit_status(&controller, "pod", &patch).await;
        assert_denied("guard", result, "phase, reason, message and conditions");
    }
}

#[tokio::test]
async fn controller_is_restricted_even_with_admin_permissions() {
    let cluster = policy_cluster("rights").await;
    cluster.create_large_pod().await;
    // The controller's user, with administrator permissions.
    let privileged = cluster
        .plane
        .client_as(crate::chart::helm::CONTROLLER, &["system:masters"])
        .unwrap();
    let image = json!([{"op": "replace", "path": "/spec/containers/0/image", "value": "evil"}]);
    denial_message("guard", cluster.edit(&privileged, "pod", &image).await).unwrap();
}

/// The policies also protect pods without Sluice's label, and pods in namespaces that are not served.
#[tokio::test]
async fn controller_is_restricted_on_every_pod() {
    let cluster = policy_cluster("every").await;
    let (dev, controller) = (cluster.dev(), cluster.controller().await);
    let image = json!([{"op": "replace", "path": "/spec/containers/0/image", "value": "evil"}]);
    let plain = pod("plain", json!({}));
    for namespace in [&cluster.namespace, "kube-system"] {
        create(&dev, namespace, &plain).await.unwrap();
        let result = patch(&controller, namespace, "plain", "", &image, false).await;
        assert_denied(
            "guard",
            result,
            "only change the scheduling gate sluice.dev/slots in a pod's spec",
        );
        let result = patch(&controller, namespace, "plain", "status", &failed(), false).await;
        denial_message("guard", result).unwrap();
        // The controller can add the label, but change nothing else with it.
        let mut marked =
            json!({"metadata": {"labels": {"sluice.dev/managed": "true", "app": "x"}}});
        denial_message(
            "guard",
            patch(&controller, namespace, "plain", "", &marked, true).await,
        )
        .unwrap();
        marked["metadata"]["labels"]["app"] = Value::Null;
        patch(&controller, namespace, "plain", "", &marked, true)
            .await
            .unwrap();
    }
    let path = "/api/v1/namespaces/kube-system/pods/plain?gracePeriodSeconds=0";
    delete_at(&dev, path, false).await.unwrap();
}
