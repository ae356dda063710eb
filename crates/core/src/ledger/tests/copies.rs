//! Tests for claims shared by concurrent acquisitions: how many slots they get, and how their
//! clients release them.

use std::sync::Arc;

use crate::testing::claim_helpers::release;
use crate::testing::harness::Harness;
use crate::testing::helpers::create;
use crate::testing::helpers::{edit, harness, is_gate_open, status};
use crate::testing::server::limit;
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

fn create_shared(harness: &mut Harness, name: &str, slots: &str, copies: u32) -> Uid {
    let uid = create(harness, shared_claim(name, slots, copies));
    harness.drain();
    uid
}

fn reuse(harness: &Harness, uid: &Uid) -> Reuse {
    let claim = harness.server.pods[uid].claim.clone().unwrap();
    claim.reuse.unwrap()
}

/// Returns the slots, last token and uses of a claim's lease.
fn lease(harness: &Harness, uid: &Uid) -> Option<(u64, Token, u32)> {
    let mut entries = status(harness, "api").entries();
    let lease = entries.find(|it| it.uid == *uid)?;
    Some((lease.amount.slots(), lease.token, lease.uses))
}

fn slots(harness: &Harness, uid: &Uid) -> u64 {
    lease(harness, uid).map_or(0, |(slots, ..)| slots)
}

fn status_writes(harness: &Harness) -> u64 {
    harness.controllers[0].ledger.writes
}

#[test]
fn shared_claim_gets_all_free_copies() {
    let mut harness = harness(&[("api", 10)]);
    let two = create_shared(&mut harness, "two", "api=2", 2);
    assert_eq!(
        (slots(&harness, &two), reuse(&harness, &two).copies),
        (4, 2)
    );
    let many = create_shared(&mut harness, "many", "api=1", 100);
    assert_eq!(
        (slots(&harness, &many), reuse(&harness, &many).copies),
        (6, 6)
    );
    let waits = create_shared(&mut harness, "waits", "api=1", 100);
    assert_eq!(slots(&harness, &waits), 0);
    release(&mut harness, &two);
    harness.settle_seconds(1);
    assert_eq!(
        slots(&harness, &waits),
        1,
        "a claim that waited gets one copy"
    );
}

#[test]
fn shared_claim_gets_one_copy_while_others_wait() {
    let mut harness = harness(&[("api", 4)]);
    let full = create(&mut harness, claim("full", "api=4"));
    harness.settle_seconds(1);
    let big = create(&mut harness, pod("big", "api=3"));
    harness.drain();
    let several = create_shared(&mut harness, "several", "api=1", 4);
    release(&mut harness, &full);
    harness.settle_seconds(1);
    assert!(is_gate_open(&harness, &big));
    assert_eq!(slots(&harness, &several), 1);
}

#[test]
fn shared_claim_gets_one_copy_if_its_limit_shrinks_mid_grant() {
    let mut harness = harness(&[("api", 10)]);
    let many = create(&mut harness, shared_claim("many", "api=1", 10));
    let before = status_writes(&harness);
    while status_writes(&harness) == before {
        assert!(harness.step(), "the controller writes a lease");
    }
    // The edit makes the server reject the in-flight write.
    edit(&mut harness, "api", |spec| spec.capacity = 3);
    harness.settle_seconds(1);
    assert_eq!(slots(&harness, &many), 1);
}

#[test]
fn released_copies_are_regranted_in_the_same_write() {
    let mut harness = harness(&[("api", 8)]);
    let claim = create_shared(&mut harness, "several", "api=2", 4);
    let (_, token, uses) = lease(&harness, &claim).unwrap();
    assert!(uses >= bounds::USES_MIN);
    let waits = create(&mut harness, pod("waits", "api=2"));
    harness.drain();
    let recalled = reuse(&harness, &claim);
    assert_eq!(
        (recalled.copies, recalled.allowed),
        (4, 3),
        "only one copy is recalled"
    );
    assert!(!is_gate_open(&harness, &waits), "the copy is still in use");
    let before = status_writes(&harness);
    harness.server.shrink_claim(&claim, 3);
    harness.drain();
    assert!(is_gate_open(&harness, &waits));
    assert_eq!(status_writes(&harness) - before, 1);
    assert_eq!(lease(&harness, &claim), Some((6, token, uses)));
}

#[test]
fn one_copy_is_recalled_per_waiting_request() {
    let mut harness = harness(&[("api", 6)]);
    let claim = create_shared(&mut harness, "several", "api=1", 6);
    for name in ["one", "two", "three"] {
        create(&mut harness, pod(name, "api=1"));
        harness.drain();
    }
    assert_eq!(reuse(&harness, &claim).allowed, 3);
    edit(&mut harness, "api", |spec| spec.mode = Mode::Paused);
    harness.drain();
    assert_eq!(reuse(&harness, &claim).allowed, 0);
}

#[test]
fn undersized_lease_is_corrected() {
    let mut harness = harness(&[("api", 6)]);
    let claim = create_shared(&mut harness, "several", "api=1", 5);
    let mut object = harness.server.limits[&limit("api")].clone();
    let mut status = LimitState::clone(object.status.read().unwrap());
    status.leases[0].amount = Amount::Slots(2);
    status.batch = Some("another-1".into());
    object.status = Parsed::Read(Arc::new(status));
    harness.server.put_limit(object);
    harness.settle_seconds(2);
    assert_eq!(slots(&harness, &claim), 5);
}
