//! Deletes all limits in a namespace while pods are holding and waiting.

use crate::support::Fixture;

#[tokio::test]
async fn recreated_limits_adopt_their_holders() {
    let fixture = Fixture::with_limit("lost-limits", "gpu", 2).await;
    fixture.create_ready_lock("door").await;
    fixture.pod("a").slots("gpu").create().await;
    fixture.pod("b").slots("gpu").locks("door").create().await;
    fixture.wait_for_running("a").await;
    fixture.wait_for_running("b").await;
    fixture.pod("c").slots("gpu").create().await;
    fixture.wait_for_queue_length("gpu", 1).await;

    fixture.run_kubectl("delete climit,lock --all");
    let message = fixture.wait_for_event("gpu", "GoneWhileHeld").await;
    assert!(message.contains("while it had 2 holders"), "{message}");
    fixture.wait_for_event("door", "GoneWhileHeld").await;
    fixture
        .wait_for_metric("sluice_gone_while_held_total")
        .await;
    let event = fixture.wait_for_event("c", "LimitNotFound").await;
    for message in [event, fixture.run_sluice("why c")] {
        assert!(message.contains("it was deleted"), "{message}");
        assert!(!message.contains("correct the name"), "{message}");
    }
    fixture.assert_gated("c").await;
    fixture.wait_for_running("a").await;

    fixture.create_ready_limit("gpu", 2).await;
    fixture.create_ready_lock("door").await;
    fixture.wait_for_holders("gpu", ["a", "b"]).await;
    fixture.wait_for_lock_holders("door", ["b"]).await;
    fixture.wait_for_metric("sluice_recounts_total").await;
    fixture.wait_for_metric("sluice_adoptions_total").await;
    fixture.assert_gated("c").await;
    fixture.terminate_pod("a").await;
    fixture.wait_for_granted("c").await;
    fixture.finish().await;
}
