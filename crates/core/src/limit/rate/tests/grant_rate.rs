//! Tests for the grant rate, and how releases, failovers, lost responses and edits affect it.

use super::*;

#[test]
fn grants_follow_the_rate_exactly_after_a_burst() {
    let mut harness = harness(10, decay(2, 1));
    for number in 0..120 {
        submit(
            &mut harness,
            rate_pod(&format!("p{number:03}"), "api=1", ""),
        );
    }
    assert_eq!(opened(&harness), 10);
    for half in 1..=80 {
        run_for(&mut harness, 490);
        assert_eq!(
            opened(&harness),
            9 + half,
            "just before {half} half-seconds"
        );
        run_for(&mut harness, 10);
        assert_eq!(opened(&harness), 10 + half, "after {half} half-seconds");
    }
}

/// With 10 slots at 2/s and one attempt every 0.45 s, Prefect grants only 50 of 89 attempts.
#[test]
fn attempts_slower_than_the_rate_are_all_granted() {
    let mut harness = harness(10, decay(2, 1));
    for number in 0..89 {
        submit(&mut harness, rate_pod(&format!("p{number}"), "api=1", ""));
        let view = &harness.server.pods[&uid(&format!("p{number}"))];
        assert!(view.is_gate_open(), "attempt {number}");
        run_for(&mut harness, 450);
    }
}

/// In Prefect, releasing 4 slots also freed the slots of two other holders.
#[test]
fn release_refills_only_its_own_slots_once() {
    let mut harness = harness(10, decay(1, 10));
    submit(&mut harness, pod("four", "api=4"));
    submit(&mut harness, pod("three", "api=3"));
    submit(&mut harness, pod("two", "api=2"));
    // Held slots never drain.
    run_for(&mut harness, 60_000);
    assert_eq!((status(&harness).in_use, status(&harness).level), (9, None));
    terminate(&mut harness, "four");
    let after = status(&harness);
    assert_eq!(after.in_use, 5, "the other holders keep their slots");
    assert_eq!(after.level.map(Level::slots), Some(4));
    submit(&mut harness, rate_pod("next", "api=2", ""));
    run_for(&mut harness, 9_980);
    assert_eq!(
        opened(&harness),
        3,
        "one slot was free, the second is not refilled yet"
    );
    run_for(&mut harness, 20);
    assert_eq!(opened(&harness), 4);
    // 4 + 2 taken and 1 refilled, then exactly one more every ten seconds.
    run_for(&mut harness, 50_000);
    assert_eq!(parts(&harness), 0);
    assert_eq!(status(&harness).in_use, 5);
}

#[test]
fn undelivered_take_is_refunded_immediately() {
    let mut harness = harness(5, decay(1, 60));
    harness.denied = vec![PatchKind::OpenGate];
    submit(&mut harness, rate_pod("refused", "api=5", ""));
    assert_eq!(
        status(&harness).slots(),
        5,
        "it is taken while the gate is being opened"
    );
    run_for(&mut harness, 2_000);
    harness.denied.clear();
    submit(&mut harness, rate_pod("next", "api=5", ""));
    run_for(&mut harness, 2_000);
    assert!(!harness.server.pods[&uid("refused")].is_gate_open());
    assert!(harness.server.pods[&uid("next")].is_gate_open());
    assert_eq!(
        taken_and_used(&harness).1,
        Some(5),
        "only the second take counts"
    );
}

#[test]
fn request_deleted_while_waiting_consumes_nothing() {
    let mut harness = harness(5, decay(1, 60));
    harness.denied = vec![PatchKind::OpenGate];
    submit(&mut harness, rate_pod("gone", "api=5", ""));
    harness.server.delete_pod(&uid("gone"));
    harness.denied.clear();
    harness.drain();
    run_for(&mut harness, 1_000);
    assert_eq!(taken_and_used(&harness), (0, None));
}

#[test]
fn new_leader_does_not_allow_a_second_burst() {
    let mut harness = harness(10, decay(2, 1));
    for number in 0..40 {
        submit(
            &mut harness,
            rate_pod(&format!("p{number:02}"), "api=1", ""),
        );
    }
    assert_eq!(opened(&harness), 10);
    // There is no leader for a minute, and the refill during that time is lost.
    harness.tick += 60_000;
    harness.crash(0);
    harness.drain();
    assert_eq!(opened(&harness), 10);
    run_for(&mut harness, 5_000);
    assert_eq!(opened(&harness), 20);
    // If the new leader starts immediately, almost no refill is lost.
    harness.crash(0);
    harness.drain();
    run_for(&mut harness, 5_000);
    assert!(
        (29..=30).contains(&opened(&harness)),
        "{}",
        opened(&harness)
    );
}

#[test]
fn drained_level_is_written_once() {
    let mut harness = harness(10, decay(10, 1));
    submit(&mut harness, rate_pod("a", "api=10", ""));
    assert!(status(&harness).level.is_some());
    let written = |harness: &Harness| harness.server.limits[&limit("api")].version;
    let version = written(&harness);
    run_for(&mut harness, 4_000);
    assert_eq!(written(&harness), version, "draining alone causes no write");
    run_for(&mut harness, 3_000);
    assert_eq!(status(&harness).level, None);
    let version = written(&harness);
    run_for(&mut harness, 60_000);
    assert_eq!(written(&harness), version, "once");
}

/// `kubectl get` can only display what was written.
#[test]
fn status_reports_the_refill_in_a_few_writes() {
    let mut harness = harness(100, decay(1, 1));
    submit(&mut harness, rate_pod("a", "api=100", ""));
    harness.settle_seconds(6);
    let version = |harness: &Harness| harness.server.limits[&limit("api")].version;
    let (mut writes, mut last) = (0, version(&harness));
    for _ in 0..110 {
        run_for(&mut harness, 1_000);
        writes += usize::from(version(&harness) != last);
        last = version(&harness);
        let ledger = &harness.controllers[0].ledger;
        let now = ledger.limits().next().unwrap().in_use;
        let reported = i64::try_from(status(&harness).taken.unwrap()).unwrap();
        assert!((now..=now + 11).contains(&reported), "{reported} for {now}");
        assert_eq!(status(&harness).in_use, 0, "nothing is held");
    }
    assert_eq!(status(&harness).taken, Some(0));
    assert!((9..=11).contains(&writes), "{writes}");
}

#[test]
fn lost_response_neither_drops_nor_doubles_a_take() {
    for lost in 0..4 {
        let mut harness = harness(10, decay(1, 3600));
        harness.server.put_pod(rate_pod("a", "api=3", ""));
        let mut writes = 0;
        // Lose each response once: for the write of the take, the patch that opens the gate, and
        // the write that adds the take to the level.
        for _ in 0..400 {
            let before = harness.server.log.len();
            harness.lose_next = writes == lost;
            if !harness.step() {
                harness.advance_ms(200);
            }
            writes += harness.server.log.len() - before;
        }
        harness.lose_next = false;
        harness.settle_seconds(2);
        assert_eq!(taken_and_used(&harness), (0, Some(3)), "lost {lost}");
        assert!(harness.server.pods[&uid("a")].is_gate_open());
    }
}

#[test]
fn decay_edit_preserves_the_level() {
    let mut harness = harness(10, decay(1, 10));
    submit(&mut harness, rate_pod("a", "api=10", ""));
    run_for(&mut harness, 5_000);
    assert_eq!(parts(&harness), 95_000, "9.5 slots of 10,000 parts");
    let edit = |harness: &mut Harness, to: Option<Decay>| {
        harness
            .server
            .edit_spec(&limit("api"), |spec| spec.decay = to);
        harness.drain();
    };
    edit(&mut harness, Some(decay(1, 7)));
    assert_eq!(parts(&harness), 66_500, "9.5 slots of 7,000 parts");
    edit(&mut harness, Some(decay(1, 3)));
    assert_eq!(parts(&harness), 28_500);
    // Without a decay nothing is refilled, and the level is ignored.
    edit(&mut harness, None);
    submit(&mut harness, pod("b", "api=10"));
    assert!(harness.server.pods[&uid("b")].is_gate_open());
    run_for(&mut harness, 20_000);
    terminate(&mut harness, "b");
    assert_eq!(
        parts(&harness),
        28_500,
        "slots held without a decay are free on release"
    );
    edit(&mut harness, Some(decay(2, 3)));
    run_for(&mut harness, 1_000);
    assert_eq!(parts(&harness), 26_500);
}

/// Returns a harness in which `api` and `other` are saturated, and refill at different moments.
fn two_busy_rates(other: Decay) -> Harness {
    let mut harness = harness(1, decay(3, 1));
    harness.server.create_limit(limit("other"), rated(1, other));
    harness.drain();
    for (name, request) in [("a", "api=1"), ("o", "other=1")] {
        submit(&mut harness, rate_pod(name, request, ""));
        run_for(&mut harness, 100);
    }
    submit(&mut harness, rate_pod("both", "api=1, other=1", ""));
    run_for(&mut harness, 10);
    for number in 0..100 {
        for (name, request) in [("a", "api=1"), ("o", "other=1")] {
            let name = format!("{name}{number:03}");
            submit(&mut harness, rate_pod(&name, request, ""));
        }
    }
    harness
}

#[test]
fn request_for_two_busy_rates_is_granted_at_the_slower_refill() {
    for (other, millis) in [(decay(3, 1), 400), (decay(7, 1), 400), (decay(1, 5), 5_100)] {
        let mut harness = two_busy_rates(other);
        run_for(&mut harness, millis);
        let is_open = harness.server.pods[&uid("both")].is_gate_open();
        assert!(is_open, "{other:?}");
    }
}

#[test]
fn request_that_waits_for_a_slow_rate_does_not_idle_a_fast_one() {
    let mut harness = two_busy_rates(decay(1, 20));
    run_for(&mut harness, 19_000);
    assert!(!harness.server.pods[&uid("both")].is_gate_open());
    assert!(opened(&harness) >= 2 + 56, "{}", opened(&harness));
}

#[test]
fn large_request_for_two_rates_is_not_starved_by_small_ones() {
    let mut harness = harness(6, decay(6, 1));
    let other = rated(6, decay(2, 1));
    harness.server.create_limit(limit("other"), other);
    harness.drain();
    submit(&mut harness, rate_pod("burst", "api=6, other=6", ""));
    submit(&mut harness, rate_pod("both", "api=4, other=5", ""));
    run_for(&mut harness, 10);
    for number in 0..100 {
        for (name, request) in [("a", "api=1"), ("o", "other=1")] {
            let name = format!("{name}{number:03}");
            submit(&mut harness, rate_pod(&name, request, ""));
        }
    }
    // Five slots of `other` take 2.5 s to refill.
    run_for(&mut harness, 2_400);
    assert!(!harness.server.pods[&uid("both")].is_gate_open());
    run_for(&mut harness, 300);
    assert!(harness.server.pods[&uid("both")].is_gate_open());
}
