//! Tests for fair sharing: the next grant goes to the waiting namespace that holds the fewest
//! slots.

use std::sync::Arc;

use crate::testing::harness::Harness;
use crate::testing::helpers::{
    create, harness_with_specs, is_gate_open, status, submit, terminate,
};
use crate::testing::rng::Rng;
use crate::testing::server::limit;
use crate::testing::{limit_spec, pod};
use crate::*;

fn fair(slots: u64) -> LimitSpec {
    LimitSpec {
        sharing: Sharing::Fair,
        admits: Admits::All,
        ..limit_spec(slots)
    }
}

fn harness(limits: &[(&str, u64)]) -> Harness {
    harness_with_specs(limits.iter().map(|it| (it.0, fair(it.1))))
}

fn submit_many(harness: &mut Harness, namespace: &str, count: usize, slots: &str) {
    for number in 0..count {
        submit(harness, namespace, &format!("{namespace}-{number}"), slots);
    }
    harness.settle_seconds(1);
}

fn running<'a>(
    harness: &'a Harness,
    namespace: &'a str,
) -> impl DoubleEndedIterator<Item = &'a RequestView> {
    let runs = move |pod: &&RequestView| {
        pod.namespace.as_str() == namespace
            && pod.is_gate_open()
            && pod.progress.phase == PodPhase::Live
    };
    harness.server.pods.values().filter(runs)
}

fn count(harness: &Harness, namespace: &str) -> usize {
    running(harness, namespace).count()
}

fn terminate_one(harness: &mut Harness, namespace: &str) {
    let first = running(harness, namespace).next();
    if let Some(uid) = first.map(|pod| pod.uid.clone()) {
        terminate(harness, &uid);
    }
    harness.settle_seconds(1);
}

fn status_message(harness: &Harness, uid: &str) -> String {
    let ledger = &harness.controllers[0].ledger;
    ledger
        .request_status(&uid.into(), |_| true)
        .unwrap()
        .message
}

#[test]
fn late_namespace_gets_free_slots_until_shares_are_equal() {
    let mut harness = harness(&[("gpu", 10)]);
    submit_many(&mut harness, "a", 200, "gpu=1");
    assert_eq!(count(&harness, "a"), 10, "a lone namespace gets all slots");
    submit_many(&mut harness, "b", 10, "gpu=1");
    for number in 1..=5 {
        terminate_one(&mut harness, "a");
        assert_eq!(
            (count(&harness, "a"), count(&harness, "b")),
            (10 - number, number)
        );
    }
    for namespace in ["a", "b", "b", "a", "a", "b"] {
        terminate_one(&mut harness, namespace);
        assert_eq!((count(&harness, "a"), count(&harness, "b")), (5, 5));
    }
}

#[test]
fn batched_grants_are_shared_fairly() {
    let mut harness = harness(&[]);
    submit_many(&mut harness, "a", 6, "gpu=1");
    submit(&mut harness, "a", "other-shape", "gpu=2");
    submit_many(&mut harness, "b", 6, "gpu=1");
    harness.server.create_limit(limit("gpu"), fair(6));
    harness.settle_seconds(5);
    assert_eq!((count(&harness, "a"), count(&harness, "b")), (3, 3));
}

#[test]
fn queue_is_listed_in_grant_order() {
    let mut harness = harness(&[("gpu", 4)]);
    submit_many(&mut harness, "a", 7, "gpu=1");
    submit_many(&mut harness, "b", 3, "gpu=1");
    terminate_one(&mut harness, "a");
    assert_eq!((count(&harness, "a"), count(&harness, "b")), (3, 1));
    let waiters = harness.controllers[0].ledger.waiters(&limit("gpu"));
    let names: Vec<&str> = waiters.iter().map(|it| it.name.as_str()).collect();
    assert_eq!(names, ["b-1", "b-2", "a-4", "a-5", "a-6"]);
    assert_eq!(
        status_message(&harness, "uid-a-5"),
        "limit ns/gpu is full; 4 of 4 slots are held, 3 by this namespace; 3 ahead, 2 of them \
         from namespaces that hold fewer slots; held in this namespace by a-1, a-2, a-3"
    );
    assert_eq!(
        status_message(&harness, "uid-b-2"),
        "limit ns/gpu is full; 4 of 4 slots are held, 1 by this namespace; 1 ahead; held in this namespace by b-0"
    );
}

#[test]
fn priority_outranks_fair_sharing() {
    let mut harness = harness(&[("gpu", 2)]);
    submit_many(&mut harness, "a", 2, "gpu=1");
    submit(&mut harness, "b", "humble", "gpu=1");
    let mut urgent = pod("urgent", "gpu=1");
    (urgent.namespace, urgent.priority) = ("a".into(), 1);
    harness.server.put_pod(urgent);
    harness.settle_seconds(1);
    terminate_one(&mut harness, "a");
    assert_eq!((count(&harness, "a"), count(&harness, "b")), (2, 0));
}

#[test]
fn large_request_retains_its_queue_position() {
    let mut harness = harness(&[("gpu", 6)]);
    submit(&mut harness, "a", "stays", "gpu=1");
    harness.settle_seconds(1);
    submit_many(&mut harness, "b", 40, "gpu=1");
    // `large` needs all the slots that `b` holds. Unless it kept its queue position, `b` would go
    // first as soon as `b` held nothing.
    let large = submit(&mut harness, "a", "large", "gpu=5");
    harness.settle_seconds(61);
    for _ in 0..5 {
        terminate_one(&mut harness, "b");
    }
    assert!(is_gate_open(&harness, &large));
}

#[test]
fn request_for_all_slots_is_not_starved() {
    for crashes in [false, true] {
        let mut harness = harness(&[("gpu", 6)]);
        for namespace in ["a", "b", "c"] {
            submit_many(&mut harness, namespace, 40, "gpu=1");
        }
        // `large` is older than all other waiting requests in its namespace.
        let mut large = pod("large", "gpu=6");
        (large.namespace, large.arrival) = ("a".into(), Micros(1_000_000_000_001));
        let large = harness.server.put_pod(large).uid;
        let mut rng = Rng::new(7);
        let mut rounds = 0;
        while !is_gate_open(&harness, &large) {
            rounds += 1;
            assert!(
                rounds < 60,
                "still waiting after {rounds} others terminated"
            );
            let namespace = ["a", "b", "c"][rng.roll(3) as usize];
            terminate_one(&mut harness, namespace);
            harness.settle_seconds(4);
            if crashes && rounds == 16 {
                harness.crash(0);
            }
        }
    }
}

/// Runs two namespaces that always have waiting requests, each for 1 to `largest` slots if
/// `is_mixed`, and otherwise for exactly `largest`. Returns the slots that each holds after each of
/// the final rounds.
fn competing_shares(seed: u64, largest: u64, is_mixed: bool) -> Vec<(u64, u64)> {
    let mut harness = Harness::new(seed, 0, 1);
    let spec = LimitSpec {
        order: Order::Backfill {
            reserve_after: Span(0),
        },
        ..fair(12)
    };
    harness.server.create_limit(limit("gpu"), spec);
    let mut rng = Rng::new(seed);
    let mut number = 0;
    let held = |harness: &Harness, namespace: &str| -> u64 {
        let entries = status(harness, "gpu").entries();
        let theirs = entries.filter(|it| it.namespace.as_str() == namespace);
        theirs.map(|it| it.amount.slots()).sum()
    };
    let mut rounds = Vec::new();
    for round in 0..120 {
        // `b` joins after 20 rounds.
        for namespace in ["a", "b"].iter().take(if round < 20 { 1 } else { 2 }) {
            let pods = harness.server.pods.values();
            let theirs = pods.filter(|it| it.namespace.as_str() == *namespace);
            for _ in theirs.filter(|it| !it.is_gate_open()).count()..4 {
                number += 1;
                let slots = if is_mixed {
                    1 + rng.roll(largest)
                } else {
                    largest
                };
                let (name, slots) = (format!("p{number}"), format!("gpu={slots}"));
                submit(&mut harness, namespace, &name, &slots);
            }
        }
        let victim = ["a", "b"][rng.roll(2) as usize];
        terminate_one(&mut harness, victim);
        if round >= 60 {
            rounds.push((held(&harness, "a"), held(&harness, "b")));
        }
    }
    rounds
}

#[test]
fn busy_namespaces_converge_to_equal_shares() {
    assert_equal_shares(3);
}

fn assert_equal_shares(seeds: u64) {
    for seed in 0..seeds {
        let largest = 1 + seed % 3;
        for (a, b) in competing_shares(seed, largest, false) {
            assert!(a.abs_diff(b) <= largest, "seed {seed}: {a} and {b}");
        }
        // Other holders terminate while a large request waits for enough free slots, so the shares
        // are equal only on average.
        let rounds = competing_shares(seed, 3, true);
        let [a, b] = [0, 1].map(|which| {
            let held = rounds.iter().map(|it| if which == 0 { it.0 } else { it.1 });
            held.sum::<u64>() / rounds.len() as u64
        });
        assert!(a.abs_diff(b) <= 2, "seed {seed}: {a} and {b} on average");
    }
}

#[test]
fn dominant_share_orders_requests_across_fair_limits() {
    let mut harness = harness(&[("gpu", 10), ("net", 2)]);
    let free = LimitSpec {
        admits: Admits::All,
        ..limit_spec(1)
    };
    harness.server.create_limit(limit("door"), free);
    // Half of `net` is more than four tenths of `gpu`.
    submit(&mut harness, "a", "a-net", "net=1");
    submit(&mut harness, "b", "b-gpu", "gpu=4");
    submit(&mut harness, "c", "holder", "door=1");
    harness.settle_seconds(1);
    submit(&mut harness, "a", "a-both", "gpu=1, net=1, door=1");
    submit(&mut harness, "b", "b-one", "gpu=1, door=1");
    // A request that names no fair limit is ordered as if its namespace held no slots.
    submit(&mut harness, "b", "b-none", "door=1");
    harness.settle_seconds(1);
    let waiters = harness.controllers[0].ledger.waiters(&limit("door"));
    let names: Vec<&str> = waiters.iter().map(|it| it.name.as_str()).collect();
    assert_eq!(names, ["b-none", "b-one", "a-both"]);
}

#[test]
fn worker_limits_share_fairly() {
    let mut harness = Harness::new(1, 0, 1);
    let family = LimitSpec {
        family: Some(crate::testing::random::family("worker")),
        ..fair(2)
    };
    harness.server.create_limit(limit("fam"), family);
    harness.settle_seconds(1);
    for (namespace, name) in [("a", "a1"), ("a", "a2"), ("a", "a3"), ("b", "b1")] {
        let mut view = pod(name, "fam=1");
        view.namespace = namespace.into();
        view.labels = Arc::new([("worker".into(), "w1".into())].into());
        create(&mut harness, view);
        harness.settle_seconds(1);
    }
    terminate_one(&mut harness, "a");
    assert_eq!((count(&harness, "a"), count(&harness, "b")), (1, 1));
}

#[test]
fn request_that_is_observed_after_a_release_does_not_overtake_its_namespace() {
    let mut harness = harness(&[("gpu", 1), ("net", 1)]);
    submit_many(&mut harness, "a", 3, "gpu=1");
    let mut late = pod("late", "gpu=1, net=1");
    (late.namespace, late.arrival) = ("a".into(), harness.server.clock);
    harness.settle_seconds(1);
    terminate_one(&mut harness, "a");
    harness.server.put_pod(late);
    harness.settle_seconds(1);
    let waiters = harness.controllers[0].ledger.waiters(&limit("gpu"));
    let names: Vec<&str> = waiters.iter().map(|it| it.name.as_str()).collect();
    assert_eq!(names, ["a-2", "late"]);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "is slow; .ci/long runs it"]
    fn busy_namespaces_converge_to_equal_shares_with_all_seeds() {
        assert_equal_shares(12);
    }
}

/// Returns a fair spec in which namespace `a` has this weight.
fn weighted(slots: u64, weight: u64) -> LimitSpec {
    let (weight, max) = (Some(weight), None);
    LimitSpec {
        namespace_shares: [("a".into(), NamespaceShare { weight, max })].into(),
        ..fair(slots)
    }
}

#[test]
fn weight_neither_reserves_nor_preempts_and_applies_to_each_worker() {
    let family = LimitSpec {
        family: Some(crate::testing::random::family("worker")),
        ..weighted(8, 3)
    };
    for (spec, slots) in [(weighted(8, 3), "gpu=1"), (family, "gpu:w=1")] {
        let mut harness = harness_with_specs([("gpu", spec)]);
        submit_many(&mut harness, "b", 30, slots);
        submit_many(&mut harness, "a", 30, slots);
        assert_eq!([count(&harness, "a"), count(&harness, "b")], [0, 8]);
        for _ in 0..10 {
            terminate_one(&mut harness, "b");
        }
        assert_eq!([count(&harness, "a"), count(&harness, "b")], [6, 2]);
    }
}

#[test]
fn message_names_only_the_requesters_own_share() {
    let mut spec = weighted(4, 3);
    let (weight, max) = (None, Some(1));
    spec.namespace_shares
        .insert("b".into(), NamespaceShare { weight, max });
    let mut harness = harness_with_specs([("gpu", spec)]);
    submit_many(&mut harness, "b", 1, "gpu=1");
    submit_many(&mut harness, "a", 2, "gpu=1");
    submit_many(&mut harness, "c", 1, "gpu=1");
    let uids = [("c", 1), ("a", 1), ("b", 1), ("b", 2)].map(|(namespace, slots)| {
        let name = format!("{namespace}-late-{slots}");
        let uid = submit(&mut harness, namespace, &name, &format!("gpu={slots}"));
        harness.settle_seconds(1);
        uid
    });

    let expected = [
        "1 by this namespace (weight 1); 1 ahead, 1 of them from namespaces that hold fewer slots per weight;",
        "2 by this namespace (weight 3); 0 ahead;",
        "has reached its share of limit ns/gpu; see its spec.namespaceShares.b.maxSlots (1);",
        "than this namespace may hold; request fewer, or raise spec.namespaceShares.b.maxSlots (1)",
    ];
    for (uid, expected) in uids.iter().zip(expected) {
        let message = status_message(&harness, uid.as_str());
        assert!(message.contains(expected), "{message}");
    }
}
