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
    fixture.limit("matlab", 1).await;
    let qualified = format!("{}/matlab", fixture.namespace());
    guest.pod("guest").slots(&qualified).create().await;
    fixture.holder("host", "matlab").await;
    let message = guest.event("guest", "NamespaceNotAllowed").await;
    assert!(message.contains("allowedNamespaces"), "{message}");
    fixture.end("host").await;
    fixture.holders("matlab", []).await;
    guest.is_gated("guest").await;
    fixture
        .edit_limit("matlab", json!({"allowedNamespaces": {"from": "All"}}))
        .await;
    guest.granted("guest").await;
    let lease = fixture
        .limit_now("matlab")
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
    fixture.waiting("matlab", 1).await;
    fixture.holders("matlab", ["guest"]).await;
    guest.end("guest").await;
    fixture.granted("next").await;
    fixture.finish().await;
}

#[tokio::test]
async fn fair_sharing_serves_a_later_namespace() {
    let fixture = Fixture::builder("fair").namespaces(2).start().await;
    let guest = fixture.nth_namespace(1);
    let shared = json!({"slots": 2, "sharing": "Fair", "allowedNamespaces": {"from": "All"}});
    fixture.limit_with("gpu", shared).await;
    for name in ["first", "second"] {
        fixture.holder(name, "gpu").await;
    }
    let third = fixture.pod("third").slots("gpu").create().await;
    fixture.a_second_after(&third).await;
    let qualified = format!("{}/gpu", fixture.namespace());
    guest.pod("guest").slots(&qualified).create().await;
    fixture.waiting("gpu", 2).await;
    let message = fixture.event("third", "WaitingForSlots").await;
    assert!(message.contains("2 by this namespace"), "{message}");
    fixture.end("first").await;
    guest.granted("guest").await;
    fixture.is_gated("third").await;
    // Only `third` is still waiting, so it gets the next slot.
    fixture.end("second").await;
    fixture.granted("third").await;
    fixture.finish().await;
}

#[tokio::test]
async fn messages_name_no_holders_of_another_namespace() {
    let fixture = Fixture::builder("discreet").namespaces(2).start().await;
    let guest = fixture.nth_namespace(1);
    let all = json!({"slots": 1, "allowedNamespaces": {"from": "All"}});
    fixture.granting("shared", all).await;
    fixture.holder("secret-name", "shared").await;
    guest
        .pod("guest")
        .slots(&format!("{}/shared", fixture.namespace()))
        .create()
        .await;
    fixture.pod("own").slots("shared").create().await;
    let message = guest.event("guest", "WaitingForSlots").await;
    assert!(
        message.contains("1 of 1") && !message.contains("secret-name"),
        "{message}"
    );
    let message = fixture.event("own", "WaitingForSlots").await;
    assert!(message.contains("secret-name"), "{message}");
    fixture.finish().await;
}

#[tokio::test]
async fn lock_is_shared_across_namespaces() {
    let fixture = Fixture::builder("lock-across").namespaces(2).start().await;
    let guest = fixture.nth_namespace(1);
    fixture
        .lock_with("door", json!({"allowedNamespaces": {"from": "All"}}))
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
        fixture.succeeded(&format!("p{index}")).await;
        guest.succeeded(&format!("p{index}")).await;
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
    fixture.granting("gpu", spec).await;
    let qualified = format!("{}/gpu", fixture.namespace());
    guest.pod("guest").slots(&qualified).create().await;
    guest.event("guest", "NamespaceNotAllowed").await;
    let namespaces: Api<Namespace> = Api::all(fixture.client());
    let label = async |value: Option<&str>| {
        let patch = Patch::Merge(json!({"metadata": {"labels": {"team": value}}}));
        namespaces
            .patch(guest.namespace(), &PatchParams::default(), &patch)
            .await
            .unwrap();
    };
    label(Some("research")).await;
    guest.granted("guest").await;
    label(None).await;
    guest.pod("late").slots(&qualified).create().await;
    guest.event("late", "NamespaceNotAllowed").await;
    fixture.holders("gpu", ["guest"]).await;
    fixture.finish().await;
}
