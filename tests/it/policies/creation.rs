//! Tests pod creation: which pods are gated, left unchanged or denied.

use kube::api::DynamicObject;
use serde_json::{Value, json};
use sluice::api::request::unknown_annotation;

use super::plane::{
    GATE, PolicyCluster, annotated, annotation, asking, create_dry, is_gated, must_say, pod,
    refusal, workload, world, world_with_webhook,
};

by_policy_and_webhook! {
    requests_are_gated_and_labelled,
    what_the_user_wrote_stays,
    other_pods_are_left_alone,
    a_pod_cannot_choose_its_slot_names,
    a_pod_that_skips_the_scheduler_is_refused,
    mirror_pods_are_left_alone_and_others_cannot_pass_for_one,
    a_copy_of_a_pod_asks_anew,
    annotations_that_mean_nothing_are_refused,
    a_gate_without_label_is_refused,
    an_excluded_namespace_is_left_alone,
}

/// A pod that asks for a slot, with this spec merged into its own.
fn asking_with(spec: Value) -> Value {
    let mut object = asking("pod");
    object["spec"]
        .as_object_mut()
        .unwrap()
        .extend(spec.as_object().unwrap().clone());
    object
}

async fn requests_are_gated_and_labelled(world: PolicyCluster) {
    for annotations in [
        json!({"sluice.dev/slots": "gpu=1, db=2, licences/matlab"}),
        json!({"sluice.dev/locks": "deploy"}),
        json!({"sluice.dev/slots": "gpu", "sluice.dev/locks": "deploy:shared", "sluice.dev/timeout": "10m",
            "sluice.dev/on-timeout": "Fail", "sluice.dev/priority": "-5", "sluice.dev/if-missing": "Ignore"}),
    ] {
        let made = world
            .would_create(&pod("pod", json!({"annotations": annotations})))
            .await
            .unwrap();
        assert!(is_gated(&made), "{annotations}: {made:?}");
    }
}

async fn what_the_user_wrote_stays(world: PolicyCluster) {
    let mut object =
        asking_with(json!({"schedulingGates": [{"name": "example.com/other"}, {"name": GATE}]}));
    object["metadata"]["labels"] =
        json!({"app": "x", "sluice.dev/worker": "w1", "sluice.dev/managed": "false"});
    // Lists that are keyed in the schema but may hold a key twice.
    object["spec"]["containers"][0]["env"] =
        json!([{"name": "A", "value": "1"}, {"name": "A", "value": "2"}]);
    object["spec"]["containers"][0]["ports"] =
        json!([{"containerPort": 80}, {"containerPort": 80}]);
    let made = world.would_create(&object).await.unwrap();
    assert!(is_gated(&made));
    let gates = &made.data["spec"]["schedulingGates"];
    assert_eq!(
        *gates,
        json!([{"name": "example.com/other"}, {"name": GATE}])
    );
    let labels = made.metadata.labels.unwrap();
    assert_eq!(
        (labels["app"].as_str(), labels["sluice.dev/worker"].as_str()),
        ("x", "w1")
    );
    let container = &made.data["spec"]["containers"][0];
    assert_eq!(container["env"].as_array().unwrap().len(), 2);
    assert_eq!(container["ports"].as_array().unwrap().len(), 2);
}

async fn other_pods_are_left_alone(world: PolicyCluster) {
    for metadata in [
        json!({}),
        json!({"annotations": {"example.com/slots": "gpu"}, "labels": {"app": "x"}}),
    ] {
        let made = world
            .would_create(&pod("pod", metadata.clone()))
            .await
            .unwrap();
        assert_eq!(
            made.data["spec"]["schedulingGates"],
            Value::Null,
            "{metadata}"
        );
        let labels = made.metadata.labels.unwrap_or_default();
        assert!(
            !labels.keys().any(|label| label.starts_with("sluice.dev/")),
            "{metadata}"
        );
    }
}

async fn a_pod_that_skips_the_scheduler_is_refused(world: PolicyCluster) {
    let sentence = refusal(
        "request",
        world
            .would_create(&asking_with(json!({"nodeName": "node-1"})))
            .await,
    )
    .unwrap();
    assert!(
        sentence.starts_with("a pod with spec.nodeName set cannot wait for slots or locks"),
        "{sentence}"
    );
    let mut plain = asking_with(json!({"nodeName": "node-1"}));
    plain["metadata"]["annotations"] = json!({});
    world.would_create(&plain).await.unwrap();
}

async fn mirror_pods_are_left_alone_and_others_cannot_pass_for_one(world: PolicyCluster) {
    let mut mirror =
        asking_with(json!({"nodeName": "node-1", "automountServiceAccountToken": false}));
    mirror["metadata"]["annotations"]["kubernetes.io/config.mirror"] = "abc".into();
    let kubelet = world
        .plane
        .client_as("system:node:node-1", &["system:nodes"])
        .unwrap();
    let made = create_dry(&kubelet, &world.namespace, &mirror)
        .await
        .unwrap();
    assert_eq!(made.data["spec"]["schedulingGates"], Value::Null);
    assert!(made.metadata.labels.is_none());
    let answer = world.would_create(&mirror).await;
    must_say("request", answer, "spec.nodeName");
}

/// Copies come from `kubectl get -o yaml | kubectl replace --force -f -`, `kubectl debug --copy-to` or a backup. A user may
/// also write such records by hand.
async fn a_copy_of_a_pod_asks_anew(world: PolicyCluster) {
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
    let left = |made: &DynamicObject| {
        let annotations = made.metadata.annotations.clone().unwrap_or_default();
        annotations.into_keys().collect::<Vec<_>>()
    };
    for client in [world.dev(), world.operator()] {
        let made = create_dry(&client, &world.namespace, &copy).await.unwrap();
        assert_eq!(left(&made), ["example.com/note"]);
        assert_eq!(made.metadata.finalizers.unwrap(), ["example.com/mine"]);
        assert!(
            !made.data["spec"]["nodeName"].is_null(),
            "it asks for nothing"
        );

        let mut asks = copy.clone();
        asks["metadata"]["annotations"]["sluice.dev/slots"] = "gpu".into();
        let made = create_dry(&client, &world.namespace, &asks).await.unwrap();
        assert!(is_gated(&made), "{made:?}");
        assert_eq!(left(&made), ["example.com/note", "sluice.dev/slots"]);
        assert!(made.data["spec"]["nodeName"].is_null(), "it is scheduled");
        // `kubectl debug` leaves its copies without labels.
        asks["metadata"]["labels"] = json!({});
        let made = create_dry(&client, &world.namespace, &asks).await.unwrap();
        assert!(is_gated(&made), "{made:?}");
    }
}

async fn a_pod_cannot_choose_its_slot_names(world: PolicyCluster) {
    let key = "sluice.dev/slot-names.staging";
    let forged = pod("pod", json!({"annotations": {key: "amber"}}));
    let created = world.would_create(&forged).await.unwrap();
    assert_eq!(annotation(&created, key), None);

    world.waiting("waiting").await;
    let answer = world
        .edit(&world.dev(), "waiting", &annotated(key, "amber"))
        .await;
    must_say(
        "guard",
        answer,
        "slot-names.staging: only the Sluice controller",
    );

    let template = workload("Job", "job", &json!({"annotations": {key: "amber"}}));
    must_say("template", world.would_create(&template).await, key);
}

/// The controller emits an event for exactly the pods that the policy labels.
#[tokio::test]
async fn a_pod_with_a_misspelt_key_is_labelled_but_not_gated() {
    let (world, older) = tokio::join!(world("misspelt"), world_with_webhook("misspelt"));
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
        for (world, is_labelled) in [(&world, is_misspelt), (&older, false)] {
            let created = create_dry(&world.operator(), &world.namespace, &object).await;
            let created = created.unwrap();
            let labels = created.metadata.labels.unwrap_or_default();
            let has_label = labels.contains_key("sluice.dev/managed");
            assert_eq!(has_label, is_labelled, "{key}");
            assert_eq!(created.data["spec"]["schedulingGates"], Value::Null);
        }
    }
}

async fn annotations_that_mean_nothing_are_refused(world: PolicyCluster) {
    for name in ["sluice.dev/group", "sluice.dev/slot"] {
        let unknown = pod("pod", json!({"annotations": {name: "1"}}));
        let sentence = refusal("request", world.would_create(&unknown).await).unwrap();
        assert!(
            sentence.contains(name) && sentence.contains("is unknown"),
            "{sentence}"
        );
        create_dry(&world.operator(), &world.namespace, &unknown)
            .await
            .unwrap();
    }
}

async fn a_gate_without_label_is_refused(world: PolicyCluster) {
    let mut object = pod("pod", json!({}));
    object["spec"]["schedulingGates"] = json!([{"name": GATE}]);
    let answer = world.would_create(&object).await;
    must_say("request", answer, "sluice.dev/managed");
    object["metadata"]["labels"] = json!({"sluice.dev/managed": "yes"});
    refusal("request", world.would_create(&object).await).unwrap();
    // With the label, a user may add the request later.
    object["metadata"]["labels"] = json!({"sluice.dev/managed": "true"});
    world.create(&world.dev(), &object).await.unwrap();
    let request = annotated("sluice.dev/slots", "gpu");
    let edited = world.edited(&world.dev(), "pod", &request).await;
    assert_eq!(annotation(&edited, "sluice.dev/attempt"), Some("1"));
}

async fn an_excluded_namespace_is_left_alone(world: PolicyCluster) {
    for slots in ["gpu", "NONSENSE"] {
        let object = pod("pod", json!({"annotations": {"sluice.dev/slots": slots}}));
        let made = create_dry(&world.dev(), "kube-system", &object).await;
        assert!(!is_gated(&made.unwrap()), "{slots}");
    }
}

/// The controller writes the attempt and the grant of a waiting pod into annotations, so there has to be room for them.
#[tokio::test]
async fn annotations_leave_room_for_the_controllers() {
    const MOST: usize = 131_072;
    let world = world("room").await;
    let request = json!({"sluice.dev/slots": "gpu"});
    // Annotations that have this many bytes together, names included.
    let filled = |bytes: usize| {
        let mut annotations = request.clone();
        annotations["pad"] = "x"
            .repeat(bytes - "sluice.dev/slots".len() - "gpu".len() - "pad".len())
            .into();
        json!({"annotations": annotations})
    };
    let answer = world.would_create(&pod("pod", filled(MOST + 1))).await;
    must_say("request", answer, "leaves too little space");
    world
        .create(&world.dev(), &pod("pod", filled(MOST)))
        .await
        .unwrap();
    let larger = json!({"metadata": filled(MOST + 1)});
    refusal("guard", world.edit(&world.dev(), "pod", &larger).await).unwrap();
    refusal(
        "guard",
        world.edit_status(&world.dev(), "pod", &larger).await,
    )
    .unwrap();
    let told = annotated("sluice.dev/attempt", "1");
    world.edited(&world.controller().await, "pod", &told).await;
    // A pod that asks for nothing may use all the room.
    let plain = json!({"annotations": {"pad": "x".repeat(2 * MOST - 3)}});
    world.would_create(&pod("plain", plain)).await.unwrap();
}
