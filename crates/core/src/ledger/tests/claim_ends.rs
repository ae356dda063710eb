//! Tests for how claims finish: cancellation, release by an operator, the maximum hold time and
//! lease expiry.

use crate::testing::claim_helpers::{claim, phase, release, renew};
use crate::testing::helpers::create;
use crate::testing::helpers::{holders, operator_release, terminate, world};
use crate::testing::pod;
use crate::testing::server::limit;
use crate::*;

#[test]
fn giving_up_during_a_grant_leaves_nothing_behind() {
    let mut world = world(&[("gpu", 1)]);
    let one = create(&mut world, claim("one", "gpu=1", 600));
    // The lease is written, and the patch that grants the claim is in flight.
    for _ in 0..4 {
        world.step();
    }
    release(&mut world, &one);
    world.settle(3);
    assert_eq!(phase(&world, &one), None);
    assert_eq!(holders(&world, "gpu"), [""; 0]);
}

#[test]
fn an_operators_release_revokes_the_claim_and_frees_its_slots() {
    let mut world = world(&[("gpu", 1)]);
    let one = create(&mut world, claim("one", "gpu=1", 600));
    world.settle(1);
    operator_release(&mut world, "gpu", &one);
    world.settle(2);
    assert_eq!(phase(&world, &one), Some(ClaimPhase::Revoked));
    assert_eq!(holders(&world, "gpu"), [""; 0]);
}

/// An operator can free a claim's slots even if the server rejects every write to the claim. The
/// controller revokes the claim as soon as the server allows it.
#[test]
fn an_operator_frees_the_slots_of_a_claim_that_cannot_be_revoked() {
    let mut world = world(&[("gpu", 1)]);
    let one = create(&mut world, claim("one", "gpu=1", 600));
    world.settle(1);
    world.denied.push(PatchKind::Revoke);
    operator_release(&mut world, "gpu", &one);
    world.settle(5);
    assert_eq!(
        holders(&world, "gpu"),
        ["one"],
        "the holder may still be notified"
    );
    world.settle(30);
    assert_eq!(phase(&world, &one), Some(ClaimPhase::Granted));
    assert_eq!(holders(&world, "gpu"), [""; 0]);
    let next = create(&mut world, claim("next", "gpu=1", 600));
    world.settle(30);
    assert_eq!(phase(&world, &next), Some(ClaimPhase::Granted));
    assert_eq!(holders(&world, "gpu"), ["next"]);
    world.denied.clear();
    world.settle(15);
    assert_eq!(phase(&world, &one), Some(ClaimPhase::Revoked));
}

#[test]
fn a_renewal_just_before_a_revoke_does_not_delay_the_revoke() {
    let mut world = world(&[("gpu", 1)]);
    let mut view = claim("one", "gpu=1", 20);
    view.claim.as_mut().unwrap().hold_max = Some(Span::seconds(10));
    let one = create(&mut world, view);
    world.settle(9);
    renew(&mut world, &one);
    // The revocation is sent before the watch delivers the renewal.
    world.advance(2_000);
    world.settle(1);
    assert_eq!(phase(&world, &one), Some(ClaimPhase::Revoked));
}

#[test]
fn the_longest_hold_ends_a_claim_that_is_renewed_and_its_slots_linger() {
    let mut world = world(&[("gpu", 1)]);
    let mut view = claim("one", "gpu=1", 20);
    view.claim.as_mut().unwrap().hold_max = Some(Span::seconds(30));
    let one = create(&mut world, view);
    world.settle(15);
    renew(&mut world, &one);
    world.settle(14);
    renew(&mut world, &one);
    world.settle(2);
    assert_eq!(phase(&world, &one), Some(ClaimPhase::Revoked));
    assert_eq!(
        holders(&world, "gpu"),
        ["one"],
        "the holder may not have observed the revocation"
    );
    release(&mut world, &one);
    world.settle(1);
    assert_eq!(
        holders(&world, "gpu"),
        [""; 0],
        "the holder has acknowledged it"
    );
}

#[test]
fn a_claim_that_lives_as_long_as_a_pod_needs_no_renewals() {
    let mut world = world(&[("gpu", 1)]);
    let pod = create(&mut world, {
        let mut view = pod("worker", "");
        view.gates.ours = None;
        view.node = Some("node-1".into());
        view.managed = false;
        view
    });
    let mut view = claim("one", "gpu=1", 20);
    view.claim.as_mut().unwrap().pod = Some((pod.clone(), "worker".into()));
    let one = create(&mut world, view);
    world.settle(100);
    assert_eq!(phase(&world, &one), Some(ClaimPhase::Granted));
    terminate(&mut world, &pod);
    world.settle(17);
    assert_eq!(phase(&world, &one), Some(ClaimPhase::Revoked));
    assert_eq!(holders(&world, "gpu"), [""; 0]);
}

#[test]
fn a_new_controller_starts_each_lease_anew_and_revokes_no_claim_early() {
    let mut world = world(&[("gpu", 1)]);
    let one = create(&mut world, claim("one", "gpu=1", 20));
    world.settle(18);
    world.crash(0);
    world.settle(20);
    assert_eq!(phase(&world, &one), Some(ClaimPhase::Granted));
    world.settle(3);
    assert_eq!(phase(&world, &one), Some(ClaimPhase::Revoked));
}

#[test]
fn renewals_write_no_status() {
    let mut world = world(&[("gpu", 4)]);
    let uids: Vec<Uid> = (0..4)
        .map(|number| create(&mut world, claim(&format!("c{number}"), "gpu=1", 30)))
        .collect();
    world.settle(8);
    let before = world.server.limits[&limit("gpu")].version;
    for _ in 0..10 {
        for uid in &uids {
            renew(&mut world, uid);
        }
        world.settle(10);
    }
    assert_eq!(world.server.limits[&limit("gpu")].version, before);
}
