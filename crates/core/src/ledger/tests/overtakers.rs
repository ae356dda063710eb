//! Tests the reservation of a request for two limits, `a` and `b`, and what users read about it.

use crate::testing::harness::Harness;
use crate::testing::helpers::{create, harness, is_gate_open, submit, terminate};
use crate::testing::pod;
use crate::testing::server::limit;
use crate::*;

fn start(harness: &mut Harness, name: &str, slots: &str) -> Uid {
    let uid = submit(harness, "ns", name, slots);
    harness.settle_seconds(1);
    uid
}

pub(super) fn message(harness: &Harness, uid: &Uid) -> String {
    let ledger = &harness.controllers[0].ledger;
    ledger.request_status(uid, |_| true).unwrap().message
}

/// Returns the holder of `a`, and a request for both limits that has waited for twelve minutes.
fn blocked_by_a() -> (Harness, Uid, Uid) {
    let mut harness = harness(&[("a", 1), ("b", 1)]);
    let holder = start(&mut harness, "holder", "a");
    let both = start(&mut harness, "both", "a, b");
    harness.settle_seconds(720);
    (harness, holder, both)
}

#[test]
fn reservation_starts_after_overtaking_and_survives_a_failover() {
    let (mut harness, holder, both) = blocked_by_a();
    let rule = "it does not reserve limit ns/b, so later requests can start before it";
    assert_eq!(harness.ledger().overtaking_rule(&both).unwrap(), rule);
    let overtaker = start(&mut harness, "overtaker", "b");
    let late = start(&mut harness, "late", "a");
    terminate(&mut harness, &holder);
    harness.settle_seconds(1);
    harness.crash(0);
    harness.settle_seconds(30);
    assert!(message(&harness, &late).contains("is reserved for pod both"));
    let rule = "later requests started before it, so all its limits now reserve slots for it";
    assert_eq!(harness.ledger().overtaking_rule(&both).unwrap(), rule);
    terminate(&mut harness, &overtaker);
    harness.settle_seconds(1);
    assert!(is_gate_open(&harness, &both));
}

#[test]
fn overtaker_counts_before_its_lease_is_durable() {
    let (mut harness, holder, _) = blocked_by_a();
    let late = start(&mut harness, "late", "a");
    let position = harness.server.log.len();
    let overtaker = submit(&mut harness, "ns", "overtaker", "b");
    terminate(&mut harness, &holder);
    let ledger = &mut harness.controllers[0].ledger;
    for entry in &harness.server.log[position..] {
        ledger.handle(ledger.context.now, entry.change.watch_event().unwrap());
        while ledger.poll_effect().is_some() {}
    }
    assert_eq!(
        ledger.request_state(&overtaker),
        Some(RequestState::Granting)
    );
    let state = ledger.request_state(&late);
    let is_reserved = matches!(state, Some(RequestState::Waiting(Some(Cause::Reserved(_)))));
    assert!(is_reserved, "{state:?}");
}

#[test]
fn earlier_request_that_reserves_nothing_is_not_named_as_the_reserver() {
    let mut harness = harness(&[("a", 1), ("b", 2)]);
    start(&mut harness, "holder", "a, b");
    start(&mut harness, "both", "a, b");
    start(&mut harness, "large", "b=2");
    harness.settle_seconds(60);
    let small = start(&mut harness, "small", "b");
    assert!(message(&harness, &small).contains("is reserved for pod large"));
}

#[test]
fn overtaken_request_reserves_only_after_the_delay() {
    let mut harness = harness(&[("a", 1), ("b", 1)]);
    let holder = start(&mut harness, "holder", "a");
    let both = start(&mut harness, "both", "a, b");
    harness.settle_seconds(40);
    start(&mut harness, "overtaker", "b");
    terminate(&mut harness, &holder);
    let late = start(&mut harness, "late", "a");
    assert!(is_gate_open(&harness, &late));
    let overtaking = harness.controllers[0].ledger.overtaking(&both).unwrap();
    let until = harness.server.pods[&both].arrival.after(Span::seconds(60));
    assert_eq!(
        (overtaking.by, overtaking.until),
        (Overtakers::AnyPriority, Some(until))
    );
}

#[test]
fn overtaking_is_reported_only_in_the_limit_where_it_applies() {
    let mut harness = harness(&[("full", 1), ("free", 1)]);
    create(&mut harness, pod("holder", "full"));
    let both = create(&mut harness, pod("both", "full, free"));
    harness.settle_seconds(1);

    let ledger = &harness.controllers[0].ledger;
    let overtakers = |name| ledger.overtaking_in(&both, &limit(name)).map(|it| it.by);
    assert_eq!(overtakers("free"), Some(Overtakers::AnyPriority));
    assert_eq!(overtakers("full"), None);
}
