//! Tests the targets of a claim: missing or undersized limits, families, locks, and limits in other
//! namespaces.

use kube::api::{Api, ApiResource, DynamicObject};
use serde_json::{Value, json};
use sluice::api::{ClaimPhase, SlotClaim};

use crate::support::{Fixture, reason_of, tokens_of};

#[tokio::test]
async fn claim_for_a_missing_or_undersized_limit_is_denied() {
    let fixture = Fixture::with_limit("claim-denied", "gpu", 2).await;
    fixture.claim("missing").slots("none", 1).create().await;
    let claim = fixture
        .wait_for_claim_phase("missing", ClaimPhase::Denied)
        .await;
    assert_eq!(reason_of(&claim), "LimitNotFound");
    fixture.claim("large").slots("gpu", 3).create().await;
    let claim = fixture
        .wait_for_claim_phase("large", ClaimPhase::Denied)
        .await;
    assert_eq!(reason_of(&claim), "ExceedsLimit");
    // `waits` waits for the missing limit, `ignores` proceeds without it, and `late` is already waiting when its limit
    // becomes too small.
    fixture
        .claim("waits")
        .slots("none", 1)
        .with("ifMissing", "Wait")
        .create()
        .await;
    let ignores = fixture.claim("ignores").slots("none", 1).slots("gpu", 2);
    ignores.with("ifMissing", "Ignore").create().await;
    let granted = fixture.wait_for_claim_granted("ignores").await;
    assert_eq!(tokens_of(&granted).len(), 1);
    fixture.claim("late").slots("gpu", 2).create().await;
    fixture.wait_for_queue_length("gpu", 1).await;
    fixture.edit_limit("gpu", json!({"slots": 1})).await;
    fixture.assert_claim_pending("waits").await;
    fixture.release_claim("ignores").await;
    fixture.wait_for_holders("gpu", []).await;
    fixture.assert_claim_pending("late").await;
    fixture.create_ready_limit("none", 1).await;
    fixture.wait_for_claim_granted("waits").await;
    fixture.edit_limit("gpu", json!({"slots": 2})).await;
    fixture.wait_for_claim_granted("late").await;
    fixture.finish().await;
}

#[tokio::test]
async fn worker_of_a_family_is_named_by_field_or_by_key() {
    let fixture = Fixture::new("claim-family").await;
    fixture.create_family("build", 1).await;
    fixture
        .claim("by-field")
        .worker_slots("build", "w1", 1)
        .create()
        .await;
    fixture.claim("other").slots("build:w2", 1).create().await;
    fixture.wait_for_claim_granted("by-field").await;
    let claim = fixture.wait_for_claim_granted("other").await;
    assert_eq!(tokens_of(&claim)[0].0, "build:w2");
    fixture.pod("p").slots("build").worker("w1").create().await;
    fixture.wait_for_queue_length("build--w1", 1).await;
    fixture.claim("nobody").slots("build", 1).create().await;
    let claim = fixture
        .wait_for_claim_phase("nobody", ClaimPhase::Denied)
        .await;
    assert_eq!(reason_of(&claim), "WorkerUnknown");
    fixture.release_claim("by-field").await;
    fixture.wait_for_granted("p").await;
    fixture.finish().await;
}

#[tokio::test]
async fn locks_are_shared_or_exclusive_among_claims_and_pods() {
    let fixture = Fixture::new("claim-lock").await;
    fixture.create_ready_lock("door").await;
    fixture
        .claim("reader")
        .lock("door", "Shared")
        .create()
        .await;
    fixture.pod("reads").locks("door:shared").create().await;
    fixture.wait_for_claim_granted("reader").await;
    fixture.wait_for_granted("reads").await;
    fixture
        .claim("writer")
        .lock("door", "Exclusive")
        .create()
        .await;
    fixture
        .wait_for_lock("door", "blocking one request", |it| {
            it.number("waiting") == 1
        })
        .await;
    fixture.assert_claim_pending("writer").await;
    fixture.release_claim("reader").await;
    fixture.wait_for_lock_holders("door", ["reads"]).await;
    fixture.assert_claim_pending("writer").await;
    fixture.terminate_pod("reads").await;
    fixture.wait_for_claim_granted("writer").await;
    fixture.wait_for_lock_holders("door", ["writer"]).await;
    fixture.finish().await;
}

#[tokio::test]
async fn other_namespaces_are_served_where_a_limit_allows_it() {
    let fixture = Fixture::builder("claim-guest").namespaces(2).start().await;
    let guest = fixture.nth_namespace(1);
    fixture.create_ready_limit("gpu", 1).await;
    let key = format!("{}/gpu", fixture.namespace());
    // A limit that serves only its own namespace denies the claim immediately.
    guest.claim("early").slots(&key, 1).create().await;
    let claim = guest
        .wait_for_claim_phase("early", ClaimPhase::Denied)
        .await;
    assert_eq!(reason_of(&claim), "NamespaceNotAllowed");
    let labelled = json!({"from": "Selector", "selector": {"matchLabels": {"team": "render"}}});
    fixture
        .edit_limit("gpu", json!({"allowedNamespaces": labelled}))
        .await;
    guest.claim("g").slots(&key, 1).create().await;
    fixture.claim("own").slots("gpu", 1).create().await;
    fixture.wait_for_claim_granted("own").await;
    fixture.release_claim("own").await;
    fixture.wait_for_claim_deleted("own").await;
    fixture.wait_for_holders("gpu", []).await;
    guest.assert_claim_pending("g").await;
    fixture
        .edit_limit(
            "gpu",
            json!({"allowedNamespaces": {"from": "All", "selector": null}}),
        )
        .await;
    guest.wait_for_claim_granted("g").await;
    let held = fixture.get_limit("gpu").await;
    assert_eq!(held.lease("g").unwrap()["namespace"], guest.namespace());
    fixture.finish().await;
}

/// Waits until a claim has this reason, and returns its status as the API server stores it.
async fn wait_for_stored_status(fixture: &Fixture, name: &str, reason: Option<&str>) -> Value {
    let kind = ApiResource::erase::<SlotClaim>(&());
    let claims: Api<DynamicObject> =
        Api::namespaced_with(fixture.client(), fixture.namespace(), &kind);
    let status = async || claims.get(name).await.unwrap().data["status"].take();
    let has_reason = async || status().await["reason"].as_str() == reason;
    fixture.wait_for("the claim's reason", has_reason).await;
    status().await
}

#[tokio::test]
async fn queue_position_is_in_both_field_and_message() {
    let fixture = Fixture::with_limit("claim-ahead", "gpu", 1).await;
    fixture.claim("holder").slots("gpu", 1).create().await;
    fixture.wait_for_claim_granted("holder").await;
    fixture.claim("first").slots("gpu", 1).create().await;
    fixture.claim("second").slots("gpu", 1).create().await;
    let third = fixture.claim("third").slots("gpu", 1);
    third.with("timeoutSeconds", 0).create().await;
    for (name, reason, ahead) in [
        ("third", "SlotTimeout", 2),
        ("first", "WaitingForSlots", 0),
        ("second", "WaitingForSlots", 1),
    ] {
        let status = wait_for_stored_status(&fixture, name, Some(reason)).await;
        assert_eq!(status["ahead"], ahead, "{status}");
        assert_eq!(status["limit"]["key"], "gpu", "{status}");
        let message = status["message"].as_str().unwrap();
        assert!(message.starts_with("limit "), "{message}");
        assert!(message.contains(&format!(" {ahead} ahead")), "{message}");
    }
    fixture.release_claim("holder").await;
    fixture.wait_for_claim_granted("first").await;
    let granted = wait_for_stored_status(&fixture, "first", None).await;
    assert_eq!(granted.get("ahead"), None, "{granted}");
    assert_eq!(granted.get("limit"), None, "{granted}");
    fixture.finish().await;
}
