//! Tests for changes that happen while no controller is running, or before a controller has
//! reconciled them.

use crate::testing::harness::Harness;
use crate::testing::helpers::{harness, is_gate_open, status};
use crate::testing::server::limit;
use crate::testing::{limit_spec, pod};
use crate::*;

#[test]
fn unconfirmed_pod_counts_in_a_recreated_limit() {
    let mut harness = Harness::new(1, 0, 1);
    let spec = LimitSpec {
        release: ReleasePolicy::Confirmed,
        ..limit_spec(1)
    };
    harness.server.create_limit(limit("gpu"), spec.clone());
    let a = harness.server.put_pod(pod("a", "gpu=1")).uid;
    harness.settle_seconds(1);
    assert!(is_gate_open(&harness, &a));
    harness.controllers.clear();
    let mut view = harness.server.pods[&a].clone();
    view.node = Some("node-1".into());
    view.progress.phase = PodPhase::Terminal;
    view.progress.containers = Containers::SomeNotTerminated;
    view.progress.by_pod_gc = true;
    harness.server.put_pod(view);
    harness.server.delete_limit(&limit("gpu"));
    harness.server.create_limit(limit("gpu"), spec);
    let controller = harness.start();
    harness.controllers.push(controller);
    let b = harness.server.put_pod(pod("b", "gpu=1")).uid;
    harness.settle_seconds(60);
    assert!(
        !is_gate_open(&harness, &b),
        "the containers of a may still be running"
    );
}

#[test]
fn unconfirmed_slots_are_freed_when_the_gate_is_restored() {
    let mut harness = harness(&[("gpu", 1)]);
    let mut running = pod("a", "gpu=1");
    running.gates.ours = None;
    let a = harness.server.put_pod(running).uid;
    let is_unconfirmed = |harness: &Harness| {
        let limits = &harness.controllers[0].ledger.context.limits;
        limits
            .get(&limit("gpu"))
            .is_some_and(|it| it.is_unconfirmed(&a))
    };
    while !is_unconfirmed(&harness) {
        assert!(
            harness.step(),
            "slots are reserved until the pod has been read"
        );
    }
    // Simulate a restored backup.
    harness.server.put_pod(pod("a", "gpu=1"));
    harness.settle_seconds(5);
    assert!(is_gate_open(&harness, &a));
}

#[test]
fn status_without_taken_is_completed_once_per_controller() {
    let mut harness = harness(&[("gpu", 3)]);
    harness.server.put_pod(pod("a", "gpu=2"));
    harness.settle_seconds(10);
    assert_eq!(status(&harness, "gpu").taken, Some(2));

    // As an old CRD prunes it: another write would never help.
    let mut object = harness.server.limits[&limit("gpu")].clone();
    let mut pruned = status(&harness, "gpu").clone();
    pruned.taken = None;
    object.status = Parsed::Read(pruned.into());
    harness.server.put_limit(object);
    harness.settle_seconds(60);
    assert_eq!(status(&harness, "gpu").taken, None);

    // As after an upgrade, while the holder keeps running.
    harness.controllers = vec![harness.start()];
    harness.settle_seconds(10);
    assert_eq!(status(&harness, "gpu").taken, Some(2));
}
