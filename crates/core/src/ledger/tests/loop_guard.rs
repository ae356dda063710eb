//! Tests that a reconcile loop suspends only the affected object, and only temporarily.

use crate::data::bounds::{LOOKS_UNCOUNTED, POOL_LOOKS_MAX, REQUEST_LOOKS_MAX};
use crate::ledger::loop_guard::ReconcileKey;
use crate::testing::helpers::{edit, is_gate_open, state, world};
use crate::testing::pod;
use crate::testing::server::limit;
use crate::testing::world::World;
use crate::*;

/// Returns a world with two paused limits.
fn paused() -> World {
    let mut world = world(&[("gpu", 20), ("db", 20)]);
    world.settle(1);
    set_mode(&mut world, Mode::Paused);
    world
}

fn set_mode(world: &mut World, mode: Mode) {
    for name in ["gpu", "db"] {
        edit(world, name, |spec| spec.mode = mode);
    }
    world.settle(2);
}

/// Simulates a buggy rule that keeps reconciling the same object within one pass.
fn reconcile_forever(world: &mut World, object: &ReconcileKey, max: usize) {
    let ledger = &mut world.controllers[0].ledger;
    let reconciles = (0..)
        .take_while(|_| ledger.may_reconcile(|| object.clone()))
        .count();
    assert!(reconciles <= LOOKS_UNCOUNTED + max, "{reconciles}");
}

#[test]
fn a_request_that_is_looked_at_endlessly_is_set_aside_for_a_while() {
    let mut world = paused();
    let mut create = |number: u32| {
        let view = pod(&format!("p{number}"), "gpu=1");
        world.server.put_pod(view).uid
    };
    let uids: Vec<Uid> = (1..10).map(&mut create).collect();
    world.settle(2);
    let key = ReconcileKey::Request(uids[6].clone());
    reconcile_forever(&mut world, &key, REQUEST_LOOKS_MAX);
    set_mode(&mut world, Mode::Active);
    let waiting: Vec<&Uid> = uids.iter().filter(|it| !is_gate_open(&world, it)).collect();
    assert_eq!(waiting, [&uids[6]], "only p7 is waiting");
    let endless = RequestState::Waiting(Some(Cause::Endless));
    assert_eq!(state(&world, &uids[6]), Some(endless));
    let reported = world.controllers[0].ledger.take_stats().endless;
    assert!(
        reported.iter().any(|it| it.contains("/p7 (")),
        "{reported:?}"
    );
    world.settle(10);
    let reported = |event: &String| event.starts_with("ControllerError ");
    assert!(world.events.iter().any(reported), "{:?}", world.events);
    // The bug does not recur after the suspension.
    world.settle(61);
    assert!(is_gate_open(&world, &uids[6]));
}

#[test]
fn a_limit_that_is_looked_at_endlessly_is_set_aside_for_a_while() {
    let mut world = paused();
    let key = ReconcileKey::Limit(limit("db"));
    reconcile_forever(&mut world, &key, POOL_LOOKS_MAX);
    set_mode(&mut world, Mode::Active);
    let gpu = world.server.put_pod(pod("a", "gpu=1")).uid;
    let db = world.server.put_pod(pod("b", "db=1")).uid;
    world.settle(5);
    assert!(is_gate_open(&world, &gpu));
    let quarantined = RequestState::Waiting(Some(Cause::Quarantined(limit("db"))));
    assert_eq!(state(&world, &db), Some(quarantined));
    world.settle(61);
    assert!(is_gate_open(&world, &db));
}
