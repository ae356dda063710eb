//! Measures the API writes per grant, as counted by the API server on an otherwise idle control
//! plane.

use std::time::{Duration, Instant};

use serde_json::json;
use sluice::ledger::bounds::{EVENTS_BURST, EVENTS_PER_SECOND};

use crate::support::{Fixture, PodFacts as _, tokens_of};

const PODS: u64 = 300;

/// Returns the number of event writes, and of writes to the other kinds that the controller writes.
async fn writes(fixture: &Fixture) -> (u64, u64) {
    let all = fixture.plane().api_requests().await.unwrap();
    let count = |resources: &[&str]| {
        let writes = all.iter().filter(|(kind, _)| kind.is_write());
        let ours = writes.filter(|(kind, _)| resources.contains(&kind.resource.as_str()));
        ours.map(|(_, count)| count).sum()
    };
    let objects = ["slotclaims", "pods", "concurrencylimits", "locks"];
    (count(&["events"]), count(&objects))
}

#[tokio::test]
async fn grant_costs_one_patch_and_its_share_of_a_status_write() {
    let builder = Fixture::builder("writes").flag("--events=false");
    let fixture = builder.on_api_server().await.start().await;
    single_claim_costs_six_writes(&fixture).await;
    let (events, _) = many_pods_are_granted(&fixture).await;
    assert_eq!(events, 0);
    let builder = Fixture::builder("events").beside(&fixture);
    fixture.finish().await;

    let fixture = builder.start().await;
    let (events, took) = many_pods_are_granted(&fixture).await;
    let max_events = EVENTS_BURST + EVENTS_PER_SECOND * (took.as_secs() + 1);
    assert!(events <= max_events, "{events} events in {took:?}");
    fixture.finish().await;
}

async fn single_claim_costs_six_writes(fixture: &Fixture) {
    fixture.create_ready_limit("one", 1).await;
    let (_, before) = writes(fixture).await;
    let request = fixture.claim("a").slots("one", 1);
    let default_lease = serde_json::Value::Null;
    request
        .with("leaseDurationSeconds", default_lease)
        .create()
        .await;
    let claim = fixture.wait_for_claim_granted("a").await;
    let status = claim.status.as_ref().unwrap();
    assert_eq!(status.lease_duration_seconds, Some(60));
    assert!(status.granted_at.is_some() && status.expires_at.is_some());
    let held = fixture.get_limit("one").await;
    let lease = held.lease("a").unwrap();
    assert_eq!(
        (&lease["kind"], &lease["lingerSeconds"]),
        (&"Claim".into(), &63.into())
    );
    let token = lease["token"].as_i64().unwrap();
    assert_eq!(tokens_of(&claim), [("one".to_owned(), token)]);
    fixture.release_claim("a").await;
    fixture.wait_for_claim_deleted("a").await;
    fixture.wait_for_holders("one", []).await;
    // The writes: create the claim, add the lease, grant, release, remove the lease, delete the claim.
    fixture
        .wait_for("all writes to be counted", async || {
            writes(fixture).await.1 >= before + 6
        })
        .await;
    fixture.wait_for_quiescence().await;
    assert_eq!(writes(fixture).await.1 - before, 6);
}

/// Adds slots for all waiting pods. Returns how many events the server counted meanwhile, and how long it took.
async fn many_pods_are_granted(fixture: &Fixture) -> (u64, Duration) {
    fixture.create_ready_limit("gpu", 0).await;
    for index in 0..PODS {
        fixture
            .pod(&format!("p{index}"))
            .slots("gpu")
            .create()
            .await;
    }
    fixture
        .wait_for_queue_length("gpu", i64::try_from(PODS).unwrap())
        .await;
    let start = Instant::now();
    let before = writes(fixture).await;
    fixture.edit_limit("gpu", json!({"slots": PODS})).await;
    fixture
        .wait_for("every gate to be open", async || {
            fixture.list_pods().await.iter().all(|pod| !pod.is_gated())
        })
        .await;
    let after = writes(fixture).await;
    // The test itself made one of the writes.
    let objects = after.1 - before.1 - 1;
    assert!(
        objects * 10 <= PODS * 11,
        "{objects} writes for {PODS} grants"
    );
    (after.0 - before.0, start.elapsed())
}
