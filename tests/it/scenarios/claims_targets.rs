//! Tests the targets of a claim: missing or undersized limits, families, locks, and limits in other
//! namespaces.

use kube::api::{Api, ApiResource, DynamicObject};
use serde_json::{Value, json};
use sluice::api::{ClaimPhase, SlotClaim};
use sluice::ledger::ahead_in;

use crate::support::{World, reason_of, tokens_of};

#[tokio::test]
async fn what_is_missing_or_too_small_is_denied_on_arrival() {
    let world = World::with_limit("claim-denied", "gpu", 2).await;
    world.claim("missing").slots("none", 1).create().await;
    let claim = world.claim_is("missing", ClaimPhase::Denied).await;
    assert_eq!(reason_of(&claim), "LimitNotFound");
    world.claim("large").slots("gpu", 3).create().await;
    let claim = world.claim_is("large", ClaimPhase::Denied).await;
    assert_eq!(reason_of(&claim), "ExceedsLimit");
    // `waits` waits for the missing limit, `ignores` does without it, and `late` waits already when its limit gets too
    // small.
    world
        .claim("waits")
        .slots("none", 1)
        .with("ifMissing", "Wait")
        .create()
        .await;
    let ignores = world.claim("ignores").slots("none", 1).slots("gpu", 2);
    ignores.with("ifMissing", "Ignore").create().await;
    let granted = world.claim_granted("ignores").await;
    assert_eq!(tokens_of(&granted).len(), 1);
    world.claim("late").slots("gpu", 2).create().await;
    world.waiting("gpu", 1).await;
    world.edit_limit("gpu", json!({"slots": 1})).await;
    world.claim_waits("waits").await;
    world.release_claim("ignores").await;
    world.holders("gpu", []).await;
    world.claim_waits("late").await;
    world.limit("none", 1).await;
    world.claim_granted("waits").await;
    world.edit_limit("gpu", json!({"slots": 2})).await;
    world.claim_granted("late").await;
    world.finish().await;
}

#[tokio::test]
async fn a_worker_of_a_family_is_named_by_field_or_by_key() {
    let world = World::new("claim-family").await;
    world.family("build", 1).await;
    world
        .claim("by-field")
        .worker_slots("build", "w1", 1)
        .create()
        .await;
    world.claim("other").slots("build:w2", 1).create().await;
    world.claim_granted("by-field").await;
    let claim = world.claim_granted("other").await;
    assert_eq!(tokens_of(&claim)[0].0, "build:w2");
    world.pod("p").slots("build").worker("w1").create().await;
    world.waiting("build--w1", 1).await;
    world.claim("nobody").slots("build", 1).create().await;
    let claim = world.claim_is("nobody", ClaimPhase::Denied).await;
    assert_eq!(reason_of(&claim), "WorkerUnknown");
    world.release_claim("by-field").await;
    world.granted("p").await;
    world.finish().await;
}

#[tokio::test]
async fn locks_are_shared_or_exclusive_among_claims_and_pods() {
    let world = World::new("claim-lock").await;
    world.lock("door").await;
    world.claim("reader").lock("door", "Shared").create().await;
    world.pod("reads").locks("door:shared").create().await;
    world.claim_granted("reader").await;
    world.granted("reads").await;
    world
        .claim("writer")
        .lock("door", "Exclusive")
        .create()
        .await;
    world
        .lock_is("door", "one waits", |it| it.number("waiting") == 1)
        .await;
    world.claim_waits("writer").await;
    world.release_claim("reader").await;
    world.lock_holders("door", ["reads"]).await;
    world.claim_waits("writer").await;
    world.end("reads").await;
    world.claim_granted("writer").await;
    world.lock_holders("door", ["writer"]).await;
    world.finish().await;
}

#[tokio::test]
async fn other_namespaces_are_served_where_a_limit_allows_it() {
    let world = World::plan("claim-guest").namespaces(2).begin().await;
    let guest = world.space(1);
    world.limit("gpu", 1).await;
    let key = format!("{}/gpu", world.namespace());
    // A limit that serves only its own namespace denies the claim immediately.
    guest.claim("early").slots(&key, 1).create().await;
    let claim = guest.claim_is("early", ClaimPhase::Denied).await;
    assert_eq!(reason_of(&claim), "NamespaceNotAllowed");
    let labelled = json!({"from": "Selector", "selector": {"matchLabels": {"team": "render"}}});
    world
        .edit_limit("gpu", json!({"allowedNamespaces": labelled}))
        .await;
    guest.claim("g").slots(&key, 1).create().await;
    world.claim("own").slots("gpu", 1).create().await;
    world.claim_granted("own").await;
    world.release_claim("own").await;
    world.claim_gone("own").await;
    world.holders("gpu", []).await;
    guest.claim_waits("g").await;
    world
        .edit_limit(
            "gpu",
            json!({"allowedNamespaces": {"from": "All", "selector": null}}),
        )
        .await;
    guest.claim_granted("g").await;
    let held = world.limit_now("gpu").await;
    assert_eq!(held.lease("g").unwrap()["namespace"], guest.namespace());
    world.finish().await;
}

/// Waits until a claim has this reason, and returns its status as the API server stores it.
async fn stored_status(world: &World, name: &str, reason: Option<&str>) -> Value {
    let kind = ApiResource::erase::<SlotClaim>(&());
    let claims: Api<DynamicObject> = Api::namespaced_with(world.client(), world.namespace(), &kind);
    let status = async || claims.get(name).await.unwrap().data["status"].take();
    let has_reason = async || status().await["reason"].as_str() == reason;
    world.eventually("the claim's reason", has_reason).await;
    status().await
}

#[tokio::test]
async fn the_queue_position_is_a_field_and_also_in_the_message_for_earlier_sdks() {
    let world = World::with_limit("claim-ahead", "gpu", 1).await;
    world.claim("holder").slots("gpu", 1).create().await;
    world.claim_granted("holder").await;
    world.claim("first").slots("gpu", 1).create().await;
    world.claim("second").slots("gpu", 1).create().await;
    let third = world.claim("third").slots("gpu", 1);
    third.with("timeoutSeconds", 0).create().await;
    for (name, reason, ahead) in [
        ("third", "SlotTimeout", 2),
        ("first", "WaitingForSlots", 0),
        ("second", "WaitingForSlots", 1),
    ] {
        let status = stored_status(&world, name, Some(reason)).await;
        assert_eq!(status["ahead"], ahead, "{status}");
        assert_eq!(ahead_in(status["message"].as_str().unwrap()), Some(ahead));
    }
    world.release_claim("holder").await;
    world.claim_granted("first").await;
    let granted = stored_status(&world, "first", None).await;
    assert_eq!(granted.get("ahead"), None, "{granted}");
    world.finish().await;
}
