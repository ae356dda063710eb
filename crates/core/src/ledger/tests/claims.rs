//! Tests for the claim lifecycle, with one controller and holders that renew, release, crash and
//! vanish.

use crate::testing::claim_helpers::{claim, claim_with_timeout, phase, release, renew};
use crate::testing::helpers::create;
use crate::testing::helpers::{edit, holders, is_gate_open, status, world, world_of};
use crate::testing::server::limit;
use crate::testing::world::World;
use crate::testing::{limit_spec, pod};
use crate::*;

fn gpu_world(spec: LimitSpec) -> World {
    world_of([("gpu", spec)])
}

#[test]
fn a_claim_is_granted_released_and_deleted_when_nothing_is_held_any_more() {
    let mut world = world(&[("gpu", 1)]);
    let one = create(&mut world, claim("one", "gpu=1", 60));
    let two = create(&mut world, pod("two", "gpu=1"));
    world.settle(1);
    assert_eq!(phase(&world, &one), Some(ClaimPhase::Granted));
    let granted = world.server.pods[&one].granted.clone().unwrap();
    assert!(granted.leases[0].token > Token(0));
    let lease = &status(&world, "gpu").leases[0];
    assert_eq!(
        (lease.kind, lease.linger),
        (HolderKind::Claim, Some(Span::seconds(63)))
    );
    release(&mut world, &one);
    world.settle(1);
    assert_eq!(phase(&world, &one), None, "the claim is deleted");
    assert_eq!(holders(&world, "gpu"), ["two"]);
    assert!(is_gate_open(&world, &two));
    let ledger = &world.controllers[0].ledger;
    assert_eq!(ledger.requests_len(), 1, "the claim is forgotten");
}

#[test]
fn renewals_keep_a_claim_and_their_absence_ends_it() {
    let mut world = world(&[("gpu", 1)]);
    let one = create(&mut world, claim("one", "gpu=1", 20));
    world.settle(1);
    for _ in 0..5 {
        world.settle(15);
        renew(&mut world, &one);
    }
    assert_eq!(phase(&world, &one), Some(ClaimPhase::Granted));
    world.settle(20);
    assert_eq!(
        phase(&world, &one),
        Some(ClaimPhase::Granted),
        "not revoked before 1.05 times the lease"
    );
    world.settle(2);
    assert_eq!(phase(&world, &one), Some(ClaimPhase::Revoked));
    assert_eq!(holders(&world, "gpu"), [""; 0]);
    world.settle(301);
    assert_eq!(phase(&world, &one), None, "the claim is eventually deleted");
}

#[test]
fn a_limit_shortens_a_lease_that_is_longer_than_it_allows() {
    let mut world = gpu_world(LimitSpec {
        lease: Some(Span::seconds(30)),
        ..limit_spec(2)
    });
    create(&mut world, claim("long", "gpu=1", 600));
    create(&mut world, claim("short", "gpu=1", 20));
    world.settle(1);
    assert_eq!(holders(&world, "gpu"), ["long", "short"]);
    let stats = world.controllers[0].ledger.take_stats();
    assert_eq!((stats.grants, stats.leases_shortened), (2, 1));
}

#[test]
fn a_claim_deleted_while_its_limit_is_disabled_still_counts_afterwards() {
    let mut world = gpu_world(LimitSpec {
        mode: Mode::Disabled,
        ..limit_spec(1)
    });
    let one = create(&mut world, claim("one", "gpu=1", 20));
    world.settle(1);
    assert_eq!(phase(&world, &one), Some(ClaimPhase::Granted));
    assert_eq!(
        holders(&world, "gpu"),
        [""; 0],
        "a Disabled limit counts no holders"
    );
    world.server.delete_pod(&one);
    world.settle(2);
    edit(&mut world, "gpu", |spec| spec.mode = Mode::Active);
    let two = create(&mut world, claim("two", "gpu=1", 600));
    world.settle(10);
    assert_eq!(
        holders(&world, "gpu"),
        ["one"],
        "the holder may still consider its lease valid"
    );
    assert_eq!(phase(&world, &two), Some(ClaimPhase::Pending));
    world.settle(12);
    assert_eq!(holders(&world, "gpu"), ["two"]);
}

#[test]
fn a_new_controller_lets_the_lease_of_an_unknown_claim_linger() {
    let mut world = world(&[("gpu", 1)]);
    let one = create(&mut world, claim("one", "gpu=1", 20));
    world.settle(1);
    world.server.delete_pod(&one);
    world.crash(0);
    world.settle(20);
    assert_eq!(holders(&world, "gpu"), ["one"]);
    world.settle(3);
    assert_eq!(holders(&world, "gpu"), [""; 0]);
}

#[test]
fn a_claim_released_before_its_deletion_frees_its_slots_immediately() {
    let mut world = world(&[("gpu", 1)]);
    let one = create(&mut world, claim("one", "gpu=1", 600));
    world.settle(1);
    release(&mut world, &one);
    world.server.delete_pod(&one);
    world.settle(2);
    assert_eq!(holders(&world, "gpu"), [""; 0]);
}

#[test]
fn a_missing_or_too_small_limit_denies_new_claims_but_no_waiting_ones() {
    let mut world = world(&[("gpu", 1)]);
    let missing = create(&mut world, claim("missing", "nothing=1", 60));
    let large = create(&mut world, claim("large", "gpu=2", 60));
    let mut lenient = claim("patient", "nothing=1", 60);
    if let Ask::Wants(wants) = &mut lenient.ask {
        wants.deny_missing = false;
    }
    let lenient = create(&mut world, lenient);
    world.settle(2);
    assert_eq!(phase(&world, &missing), Some(ClaimPhase::Denied));
    assert_eq!(phase(&world, &large), Some(ClaimPhase::Denied));
    assert_eq!(phase(&world, &lenient), Some(ClaimPhase::Pending));
    edit(&mut world, "gpu", |spec| spec.capacity = 0);
    world.settle(1);
    let waits = create(&mut world, claim("waits", "gpu=1", 60));
    world.settle(2);
    assert_eq!(
        phase(&world, &waits),
        Some(ClaimPhase::Pending),
        "the limit is scaled to zero"
    );
    world.server.delete_limit(&limit("gpu"));
    world.settle(2);
    assert_eq!(
        phase(&world, &waits),
        Some(ClaimPhase::Pending),
        "the limit existed when the claim was created"
    );
}

#[test]
fn a_request_with_a_timeout_of_zero_is_tried_once() {
    let mut world = world(&[("gpu", 1)]);
    let one = create(&mut world, claim_with_timeout("one", 0));
    world.settle(1);
    let two = create(&mut world, claim_with_timeout("two", 0));
    world.settle(2);
    assert_eq!(phase(&world, &one), Some(ClaimPhase::Granted));
    assert_eq!(phase(&world, &two), Some(ClaimPhase::TimedOut));
}

#[test]
fn a_request_with_a_timeout_of_zero_is_decided_on_a_new_limit_too() {
    let mut world = World::new(1, 0, 1);
    world.server.create_limit(limit("gpu"), limit_spec(2));
    // The limit is not fenced yet, but requests that fit are still granted.
    let one = create(&mut world, claim_with_timeout("one", 0));
    let two = create(&mut world, claim_with_timeout("two", 0));
    world.settle(1);
    for uid in [&one, &two] {
        assert_eq!(phase(&world, uid), Some(ClaimPhase::Granted));
    }
    let waits = create(&mut world, claim("waits", "gpu=1", 60));
    let three = create(&mut world, claim_with_timeout("three", 0));
    world.settle(1);
    assert_eq!(phase(&world, &waits), Some(ClaimPhase::Pending));
    assert_eq!(phase(&world, &three), Some(ClaimPhase::TimedOut));
}
