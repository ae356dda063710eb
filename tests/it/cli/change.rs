//! Tests that commands that modify limits and locks apply the change and report it accurately.

use serde_json::json;

use super::json as shown;
use crate::support::Fixture;
use crate::support::tools::run_to_exit;

#[tokio::test]
async fn limits_and_locks_are_created_resized_paused_and_resumed() {
    let fixture = Fixture::new("cli-change").await;
    let ns = fixture.namespace().to_owned();
    let said = fixture.sluice("create gpu --slots 1 --order Strict");
    assert_eq!(said, format!("limit {ns}/gpu created with 1 slot\n"));
    let told = fixture.sluice_fails("create gpu --slots 2");
    assert!(
        told.contains("already exists and was not changed; use `sluice set slots gpu"),
        "{told}"
    );
    assert_eq!(
        fixture.sluice("create lock/door"),
        format!("lock {ns}/door created\n")
    );
    let manifest = fixture.sluice("create db --slots 3 --dry-run");
    assert!(fixture.limit_if_any("db").await.is_none());
    fixture.apply(&manifest).await;
    assert_eq!(fixture.limit_now("db").await.spec()["slots"], 3);

    fixture.fenced("gpu").await;
    assert_eq!(fixture.limit_now("gpu").await.spec()["order"], "Strict");
    fixture.holder("a", "gpu").await;
    fixture.pod("b").slots("gpu").create().await;
    let said = fixture.sluice("set slots gpu 2");
    assert_eq!(said, format!("limit {ns}/gpu now has 2 slots (was 1)\n"));
    fixture.granted("b").await;
    let said = fixture.sluice("set slots climit/gpu 0");
    assert!(
        said.contains("usage is 2, so no new requests are granted until it fits the limit"),
        "{said}"
    );
    fixture.holders("gpu", ["a", "b"]).await;

    let said = fixture.sluice("pause lock/door");
    assert!(
        said.starts_with(&format!("lock {ns}/door is paused")),
        "{said}"
    );
    assert!(
        fixture
            .sluice("pause lock/door")
            .contains("is already paused")
    );
    fixture.pod("c").locks("door").create().await;
    fixture.event("c", "LimitPaused").await;
    let said = fixture.sluice("resume --lock door");
    assert_eq!(said, format!("lock {ns}/door is active (was Paused)\n"));
    fixture.granted("c").await;
    fixture.sluice("quarantine lock/door");
    fixture.sluice("pause lock/door");
    let (_, _, note) = run_to_exit(&mut fixture.sluice_here("resume lock/door"));
    let ends = format!("`sluice quarantine lock/door -n {ns} --end`");
    assert!(note.contains(&ends), "{note}");
    fixture.sluice("quarantine lock/door --end");
    fixture.finish().await;
}

#[tokio::test]
async fn a_workers_limit_is_changed_through_its_family() {
    let fixture = Fixture::new("cli-family").await;
    let ns = fixture.namespace().to_owned();
    let said = fixture.sluice("create gpu --slots 1 --per-worker --override two=3");
    assert_eq!(
        said,
        format!("limit {ns}/gpu created with 1 slot per worker\n")
    );
    fixture.pod("a").slots("gpu").worker("one").create().await;
    fixture.granted("a").await;
    let said = fixture.sluice("set slots gpu:one 2");
    assert!(
        said.contains(&format!("worker one of limit {ns}/gpu now has 2 slots")),
        "{said}"
    );
    fixture
        .limit_is("gpu--one", "with slots of its own", |it| {
            it.spec()["slots"] == 2
        })
        .await;
    let overrides = &fixture.limit_now("gpu").await.spec()["perWorker"]["overrides"].clone();
    assert_eq!(*overrides, json!({"one": 2, "two": 3}));
    // The limit of this worker does not exist yet.
    fixture.sluice("set slots gpu:three 5");
    let told = fixture.sluice_fails("create gpu:four --slots 1");
    assert!(told.contains("is a per-worker limit"), "{told}");
    let told = fixture.sluice_fails("pause gpu:one");
    assert!(told.contains("`sluice pause gpu -n"), "{told}");
    let family = shown(&fixture, "get gpu");
    assert_eq!(family["workers"][0]["key"], "gpu:one");
    assert_eq!(family["perWorker"], true);
    fixture.finish().await;
}
