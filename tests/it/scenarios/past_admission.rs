//! Tests pods that bypassed admission, because they were never gated or their gate was removed
//! manually. They are running, so they count against the limit.

use crate::support::World;

#[tokio::test]
async fn pods_without_gate_and_label_are_found_at_the_start() {
    let world = World::plan("ungated").controllers(0).begin().await;
    world.pod("ungated").slots("gpu").ungated().create().await;
    world.running("ungated").await;
    world
        .limit_with("gpu", serde_json::json!({"slots": 2}))
        .await;
    world.start_controller();
    world.ready().await;
    world
        .pod_is("ungated", "labelled", |it| {
            it.metadata
                .labels
                .iter()
                .flatten()
                .any(|(name, _)| name == "sluice.dev/managed")
        })
        .await;
    world.holders("gpu", ["ungated"]).await;
    world.pod("b").slots("gpu").create().await;
    world.pod("c").slots("gpu").create().await;
    world.used("gpu", 2, 1).await;
    world.end("ungated").await;
    world.used("gpu", 2, 0).await;
    world.finish().await;
}
