//! Tests exclusive and shared locks.

use serde_json::json;

use crate::support::Fixture;

/// A lock with `mode: Disabled` blocks and counts no pod. When it is active again, it counts the pods again.
#[tokio::test]
async fn lock_can_be_disabled() {
    let fixture = Fixture::new("disabled-lock").await;
    fixture.create_ready_lock("door").await;
    for name in ["a", "b", "c"] {
        fixture.pod(name).locks("door").create().await;
    }
    fixture
        .wait_for_lock("door", "held by one pod with two waiting", |it| {
            it.number("inUse") == 1 && it.number("waiting") == 2
        })
        .await;
    fixture.edit_lock("door", json!({"mode": "Disabled"})).await;
    for name in ["a", "b", "c"] {
        fixture.wait_for_granted(name).await;
    }
    fixture.edit_lock("door", json!({"mode": "Active"})).await;
    fixture
        .wait_for_lock("door", "fenced", |it| {
            it.is_fenced() && it.number("inUse") == 3
        })
        .await;
    fixture.finish().await;
}
