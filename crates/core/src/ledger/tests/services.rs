//! Tests that a large request's reservation does not block the replacement of a service's pod.

use std::sync::Arc;

use crate::testing::harness::Harness;
use crate::testing::helpers::{create, harness, is_gate_open, terminate};
use crate::testing::pod;
use crate::*;

/// Creates a pod of a Deployment, whose name contains the template hash.
fn deployment_pod(harness: &mut Harness, name: &str) -> Uid {
    let hash = name.split('-').nth(1).unwrap();
    let mut view = pod(&format!("{name}-abcde"), "gpu=1");
    view.labels = Arc::new([("pod-template-hash".into(), hash.into())].into());
    create(harness, view)
}

/// Returns a harness in which two pods of the Deployment `web` hold all slots, and a large request
/// has waited long enough to reserve them.
fn reserved() -> (Harness, [Uid; 2], Uid) {
    let mut harness = harness(&[("gpu", 2)]);
    let web = ["web-1", "web-2"].map(|name| deployment_pod(&mut harness, name));
    harness.settle(1);
    let large = create(&mut harness, pod("large", "gpu=2"));
    harness.settle(70);
    assert!(web.iter().all(|uid| is_gate_open(&harness, uid)));
    (harness, web, large)
}

#[test]
fn replacement_pod_bypasses_a_reservation() {
    let (mut harness, web, large) = reserved();
    let other = deployment_pod(&mut harness, "api-1");
    terminate(&mut harness, &web[0]);
    harness.settle(2);
    assert!(
        !is_gate_open(&harness, &other),
        "this pod is not a replacement"
    );
    let next = deployment_pod(&mut harness, "web-3");
    let more = deployment_pod(&mut harness, "web-4");
    harness.settle(2);
    assert!(is_gate_open(&harness, &next));
    // The service has regained its previous slots and gets no more.
    assert!(!is_gate_open(&harness, &more));
    terminate(&mut harness, &web[1]);
    harness.settle(2);
    assert!(is_gate_open(&harness, &more));
    assert!(!is_gate_open(&harness, &large));
    // The service shuts down, so its pods are not replaced.
    for uid in [&next, &more] {
        terminate(&mut harness, uid);
    }
    harness.settle(2);
    assert!(is_gate_open(&harness, &large));
}

#[test]
fn replacement_is_granted_across_a_failover() {
    let (mut harness, web, _) = reserved();
    terminate(&mut harness, &web[0]);
    harness.settle(2);
    // The new leader does not know that the pod is a replacement.
    let next = {
        harness.controllers.clear();
        deployment_pod(&mut harness, "web-3")
    };
    harness.server.clock.0 += 1_000_000;
    let fresh = harness.start();
    harness.controllers.push(fresh);
    harness.settle(2);
    assert!(is_gate_open(&harness, &next));
}

#[test]
fn reservation_event_names_the_reserving_request() {
    let (mut harness, web, _) = reserved();
    let other = deployment_pod(&mut harness, "api-1");
    terminate(&mut harness, &web[0]);
    harness.settle(5);
    assert!(!is_gate_open(&harness, &other));
    let events = harness
        .events
        .iter()
        .filter(|it| it.starts_with("SlotsReserved"));
    let events: Vec<&String> = events.collect();
    let expected = "capacity in limit ns/gpu is reserved for pod large, which requested 2;";
    assert!(
        events.iter().any(|it| it.contains(expected)),
        "{:?}",
        harness.events
    );
}
