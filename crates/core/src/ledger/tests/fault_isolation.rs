//! Tests that a fault in one tenant or server does not block anything else.
//!
//! Covers unpatchable pods, continuously edited limits, incorrect clocks and full holder lists.

use crate::data::bounds::{CLOCK_SETTLES_AFTER, LEASES_MAX, RECOUNT_RAISES_IN_FLIGHT};
use crate::testing::harness::Harness;
use crate::testing::helpers::{
    create, edit, harness, has_terminated, is_gate_open, operator_release, state, status, submit,
    terminate,
};
use crate::testing::server::limit;
use crate::testing::{limit_spec, pod};
use crate::*;

const HOUR: u64 = 3_600_000_000;

fn key_in(namespace: &str, name: &str) -> LimitKey {
    LimitKey::new(LimitKind::Limit, namespace.into(), name.into())
}

/// Creates a gated pod that requests slots of limits in its own namespace.
fn pod_in(harness: &mut Harness, namespace: &str, name: &str, slots: &str) -> Uid {
    let mut view = pod(&format!("{namespace}-{name}"), slots);
    view.namespace = namespace.into();
    if let Ok(wants) = &mut view.parsed {
        let own = wants.mentions.iter().map(|it| Mention {
            limit: key_in(namespace, it.limit.name.as_str()),
            amount: it.amount,
        });
        wants.mentions = own.collect();
    }
    create(harness, view)
}

#[test]
fn misspelt_annotation_is_reported_once_and_the_pod_holds_nothing() {
    let mut harness = harness(&[("gpu", 1)]);
    let mut view = pod("typo", "");
    view.gates.ours = None;
    view.parsed = Err(InvalidRequest("no request".into()));
    view.unknown_annotation = Some("did you mean sluice.dev/slots?".into());
    harness.server.put_pod(view.clone());
    harness.settle_seconds(3);
    let last = harness.server.put_pod(view);
    harness.settle_seconds(3);
    let expected = ["UnknownAnnotation did you mean sluice.dev/slots?"];
    assert_eq!(harness.events, expected);
    assert_eq!(harness.server.pods[&last.uid], last);
}

#[test]
fn unpatchable_pods_do_not_block_other_namespaces() {
    let mut harness = Harness::new(1, 0, 1);
    for number in 0..2 * RECOUNT_RAISES_IN_FLIGHT {
        let uid = pod_in(&mut harness, "evil", &format!("p{number}"), "own=1");
        harness.unpatchable.push(uid);
    }
    let victim = pod_in(&mut harness, "good", "a", "gpu=1");
    harness.settle_seconds(1);
    harness
        .server
        .create_limit(key_in("evil", "own"), limit_spec(1));
    harness.settle_seconds(1);
    harness
        .server
        .create_limit(key_in("good", "gpu"), limit_spec(1));
    harness.settle_seconds(1);
    assert!(is_gate_open(&harness, &victim));
}

#[test]
fn unpatchable_pod_delays_its_limit_only_briefly() {
    let mut harness = Harness::new(1, 0, 1);
    let stuck: Vec<Uid> = (0..3 * RECOUNT_RAISES_IN_FLIGHT)
        .map(|number| submit(&mut harness, "ns", &format!("stuck{number}"), "gpu=1"))
        .collect();
    harness.unpatchable.clone_from(&stuck);
    let other = submit(&mut harness, "ns", "other", "gpu=1");
    harness.settle_seconds(1);
    harness.server.create_limit(limit("gpu"), limit_spec(1));
    harness.settle_seconds(3);
    assert!(!status(&harness, "gpu").fenced);
    harness.settle_seconds(7);
    assert!(status(&harness, "gpu").fenced);
    assert!(is_gate_open(&harness, &other));
    assert_eq!(state(&harness, &stuck[0]), Some(RequestState::Aborting));
    // The stuck pods proceed as soon as they can be patched.
    harness.unpatchable.clear();
    terminate(&mut harness, &other);
    harness.settle_seconds(60);
    assert_eq!(
        stuck.iter().filter(|it| is_gate_open(&harness, it)).count(),
        1,
        "exactly one pod gets the slot"
    );
}

#[test]
fn operator_frees_the_slots_of_an_unpatchable_pod() {
    let mut harness = harness(&[("gpu", 1)]);
    let stuck = submit(&mut harness, "ns", "stuck", "gpu=1");
    harness.unpatchable.push(stuck.clone());
    harness.settle_seconds(80);
    let next = submit(&mut harness, "ns", "next", "gpu=1");
    harness.settle_seconds(5);
    assert!(!is_gate_open(&harness, &next));
    operator_release(&mut harness, "gpu", &stuck);
    harness.settle_seconds(35);
    assert!(is_gate_open(&harness, &next));
}

#[test]
fn frequently_edited_limit_still_grants() {
    let mut harness = Harness::new(1, 0, 1);
    let pods: Vec<Uid> = (0..100)
        .map(|number| submit(&mut harness, "ns", &format!("p{number}"), "gpu=1"))
        .collect();
    harness.settle_seconds(1);
    harness.server.create_limit(limit("gpu"), limit_spec(50));
    // Deliver messages slowly, so that no recount completes between two edits.
    for round in 0..40 {
        edit(&mut harness, "gpu", |spec| spec.capacity = 50 + round % 2);
        for _ in 0..60 {
            harness.step();
        }
        harness.advance_ms(2_000);
    }
    assert!(pods.iter().any(|uid| is_gate_open(&harness, uid)));
}

fn pod_with_timeout(harness: &mut Harness, name: &str, timeout: Span) -> Uid {
    let mut view = pod(name, "gpu=1");
    // Timestamps have a resolution of one second.
    view.arrival = Micros(harness.server.clock.0 / 1_000_000 * 1_000_000);
    if let Ok(wants) = &mut view.parsed {
        wants.timeout = Some(timeout);
        wants.fail_on_timeout = true;
    }
    harness.server.put_pod(view).uid
}

#[test]
fn pod_never_times_out_early() {
    let mut harness = harness(&[("gpu", 0)]);
    harness.advance_ms(900);
    let uid = pod_with_timeout(&mut harness, "a", Span::seconds(1));
    harness.drain();
    harness.advance_ms(950);
    harness.drain();
    assert!(!has_terminated(&harness, &uid));
    harness.settle_seconds(1);
    assert!(has_terminated(&harness, &uid));
}

#[test]
fn forward_clock_jump_fails_no_pod() {
    let mut harness = Harness::new(1, 0, 1);
    harness.server.create_limit(limit("gpu"), limit_spec(0));
    let before = pod_with_timeout(&mut harness, "before", Span::seconds(3_600));
    harness.settle_seconds(1);
    harness.server.clock.0 += 2 * HOUR;
    harness.settle_seconds(60);
    assert!(!has_terminated(&harness, &before));
    // The server's clock is correct when it timestamps this pod.
    harness.server.clock.0 -= 2 * HOUR;
    let during = pod_with_timeout(&mut harness, "during", Span::seconds(3_600));
    harness.server.clock.0 += 2 * HOUR;
    harness.settle_seconds(60);
    assert!(!has_terminated(&harness, &during));
    harness.server.clock.0 -= 2 * HOUR;
    harness.settle_seconds(3_500);
    let after = pod_with_timeout(&mut harness, "after", Span::seconds(3_600));
    harness.settle_seconds(200);
    let failed = [&before, &during, &after].map(|uid| has_terminated(&harness, uid));
    assert_eq!(failed, [true, true, false]);
}

#[test]
fn wait_before_a_failover_counts_towards_the_timeout() {
    let mut harness = Harness::new(1, 0, 1);
    harness.server.create_limit(limit("gpu"), limit_spec(0));
    let uid = pod_with_timeout(&mut harness, "a", Span::seconds(600));
    harness.settle_seconds(590);
    harness.crash(0);
    harness.settle_seconds(9);
    assert!(!has_terminated(&harness, &uid));
    harness.settle_seconds(CLOCK_SETTLES_AFTER.0 / 1000);
    assert!(has_terminated(&harness, &uid));
}

#[test]
#[ignore = "takes seconds; tests/run runs it"]
fn request_is_not_starved_while_the_lease_list_is_full() {
    let mut harness = harness(&[("big", LEASES_MAX as u64 + 50), ("small", 4)]);
    let big: Vec<Uid> = (0..LEASES_MAX)
        .map(|number| submit(&mut harness, "ns", &format!("big{number}"), "big=1"))
        .collect();
    harness.settle_seconds(4);
    let mut running = vec![submit(&mut harness, "ns", "small-first", "small=1")];
    harness.settle_seconds(1);
    let both = submit(&mut harness, "ns", "both", "big=1, small=4");
    // Both limits have steady turnover: each terminated holder is replaced by a new request.
    for (round, holder) in big.iter().take(90).enumerate() {
        terminate(&mut harness, holder);
        submit(&mut harness, "ns", &format!("more{round}"), "big=1");
        running.push(submit(
            &mut harness,
            "ns",
            &format!("small{round}"),
            "small=1",
        ));
        let runs = running.iter().position(|uid| is_gate_open(&harness, uid));
        if let Some(index) = runs {
            terminate(&mut harness, &running.remove(index));
        }
        harness.settle_seconds(1);
    }
    assert!(is_gate_open(&harness, &both));
}

#[test]
fn pod_that_was_released_while_gated_never_starts() {
    let mut harness = harness(&[("gpu", 1)]);
    let released = submit(&mut harness, "ns", "released", "gpu=1");
    harness.unpatchable.push(released.clone());
    harness.settle_seconds(10);
    operator_release(&mut harness, "gpu", &released);
    harness.settle_seconds(10);

    harness.unpatchable.clear();
    harness.settle_seconds(200);
    assert!(!is_gate_open(&harness, &released));
    let status = harness
        .ledger()
        .request_status(&released, |_| true)
        .unwrap();
    assert!(status.message.contains("delete it"), "{}", status.message);

    let next = submit(&mut harness, "ns", "next", "gpu=1");
    harness.settle_seconds(1);
    assert!(is_gate_open(&harness, &next));
}
