//! Restores an etcd backup while no controller is running, so that the next controller reads stale
//! data that appears current.

use sluice_testenv::{ControlPlane, FakeNodes, NodeOptions, Options};

use crate::support::Fixture;

/// The node that runs all pods.
const NODE: &str = "node-1";

mod long {
    use super::*;

    #[tokio::test]
    async fn recovers_from_etcd_restore_with_quarantine() {
        let plane = ControlPlane::start(Options::default().without_controller_manager());
        let fixture = Fixture::builder("restored").everywhere().controllers(0);
        let fixture = fixture.on(plane.await.unwrap(), None).start().await;
        let nodes = FakeNodes::start(fixture.plane(), &[NODE], NodeOptions::default());
        let nodes = nodes.await.unwrap();
        fixture.start_controller();
        fixture.wait_for_controllers().await;
        fixture.create_holder_and_waiter().await;
        let backup = fixture.plane().snapshot().unwrap();

        // The backup lacks these changes: the slot has a new holder, and there is another limit.
        fixture.terminate_pod("a").await;
        fixture.wait_for_granted("b").await;
        fixture.create_ready_limit("late", 1).await;
        let lost = fixture.get_limit("gpu").await.number("lastToken");

        fixture.kill_controllers();
        drop(nodes);
        fixture.plane().restore(&backup).await.unwrap();
        let nodes = FakeNodes::take_over(fixture.plane(), &[NODE], NodeOptions::default()).unwrap();
        let printed = fixture.run_sluice("quarantine --all --reason 'etcd restored'");
        assert!(printed.contains("1 object quarantined"), "{printed}");
        fixture.start_controller();
        fixture.wait_for_controllers().await;
        fixture
            .wait_for_limit("gpu", "quarantined", |it| {
                it.true_condition_reason("Quarantined") == Some("SetAside")
            })
            .await;
        fixture.wait_for_event("gpu", "Quarantined").await;
        fixture.wait_for_metric("sluice_quarantined{").await;
        fixture.wait_for_event("b", "LimitQuarantined").await;

        // Pods that finished after the backup finish again, and release their slots.
        fixture.terminate_pod("a").await;
        fixture.wait_for_holders("gpu", []).await;
        fixture.assert_gated("b").await;

        let printed = fixture.run_sluice("quarantine --all --end");
        assert!(
            printed.contains("1 object released from quarantine"),
            "{printed}"
        );
        fixture.wait_for_event("gpu", "QuarantineEnded").await;
        fixture.wait_for_granted("b").await;
        // New tokens are higher than those that were lost.
        let limit = fixture.get_limit("gpu").await;
        let token = limit.lease("b").unwrap()["token"].as_i64().unwrap();
        assert!(token > lost, "{token} after {lost}");
        fixture.create_ready_limit("late", 1).await;
        fixture.finish().await;
        drop(nodes);
    }
}
