//! Measures the API writes per grant, as counted by the API server on an otherwise idle control
//! plane.

use std::time::{Duration, Instant};

use serde_json::json;
use sluice::ledger::bounds::{EVENTS_BURST, EVENTS_PER_SECOND};

use crate::support::{PodFacts as _, World, tokens_of};

const PODS: u64 = 300;

/// How many events were written, and how many objects of the kinds that the controller writes.
async fn writes(world: &World) -> (u64, u64) {
    let all = world.plane().api_requests().await.unwrap();
    let count = |resources: &[&str]| {
        let writes = all.iter().filter(|(kind, _)| kind.is_write());
        let ours = writes.filter(|(kind, _)| resources.contains(&kind.resource.as_str()));
        ours.map(|(_, count)| count).sum()
    };
    let objects = ["slotclaims", "pods", "concurrencylimits", "locks"];
    (count(&["events"]), count(&objects))
}

#[tokio::test]
async fn a_grant_costs_one_patch_and_its_share_of_a_status_write() {
    let plan = World::plan("writes").flag("--events=false");
    let world = plan.on_api_server().await.begin().await;
    a_claim_alone_costs_six_writes(&world).await;
    let (events, _) = many_pods_are_granted(&world).await;
    assert_eq!(events, 0);
    let plan = World::plan("events").beside(&world);
    world.finish().await;

    let world = plan.begin().await;
    let (events, took) = many_pods_are_granted(&world).await;
    let most = EVENTS_BURST + EVENTS_PER_SECOND * (took.as_secs() + 1);
    assert!(events <= most, "{events} events in {took:?}");
    world.finish().await;
}

async fn a_claim_alone_costs_six_writes(world: &World) {
    world.limit("one", 1).await;
    let (_, before) = writes(world).await;
    world.claim("a").slots("one", 1).create().await;
    let claim = world.claim_granted("a").await;
    let status = claim.status.as_ref().unwrap();
    assert_eq!(status.lease_duration_seconds, Some(60));
    assert!(status.granted_at.is_some() && status.expires_at.is_some());
    let held = world.limit_now("one").await;
    let lease = held.lease("a").unwrap();
    assert_eq!(
        (&lease["kind"], &lease["lingerSeconds"]),
        (&"Claim".into(), &63.into())
    );
    let token = lease["token"].as_i64().unwrap();
    assert_eq!(tokens_of(&claim), [("one".to_owned(), token)]);
    world.release_claim("a").await;
    world.claim_gone("a").await;
    world.holders("one", []).await;
    // The writes: create the claim, add the lease, grant, release, remove the lease, delete the claim.
    world
        .eventually("all writes to be counted", async || {
            writes(world).await.1 >= before + 6
        })
        .await;
    world.quiet().await;
    assert_eq!(writes(world).await.1 - before, 6);
}

/// Adds slots for all waiting pods. Returns how many events the server counted meanwhile, and how long it took.
async fn many_pods_are_granted(world: &World) -> (u64, Duration) {
    world.limit("gpu", 0).await;
    for index in 0..PODS {
        world.pod(&format!("p{index}")).slots("gpu").create().await;
    }
    world.waiting("gpu", i64::try_from(PODS).unwrap()).await;
    let start = Instant::now();
    let before = writes(world).await;
    world.edit_limit("gpu", json!({"slots": PODS})).await;
    world
        .eventually("every gate to be open", async || {
            world.all_pods().await.iter().all(|pod| !pod.is_gated())
        })
        .await;
    let after = writes(world).await;
    // The test itself made one of the writes.
    let objects = after.1 - before.1 - 1;
    assert!(
        objects * 10 <= PODS * 11,
        "{objects} writes for {PODS} grants"
    );
    (after.0 - before.0, start.elapsed())
}
