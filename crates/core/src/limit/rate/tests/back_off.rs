//! Tests for back-offs: claims that suspend a rate limit without holding its slots.

use super::allotments::allotment;
use super::*;
use crate::testing::claim_helpers::{phase, release};
use crate::testing::helpers::{edit, harness_with_specs};

fn back_off(name: &str) -> RequestView {
    let mut view = rate_claim(name, "api=1");
    view.claim.as_mut().unwrap().is_back_off = true;
    view
}

fn is_granted(harness: &Harness, name: &str) -> bool {
    phase(harness, &uid(name)) == Some(ClaimPhase::Granted)
}

#[test]
fn back_off_suspends_all_priorities_and_the_limit_refills_from_empty() {
    let mut harness = harness(10, decay(10, 1));
    submit(&mut harness, back_off("pause"));
    assert!(is_granted(&harness, "pause"));
    assert_eq!(status(&harness).entries().count(), 0);
    let mut urgent = rate_pod("urgent", "api=5", "");
    urgent.priority = 100;
    submit(&mut harness, urgent);
    run_for(&mut harness, 3_000);
    assert_eq!(opened(&harness), 1);
    release(&mut harness, &uid("pause"));
    run_for(&mut harness, 400);
    assert!(!harness.server.pods[&uid("urgent")].is_gate_open());
    run_for(&mut harness, 300);
    assert!(harness.server.pods[&uid("urgent")].is_gate_open());
}

#[test]
fn back_off_is_granted_beside_holders_and_waiting_requests() {
    let mut harness = harness(10, decay(1, 60));
    submit(&mut harness, pod("holder", "api=6"));
    submit(&mut harness, pod("waiting", "api=6"));
    submit(&mut harness, back_off("one"));
    submit(&mut harness, back_off("two"));
    assert!(is_granted(&harness, "one") && is_granted(&harness, "two"));
}

#[test]
fn back_off_survives_a_failover_and_expires_without_renewals() {
    let mut harness = harness(10, decay(10, 1));
    submit(&mut harness, back_off("pause"));
    submit(&mut harness, rate_pod("take", "api=1", ""));
    harness.crash(0);
    harness.settle_seconds(10);
    assert!(!harness.server.pods[&uid("take")].is_gate_open());
    harness.settle_seconds(15);
    assert_eq!(phase(&harness, &uid("pause")), Some(ClaimPhase::Revoked));
    assert!(harness.server.pods[&uid("take")].is_gate_open());
}

#[test]
fn back_off_recalls_allotments() {
    let mut harness = harness(100, decay(50, 1));
    submit(&mut harness, allotment("one", "share", 10));
    submit(&mut harness, back_off("pause"));
    let claim = harness.server.pods[&uid("share")].claim.as_ref().unwrap();
    assert_eq!(claim.reuse.as_ref().unwrap().allowed, 0);
}

#[test]
fn back_off_is_confined_to_its_namespace_share() {
    let spec = LimitSpec {
        admits: Admits::All,
        namespace_max: Some(5),
        ..rated(10, decay(10, 1))
    };
    let mut harness = harness_with_specs([("api", spec)]);
    let from = |namespace: &str, view| RequestView {
        namespace: namespace.into(),
        ..view
    };
    submit(&mut harness, from("team", back_off("pause")));
    submit(&mut harness, from("team", rate_claim("own", "api=1")));
    submit(&mut harness, from("other", rate_claim("other", "api=1")));
    assert!(!is_granted(&harness, "own") && is_granted(&harness, "other"));
    release(&mut harness, &uid("pause"));
    harness.drain();
    assert!(is_granted(&harness, "own"), "the shared level is unchanged");
}

#[test]
fn back_off_needs_a_rate_limit_that_admits_its_namespace() {
    let mut harness = harness(10, decay(10, 1));
    let mut foreign = back_off("foreign");
    foreign.namespace = "other".into();
    submit(&mut harness, foreign);
    submit(&mut harness, rate_claim("take", "api=1"));
    assert!(!is_granted(&harness, "foreign") && is_granted(&harness, "take"));
    edit(&mut harness, "api", |spec| spec.decay = None);
    harness.drain();
    submit(&mut harness, back_off("pause"));
    assert_eq!(phase(&harness, &uid("pause")), Some(ClaimPhase::Denied));
}

#[test]
fn own_maximum_confines_only_that_namespaces_back_off() {
    for (caller, is_confined) in [("capped", true), ("free", false)] {
        let (weight, max) = (None, Some(5));
        let spec = LimitSpec {
            admits: Admits::All,
            namespace_shares: [("capped".into(), NamespaceShare { weight, max })].into(),
            ..rated(10, decay(10, 1))
        };
        let mut harness = harness_with_specs([("api", spec)]);
        let mut pause = back_off("pause");
        pause.namespace = caller.into();
        submit(&mut harness, pause);
        submit(&mut harness, rate_claim("take", "api=1"));
        assert_eq!(is_granted(&harness, "take"), is_confined, "{caller}");
    }
}
