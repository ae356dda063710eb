//! Tests the events about a change between `WaitingForSlots` and `SlotsReserved`, and counts them in busy queues.

use std::collections::BTreeMap;

use super::event_renewal::{HOUR, MINUTE, run};
use super::wait_events::change;
use crate::testing::harness::Harness;
use crate::testing::helpers::{create, edit, harness_with_specs, is_gate_open, terminate};
use crate::testing::pod;
use crate::testing::scenario::spec;
use crate::*;

/// A limit of 3 slots that one pod holds, with a pod that needs 3 ahead of a pod that needs 1.
/// Returns the holder.
fn small_pod_behind_a_large_one() -> (Harness, Uid) {
    let mut harness = harness_with_specs([("gpu", spec("3", &["reserve=0"]))]);
    let [holder, ..] =
        [("holder", "gpu=3"), ("large", "gpu=3"), ("small", "gpu")].map(|(name, slots)| {
            let uid = create(&mut harness, pod(name, slots));
            run(&mut harness, 3);
            uid
        });
    (harness, holder)
}

/// Adds a free slot, which is reserved for the large pod, or removes it.
fn set_reserved(harness: &mut Harness, is_reserved: bool) {
    edit(harness, "gpu", |spec| {
        spec.capacity = 3 + u64::from(is_reserved);
    });
}

#[test]
fn each_change_of_the_reason_is_reported_with_a_backoff_from_one_to_ten_minutes() {
    let (mut harness, _) = small_pod_behind_a_large_one();
    let mut delays = Vec::new();
    for reason in ["SlotsReserved", "WaitingForSlots"].repeat(4) {
        set_reserved(&mut harness, reason == "SlotsReserved");
        // The large pod's event is renewed meanwhile.
        let is_about_small =
            |(_, event): &(u64, String)| event.starts_with(reason) && !event.contains(" 0 ahead");
        let delay = (1..=HOUR).find(|_| run(&mut harness, 1).iter().any(is_about_small));
        delays.push(delay.unwrap() / MINUTE);
    }
    assert_eq!(delays, [0, 1, 2, 4, 8, 10, 10, 10]);
}

#[test]
fn backoff_does_not_delay_the_event_about_a_stuck_holder() {
    let (mut harness, holder) = small_pod_behind_a_large_one();
    for turn in 0..30 {
        set_reserved(&mut harness, turn % 2 == 0);
        run(&mut harness, 17);
    }

    change(&mut harness, &holder, |view| {
        view.progress.stall = Some(Stall::CrashLoopBackOff);
    });
    let events = run(&mut harness, 11);
    let stuck = events
        .iter()
        .filter(|(_, event)| event.contains("holder is stuck"));
    assert_eq!(stuck.count(), 2, "{events:?}");
}

/// Keeps 40 pods waiting for an hour, and returns the number of events by reason. The pods request
/// `slots` in turn, and run for 20 to 99 seconds.
fn busy_queue(spec: LimitSpec, slots: &[&str]) -> BTreeMap<String, usize> {
    let mut harness = harness_with_specs([("gpu", spec)]);
    let mut next = (0_u64..).zip(slots.iter().cycle());
    let mut waiting: Vec<(Uid, u64)> = Vec::new();
    let mut running: Vec<(Uid, u64)> = Vec::new();
    let mut reasons = BTreeMap::new();

    for second in 0..HOUR {
        for (uid, _) in running.extract_if(.., |(_, end)| *end <= second) {
            terminate(&mut harness, &uid);
        }
        let started = waiting.extract_if(.., |(uid, _)| is_gate_open(&harness, uid));
        running.extend(started.map(|(uid, duration)| (uid, second + duration)));
        if waiting.len() < 40 {
            let (index, slots) = next.next().unwrap();
            let uid = create(&mut harness, pod(&format!("p{index}"), slots));
            waiting.push((uid, 20 + index * 37 % 80));
        }

        for (_, event) in run(&mut harness, 1) {
            let reason = event.split(' ').next().unwrap().to_owned();
            *reasons.entry(reason).or_default() += 1;
        }
    }
    reasons
}

#[test]
#[ignore = "runs busy queues for hours of virtual time; run with tests/run"]
fn only_requests_of_mixed_sizes_get_events_about_reservations() {
    let plain = || spec("8", &[]);
    let mixed = ["gpu", "gpu", "gpu=2", "gpu", "gpu=6"];
    let queues = [
        ("one slot each", plain(), &["gpu"][..]),
        ("three slots each", plain(), &["gpu=3"]),
        ("a rate limit", spec("8", &["decay=1/5"]), &["gpu"]),
        ("mixed sizes", plain(), &mixed),
    ];

    let has_reservations = queues.map(|(name, spec, slots)| {
        let reasons = busy_queue(spec, slots);
        println!("{name}: {reasons:?}");
        reasons.contains_key("SlotsReserved")
    });
    assert_eq!(has_reservations, [false, false, false, true]);
}
