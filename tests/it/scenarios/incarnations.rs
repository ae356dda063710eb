//! Tests limits that are created after their pods, deleted while held, and recreated.

use serde_json::json;

use crate::support::{Fixture, PodFacts as _};

mod long {
    use super::*;

    #[tokio::test]
    async fn limit_is_repeatedly_recreated_under_load() {
        let fixture = Fixture::with_limit("churn", "gpu", 2).await;
        fixture
            .create_job(
                "work",
                16,
                fixture.pod("unused").slots("gpu").run_for("50ms"),
            )
            .await;
        for round in 1..=4 {
            let finished = || async {
                let pods = fixture.list_pods().await;
                pods.iter().filter(|pod| pod.is_terminal()).count()
            };
            fixture
                .wait_for("more pods to finish", async || {
                    finished().await >= 3 * round
                })
                .await;
            fixture.delete_limit("gpu").await;
            fixture.create_limit("gpu", json!({"slots": 2})).await;
        }
        fixture.wait_for_all_succeeded().await;
        fixture.finish().await;
    }
}
