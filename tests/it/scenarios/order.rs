//! Tests queue order: by priority, then by arrival.

use kube::ResourceExt as _;

use crate::support::{Fixture, PodFacts as _};

/// Repeatedly terminates the holder of `gpu`, and returns the pods in grant order.
async fn grant_order(fixture: &Fixture) -> Vec<String> {
    fixture
        .wait_for("all pods to succeed", async || {
            for holder in fixture.get_limit("gpu").await.holders() {
                fixture.terminate_pod(&holder).await;
            }
            let pods = fixture.list_pods().await;
            pods.iter().all(|pod| pod.phase() == "Succeeded")
        })
        .await;
    let pods = fixture.list_pods().await.into_iter();
    let mut grant_order: Vec<_> = pods.map(|pod| (pod.token("gpu"), pod.name_any())).collect();
    grant_order.sort_unstable();
    grant_order.into_iter().map(|(_, name)| name).collect()
}

#[tokio::test]
async fn priority_annotation_is_capped() {
    let fixture = Fixture::builder("priority-text")
        .flag("--max-priority=50")
        .start()
        .await;
    let class = fixture.create_priority_class("some", 20).await;
    fixture.create_ready_limit("gpu", 1).await;
    fixture.create_granted_pod("holder", "gpu").await;
    let pod = |name, priority| {
        fixture
            .pod(name)
            .slots("gpu")
            .annotation("sluice.dev/priority", priority)
    };
    let last = pod("capped-at-50", "2000000").create().await;
    fixture.wait_for_second_after(&last).await;
    pod("lowered-to-10", "10")
        .priority_class(&class)
        .create()
        .await;
    pod("raised-to-49", "49")
        .priority_class(&class)
        .create()
        .await;
    fixture
        .pod("has-20")
        .slots("gpu")
        .priority_class(&class)
        .create()
        .await;
    fixture.wait_for_queue_length("gpu", 4).await;
    let expected = [
        "holder",
        "capped-at-50",
        "raised-to-49",
        "has-20",
        "lowered-to-10",
    ];
    assert_eq!(grant_order(&fixture).await, expected);
    fixture.finish().await;
}
