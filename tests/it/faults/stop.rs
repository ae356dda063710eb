//! Tests a stopped, killed or absent controller: running pods keep running, waiting pods keep
//! waiting, and the next controller catches up.

use crate::support::{Fixture, PodFacts as _};

#[tokio::test]
#[ignore = "full"]
async fn controller_exits_cleanly_on_sigterm() {
    let fixture = Fixture::with_limit("sigterm", "gpu", 1).await;
    for name in ["a", "b"] {
        fixture.pod(name).slots("gpu").create().await;
    }
    fixture.waiting("gpu", 1).await;
    fixture.controllers()[0].terminate();
    fixture
        .eventually("the controller to exit", async || fixture.crashed())
        .await;
    assert_eq!(fixture.exit_codes(), [Some(0)]);
    fixture.restart_controller().await;
    fixture.finish().await;
}

#[tokio::test]
#[ignore = "full"]
async fn restarted_controller_catches_up() {
    let fixture = Fixture::with_limit("away", "gpu", 2).await;
    fixture.limit("db", 1).await;
    for name in ["ends", "deleted"] {
        fixture.pod(name).slots("gpu").create().await;
        fixture.running(name).await;
    }
    fixture.pod("edited").slots("gpu").create().await;
    fixture.pod("given-up").slots("gpu").create().await;
    fixture.waiting("gpu", 2).await;
    fixture.kill_controllers();
    fixture.end("ends").await;
    fixture.succeeded("ends").await;
    fixture.delete("deleted").await;
    fixture.gone("deleted").await;
    fixture.delete("given-up").await;
    fixture
        .annotate("edited", "sluice.dev/slots", Some("db"))
        .await;
    fixture.pod("new").slots("gpu=2").create().await;
    fixture.is_gated("edited").await;
    fixture.restart_controller().await;
    fixture.granted("edited").await;
    fixture.granted("new").await;
    assert_eq!(
        fixture.get("new").await.granted().unwrap()["leases"][0]["slots"],
        2
    );
    fixture.finish().await;
}
