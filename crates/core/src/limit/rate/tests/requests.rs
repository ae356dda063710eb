//! Tests for pods and claims that take from a rate limit: recounts, families, denials, and the
//! status they leave behind.

use super::*;
use crate::testing::claim_helpers::{phase, release};

#[test]
fn a_recount_does_not_count_running_pods_for_a_rate() {
    let mut world = world(10, decay(1, 60));
    world.server.create_limit(limit("gpu"), limit_spec(2));
    submit(&mut world, rate_pod("a", "api=4", "gpu=1"));
    assert!(world.server.pods[&uid("a")].is_gate_open());
    let granted = world.server.pods[&uid("a")].granted.clone().unwrap();
    let limits: Vec<String> = granted.leases.iter().map(|it| it.limit.text()).collect();
    assert_eq!(limits, ["gpu"], "only held slots are recorded");
    for quarantined in [true, false] {
        for name in ["api", "gpu"] {
            world.server.set_aside(&limit(name), quarantined);
        }
        world.settle(2);
    }
    assert!(status(&world).fenced);
    assert_eq!(
        taken_and_used(&world),
        (0, Some(4)),
        "the level is preserved"
    );
    let gpu = world.server.limits[&limit("gpu")].status.read();
    assert_eq!(gpu.unwrap().units(), 1);
}

#[test]
fn one_limit_cannot_be_held_and_taken_from_by_one_pod() {
    let mut world = world(10, decay(1, 1));
    submit(&mut world, rate_pod("both", "api=1", "api=1"));
    let state = world.controllers[0].ledger.request_state(&uid("both"));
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
    let mut world = World::new(1, 0, 1);
    world.server.create_limit(limit("api"), limit_spec(10));
    for wait in [false, true] {
        let mut claim = rate_claim(if wait { "waits" } else { "denies" }, "api=1");
        if let Ask::Wants(wants) = &mut claim.ask {
            wants.deny_missing = !wait;
        }
        submit(&mut world, claim.clone());
        let phase = phase(&world, &claim.uid);
        assert_eq!(phase, Some(ClaimPhase::Denied), "wait {wait}");
    }
    submit(&mut world, rate_pod("a", "api=1", ""));
    let state = world.controllers[0].ledger.request_state(&uid("a"));
    assert_eq!(
        state,
        Some(RequestState::Waiting(Some(Cause::NoDecay(limit("api")))))
    );
    assert_eq!(
        (status(&world).units(), status(&world).last_token > Token(0)),
        (0, true)
    );
    world
        .server
        .edit_spec(&limit("api"), |spec| spec.decay = Some(decay(1, 1)));
    world.drain();
    assert!(world.server.pods[&uid("a")].is_gate_open());
}

#[test]
fn workers_have_the_decay_of_their_family_or_none() {
    let family = |decay| LimitSpec {
        family: Some(FamilySpec {
            label: "worker".into(),
            overrides: Default::default(),
            workers_max: 5,
            idle: Span::seconds(1),
        }),
        decay,
        ..limit_spec(2)
    };
    let mut world = World::new(1, 0, 1);
    world
        .server
        .create_limit(limit("api"), family(Some(decay(1, 30))));
    world.server.create_limit(limit("plain"), family(None));
    world.drain();
    submit(&mut world, rate_claim("plain", "plain:w1=1"));
    assert_eq!(phase(&world, &uid("plain")), Some(ClaimPhase::Denied));
    for name in ["a", "b", "c"] {
        let mut view = rate_pod(name, "api=1", "");
        view.labels = Arc::new([("worker".into(), "w1".into())].into());
        submit(&mut world, view);
    }
    world.settle(1);
    let pods = world.server.pods.values();
    assert_eq!(pods.filter(|it| it.granted.is_some()).count(), 2);
    // The idle limit is not deleted while slots await refill, because a new limit would allow
    // another burst.
    world.server.delete_pod(&uid("c"));
    world.settle(50);
    assert!(world.server.limits.contains_key(&limit("api--w1")));
    world.settle(15);
    assert!(!world.server.limits.contains_key(&limit("api--w1")));
}

#[test]
fn a_rate_claim_holds_nothing_after_its_take() {
    let mut world = world(3, decay(1, 3600));
    submit(&mut world, rate_claim("c", "api=2"));
    let granted = world.server.pods[&uid("c")].granted.clone().unwrap();
    assert_eq!(granted.leases[0].amount, Amount::Rate(2));
    assert_eq!(taken_and_used(&world), (0, Some(2)));
    // The claim is not deleted before its holder has had time to read it, even after its lease
    // duration.
    world.settle(295);
    assert_eq!(phase(&world, &uid("c")), Some(ClaimPhase::Granted));
    world.settle(10);
    assert_eq!(phase(&world, &uid("c")), None);
    assert_eq!(taken_and_used(&world), (0, Some(2)));
}

#[test]
fn a_rate_claim_that_is_released_or_vanishes_leaves_no_lease() {
    let mut world = world(9, decay(1, 3600));
    submit(&mut world, rate_claim("released", "api=2"));
    release(&mut world, &uid("released"));
    world.drain();
    assert_eq!(phase(&world, &uid("released")), None);
    // The claim is deleted manually before the controller has observed the grant.
    world.server.put_pod(rate_claim("vanishes", "api=3"));
    while !world.server.pods[&uid("vanishes")].is_gate_open() {
        assert!(world.step());
    }
    assert_eq!(status(&world).units(), 3);
    world.server.delete_pod(&uid("vanishes"));
    world.settle(1);
    assert_eq!(taken_and_used(&world), (0, Some(5)));
}

#[test]
fn people_are_told_how_fast_slots_come_back() {
    let mut world = world(10, decay(2, 1));
    submit(&mut world, pod("holds", "api=10"));
    submit(&mut world, rate_pod("waits", "api=3", ""));
    world.settle(3);
    let events = world.events.join("\n");
    let expected =
        "limit ns/api has insufficient capacity for 3 more: 10 of 10 used, refilling 2 per second";
    assert!(events.contains(expected), "{events}");
}
