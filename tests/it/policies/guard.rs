//! Tests updates to existing objects: which changes are reserved for the controller and accounts
//! with `bypass`, and which remain open to users.

use serde_json::{Value, json};

use super::plane::{
    PolicyCluster, annotated, annotation, bind, create, is_gated, labelled, limit_status, must_say,
    pod, refusal, world,
};
use crate::chart::helm::eventually;
use crate::support::tools::{run_to_exit, words};

/// What no user may do to a pod that runs, and what its refusal says.
fn forbidden_when_open() -> Vec<(Value, String)> {
    let has_slots = ": cannot change after the pod has its slots";
    let controllers = ": only the Sluice controller";
    let edits = [
        ("annotation", "slots", json!("db"), has_slots),
        ("annotation", "slots", Value::Null, has_slots),
        ("annotation", "locks", json!("deploy"), ""),
        ("annotation", "priority", json!("1"), ""),
        ("annotation", "granted", json!("[]"), controllers),
        ("annotation", "granted", Value::Null, controllers),
        ("annotation", "tokens", json!("gpu=9"), ""),
        ("annotation", "slot-names.gpu", json!("3"), controllers),
        ("annotation", "slot-names.gpu", Value::Null, controllers),
        ("annotation", "attempt", json!("1"), ""),
        ("annotation", "anything", json!("1"), ""),
        ("label", "managed", Value::Null, ""),
        ("label", "managed", json!("false"), ""),
        ("label", "worker", json!("w2"), has_slots),
    ];
    let edits = edits.into_iter().map(|(kind, name, value, why)| {
        let edit = json!({"metadata": {format!("{kind}s"): {format!("sluice.dev/{name}"): value}}});
        (edit, format!("{kind} sluice.dev/{name}{why}"))
    });
    // The server decides which of the changes the refusal names.
    let all = json!({"metadata": {"annotations": null, "labels": null}});
    let finalizers = json!({"metadata": {"finalizers": null}});
    let others = [
        (all, "annotation sluice.dev/".to_owned()),
        (
            finalizers,
            "the finalizer sluice.dev/confirm-end".to_owned(),
        ),
    ];
    edits.chain(others).collect()
}

#[tokio::test]
async fn users_cannot_change_the_request_of_a_pod_with_an_open_gate() {
    let world = world("opened").await;
    world.opened("pod").await;
    let dev = world.dev();
    for (edit, says) in forbidden_when_open() {
        must_say("guard", world.edit(&dev, "pod", &edit).await, &says);
    }
    for free in [
        json!({"metadata": {"annotations": {"example.com/note": "x"}, "labels": {"app": "x"}}}),
        json!({"metadata": {"finalizers": ["sluice.dev/confirm-end", "example.com/mine"]}}),
        json!([{"op": "replace", "path": "/spec/containers/0/image", "value": "newer"}]),
    ] {
        world.edited(&dev, "pod", &free).await;
    }
}

#[tokio::test]
async fn bypass_opens_every_guard_of_pods() {
    let world = world("bypass").await;
    world.opened("pod").await;
    for (edit, _) in forbidden_when_open() {
        world.edited(&world.operator(), "pod", &edit).await;
    }
    world.waiting("waiting").await;
    let open = json!({"spec": {"schedulingGates": null}});
    let opened = world.edited(&world.operator(), "waiting", &open).await;
    assert!(!is_gated(&opened));
}

/// Teams often have all verbs in their own namespace, but their pods may name limits of other namespaces.
#[tokio::test]
async fn bypass_in_one_namespace_opens_nothing() {
    let world = world("elsewhere").await;
    world.waiting("pod").await;
    let admin = world.plane.client();
    for role in ["sluice-bypass", "everything-but-bypass"] {
        let binding = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding",
            "metadata": {"name": role},
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role},
            "subjects": [{"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "team"}]});
        create(&admin, &world.namespace, &binding).await.unwrap();
    }
    let open = json!({"spec": {"schedulingGates": null}});
    let team = world.plane.client_as("team", &[]).unwrap();
    eventually("rights to be known", async || {
        refusal("guard", world.edit(&team, "pod", &open).await).map(|_| ())
    })
    .await;
}

#[tokio::test]
async fn users_may_edit_the_request_of_a_waiting_pod_but_not_its_grant() {
    let world = world("waiting").await;
    world.waiting("pod").await;
    let dev = world.dev();
    let open = json!({"spec": {"schedulingGates": null}});
    let mut forged = annotated("sluice.dev/slots", "db");
    // A user cannot edit the request in the same write that opens the gate.
    let mut along = forged.clone();
    along["spec"] = open["spec"].clone();
    forged["metadata"]["annotations"]["sluice.dev/tokens"] = "db=1".into();
    let confirmed = json!({"metadata": {"finalizers": ["sluice.dev/confirm-end"]}});
    let gate = "only the Sluice controller removes the scheduling gate";
    for (edit, says) in [
        (open, gate),
        (
            labelled("sluice.dev/managed", Value::Null),
            "label sluice.dev/managed",
        ),
        (
            annotated("sluice.dev/granted", "{}"),
            "annotation sluice.dev/granted",
        ),
        (forged, "sluice.dev/tokens"),
        (along, "sluice.dev/slots"),
        (confirmed, "the finalizer sluice.dev/confirm-end"),
    ] {
        must_say("guard", world.edit(&dev, "pod", &edit).await, says);
    }
    world
        .edited(&dev, "pod", &annotated("sluice.dev/slots", "db"))
        .await;
    world
        .edited(&dev, "pod", &labelled("sluice.dev/worker", "w1"))
        .await;
}

#[tokio::test]
async fn a_pod_created_without_a_request_cannot_ask_later() {
    let world = world("begin").await;
    world
        .create(&world.dev(), &pod("pod", json!({})))
        .await
        .unwrap();
    for edit in [
        annotated("sluice.dev/slots", "gpu"),
        annotated("sluice.dev/granted", "{}"),
        labelled("sluice.dev/managed", "true"),
    ] {
        refusal("guard", world.edit(&world.dev(), "pod", &edit).await).unwrap();
    }
}

/// Only the policies *attempt* and *end* depend on the label. Here an operator has removed it; the controller's sweep finds
/// such pods.
#[tokio::test]
async fn a_pod_without_the_label_is_guarded_just_as_well() {
    let world = world("unlabelled").await;
    world.opened("opened").await;
    world.waiting("waiting").await;
    let (dev, operator) = (world.dev(), world.operator());
    let unlabelled = labelled("sluice.dev/managed", Value::Null);
    for name in ["opened", "waiting"] {
        world.edited(&operator, name, &unlabelled).await;
    }
    // The removal of the label counted as an edit, so no earlier grant is valid.
    let waiting = world.edited(&dev, "waiting", &json!({})).await;
    assert_eq!(annotation(&waiting, "sluice.dev/attempt"), Some("1"));
    for (edit, _) in forbidden_when_open() {
        // The label is gone already.
        if edit != unlabelled {
            let answer = world.edit(&dev, "opened", &edit).await;
            refusal("guard", answer).unwrap_or_else(|error| panic!("{edit}: {error}"));
        }
    }
    let labelled = labelled("sluice.dev/managed", "true");
    let open = json!({"spec": {"schedulingGates": null}});
    let slots = annotated("sluice.dev/slots", "db");
    for edit in [&labelled, &open] {
        refusal("guard", world.edit(&dev, "waiting", edit).await).unwrap();
    }
    // Nothing raises the attempt of such a pod, so its request stays as it is.
    let answer = world.edit(&dev, "waiting", &slots).await;
    must_say("guard", answer, "without the label sluice.dev/managed");
    for name in ["opened", "waiting"] {
        refusal("guard", world.edit_status(&dev, name, &slots).await).unwrap();
    }
    // The controller adds the label again, and the user can then edit the request.
    let controller = world.controller().await;
    world.edited(&controller, "waiting", &labelled).await;
    let edited = world.edited(&dev, "waiting", &slots).await;
    assert_eq!(annotation(&edited, "sluice.dev/attempt"), Some("2"));
}

#[tokio::test]
async fn the_guard_also_covers_writes_to_the_status_and_the_binding() {
    let world = world("doors").await;
    world.opened("pod").await;
    world.waiting("waiting").await;
    let dev = world.dev();
    for name in ["pod", "waiting"] {
        let edit = annotated("sluice.dev/slots", "db");
        refusal("guard", world.edit_status(&dev, name, &edit).await).unwrap();
        let edit = labelled("sluice.dev/managed", Value::Null);
        refusal("guard", world.edit_status(&dev, name, &edit).await).unwrap();
    }
    // A family may take its worker from this label, and a write to the status does not raise the attempt. Only a label that is
    // new does no harm: policies give such labels to whatever is updated.
    let edit = labelled("example.com/limit", "a");
    world.edit_status(&dev, "waiting", &edit).await.unwrap();
    let edit = labelled("example.com/limit", "b");
    let answer = world.edit_status(&dev, "waiting", &edit).await;
    must_say(
        "guard",
        answer,
        "must raise its annotation sluice.dev/attempt",
    );
    world.edit_status(&dev, "pod", &edit).await.unwrap();
    let target = json!({"kind": "Node", "name": "nowhere"});
    for metadata in [
        json!({"name": "pod", "annotations": {"sluice.dev/granted": "{}"}}),
        json!({"name": "pod", "labels": {"sluice.dev/managed": "false"}}),
    ] {
        let binding =
            json!({"apiVersion": "v1", "kind": "Binding", "metadata": metadata, "target": target});
        refusal(
            "binding",
            bind(&world.plane.client(), &world.namespace, "pod", &binding).await,
        )
        .unwrap();
    }
    // The writes of the scheduler and the kubelet pass.
    let binding = json!({"apiVersion": "v1", "kind": "Binding",
        "metadata": {"name": "pod", "annotations": {"example.com/a": "b"}}, "target": target});
    let scheduler = world.plane.client_as("system:kube-scheduler", &[]).unwrap();
    bind_ok(&world, &scheduler, &binding).await;
    let status = json!({"status": {"phase": "Running", "podIP": "10.0.0.1", "podIPs": [{"ip": "10.0.0.1"}]}});
    let kubelet = world
        .plane
        .client_as("system:node:nowhere", &["system:nodes"])
        .unwrap();
    world.edit_status(&kubelet, "pod", &status).await.unwrap();
}

/// Binds `pod`. The server answers with a Status, which cannot be read as a pod, so only a refusal counts as an error.
async fn bind_ok(world: &PolicyCluster, client: &kube::Client, binding: &Value) {
    if let Err(error) = bind(client, &world.namespace, "pod", binding).await {
        assert!(
            !error.contains("denied") && !error.contains("forbidden"),
            "{error}"
        );
    }
    let bound = world.edited(&world.dev(), "pod", &json!({})).await;
    assert_eq!(bound.data["spec"]["nodeName"], "nowhere");
}

#[tokio::test]
async fn only_the_controller_writes_the_status_of_limits_and_locks() {
    let world = world("ledger").await;
    let dev = world.dev();
    let limit = json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit",
        "metadata": {"name": "gpu"}, "spec": {"slots": 1}});
    world.create(&dev, &limit).await.unwrap();
    let status = json!({"status": {"waiting": 3}});
    for client in [dev, world.operator(), world.plane.client()] {
        let answer = limit_status(&client, &world.namespace, "gpu", &status).await;
        must_say("status", answer, "sluice.dev/release");
    }
    let written = limit_status(&world.controller().await, &world.namespace, "gpu", &status)
        .await
        .unwrap();
    assert_eq!(written.data["status"]["waiting"], 3);
    // Users may change the spec of a limit, also through `scale`.
    let scale = format!("scale climit/gpu --replicas=8 -n {}", world.namespace);
    let (code, _, said) = run_to_exit(&mut world.plane.kubectl(&words(&scale)).unwrap());
    assert_eq!(code, Some(0), "{said}");
    let unrelated = pod("unrelated", json!({}));
    world.would_create(&unrelated).await.unwrap();
}
