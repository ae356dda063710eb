//! Kills and restarts the API server while pods are waiting, being granted, running and
//! terminating.

use serde_json::json;
use sluice_testenv::{Component, ControlPlane, FakeNodes, NodeOptions, Options};

use crate::support::{Fixture, PodFacts as _, wait_for_crds};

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
        fixture.create_ready_limit("gpu", 3).await;
        fixture
            .create_limit("db", json!({"slots": 2, "settleSeconds": 1}))
            .await;
        fixture.create_ready_lock("door").await;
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
                .wait_for(&format!("{share} pods to terminate"), async || {
                    fixture
                        .list_pods()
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
            wait_for_crds(&fixture.client()).await;
        }
        fixture.wait_for_all_succeeded().await;
        assert!(
            !fixture.has_crashed(),
            "the controller exited when the API server was killed"
        );
        fixture.finish().await;
    }
}
