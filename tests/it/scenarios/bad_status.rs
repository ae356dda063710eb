//! Tests manually edited statuses: the controller recounts running pods, and drops leases only on
//! evidence.

use serde_json::{Value, json};

use crate::support::Fixture;

/// Returns a lease in the format that the controller writes.
fn lease(uid: &str, name: &str, token: &Value) -> Value {
    json!({
        "uid": uid, "kind": "Pod", "name": name, "slots": 1, "token": token, "attempt": 0,
        "grantedAt": "2026-11-21T10:00:00Z",
    })
}

#[tokio::test]
async fn lease_of_a_nonexistent_pod_is_released_after_settling() {
    let fixture = Fixture::new("ghost").await;
    fixture
        .create_ready_limit_with("gpu", json!({"slots": 1, "settleSeconds": 1}))
        .await;
    let token = fixture.get_limit("gpu").await.status()["lastToken"].clone();
    let ghost = lease("00000000-0000-0000-0000-000000000000", "ghost", &token);
    let revision = fixture.forge_leases("gpu", json!([ghost])).await;
    fixture.assume(|it| it.written_by_hand(revision));
    fixture.pod("a").slots("gpu").create().await;
    fixture.wait_for_event("gpu", "PresumedRelease").await;
    fixture.wait_for_granted("a").await;
    fixture.finish().await;
}

#[tokio::test]
async fn manually_deleted_leases_are_restored() {
    let fixture = Fixture::with_limit("wiped", "gpu", 2).await;
    for name in ["a", "b"] {
        fixture.create_granted_pod(name, "gpu").await;
    }
    fixture.pod("c").slots("gpu").create().await;
    fixture.wait_for_queue_length("gpu", 1).await;
    let overcommitted = fixture.pod_ref("c");
    let none = json!({"leases": []});
    let error = fixture
        .try_patch_limit_status("gpu", none)
        .await
        .unwrap_err();
    let error = error.to_string();
    let rule = "written by the controller only";
    assert!(error.contains(rule), "{error}");
    let revision = fixture.forge_leases("gpu", json!([])).await;
    // Until the controller notices the missing leases, it may grant slots that look free. Afterwards all pods are counted.
    fixture.assume(|it| {
        it.written_by_hand(revision)
            .except(sluice_checker::Invariant::Physical, overcommitted)
    });
    fixture
        .wait_for_limit("gpu", "counting both pods again", |it| {
            it.holders()
                .is_superset(&["a".to_owned(), "b".to_owned()].into())
        })
        .await;
    for name in ["a", "b"] {
        fixture.terminate_pod(name).await;
    }
    fixture.wait_for_granted("c").await;
    fixture.finish().await;
}

#[tokio::test]
async fn status_with_a_newer_schema_is_not_modified() {
    let fixture = Fixture::with_limit("newer", "gpu", 1).await;
    fixture.create_ready_limit("other", 1).await;
    let revision = fixture
        .patch_limit_status("gpu", json!({"schema": 99}))
        .await;
    fixture.assume(|it| it.written_by_hand(revision));
    let before = fixture.get_limit("gpu").await;
    fixture.pod("a").slots("gpu").create().await;
    fixture.create_granted_pod("b", "other").await;
    fixture.wait_for_event("a", "LimitQuarantined").await;
    fixture
        .wait_for_limit("gpu", "quarantined", |it| {
            it.true_condition_reason("Quarantined") == Some("NotUnderstood")
        })
        .await;
    let limit = fixture.get_limit("gpu").await;
    for field in ["schema", "batch", "lastToken", "leases"] {
        assert_eq!(limit.status()[field], before.status()[field]);
    }
    let output = fixture.run_sluice("get gpu");
    assert!(output.contains("in format 99"), "{output}");
    fixture.assert_gated("a").await;
    let revision = fixture
        .patch_limit_status("gpu", json!({"schema": 1}))
        .await;
    fixture.assume(|it| it.written_by_hand(revision));
    fixture.wait_for_granted("a").await;
    fixture.finish().await;
}

#[tokio::test]
async fn edited_informational_status_is_restored() {
    let fixture = Fixture::with_limit("unknown", "gpu", 1).await;
    fixture.create_granted_pod("a", "gpu").await;
    let revision = fixture
        .patch_limit_status("gpu", json!({"conditions": [], "waiting": 41}))
        .await;
    fixture.assume(|it| it.written_by_hand(revision));
    fixture
        .wait_for_limit("gpu", "reporting its conditions again", |it| {
            it.true_condition_reason("Ready") == Some("Granting") && it.number("waiting") == 0
        })
        .await;
    fixture.wait_for_holders("gpu", ["a"]).await;
    fixture.finish().await;
}

#[tokio::test]
async fn limit_recounts_when_its_status_is_no_longer_fenced() {
    let fixture = Fixture::with_limit("unfenced", "gpu", 1).await;
    fixture.create_granted_pod("a", "gpu").await;
    fixture.pod("b").slots("gpu").create().await;
    fixture.wait_for_queue_length("gpu", 1).await;
    let revision = fixture
        .patch_limit_status("gpu", json!({"fenced": false}))
        .await;
    fixture.assume(|it| it.written_by_hand(revision));
    fixture.wait_for_recount("gpu").await;
    fixture.wait_for_holders("gpu", ["a"]).await;
    fixture.assert_gated("b").await;
    fixture.terminate_pod("a").await;
    fixture.wait_for_granted("b").await;
    fixture.finish().await;
}
