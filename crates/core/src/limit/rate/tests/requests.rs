//! Tests for pods and claims that take from a rate limit: recounts, families, denials, and the
//! status they leave behind.

use super::*;
use crate::testing::claim_helpers::{phase, release};

#[test]
fn recount_does_not_count_running_pods_for_a_rate() {
    let mut harness = harness(10, decay(1, 60));
    harness.server.create_limit(limit("gpu"), limit_spec(2));
    submit(&mut harness, rate_pod("a", "api=4", "gpu=1"));
    assert!(harness.server.pods[&uid("a")].is_gate_open());
    let granted = harness.server.pods[&uid("a")].granted.clone().unwrap();
    let limits: Vec<String> = granted.leases.iter().map(|it| it.limit.text()).collect();
    assert_eq!(limits, ["gpu"], "only held slots are recorded");
    for quarantined in [true, false] {
        for name in ["api", "gpu"] {
            harness.server.set_quarantine(&limit(name), quarantined);
        }
        harness.settle_seconds(2);
    }
    assert!(status(&harness).fenced);
    assert_eq!(
        taken_and_used(&harness),
        (0, Some(4)),
        "the level is preserved"
    );
    let gpu = harness.server.limits[&limit("gpu")].status.read();
    assert_eq!(gpu.unwrap().slots(), 1);
}

#[test]
fn pod_cannot_hold_and_take_from_one_limit() {
    let mut harness = harness(10, decay(1, 1));
    submit(&mut harness, rate_pod("both", "api=1", "api=1"));
    let state = harness.controllers[0].ledger.request_state(&uid("both"));
    let Some(RequestState::Waiting(Some(Cause::BadAnnotation(message)))) = state else {
        panic!("{state:?}")
    };
    assert!(
        message.contains("both for slots and for a rate"),
        "{message}"
    );
}

#[test]
fn without_a_decay_a_claim_is_denied_and_a_pod_waits() {
    let mut harness = Harness::new(1, 0, 1);
    harness.server.create_limit(limit("api"), limit_spec(10));
    for wait in [false, true] {
        let mut claim = rate_claim(if wait { "waits" } else { "denies" }, "api=1");
        if let Ok(wants) = &mut claim.parsed {
            wants.deny_missing = !wait;
        }
        submit(&mut harness, claim.clone());
        let phase = phase(&harness, &claim.uid);
        assert_eq!(phase, Some(ClaimPhase::Denied), "wait {wait}");
    }
    submit(&mut harness, rate_pod("a", "api=1", ""));
    let state = harness.controllers[0].ledger.request_state(&uid("a"));
    assert_eq!(
        state,
        Some(RequestState::Waiting(Some(Cause::NoDecay(limit("api")))))
    );
    assert_eq!(
        (
            status(&harness).slots(),
            status(&harness).last_token > Token(0)
        ),
        (0, true)
    );
    harness
        .server
        .edit_spec(&limit("api"), |spec| spec.decay = Some(decay(1, 1)));
    harness.drain();
    assert!(harness.server.pods[&uid("a")].is_gate_open());
}

#[test]
fn workers_inherit_the_decay_of_their_family() {
    let family = |decay| LimitSpec {
        family: Some(FamilySpec {
            label: "worker".into(),
            overrides: Default::default(),
            paused: Default::default(),
            workers_max: 5,
            idle: Span::seconds(1),
        }),
        decay,
        ..limit_spec(2)
    };
    let mut harness = Harness::new(1, 0, 1);
    harness
        .server
        .create_limit(limit("api"), family(Some(decay(1, 30))));
    harness.server.create_limit(limit("plain"), family(None));
    harness.drain();
    submit(&mut harness, rate_claim("plain", "plain:w1=1"));
    assert_eq!(phase(&harness, &uid("plain")), Some(ClaimPhase::Denied));
    for name in ["a", "b", "c"] {
        let mut view = rate_pod(name, "api=1", "");
        view.labels = Arc::new([("worker".into(), "w1".into())].into());
        submit(&mut harness, view);
    }
    harness.settle_seconds(1);
    let pods = harness.server.pods.values();
    assert_eq!(pods.filter(|it| it.granted.is_some()).count(), 2);
    // The idle limit is not deleted while slots await refill, because a new limit would allow
    // another burst.
    harness.server.delete_pod(&uid("c"));
    harness.settle_seconds(50);
    assert!(harness.server.limits.contains_key(&limit("api--w1")));
    harness.settle_seconds(15);
    assert!(!harness.server.limits.contains_key(&limit("api--w1")));
}

#[test]
fn rate_claim_holds_nothing_after_its_take() {
    let mut harness = harness(3, decay(1, 3600));
    submit(&mut harness, rate_claim("c", "api=2"));
    let granted = harness.server.pods[&uid("c")].granted.clone().unwrap();
    assert_eq!(granted.leases[0].amount, Amount::Rate(2));
    assert_eq!(taken_and_used(&harness), (0, Some(2)));
    // The claim is not deleted before its holder has had time to read it, even after its lease
    // duration.
    harness.settle_seconds(295);
    assert_eq!(phase(&harness, &uid("c")), Some(ClaimPhase::Granted));
    harness.settle_seconds(10);
    assert_eq!(phase(&harness, &uid("c")), None);
    assert_eq!(taken_and_used(&harness), (0, Some(2)));
}

#[test]
fn released_or_deleted_rate_claim_leaves_no_lease() {
    let mut harness = harness(9, decay(1, 3600));
    submit(&mut harness, rate_claim("released", "api=2"));
    release(&mut harness, &uid("released"));
    harness.drain();
    assert_eq!(phase(&harness, &uid("released")), None);
    // The claim is deleted manually before the controller has observed the grant.
    harness.server.put_pod(rate_claim("vanishes", "api=3"));
    while !harness.server.pods[&uid("vanishes")].is_gate_open() {
        assert!(harness.step());
    }
    assert_eq!(status(&harness).slots(), 3);
    harness.server.delete_pod(&uid("vanishes"));
    harness.settle_seconds(1);
    assert_eq!(taken_and_used(&harness), (0, Some(5)));
}

#[test]
fn wait_event_reports_the_refill_rate() {
    let mut harness = harness(10, decay(2, 1));
    submit(&mut harness, pod("holds", "api=10"));
    submit(&mut harness, rate_pod("waits", "api=3", ""));
    harness.settle_seconds(3);
    let events = harness.events.join("\n");
    let expected =
        "limit ns/api has insufficient capacity for 3 more: 10 of 10 used, refilling 2 per second";
    assert!(events.contains(expected), "{events}");
}
