//! Tests families, which have one limit per worker.

use kube::ResourceExt as _;
use kube::api::ObjectMeta;
use serde_json::{Value, json};
use sluice::api::names;

use crate::support::{PodFacts as _, World};

#[tokio::test]
async fn each_worker_has_a_limit_of_its_own() {
    let world = World::new("family").await;
    world
        .limit_with(
            "build",
            json!({"slots": 2, "perWorker": {"overrides": {"big": 3}}}),
        )
        .await;
    for index in 0..4 {
        for worker in ["small", "big"] {
            world
                .pod(&format!("{worker}-{index}"))
                .slots("build")
                .worker(worker)
                .create()
                .await;
        }
    }
    for (child, slots, waiting) in [("build--small", 2, 2), ("build--big", 3, 1)] {
        world
            .limit_is(child, "full", |it| {
                (it.number("inUse"), it.number("waiting")) == (slots, waiting)
            })
            .await;
        let limit = world.limit_now(child).await;
        let owner = &limit.object().metadata.owner_references.as_ref().unwrap()[0];
        assert_eq!(
            (owner.name.as_str(), owner.block_owner_deletion),
            ("build", None)
        );
        assert_eq!(limit.spec()["slots"], slots);
    }
    let family = world.limit_now("build").await;
    assert_eq!(family.holds("Ready"), Some("Family"));
    assert_eq!(family.status()["workers"].as_array().unwrap().len(), 2);
    world.finish().await;
}

#[tokio::test]
async fn a_worker_is_named_by_label_or_by_key() {
    let world = World::new("family-key").await;
    world
        .limit_with(
            "build",
            json!({"slots": 1, "perWorker": {"podLabel": "example.com/machine"}}),
        )
        .await;
    world
        .pod("by-label")
        .slots("build")
        .label("example.com/machine", "m1")
        .create()
        .await;
    world.granted("by-label").await;
    world.pod("by-key").slots("build:m1").create().await;
    world.pod("by-key-alone").slots("build:m2").create().await;
    let pod = world.granted("by-key-alone").await;
    assert_eq!(pod.granted().unwrap()["leases"][0]["key"], "build:m2");
    world.waiting("build--m1", 1).await;
    world.is_gated("by-key").await;
    world.finish().await;
}

#[tokio::test]
async fn the_slots_of_one_worker_can_be_set_where_kubectl_shows_them() {
    let world = World::new("family-scaled").await;
    let brief = json!({"slots": 1, "perWorker": {"idleSeconds": 1}});
    world.limit_with("build", brief).await;
    for name in ["a", "b", "c"] {
        let pod = world.pod(name).slots("build").worker("w");
        pod.create().await;
    }
    world.waiting("build--w", 2).await;
    world.kubectl("scale climit/build--w --replicas=2");
    world.waiting("build--w", 1).await;
    // It stays when the family changes for all workers, and while it is idle.
    world.edit_limit("build", json!({"slots": 5})).await;
    world
        .limit_is("build--w", "up to date", |it| {
            it.object().annotations()[names::PARENT_SLOTS] == "5"
        })
        .await;
    assert_eq!(world.limit_now("build--w").await.spec()["slots"], 2);
    for name in ["a", "b", "c"] {
        world.end(name).await;
        world.succeeded(name).await;
    }
    world.pod("other").slots("build").worker("x").create().await;
    world.granted("other").await;
    world.end("other").await;
    world
        .eventually("the idle limit of another worker to go", async || {
            world.limit_if_any("build--x").await.is_none()
        })
        .await;
    assert_eq!(world.limit_now("build--w").await.spec()["slots"], 2);
    // What the family says of this worker in particular goes first.
    let overrides = json!({"perWorker": {"overrides": {"w": 3}, "idleSeconds": 1}});
    world.edit_limit("build", overrides).await;
    world
        .eventually("an ordinary idle limit to go", async || {
            world.limit_if_any("build--w").await.is_none()
        })
        .await;
    world.finish().await;
}

/// Velero restores objects without their owners.
#[tokio::test]
async fn a_workers_limit_that_was_restored_serves_its_worker() {
    let world = World::new("family-restored").await;
    world.family("build", 1).await;
    world.pod("a").slots("build").worker("w").create().await;
    world.granted("a").await;
    let mut child = world.limit_now("build--w").await.object().clone();
    world.end("a").await;
    world.succeeded("a").await;
    // In this order, because the garbage collector deletes the limits of a family that is gone.
    for name in ["build--w", "build"] {
        world.delete_limit(name).await;
    }
    world
        .eventually("both to be gone", async || {
            world.limit_if_any("build--w").await.is_none()
                && world.limit_if_any("build").await.is_none()
        })
        .await;
    child.metadata = ObjectMeta {
        name: child.metadata.name,
        annotations: child.metadata.annotations,
        ..ObjectMeta::default()
    };
    child.data["status"] = Value::Null;
    world
        .apply_json(serde_json::to_value(&child).unwrap())
        .await;
    world.family("build", 1).await;
    world.pod("b").slots("build").worker("w").create().await;
    world.granted("b").await;
    world
        .limit_is("build--w", "owned by the family again", |it| {
            it.object().metadata.owner_references.is_some()
        })
        .await;
    world.finish().await;
}

#[tokio::test]
async fn edits_of_a_workers_limit_by_hand_are_undone() {
    let world = World::new("family-edit").await;
    world.family("build", 1).await;
    world.pod("a").slots("build").worker("w").create().await;
    world.granted("a").await;
    world.pod("b").slots("build").worker("w").create().await;
    world.waiting("build--w", 1).await;
    let before = world
        .limit_now("build--w")
        .await
        .object()
        .metadata
        .generation;
    world
        .edit_limit("build--w", json!({"slots": 1, "order": "Strict"}))
        .await;
    world
        .limit_is("build--w", "as derived", |it| {
            it.spec()["order"] == "Backfill" && it.object().metadata.generation > before
        })
        .await;
    // Changes of the family still reach the worker's limit.
    world.edit_limit("build", json!({"slots": 2})).await;
    world.granted("b").await;
    world
        .edit_limit("build", json!({"perWorker": {"overrides": {"w": 5}}}))
        .await;
    world
        .limit_is("build--w", "overridden", |it| it.spec()["slots"] == 5)
        .await;
    world.finish().await;
}

#[tokio::test]
async fn a_child_that_is_deleted_while_held_comes_back_and_counts() {
    let world = World::new("family-deleted").await;
    world.family("build", 1).await;
    world.pod("a").slots("build").worker("w").create().await;
    world.granted("a").await;
    world.pod("b").slots("build").worker("w").create().await;
    world.waiting("build--w", 1).await;
    let former = world.limit_now("build--w").await.id();
    world.delete_limit("build--w").await;
    world
        .limit_is("build--w", "there again, with its holder", |it| {
            it.id() != former && it.holders().contains("a")
        })
        .await;
    world.end("a").await;
    world.granted("b").await;
    world.finish().await;
}

#[tokio::test]
async fn a_family_is_deleted_with_its_children() {
    let world = World::new("family-gone").await;
    world.family("build", 1).await;
    world.pod("a").slots("build").worker("w").create().await;
    world.granted("a").await;
    world.pod("b").slots("build").worker("w").create().await;
    world.waiting("build--w", 1).await;
    world.delete_limit("build").await;
    world
        .eventually("the child to be collected", async || {
            world.limit_if_any("build--w").await.is_none()
        })
        .await;
    world.is_gated("b").await;
    world.family("build", 1).await;
    world.holders("build--w", ["a"]).await;
    world.end("a").await;
    world.granted("b").await;
    world.finish().await;
}
