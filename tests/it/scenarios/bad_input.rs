//! Tests invalid and unsatisfiable requests: the pod waits and gets an event, and other pods are
//! unaffected.

use serde_json::json;

use crate::support::{PodFacts as _, World};

/// Most bytes that a server accepts for all annotations of an object together, less room for our other annotations.
const HUGE: usize = 255 * 1024;

#[tokio::test]
async fn an_annotation_that_is_no_request_is_named() {
    let world = World::with_limit("bad-text", "gpu", 2).await;
    world.pod("weight").slots("gpu, gpu=0").create().await;
    world.pod("nothing").create().await;
    // The longest annotation that the server accepts.
    let entries = "gpu,".repeat(HUGE / 4);
    world.pod("huge").slots(&entries).create().await;
    world
        .pod("attempt")
        .slots("gpu")
        .annotation("sluice.dev/attempt", "many")
        .create()
        .await;
    world.holder("fine", "gpu").await;
    let message = world.event("weight", "BadAnnotation").await;
    assert!(
        message.contains("sluice.dev/slots") && message.contains("\"gpu=0\""),
        "{message}"
    );
    world.event("nothing", "BadAnnotation").await;
    let message = world.event("attempt", "BadAnnotation").await;
    assert!(message.contains("sluice.dev/attempt"), "{message}");
    let message = world.event("huge", "BadAnnotation").await;
    assert!(
        message.contains("at most 4096 bytes are allowed"),
        "{message}"
    );
    assert!(message.len() < 1024, "{message}");
    for name in ["weight", "nothing", "attempt", "huge"] {
        world.is_gated(name).await;
    }
    world
        .annotate("weight", "sluice.dev/slots", Some("gpu"))
        .await;
    world.granted("weight").await;
    world.finish().await;
}

#[tokio::test]
async fn a_request_for_the_most_limits_is_granted() {
    let world = World::new("longest").await;
    let keys: Vec<String> = (0..64).map(|index| format!("limit-{index}")).collect();
    for key in &keys {
        world.limit_with(key, json!({"slots": 1})).await;
    }
    let all = keys.join(",");
    for name in ["a", "b"] {
        world.pod(name).slots(&all).run_for("10ms").create().await;
    }
    world.succeeded("a").await;
    world.succeeded("b").await;
    let leases = world.get("a").await.granted().unwrap()["leases"]
        .as_array()
        .unwrap()
        .len();
    assert_eq!(leases, 64);
    world.finish().await;
}

#[tokio::test]
async fn a_request_that_is_larger_than_its_limit_waits_until_that_grows() {
    let world = World::with_limit("exceeds", "gpu", 2).await;
    world.pod("big").slots("gpu=3").create().await;
    world.holder("fine", "gpu=2").await;
    let message = world.event("big", "ExceedsLimit").await;
    assert!(message.contains("gpu"), "{message}");
    world.edit_limit("gpu", json!({"slots": 5})).await;
    world.granted("big").await;
    world.finish().await;
}
