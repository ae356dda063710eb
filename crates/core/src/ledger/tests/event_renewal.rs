//! Tests that a waiting pod or Job has a true event for as long as it waits. The ages and rates are those in the manual.

use std::collections::BTreeMap;

use crate::testing::claim_helpers::claim;
use crate::testing::harness::Harness;
use crate::testing::helpers::{SUSPENDED, create, edit, harness, is_gate_open, terminate};
use crate::testing::{limit_spec, pod};
use crate::*;

pub(super) const MINUTE: u64 = 60;
pub(super) const HOUR: u64 = 60 * MINUTE;

/// Advances time, and returns the events with the second in which each was emitted.
pub(super) fn run(harness: &mut Harness, seconds: u64) -> Vec<(u64, String)> {
    let mut events = Vec::new();
    for second in 0..seconds {
        harness.drain();
        events.extend(harness.events.drain(..).map(|event| (second, event)));
        harness.advance_ms(1_000);
    }
    events
}

pub(super) fn assert_no_gap(events: &[(u64, String)], seconds: u64) {
    let times = events.iter().map(|event| event.0);
    let times: Vec<u64> = [0].into_iter().chain(times).chain([seconds]).collect();
    let gap = times.windows(2).map(|pair| pair[1] - pair[0]).max();
    assert!(gap < Some(40 * MINUTE), "{events:?}");
}

fn assert_reason(events: &[(u64, String)], reason: &str) {
    let has_reason = |event: &(u64, String)| event.1.starts_with(reason);
    assert!(events.iter().all(has_reason), "{events:?}");
}

#[test]
fn unchanged_wait_of_hours_always_has_an_event() {
    check_unchanged_wait(3);
}

#[test]
#[ignore = "is slow; tests/run runs it"]
fn unchanged_wait_of_a_day_always_has_an_event() {
    check_unchanged_wait(24);
}

fn check_unchanged_wait(hours: u64) {
    for (job, slots, reason) in [
        (None, "gpu", "WaitingForSlots"),
        (Some(SUSPENDED), "gpu", "WaitingForSlots"),
        (None, "typo", "LimitNotFound"),
    ] {
        let mut harness = harness(&[("gpu", 1)]);
        create(&mut harness, pod("holder", "gpu"));
        let mut view = pod("waiter", slots);
        view.job = job;
        create(&mut harness, view);
        harness.settle_seconds(15);
        harness.traffic = Some(Vec::new());

        let events = run(&mut harness, hours * HOUR);
        assert_no_gap(&events, hours * HOUR);
        assert_reason(&events, reason);
        assert!(events.len() as u64 <= 2 * hours + 1, "{}", events.len());
        let is_patch = |effect: &Effect| matches!(effect, Effect::Patch(_));
        assert!(!harness.traffic.unwrap().iter().any(is_patch));
    }
}

#[test]
fn changed_figures_are_reported_after_ten_minutes() {
    let mut harness = harness(&[("gpu", 1)]);
    let [first, ..] =
        ["first", "second", "third"].map(|name| create(&mut harness, pod(name, "gpu")));
    run(&mut harness, MINUTE);
    terminate(&mut harness, &first);

    let mut events = run(&mut harness, 20 * MINUTE);
    events.retain(|event| event.1.starts_with("WaitingForSlots"));
    let [(second, event)] = &events[..] else {
        panic!("{events:?}")
    };
    assert!((9 * MINUTE..10 * MINUTE).contains(second), "{second}");
    assert!(event.ends_with("0 ahead; held in this namespace by second"));
}

#[test]
fn event_moves_to_the_limit_that_still_blocks_the_request() {
    let mut harness = harness(&[("db", 1), ("gpu", 1)]);
    let gpu = create(&mut harness, pod("gpu-holder", "gpu"));
    create(&mut harness, pod("both", "db=1,gpu=1"));
    run(&mut harness, 5);

    create(&mut harness, pod("db-holder", "db"));
    assert_eq!(run(&mut harness, 30), [], "gpu is still full");

    terminate(&mut harness, &gpu);
    let events = run(&mut harness, 30);
    assert_eq!(events.len(), 1, "{events:?}");
    assert_reason(&events, "WaitingForSlots limit ns/db is full");
}

#[test]
fn two_limits_that_take_turns_cause_few_events() {
    let mut harness = harness(&[("db", 1), ("gpu", 1)]);
    let mut holder = create(&mut harness, pod("holder", "db"));
    let both = create(&mut harness, pod("both", "db=1,gpu=1"));

    let mut events = 0;
    for (turn, name) in ["gpu", "db"].into_iter().cycle().take(60).enumerate() {
        let mut next = pod(&format!("holder-{turn}"), name);
        next.priority = 1;
        let next = create(&mut harness, next);
        events += run(&mut harness, 1).len();
        terminate(&mut harness, &std::mem::replace(&mut holder, next));
        events += run(&mut harness, 9).len();
    }
    assert!(!is_gate_open(&harness, &both));
    assert!((3..=8).contains(&events), "{events}");
}

#[test]
fn renewal_retains_the_reason_of_a_rejected_write() {
    for (denied, reason) in [
        (vec![PatchKind::OpenGate], "RevealRefused"),
        (
            vec![PatchKind::OpenGate, PatchKind::RaiseAttempt],
            "AbortRefused",
        ),
    ] {
        let mut harness = harness(&[("gpu", 1)]);
        harness.denied = denied;
        create(&mut harness, pod("rejected", "gpu"));
        run(&mut harness, 5 * MINUTE);

        let events = run(&mut harness, 2 * HOUR);
        assert_no_gap(&events, 2 * HOUR);
        assert_reason(&events, reason);
    }
}

#[test]
fn claims_and_requests_that_stopped_waiting_get_no_renewal() {
    let mut harness = harness(&[("gpu", 0), ("db", 0)]);
    create(&mut harness, claim("claim-a", "gpu", 86_400));
    let granted = create(&mut harness, pod("granted", "db"));
    let finished = create(&mut harness, pod("finished", "gpu"));
    run(&mut harness, 29 * MINUTE);

    // Both renewals are queued, but not emitted.
    harness.controllers[0].ledger.set_event_backlog(true);
    assert_eq!(run(&mut harness, 5 * MINUTE), []);
    edit(&mut harness, "db", |spec| spec.capacity = 1);
    terminate(&mut harness, &finished);
    run(&mut harness, 5);
    assert!(is_gate_open(&harness, &granted));

    harness.controllers[0].ledger.set_event_backlog(false);
    let mut events = run(&mut harness, HOUR);
    events.retain(|event| !event.1.starts_with("ClaimEnded"));
    assert_eq!(events, []);
}

#[test]
fn new_leader_emits_one_event_for_each_waiting_pod() {
    let mut harness = harness(&[("gpu", 1)]);
    for name in ["holder", "first", "second"] {
        create(&mut harness, pod(name, "gpu"));
    }
    run(&mut harness, 25 * MINUTE);
    harness.crash(0);
    assert_eq!(run(&mut harness, 25 * MINUTE).len(), 2);
}

/// Returns the times of a new leader's events in queues of 20 pods that never move, in milliseconds, by position and queue.
fn events_of_queues(queues: u64, minutes: u64) -> BTreeMap<(u64, u64), Vec<u64>> {
    let mut harness = harness(&[]);
    let mut identities = BTreeMap::new();
    for queue in 0..queues {
        let name = format!("limit-{queue}");
        let key = LimitKey::new(LimitKind::Limit, "ns".into(), name.as_str().into());
        harness.server.create_limit(key, limit_spec(1));
        for position in 0..=20 {
            let view = pod(&format!("pod-{queue}-{position}"), &name);
            identities.insert(create(&mut harness, view), (position, queue));
        }
        harness.drain();
    }

    harness.crash(0);
    harness.drain();

    // The harness audits the whole ledger after each step, which would take minutes.
    let mut ledger = harness.ledger().clone();
    let start = ledger.context.now;
    let mut events: BTreeMap<(u64, u64), Vec<u64>> = BTreeMap::new();
    for elapsed in (0..minutes * MINUTE * 1_000).step_by(100) {
        let now = Now {
            tick: start.tick.after(Span(elapsed)),
            server: start.server.after(Span(elapsed)),
        };
        ledger.handle(now, Command::Tick);
        while let Some(effect) = ledger.poll_effect() {
            if let Effect::Event(event) = effect
                && let About::Request { uid, .. } = event.about
            {
                events.entry(identities[&uid]).or_default().push(elapsed);
            }
        }
    }
    events
}

fn longest_gap_minutes(times: &[u64], end_minutes: u64) -> u64 {
    let ends = times.iter().skip(1).copied().chain([end_minutes * 60_000]);
    let gaps = times.iter().zip(ends).map(|(start, end)| end - start);
    gaps.max().unwrap() / 60_000
}

#[test]
#[ignore = "checks thousands of pods for hours of virtual time; run with tests/run"]
fn three_thousand_pods_have_their_events_in_time_and_beyond_that_the_front_does() {
    const MINUTES: u64 = 150;
    for (queues, positions_in_time) in [(150, 20), (300, 3)] {
        let events = events_of_queues(queues, MINUTES);
        assert_eq!(events.len() as u64, queues * 20);

        for ((position, queue), times) in &events {
            assert!(
                times[0] <= (queues + 5) * 1_000,
                "20 first events per second: {times:?}"
            );
            let gap = longest_gap_minutes(times, MINUTES);
            assert!(
                gap < 40 || *position > positions_in_time,
                "{queues} queues: pod {position} of queue {queue} has {times:?}"
            );
        }

        let renewals = events.values().flat_map(|times| &times[1..]);
        let mut renewals: Vec<u64> = renewals.copied().collect();
        renewals.sort_unstable();
        assert!(
            renewals
                .windows(3)
                .all(|three| three[2] - three[0] >= 1_000)
        );
    }
}
