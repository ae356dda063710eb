//! Tests when a hold ends: never before its time. `ledger::tests::holds` checks in virtual time that it ends
//! at most 15 s later.
//!
//! The API server runs on this machine, so its clock is the local one. Each test runs its cases
//! concurrently, because every case waits for at least 15 s.

use jiff::{SignedDuration, Timestamp};
use serde_json::json;
use sluice::api::ClaimPhase;
use sluice::api::claim::MAX_HOLD_SECONDS;
use sluice_checker::{Invariant, Kind, ObjectRef};

use crate::cli::hold::{expect, until, waiter};
use crate::cli::http_proxy::HttpProxy;
use crate::support::{Fault, Fixture, Output, TestNamespace, reason_of, run_async, tokens_of};

/// The longest that a hold outlives its end time, and that a dead waiter holds its slots.
const GRACE: SignedDuration = SignedDuration::from_secs(15);
/// Time for the controller's writes and for this test to observe them.
const LATENCY: SignedDuration = SignedDuration::from_secs(3);

/// Creates a limit and a hold, both called `name`. Returns the hold's end time.
async fn hold(namespace: &TestNamespace, name: &str, time: &str) -> Timestamp {
    namespace.create_ready_limit(name, 1).await;
    expect(
        namespace,
        &format!("{name} --for {time} --id {name}"),
        0,
        "",
    )
    .await;
    until(namespace, name).await
}

/// Waits until the limit has no holder, and checks that this did not happen before `earliest`.
async fn wait_for_release_not_before(namespace: &TestNamespace, limit: &str, earliest: Timestamp) {
    namespace.wait_for_holders(limit, []).await;
    let now = Timestamp::now();
    assert!(
        now >= earliest,
        "{limit} was freed at {now}, before {earliest}"
    );
}

/// Like [`wait_for_release_not_before`], but also checks a deadline.
async fn is_freed_between(
    namespace: &TestNamespace,
    limit: &str,
    earliest: Timestamp,
    latest: Timestamp,
) {
    wait_for_release_not_before(namespace, limit, earliest).await;
    let now = Timestamp::now();
    assert!(now <= latest, "{limit} was freed at {now}, after {latest}");
}

async fn extension_postpones_the_expiry(fixture: &Fixture) {
    hold(fixture, "demo", "5s").await;
    expect(fixture, "claim/demo --for 19s", 0, "").await;
    let end = until(fixture, "demo").await;
    wait_for_release_not_before(fixture, "demo", end).await;
    assert_eq!(reason_of(&fixture.get_claim("demo").await), "Expired");
    expect(fixture, "demo --for 1h --id next", 0, "").await;
    expect(fixture, "claim/demo --for 1h", 122, "has ended").await;
    fixture.wait_for_holders("demo", ["next"]).await;
}

async fn dead_waiter_costs_15_seconds(fixture: &Fixture) {
    hold(fixture, "busy", "1h").await;
    waiter(fixture, "busy --for 4h --id dead").await.0.kill();
    fixture
        .wait_for_claim_phase("dead", ClaimPhase::Pending)
        .await;
    let released = Timestamp::now();
    fixture.release_claim("busy").await;
    fixture.wait_for_holders("busy", ["dead"]).await;
    wait_for_release_not_before(fixture, "busy", released + GRACE).await;
}

async fn extension_loses_to_the_expiry(fixture: &Fixture, proxy: &HttpProxy) {
    hold(fixture, "race", "1s").await;
    proxy.faults().stall = Some("PATCH");
    let extension = run_async(proxy.sluice(fixture, "hold claim/race --for 1h"));
    let expiry = async {
        fixture
            .wait_for_claim_phase("race", ClaimPhase::Revoked)
            .await;
        assert_ne!(proxy.faults().stalled, 0);
        proxy.faults().stall = None;
    };
    let (Output { code, stderr, .. }, ()) = tokio::join!(extension, expiry);
    assert_eq!(code, Some(122), "{stderr}");
    fixture.wait_for_holders("race", []).await;
}

async fn deleted_hold_lasts_until_its_time_and_the_lock_delay(fixture: &Fixture) {
    let spec = json!({"slots": 1, "lockDelaySeconds": 2});
    fixture.create_ready_limit_with("deleted", spec).await;
    expect(fixture, "deleted --for 18s --id deleted", 0, "").await;
    let end = until(fixture, "deleted").await + SignedDuration::from_secs(2);
    fixture.delete_claim("deleted").await;
    fixture
        .wait_for_limit("deleted", "records the remaining time", |it| {
            let linger = it
                .lease("deleted")
                .and_then(|it| it["lingerSeconds"].as_i64());
            linger.is_some_and(|seconds| seconds < 30)
        })
        .await;
    wait_for_release_not_before(fixture, "deleted", end).await;
}

async fn hold_of_a_deleted_namespace_lasts_until_its_time(fixture: &Fixture) {
    let spec = json!({"slots": 1, "allowedNamespaces": {"from": "All"}});
    fixture.create_ready_limit_with("shared", spec).await;
    let tenant = fixture.nth_namespace(1);
    let line = format!("{}/shared --for 20s --id tenant", fixture.namespace());
    expect(tenant, &line, 0, "").await;
    let end = until(tenant, "tenant").await;
    fixture.run_kubectl(&format!(
        "delete namespace {} --wait=false",
        tenant.namespace()
    ));
    tenant.wait_for_claim_deleted("tenant").await;
    wait_for_release_not_before(fixture, "shared", end).await;
}

#[tokio::test]
async fn forward_clock_jump_expires_a_hold_early() {
    let fixture = Fixture::new("cli-hold-jump").await;
    hold(&fixture, "early", "1h").await;
    hold(&fixture, "later", "3h").await;
    let before = tokens_of(&fixture.get_claim("early").await);
    fixture.set_controller_fault(Fault::ClockAheadSeconds(7_200));
    fixture.restart_controller().await;
    fixture
        .wait_for_claim_phase("early", ClaimPhase::Revoked)
        .await;
    fixture.claim("next").slots("early", 1).create().await;
    assert!(tokens_of(&fixture.wait_for_claim_granted("next").await) > before);
    fixture.run_sluice("hold claim/later --for 4h");
    // The checker has the true time.
    let early = ObjectRef::new(Kind::Claim, fixture.namespace(), "early");
    fixture.assume(|it| it.except(Invariant::ClaimLife, early));
    fixture.finish().await;
}

#[tokio::test]
async fn hold_expires_but_never_early() {
    let fixture = Fixture::builder("cli-hold-end").namespaces(2).start().await;
    let proxy = HttpProxy::start(&fixture);
    tokio::join!(
        extension_postpones_the_expiry(&fixture),
        dead_waiter_costs_15_seconds(&fixture),
        extension_loses_to_the_expiry(&fixture, &proxy),
        deleted_hold_lasts_until_its_time_and_the_lock_delay(&fixture),
        hold_of_a_deleted_namespace_lasts_until_its_time(&fixture),
    );
    fixture.finish().await;
}

mod long {
    use super::*;

    mod timed {
        use super::*;
        use crate::support::machine;

        #[tokio::test]
        async fn killing_the_leader_does_not_restart_the_clock() {
            let _machine = machine::share().await;
            let fixture = Fixture::new("cli-hold-leader").await;
            let end = hold(&fixture, "running", "24s").await;
            hold(&fixture, "vanished", "1h").await;
            // A tenant that writes the claim itself gains nothing but a longer lease.
            let forged = [
                ("distant", "9999-01-01T00:00:00Z"),
                ("invalid", "2026-13-45T99:00:00Z"),
            ];
            fixture.create_ready_limit("forged", 2).await;
            for (name, time) in forged {
                let claim = fixture.claim(name).slots("forged", 1);
                let claim = claim.with("leaseDurationSeconds", MAX_HOLD_SECONDS);
                claim.with("renew", json!({"until": time})).create().await;
                let status = fixture.wait_for_claim_granted(name).await.status.unwrap();
                assert_eq!(status.lease_duration_seconds, Some(MAX_HOLD_SECONDS));
            }
            let late = || Timestamp::now() > end - SignedDuration::from_secs(18);
            fixture
                .wait_for("a part of the hold to pass", async || late())
                .await;
            hold(&fixture, "overdue", "1s").await;

            fixture.kill_controllers();
            fixture.delete_claim("vanished").await;
            let killed = Timestamp::now();
            fixture.start_controller();
            fixture.wait_for_controllers().await;
            let restarted = killed + SignedDuration::from_secs(24);
            tokio::join!(
                is_freed_between(&fixture, "running", end, restarted.min(end + GRACE)),
                is_freed_between(
                    &fixture,
                    "overdue",
                    killed + GRACE,
                    Timestamp::now() + GRACE + LATENCY
                ),
            );
            assert_eq!(fixture.get_limit("forged").await.holders().len(), 2);

            // No controller observed this deletion, so the end time is unknown.
            assert_eq!(fixture.get_limit("vanished").await.holders().len(), 1);
            fixture.run_sluice("release vanished --holder claim/vanished --force --reason test");
            fixture.wait_for_holders("vanished", []).await;
            fixture.finish().await;
        }
    }
}
