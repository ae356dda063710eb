//! Tests that commands that modify limits and locks apply the change and report it accurately.

use insta::assert_snapshot;
use serde_json::json;

use super::output_json;
use crate::support::Fixture;

#[tokio::test]
async fn limits_and_locks_are_created_resized_paused_and_resumed() {
    let fixture = Fixture::new("cli-change").await;
    assert_snapshot!(
        "create",
        fixture.run_masked("create gpu --slots 1 --order Strict")
    );
    assert_snapshot!(
        "create_existing",
        fixture.run_masked("create gpu --slots 2")
    );
    assert_snapshot!("create_lock", fixture.run_masked("create lock/door"));
    let manifest = fixture.run_sluice("create db --slots 3 --dry-run");
    assert!(fixture.get_limit_opt("db").await.is_none());
    fixture.apply(&manifest).await;
    assert_eq!(fixture.get_limit("db").await.spec()["slots"], 3);

    fixture.wait_for_recount("gpu").await;
    assert_eq!(fixture.get_limit("gpu").await.spec()["order"], "Strict");
    fixture.create_granted_pod("a", "gpu").await;
    fixture.pod("b").slots("gpu").create().await;
    assert_snapshot!("grow", fixture.run_masked("set slots gpu 2"));
    fixture.wait_for_granted("b").await;
    assert_snapshot!("shrink", fixture.run_masked("set slots climit/gpu 0"));
    fixture.wait_for_holders("gpu", ["a", "b"]).await;

    assert_snapshot!("pause", fixture.run_masked("pause lock/door"));
    assert_snapshot!("pause_again", fixture.run_masked("pause lock/door"));
    fixture.pod("c").locks("door").create().await;
    fixture.wait_for_event("c", "LimitPaused").await;
    assert_snapshot!("resume", fixture.run_masked("resume --lock door"));
    fixture.wait_for_granted("c").await;
    fixture.run_sluice("quarantine lock/door");
    fixture.run_sluice("pause lock/door");
    assert_snapshot!("resume_quarantined", fixture.run_masked("resume lock/door"));
    fixture.run_sluice("quarantine lock/door --end");
    fixture.finish().await;
}

#[tokio::test]
async fn workers_limit_is_changed_through_its_family() {
    let fixture = Fixture::new("cli-family").await;
    assert_snapshot!(
        "create_family",
        fixture.run_masked("create gpu --slots 1 --per-worker --override two=3")
    );
    fixture.pod("a").slots("gpu").worker("one").create().await;
    fixture.wait_for_granted("a").await;
    assert_snapshot!("resize_worker", fixture.run_masked("set slots gpu:one 2"));
    fixture
        .wait_for_limit("gpu--one", "overridden", |it| it.spec()["slots"] == 2)
        .await;
    let overrides = &fixture.get_limit("gpu").await.spec()["perWorker"]["overrides"].clone();
    assert_eq!(*overrides, json!({"one": 2, "two": 3}));
    // The limit of this worker does not exist yet.
    fixture.run_sluice("set slots gpu:three 5");
    assert_snapshot!(
        "create_worker",
        fixture.run_masked("create gpu:four --slots 1")
    );
    assert_snapshot!("pause_worker", fixture.run_masked("pause gpu:one"));
    let family = output_json(&fixture, "get gpu");
    assert_eq!(family["workers"][0]["key"], "gpu:one");
    assert_eq!(family["perWorker"], true);
    fixture.finish().await;
}
