//! Tests that editing a waiting pod's request increments its attempt in the same write, regardless
//! of the account and of other changes in that write.

use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, ApiResource, DynamicObject, PostParams};
use serde_json::{Value, json};

use super::plane::{PolicyCluster, annotated, annotation, is_gated, labelled, must_say};

const ATTEMPT: &str = "sluice.dev/attempt";

by_policy_and_webhook! {
    every_edit_of_the_request_raises_it,
    other_edits_leave_it,
    an_attempt_that_the_editor_writes_is_ignored,
    timed_out_is_final,
    a_manifest_that_replaces_a_waiting_pod_leaves_it_waiting,
    the_controller_raises_it_itself,
}

fn attempt(pod: &DynamicObject) -> Option<&str> {
    annotation(pod, ATTEMPT)
}

fn annotations(value: Value) -> Value {
    json!({"metadata": {"annotations": value}})
}

/// `kubectl replace`, and Argo CD with Replace=true: the manifest has neither gate nor label. Administrators may remove gates.
async fn a_manifest_that_replaces_a_waiting_pod_leaves_it_waiting(world: PolicyCluster) {
    let waits = world.waiting("pod").await;
    let operator = world.operator();
    let mut manifest = waits.clone();
    manifest.metadata.labels = None;
    manifest.metadata.resource_version = None;
    manifest.data["spec"]["schedulingGates"] = Value::Null;
    let resource = ApiResource::erase::<Pod>(&());
    let pods: Api<DynamicObject> =
        Api::namespaced_with(operator.clone(), &world.namespace, &resource);
    for number in ["1", "2"] {
        let params = PostParams::default();
        let replaced = pods.replace("pod", &params, &manifest).await.unwrap();
        assert!(is_gated(&replaced), "{replaced:?}");
        assert_eq!(attempt(&replaced), Some(number));
    }
    // An administrator who removes only the gate wants the pod to start.
    let open = json!({"spec": {"schedulingGates": null}});
    assert!(!is_gated(&world.edited(&operator, "pod", &open).await));
}

async fn every_edit_of_the_request_raises_it(world: PolicyCluster) {
    let made = world.waiting("pod").await;
    assert_eq!(attempt(&made), None);
    let dev = world.dev();
    let edits = [
        annotated("sluice.dev/slots", "gpu=2"),
        // Back to the first value. This edit matters most, because only the attempt shows it.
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
        let edited = world.edited(&dev, "pod", edit).await;
        assert_eq!(
            attempt(&edited),
            Some((number + 1).to_string().as_str()),
            "{edit}"
        );
    }
    // Edits by an administrator raise the attempt too.
    let edited = world
        .edit(
            &world.plane.client(),
            "pod",
            &annotated("sluice.dev/slots", "db"),
        )
        .await;
    assert_eq!(attempt(&edited.unwrap()), Some("11"));
}

async fn other_edits_leave_it(world: PolicyCluster) {
    world.waiting("pod").await;
    let dev = world.dev();
    for edit in [
        annotations(json!({"sluice.dev/timeout": "5m", "sluice.dev/on-timeout": "Fail"})),
        annotated("sluice.dev/priority", "-1"),
        annotated("example.com/note", "x"),
        annotated("sluice.dev/slots", "gpu"),
        json!({"spec": {"tolerations": [{"key": "x", "operator": "Exists"}]}}),
        json!({"metadata": {"finalizers": ["example.com/mine"]}}),
    ] {
        let edited = world.edited(&dev, "pod", &edit).await;
        assert_eq!(attempt(&edited), None, "{edit}");
    }
}

async fn an_attempt_that_the_editor_writes_is_ignored(world: PolicyCluster) {
    world.waiting("pod").await;
    let dev = world.dev();
    for forged in ["7", "0", "timed-out", "x"] {
        let edit =
            annotations(json!({"sluice.dev/slots": format!("db-{forged}"), ATTEMPT: forged}));
        let before = world.edited(&dev, "pod", &json!({})).await;
        let expected = attempt(&before)
            .map_or(1, |text| text.parse::<u32>().unwrap() + 1)
            .to_string();
        let edited = world.edited(&dev, "pod", &edit).await;
        assert_eq!(attempt(&edited), Some(expected.as_str()), "{forged}");
    }
    // A user cannot change the attempt without an edit of the request, not even by one.
    for forged in [json!("5"), json!("99"), json!(null), json!("timed-out")] {
        let answer = world.edit(&dev, "pod", &annotated(ATTEMPT, forged)).await;
        must_say(
            "guard",
            answer,
            "annotation sluice.dev/attempt: only the Sluice controller",
        );
    }
}

async fn timed_out_is_final(world: PolicyCluster) {
    world.waiting("pod").await;
    world
        .edited(
            &world.controller().await,
            "pod",
            &annotated(ATTEMPT, "timed-out"),
        )
        .await;
    let edited = world
        .edited(&world.dev(), "pod", &annotated("sluice.dev/slots", "db"))
        .await;
    assert_eq!(attempt(&edited), Some("timed-out"));
}

async fn the_controller_raises_it_itself(world: PolicyCluster) {
    world.waiting("pod").await;
    let controller = world.controller().await;
    let raised = world
        .edited(&controller, "pod", &annotated(ATTEMPT, "4"))
        .await;
    assert_eq!(attempt(&raised), Some("4"));
    let labels = labelled("sluice.dev/managed", "yes");
    let labelled = world.edited(&controller, "pod", &labels).await;
    assert_eq!(
        attempt(&labelled),
        Some("4"),
        "a write of the controller is no edit"
    );
}
