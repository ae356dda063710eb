//! Tests families in the situations that the model of the manual excludes: a lagging watch, rejected
//! and altered writes, and grant records from earlier releases.

use std::sync::Arc;

use crate::testing::claim_helpers::{claim, phase};
use crate::testing::harness::Harness;
use crate::testing::helpers::{create, edit, harness_with_specs, holders, is_gate_open, state};
use crate::testing::random::family;
use crate::testing::server::limit;
use crate::testing::{limit_spec, pod};
use crate::*;

fn family_spec(slots: SlotCount) -> LimitSpec {
    LimitSpec {
        family: Some(family("team")),
        ..limit_spec(slots)
    }
}

/// Returns a cluster with the family `gpu`, and the pod `a` on its worker `red`.
fn busy_family(slots: SlotCount) -> (Harness, Uid) {
    let mut harness = harness_with_specs([("gpu", family_spec(slots))]);
    let mut view = pod("a", "gpu");
    view.labels = Arc::new(Labels::new([("team", "red"), ("host", "big")]));
    let uid = create(&mut harness, view);
    harness.settle_seconds(1);
    assert!(is_gate_open(&harness, &uid));
    (harness, uid)
}

/// Hides the latest change from the watch.
fn lose_event(harness: &mut Harness) {
    harness.server.log.pop();
}

#[test]
fn missing_worker_is_not_ignored_before_the_watch_delivers_its_family() {
    let mut harness = harness_with_specs([]);
    harness.server.create_limit(limit("gpu"), family_spec(1));
    lose_event(&mut harness);

    let uids = ["a", "b"].map(|name| {
        let mut view = pod(name, "gpu:red");
        if let Ok(wants) = &mut view.parsed {
            wants.ignore_missing = true;
        }
        create(&mut harness, view)
    });
    harness.settle_seconds(5);

    assert_eq!(uids.map(|uid| is_gate_open(&harness, &uid)), [true, false]);
    assert_eq!(holders(&harness, "gpu--red"), ["a"]);
}

#[test]
fn claim_is_not_denied_before_the_watch_delivers_a_larger_family() {
    let (mut harness, _) = busy_family(1);
    edit(&mut harness, "gpu", |spec| spec.capacity = 3);
    lose_event(&mut harness);

    let uid = create(&mut harness, claim("c", "gpu:red=2", 60));
    harness.settle_seconds(5);
    assert_eq!(phase(&harness, &uid), Some(ClaimPhase::Granted));
}

#[test]
fn oversized_claim_on_a_new_worker_is_denied() {
    let mut harness = harness_with_specs([("gpu", family_spec(1))]);
    let uid = create(&mut harness, claim("c", "gpu:red=2", 60));
    harness.settle_seconds(5);
    assert_eq!(phase(&harness, &uid), Some(ClaimPhase::Denied));
}

#[test]
fn altered_worker_is_reported_and_updated_with_backoff() {
    let (mut harness, _) = busy_family(1);
    harness.alters_workers = true;
    harness.traffic = Some(Vec::new());
    edit(&mut harness, "gpu", |spec| spec.capacity = 2);
    let waiter = create(&mut harness, pod("b", "gpu:red"));
    harness.settle_seconds(10);

    let state = state(&harness, &waiter);
    let is_reported = matches!(
        state,
        Some(RequestState::Waiting(Some(Cause::ChildRefused(..))))
    );
    assert!(is_reported, "{state:?}");
    let traffic = harness.traffic.iter().flatten();
    let updates = traffic.filter(|effect| matches!(effect, Effect::WriteChild(_)));
    assert!(updates.count() < 20);

    harness.alters_workers = false;
    harness.settle_seconds(60);
    assert!(is_gate_open(&harness, &waiter));
}

#[test]
fn worker_of_an_invalid_family_grants_nothing() {
    let (mut harness, _) = busy_family(2);
    let mut family = harness.server.limits[&limit("gpu")].clone();
    family.spec = Parsed::Broken("spec.slots is -1".into());
    harness.server.put_limit(family);

    let waiter = create(&mut harness, pod("b", "gpu:red"));
    harness.settle_seconds(5);
    let cause = Cause::Quarantined(limit("gpu"));
    assert_eq!(
        state(&harness, &waiter),
        Some(RequestState::Waiting(Some(cause)))
    );
}

#[test]
fn holder_with_a_record_of_an_earlier_release_follows_its_family() {
    let (mut harness, uid) = busy_family(1);
    let mut view = harness.server.pods[&uid].clone();
    let granted = view.granted.as_mut().unwrap();
    let without_via = |lease: &GrantedLease| GrantedLease {
        via: None,
        ..lease.clone()
    };
    granted.leases = granted.leases.iter().map(without_via).collect();
    harness.server.put_pod(view);

    edit(&mut harness, "gpu", |spec| {
        spec.family = Some(family("host"))
    });
    harness.settle_seconds(5);
    assert_eq!(holders(&harness, "gpu--red"), ["a"]);
    assert_eq!(holders(&harness, "gpu--big"), ["a"]);

    edit(&mut harness, "gpu", |spec| spec.family = None);
    harness.settle_seconds(5);
    assert_eq!(holders(&harness, "gpu"), ["a"]);
}

#[test]
fn family_recounts_whenever_it_becomes_a_plain_limit() {
    let mut harness = harness_with_specs([("gpu", limit_spec(1))]);
    edit(&mut harness, "gpu", |spec| {
        spec.family = Some(family("team"))
    });
    let holder = create(&mut harness, pod("a", "gpu:red"));
    let waiter = create(&mut harness, pod("b", "gpu:red"));
    harness.settle_seconds(5);
    assert!(is_gate_open(&harness, &holder));

    // Another controller may have a grant for the waiter in flight, which only a raise voids.
    let before = harness.server.pods[&waiter].attempt;
    edit(&mut harness, "gpu", |spec| spec.family = None);
    harness.settle_seconds(5);
    assert!(harness.server.pods[&waiter].attempt > before);
}
