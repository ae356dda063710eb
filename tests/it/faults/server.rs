//! Kills and restarts the API server while pods are waiting, being granted, running and
//! terminating.

use serde_json::json;
use sluice_testenv::{Component, ControlPlane, FakeNodes, NodeOptions, Options};

use crate::support::{Fixture, PodFacts as _, crds_are_served};

const PODS: usize = 40;

mod long {
    use super::*;

    #[tokio::test]
    async fn pods_complete_across_two_api_server_restarts() {
        let plane = ControlPlane::start(Options::default().without_controller_manager())
            .await
            .unwrap();
        let nodes = FakeNodes::start(&plane, &["node-1"], NodeOptions::default())
            .await
            .unwrap();
        let fixture = Fixture::builder("server")
            .on(plane, Some(nodes))
            .start()
            .await;
        fixture.limit("gpu", 3).await;
        fixture
            .limit_with("db", json!({"slots": 2, "settleSeconds": 1}))
            .await;
        fixture.lock("door").await;
        for index in 0..PODS {
            let slots = ["gpu", "gpu, db", "db", "gpu=2"][index % 4];
            let pod = fixture
                .pod(&format!("p{index}"))
                .slots(slots)
                .run_for("50ms");
            let pod = if index % 5 == 0 {
                pod.locks("door")
            } else {
                pod
            };
            pod.create().await;
        }
        for share in [PODS / 4, PODS / 2] {
            fixture
                .eventually(&format!("{share} pods to terminate"), async || {
                    fixture
                        .all_pods()
                        .await
                        .iter()
                        .filter(|pod| pod.is_terminal())
                        .count()
                        >= share
                })
                .await;
            fixture.plane().kill(Component::ApiServer).unwrap();
            fixture
                .plane()
                .start_component(Component::ApiServer)
                .await
                .unwrap();
            crds_are_served(&fixture.client()).await;
        }
        fixture.all_succeeded().await;
        assert!(
            !fixture.crashed(),
            "the controller exited when the API server was killed"
        );
        fixture.finish().await;
    }
}
