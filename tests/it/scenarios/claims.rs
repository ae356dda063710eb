//! Tests claims, both alone and in a shared queue with pods.

use sluice::api::ClaimPhase;

use crate::support::{World, reason_of, tokens_of};

#[tokio::test]
async fn ended_claims_are_kept_for_as_long_as_the_operator_sets() {
    let plan = World::plan("claim-kept");
    let world = plan
        .flag("--released-claims-seconds=2")
        .flag("--ended-claims-seconds=2")
        .begin()
        .await;
    world.assume(|it| it.ended_claims_kept(2));
    world.limit("gpu", 1).await;
    world.claim("a").slots("gpu", 1).create().await;
    world.claim_granted("a").await;
    world
        .claim("late")
        .slots("gpu", 1)
        .with("timeoutSeconds", 0)
        .create()
        .await;
    world.claim_is("late", ClaimPhase::TimedOut).await;
    world.release_claim("a").await;
    world.claim_is("a", ClaimPhase::Released).await;
    world.claim_gone("a").await;
    world.claim_gone("late").await;
    world.finish().await;
}

#[tokio::test]
async fn a_claim_of_several_is_all_or_nothing() {
    let world = World::with_limit("claim-several", "gpu", 2).await;
    world.limit("db", 1).await;
    world.lock("door").await;
    world.holder("p", "db").await;
    let both = world.claim("both").slots("gpu", 2).slots("db", 1);
    both.lock("door", "Exclusive").create().await;
    world.waiting("db", 1).await;
    world.holders("gpu", []).await;
    world.end("p").await;
    let claim = world.claim_granted("both").await;
    assert_eq!(tokens_of(&claim).len(), 3);
    world.lock_holders("door", ["both"]).await;
    world.holders("gpu", ["both"]).await;
    assert_eq!(reason_of(&claim), "");
    world.finish().await;
}
