//! Tests claims, both alone and in a shared queue with pods.

use sluice::api::ClaimPhase;

use crate::support::{Fixture, reason_of, tokens_of};

#[tokio::test]
async fn finished_claims_are_retained_for_the_configured_time() {
    let builder = Fixture::builder("claim-kept");
    let fixture = builder
        .flag("--released-claims-seconds=2")
        .flag("--ended-claims-seconds=2")
        .start()
        .await;
    fixture.assume(|it| it.finished_claims_retained(2));
    fixture.limit("gpu", 1).await;
    fixture.claim("a").slots("gpu", 1).create().await;
    fixture.claim_granted("a").await;
    fixture
        .claim("late")
        .slots("gpu", 1)
        .with("timeoutSeconds", 0)
        .create()
        .await;
    fixture.claim_is("late", ClaimPhase::TimedOut).await;
    fixture.release_claim("a").await;
    fixture.claim_is("a", ClaimPhase::Released).await;
    fixture.claim_gone("a").await;
    fixture.claim_gone("late").await;
    fixture.finish().await;
}

#[tokio::test]
async fn multi_limit_claim_is_all_or_nothing() {
    let fixture = Fixture::with_limit("claim-several", "gpu", 2).await;
    fixture.limit("db", 1).await;
    fixture.lock("door").await;
    fixture.holder("p", "db").await;
    let both = fixture.claim("both").slots("gpu", 2).slots("db", 1);
    both.lock("door", "Exclusive").create().await;
    fixture.waiting("db", 1).await;
    fixture.holders("gpu", []).await;
    fixture.end("p").await;
    let claim = fixture.claim_granted("both").await;
    assert_eq!(tokens_of(&claim).len(), 3);
    fixture.lock_holders("door", ["both"]).await;
    fixture.holders("gpu", ["both"]).await;
    assert_eq!(reason_of(&claim), "");
    fixture.finish().await;
}
