//! Tests the values behind the metrics: missing slots, modes, and wait and hold times.

use std::sync::Arc;

use crate::testing::harness::Harness;
use crate::testing::helpers::{
    add_mention, create, edit, harness, harness_with_specs, status, terminate,
};
use crate::testing::server::limit;
use crate::testing::{limit_spec, lock, named_spec, pod, set_paused};
use crate::*;

fn family() -> LimitSpec {
    LimitSpec {
        family: Some(FamilySpec {
            label: "worker".into(),
            overrides: [].into(),
            paused: Default::default(),
            workers_max: 10,
            idle: Span::seconds(600),
        }),
        ..limit_spec(1)
    }
}

fn start(harness: &mut Harness, name: &str, slots: &str) -> Uid {
    let uid = create(harness, pod(name, slots));
    harness.drain();
    uid
}

fn missing_slots(harness: &Harness) -> SlotCount {
    let key = limit("gpu");
    let waits = harness.ledger().waits();
    harness.ledger().missing_slots(&key, &waits[&key])
}

#[test]
fn missing_slots_are_exactly_enough_to_start_every_request() {
    // The slots, the slots held and used outside Sluice, the requests, and the missing slots.
    let cases: [(SlotCount, SlotCount, SlotCount, &[SlotCount], SlotCount); 7] = [
        (4, 0, 0, &[8], 4),
        (10, 1, 0, &[10], 1),
        (1, 4, 0, &[1], 4),
        (2, 2, 0, &[1, 1, 2], 4),
        (0, 0, 0, &[1, 1], 2),
        (4, 1, 2, &[2], 1),
        (4, 0, 6, &[1], 3),
    ];
    for (slots, held, external_usage, requests, missing) in cases {
        let mut harness = harness(&[("gpu", 100)]);
        if held > 0 {
            start(&mut harness, "holder", &format!("gpu={held}"));
        }
        edit(&mut harness, "gpu", |spec| spec.capacity = slots);
        harness.server.report(&limit("gpu"), Some(external_usage));
        for (index, amount) in requests.iter().enumerate() {
            start(&mut harness, &format!("p{index}"), &format!("gpu={amount}"));
        }
        harness.settle_seconds(1);
        assert_eq!(missing_slots(&harness), missing, "{slots} slots");

        for (added, is_enough) in [(missing - 1, false), (missing, true)] {
            edit(&mut harness, "gpu", |spec| spec.capacity = slots + added);
            harness.settle_seconds(1);
            let has_started_all = harness.ledger().waits().is_empty();
            assert_eq!(has_started_all, is_enough, "{slots} + {added} slots");
        }
    }
}

#[test]
fn pause_is_a_wait_without_missing_slots() {
    let paused = LimitSpec {
        mode: Mode::Paused,
        ..limit_spec(1)
    };
    let mut paused_name = named_spec("a");
    set_paused(&mut paused_name, "a", Some("broken"));
    for spec in [paused, paused_name] {
        let mut harness = harness_with_specs([("gpu", spec)]);
        start(&mut harness, "a", "gpu");
        start(&mut harness, "b", "gpu");
        assert_eq!(missing_slots(&harness), 0);
    }
}

/// Sets the mode of `gpu`, and returns the time at which it did so.
fn set_mode(harness: &mut Harness, mode: Mode) -> Micros {
    let now = harness.server.clock;
    edit(harness, "gpu", |spec| spec.mode = mode);
    harness.settle_seconds(60);
    now
}

/// Asserts that only `gpu` has a mode, and has had `mode` since about `set_at`.
fn assert_mode(harness: &Harness, mode: Mode, set_at: Micros) {
    let modes: Vec<ModeSummary> = harness.ledger().modes().collect();
    assert_eq!(modes.len(), 1, "{modes:?}");
    assert_eq!(modes[0].mode, mode);
    let since = modes[0].since.unwrap();
    assert!((set_at..set_at.after(Span::seconds(10))).contains(&since));
}

fn mode_events(harness: &Harness) -> Vec<&str> {
    let events = harness.events.iter().map(String::as_str);
    events.filter(|it| it.contains(" mode set to ")).collect()
}

#[test]
fn paused_worker_has_its_own_time_until_it_is_resumed() {
    let mut harness = harness_with_specs([("gpu", family())]);
    let pause = |harness: &mut Harness, workers: &[&str]| {
        let paused = workers.iter().map(|worker| ((*worker).into(), "".into()));
        edit(harness, "gpu", |spec| {
            spec.family.as_mut().unwrap().paused = paused.clone().collect();
        });
        harness.settle_seconds(60);
        let paused = harness
            .ledger()
            .modes()
            .filter(|limit| limit.mode == Mode::Paused);
        paused
            .map(|limit| (limit.key.text(), limit.since.unwrap()))
            .collect::<Vec<_>>()
    };

    let first = pause(&mut harness, &["w1"]);
    let both = pause(&mut harness, &["w1", "w2"]);
    assert_eq!(first, both[..1]);
    assert_eq!([&both[0].0, &both[1].0], ["gpu:w1", "gpu:w2"]);
    assert!(both[0].1 < both[1].1, "{both:?}");
    assert_eq!(pause(&mut harness, &[]), []);
}

#[test]
fn each_change_of_mode_has_a_time_and_one_event() {
    for (spec, key) in [(limit_spec(1), "gpu"), (family(), "gpu:w1")] {
        let mut harness = harness_with_specs([("gpu", spec)]);
        start(&mut harness, "a", key);
        harness.settle_seconds(1);
        assert_eq!(harness.ledger().modes().next().unwrap().since, None);
        assert!(!status(&harness, "gpu").conditions.contains_key("Inactive"));

        for mode in [Mode::Paused, Mode::Disabled, Mode::Active] {
            let set_at = set_mode(&mut harness, mode);
            assert_mode(&harness, mode, set_at);
        }
        assert_eq!(
            mode_events(&harness),
            [
                "Paused mode set to Paused: holders keep their slots; nothing new is granted; to \
                 resume, run `sluice resume gpu -n ns`",
                "Disabled mode set to Disabled: pods start without waiting and are not counted; \
                 to resume, run `sluice resume gpu -n ns`",
                "Activated mode set to Active: slots are granted as they become free",
            ]
        );
    }
}

#[test]
fn time_of_a_pause_survives_a_failover_an_edit_and_a_quarantine() {
    let mut harness = harness(&[("gpu", 1)]);
    let paused_at = set_mode(&mut harness, Mode::Paused);

    harness.crash(0);
    edit(&mut harness, "gpu", |spec| spec.capacity = 2);
    for is_quarantined in [true, false] {
        harness.server.set_quarantine(&limit("gpu"), is_quarantined);
        harness.settle_seconds(30);
    }
    assert_mode(&harness, Mode::Paused, paused_at);
    assert_eq!(mode_events(&harness).len(), 1);
}

#[test]
fn pause_without_a_leader_gets_its_event_from_the_next_one() {
    let mut harness = harness(&[("gpu", 1)]);
    edit(&mut harness, "gpu", |spec| spec.mode = Mode::Paused);
    assert_eq!(harness.server.limits[&limit("gpu")].mode_since(), None);

    harness.crash(0);
    harness.settle_seconds(10);
    assert_eq!(mode_events(&harness).len(), 1);
}

/// Returns the group and whole seconds of the timings of one kind, and discards the others.
fn take_seconds(harness: &mut Harness, kind: TimingKind) -> Vec<(LimitGroup, u64)> {
    let timings = harness.controllers[0]
        .ledger
        .take_stats()
        .timings
        .into_iter();
    let of_kind = timings.filter(|it| it.kind == kind);
    of_kind.map(|it| (it.group, it.duration.0 / 1000)).collect()
}

fn group(name: &str) -> LimitGroup {
    LimitGroup::Limit(limit(name))
}

#[test]
fn request_has_a_wait_and_a_hold_for_each_of_its_limits() {
    let mut harness = harness(&[("db", 5), ("gpu", 1)]);
    let a = start(&mut harness, "a", "gpu");
    let b = start(&mut harness, "b", "db, gpu");
    harness.controllers[0].ledger.enable_timings();

    harness.settle_seconds(20);
    terminate(&mut harness, &a);
    harness.drain();
    let waits = take_seconds(&mut harness, TimingKind::Wait);
    assert_eq!(waits, [(group("db"), 20), (group("gpu"), 20)]);

    harness.settle_seconds(7);
    terminate(&mut harness, &b);
    harness.settle_seconds(1);
    let holds = take_seconds(&mut harness, TimingKind::Hold);
    assert_eq!(holds, [(group("db"), 7), (group("gpu"), 7)]);
}

#[test]
fn hold_time_includes_the_time_before_a_failover() {
    let mut harness = harness(&[("gpu", 1)]);
    let a = start(&mut harness, "a", "gpu");
    harness.settle_seconds(100);
    harness.crash(0);
    harness.controllers[0].ledger.enable_timings();

    harness.settle_seconds(10);
    terminate(&mut harness, &a);
    harness.drain();
    let holds = take_seconds(&mut harness, TimingKind::Hold);
    assert!(matches!(holds[..], [(_, 109..=110)]), "{holds:?}");
}

#[test]
fn workers_and_locks_on_demand_are_grouped() {
    let mut harness = harness_with_specs([("gpu", family()), ("db--eu", limit_spec(1))]);
    harness.controllers[0].ledger.enable_timings();
    let mut view = pod("a", "db:eu, gpu");
    view.labels = Arc::new([("worker".into(), "w1".into())].into());
    for (name, idle) in [("door", None), ("order-1", Some(Span::seconds(600)))] {
        let spec = LimitSpec {
            idle,
            ..limit_spec(LOCK_SLOTS)
        };
        harness.server.create_limit(lock(name), spec);
        if let Ok(wants) = &mut view.parsed {
            add_mention(wants, lock(name), Amount::Exclusive);
        }
    }

    create(&mut harness, view);
    harness.settle_seconds(5);
    let waits = take_seconds(&mut harness, TimingKind::Wait);
    let groups: Vec<LimitGroup> = waits.into_iter().map(|(group, _)| group).collect();
    assert_eq!(
        groups,
        [
            group("db--eu"),
            group("gpu"),
            LimitGroup::Limit(lock("door")),
            LimitGroup::LocksOnDemand("ns".into()),
        ]
    );
}
