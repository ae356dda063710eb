//! Tests for only-latest requests: the newest pod or claim with a name supersedes the older waiting
//! ones.

use crate::testing::claim_helpers::phase;
use crate::testing::harness::Harness;
use crate::testing::helpers::{harness, has_terminated, is_gate_open, terminate};
use crate::testing::server::limit;
use crate::testing::{claim, limit_spec, pod};
use crate::*;

/// Returns a harness in which a pod holds the only slot of `gpu`.
fn full_harness() -> (Harness, Uid) {
    let mut harness = Harness::new(1, 0, 1);
    harness.server.create_limit(limit("gpu"), limit_spec(1));
    let holder = harness.server.put_pod(pod("holder", "gpu=1")).uid;
    harness.settle_seconds(1);
    assert!(is_gate_open(&harness, &holder));
    (harness, holder)
}

/// Creates a request with the only-latest name `name`, arriving `seconds` after the previous one.
fn create(harness: &mut Harness, mut view: RequestView, name: &str, seconds: u64) -> Uid {
    harness.server.clock.0 += seconds * 1_000_000;
    // Timestamps have a resolution of one second.
    view.arrival = Micros(harness.server.clock.0 / 1_000_000 * 1_000_000);
    if let Ok(wants) = &mut view.parsed {
        wants.only_latest = Some(name.into());
    }
    harness.server.put_pod(view).uid
}

fn deploy(harness: &mut Harness, name: &str, seconds: u64) -> Uid {
    create(harness, pod(name, "gpu=1"), "deploy", seconds)
}

fn has_failed(harness: &Harness, uid: &Uid) -> bool {
    has_terminated(harness, uid) && !is_gate_open(harness, uid)
}

fn failed(harness: &Harness, uids: &[Uid]) -> Vec<bool> {
    uids.iter().map(|uid| has_failed(harness, uid)).collect()
}

#[test]
fn only_the_newest_waiting_request_runs() {
    for seconds in [0, 1] {
        let (mut harness, holder) = full_harness();
        let all: Vec<Uid> = ["a", "b", "c", "d"]
            .map(|name| {
                let uid = deploy(&mut harness, name, seconds);
                harness.drain();
                uid
            })
            .into();
        let other = create(&mut harness, pod("other", "gpu=1"), "test", 1);
        let mut foreign = pod("abroad", "gpu=1");
        foreign.namespace = "elsewhere".into();
        let foreign = create(&mut harness, foreign, "deploy", 1);
        harness.settle_seconds(2);
        assert_eq!(failed(&harness, &all), [true, true, true, false]);
        assert_eq!(failed(&harness, &[other, foreign]), [false, false]);
        terminate(&mut harness, &holder);
        harness.settle_seconds(2);
        assert!(is_gate_open(&harness, &all[3]));
    }
}

#[test]
fn new_controller_supersedes_older_requests() {
    for seconds in [0, 1] {
        let (mut harness, _) = full_harness();
        harness.controllers.clear();
        let all = ["a", "b", "c", "d"].map(|name| deploy(&mut harness, name, seconds));
        let controller = harness.start();
        harness.controllers.push(controller);
        harness.settle_seconds(20);
        assert_eq!(failed(&harness, &all), [true, true, true, false]);
    }
}

#[test]
fn pods_and_claims_supersede_each_other() {
    let (mut harness, _) = full_harness();
    let first = create(&mut harness, claim("first", "gpu=1"), "deploy", 1);
    harness.settle_seconds(5);
    let second = deploy(&mut harness, "second", 1);
    harness.settle_seconds(1);
    assert_eq!(phase(&harness, &first), Some(ClaimPhase::Denied));
    let third = create(&mut harness, claim("third", "gpu=1"), "deploy", 1);
    harness.settle_seconds(1);
    assert!(has_failed(&harness, &second));
    assert_eq!(phase(&harness, &third), Some(ClaimPhase::Pending));
}

#[test]
fn claims_of_unknown_order_all_wait() {
    let (mut harness, _) = full_harness();
    harness.controllers.clear();
    let older = create(&mut harness, claim("older", "gpu=1"), "deploy", 1);
    let newer = create(&mut harness, claim("newer", "gpu=1"), "deploy", 0);
    // A previous controller wrote a waiting reason to the older claim, which therefore has the
    // higher version.
    let mut view = harness.server.pods[&older].clone();
    view.claim.as_mut().unwrap().explained = true;
    harness.server.put_pod(view);
    let controller = harness.start();
    harness.controllers.push(controller);
    harness.settle_seconds(20);
    for uid in [&older, &newer] {
        assert_eq!(phase(&harness, uid), Some(ClaimPhase::Pending));
    }
}

#[test]
fn ungrantable_request_supersedes_nothing() {
    let (mut harness, _) = full_harness();
    let old = deploy(&mut harness, "old", 1);
    create(&mut harness, pod("too-large", "gpu=2"), "deploy", 1);
    create(
        &mut harness,
        pod("careless", "gpu=1, nowhere=1"),
        "deploy",
        1,
    );
    let mut gated = pod("gated", "gpu=1");
    gated.gates.others = true;
    create(&mut harness, gated, "deploy", 1);
    harness.settle_seconds(20);
    assert!(!has_failed(&harness, &old));
    // Now one of the newer requests can be granted.
    harness.server.create_limit(limit("nowhere"), limit_spec(1));
    harness.settle_seconds(3);
    assert!(has_failed(&harness, &old));
}

#[test]
fn holders_are_unaffected_and_superseding_is_permanent() {
    let mut harness = harness(&[("gpu", 1)]);
    let runs = deploy(&mut harness, "runs", 1);
    harness.settle_seconds(1);
    let waits = deploy(&mut harness, "waits", 1);
    let newest = deploy(&mut harness, "newest", 1);
    harness.settle_seconds(1);
    assert!(!has_terminated(&harness, &runs));
    assert!(has_failed(&harness, &waits));
    harness.server.delete_pod(&newest);
    terminate(&mut harness, &runs);
    harness.settle_seconds(2);
    assert!(has_failed(&harness, &waits) && !is_gate_open(&harness, &waits));
}

#[test]
fn next_leader_fails_a_superseded_pod() {
    let (mut harness, _) = full_harness();
    let old = deploy(&mut harness, "old", 1);
    harness.settle_seconds(1);
    harness.denied.push(PatchKind::Fail);
    deploy(&mut harness, "new", 1);
    harness.settle_seconds(1);
    assert_eq!(harness.server.pods[&old].attempt, Some(Attempt::TimedOut));
    assert!(!has_failed(&harness, &old));
    harness.crash(0);
    harness.denied.clear();
    harness.settle_seconds(1);
    assert!(has_failed(&harness, &old));
}
