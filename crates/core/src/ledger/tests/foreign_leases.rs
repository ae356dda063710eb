//! Tests for a lease that another controller wrote while this one was granting the same request.

use std::sync::Arc;

use crate::testing::claim_helpers::claim;
use crate::testing::harness::Harness;
use crate::testing::helpers::{create, edited, harness, holders, is_gate_open, status, terminate};
use crate::testing::server::limit;
use crate::testing::{limit_spec, pod};
use crate::*;

/// Without the *attempt* policy, an edit does not void the write of a controller that has crashed.
#[test]
fn late_lease_for_an_edited_pod_does_not_block_its_grant() {
    for (seed, slots) in (0..40).zip(["net=2", "gpu=1"].iter().cycle()) {
        let mut harness = Harness::new(seed, 0, 1);
        harness.server.create_limit(limit("net"), limit_spec(3));
        harness.server.create_limit(limit("gpu"), limit_spec(1));
        harness.settle_seconds(1);
        let uid = create(&mut harness, pod("a", "net=3"));
        harness.step();
        let view = harness.server.pods[&uid].clone();
        harness.server.put_pod(edited(view, slots));
        harness.crash(0);
        harness.settle_seconds(5);
        assert!(is_gate_open(&harness, &uid), "seed {seed}");
        terminate(&mut harness, &uid);
        harness.settle_seconds(5);
        assert_eq!(holders(&harness, "net"), [""; 0], "seed {seed}");
    }
}

/// Returns the attempt and the lease with which `view` is granted, if the lease that this
/// controller is about to write appears first, changed by `change`.
fn granted_after(view: &RequestView, change: fn(&mut Lease)) -> (Attempt, Lease) {
    let mut rival = harness(&[("net", 3)]);
    create(&mut rival, view.clone());
    rival.drain();
    let mut foreign = status(&rival, "net").clone();
    change(&mut foreign.leases[0]);

    let mut harness = harness(&[("net", 3)]);
    let uid = create(&mut harness, view.clone());
    harness.step();
    let mut object = harness.server.limits[&limit("net")].clone();
    foreign.batch = Some("rival-1".into());
    object.status = Parsed::Read(Arc::new(foreign));
    harness.server.put_limit(object);
    harness.settle_seconds(5);
    let granted = harness.server.pods[&uid].granted.clone();
    let attempt = granted.expect("the request is granted").attempt;
    (attempt, status(&harness, "net").leases[0].clone())
}

#[test]
fn identical_lease_completes_the_grant() {
    let (attempt, lease) = granted_after(&pod("a", "net=2"), |_| {});
    assert_eq!((attempt, lease.attempt), (Attempt::Number(0), attempt));
}

#[test]
fn lease_with_another_amount_is_replaced() {
    let larger: fn(&mut Lease) = |it| it.amount = Amount::Slots(3);
    for change in [larger, |it| it.amount = Amount::Slots(1)] {
        let (attempt, lease) = granted_after(&pod("a", "net=2"), change);
        assert_eq!((attempt, lease.attempt), (Attempt::Number(1), attempt));
        assert_eq!(lease.amount, Amount::Slots(2));
    }
}

#[test]
fn lease_with_a_higher_attempt_is_replaced() {
    let (attempt, lease) = granted_after(&pod("a", "net=2"), |it| it.attempt = Attempt::Number(5));
    assert_eq!((attempt, lease.attempt), (Attempt::Number(6), attempt));
}

/// If this claim vanished, the shorter time would free its slots while its holder is still working.
#[test]
fn lease_that_lingers_for_another_time_is_replaced() {
    let view = claim("a", "net=2", 600);
    let (attempt, lease) = granted_after(&view, |it| it.linger = Some(Span::seconds(20)));
    assert_eq!((attempt, lease.attempt), (Attempt::Number(1), attempt));
    assert!(lease.linger >= Some(Span::seconds(600)), "{lease:?}");
}
