//! Tests changing a limit while pods are holding and waiting.

use serde_json::json;

use crate::support::Fixture;

#[tokio::test]
async fn limit_grows_by_kubectl_scale() {
    let fixture = Fixture::with_limit("grow", "gpu", 1).await;
    for name in ["a", "b", "c", "d"] {
        fixture.pod(name).slots("gpu").create().await;
    }
    fixture.used("gpu", 1, 3).await;
    fixture.kubectl("scale climit/gpu --replicas=3");
    fixture.used("gpu", 3, 1).await;
    fixture.finish().await;
}

#[tokio::test]
async fn shrinking_a_limit_evicts_no_pod() {
    let fixture = Fixture::with_limit("shrink", "gpu", 3).await;
    for name in ["a", "b", "c"] {
        fixture.pod(name).slots("gpu").create().await;
        fixture.running(name).await;
    }
    fixture.pod("d").slots("gpu").create().await;
    fixture.edit_limit("gpu", json!({"slots": 1})).await;
    fixture
        .limit_is("gpu", "over-committed", |it| {
            it.holds("OverCommitted") == Some("HoldersKept") && it.number("waiting") == 1
        })
        .await;
    fixture.end("a").await;
    fixture.holders("gpu", ["b", "c"]).await;
    fixture.end("b").await;
    fixture.holders("gpu", ["c"]).await;
    fixture.is_gated("d").await;
    fixture
        .limit_is("gpu", "within its capacity", |it| {
            it.holds("OverCommitted").is_none()
        })
        .await;
    fixture.end("c").await;
    fixture.granted("d").await;
    fixture.finish().await;
}

#[tokio::test]
#[ignore = "full"]
async fn flapping_spec_blocks_no_pod() {
    let fixture = Fixture::with_limit("flapping", "gpu", 2).await;
    fixture
        .job(
            "work",
            12,
            fixture.pod("unused").slots("gpu").run_for("10ms"),
        )
        .await;
    let mut slots = 0;
    loop {
        slots = slots % 4 + 1;
        let mode = if slots == 3 { "Paused" } else { "Active" };
        fixture
            .edit_limit("gpu", json!({"slots": slots, "mode": mode}))
            .await;
        if fixture.succeeded_of("work").await == 12 {
            break;
        }
        fixture
            .limit_is("gpu", "up to date with the edit", |it| {
                it.status()["observedGeneration"] == it.object().metadata.generation.unwrap()
            })
            .await;
    }
    fixture.edit_limit("gpu", json!({"mode": "Active"})).await;
    fixture.finish().await;
}
