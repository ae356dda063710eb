//! Tests the policies that restrict Sluice's own accounts: the controller can do its job, and a
//! stolen controller token allows no other changes to pods and limits.

use serde_json::{Value, json};

use super::plane::{
    GATE, PolicyCluster, annotated, create, delete_at, labelled, must_say, patch, patch_at, pod,
    refusal, world,
};

/// Everything that the controller writes to a pod over its life.
fn needed() -> Vec<Value> {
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

/// What the controller must never be able to do to a pod, and what the refusal says.
fn forbidden() -> Vec<(Value, &'static str)> {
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
    async fn caged(&self) {
        // The pod is as large as waiting pods can be, because the policy's comparison has a cost budget.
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
async fn the_controller_does_its_work() {
    let world = world("work").await;
    world.caged().await;
    let controller = world.controller().await;
    for patch in needed() {
        world.edited(&controller, "pod", &patch).await;
    }
    world.waiting("late").await;
    let given_up = annotated("sluice.dev/attempt", "timed-out");
    world.edited(&controller, "late", &given_up).await;
    world
        .edit_status(&controller, "late", &failed())
        .await
        .unwrap();
}

/// Other policies and webhooks mark what they see updated, so their marks arrive with the controller's own writes.
#[tokio::test]
async fn others_may_mark_a_pod_in_the_writes_of_the_controller() {
    let world = world("marked").await;
    world.caged().await;
    let controller = world.controller().await;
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
        world.edited(&controller, "pod", &write).await;
    }
}

#[tokio::test]
async fn a_refusal_says_what_another_policy_has_changed() {
    let world = world("blamed").await;
    world.caged().await;
    let controller = world.controller().await;
    let selector = json!({"spec": {"nodeSelector": {"a": "b"}}});
    for (change, named) in [
        (labelled("team", "other"), "not change team."),
        (selector, "spec, not nodeSelector."),
    ] {
        let answer = world.edit(&controller, "pod", &change).await;
        must_say("guard", answer, named);
        let answer = world.edit(&controller, "pod", &change).await;
        must_say("guard", answer, "Another admission policy or webhook");
    }
}

/// The status of a pod that gave up waiting.
fn failed() -> Value {
    json!({"status": {"phase": "Failed", "reason": "SlotTimeout", "message": "waited for 10m",
        "conditions": [{"type": "sluice.dev/Granted", "status": "False"}]}})
}

#[tokio::test]
async fn the_controller_cannot_fail_or_mark_pods_that_do_not_wait() {
    let world = world("free").await;
    let controller = world.controller().await;
    let plain = pod("plain", json!({}));
    world.create(&world.dev(), &plain).await.unwrap();
    world.opened("opened").await;
    world.waiting("waiting").await;
    for name in ["plain", "opened", "waiting"] {
        let ended = world.edit_status(&controller, name, &failed()).await;
        must_say("guard", ended, "has timed out");
    }
    for name in ["plain", "opened"] {
        let record = annotated("sluice.dev/granted", "[]");
        let answer = world.edit(&controller, name, &record).await;
        must_say("guard", answer, "while the pod is waiting");
        let constraint = annotated("openshift.io/scc", "privileged");
        refusal("guard", world.edit(&controller, name, &constraint).await).unwrap();
    }
    for name in ["plain", "waiting"] {
        let stuck = json!({"metadata": {"finalizers": ["sluice.dev/confirm-end"]}});
        let answer = world.edit(&controller, name, &stuck).await;
        must_say("guard", answer, "when it removes the gate");
    }
}

#[tokio::test]
async fn the_controller_changes_only_the_limits_of_workers() {
    let world = world("limits").await;
    let (dev, controller) = (world.dev(), world.controller().await);
    let limit = |name: &str, owners: Value| {
        json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit",
            "metadata": {"name": name, "ownerReferences": owners}, "spec": {"slots": 1}})
    };
    let family = world.create(&dev, &limit("gpu", json!([]))).await.unwrap();
    let owner = json!([{"apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit", "name": "gpu",
        "uid": family.metadata.uid, "controller": true}]);
    let path = |name: &str| {
        let namespace = &world.namespace;
        format!("/apis/sluice.dev/v1alpha1/namespaces/{namespace}/concurrencylimits/{name}")
    };
    let more = json!({"spec": {"slots": 9}});
    for answer in [
        world.create(&controller, &limit("own", json!([]))).await,
        patch_at(&controller, &path("gpu"), &more, false).await,
        delete_at(&controller, &path("gpu"), false).await,
    ] {
        must_say("limit-cage", answer, "a family's workers");
    }
    // A backup was restored without owners. The controller gives the limit of a worker its owner back.
    let mut lost = limit("gpu--w2", json!([]));
    world.create(&dev, &lost).await.unwrap();
    let found = json!({"metadata": {"ownerReferences": owner}});
    let answer = patch_at(&controller, &path("gpu--w2"), &found, false).await;
    must_say("limit-cage", answer, "a family's workers");
    lost["metadata"]["name"] = "gpu--w3".into();
    lost["metadata"]["annotations"] = json!({"sluice.dev/parent-generation": "1"});
    world.create(&dev, &lost).await.unwrap();
    let answer = delete_at(&controller, &path("gpu--w3"), false).await;
    must_say("limit-cage", answer, "a family's workers");
    patch_at(&controller, &path("gpu--w3"), &found, false)
        .await
        .unwrap();
    let worker = limit("gpu--w1", owner);
    world.create(&controller, &worker).await.unwrap();
    let path = path("gpu--w1");
    patch_at(&controller, &path, &more, false).await.unwrap();
    // The controller cannot make a worker's limit independent of its family.
    let freed = json!({"metadata": {"ownerReferences": null}});
    refusal(
        "limit-cage",
        patch_at(&controller, &path, &freed, false).await,
    )
    .unwrap();
    delete_at(&controller, &path, false).await.unwrap();
}

#[tokio::test]
async fn the_controller_deletes_only_locks_with_an_idle_time() {
    let world = world("locks").await;
    let (dev, controller) = (world.dev(), world.controller().await);
    let path = |name: &str| {
        let namespace = &world.namespace;
        format!("/apis/sluice.dev/v1alpha1/namespaces/{namespace}/locks/{name}")
    };
    for (name, spec) in [("kept", json!({})), ("brief", json!({"idleSeconds": 60}))] {
        let lock = json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "Lock", "metadata": {"name": name}, "spec": spec});
        world.create(&dev, &lock).await.unwrap();
    }
    let answer = delete_at(&controller, &path("kept"), false).await;
    must_say("limit-cage", answer, "spec.idleSeconds");
    // The controller cannot give a lock an idle time in order to delete it.
    let brief = json!({"spec": {"idleSeconds": 1}});
    let answer = patch_at(&controller, &path("kept"), &brief, false).await;
    assert!(answer.is_err(), "{answer:?}");
    delete_at(&controller, &path("brief"), false).await.unwrap();
}

#[tokio::test]
async fn the_controller_can_change_nothing_else_in_a_pod() {
    let world = world("cage").await;
    world.caged().await;
    let controller = world.controller().await;
    for (patch, says) in forbidden() {
        must_say("guard", world.edit(&controller, "pod", &patch).await, says);
    }
    for patch in [
        json!({"status": {"podIP": "10.0.0.1", "podIPs": [{"ip": "10.0.0.1"}]}}),
        json!({"status": {"nominatedNodeName": "node-1"}}),
        json!({"status": {"containerStatuses": [{"name": "main", "image": "x", "imageID": "x", "ready": true,
            "restartCount": 0}]}}),
    ] {
        let answer = world.edit_status(&controller, "pod", &patch).await;
        must_say("guard", answer, "phase, reason, message and conditions");
    }
}

#[tokio::test]
async fn the_controller_is_restricted_even_with_the_rights_of_an_administrator() {
    let world = world("rights").await;
    world.caged().await;
    // The controller's user, with the rights of an administrator.
    let mighty = world
        .plane
        .client_as(crate::chart::helm::CONTROLLER, &["system:masters"])
        .unwrap();
    let image = json!([{"op": "replace", "path": "/spec/containers/0/image", "value": "evil"}]);
    refusal("guard", world.edit(&mighty, "pod", &image).await).unwrap();
}

/// The policies also protect pods without our label, and pods in namespaces that are not served.
#[tokio::test]
async fn the_controller_is_restricted_on_every_pod() {
    let world = world("every").await;
    let (dev, controller) = (world.dev(), world.controller().await);
    let image = json!([{"op": "replace", "path": "/spec/containers/0/image", "value": "evil"}]);
    let plain = pod("plain", json!({}));
    for namespace in [&world.namespace, "kube-system"] {
        create(&dev, namespace, &plain).await.unwrap();
        let answer = patch(&controller, namespace, "plain", "", &image, false).await;
        must_say(
            "guard",
            answer,
            "only change the scheduling gate sluice.dev/slots in a pod's spec",
        );
        let answer = patch(&controller, namespace, "plain", "status", &failed(), false).await;
        refusal("guard", answer).unwrap();
        // The controller can add the label, but change nothing else with it.
        let mut marked =
            json!({"metadata": {"labels": {"sluice.dev/managed": "true", "app": "x"}}});
        refusal(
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

/// The policies hold even if an administrator has given the controller more rights than the chart does.
#[tokio::test]
async fn the_controller_cannot_debug_resize_or_enter_a_pod() {
    let world = world("ways").await;
    let mut object = pod("pod", json!({}));
    object["spec"]["containers"][0]["resources"] = json!({"requests": {"cpu": "100m"}});
    world.create(&world.dev(), &object).await.unwrap();
    let mighty = world
        .plane
        .client_as(crate::chart::helm::CONTROLLER, &["system:masters"])
        .unwrap();
    let debugger = json!({"spec": {"ephemeralContainers": [{"name": "evil", "image": "evil"}]}});
    let larger = json!([{"op": "replace", "path": "/spec/containers/0/resources", "value": {"requests": {"cpu": "9"}}}]);
    for (subresource, change) in [("ephemeralcontainers", debugger), ("resize", larger)] {
        let answer = patch(
            &mighty,
            &world.namespace,
            "pod",
            subresource,
            &change,
            false,
        )
        .await;
        must_say("cage", answer, "may only patch pods");
    }
    let path = format!(
        "/api/v1/namespaces/{}/pods/pod/exec?command=sh&stdout=true",
        world.namespace
    );
    let request = http::Request::post(path).body(Vec::new()).unwrap();
    let answer: Result<kube::api::DynamicObject, _> = mighty.request(request).await;
    let refused = answer.unwrap_err().to_string();
    assert!(refused.contains("sluice-cage"), "{refused}");
}
