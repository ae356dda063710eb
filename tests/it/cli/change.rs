//! Tests that commands that modify limits and locks apply the change and report it accurately.

use serde_json::json;

use super::output_json;
use crate::support::Fixture;
use crate::support::tools::run_to_exit;

#[tokio::test]
async fn limits_and_locks_are_created_resized_paused_and_resumed() {
    let fixture = Fixture::new("cli-change").await;
    let ns = fixture.namespace().to_owned();
    let stdout = fixture.run_sluice("create gpu --slots 1 --order Strict");
    assert_eq!(stdout, format!("limit {ns}/gpu created with 1 slot\n"));
    let stderr = fixture.assert_sluice_fails("create gpu --slots 2");
    assert!(
        stderr.contains("already exists and was not changed; use `sluice set slots gpu"),
        "{stderr}"
    );
    assert_eq!(
        fixture.run_sluice("create lock/door"),
        format!("lock {ns}/door created\n")
    );
    let manifest = fixture.run_sluice("create db --slots 3 --dry-run");
    assert!(fixture.get_limit_opt("db").await.is_none());
    fixture.apply(&manifest).await;
    assert_eq!(fixture.get_limit("db").await.spec()["slots"], 3);

    fixture.wait_for_recount("gpu").await;
    assert_eq!(fixture.get_limit("gpu").await.spec()["order"], "Strict");
    fixture.create_granted_pod("a", "gpu").await;
    fixture.pod("b").slots("gpu").create().await;
    let stdout = fixture.run_sluice("set slots gpu 2");
    assert_eq!(stdout, format!("limit {ns}/gpu now has 2 slots (was 1)\n"));
    fixture.wait_for_granted("b").await;
    let stdout = fixture.run_sluice("set slots climit/gpu 0");
    assert!(
        stdout.contains("usage is 2, so no new requests are granted until it fits the limit"),
        "{stdout}"
    );
    fixture.wait_for_holders("gpu", ["a", "b"]).await;

    let stdout = fixture.run_sluice("pause lock/door");
    assert!(
        stdout.starts_with(&format!("lock {ns}/door is paused")),
        "{stdout}"
    );
    assert!(
        fixture
            .run_sluice("pause lock/door")
            .contains("is already paused")
    );
    fixture.pod("c").locks("door").create().await;
    fixture.wait_for_event("c", "LimitPaused").await;
    let stdout = fixture.run_sluice("resume --lock door");
    assert_eq!(stdout, format!("lock {ns}/door is active (was Paused)\n"));
    fixture.wait_for_granted("c").await;
    fixture.run_sluice("quarantine lock/door");
    fixture.run_sluice("pause lock/door");
    let (_, _, note) = run_to_exit(&mut fixture.sluice_command("resume lock/door"));
    let end_command = format!("`sluice quarantine lock/door -n {ns} --end`");
    assert!(note.contains(&end_command), "{note}");
    fixture.run_sluice("quarantine lock/door --end");
    fixture.finish().await;
}

#[tokio::test]
async fn workers_limit_is_changed_through_its_family() {
    let fixture = Fixture::new("cli-family").await;
    let ns = fixture.namespace().to_owned();
    let stdout = fixture.run_sluice("create gpu --slots 1 --per-worker --override two=3");
    assert_eq!(
        stdout,
        format!("limit {ns}/gpu created with 1 slot per worker\n")
    );
    fixture.pod("a").slots("gpu").worker("one").create().await;
    fixture.wait_for_granted("a").await;
    let stdout = fixture.run_sluice("set slots gpu:one 2");
    assert!(
        stdout.contains(&format!("worker one of limit {ns}/gpu now has 2 slots")),
        "{stdout}"
    );
    fixture
        .wait_for_limit("gpu--one", "overridden", |it| it.spec()["slots"] == 2)
        .await;
    let overrides = &fixture.get_limit("gpu").await.spec()["perWorker"]["overrides"].clone();
    assert_eq!(*overrides, json!({"one": 2, "two": 3}));
    // The limit of this worker does not exist yet.
    fixture.run_sluice("set slots gpu:three 5");
    let stderr = fixture.assert_sluice_fails("create gpu:four --slots 1");
    assert!(stderr.contains("is a per-worker limit"), "{stderr}");
    let stderr = fixture.assert_sluice_fails("pause gpu:one");
    assert!(stderr.contains("`sluice pause gpu -n"), "{stderr}");
    let family = output_json(&fixture, "get gpu");
    assert_eq!(family["workers"][0]["key"], "gpu:one");
    assert_eq!(family["perWorker"], true);
    fixture.finish().await;
}
