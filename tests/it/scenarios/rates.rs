//! Tests rate limits, whose slots are consumed by pods and claims and refill over time.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use sluice::api::{ClaimPhase, names};

use crate::support::{ClaimBuilder, Fixture, PodFacts as _, reason_of};

async fn create_rate_limit(fixture: &Fixture, name: &str, slots: i32, decay: Value) {
    let spec = json!({"slots": slots, "decay": decay});
    fixture.create_ready_limit_with(name, spec).await;
}

/// Builds a claim that consumes slots of a rate limit.
fn rate_claim<'a>(fixture: &'a Fixture, name: &str, limit: &str, slots: i32) -> ClaimBuilder<'a> {
    let claim = fixture.claim(name).slots(limit, slots);
    claim.with("kind", "RateLimit")
}

#[tokio::test]
async fn pods_start_as_slots_refill() {
    let fixture = Fixture::new("rate-pods").await;
    create_rate_limit(&fixture, "api", 3, json!({"slots": 2})).await;
    fixture.create_ready_limit("gpu", 8).await;
    let started = Instant::now();
    let pods: Vec<String> = (1..=8).map(|number| format!("p{number}")).collect();
    for pod in &pods {
        let pod = fixture.pod(pod).slots("gpu");
        pod.annotation(names::RATE_LIMITS, "api").create().await;
    }
    for pod in &pods {
        let pod = fixture.wait_for_granted(pod).await;
        // The pod's grant record lists only held slots, not those consumed from a rate limit.
        let leases = pod.granted().unwrap()["leases"].clone();
        assert_eq!(leases.as_array().unwrap().len(), 1, "{leases}");
        assert_eq!(leases[0]["key"], "gpu");
    }
    let took = started.elapsed();
    // Three pods start immediately, and five more at two a second.
    assert!(took >= Duration::from_millis(2_500), "{took:?}");
    fixture
        .wait_for_limit("api", "not held", |it| {
            it.holders().is_empty() && it.number("inUse") == 0
        })
        .await;
    // The controller writes the status once more when all slots have refilled.
    fixture
        .wait_for_limit("api", "fully refilled", |it| it.status()["level"].is_null())
        .await;
    let gpu = fixture.get_limit("gpu").await;
    assert_eq!(
        (gpu.number("inUse"), gpu.status()["level"].is_null()),
        (8, true)
    );
    fixture.finish().await;
}

#[tokio::test]
async fn held_slots_drain_after_their_release_only() {
    let fixture = Fixture::new("rate-held").await;
    create_rate_limit(&fixture, "api", 4, json!({"slots": 1, "perSeconds": 3600})).await;
    fixture.pod("a").slots("api=2").create().await;
    fixture.pod("b").slots("api=1").create().await;
    fixture.wait_for_granted("a").await;
    fixture.wait_for_granted("b").await;
    assert!(fixture.get_limit("api").await.status()["level"].is_null());
    fixture.terminate_pod("a").await;
    fixture
        .wait_for_limit("api", "two used up, one held", |it| {
            let level = &it.status()["level"];
            let per_slot = level["unitsPerSlot"].as_i64().unwrap_or(1);
            let units = level["units"].as_i64().unwrap_or_default();
            per_slot == 3_600_000
                && (units + per_slot - 1) / per_slot == 2
                && it.number("inUse") == 1
        })
        .await;
    let waiter = fixture.pod("c").annotation(names::RATE_LIMITS, "api=2");
    waiter.create().await;
    let message = fixture.wait_for_event("c", "WaitingForSlots").await;
    let expected = format!(
        "limit {}/api has insufficient capacity for 2 more: 3 of 4 used, refilling 1 per hour",
        fixture.namespace()
    );
    assert!(message.contains(&expected), "{message}");
    fixture.assert_gated("c").await;
    fixture.finish().await;
}

#[tokio::test]
async fn rate_claim_consumes_slots_without_holding() {
    let fixture = Fixture::new("rate-claims").await;
    create_rate_limit(&fixture, "api", 2, json!({"slots": 1})).await;
    let started = Instant::now();
    rate_claim(&fixture, "first", "api", 2).create().await;
    let granted = fixture
        .wait_for_claim_granted("first")
        .await
        .status
        .unwrap();
    assert!(granted.grants[0].rate, "{granted:?}");
    assert!(
        granted.expires_at.is_none() && granted.granted_at.is_some(),
        "{granted:?}"
    );
    rate_claim(&fixture, "second", "api", 2).create().await;
    fixture.wait_for_claim_granted("second").await;
    let took = started.elapsed();
    assert!(took >= Duration::from_secs(2), "{took:?}");
    // A claim with too short a timeout reports the refill rate, and consumes nothing.
    create_rate_limit(&fixture, "slow", 2, json!({"slots": 1, "perSeconds": 3600})).await;
    rate_claim(&fixture, "third", "slow", 2).create().await;
    fixture.wait_for_claim_granted("third").await;
    let hurried = rate_claim(&fixture, "hurried", "slow", 2).with("timeoutSeconds", 0);
    hurried.create().await;
    let timed_out = fixture
        .wait_for_claim_phase("hurried", ClaimPhase::TimedOut)
        .await;
    let message = timed_out.status.unwrap().message;
    assert!(message.contains("refilling 1 per hour"), "{message}");
    fixture.release_claim("first").await;
    fixture.wait_for_claim_deleted("first").await;
    fixture.wait_for_holders("api", []).await;
    fixture.finish().await;
}

#[tokio::test]
async fn rate_request_needs_a_limit_with_decay() {
    let fixture = Fixture::with_limit("rate-none", "plain", 3).await;
    rate_claim(&fixture, "c", "plain", 1).create().await;
    let denied = fixture.wait_for_claim_phase("c", ClaimPhase::Denied).await;
    assert_eq!(reason_of(&denied), "NoDecay");
    let pod = fixture.pod("p").annotation(names::RATE_LIMITS, "plain");
    pod.create().await;
    let message = fixture.wait_for_event("p", "NoDecay").await;
    assert!(message.contains("spec.decay"), "{message}");
    fixture.assert_gated("p").await;
    let plain = fixture.get_limit("plain").await;
    assert!(plain.holders().is_empty() && plain.status()["level"].is_null());
    // The waiting pod is granted as soon as the limit has a decay.
    fixture
        .edit_limit("plain", json!({"decay": {"slots": 1}}))
        .await;
    fixture.wait_for_granted("p").await;
    fixture.finish().await;
}
