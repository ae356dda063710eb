//! Tests manually edited and deleted pods, and pod name reuse.

use serde_json::json;

use crate::support::{Fixture, PodFacts as _};

#[tokio::test]
async fn requests_are_edited_while_they_are_granted() {
    let fixture = Fixture::with_limit("edited-granting", "gpu", 4).await;
    fixture.limit("db", 4).await;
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
            .annotate(name, "sluice.dev/slots", Some("gpu, db"))
            .await;
    }
    fixture.all_succeeded().await;
    fixture.finish().await;
}

#[tokio::test]
async fn pod_name_is_reused() {
    let fixture = Fixture::with_limit("name-again", "gpu", 1).await;
    let old = fixture.pod("a").slots("gpu").create().await;
    fixture.running("a").await;
    fixture.delete("a").await;
    fixture.gone("a").await;
    let new = fixture.pod("a").slots("gpu").create().await;
    let held = fixture.granted("a").await;
    assert_eq!((held.id(), held.id() == old.id()), (new.id(), false));
    assert_eq!(
        fixture.limit_now("gpu").await.lease("a").unwrap()["uid"],
        new.id()
    );
    fixture.finish().await;
}

#[tokio::test]
async fn pod_name_is_reused_after_force_deletion() {
    let fixture = Fixture::new("name-forced").await;
    fixture
        .granting("gpu", json!({"slots": 1, "settleSeconds": 2}))
        .await;
    let old = fixture.pod("a").slots("gpu").create().await;
    fixture.running("a").await;
    fixture
        .nodes()
        .force_delete(fixture.namespace(), "a")
        .await
        .unwrap();
    let new = fixture.pod("a").slots("gpu").create().await;
    fixture.waiting("gpu", 1).await;
    // The lease still belongs to the previous pod, which may still be running.
    assert_eq!(
        fixture.limit_now("gpu").await.lease("a").unwrap()["uid"],
        old.id()
    );
    fixture.is_gated("a").await;
    fixture.granted("a").await;
    assert_eq!(
        fixture.limit_now("gpu").await.lease("a").unwrap()["uid"],
        new.id()
    );
    fixture.finish().await;
}

#[tokio::test]
async fn namespace_with_holders_and_waiters_can_be_deleted() {
    let fixture = Fixture::new("doomed").await;
    fixture
        .granting("gpu", json!({"slots": 2, "releasePolicy": "Confirmed"}))
        .await;
    fixture
        .job("work", 6, fixture.pod("unused").slots("gpu"))
        .await;
    fixture.used("gpu", 2, 4).await;
    let namespace = fixture.namespace().to_owned();
    fixture.kubectl(&format!("delete namespace {namespace} --wait=false"));
    // The namespace controller deletes one kind after the other, and may back off for a long time.
    fixture
        .within(120, "all pods and limits to be gone", async || {
            fixture.all_pods().await.is_empty() && fixture.all_limits().await.is_empty()
        })
        .await;
    fixture
        .within(120, "the namespace to be gone", async || {
            fixture
                .kubectl(&format!("get namespace {namespace} --ignore-not-found"))
                .is_empty()
        })
        .await;
    fixture.finish().await;
}
