//! Tests limits that are created after their pods, deleted while held, and recreated.

use serde_json::json;

use crate::support::{Fixture, PodFacts as _};

mod long {
    use super::*;

    #[tokio::test]
    async fn limit_is_repeatedly_recreated_under_load() {
        let fixture = Fixture::with_limit("churn", "gpu", 2).await;
        fixture
            .job(
                "work",
                16,
                fixture.pod("unused").slots("gpu").run_for("50ms"),
            )
            .await;
        for round in 1..=4 {
            let finished = || async {
                let pods = fixture.all_pods().await;
                pods.iter().filter(|pod| pod.is_terminal()).count()
            };
            fixture
                .eventually("more pods to finish", async || {
                    finished().await >= 3 * round
                })
                .await;
            fixture.delete_limit("gpu").await;
            fixture.limit_with("gpu", json!({"slots": 2})).await;
        }
        fixture.all_succeeded().await;
        fixture.finish().await;
    }
}
