//! Deletes all limits in a namespace while pods are holding and waiting.

use crate::support::Fixture;

#[tokio::test]
async fn recreated_limits_adopt_their_holders() {
    let fixture = Fixture::with_limit("lost-limits", "gpu", 2).await;
    fixture.lock("door").await;
    fixture.pod("a").slots("gpu").create().await;
    fixture.pod("b").slots("gpu").locks("door").create().await;
    fixture.running("a").await;
    fixture.running("b").await;
    fixture.pod("c").slots("gpu").create().await;
    fixture.waiting("gpu", 1).await;

    fixture.kubectl("delete climit,lock --all");
    let message = fixture.event("gpu", "GoneWhileHeld").await;
    assert!(message.contains("while it had 2 holders"), "{message}");
    fixture.event("door", "GoneWhileHeld").await;
    fixture.counted("sluice_gone_while_held_total").await;
    fixture.event("c", "LimitNotFound").await;
    fixture.is_gated("c").await;
    fixture.running("a").await;

    fixture.limit("gpu", 2).await;
    fixture.lock("door").await;
    fixture.holders("gpu", ["a", "b"]).await;
    fixture.lock_holders("door", ["b"]).await;
    fixture.counted("sluice_recounts_total").await;
    fixture.counted("sluice_adoptions_total").await;
    fixture.is_gated("c").await;
    fixture.end("a").await;
    fixture.granted("c").await;
    fixture.finish().await;
}
