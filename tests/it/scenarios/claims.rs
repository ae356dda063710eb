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
    fixture.create_ready_limit("gpu", 1).await;
    fixture.claim("a").slots("gpu", 1).create().await;
    fixture.wait_for_claim_granted("a").await;
    fixture
        .claim("late")
        .slots("gpu", 1)
        .with("timeoutSeconds", 0)
        .create()
        .await;
    fixture
        .wait_for_claim_phase("late", ClaimPhase::TimedOut)
        .await;
    fixture.release_claim("a").await;
    fixture
        .wait_for_claim_phase("a", ClaimPhase::Released)
        .await;
    fixture.wait_for_claim_deleted("a").await;
    fixture.wait_for_claim_deleted("late").await;
    fixture.finish().await;
}

#[tokio::test]
async fn multi_limit_claim_is_all_or_nothing() {
    let fixture = Fixture::with_limit("claim-several", "gpu", 2).await;
    fixture.create_ready_limit("db", 1).await;
    fixture.create_ready_lock("door").await;
    fixture.create_granted_pod("p", "db").await;
    let both = fixture.claim("both").slots("gpu", 2).slots("db", 1);
    both.lock("door", "Exclusive").create().await;
    fixture.wait_for_queue_length("db", 1).await;
    fixture.wait_for_holders("gpu", []).await;
    fixture.terminate_pod("p").await;
    let claim = fixture.wait_for_claim_granted("both").await;
    assert_eq!(tokens_of(&claim).len(), 3);
    fixture.wait_for_lock_holders("door", ["both"]).await;
    fixture.wait_for_holders("gpu", ["both"]).await;
    assert_eq!(reason_of(&claim), "");
    fixture.finish().await;
}
