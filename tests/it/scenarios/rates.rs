//! Tests rate limits, whose slots are consumed by pods and claims and refill over time.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use sluice::api::{ClaimPhase, names};

use crate::support::{ClaimBuilder, Fixture, PodFacts as _, reason_of};

/// Far longer than anything here takes.
const AT_MOST: Duration = Duration::from_secs(20);

async fn rated(fixture: &Fixture, name: &str, slots: i32, decay: Value) {
    let spec = json!({"slots": slots, "decay": decay});
    fixture.granting(name, spec).await;
}

/// A claim that takes slots for a rate.
fn takes<'a>(fixture: &'a Fixture, name: &str, limit: &str, slots: i32) -> ClaimBuilder<'a> {
    let claim = fixture.claim(name).slots(limit, slots);
    claim.with("kind", "RateLimit")
}

#[tokio::test]
async fn pods_go_as_slots_come_back() {
    let fixture = Fixture::new("rate-pods").await;
    rated(&fixture, "api", 3, json!({"slots": 2})).await;
    fixture.limit("gpu", 8).await;
    let began = Instant::now();
    let pods: Vec<String> = (1..=8).map(|number| format!("p{number}")).collect();
    for pod in &pods {
        let pod = fixture.pod(pod).slots("gpu");
        pod.annotation(names::RATE_LIMITS, "api").create().await;
    }
    for pod in &pods {
        let pod = fixture.granted(pod).await;
        // The pod's record lists only what it holds. Slots that were taken for a rate are not held.
        let leases = pod.granted().unwrap()["leases"].clone();
        assert_eq!(leases.as_array().unwrap().len(), 1, "{leases}");
        assert_eq!(leases[0]["key"], "gpu");
    }
    let took = began.elapsed();
    // Three pods start immediately, and five more at two a second.
    assert!(
        took >= Duration::from_millis(2_500) && took < AT_MOST,
        "{took:?}"
    );
    fixture
        .limit_is("api", "not held", |it| {
            it.holders().is_empty() && it.number("inUse") == 0
        })
        .await;
    // The controller writes the status once more when all slots have come back.
    fixture
        .limit_is("api", "back to nothing used", |it| {
            it.status()["level"].is_null()
        })
        .await;
    let gpu = fixture.limit_now("gpu").await;
    assert_eq!(
        (gpu.number("inUse"), gpu.status()["level"].is_null()),
        (8, true)
    );
    fixture.finish().await;
}

#[tokio::test]
async fn held_slots_drain_after_their_release_only() {
    let fixture = Fixture::new("rate-held").await;
    rated(&fixture, "api", 4, json!({"slots": 1, "perSeconds": 3600})).await;
    fixture.pod("a").slots("api=2").create().await;
    fixture.pod("b").slots("api=1").create().await;
    fixture.granted("a").await;
    fixture.granted("b").await;
    assert!(fixture.limit_now("api").await.status()["level"].is_null());
    fixture.end("a").await;
    fixture
        .limit_is("api", "two used up, one held", |it| {
            let level = &it.status()["level"];
            let per_slot = level["unitsPerSlot"].as_i64().unwrap_or(1);
            let units = level["units"].as_i64().unwrap_or_default();
            per_slot == 3_600_000
                && (units + per_slot - 1) / per_slot == 2
                && it.number("inUse") == 1
        })
        .await;
    let waits = fixture.pod("c").annotation(names::RATE_LIMITS, "api=2");
    waits.create().await;
    let message = fixture.event("c", "WaitingForSlots").await;
    let says = format!(
        "limit {}/api has insufficient capacity for 2 more: 3 of 4 used, refilling 1 per hour",
        fixture.namespace()
    );
    assert!(message.contains(&says), "{message}");
    fixture.is_gated("c").await;
    fixture.finish().await;
}

#[tokio::test]
async fn a_claim_takes_for_a_rate_and_holds_nothing() {
    let fixture = Fixture::new("rate-claims").await;
    rated(&fixture, "api", 2, json!({"slots": 1})).await;
    let began = Instant::now();
    takes(&fixture, "first", "api", 2).create().await;
    let granted = fixture.claim_granted("first").await.status.unwrap();
    assert!(granted.grants[0].rate, "{granted:?}");
    assert!(
        granted.expires_at.is_none() && granted.granted_at.is_some(),
        "{granted:?}"
    );
    takes(&fixture, "second", "api", 2).create().await;
    fixture.claim_granted("second").await;
    let took = began.elapsed();
    assert!(took >= Duration::from_secs(2) && took < AT_MOST, "{took:?}");
    // A claim that would not wait so long is told how slowly slots come back, and takes nothing.
    let hurried = takes(&fixture, "hurried", "api", 2).with("timeoutSeconds", 0);
    hurried.create().await;
    let refused = fixture.claim_is("hurried", ClaimPhase::TimedOut).await;
    let message = refused.status.unwrap().message;
    assert!(message.contains("refilling 1 per second"), "{message}");
    fixture.release_claim("first").await;
    fixture.claim_gone("first").await;
    fixture.holders("api", []).await;
    fixture.finish().await;
}

#[tokio::test]
async fn without_a_decay_nothing_is_taken() {
    let fixture = Fixture::with_limit("rate-none", "plain", 3).await;
    takes(&fixture, "c", "plain", 1).create().await;
    let denied = fixture.claim_is("c", ClaimPhase::Denied).await;
    assert_eq!(reason_of(&denied), "NoDecay");
    let pod = fixture.pod("p").annotation(names::RATE_LIMITS, "plain");
    pod.create().await;
    let message = fixture.event("p", "NoDecay").await;
    assert!(message.contains("spec.decay"), "{message}");
    fixture.is_gated("p").await;
    let plain = fixture.limit_now("plain").await;
    assert!(plain.holders().is_empty() && plain.status()["level"].is_null());
    // The waiting pod is granted as soon as the limit has a decay.
    fixture
        .edit_limit("plain", json!({"decay": {"slots": 1}}))
        .await;
    fixture.granted("p").await;
    fixture.finish().await;
}
