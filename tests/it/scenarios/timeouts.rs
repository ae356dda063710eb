//! Tests pods with a wait timeout.

use crate::support::{Fixture, PodFacts as _};

#[tokio::test]
async fn pod_fails_on_timeout() {
    let fixture = Fixture::with_limit("timeout-fail", "gpu", 1).await;
    fixture.create_granted_pod("a", "gpu").await;
    let impatient = fixture.pod("b").slots("gpu").waits_at_most("1s");
    impatient.create().await;
    let pod = fixture.wait_for_failed("b").await;
    let status = pod.status.as_ref().unwrap();
    assert_eq!(status.reason.as_deref(), Some("SlotTimeout"));
    let message = fixture.wait_for_event("b", "SlotTimeout").await;
    assert_eq!(status.message.as_ref(), Some(&message));
    for part in [
        "(sluice.dev/timeout); the pod fails: limit ",
        "gpu is full",
        "held in this namespace by a",
    ] {
        assert!(message.contains(part), "{part:?} is missing: {message}");
    }
    let warnings =
        fixture.run_kubectl("get events --field-selector=type=Warning,involvedObject.name=b");
    assert!(warnings.contains("SlotTimeout"), "{warnings}");
    assert_eq!(pod.annotation("sluice.dev/attempt"), Some("timed-out"));
    // `kubectl get` does not show the pod as waiting.
    let list = fixture.run_kubectl("get pod b --no-headers");
    assert!(list.contains("SlotTimeout"), "{list}");
    fixture.wait_for_queue_length("gpu", 0).await;
    // The pod is no longer granted, even when a slot is free.
    fixture.terminate_pod("a").await;
    fixture.create_granted_pod("c", "gpu").await;
    fixture.assert_gated("b").await;
    fixture.finish().await;
}

#[tokio::test]
async fn pod_keeps_waiting_after_timeout_by_default() {
    let fixture = Fixture::with_limit("timeout-wait", "gpu", 1).await;
    fixture.create_granted_pod("a", "gpu").await;
    fixture
        .pod("b")
        .slots("gpu")
        .annotation("sluice.dev/timeout", "1s")
        .create()
        .await;
    let message = fixture.wait_for_event("b", "SlotTimeout").await;
    assert!(message.contains("keeps waiting"), "{message}");
    fixture.terminate_pod("a").await;
    fixture.wait_for_granted("b").await;
    fixture.finish().await;
}

#[tokio::test]
async fn shortest_timeout_fails_only_a_blocked_pod() {
    let fixture = Fixture::new("shortest-timeout").await;
    fixture.create_family("gpu", 1).await;
    fixture
        .wait_for_limit("gpu", "ready", |it| {
            it.true_condition_reason("Ready").is_some()
        })
        .await;
    let pod = |name| {
        fixture
            .pod(name)
            .slots("gpu")
            .worker("new")
            .waits_at_most("1ms")
    };
    pod("free").create().await;
    fixture.wait_for_running("free").await;
    pod("blocked").create().await;
    fixture.wait_for_failed("blocked").await;
    fixture.finish().await;
}

#[tokio::test]
async fn every_pod_of_a_burst_gets_a_timeout_event_that_names_its_limit() {
    // Three times the burst that the rate limit of other events allows.
    const PODS: usize = 120;
    let fixture = Fixture::builder("timeout-burst").on_api_server().await;
    let fixture = fixture.start().await;
    fixture.create_ready_limit("gpu", 1).await;
    fixture.create_granted_pod("holder", "gpu").await;
    let create = async |index| {
        let pod = fixture.pod(&format!("p{index}")).slots("gpu");
        pod.waits_at_most("3s").create().await
    };
    futures::future::join_all((0..PODS).map(create)).await;

    let events = fixture.api::<k8s_openapi::api::core::v1::Event>();
    let params = kube::api::ListParams::default().fields("reason=SlotTimeout");
    let timeouts = async || events.list(&params).await.unwrap().items;
    let is_complete = async || timeouts().await.len() >= PODS;
    fixture.wait_for("an event for each pod", is_complete).await;

    let timeouts = timeouts().await;
    let mut reported: Vec<&str> = timeouts
        .iter()
        .filter_map(|event| event.involved_object.name.as_deref())
        .collect();
    let mut expected: Vec<String> = (0..PODS).map(|index| format!("p{index}")).collect();
    reported.sort_unstable();
    expected.sort_unstable();
    assert_eq!(reported, expected);

    let limit = serde_json::json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit",
        "namespace": fixture.namespace(), "name": "gpu"});
    for event in timeouts {
        assert_eq!(serde_json::json!(event.related), limit);
    }
}
