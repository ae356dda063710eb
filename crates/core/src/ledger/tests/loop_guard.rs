//! Tests that a reconcile loop suspends only the affected object, and only temporarily.

use crate::data::bounds::{LIMIT_RECONCILES_MAX, LOOP_GUARD_THRESHOLD, REQUEST_RECONCILES_MAX};
use crate::ledger::loop_guard::ReconcileKey;
use crate::testing::harness::Harness;
use crate::testing::helpers::{edit, harness, is_gate_open, state};
use crate::testing::pod;
use crate::testing::server::limit;
use crate::*;

/// Returns a harness with two paused limits.
fn paused() -> Harness {
    let mut harness = harness(&[("gpu", 20), ("db", 20)]);
    harness.settle_seconds(1);
    set_mode(&mut harness, Mode::Paused);
    harness
}

fn set_mode(harness: &mut Harness, mode: Mode) {
    for name in ["gpu", "db"] {
        edit(harness, name, |spec| spec.mode = mode);
    }
    harness.settle_seconds(2);
}

/// Simulates a buggy rule that keeps reconciling the same object within one pass.
fn reconcile_forever(harness: &mut Harness, object: &ReconcileKey, max: usize) {
    let ledger = &mut harness.controllers[0].ledger;
    let reconciles = (0..)
        .take_while(|_| ledger.admit_reconcile(|| object.clone()))
        .count();
    assert!(reconciles <= LOOP_GUARD_THRESHOLD + max, "{reconciles}");
}

#[test]
fn reconcile_loop_suspends_a_request_temporarily() {
    let mut harness = paused();
    let mut create = |number: u32| {
        let view = pod(&format!("p{number}"), "gpu=1");
        harness.server.put_pod(view).uid
    };
    let uids: Vec<Uid> = (1..10).map(&mut create).collect();
    harness.settle_seconds(2);
    let key = ReconcileKey::Request(uids[6].clone());
    reconcile_forever(&mut harness, &key, REQUEST_RECONCILES_MAX);
    set_mode(&mut harness, Mode::Active);
    let waiting: Vec<&Uid> = uids
        .iter()
        .filter(|it| !is_gate_open(&harness, it))
        .collect();
    assert_eq!(waiting, [&uids[6]], "only p7 is waiting");
    let endless = RequestState::Waiting(Some(Cause::Endless));
    assert_eq!(state(&harness, &uids[6]), Some(endless));
    let reported = harness.controllers[0].ledger.take_stats().suspended;
    assert!(
        reported.iter().any(|it| it.contains("/p7 (")),
        "{reported:?}"
    );
    harness.settle_seconds(10);
    let reported = |event: &String| event.starts_with("ControllerError ");
    assert!(harness.events.iter().any(reported), "{:?}", harness.events);
    // The bug does not recur after the suspension.
    harness.settle_seconds(61);
    assert!(is_gate_open(&harness, &uids[6]));
}

#[test]
fn reconcile_loop_suspends_a_limit_temporarily() {
    let mut harness = paused();
    let key = ReconcileKey::Limit(limit("db"));
    reconcile_forever(&mut harness, &key, LIMIT_RECONCILES_MAX);
    set_mode(&mut harness, Mode::Active);
    let gpu = harness.server.put_pod(pod("a", "gpu=1")).uid;
    let db = harness.server.put_pod(pod("b", "db=1")).uid;
    harness.settle_seconds(5);
    assert!(is_gate_open(&harness, &gpu));
    let quarantined = RequestState::Waiting(Some(Cause::Quarantined(limit("db"))));
    assert_eq!(state(&harness, &db), Some(quarantined));
    harness.settle_seconds(61);
    assert!(is_gate_open(&harness, &db));
}
