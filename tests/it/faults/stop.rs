//! Tests a stopped, killed or absent controller: running pods keep running, waiting pods keep
//! waiting, and the next controller catches up.

use crate::support::Fixture;

#[tokio::test]
async fn controller_exits_cleanly_on_sigterm() {
    let fixture = Fixture::with_limit("sigterm", "gpu", 1).await;
    for name in ["a", "b"] {
        fixture.pod(name).slots("gpu").create().await;
    }
    fixture.wait_for_queue_length("gpu", 1).await;
    fixture.controllers()[0].terminate();
    fixture
        .wait_for("the controller to exit", async || fixture.has_crashed())
        .await;
    assert_eq!(fixture.exit_codes(), [Some(0)]);
    fixture.restart_controller().await;
    fixture.finish().await;
}
