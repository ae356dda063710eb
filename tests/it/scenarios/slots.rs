//! Tests the core invariant: whatever is requested, held slots never exceed the limit.

use crate::support::{Fixture, PodFacts as _};

#[tokio::test]
async fn repeated_entries_for_one_limit_add_up() {
    let fixture = Fixture::with_limit("mentions", "gpu", 3).await;
    let qualified = format!("gpu, {}/gpu=2", fixture.namespace());
    fixture.pod("a").slots(&qualified).create().await;
    let pod = fixture.granted("a").await;
    let limit = fixture.limit_now("gpu").await;
    assert_eq!(limit.lease("a").unwrap()["slots"], 3);
    assert_eq!(limit.number("inUse"), 3);
    let leases = pod.granted().unwrap()["leases"].as_array().unwrap().len();
    assert_eq!(leases, 1, "{pod:?}");
    fixture.finish().await;
}

#[tokio::test]
async fn opposite_orders_do_not_deadlock() {
    let fixture = Fixture::with_limit("opposite", "left", 1).await;
    fixture.limit("right", 1).await;
    fixture.lock("door").await;
    for index in 0..4 {
        let (one, other) = (format!("one-{index}"), format!("other-{index}"));
        fixture
            .pod(&one)
            .slots("left, right")
            .locks("door")
            .run_for("10ms")
            .create()
            .await;
        fixture
            .pod(&other)
            .slots("right, left")
            .locks("door")
            .run_for("10ms")
            .create()
            .await;
    }
    fixture.all_succeeded().await;
    fixture.finish().await;
}

#[tokio::test]
async fn pod_is_annotated_with_its_tokens() {
    let fixture = Fixture::with_limit("tokens", "gpu", 1).await;
    fixture.lock("door").await;
    fixture
        .pod("a")
        .slots("gpu")
        .locks("door")
        .run_for("10ms")
        .create()
        .await;
    let first = fixture.granted("a").await;
    let lock = fixture.lock_now("door").await;
    let expected = format!("door={}", lock.number("lastToken"));
    assert_eq!(
        first.annotation("sluice.dev/lock-tokens"),
        Some(expected.as_str())
    );
    fixture.succeeded("a").await;
    fixture.pod("b").slots("gpu").create().await;
    let second = fixture.granted("b").await;
    assert!(second.token("gpu").unwrap() > first.token("gpu").unwrap());
    assert_eq!(second.annotation("sluice.dev/lock-tokens"), None);
    fixture.finish().await;
}
