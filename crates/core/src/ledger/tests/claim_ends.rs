//! Tests for how claims finish: cancellation, release by an administrator, the maximum hold time and
//! lease expiry.

use crate::testing::claim_helpers::{claim, phase, release, renew};
use crate::testing::harness::Harness;
use crate::testing::helpers::create;
use crate::testing::helpers::{harness, holders, operator_release, terminate};
use crate::testing::pod;
use crate::testing::server::limit;
use crate::*;

#[test]
fn cancelling_during_a_grant_leaks_nothing() {
    let mut harness = harness(&[("gpu", 1)]);
    let one = create(&mut harness, claim("one", "gpu=1", 600));
    while holders(&harness, "gpu").is_empty() {
        assert!(harness.step(), "no lease was written");
    }
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Pending));

    release(&mut harness, &one);
    harness.settle_seconds(3);
    assert_eq!(phase(&harness, &one), None);
    assert_eq!(holders(&harness, "gpu"), [""; 0]);
}

#[test]
fn operator_release_revokes_the_claim_and_frees_its_slots() {
    let mut harness = harness(&[("gpu", 1)]);
    let one = create(&mut harness, claim("one", "gpu=1", 600));
    harness.settle_seconds(1);
    operator_release(&mut harness, "gpu", &one);
    harness.settle_seconds(2);
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Revoked));
    assert_eq!(holders(&harness, "gpu"), [""; 0]);
}

/// An administrator can free a claim's slots even if the server rejects every write to the claim. The
/// controller revokes the claim as soon as the server allows it.
#[test]
fn operator_frees_the_slots_of_a_claim_that_cannot_be_revoked() {
    let mut harness = harness(&[("gpu", 1)]);
    let one = create(&mut harness, claim("one", "gpu=1", 600));
    harness.settle_seconds(1);
    harness.denied.push(PatchKind::Revoke);
    operator_release(&mut harness, "gpu", &one);
    harness.settle_seconds(5);
    assert_eq!(
        holders(&harness, "gpu"),
        ["one"],
        "the holder may still be notified"
    );
    harness.settle_seconds(30);
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Granted));
    assert_eq!(holders(&harness, "gpu"), [""; 0]);
    let next = create(&mut harness, claim("next", "gpu=1", 600));
    harness.settle_seconds(30);
    assert_eq!(phase(&harness, &next), Some(ClaimPhase::Granted));
    assert_eq!(holders(&harness, "gpu"), ["next"]);
    harness.denied.clear();
    harness.settle_seconds(15);
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Revoked));
}

#[test]
fn concurrent_renewal_does_not_delay_a_revocation() {
    let mut harness = harness(&[("gpu", 1)]);
    let mut view = claim("one", "gpu=1", 20);
    view.claim.as_mut().unwrap().hold_max = Some(Span::seconds(10));
    let one = create(&mut harness, view);
    harness.settle_seconds(9);
    renew(&mut harness, &one);
    // The revocation is sent before the watch delivers the renewal.
    harness.advance_ms(2_000);
    harness.settle_seconds(1);
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Revoked));
}

#[test]
fn max_hold_revokes_a_renewed_claim_and_its_slots_linger() {
    let mut harness = harness(&[("gpu", 1)]);
    let mut view = claim("one", "gpu=1", 20);
    view.claim.as_mut().unwrap().hold_max = Some(Span::seconds(30));
    let one = create(&mut harness, view);
    harness.settle_seconds(15);
    renew(&mut harness, &one);
    harness.settle_seconds(14);
    renew(&mut harness, &one);
    harness.settle_seconds(2);
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Revoked));
    assert_eq!(
        holders(&harness, "gpu"),
        ["one"],
        "the holder may not have observed the revocation"
    );
    release(&mut harness, &one);
    harness.settle_seconds(1);
    assert_eq!(
        holders(&harness, "gpu"),
        [""; 0],
        "the holder has acknowledged it"
    );
}

#[test]
fn pod_bound_claim_needs_no_renewals() {
    let mut harness = harness(&[("gpu", 1)]);
    let pod = create(&mut harness, {
        let mut view = pod("worker", "");
        view.gates.ours = None;
        view.node = Some("node-1".into());
        view.managed = false;
        view
    });
    let mut view = claim("one", "gpu=1", 20);
    view.claim.as_mut().unwrap().pod = Some((pod.clone(), "worker".into()));
    let one = create(&mut harness, view);
    harness.settle_seconds(100);
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Granted));
    terminate(&mut harness, &pod);
    harness.settle_seconds(17);
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Revoked));
    assert_eq!(holders(&harness, "gpu"), [""; 0]);
}

#[test]
fn failover_restarts_leases_and_revokes_no_claim_early() {
    let mut harness = harness(&[("gpu", 1)]);
    let one = create(&mut harness, claim("one", "gpu=1", 20));
    harness.settle_seconds(18);
    harness.crash(0);
    harness.settle_seconds(20);
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Granted));
    harness.settle_seconds(3);
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Revoked));
}

/// Suspends expiry for 30 s, as after a long outage.
fn suspend_expiry(harness: &mut Harness) {
    let ledger = &mut harness.controllers[0].ledger;
    let until = ledger.context.now.tick.after(Span::seconds(30));
    ledger.handle(ledger.context.now, Command::SuspendExpiry { until });
}

#[test]
fn outage_leaves_holders_time_to_renew() {
    let mut harness = harness(&[("gpu", 3)]);
    let alive = create(&mut harness, claim("alive", "gpu=1", 60));
    create(&mut harness, claim("dead", "gpu=1", 60));
    create(&mut harness, claim("short", "gpu=1", 20));
    harness.settle_seconds(1);
    // The ledger is not polled during an outage.
    harness.tick += 120_000;
    let ledger = &mut harness.controllers[0].ledger;
    let now = Now {
        tick: Tick(harness.tick),
        ..ledger.context.now
    };
    ledger.handle(now, Command::Tick);
    suspend_expiry(&mut harness);
    harness.settle_seconds(29);
    assert_eq!(holders(&harness, "gpu"), ["alive", "dead", "short"]);
    renew(&mut harness, &alive);
    harness.settle_seconds(2);
    assert_eq!(holders(&harness, "gpu"), ["alive"]);
}

#[test]
fn repeated_outages_do_not_restart_a_long_lease() {
    let mut harness = harness(&[("gpu", 1)]);
    let one = create(&mut harness, claim("one", "gpu=1", 200));
    for _ in 0..4 {
        harness.settle_seconds(50);
        suspend_expiry(&mut harness);
    }
    harness.settle_seconds(29);
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Granted));
    harness.settle_seconds(2);
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Revoked));
}

#[test]
fn competing_leaders_do_not_delay_lease_expiry() {
    let mut harness = harness(&[("gpu", 1), ("db", 9)]);
    let dead = create(&mut harness, claim("dead", "gpu=1", 45));
    harness.settle_seconds(1);
    for round in 0..5 {
        let rival = harness.start();
        let leader = std::mem::replace(&mut harness.controllers[0], rival);
        let epoch = leader.ledger.epoch();
        create(&mut harness, pod(&format!("pod-{round}"), "db"));
        harness.settle_seconds(1);
        harness.controllers[0] = leader;
        harness.settle_seconds(9);
        assert!(harness.controllers[0].ledger.epoch() > epoch);
    }
    assert_eq!(phase(&harness, &dead), Some(ClaimPhase::Revoked));
}

#[test]
fn renewals_write_no_status() {
    let mut harness = harness(&[("gpu", 4)]);
    let uids: Vec<Uid> = (0..4)
        .map(|number| create(&mut harness, claim(&format!("c{number}"), "gpu=1", 30)))
        .collect();
    harness.settle_seconds(8);
    let before = harness.server.limits[&limit("gpu")].version;
    for _ in 0..10 {
        for uid in &uids {
            renew(&mut harness, uid);
        }
        harness.settle_seconds(10);
    }
    assert_eq!(harness.server.limits[&limit("gpu")].version, before);
}
