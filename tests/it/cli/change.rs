//! Tests that commands that modify limits and locks apply the change and report it accurately.

use serde_json::json;

use super::json as shown;
use crate::support::World;
use crate::support::tools::ended;

#[tokio::test]
async fn limits_and_locks_are_created_resized_paused_and_resumed() {
    let world = World::new("cli-change").await;
    let ns = world.namespace().to_owned();
    let said = world.sluice("create gpu --slots 1 --order Strict");
    assert_eq!(said, format!("limit {ns}/gpu created with 1 slot\n"));
    let told = world.sluice_fails("create gpu --slots 2");
    assert!(
        told.contains("already exists and was not changed; use `sluice set slots gpu"),
        "{told}"
    );
    assert_eq!(
        world.sluice("create lock/door"),
        format!("lock {ns}/door created\n")
    );
    let manifest = world.sluice("create db --slots 3 --dry-run");
    assert!(world.limit_if_any("db").await.is_none());
    world.apply(&manifest).await;
    assert_eq!(world.limit_now("db").await.spec()["slots"], 3);

    world.fenced("gpu").await;
    assert_eq!(world.limit_now("gpu").await.spec()["order"], "Strict");
    world.holder("a", "gpu").await;
    world.pod("b").slots("gpu").create().await;
    let said = world.sluice("set slots gpu 2");
    assert_eq!(said, format!("limit {ns}/gpu now has 2 slots (was 1)\n"));
    world.granted("b").await;
    let said = world.sluice("set slots climit/gpu 0");
    assert!(
        said.contains("usage is 2, so no new requests are granted until it fits the limit"),
        "{said}"
    );
    world.holders("gpu", ["a", "b"]).await;

    let said = world.sluice("pause lock/door");
    assert!(
        said.starts_with(&format!("lock {ns}/door is paused")),
        "{said}"
    );
    assert!(
        world
            .sluice("pause lock/door")
            .contains("is already paused")
    );
    world.pod("c").locks("door").create().await;
    world.event("c", "LimitPaused").await;
    let said = world.sluice("resume --lock door");
    assert_eq!(said, format!("lock {ns}/door is active (was Paused)\n"));
    world.granted("c").await;
    world.sluice("quarantine lock/door");
    world.sluice("pause lock/door");
    let (_, _, note) = ended(&mut world.sluice_here("resume lock/door"));
    let ends = format!("`sluice quarantine lock/door -n {ns} --end`");
    assert!(note.contains(&ends), "{note}");
    world.sluice("quarantine lock/door --end");
    world.finish().await;
}

#[tokio::test]
async fn a_workers_limit_is_changed_through_its_family() {
    let world = World::new("cli-family").await;
    let ns = world.namespace().to_owned();
    let said = world.sluice("create gpu --slots 1 --per-worker --override two=3");
    assert_eq!(
        said,
        format!("limit {ns}/gpu created with 1 slot per worker\n")
    );
    world.pod("a").slots("gpu").worker("one").create().await;
    world.granted("a").await;
    let said = world.sluice("set slots gpu:one 2");
    assert!(
        said.contains(&format!("worker one of limit {ns}/gpu now has 2 slots")),
        "{said}"
    );
    world
        .limit_is("gpu--one", "with slots of its own", |it| {
            it.spec()["slots"] == 2
        })
        .await;
    let overrides = &world.limit_now("gpu").await.spec()["perWorker"]["overrides"].clone();
    assert_eq!(*overrides, json!({"one": 2, "two": 3}));
    // The limit of this worker does not exist yet.
    world.sluice("set slots gpu:three 5");
    let told = world.sluice_fails("create gpu:four --slots 1");
    assert!(told.contains("is a per-worker limit"), "{told}");
    let told = world.sluice_fails("pause gpu:one");
    assert!(told.contains("`sluice pause gpu -n"), "{told}");
    let family = shown(&world, "get gpu");
    assert_eq!(family["workers"][0]["key"], "gpu:one");
    assert_eq!(family["perWorker"], true);
    world.finish().await;
}
