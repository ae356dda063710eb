//! Tests when a hold ends: never before its time, and at most 15 s after it.
//!
//! The API server runs on this machine, so its clock is the local one. Each test runs its cases
//! concurrently, because every case waits for at least 15 s.

use jiff::{SignedDuration, Timestamp};
use serde_json::json;
use sluice::api::ClaimPhase;
use sluice::api::claim::MAX_HOLD_SECONDS;
use sluice_checker::{Invariant, Kind, ObjectRef};

use super::hold::{expect, outcome, until, waiter};
use super::http_proxy::HttpProxy;
use crate::support::{Fault, Space, World, reason_of, tokens_of};

/// The longest that a hold outlives its end time, and that a dead waiter holds its slots.
const GRACE: SignedDuration = SignedDuration::from_secs(15);
/// Time for the controller's writes and for this test to observe them.
const LATENCY: SignedDuration = SignedDuration::from_secs(3);

/// Creates a limit and a hold, both called `name`. Returns the hold's end time.
async fn hold(space: &Space, name: &str, time: &str) -> Timestamp {
    space.limit(name, 1).await;
    expect(space, &format!("{name} --for {time} --id {name}"), 0, "").await;
    until(space, name).await
}

/// Waits until the limit has no holder, and checks that this happened between the two times.
async fn is_freed_between(space: &Space, limit: &str, earliest: Timestamp, latest: Timestamp) {
    space.holders(limit, []).await;
    let now = Timestamp::now();
    assert!(
        (earliest..=latest).contains(&now),
        "{limit} was freed at {now}, outside {earliest} to {latest}"
    );
}

#[tokio::test]
async fn a_hold_ends_at_its_time() {
    let world = World::plan("cli-hold-end").namespaces(2).begin().await;
    let proxy = HttpProxy::start(&world);
    tokio::join!(
        an_extension_moves_the_end(&world),
        a_dead_waiter_costs_15_seconds(&world),
        an_extension_loses_to_the_expiry(&world, &proxy),
        a_deleted_hold_lasts_until_its_time_and_the_lock_delay(&world),
        a_hold_of_a_deleted_namespace_lasts_until_its_time(&world),
    );
    world.finish().await;
}

async fn an_extension_moves_the_end(world: &World) {
    hold(world, "demo", "5s").await;
    expect(world, "claim/demo --for 19s", 0, "").await;
    let end = until(world, "demo").await;
    is_freed_between(world, "demo", end, end + GRACE).await;
    assert_eq!(reason_of(&world.claim_now("demo").await), "Expired");
    expect(world, "claim/demo --for 1h", 122, "has ended").await;
    world.holders("demo", []).await;
}

async fn a_dead_waiter_costs_15_seconds(world: &World) {
    hold(world, "busy", "1h").await;
    waiter(world, "busy --for 4h --id dead").await.0.kill();
    world.claim_is("dead", ClaimPhase::Pending).await;
    let released = Timestamp::now();
    world.release_claim("busy").await;
    world.holders("busy", ["dead"]).await;
    let granted = Timestamp::now();
    is_freed_between(world, "busy", released + GRACE, granted + GRACE + LATENCY).await;
}

async fn an_extension_loses_to_the_expiry(world: &World, proxy: &HttpProxy) {
    hold(world, "race", "1s").await;
    proxy.faults().stall = Some("PATCH");
    let extension = outcome(proxy.sluice(world, "hold claim/race --for 1h"));
    let expiry = async {
        world.claim_is("race", ClaimPhase::Revoked).await;
        assert_ne!(proxy.faults().stalled, 0);
        proxy.faults().stall = None;
    };
    let ((code, stderr), ()) = tokio::join!(extension, expiry);
    assert_eq!(code, Some(122), "{stderr}");
    world.holders("race", []).await;
}

async fn a_deleted_hold_lasts_until_its_time_and_the_lock_delay(world: &World) {
    let spec = json!({"slots": 1, "lockDelaySeconds": 2});
    world.granting("deleted", spec).await;
    expect(world, "deleted --for 18s --id deleted", 0, "").await;
    let end = until(world, "deleted").await + SignedDuration::from_secs(2);
    world.delete_claim("deleted").await;
    world
        .limit_is("deleted", "records the remaining time", |it| {
            let linger = it
                .lease("deleted")
                .and_then(|it| it["lingerSeconds"].as_i64());
            linger.is_some_and(|seconds| seconds < 30)
        })
        .await;
    is_freed_between(world, "deleted", end, end + GRACE).await;
}

async fn a_hold_of_a_deleted_namespace_lasts_until_its_time(world: &World) {
    let spec = json!({"slots": 1, "allowedNamespaces": {"from": "All"}});
    world.granting("shared", spec).await;
    let tenant = world.space(1);
    let line = format!("{}/shared --for 20s --id tenant", world.namespace());
    expect(tenant, &line, 0, "").await;
    let end = until(tenant, "tenant").await;
    world.kubectl(&format!(
        "delete namespace {} --wait=false",
        tenant.namespace()
    ));
    tenant.claim_gone("tenant").await;
    is_freed_between(world, "shared", end, end + GRACE).await;
}

#[tokio::test]
async fn killing_the_leader_does_not_restart_the_clock() {
    let world = World::new("cli-hold-leader").await;
    let end = hold(&world, "running", "24s").await;
    hold(&world, "vanished", "1h").await;
    // A tenant that writes the claim itself gains nothing but a longer lease.
    let forged = [
        ("distant", "9999-01-01T00:00:00Z"),
        ("invalid", "2026-13-45T99:00:00Z"),
    ];
    world.limit("forged", 2).await;
    for (name, time) in forged {
        let claim = world.claim(name).slots("forged", 1);
        let claim = claim.with("leaseDurationSeconds", MAX_HOLD_SECONDS);
        claim.with("renew", json!({"until": time})).create().await;
        let status = world.claim_granted(name).await.status.unwrap();
        assert_eq!(status.lease_duration_seconds, Some(MAX_HOLD_SECONDS));
    }
    let late = || Timestamp::now() > end - SignedDuration::from_secs(18);
    world
        .eventually("a part of the hold to pass", async || late())
        .await;
    hold(&world, "overdue", "1s").await;

    world.kill_controllers();
    world.delete_claim("vanished").await;
    let killed = Timestamp::now();
    world.start_controller();
    world.ready().await;
    let restarted = killed + SignedDuration::from_secs(24);
    tokio::join!(
        is_freed_between(&world, "running", end, restarted.min(end + GRACE)),
        is_freed_between(
            &world,
            "overdue",
            killed + GRACE,
            Timestamp::now() + GRACE + LATENCY
        ),
    );
    assert_eq!(world.limit_now("forged").await.holders().len(), 2);

    // No controller observed this deletion, so the end time is unknown.
    assert_eq!(world.limit_now("vanished").await.holders().len(), 1);
    world.sluice("release vanished --holder claim/vanished --force --reason test");
    world.holders("vanished", []).await;
    world.finish().await;
}

#[tokio::test]
async fn a_forward_jump_of_the_server_clock_ends_a_hold_early() {
    let world = World::new("cli-hold-jump").await;
    hold(&world, "early", "1h").await;
    hold(&world, "later", "3h").await;
    let before = tokens_of(&world.claim_now("early").await);
    world.hurt(Fault::ClockAheadSeconds(7_200));
    world.restart_controller().await;
    world.claim_is("early", ClaimPhase::Revoked).await;
    world.claim("next").slots("early", 1).create().await;
    assert!(tokens_of(&world.claim_granted("next").await) > before);
    world.sluice("hold claim/later --for 4h");
    // The checker has the true time.
    let early = ObjectRef::new(Kind::Claim, world.namespace(), "early");
    world.assume(|it| it.except(Invariant::ClaimLife, early));
    world.finish().await;
}
