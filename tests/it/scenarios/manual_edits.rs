//! Tests manually edited and deleted pods, and pod name reuse.

use std::time::Duration;

use serde_json::json;

use crate::support::{Fixture, PodFacts as _};

#[tokio::test]
async fn requests_are_edited_while_they_are_granted() {
    let fixture = Fixture::with_limit("edited-granting", "gpu", 4).await;
    fixture.create_ready_limit("db", 4).await;
    let names: Vec<String> = (0..12).map(|index| format!("p{index}")).collect();
    for name in &names {
        fixture
            .pod(name)
            .slots("gpu=2")
            .run_for("20ms")
            .create()
            .await;
        // For some pods the edit comes after the grant, for others during the grant.
        fixture
            .annotate_pod(name, "sluice.dev/slots", Some("gpu, db"))
            .await;
    }
    fixture.wait_for_all_succeeded().await;
    fixture.finish().await;
}

#[tokio::test]
async fn pod_name_is_reused() {
    let fixture = Fixture::with_limit("name-again", "gpu", 1).await;
    let old = fixture.pod("a").slots("gpu").create().await;
    fixture.wait_for_running("a").await;
    fixture.delete_pod("a").await;
    fixture.wait_for_pod_deleted("a").await;
    let new = fixture.pod("a").slots("gpu").create().await;
    let held = fixture.wait_for_granted("a").await;
    assert_eq!((held.id(), held.id() == old.id()), (new.id(), false));
    assert_eq!(
        fixture.get_limit("gpu").await.lease("a").unwrap()["uid"],
        new.id()
    );
    fixture.finish().await;
}

#[tokio::test]
async fn pod_name_is_reused_after_force_deletion() {
    let fixture = Fixture::new("name-forced").await;
    fixture
        .create_ready_limit_with("gpu", json!({"slots": 1, "settleSeconds": 2}))
        .await;
    let old = fixture.pod("a").slots("gpu").create().await;
    fixture.wait_for_running("a").await;
    fixture
        .nodes()
        .force_delete(fixture.namespace(), "a")
        .await
        .unwrap();
    let new = fixture.pod("a").slots("gpu").create().await;
    fixture.wait_for_queue_length("gpu", 1).await;
    // The lease still belongs to the previous pod, which may still be running.
    assert_eq!(
        fixture.get_limit("gpu").await.lease("a").unwrap()["uid"],
        old.id()
    );
    fixture.assert_gated("a").await;
    fixture.wait_for_granted("a").await;
    assert_eq!(
        fixture.get_limit("gpu").await.lease("a").unwrap()["uid"],
        new.id()
    );
    fixture.finish().await;
}

#[tokio::test]
async fn namespace_with_holders_and_waiters_can_be_deleted() {
    let fixture = Fixture::new("doomed").await;
    fixture
        .create_ready_limit_with("gpu", json!({"slots": 2, "releasePolicy": "Confirmed"}))
        .await;
    fixture
        .create_job("work", 6, fixture.pod("unused").slots("gpu"))
        .await;
    fixture.wait_for_held_and_waiting("gpu", 2, 4).await;
    let namespace = fixture.namespace().to_owned();
    fixture.run_kubectl(&format!("delete namespace {namespace} --wait=false"));
    // The namespace controller deletes one kind after the other, and may back off for a long time.
    fixture
        .wait_at_most(
            Duration::from_secs(120),
            "all pods and limits to be gone",
            async || fixture.list_pods().await.is_empty() && fixture.list_limits().await.is_empty(),
        )
        .await;
    fixture
        .wait_at_most(
            Duration::from_secs(120),
            "the namespace to be gone",
            async || {
                fixture
                    .run_kubectl(&format!("get namespace {namespace} --ignore-not-found"))
                    .is_empty()
            },
        )
        .await;
    fixture.finish().await;
}
