//! Tests changing a limit while pods are holding and waiting.

use serde_json::json;

use crate::support::Fixture;

#[tokio::test]
async fn flapping_spec_blocks_no_pod() {
    let fixture = Fixture::with_limit("flapping", "gpu", 2).await;
    fixture
        .create_job(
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
        if fixture.get_succeeded_count("work").await == 12 {
            break;
        }
        fixture
            .wait_for_limit("gpu", "up to date with the edit", |it| {
                it.status()["observedGeneration"] == it.object().metadata.generation.unwrap()
            })
            .await;
    }
    fixture.edit_limit("gpu", json!({"mode": "Active"})).await;
    fixture.finish().await;
}
