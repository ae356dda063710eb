//! Tests updates to existing objects: which changes are reserved for the controller and accounts
//! with `bypass`, and which remain open to users.

use serde_json::{Value, json};

use super::cluster::{
    PolicyCluster, annotated, annotation, assert_denied, bind, create, denial_message, is_gated,
    labelled, limit_status, patch_at, pod, policy_cluster,
};
use crate::chart::helm::wait_for;
use crate::support::{Output, run_to_exit, words};

/// Returns patches that no user can apply to an ungated pod, each with its denial message.
fn forbidden_after_grant() -> Vec<(Value, String)> {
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
    // The server decides which of the changes the denial names.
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
async fn users_cannot_change_a_granted_request() {
    let cluster = policy_cluster("opened").await;
    cluster.create_granted_pod("pod").await;
    let dev = cluster.dev();
    for (edit, expected) in forbidden_after_grant() {
        assert_denied("guard", cluster.edit(&dev, "pod", &edit).await, &expected);
    }
    for free in [
        json!({"metadata": {"annotations": {"example.com/note": "x"}, "labels": {"app": "x"}}}),
        json!({"metadata": {"finalizers": ["sluice.dev/confirm-end", "example.com/mine"]}}),
        json!([{"op": "replace", "path": "/spec/containers/0/image", "value": "newer"}]),
    ] {
        cluster.edited(&dev, "pod", &free).await;
    }
}

#[tokio::test]
async fn bypass_allows_every_pod_edit_but_a_mistake() {
    let cluster = policy_cluster("bypass").await;
    cluster.create_granted_pod("pod").await;
    let path = format!("/api/v1/namespaces/{}/pods/pod", cluster.namespace);
    for (edit, _) in forbidden_after_grant() {
        // Only a controller may set the grant record, so that a manifest cannot copy it.
        if edit["metadata"]["annotations"]["sluice.dev/granted"].is_string() {
            let as_controller = format!("{path}?fieldManager=sluice");
            let patched = patch_at(&cluster.operator(), &as_controller, &edit, false).await;
            patched.unwrap();
        } else if edit["metadata"]["annotations"]["sluice.dev/anything"].is_string() {
            let result = cluster.edit(&cluster.operator(), "pod", &edit).await;
            assert_denied("guard", result, "is unknown");
        } else {
            cluster.edited(&cluster.operator(), "pod", &edit).await;
        }
    }
    cluster.create_waiting_pod("waiting").await;
    let open = json!({"spec": {"schedulingGates": null}});
    let opened = cluster.edited(&cluster.operator(), "waiting", &open).await;
    assert!(!is_gated(&opened));
}

/// Teams often have all verbs in their own namespace, but their pods may name limits of other namespaces.
#[tokio::test]
async fn namespaced_bypass_has_no_effect() {
    let cluster = policy_cluster("elsewhere").await;
    cluster.create_waiting_pod("pod").await;
    let admin = cluster.plane.client();
    for role in ["sluice-bypass", "everything-but-bypass"] {
        let binding = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding",
            "metadata": {"name": role},
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role},
            "subjects": [{"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "team"}]});
        create(&admin, &cluster.namespace, &binding).await.unwrap();
    }
    let open = json!({"spec": {"schedulingGates": null}});
    let team = cluster.plane.client_as("team", &[]).unwrap();
    wait_for("the role bindings to take effect", async || {
        denial_message("guard", cluster.edit(&team, "pod", &open).await).map(|_| ())
    })
    .await;
}

#[tokio::test]
async fn users_can_edit_waiting_request_but_not_grant() {
    let cluster = policy_cluster("waiting").await;
    cluster.create_waiting_pod("pod").await;
    let dev = cluster.dev();
    let open = json!({"spec": {"schedulingGates": null}});
    let mut forged = annotated("sluice.dev/slots", "db");
    // A user cannot edit the request in the same write that removes the gate.
    let mut along = forged.clone();
    along["spec"] = open["spec"].clone();
    forged["metadata"]["annotations"]["sluice.dev/tokens"] = "db=1".into();
    let confirmed = json!({"metadata": {"finalizers": ["sluice.dev/confirm-end"]}});
    let gate = "only the Sluice controller removes the scheduling gate";
    for (edit, expected) in [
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
        assert_denied("guard", cluster.edit(&dev, "pod", &edit).await, expected);
    }
    cluster
        .edited(&dev, "pod", &annotated("sluice.dev/slots", "db"))
        .await;
    cluster
        .edited(&dev, "pod", &labelled("sluice.dev/worker", "w1"))
        .await;
}

#[tokio::test]
async fn request_cannot_be_added_to_existing_pod() {
    let cluster = policy_cluster("begin").await;
    cluster
        .create(&cluster.dev(), &pod("pod", json!({})))
        .await
        .unwrap();
    for edit in [
        annotated("sluice.dev/slots", "gpu"),
        annotated("sluice.dev/granted", "{}"),
        labelled("sluice.dev/managed", "true"),
    ] {
        denial_message("guard", cluster.edit(&cluster.dev(), "pod", &edit).await).unwrap();
    }
}

/// Only the policies *attempt* and *end* depend on the label. Here an operator has removed it; the controller's sweep finds
/// such pods.
#[tokio::test]
async fn unlabelled_pod_is_still_guarded() {
    let cluster = policy_cluster("unlabelled").await;
    cluster.create_granted_pod("opened").await;
    cluster.create_waiting_pod("waiting").await;
    let (dev, operator) = (cluster.dev(), cluster.operator());
    let unlabelled = labelled("sluice.dev/managed", Value::Null);
    for name in ["opened", "waiting"] {
        cluster.edited(&operator, name, &unlabelled).await;
    }
    // The removal of the label counted as an edit, so no earlier grant is valid.
    let waiting = cluster.edited(&dev, "waiting", &json!({})).await;
    assert_eq!(annotation(&waiting, "sluice.dev/attempt"), Some("1"));
    for (edit, _) in forbidden_after_grant() {
        // The label is gone already.
        if edit != unlabelled {
            let result = cluster.edit(&dev, "opened", &edit).await;
            denial_message("guard", result).unwrap_or_else(|error| panic!("{edit}: {error}"));
        }
    }
    let labelled = labelled("sluice.dev/managed", "true");
    let open = json!({"spec": {"schedulingGates": null}});
    let slots = annotated("sluice.dev/slots", "db");
    for edit in [&labelled, &open] {
        denial_message("guard", cluster.edit(&dev, "waiting", edit).await).unwrap();
    }
    // Nothing increments the attempt of such a pod, so its request cannot be edited.
    let result = cluster.edit(&dev, "waiting", &slots).await;
    assert_denied("guard", result, "without the label sluice.dev/managed");
    for name in ["opened", "waiting"] {
        denial_message("guard", cluster.edit_status(&dev, name, &slots).await).unwrap();
    }
    // The controller adds the label again, and the user can then edit the request.
    let controller = cluster.controller().await;
    cluster.edited(&controller, "waiting", &labelled).await;
    let edited = cluster.edited(&dev, "waiting", &slots).await;
    assert_eq!(annotation(&edited, "sluice.dev/attempt"), Some("2"));
}

#[tokio::test]
async fn guard_covers_status_and_binding_writes() {
    let cluster = policy_cluster("doors").await;
    cluster.create_granted_pod("pod").await;
    cluster.create_waiting_pod("waiting").await;
    let dev = cluster.dev();
    for name in ["pod", "waiting"] {
        let edit = annotated("sluice.dev/slots", "db");
        denial_message("guard", cluster.edit_status(&dev, name, &edit).await).unwrap();
        let edit = labelled("sluice.dev/managed", Value::Null);
        denial_message("guard", cluster.edit_status(&dev, name, &edit).await).unwrap();
    }
    // A family may take its worker from this label, and a status write does not increment the attempt. Only adding a new label is
    // harmless, and other policies do that on any update.
    let edit = labelled("example.com/limit", "a");
    cluster.edit_status(&dev, "waiting", &edit).await.unwrap();
    let edit = labelled("example.com/limit", "b");
    let result = cluster.edit_status(&dev, "waiting", &edit).await;
    assert_denied(
        "guard",
        result,
        "must raise its annotation sluice.dev/attempt",
    );
    cluster.edit_status(&dev, "pod", &edit).await.unwrap();
    let target = json!({"kind": "Node", "name": "nowhere"});
    for metadata in [
        json!({"name": "pod", "annotations": {"sluice.dev/granted": "{}"}}),
        json!({"name": "pod", "labels": {"sluice.dev/managed": "false"}}),
    ] {
        let binding =
            json!({"apiVersion": "v1", "kind": "Binding", "metadata": metadata, "target": target});
        denial_message(
            "binding",
            bind(&cluster.plane.client(), &cluster.namespace, "pod", &binding).await,
        )
        .unwrap();
    }
    // Writes from the scheduler and the kubelet are allowed.
    let binding = json!({"apiVersion": "v1", "kind": "Binding",
        "metadata": {"name": "pod", "annotations": {"example.com/a": "b"}}, "target": target});
    let scheduler = cluster
        .plane
        .client_as("system:kube-scheduler", &[])
        .unwrap();
    bind_ok(&cluster, &scheduler, &binding).await;
    let status = json!({"status": {"phase": "Running", "podIP": "10.0.0.1", "podIPs": [{"ip": "10.0.0.1"}]}});
    let kubelet = cluster
        .plane
        .client_as("system:node:nowhere", &["system:nodes"])
        .unwrap();
    cluster.edit_status(&kubelet, "pod", &status).await.unwrap();
}

/// Binds `pod`. The server responds with a Status, which cannot be parsed as a pod, so only a denial counts as an error.
async fn bind_ok(cluster: &PolicyCluster, client: &kube::Client, binding: &Value) {
    if let Err(error) = bind(client, &cluster.namespace, "pod", binding).await {
        assert!(
            !error.contains("denied") && !error.contains("forbidden"),
            "{error}"
        );
    }
    let bound = cluster.edited(&cluster.dev(), "pod", &json!({})).await;
    assert_eq!(bound.data["spec"]["nodeName"], "nowhere");
}

#[tokio::test]
async fn only_the_controller_writes_the_status_of_limits_and_locks() {
    let cluster = policy_cluster("ledger").await;
    let dev = cluster.dev();
    let limit = json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit",
        "metadata": {"name": "gpu"}, "spec": {"slots": 1}});
    cluster.create(&dev, &limit).await.unwrap();
    let status = json!({"status": {"waiting": 3}});
    for client in [dev, cluster.operator(), cluster.plane.client()] {
        let result = limit_status(&client, &cluster.namespace, "gpu", &status).await;
        assert_denied("status", result, "sluice.dev/release");
    }
    let written = limit_status(
        &cluster.controller().await,
        &cluster.namespace,
        "gpu",
        &status,
    )
    .await
    .unwrap();
    assert_eq!(written.data["status"]["waiting"], 3);
    // Users may change the spec of a limit, also through `scale`.
    let scale = format!("scale climit/gpu --replicas=8 -n {}", cluster.namespace);
    let Output { code, stderr, .. } =
        run_to_exit(cluster.plane.kubectl(&[]).unwrap().args(words(&scale)));
    assert_eq!(code, Some(0), "{stderr}");
    let unrelated = pod("unrelated", json!({}));
    cluster.create_dry_run(&unrelated).await.unwrap();
}

#[tokio::test]
async fn administrator_cannot_apply_the_grant_record_of_another_pod() {
    let cluster = policy_cluster("copied").await;
    cluster.create_waiting_pod("waiting").await;
    cluster.create_granted_pod("granted").await;
    let exported = annotated("sluice.dev/granted", r#"{"attempt":0,"leases":[]}"#);
    for name in ["waiting", "granted"] {
        let path = format!("/api/v1/namespaces/{}/pods/{name}", cluster.namespace);
        let operator = cluster.operator();
        for query in ["?fieldManager=kubectl", ""] {
            let applied = patch_at(&operator, &format!("{path}{query}"), &exported, false).await;
            assert_denied("guard", applied, "from the exported manifest");
        }

        let as_controller = format!("{path}?fieldManager=sluice");
        patch_at(&operator, &as_controller, &exported, false)
            .await
            .unwrap();
    }
}
