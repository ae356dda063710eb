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

#[tokio::test]
async fn blocked_pod_reserves_immediately_against_lower_priority() {
    let fixture = Fixture::new("priority-reserves").await;
    let spec = serde_json::json!({"slots": 2, "reserveAfterSeconds": 600});
    fixture.create_ready_limit_with("gpu", spec).await;
    fixture.create_granted_pod("holder", "gpu").await;
    fixture.pod("large").slots("gpu=2").create().await;
    let low = fixture.pod("low").slots("gpu");
    low.annotation("sluice.dev/priority", "-10").create().await;
    fixture.wait_for_queue_length("gpu", 2).await;
    let why = fixture.run_sluice("why large");
    let overtaking = "smaller requests of the same priority can start before it until";
    assert!(why.contains(overtaking), "{why}");
    fixture.create_granted_pod("equal", "gpu").await;
    assert_eq!(
        grant_order(&fixture).await,
        ["holder", "equal", "large", "low"]
    );
    fixture.finish().await;
}

#[tokio::test]
async fn overtaken_pod_reserves_both_of_its_limits() {
    let fixture = Fixture::new("overtaken").await;
    for name in ["gpu", "db"] {
        let spec = serde_json::json!({"slots": 1, "reserveAfterSeconds": 0});
        fixture.create_ready_limit_with(name, spec).await;
    }
    fixture.create_granted_pod("holder-0", "gpu").await;
    let both = fixture.pod("both").slots("gpu,db").create().await;
    fixture.wait_for_second_after(&both).await;
    fixture.wait_for_queue_length("gpu", 1).await;
    // Each holder ends only after the next one has the other limit, so both are never free together.
    fixture.create_granted_pod("holder-1", "db").await;
    fixture.terminate_pod("holder-0").await;
    for index in 2.. {
        assert!(index < 30, "the pod for both limits starves");
        let (name, limit) = (format!("holder-{index}"), ["gpu", "db"][index % 2]);
        let is_free = async || fixture.get_limit(limit).await.holders().is_empty();
        fixture.wait_for("the slot to be free", is_free).await;
        fixture.pod(&name).slots(limit).create().await;
        fixture
            .terminate_pod(&format!("holder-{}", index - 1))
            .await;
        let is_held = async || !is_free().await;
        fixture.wait_for("the next grant", is_held).await;
        if fixture.get_limit(limit).await.holders().contains("both") {
            break;
        }
    }
    fixture.wait_for_granted("both").await;
    fixture.finish().await;
}
