//! Tests the event about the timeout of a pod or Job. The times are those in the manual.

use super::event_renewal::{HOUR, MINUTE, assert_no_gap, run};
use crate::testing::harness::Harness;
use crate::testing::helpers::{
    SUSPENDED, create, edit, harness, has_terminated, is_gate_open, state, terminate,
};
use crate::testing::pod;
use crate::*;

fn with_timeout(seconds: u64, mut view: RequestView) -> RequestView {
    if let Ok(wants) = &mut view.parsed {
        wants.timeout = Some(Span::seconds(seconds));
    }
    view
}

/// Returns the seconds in which a `SlotTimeout` was emitted.
fn timeouts(events: &[(u64, String)]) -> Vec<u64> {
    events
        .iter()
        .filter(|(_, event)| event.starts_with("SlotTimeout"))
        .map(|(second, _)| *second)
        .collect()
}

/// Creates pods whose timeouts all expire after 30 seconds.
fn burst(harness: &mut Harness, pods: usize) -> Vec<Uid> {
    (0..pods)
        .map(|index| create(harness, with_timeout(30, pod(&format!("p{index}"), "gpu"))))
        .collect()
}

#[test]
fn wait_of_hours_has_one_timeout_and_always_a_current_event() {
    check_wait_after_timeout(3);
}

#[test]
#[ignore = "is slow; tests/run runs it"]
fn wait_of_a_day_has_one_timeout_and_always_a_current_event() {
    check_wait_after_timeout(24);
}

fn check_wait_after_timeout(hours: u64) {
    for job in [None, Some(SUSPENDED)] {
        let mut harness = harness(&[("gpu", 1)]);
        let [first, _] = ["first", "second"].map(|name| create(&mut harness, pod(name, "gpu")));
        harness.settle_seconds(3);
        harness.events.clear();
        let mut view = with_timeout(30, pod("late", "gpu"));
        view.job = job;
        create(&mut harness, view);
        assert_eq!(timeouts(&run(&mut harness, MINUTE)), [30]);
        terminate(&mut harness, &first);
        run(&mut harness, 5);

        let events = run(&mut harness, hours * HOUR);
        assert_no_gap(&events, hours * HOUR);
        assert!(events[0].0 <= 10 * MINUTE, "{events:?}");
        let current = "WaitingForSlots limit ns/gpu is full; 1 of 1 slots are held, 0 ahead; \
                       held in this namespace by second";
        assert!(
            events.iter().all(|(_, event)| event == current),
            "{events:?}"
        );
    }
}

#[test]
fn renewed_problem_remains_a_warning_after_a_timeout() {
    let mut harness = harness(&[]);
    create(&mut harness, with_timeout(30, pod("late", "typo")));
    run(&mut harness, MINUTE);

    let mut ledger = harness.ledger().clone();
    let mut now = ledger.context.now;
    let mut events = Vec::new();
    for _ in 0..HOUR {
        now.tick = now.tick.after(Span::seconds(1));
        ledger.handle(now, Command::Tick);
        while let Some(effect) = ledger.poll_effect() {
            if let Effect::Event(event) = effect {
                events.push((event.reason, event.warning));
            }
        }
    }
    assert_eq!(events, [("LimitNotFound", true); 2]);
}

#[test]
fn new_leader_skips_timeouts_that_expired_over_ten_minutes_ago() {
    // The shortest timeout expires again before the new leader trusts the creation timestamp.
    for timeout in [5, HOUR] {
        for (expired_for, expected) in [(9 * MINUTE, 1), (11 * MINUTE, 0)] {
            let mut harness = harness(&[("gpu", 0)]);
            create(&mut harness, with_timeout(timeout, pod("late", "gpu")));
            run(&mut harness, timeout + expired_for);

            harness.crash(0);
            let events = run(&mut harness, HOUR);
            assert_eq!(timeouts(&events).len(), expected, "{timeout}: {events:?}");
            assert_no_gap(&events, HOUR);
        }
    }
}

#[test]
fn burst_of_timeouts_is_delayed_and_leaves_tokens_for_first_events() {
    let mut harness = harness(&[("gpu", 1)]);
    create(&mut harness, pod("holder", "gpu"));
    burst(&mut harness, 100);
    run(&mut harness, 28);
    for index in 0..15 {
        create(&mut harness, pod(&format!("new-{index}"), "typo"));
    }

    let events = run(&mut harness, 2 * MINUTE);
    assert_eq!(timeouts(&events).len(), 100);
    let first_events = events
        .iter()
        .filter(|(second, event)| *second == 2 && event.starts_with("LimitNotFound"));
    assert_eq!(first_events.count(), 15);
}

#[test]
fn grant_cancels_a_delayed_timeout() {
    let mut harness = harness(&[("gpu", 0)]);
    let pods = burst(&mut harness, 100);
    let reported = timeouts(&run(&mut harness, 31)).len();
    assert!((1..100).contains(&reported), "{reported}");

    edit(&mut harness, "gpu", |spec| spec.capacity = 100);
    assert_eq!(timeouts(&run(&mut harness, 2 * MINUTE)), []);
    assert!(pods.iter().all(|uid| is_gate_open(&harness, uid)));
}

#[test]
fn burst_of_timeouts_does_not_delay_a_failure() {
    let mut harness = harness(&[("gpu", 0)]);
    burst(&mut harness, 100);
    let mut view = with_timeout(30, pod("z", "gpu"));
    if let Ok(wants) = &mut view.parsed {
        wants.fail_on_timeout = true;
    }
    create(&mut harness, view);

    let events = run(&mut harness, 31);
    let is_failure = |(_, event): &(u64, String)| event.contains("the pod fails");
    assert!(events.iter().any(is_failure), "{events:?}");
}

#[test]
fn every_failure_in_a_burst_has_one_event_and_leaves_tokens_for_other_events() {
    for job in [None, Some(SUSPENDED)] {
        let mut harness = harness(&[("gpu", 0)]);
        for index in 0..300 {
            let mut view = with_timeout(30, pod(&format!("p{index}"), "gpu"));
            view.job = job;
            view.parsed.as_mut().unwrap().fail_on_timeout = true;
            create(&mut harness, view);
        }
        run(&mut harness, 28);
        create(&mut harness, pod("new", "typo"));

        let events = run(&mut harness, 2 * MINUTE);
        assert_eq!(timeouts(&events).len(), 300);
        let is_prompt =
            |(second, event): &(u64, String)| *second == 2 && event.starts_with("LimitNotFound");
        assert!(events.iter().any(is_prompt), "{events:?}");
    }
}

/// Creates a pod that fails after 30 seconds.
fn failing_pod(harness: &mut Harness) -> Uid {
    let mut view = with_timeout(30, pod("late", "gpu"));
    view.parsed.as_mut().unwrap().fail_on_timeout = true;
    create(harness, view)
}

#[test]
fn late_version_of_a_failed_pod_causes_no_event_and_no_patch() {
    let sources: [fn(Box<RequestView>) -> Command; 3] = [
        Command::RequestSeen,
        Command::RequestRelisted,
        Command::RequestFound,
    ];
    for source in sources {
        for is_deleted in [false, true] {
            let mut harness = harness(&[("gpu", 0)]);
            let uid = failing_pod(&mut harness);
            run(&mut harness, 30);
            while harness.server.pods[&uid].attempt != Some(Attempt::TimedOut) {
                assert!(harness.step());
            }
            let late = Box::new(harness.server.pods[&uid].clone());
            assert_eq!(timeouts(&run(&mut harness, 1)).len(), 1);
            assert_eq!(state(&harness, &uid), None);
            if is_deleted {
                harness.server.pods.remove(&uid);
            }

            harness.traffic = Some(Vec::new());
            let ledger = &mut harness.controllers[0].ledger;
            ledger.handle(ledger.context.now, source(late));
            // Reads fail for longer than the delay of a wait's first event.
            harness.forbidden.push(uid.clone());
            assert_eq!(run(&mut harness, 15), []);
            harness.forbidden.clear();
            assert_eq!(run(&mut harness, MINUTE), []);

            assert_eq!(state(&harness, &uid), None);
            let is_patch = |effect: &Effect| matches!(effect, Effect::Patch(_));
            assert!(!harness.traffic.unwrap().iter().any(is_patch));
        }
    }
}

#[test]
fn failure_needs_one_read_of_the_pod() {
    let mut harness = harness(&[("gpu", 0)]);
    let uid = failing_pod(&mut harness);
    harness.traffic = Some(Vec::new());
    run(&mut harness, 31);

    assert!(has_terminated(&harness, &uid));
    let is_read = |effect: &&Effect| matches!(effect, Effect::ReadRequest { .. });
    assert_eq!(harness.traffic.unwrap().iter().filter(is_read).count(), 1);
}

#[test]
fn new_leader_completes_and_reports_a_failure() {
    let mut harness = harness(&[("gpu", 0)]);
    let uid = failing_pod(&mut harness);
    run(&mut harness, 30);
    while harness.server.pods[&uid].attempt != Some(Attempt::TimedOut) {
        assert!(harness.step());
    }

    harness.crash(0);
    assert_eq!(timeouts(&run(&mut harness, MINUTE)), [0]);
    assert!(has_terminated(&harness, &uid));
}
