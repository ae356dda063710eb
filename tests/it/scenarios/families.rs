//! Tests families, which have one limit per worker.

use kube::ResourceExt as _;
use kube::api::ObjectMeta;
use serde_json::{Value, json};
use sluice::api::names;

use crate::support::Fixture;

#[tokio::test]
async fn worker_limit_can_be_scaled_with_kubectl() {
    let fixture = Fixture::new("family-scaled").await;
    let brief = json!({"slots": 1, "perWorker": {"idleSeconds": 1}});
    fixture.create_limit("build", brief).await;
    for name in ["a", "b", "c"] {
        let pod = fixture.pod(name).slots("build").worker("w");
        pod.create().await;
    }
    fixture.wait_for_queue_length("build--w", 2).await;
    fixture.run_kubectl("scale climit/build--w --replicas=2");
    fixture.wait_for_queue_length("build--w", 1).await;
    // The override survives a change to the whole family, and keeps an idle limit from being deleted.
    fixture.edit_limit("build", json!({"slots": 5})).await;
    fixture
        .wait_for_limit("build--w", "up to date", |it| {
            it.object().annotations()[names::PARENT_SLOTS] == "5"
        })
        .await;
    assert_eq!(fixture.get_limit("build--w").await.spec()["slots"], 2);
    for name in ["a", "b", "c"] {
        fixture.terminate_pod(name).await;
        fixture.wait_for_succeeded(name).await;
    }
    fixture
        .pod("other")
        .slots("build")
        .worker("x")
        .create()
        .await;
    fixture.wait_for_granted("other").await;
    fixture.terminate_pod("other").await;
    fixture
        .wait_for("another worker's idle limit to be deleted", async || {
            fixture.get_limit_opt("build--x").await.is_none()
        })
        .await;
    assert_eq!(fixture.get_limit("build--w").await.spec()["slots"], 2);
    // The family's override for this worker takes precedence.
    let overrides = json!({"perWorker": {"overrides": {"w": 3}, "idleSeconds": 1}});
    fixture.edit_limit("build", overrides).await;
    fixture
        .wait_for("the idle limit to be deleted", async || {
            fixture.get_limit_opt("build--w").await.is_none()
        })
        .await;
    fixture.finish().await;
}

/// Velero restores objects without their owners.
#[tokio::test]
async fn restored_worker_limit_is_adopted() {
    let fixture = Fixture::new("family-restored").await;
    fixture.create_family("build", 1).await;
    fixture.pod("a").slots("build").worker("w").create().await;
    fixture.wait_for_granted("a").await;
    let mut child = fixture.get_limit("build--w").await.object().clone();
    fixture.terminate_pod("a").await;
    fixture.wait_for_succeeded("a").await;
    // In this order, because the garbage collector deletes the limits of a family that is gone.
    for name in ["build--w", "build"] {
        fixture.delete_limit(name).await;
    }
    fixture
        .wait_for("both to be gone", async || {
            fixture.get_limit_opt("build--w").await.is_none()
                && fixture.get_limit_opt("build").await.is_none()
        })
        .await;
    child.metadata = ObjectMeta {
        name: child.metadata.name,
        annotations: child.metadata.annotations,
        ..ObjectMeta::default()
    };
    child.data["status"] = Value::Null;
    fixture
        .apply_json(serde_json::to_value(&child).unwrap())
        .await;
    fixture.create_family("build", 1).await;
    fixture.pod("b").slots("build").worker("w").create().await;
    fixture.wait_for_granted("b").await;
    fixture
        .wait_for_limit("build--w", "owned by the family again", |it| {
            it.object().metadata.owner_references.is_some()
        })
        .await;
    fixture.finish().await;
}

#[tokio::test]
async fn manual_edits_of_a_worker_limit_are_reverted() {
    let fixture = Fixture::new("family-edit").await;
    fixture.create_family("build", 1).await;
    fixture.pod("a").slots("build").worker("w").create().await;
    fixture.wait_for_granted("a").await;
    fixture.pod("b").slots("build").worker("w").create().await;
    fixture.wait_for_queue_length("build--w", 1).await;
    let before = fixture
        .get_limit("build--w")
        .await
        .object()
        .metadata
        .generation;
    fixture
        .edit_limit("build--w", json!({"slots": 1, "order": "Strict"}))
        .await;
    fixture
        .wait_for_limit("build--w", "as derived", |it| {
            it.spec()["order"] == "Backfill" && it.object().metadata.generation > before
        })
        .await;
    // Changes of the family still reach the worker's limit.
    fixture.edit_limit("build", json!({"slots": 2})).await;
    fixture.wait_for_granted("b").await;
    fixture
        .edit_limit("build", json!({"perWorker": {"overrides": {"w": 5}}}))
        .await;
    fixture
        .wait_for_limit("build--w", "overridden", |it| it.spec()["slots"] == 5)
        .await;
    fixture.finish().await;
}

#[tokio::test]
async fn deleted_worker_limit_is_recreated_with_its_holders() {
    let fixture = Fixture::new("family-deleted").await;
    fixture.create_family("build", 1).await;
    fixture.pod("a").slots("build").worker("w").create().await;
    fixture.wait_for_granted("a").await;
    fixture.pod("b").slots("build").worker("w").create().await;
    fixture.wait_for_queue_length("build--w", 1).await;
    let previous = fixture.get_limit("build--w").await.id();
    fixture.delete_limit("build--w").await;
    fixture
        .wait_for_limit("build--w", "recreated with its holder", |it| {
            it.id() != previous && it.holders().contains("a")
        })
        .await;
    fixture.terminate_pod("a").await;
    fixture.wait_for_granted("b").await;
    fixture.finish().await;
}

#[tokio::test]
async fn family_is_deleted_with_its_children() {
    let fixture = Fixture::new("family-gone").await;
    fixture.create_family("build", 1).await;
    fixture.pod("a").slots("build").worker("w").create().await;
    fixture.wait_for_granted("a").await;
    fixture.pod("b").slots("build").worker("w").create().await;
    fixture.wait_for_queue_length("build--w", 1).await;
    fixture.delete_limit("build").await;
    fixture
        .wait_for("the child to be collected", async || {
            fixture.get_limit_opt("build--w").await.is_none()
        })
        .await;
    fixture.assert_gated("b").await;
    fixture.create_family("build", 1).await;
    fixture.wait_for_holders("build--w", ["a"]).await;
    fixture.terminate_pod("a").await;
    fixture.wait_for_granted("b").await;
    fixture.finish().await;
}
