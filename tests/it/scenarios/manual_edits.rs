//! Tests manually edited and deleted pods, and pod name reuse.

use serde_json::json;

use crate::support::{PodFacts as _, World};

#[tokio::test]
async fn requests_are_edited_while_they_are_granted() {
    let world = World::with_limit("edited-granting", "gpu", 4).await;
    world.limit("db", 4).await;
    let names: Vec<String> = (0..12).map(|index| format!("p{index}")).collect();
    for name in &names {
        world
            .pod(name)
            .slots("gpu=2")
            .run_for("20ms")
            .create()
            .await;
        // For some pods the edit comes after the grant, for others during the grant.
        world
            .annotate(name, "sluice.dev/slots", Some("gpu, db"))
            .await;
    }
    world.all_succeeded().await;
    world.finish().await;
}

#[tokio::test]
async fn a_name_is_used_again_by_another_pod() {
    let world = World::with_limit("name-again", "gpu", 1).await;
    let old = world.pod("a").slots("gpu").create().await;
    world.running("a").await;
    world.delete("a").await;
    world.gone("a").await;
    let new = world.pod("a").slots("gpu").create().await;
    let held = world.granted("a").await;
    assert_eq!((held.id(), held.id() == old.id()), (new.id(), false));
    assert_eq!(
        world.limit_now("gpu").await.lease("a").unwrap()["uid"],
        new.id()
    );
    world.finish().await;
}

#[tokio::test]
async fn a_name_is_used_again_while_the_former_pod_may_still_run() {
    let world = World::new("name-forced").await;
    world
        .granting("gpu", json!({"slots": 1, "settleSeconds": 2}))
        .await;
    let old = world.pod("a").slots("gpu").create().await;
    world.running("a").await;
    world
        .nodes()
        .force_delete(world.namespace(), "a")
        .await
        .unwrap();
    let new = world.pod("a").slots("gpu").create().await;
    world.waiting("gpu", 1).await;
    // The lease still belongs to the former pod, which may still run.
    assert_eq!(
        world.limit_now("gpu").await.lease("a").unwrap()["uid"],
        old.id()
    );
    world.is_gated("a").await;
    world.granted("a").await;
    assert_eq!(
        world.limit_now("gpu").await.lease("a").unwrap()["uid"],
        new.id()
    );
    world.finish().await;
}

#[tokio::test]
async fn a_namespace_is_deleted_with_all_that_waits_and_runs_in_it() {
    let world = World::new("doomed").await;
    world
        .granting("gpu", json!({"slots": 2, "releasePolicy": "Confirmed"}))
        .await;
    world.job("work", 6, world.pod("unused").slots("gpu")).await;
    world.used("gpu", 2, 4).await;
    let namespace = world.namespace().to_owned();
    world.kubectl(&format!("delete namespace {namespace} --wait=false"));
    // The namespace controller deletes one kind after the other, and may take long before it tries again.
    world
        .within(120, "all pods and limits to be gone", async || {
            world.all_pods().await.is_empty() && world.all_limits().await.is_empty()
        })
        .await;
    world
        .within(120, "the namespace to be gone", async || {
            world
                .kubectl(&format!("get namespace {namespace} --ignore-not-found"))
                .is_empty()
        })
        .await;
    world.finish().await;
}
