//! Tests the core invariant: whatever is requested, held slots never exceed the limit.

use crate::support::{PodFacts as _, World};

#[tokio::test]
async fn mentions_of_one_limit_add_up() {
    let world = World::with_limit("mentions", "gpu", 3).await;
    let qualified = format!("gpu, {}/gpu=2", world.namespace());
    world.pod("a").slots(&qualified).create().await;
    let pod = world.granted("a").await;
    let limit = world.limit_now("gpu").await;
    assert_eq!(limit.lease("a").unwrap()["slots"], 3);
    assert_eq!(limit.number("inUse"), 3);
    let leases = pod.granted().unwrap()["leases"].as_array().unwrap().len();
    assert_eq!(leases, 1, "{pod:?}");
    world.finish().await;
}

#[tokio::test]
async fn opposite_orders_do_not_deadlock() {
    let world = World::with_limit("opposite", "left", 1).await;
    world.limit("right", 1).await;
    world.lock("door").await;
    for index in 0..4 {
        let (one, other) = (format!("one-{index}"), format!("other-{index}"));
        world
            .pod(&one)
            .slots("left, right")
            .locks("door")
            .run_for("10ms")
            .create()
            .await;
        world
            .pod(&other)
            .slots("right, left")
            .locks("door")
            .run_for("10ms")
            .create()
            .await;
    }
    world.all_succeeded().await;
    world.finish().await;
}

#[tokio::test]
async fn a_pod_is_told_its_tokens() {
    let world = World::with_limit("tokens", "gpu", 1).await;
    world.lock("door").await;
    world
        .pod("a")
        .slots("gpu")
        .locks("door")
        .run_for("10ms")
        .create()
        .await;
    let first = world.granted("a").await;
    let lock = world.lock_now("door").await;
    let expected = format!("door={}", lock.number("lastToken"));
    assert_eq!(
        first.annotation("sluice.dev/lock-tokens"),
        Some(expected.as_str())
    );
    world.succeeded("a").await;
    world.pod("b").slots("gpu").create().await;
    let second = world.granted("b").await;
    assert!(second.token("gpu").unwrap() > first.token("gpu").unwrap());
    assert_eq!(second.annotation("sluice.dev/lock-tokens"), None);
    world.finish().await;
}
