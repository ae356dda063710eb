//! Tests changing a limit while pods are holding and waiting.

use serde_json::json;

use crate::support::World;

#[tokio::test]
async fn a_limit_grows_by_kubectl_scale() {
    let world = World::with_limit("grow", "gpu", 1).await;
    for name in ["a", "b", "c", "d"] {
        world.pod(name).slots("gpu").create().await;
    }
    world.used("gpu", 1, 3).await;
    world.kubectl("scale climit/gpu --replicas=3");
    world.used("gpu", 3, 1).await;
    world.finish().await;
}

#[tokio::test]
async fn a_limit_that_shrinks_evicts_no_pod() {
    let world = World::with_limit("shrink", "gpu", 3).await;
    for name in ["a", "b", "c"] {
        world.pod(name).slots("gpu").create().await;
        world.running(name).await;
    }
    world.pod("d").slots("gpu").create().await;
    world.edit_limit("gpu", json!({"slots": 1})).await;
    world
        .limit_is("gpu", "over-committed", |it| {
            it.holds("OverCommitted") == Some("HoldersKept") && it.number("waiting") == 1
        })
        .await;
    world.end("a").await;
    world.holders("gpu", ["b", "c"]).await;
    world.end("b").await;
    world.holders("gpu", ["c"]).await;
    world.is_gated("d").await;
    world
        .limit_is("gpu", "within its capacity", |it| {
            it.holds("OverCommitted").is_none()
        })
        .await;
    world.end("c").await;
    world.granted("d").await;
    world.finish().await;
}

#[tokio::test]
async fn a_spec_that_changes_all_the_time_stops_no_pod() {
    let world = World::with_limit("flapping", "gpu", 2).await;
    world
        .job("work", 12, world.pod("unused").slots("gpu").run_for("10ms"))
        .await;
    let mut slots = 0;
    loop {
        slots = slots % 4 + 1;
        let mode = if slots == 3 { "Paused" } else { "Active" };
        world
            .edit_limit("gpu", json!({"slots": slots, "mode": mode}))
            .await;
        if world.succeeded_of("work").await == 12 {
            break;
        }
        world
            .limit_is("gpu", "the edit is seen", |it| {
                it.status()["observedGeneration"] == it.object().metadata.generation.unwrap()
            })
            .await;
    }
    world.edit_limit("gpu", json!({"mode": "Active"})).await;
    world.finish().await;
}
