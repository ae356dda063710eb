//! Restores an etcd backup while no controller is running, so that the next controller reads stale
//! data that appears current.

use sluice_testenv::{ControlPlane, FakeNodes, NodeOptions, Options};

use crate::support::World;

/// The node on which everything runs.
const NODE: &str = "node-1";

#[tokio::test]
#[ignore = "takes long: .ci/long runs it"]
async fn a_backup_is_put_back_and_quarantine_ends_when_all_is_settled() {
    let plane = ControlPlane::start(Options::default().without_controller_manager());
    let world = World::plan("restored").everywhere().controllers(0);
    let world = world.on(plane.await.unwrap(), None).begin().await;
    let nodes = FakeNodes::start(world.plane(), &[NODE], NodeOptions::default());
    let nodes = nodes.await.unwrap();
    world.start_controller();
    world.ready().await;
    world.one_runs_one_waits().await;
    let backup = world.plane().snapshot().unwrap();

    // The backup lacks these changes: the slot has changed hands, and there is another limit.
    world.end("a").await;
    world.granted("b").await;
    world.limit("late", 1).await;
    let lost = world.limit_now("gpu").await.number("lastToken");

    world.kill_controllers();
    drop(nodes);
    world.plane().restore(&backup).await.unwrap();
    let nodes = FakeNodes::take_over(world.plane(), &[NODE], NodeOptions::default()).unwrap();
    let printed = world.sluice("quarantine --all --reason 'etcd restored'");
    assert!(printed.contains("1 object quarantined"), "{printed}");
    world.start_controller();
    world.ready().await;
    world
        .limit_is("gpu", "set aside", |it| {
            it.holds("Quarantined") == Some("SetAside")
        })
        .await;
    world.event("gpu", "Quarantined").await;
    world.counted("sluice_quarantined{").await;
    world.event("b", "LimitQuarantined").await;

    // Pods that had ended after the backup end again, and free their slots.
    world.end("a").await;
    world.holders("gpu", []).await;
    world.is_gated("b").await;

    let printed = world.sluice("quarantine --all --end");
    assert!(
        printed.contains("1 object released from quarantine"),
        "{printed}"
    );
    world.event("gpu", "QuarantineEnded").await;
    world.granted("b").await;
    // New tokens are higher than those that were lost.
    let limit = world.limit_now("gpu").await;
    let token = limit.lease("b").unwrap()["token"].as_i64().unwrap();
    assert!(token > lost, "{token} after {lost}");
    world.limit("late", 1).await;
    world.finish().await;
    drop(nodes);
}
