//! Tests for claims shared by concurrent acquisitions: how many slots they get, and how their
//! clients release them.

use std::sync::Arc;

use crate::testing::claim_helpers::release;
use crate::testing::helpers::create;
use crate::testing::helpers::{edit, is_gate_open, status, world};
use crate::testing::server::limit;
use crate::testing::world::World;
use crate::testing::{claim, pod};
use crate::*;

/// Returns a claim for up to `copies` concurrent acquisitions.
fn shared_claim(name: &str, slots: &str, copies: u32) -> RequestView {
    let mut view = claim(name, slots);
    view.claim.as_mut().unwrap().reuse = Some(Reuse {
        copies,
        ..Reuse::new("program".into(), ReusePurpose::Hold)
    });
    view
}

fn several(world: &mut World, name: &str, slots: &str, copies: u32) -> Uid {
    let uid = create(world, shared_claim(name, slots, copies));
    world.drain();
    uid
}

fn reuse(world: &World, uid: &Uid) -> Reuse {
    let claim = world.server.pods[uid].claim.clone().unwrap();
    claim.reuse.unwrap()
}

/// Returns the units, last token and uses of a claim's lease.
fn lease(world: &World, uid: &Uid) -> Option<(u64, Token, u32)> {
    let mut entries = status(world, "api").entries();
    let lease = entries.find(|it| it.uid == *uid)?;
    Some((lease.amount.units(), lease.token, lease.uses))
}

fn units(world: &World, uid: &Uid) -> u64 {
    lease(world, uid).map_or(0, |(units, ..)| units)
}

fn status_writes(world: &World) -> u64 {
    world.controllers[0].ledger.writes
}

#[test]
fn a_claim_for_several_acquisitions_gets_as_many_as_are_free() {
    let mut world = world(&[("api", 10)]);
    let two = several(&mut world, "two", "api=2", 2);
    assert_eq!((units(&world, &two), reuse(&world, &two).copies), (4, 2));
    let many = several(&mut world, "many", "api=1", 100);
    assert_eq!((units(&world, &many), reuse(&world, &many).copies), (6, 6));
    let waits = several(&mut world, "waits", "api=1", 100);
    assert_eq!(units(&world, &waits), 0);
    release(&mut world, &two);
    world.settle(1);
    assert_eq!(
        units(&world, &waits),
        1,
        "a claim that waited gets one copy"
    );
}

#[test]
fn a_claim_for_several_acquisitions_gets_one_while_others_wait() {
    let mut world = world(&[("api", 4)]);
    let full = create(&mut world, claim("full", "api=4"));
    world.settle(1);
    let big = create(&mut world, pod("big", "api=3"));
    world.drain();
    let several = several(&mut world, "several", "api=1", 4);
    release(&mut world, &full);
    world.settle(1);
    assert!(is_gate_open(&world, &big));
    assert_eq!(units(&world, &several), 1);
}

#[test]
fn a_claim_for_several_gets_one_if_its_limit_shrinks_during_the_grant() {
    let mut world = world(&[("api", 10)]);
    let many = create(&mut world, shared_claim("many", "api=1", 10));
    let before = status_writes(&world);
    while status_writes(&world) == before {
        assert!(world.step(), "the controller writes a lease");
    }
    // The edit makes the server reject the in-flight write.
    edit(&mut world, "api", |spec| spec.capacity = 3);
    world.settle(1);
    assert_eq!(units(&world, &many), 1);
}

#[test]
fn slots_that_a_program_gives_back_go_to_the_next_in_the_same_write() {
    let mut world = world(&[("api", 8)]);
    let claim = several(&mut world, "several", "api=2", 4);
    let (_, token, uses) = lease(&world, &claim).unwrap();
    assert!(uses >= bounds::USES_MIN);
    let waits = create(&mut world, pod("waits", "api=2"));
    world.drain();
    let recalled = reuse(&world, &claim);
    assert_eq!(
        (recalled.copies, recalled.allowed),
        (4, 3),
        "only one copy is recalled"
    );
    assert!(!is_gate_open(&world, &waits), "the copy is still in use");
    let before = status_writes(&world);
    world.server.shrink_claim(&claim, 3);
    world.drain();
    assert!(is_gate_open(&world, &waits));
    assert_eq!(status_writes(&world) - before, 1);
    assert_eq!(lease(&world, &claim), Some((6, token, uses)));
}

#[test]
fn a_slot_is_asked_back_immediately_for_each_waiting_request() {
    let mut world = world(&[("api", 6)]);
    let claim = several(&mut world, "several", "api=1", 6);
    for name in ["one", "two", "three"] {
        create(&mut world, pod(name, "api=1"));
        world.drain();
    }
    assert_eq!(reuse(&world, &claim).allowed, 3);
    edit(&mut world, "api", |spec| spec.mode = Mode::Paused);
    world.drain();
    assert_eq!(reuse(&world, &claim).allowed, 0);
}

#[test]
fn a_lease_smaller_than_what_its_claim_holds_is_corrected() {
    let mut world = world(&[("api", 6)]);
    let claim = several(&mut world, "several", "api=1", 5);
    let mut object = world.server.limits[&limit("api")].clone();
    let mut status = LimitState::clone(object.status.read().unwrap());
    status.leases[0].amount = Amount::Slots(2);
    status.batch = Some("another-1".into());
    object.status = Parsed::Read(Arc::new(status));
    world.server.put_limit(object);
    world.settle(2);
    assert_eq!(units(&world, &claim), 5);
}
