//! Tests that a large request's reservation does not block the replacement of a service's pod.

use std::sync::Arc;

use crate::testing::helpers::{create, is_gate_open, terminate, world};
use crate::testing::pod;
use crate::testing::world::World;
use crate::*;

/// Creates a pod of a Deployment, whose name contains the template hash.
fn of_deployment(world: &mut World, name: &str) -> Uid {
    let hash = name.split('-').nth(1).unwrap();
    let mut view = pod(&format!("{name}-abcde"), "gpu=1");
    view.labels = Arc::new([("pod-template-hash".into(), hash.into())].into());
    create(world, view)
}

/// Returns a world in which two pods of the Deployment `web` hold all slots, and a large request
/// has waited long enough to reserve them.
fn reserved() -> (World, [Uid; 2], Uid) {
    let mut world = world(&[("gpu", 2)]);
    let web = ["web-1", "web-2"].map(|name| of_deployment(&mut world, name));
    world.settle(1);
    let large = create(&mut world, pod("large", "gpu=2"));
    world.settle(70);
    assert!(web.iter().all(|uid| is_gate_open(&world, uid)));
    (world, web, large)
}

#[test]
fn a_pod_of_a_service_is_replaced_in_spite_of_a_reservation() {
    let (mut world, web, large) = reserved();
    let other = of_deployment(&mut world, "api-1");
    terminate(&mut world, &web[0]);
    world.settle(2);
    assert!(
        !is_gate_open(&world, &other),
        "this pod is not a replacement"
    );
    let next = of_deployment(&mut world, "web-3");
    let more = of_deployment(&mut world, "web-4");
    world.settle(2);
    assert!(is_gate_open(&world, &next));
    // The service has regained its previous slots and gets no more.
    assert!(!is_gate_open(&world, &more));
    terminate(&mut world, &web[1]);
    world.settle(2);
    assert!(is_gate_open(&world, &more));
    assert!(!is_gate_open(&world, &large));
    // The service shuts down, so its pods are not replaced.
    for uid in [&next, &more] {
        terminate(&mut world, uid);
    }
    world.settle(2);
    assert!(is_gate_open(&world, &large));
}

#[test]
fn a_replacement_that_waits_during_a_change_of_leader_is_granted() {
    let (mut world, web, _) = reserved();
    terminate(&mut world, &web[0]);
    world.settle(2);
    // The new leader does not know that the pod is a replacement.
    let next = {
        world.controllers.clear();
        of_deployment(&mut world, "web-3")
    };
    world.server.clock.0 += 1_000_000;
    let fresh = world.start();
    world.controllers.push(fresh);
    world.settle(2);
    assert!(is_gate_open(&world, &next));
}

#[test]
fn a_pod_that_waits_for_a_reservation_is_told_for_whom_it_is() {
    let (mut world, web, _) = reserved();
    let other = of_deployment(&mut world, "api-1");
    terminate(&mut world, &web[0]);
    world.settle(5);
    assert!(!is_gate_open(&world, &other));
    let events = world
        .events
        .iter()
        .filter(|it| it.starts_with("SlotsReserved"));
    let events: Vec<&String> = events.collect();
    let expected = "capacity in limit ns/gpu is reserved for pod large, which requested 2;";
    assert!(
        events.iter().any(|it| it.contains(expected)),
        "{:?}",
        world.events
    );
}
