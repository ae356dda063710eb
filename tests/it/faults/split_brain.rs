//! Runs two controllers without leader election, so that only compare-and-swap and the attempt
//! number prevent over-granting.

use serde_json::json;

use crate::support::Fixture;

const PODS: usize = 24;

/// Creates pods that request slots of both limits and terminate automatically.
async fn create_pods(fixture: &Fixture) {
    for index in 0..PODS {
        let slots = ["left, right", "right=2", "left", "right, left"][index % 4];
        let pod = fixture
            .pod(&format!("p{index}"))
            .slots(slots)
            .run_for("30ms");
        let pod = if index % 3 == 0 {
            pod.locks("door")
        } else {
            pod
        };
        pod.create().await;
    }
}

mod long {
    use super::*;

    #[tokio::test]
    async fn two_controllers_serve_one_namespace() {
        let fixture = Fixture::builder("rivals").controllers(2).start().await;
        fixture.create_limit("left", json!({"slots": 2})).await;
        fixture.create_limit("right", json!({"slots": 3})).await;
        fixture.create_lock("door", json!({})).await;
        create_pods(&fixture).await;
        fixture.wait_for_all_succeeded().await;
        fixture.finish().await;
    }

    #[tokio::test]
    async fn two_controllers_handle_a_new_limit_and_a_family() {
        let fixture = Fixture::builder("rivals-recount")
            .controllers(2)
            .start()
            .await;
        create_pods(&fixture).await;
        for index in 0..6 {
            let pod = fixture
                .pod(&format!("f{index}"))
                .slots("build")
                .run_for("30ms");
            pod.worker(&format!("w{}", index % 2)).create().await;
        }
        fixture.create_limit("left", json!({"slots": 2})).await;
        fixture
            .create_limit(
                "build",
                json!({"slots": 1, "perWorker": {"idleSeconds": 0}}),
            )
            .await;
        fixture.create_lock("door", json!({})).await;
        fixture.create_limit("right", json!({"slots": 3})).await;
        fixture.wait_for_all_succeeded().await;
        fixture.finish().await;
    }

    #[tokio::test]
    async fn competing_controllers_are_killed_and_replaced() {
        let fixture = Fixture::builder("rivals-killed")
            .controllers(2)
            .start()
            .await;
        fixture.create_limit("left", json!({"slots": 2})).await;
        fixture.create_limit("right", json!({"slots": 3})).await;
        fixture.create_lock("door", json!({})).await;
        for _ in 0..3 {
            fixture.start_controller();
            fixture.kill_first();
            fixture.wait_for_controllers().await;
            let existing = fixture.list_pods().await.len();
            if existing == 0 {
                create_pods(&fixture).await;
            }
        }
        fixture.wait_for_all_succeeded().await;
        fixture.finish().await;
    }
}
