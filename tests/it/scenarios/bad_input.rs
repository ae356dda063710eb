//! Tests invalid and unsatisfiable requests: the pod waits and gets an event, and other pods are
//! unaffected.

use serde_json::json;

use crate::support::{Fixture, PodFacts as _};

/// The API server's size limit for all annotations of an object, minus space for our other annotations.
const HUGE: usize = 255 * 1024;

#[tokio::test]
async fn invalid_annotation_is_reported() {
    let fixture = Fixture::with_limit("bad-text", "gpu", 2).await;
    fixture.pod("weight").slots("gpu, gpu=0").create().await;
    fixture.pod("nothing").create().await;
    // The longest annotation that the server accepts.
    let entries = "gpu,".repeat(HUGE / 4);
    fixture.pod("huge").slots(&entries).create().await;
    fixture
        .pod("attempt")
        .slots("gpu")
        .annotation("sluice.dev/attempt", "many")
        .create()
        .await;
    fixture.create_granted_pod("fine", "gpu").await;
    let message = fixture.wait_for_event("weight", "BadAnnotation").await;
    assert!(
        message.contains("sluice.dev/slots") && message.contains("\"gpu=0\""),
        "{message}"
    );
    fixture.wait_for_event("nothing", "BadAnnotation").await;
    let message = fixture.wait_for_event("attempt", "BadAnnotation").await;
    assert!(message.contains("sluice.dev/attempt"), "{message}");
    let message = fixture.wait_for_event("huge", "BadAnnotation").await;
    assert!(
        message.contains("at most 4096 bytes are allowed"),
        "{message}"
    );
    assert!(message.len() < 1024, "{message}");
    for name in ["weight", "nothing", "attempt", "huge"] {
        fixture.assert_gated(name).await;
    }
    fixture
        .annotate_pod("weight", "sluice.dev/slots", Some("gpu"))
        .await;
    fixture.wait_for_granted("weight").await;
    fixture.finish().await;
}

#[tokio::test]
async fn request_for_the_maximum_number_of_limits_is_granted() {
    let fixture = Fixture::new("longest").await;
    let keys: Vec<String> = (0..64).map(|index| format!("limit-{index}")).collect();
    for key in &keys {
        fixture.create_limit(key, json!({"slots": 1})).await;
    }
    let all = keys.join(",");
    for name in ["a", "b"] {
        fixture.pod(name).slots(&all).run_for("10ms").create().await;
    }
    fixture.wait_for_succeeded("a").await;
    fixture.wait_for_succeeded("b").await;
    let leases = fixture.get_pod("a").await.granted().unwrap()["leases"]
        .as_array()
        .unwrap()
        .len();
    assert_eq!(leases, 64);
    fixture.finish().await;
}

#[tokio::test]
async fn oversized_request_waits_until_the_limit_grows() {
    let fixture = Fixture::with_limit("exceeds", "gpu", 2).await;
    fixture.pod("big").slots("gpu=3").create().await;
    fixture.create_granted_pod("fine", "gpu=2").await;
    let message = fixture.wait_for_event("big", "ExceedsLimit").await;
    assert!(message.contains("gpu"), "{message}");
    fixture.edit_limit("gpu", json!({"slots": 5})).await;
    fixture.wait_for_granted("big").await;
    fixture.finish().await;
}
