//! Tests pods with a wait timeout.

use crate::support::{PodFacts as _, World};

#[tokio::test]
async fn a_pod_fails_when_its_time_is_over() {
    let world = World::with_limit("timeout-fail", "gpu", 1).await;
    world.holder("a", "gpu").await;
    let impatient = world.pod("b").slots("gpu").waits_at_most("1s");
    impatient.create().await;
    let pod = world.failed("b").await;
    let status = pod.status.as_ref().unwrap();
    assert_eq!(status.reason.as_deref(), Some("SlotTimeout"));
    let message = world.event("b", "SlotTimeout").await;
    assert_eq!(status.message.as_ref(), Some(&message));
    for part in [
        "(sluice.dev/timeout); the pod fails: limit ",
        "gpu is full",
        "held in this namespace by a",
    ] {
        assert!(message.contains(part), "{part:?} is missing: {message}");
    }
    let warnings = world.kubectl("get events --field-selector=type=Warning,involvedObject.name=b");
    assert!(warnings.contains("SlotTimeout"), "{warnings}");
    assert_eq!(pod.annotation("sluice.dev/attempt"), Some("timed-out"));
    // `kubectl get` does not show the pod as one that waits.
    let list = world.kubectl("get pod b --no-headers");
    assert!(list.contains("SlotTimeout"), "{list}");
    world.waiting("gpu", 0).await;
    // Nothing is granted to it any more, though there is room.
    world.end("a").await;
    world.holder("c", "gpu").await;
    world.is_gated("b").await;
    world.finish().await;
}

#[tokio::test]
async fn a_pod_goes_on_waiting_when_its_time_is_over() {
    let world = World::with_limit("timeout-wait", "gpu", 1).await;
    world.holder("a", "gpu").await;
    world
        .pod("b")
        .slots("gpu")
        .annotation("sluice.dev/timeout", "1s")
        .create()
        .await;
    let message = world.event("b", "SlotTimeout").await;
    assert!(message.contains("keeps waiting"), "{message}");
    world.end("a").await;
    world.granted("b").await;
    world.finish().await;
}
