//! Tests exclusive and shared locks.

use serde_json::json;

use crate::support::{PodFacts as _, World};

#[tokio::test]
async fn a_lock_is_held_by_one_pod_at_a_time() {
    let world = World::new("mutex").await;
    world.lock("door").await;
    world
        .job("work", 6, world.pod("unused").locks("door").run_for("20ms"))
        .await;
    world
        .eventually("all have had their turn", async || {
            let pods = world.all_pods().await;
            pods.len() == 6 && pods.iter().all(|pod| pod.phase() == "Succeeded")
        })
        .await;
    let history = world.history().await.summary();
    assert_eq!(history.grants, 6);
    assert_eq!(history.limits.values().next().unwrap().highest_running, 1);
    world.finish().await;
}

#[tokio::test]
async fn a_lock_that_is_named_twice_is_held_in_the_stronger_mode() {
    let world = World::new("stronger").await;
    world.lock("tag--etl").await;
    world
        .pod("a")
        .locks("tag:etl:shared, tag:etl:exclusive")
        .create()
        .await;
    let pod = world.granted("a").await;
    assert_eq!(
        world.lock_now("tag--etl").await.lease("a").unwrap()["mode"],
        "Exclusive"
    );
    assert_eq!(pod.granted().unwrap()["leases"][0]["key"], "tag:etl");
    world.pod("b").locks("tag:etl:shared").create().await;
    world
        .lock_is("tag--etl", "one waits", |it| it.number("waiting") == 1)
        .await;
    world.is_gated("b").await;
    world.finish().await;
}

/// A lock with `mode: Disabled` blocks and counts no pod. When it is active again, it counts the pods again.
#[tokio::test]
async fn a_lock_can_be_disabled_too() {
    let world = World::new("disabled-lock").await;
    world.lock("door").await;
    for name in ["a", "b", "c"] {
        world.pod(name).locks("door").create().await;
    }
    world
        .lock_is("door", "one holds, two wait", |it| {
            it.number("inUse") == 1 && it.number("waiting") == 2
        })
        .await;
    world.edit_lock("door", json!({"mode": "Disabled"})).await;
    for name in ["a", "b", "c"] {
        world.granted(name).await;
    }
    world.edit_lock("door", json!({"mode": "Active"})).await;
    world
        .lock_is("door", "fenced", |it| {
            it.is_fenced() && it.number("inUse") == 3
        })
        .await;
    world.finish().await;
}
