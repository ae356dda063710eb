//! Tests limits that serve pods in other namespaces.

use k8s_openapi::api::core::v1::Namespace;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use crate::support::World;

#[tokio::test]
async fn a_limit_serves_whom_it_allows() {
    let world = World::plan("licences").namespaces(2).begin().await;
    let guest = world.space(1);
    world.limit("matlab", 1).await;
    let qualified = format!("{}/matlab", world.namespace());
    guest.pod("guest").slots(&qualified).create().await;
    world.holder("host", "matlab").await;
    let message = guest.event("guest", "NamespaceNotAllowed").await;
    assert!(message.contains("allowedNamespaces"), "{message}");
    world.end("host").await;
    world.holders("matlab", []).await;
    guest.is_gated("guest").await;
    world
        .edit_limit("matlab", json!({"allowedNamespaces": {"from": "All"}}))
        .await;
    guest.granted("guest").await;
    let lease = world
        .limit_now("matlab")
        .await
        .lease("guest")
        .unwrap()
        .clone();
    assert_eq!(lease["namespace"], guest.namespace());
    // A pod keeps its slot when its namespace is no longer allowed.
    world
        .edit_limit("matlab", json!({"allowedNamespaces": {"from": "Same"}}))
        .await;
    world.pod("next").slots("matlab").create().await;
    world.waiting("matlab", 1).await;
    world.holders("matlab", ["guest"]).await;
    guest.end("guest").await;
    world.granted("next").await;
    world.finish().await;
}

#[tokio::test]
async fn a_namespace_that_comes_later_gets_its_part_of_a_limit_that_shares_fairly() {
    let world = World::plan("fair").namespaces(2).begin().await;
    let guest = world.space(1);
    let shared = json!({"slots": 2, "sharing": "Fair", "allowedNamespaces": {"from": "All"}});
    world.limit_with("gpu", shared).await;
    for name in ["first", "second"] {
        world.holder(name, "gpu").await;
    }
    let third = world.pod("third").slots("gpu").create().await;
    world.a_second_after(&third).await;
    let qualified = format!("{}/gpu", world.namespace());
    guest.pod("guest").slots(&qualified).create().await;
    world.waiting("gpu", 2).await;
    let told = world.event("third", "WaitingForSlots").await;
    assert!(told.contains("2 by this namespace"), "{told}");
    world.end("first").await;
    guest.granted("guest").await;
    world.is_gated("third").await;
    // Only `third` still waits, so it gets the next slot.
    world.end("second").await;
    world.granted("third").await;
    world.finish().await;
}

#[tokio::test]
async fn messages_name_no_holders_of_another_namespace() {
    let world = World::plan("discreet").namespaces(2).begin().await;
    let guest = world.space(1);
    let all = json!({"slots": 1, "allowedNamespaces": {"from": "All"}});
    world.granting("shared", all).await;
    world.holder("secret-name", "shared").await;
    guest
        .pod("guest")
        .slots(&format!("{}/shared", world.namespace()))
        .create()
        .await;
    world.pod("own").slots("shared").create().await;
    let told = guest.event("guest", "WaitingForSlots").await;
    assert!(
        told.contains("1 of 1") && !told.contains("secret-name"),
        "{told}"
    );
    let told = world.event("own", "WaitingForSlots").await;
    assert!(told.contains("secret-name"), "{told}");
    world.finish().await;
}

#[tokio::test]
async fn a_lock_is_shared_across_namespaces() {
    let world = World::plan("lock-across").namespaces(2).begin().await;
    let guest = world.space(1);
    world
        .lock_with("door", json!({"allowedNamespaces": {"from": "All"}}))
        .await;
    let qualified = format!("{}/door", world.namespace());
    for index in 0..3 {
        let name = format!("p{index}");
        world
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
        world.succeeded(&format!("p{index}")).await;
        guest.succeeded(&format!("p{index}")).await;
    }
    world.finish().await;
}

#[tokio::test]
async fn a_controller_of_the_whole_cluster_reads_labels_of_namespaces() {
    let plan = World::plan("selector").namespaces(2).everywhere();
    let world = plan.on_api_server().await.begin().await;
    let guest = world.space(1);
    let selector = json!({"matchLabels": {"team": "research"}});
    let spec = json!({"slots": 1, "allowedNamespaces": {"from": "Selector", "selector": selector}});
    world.granting("gpu", spec).await;
    let qualified = format!("{}/gpu", world.namespace());
    guest.pod("guest").slots(&qualified).create().await;
    guest.event("guest", "NamespaceNotAllowed").await;
    let namespaces: Api<Namespace> = Api::all(world.client());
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
    world.holders("gpu", ["guest"]).await;
    world.finish().await;
}
