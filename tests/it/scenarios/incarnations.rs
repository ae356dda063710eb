//! Tests limits that are created after their pods, deleted while held, and recreated.

use serde_json::json;

use crate::support::{PodFacts as _, World};

#[tokio::test]
async fn a_limit_is_deleted_and_created_again_and_again_under_load() {
    let world = World::with_limit("churn", "gpu", 2).await;
    world
        .job("work", 16, world.pod("unused").slots("gpu").run_for("50ms"))
        .await;
    for round in 1..=4 {
        let turns = || async {
            let pods = world.all_pods().await;
            pods.iter().filter(|pod| pod.is_terminal()).count()
        };
        world
            .eventually("a few more have had their turn", async || {
                turns().await >= 3 * round
            })
            .await;
        world.delete_limit("gpu").await;
        world.limit_with("gpu", json!({"slots": 2})).await;
    }
    world.all_succeeded().await;
    world.finish().await;
}
