//! Tests limits that serve pods in other namespaces.

use k8s_openapi::api::core::v1::Namespace;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use crate::support::Fixture;

#[tokio::test]
async fn limit_serves_only_allowed_namespaces() {
    let fixture = Fixture::builder("licences").namespaces(2).start().await;
    let guest = fixture.nth_namespace(1);
    fixture.create_ready_limit("matlab", 1).await;
    let qualified = format!("{}/matlab", fixture.namespace());
    guest.pod("guest").slots(&qualified).create().await;
    fixture.create_granted_pod("host", "matlab").await;
    let message = guest.wait_for_event("guest", "NamespaceNotAllowed").await;
    assert!(message.contains("allowedNamespaces"), "{message}");
    fixture.terminate_pod("host").await;
    fixture.wait_for_holders("matlab", []).await;
    guest.assert_gated("guest").await;
    fixture
        .edit_limit("matlab", json!({"allowedNamespaces": {"from": "All"}}))
        .await;
    guest.wait_for_granted("guest").await;
    let lease = fixture
        .get_limit("matlab")
        .await
        .lease("guest")
        .unwrap()
        .clone();
    assert_eq!(lease["namespace"], guest.namespace());
    // A pod keeps its slot when its namespace is no longer allowed.
    fixture
        .edit_limit("matlab", json!({"allowedNamespaces": {"from": "Same"}}))
        .await;
    fixture.pod("next").slots("matlab").create().await;
    fixture.wait_for_queue_length("matlab", 1).await;
    fixture.wait_for_holders("matlab", ["guest"]).await;
    guest.terminate_pod("guest").await;
    fixture.wait_for_granted("next").await;
    fixture.finish().await;
}

#[tokio::test]
async fn fair_sharing_serves_a_later_namespace() {
    let fixture = Fixture::builder("fair").namespaces(2).start().await;
    let guest = fixture.nth_namespace(1);
    let shared = json!({"slots": 2, "sharing": "Fair", "allowedNamespaces": {"from": "All"}});
    fixture.create_limit("gpu", shared).await;
    for name in ["first", "second"] {
        fixture.create_granted_pod(name, "gpu").await;
    }
    let third = fixture.pod("third").slots("gpu").create().await;
    fixture.wait_for_second_after(&third).await;
    let qualified = format!("{}/gpu", fixture.namespace());
    guest.pod("guest").slots(&qualified).create().await;
    fixture.wait_for_queue_length("gpu", 2).await;
    let message = fixture.wait_for_event("third", "WaitingForSlots").await;
    assert!(message.contains("2 by this namespace"), "{message}");
    fixture.terminate_pod("first").await;
    guest.wait_for_granted("guest").await;
    fixture.assert_gated("third").await;
    // Only `third` is still waiting, so it gets the next slot.
    fixture.terminate_pod("second").await;
    fixture.wait_for_granted("third").await;
    fixture.finish().await;
}

#[tokio::test]
async fn messages_name_no_holders_of_another_namespace() {
    let fixture = Fixture::builder("discreet").namespaces(2).start().await;
    let guest = fixture.nth_namespace(1);
    let all = json!({"slots": 1, "allowedNamespaces": {"from": "All"}});
    fixture.create_ready_limit_with("shared", all).await;
    fixture.create_granted_pod("secret-name", "shared").await;
    guest
        .pod("guest")
        .slots(&format!("{}/shared", fixture.namespace()))
        .create()
        .await;
    fixture.pod("own").slots("shared").create().await;
    let message = guest.wait_for_event("guest", "WaitingForSlots").await;
    assert!(
        message.contains("1 of 1") && !message.contains("secret-name"),
        "{message}"
    );
    let message = fixture.wait_for_event("own", "WaitingForSlots").await;
    assert!(message.contains("secret-name"), "{message}");
    fixture.finish().await;
}

#[tokio::test]
async fn lock_is_shared_across_namespaces() {
    let fixture = Fixture::builder("lock-across").namespaces(2).start().await;
    let guest = fixture.nth_namespace(1);
    fixture
        .create_lock("door", json!({"allowedNamespaces": {"from": "All"}}))
        .await;
    let qualified = format!("{}/door", fixture.namespace());
    for index in 0..3 {
        let name = format!("p{index}");
        fixture
            .pod(&name)
            .locks("door")
            .run_for("20ms")
            .create()
            .await;
        guest
            .pod(&name)
            .locks(&qualified)
            .run_for("20ms")
            .create()
            .await;
    }
    for index in 0..3 {
        fixture.wait_for_succeeded(&format!("p{index}")).await;
        guest.wait_for_succeeded(&format!("p{index}")).await;
    }
    fixture.finish().await;
}

#[tokio::test]
async fn cluster_wide_controller_reads_namespace_labels() {
    let builder = Fixture::builder("selector").namespaces(2).everywhere();
    let fixture = builder.on_api_server().await.start().await;
    let guest = fixture.nth_namespace(1);
    let selector = json!({"matchLabels": {"team": "research"}});
    let spec = json!({"slots": 1, "allowedNamespaces": {"from": "Selector", "selector": selector}});
    fixture.create_ready_limit_with("gpu", spec).await;
    let qualified = format!("{}/gpu", fixture.namespace());
    guest.pod("guest").slots(&qualified).create().await;
    guest.wait_for_event("guest", "NamespaceNotAllowed").await;
    let namespaces: Api<Namespace> = Api::all(fixture.client());
    let label = async |value: Option<&str>| {
        let patch = Patch::Merge(json!({"metadata": {"labels": {"team": value}}}));
        namespaces
            .patch(guest.namespace(), &PatchParams::default(), &patch)
            .await
            .unwrap();
    };
    label(Some("research")).await;
    guest.wait_for_granted("guest").await;
    label(None).await;
    guest.pod("late").slots(&qualified).create().await;
    guest.wait_for_event("late", "NamespaceNotAllowed").await;
    fixture.wait_for_holders("gpu", ["guest"]).await;
    fixture.finish().await;
}
