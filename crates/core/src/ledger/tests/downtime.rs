//! Tests for changes that happen while no controller is running, or before a controller has
//! reconciled them.

use crate::testing::helpers::{is_gate_open, world};
use crate::testing::server::limit;
use crate::testing::world::World;
use crate::testing::{limit_spec, pod};
use crate::*;

#[test]
fn a_pod_that_ended_without_proof_counts_in_a_limit_that_was_created_again() {
    let mut world = World::new(1, 0, 1);
    let spec = LimitSpec {
        release: ReleasePolicy::Confirmed,
        ..limit_spec(1)
    };
    world.server.create_limit(limit("gpu"), spec.clone());
    let a = world.server.put_pod(pod("a", "gpu=1")).uid;
    world.settle(1);
    assert!(is_gate_open(&world, &a));
    world.controllers.clear();
    let mut view = world.server.pods[&a].clone();
    view.node = Some("node-1".into());
    view.progress.phase = PodPhase::Terminal;
    view.progress.containers = Containers::SomeNotTerminated;
    view.progress.by_pod_gc = true;
    world.server.put_pod(view);
    world.server.delete_limit(&limit("gpu"));
    world.server.create_limit(limit("gpu"), spec);
    let controller = world.start();
    world.controllers.push(controller);
    let b = world.server.put_pod(pod("b", "gpu=1")).uid;
    world.settle(60);
    assert!(
        !is_gate_open(&world, &b),
        "the containers of a may still be running"
    );
}

#[test]
fn slots_kept_for_a_pod_that_may_run_are_free_when_its_gate_is_back() {
    let mut world = world(&[("gpu", 1)]);
    let mut running = pod("a", "gpu=1");
    running.gates.ours = None;
    let a = world.server.put_pod(running).uid;
    let is_unconfirmed = |world: &World| {
        let limits = &world.controllers[0].ledger.context.limits;
        limits
            .get(&limit("gpu"))
            .is_some_and(|it| it.is_unconfirmed(&a))
    };
    while !is_unconfirmed(&world) {
        assert!(
            world.step(),
            "slots are reserved until the pod has been read"
        );
    }
    // Simulate a restored backup.
    world.server.put_pod(pod("a", "gpu=1"));
    world.settle(5);
    assert!(is_gate_open(&world, &a));
}
