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
        fixture.ready().await;
        fixture.one_runs_one_waits().await;
        let backup = fixture.plane().snapshot().unwrap();

        // The backup lacks these changes: the slot has a new holder, and there is another limit.
        fixture.end("a").await;
        fixture.granted("b").await;
        fixture.limit("late", 1).await;
        let lost = fixture.limit_now("gpu").await.number("lastToken");

        fixture.kill_controllers();
        drop(nodes);
        fixture.plane().restore(&backup).await.unwrap();
        let nodes = FakeNodes::take_over(fixture.plane(), &[NODE], NodeOptions::default()).unwrap();
        let printed = fixture.sluice("quarantine --all --reason 'etcd restored'");
        assert!(printed.contains("1 object quarantined"), "{printed}");
        fixture.start_controller();
        fixture.ready().await;
        fixture
            .limit_is("gpu", "quarantined", |it| {
                it.holds("Quarantined") == Some("SetAside")
            })
            .await;
        fixture.event("gpu", "Quarantined").await;
        fixture.counted("sluice_quarantined{").await;
        fixture.event("b", "LimitQuarantined").await;

        // Pods that finished after the backup finish again, and release their slots.
        fixture.end("a").await;
        fixture.holders("gpu", []).await;
        fixture.is_gated("b").await;

        let printed = fixture.sluice("quarantine --all --end");
        assert!(
            printed.contains("1 object released from quarantine"),
            "{printed}"
        );
        fixture.event("gpu", "QuarantineEnded").await;
        fixture.granted("b").await;
        // New tokens are higher than those that were lost.
        let limit = fixture.limit_now("gpu").await;
        let token = limit.lease("b").unwrap()["token"].as_i64().unwrap();
        assert!(token > lost, "{token} after {lost}");
        fixture.limit("late", 1).await;
        fixture.finish().await;
        drop(nodes);
    }
}
