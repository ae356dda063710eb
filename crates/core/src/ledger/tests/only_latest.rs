//! Tests for only-latest requests: the newest pod or claim with a name supersedes the older waiting
//! ones.

use crate::testing::claim_helpers::phase;
use crate::testing::helpers::{has_terminated, is_gate_open, terminate, world};
use crate::testing::server::limit;
use crate::testing::world::World;
use crate::testing::{claim, limit_spec, pod};
use crate::*;

/// Returns a world in which a pod holds the only slot of `gpu`.
fn full_world() -> (World, Uid) {
    let mut world = World::new(1, 0, 1);
    world.server.create_limit(limit("gpu"), limit_spec(1));
    let holder = world.server.put_pod(pod("holder", "gpu=1")).uid;
    world.settle(1);
    assert!(is_gate_open(&world, &holder));
    (world, holder)
}

/// Creates a request with the only-latest name `name`, arriving `seconds` after the previous one.
fn create(world: &mut World, mut view: RequestView, name: &str, seconds: u64) -> Uid {
    world.server.clock.0 += seconds * 1_000_000;
    // Timestamps have a resolution of one second.
    view.arrival = Micros(world.server.clock.0 / 1_000_000 * 1_000_000);
    if let Ask::Wants(wants) = &mut view.ask {
        wants.only_latest = Some(name.into());
    }
    world.server.put_pod(view).uid
}

fn deploy(world: &mut World, name: &str, seconds: u64) -> Uid {
    create(world, pod(name, "gpu=1"), "deploy", seconds)
}

fn has_failed(world: &World, uid: &Uid) -> bool {
    has_terminated(world, uid) && !is_gate_open(world, uid)
}

fn failed(world: &World, uids: &[Uid]) -> Vec<bool> {
    uids.iter().map(|uid| has_failed(world, uid)).collect()
}

#[test]
fn of_four_waiting_requests_of_one_name_only_the_newest_runs() {
    for seconds in [0, 1] {
        let (mut world, holder) = full_world();
        let all: Vec<Uid> = ["a", "b", "c", "d"]
            .map(|name| {
                let uid = deploy(&mut world, name, seconds);
                world.drain();
                uid
            })
            .into();
        let other = create(&mut world, pod("other", "gpu=1"), "test", 1);
        let mut foreign = pod("abroad", "gpu=1");
        foreign.namespace = "elsewhere".into();
        let foreign = create(&mut world, foreign, "deploy", 1);
        world.settle(2);
        assert_eq!(failed(&world, &all), [true, true, true, false]);
        assert_eq!(failed(&world, &[other, foreign]), [false, false]);
        terminate(&mut world, &holder);
        world.settle(2);
        assert!(is_gate_open(&world, &all[3]));
    }
}

#[test]
fn a_new_controller_also_lets_only_the_newest_request_wait() {
    for seconds in [0, 1] {
        let (mut world, _) = full_world();
        world.controllers.clear();
        let all = ["a", "b", "c", "d"].map(|name| deploy(&mut world, name, seconds));
        let controller = world.start();
        world.controllers.push(controller);
        world.settle(20);
        assert_eq!(failed(&world, &all), [true, true, true, false]);
    }
}

#[test]
fn pods_and_claims_of_one_name_replace_each_other() {
    let (mut world, _) = full_world();
    let first = create(&mut world, claim("first", "gpu=1"), "deploy", 1);
    world.settle(5);
    let second = deploy(&mut world, "second", 1);
    world.settle(1);
    assert_eq!(phase(&world, &first), Some(ClaimPhase::Denied));
    let third = create(&mut world, claim("third", "gpu=1"), "deploy", 1);
    world.settle(1);
    assert!(has_failed(&world, &second));
    assert_eq!(phase(&world, &third), Some(ClaimPhase::Pending));
}

#[test]
fn claims_of_the_same_second_all_wait_if_their_order_is_unknown() {
    let (mut world, _) = full_world();
    world.controllers.clear();
    let older = create(&mut world, claim("older", "gpu=1"), "deploy", 1);
    let newer = create(&mut world, claim("newer", "gpu=1"), "deploy", 0);
    // A previous controller wrote a waiting reason to the older claim, which therefore has the
    // higher version.
    let mut view = world.server.pods[&older].clone();
    view.claim.as_mut().unwrap().explained = true;
    world.server.put_pod(view);
    let controller = world.start();
    world.controllers.push(controller);
    world.settle(20);
    for uid in [&older, &newer] {
        assert_eq!(phase(&world, uid), Some(ClaimPhase::Pending));
    }
}

#[test]
fn a_newer_request_that_cannot_be_granted_now_ends_no_older_one() {
    let (mut world, _) = full_world();
    let old = deploy(&mut world, "old", 1);
    create(&mut world, pod("too-large", "gpu=2"), "deploy", 1);
    create(&mut world, pod("careless", "gpu=1, nowhere=1"), "deploy", 1);
    let mut gated = pod("gated", "gpu=1");
    gated.gates.others = true;
    create(&mut world, gated, "deploy", 1);
    world.settle(20);
    assert!(!has_failed(&world, &old));
    // Now one of the newer requests can be granted.
    world.server.create_limit(limit("nowhere"), limit_spec(1));
    world.settle(3);
    assert!(has_failed(&world, &old));
}

#[test]
fn a_holder_is_left_alone_and_a_request_that_has_ended_stays_ended() {
    let mut world = world(&[("gpu", 1)]);
    let runs = deploy(&mut world, "runs", 1);
    world.settle(1);
    let waits = deploy(&mut world, "waits", 1);
    let newest = deploy(&mut world, "newest", 1);
    world.settle(1);
    assert!(!has_terminated(&world, &runs));
    assert!(has_failed(&world, &waits));
    world.server.delete_pod(&newest);
    terminate(&mut world, &runs);
    world.settle(2);
    assert!(has_failed(&world, &waits) && !is_gate_open(&world, &waits));
}

#[test]
fn the_next_leader_fails_a_pod_whose_request_was_given_up() {
    let (mut world, _) = full_world();
    let old = deploy(&mut world, "old", 1);
    world.settle(1);
    world.denied.push(PatchKind::Fail);
    deploy(&mut world, "new", 1);
    world.settle(1);
    assert_eq!(world.server.pods[&old].attempt, Some(Attempt::TimedOut));
    assert!(!has_failed(&world, &old));
    world.crash(0);
    world.denied.clear();
    world.settle(1);
    assert!(has_failed(&world, &old));
}
