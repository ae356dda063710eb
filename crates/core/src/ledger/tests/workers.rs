//! Tests the admission and eviction of workers, manual sizes, and the totals of a family.

use std::sync::Arc;

use super::overtakers::message;
use crate::testing::harness::Harness;
use crate::testing::helpers::{create, edit, harness_with_specs, is_gate_open, status, terminate};
use crate::testing::rng::Rng;
use crate::testing::server::{Change, limit};
use crate::testing::{claim, limit_spec, pod, set_names};
use crate::*;

/// Returns a cluster with the family `gpu`, whose workers have three slots.
fn family(workers_max: usize) -> Harness {
    let family = Some(FamilySpec {
        label: "worker".into(),
        overrides: [].into(),
        paused: Default::default(),
        workers_max,
        idle: Span::seconds(600),
    });
    harness_with_specs([(
        "gpu",
        LimitSpec {
            family,
            ..limit_spec(3)
        },
    )])
}

fn submit(harness: &mut Harness, worker: &str, priority: i32) -> Uid {
    let mut view = pod(&format!("{worker}-{}", harness.server.version), "gpu");
    view.labels = Arc::new([("worker".into(), worker.into())].into());
    let uid = create(harness, RequestView { priority, ..view });
    harness.settle_seconds(1);
    uid
}

fn finish(harness: &mut Harness, uid: &Uid) {
    assert!(is_gate_open(harness, uid), "{uid}");
    terminate(harness, uid);
    harness.settle_seconds(1);
}

fn run(harness: &mut Harness, worker: &str) {
    let uid = submit(harness, worker, 0);
    finish(harness, &uid);
}

fn workers(harness: &Harness) -> Vec<&str> {
    status(harness, "gpu")
        .workers
        .iter()
        .map(Name::as_str)
        .collect()
}

/// Scales a limit, and returns the resulting slots of the worker `w`.
fn scale(harness: &mut Harness, name: &str, slots: SlotCount) -> Option<SlotCount> {
    edit(harness, name, |spec| spec.capacity = slots);
    harness.settle_seconds(6);
    status(harness, "gpu--w").slots
}

#[test]
fn new_worker_replaces_only_the_longest_idle() {
    let mut harness = family(3);
    for worker in ["a", "b", "c", "a", "d"] {
        run(&mut harness, worker);
    }
    assert_eq!(workers(&harness), ["a", "c", "d"]);
    edit(&mut harness, "gpu", |it| {
        it.family.as_mut().unwrap().workers_max = 1
    });
    run(&mut harness, "e");
    assert_eq!(workers(&harness), ["e"]);
}

#[test]
fn waiting_workers_are_admitted_by_priority_and_age() {
    let mut harness = family(1);
    let arrivals = [("first", 0), ("z", 0), ("y", 0), ("urgent", 5), ("a", 0)];
    let [first, z, y, urgent, a] = arrivals.map(|it| submit(&mut harness, it.0, it.1));
    for uid in [first, urgent, z, y, a] {
        finish(&mut harness, &uid);
    }
}

#[test]
fn single_attempt_waits_for_an_eviction_but_not_for_an_active_worker() {
    let mut harness = family(1);
    run(&mut harness, "idle");
    for (name, phase) in [("a", ClaimPhase::Granted), ("b", ClaimPhase::TimedOut)] {
        let mut view = claim(name, &format!("gpu:{name}"));
        if let Ok(wants) = &mut view.parsed {
            wants.timeout = Some(Span(0));
        }
        let uid = create(&mut harness, view);
        harness.settle_seconds(1);
        assert_eq!(
            harness.server.pods[&uid].claim.as_ref().unwrap().phase,
            phase
        );
    }
}

#[test]
fn worker_with_state_is_not_deleted() {
    let names = [
        "a manual size",
        "a quarantine",
        "a usage report",
        "a rate that has not refilled",
    ];
    let states: [fn(&mut Harness, bool); 4] = [
        |it, is_set| edit(it, "gpu--w", |spec| spec.capacity = 3 - u64::from(is_set)),
        |it, is_set| it.server.set_quarantine(&limit("gpu--w"), is_set),
        |it, is_set| it.server.report(&limit("gpu--w"), is_set.then_some(1)),
        |it, is_set| {
            let period = Span::seconds(if is_set { 86_400 } else { 1 });
            edit(it, "gpu", |spec| {
                spec.decay = Some(Decay { slots: 1, period })
            });
        },
    ];
    for (index, set) in states.into_iter().enumerate() {
        let mut harness = family(1);
        let holder = submit(&mut harness, "w", 0);
        set(&mut harness, true);
        let waiter = submit(&mut harness, "new", 0);
        finish(&mut harness, &holder);
        harness.settle_seconds(700);
        assert_eq!(workers(&harness), ["w"], "state {index}");
        let why = message(&harness, &waiter);
        assert!(
            why.ends_with(&format!("{} (such as gpu:w)", names[index])),
            "{why}"
        );
        set(&mut harness, false);
        harness.settle_seconds(10);
        assert!(is_gate_open(&harness, &waiter), "state {index}");
    }
}

#[test]
fn report_of_zero_retains_a_worker_for_ten_minutes() {
    let mut harness = family(1);
    let holder = submit(&mut harness, "w", 0);
    let waiter = submit(&mut harness, "new", 0);
    harness.server.report(&limit("gpu--w"), Some(0));
    harness.settle_seconds(1);
    assert!(message(&harness, &waiter).ends_with("or raise the maximum"));
    finish(&mut harness, &holder);

    for _ in 0..2 {
        harness.server.report(&limit("gpu--w"), Some(0));
        harness.settle_seconds(595);
        assert_eq!(workers(&harness), ["w"]);
    }
    harness.settle_seconds(10);
    assert!(is_gate_open(&harness, &waiter));
}

#[test]
fn evicted_workers_leave_no_state() {
    let mut harness = family(2);
    for number in 0..30 {
        run(&mut harness, &format!("w{number}"));
    }
    for uid in harness.server.pods.clone().keys() {
        harness.server.delete_pod(uid);
    }
    harness.settle_seconds(700);
    let known = harness.controllers[0].ledger.context.limits.keys();
    assert_eq!(known.collect::<Vec<_>>(), [&limit("gpu")]);
}

#[test]
fn manual_scale_survives_changes_of_the_family() {
    for manual in [0, 1, 4] {
        let mut harness = family(1);
        run(&mut harness, "w");
        scale(&mut harness, "gpu--w", manual);
        for slots in [manual, 2, 0, 1] {
            assert_eq!(scale(&mut harness, "gpu", slots), Some(manual));
            harness.crash(0);
        }
        for (names, count) in [("a", 1), ("a,b,c,d", 4)] {
            edit(&mut harness, "gpu", |spec| set_names(spec, names));
            assert_eq!(scale(&mut harness, "gpu", 1), Some(manual.min(count)));
        }
        // Scaling the worker to the family's count makes it follow the family again.
        scale(&mut harness, "gpu", 2);
        scale(&mut harness, "gpu--w", 2);
        assert_eq!(scale(&mut harness, "gpu", 3), Some(3));
        assert!(!harness.events.iter().any(|it| it.contains("EditReverted")));
    }
}

#[test]
fn totals_are_written_at_a_bounded_rate() {
    let mut harness = family(2);
    for worker in ["a", "a", "a", "a", "b", "c"] {
        submit(&mut harness, worker, 0);
    }
    let start = harness.server.log.len();
    for number in 0..200 {
        create(&mut harness, pod(&format!("p{number}"), "gpu:b"));
        harness.advance_ms(50);
        harness.drain();
    }
    harness.settle_seconds(10);
    let family = status(&harness, "gpu");
    assert_eq!((family.in_use, family.waiting), (6, 200));
    let changes = harness.server.log[start..].iter().map(|it| &it.change);
    let writes =
        changes.filter(|it| matches!(it, Change::Limit { key, .. } if *key == limit("gpu")));
    assert!(writes.count() <= 6);
}

#[test]
fn total_of_a_rate_follows_the_refill() {
    let mut harness = family(2);
    let period = Span::seconds(60);
    edit(&mut harness, "gpu", |it| {
        it.decay = Some(Decay { slots: 1, period })
    });
    run(&mut harness, "a");
    run(&mut harness, "b");
    for (seconds, taken) in [(10, 2), (70, 0)] {
        harness.settle_seconds(seconds);
        assert_eq!(status(&harness, "gpu").taken, Some(taken));
    }
}

#[test]
fn claim_is_not_denied_if_its_family_is_observed_late() {
    for seed in 0..300 {
        let mut harness = Harness::new(seed, 0, 1);
        harness.settle_seconds(1);
        let spec = crate::testing::scenario::spec("1", &["family=worker"]);
        harness.server.create_limit(limit("gpu"), spec);
        let mut view = crate::testing::claim("c", "gpu:a=1");
        if let Ok(wants) = &mut view.parsed {
            wants.deny_missing = true;
        }
        let uid = harness.server.put_pod(view).uid;
        harness.settle_seconds(2);
        assert!(harness.server.pods[&uid].granted.is_some(), "seed {seed}");
    }
}

/// Deletes the family and the limit of its worker `w`. Returns the family's spec.
fn delete_family(harness: &mut Harness) -> LimitSpec {
    let family = harness.server.delete_limit(&limit("gpu")).unwrap();
    harness.server.delete_limit(&limit("gpu--w"));
    harness.settle_seconds(1);
    family.spec.read().unwrap().clone()
}

#[test]
fn family_that_is_recreated_as_a_plain_limit_counts_its_holders() {
    let mut harness = family(3);
    submit(&mut harness, "w", 0);
    delete_family(&mut harness);
    harness.server.create_limit(limit("gpu"), limit_spec(1));

    let next = submit(&mut harness, "w", 0);
    assert!(!is_gate_open(&harness, &next));
    assert_eq!(status(&harness, "gpu").held(), 1);
}

#[test]
fn busy_worker_regains_its_deleted_limit() {
    let mut harness = family(1);
    let holder = submit(&mut harness, "w", 0);
    let other = submit(&mut harness, "other", 0);
    harness.server.delete_limit(&limit("gpu--w"));
    harness.settle_seconds(6);
    assert_eq!(status(&harness, "gpu--w").held(), 1);

    finish(&mut harness, &holder);
    assert!(is_gate_open(&harness, &other));
}

#[test]
fn recreated_family_registers_busy_workers_beyond_its_maximum() {
    let mut harness = family(2);
    submit(&mut harness, "v", 0);
    submit(&mut harness, "w", 0);
    let mut spec = delete_family(&mut harness);
    harness.server.delete_limit(&limit("gpu--v"));
    spec.family.as_mut().unwrap().workers_max = 1;
    harness.server.create_limit(limit("gpu"), spec);
    harness.settle_seconds(6);

    for worker in ["gpu--v", "gpu--w"] {
        assert_eq!(status(&harness, worker).held(), 1);
    }
}

#[test]
fn reactivated_family_counts_workers_whose_limits_were_idle() {
    let mut harness = family(1);
    edit(&mut harness, "gpu", |it| it.mode = Mode::Disabled);
    submit(&mut harness, "v", 0);
    submit(&mut harness, "w", 0);
    harness.settle_seconds(610);
    assert!(workers(&harness).is_empty());

    edit(&mut harness, "gpu", |it| it.mode = Mode::Active);
    harness.settle_seconds(6);
    assert_eq!(status(&harness, "gpu--v").held(), 1);
}

#[test]
fn any_change_of_an_override_ends_a_manual_scale() {
    let mut harness = family(1);
    submit(&mut harness, "w", 0);
    // The family has three slots.
    for slots in [Some(3), None, Some(2), Some(3), Some(1), None] {
        assert_eq!(scale(&mut harness, "gpu--w", 6), Some(6));
        edit(&mut harness, "gpu", |spec| {
            let overrides = slots.map(|slots| ("w".into(), slots));
            spec.family.as_mut().unwrap().overrides = overrides.into_iter().collect();
        });
        harness.settle_seconds(6);
        assert_eq!(
            status(&harness, "gpu--w").slots,
            Some(slots.map_or(3, SlotCount::from))
        );
    }
}

#[test]
fn manual_scale_from_an_earlier_release_survives_its_unchanged_override() {
    let mut harness = family(1);
    edit(&mut harness, "gpu", |spec| {
        spec.family.as_mut().unwrap().overrides = [("w".into(), 3)].into()
    });
    submit(&mut harness, "w", 0);
    scale(&mut harness, "gpu--w", 6);
    let mut stored = harness.server.limits[&limit("gpu--w")].clone();
    stored.owner.as_mut().unwrap().is_overridden = None;
    harness.server.put_limit(stored);

    assert_eq!(scale(&mut harness, "gpu", 4), Some(6));
}

#[test]
fn late_response_does_not_resurrect_a_deleted_worker() {
    let mut harness = family(1);
    run(&mut harness, "w");
    let worker = Box::new(harness.server.limits[&limit("gpu--w")].clone());
    let spec = delete_family(&mut harness);
    let ledger = &mut harness.controllers[0].ledger;
    let response = Command::ChildWritten {
        limit: limit("gpu--w"),
        outcome: ChildOutcome::Written(worker),
    };
    ledger.handle(ledger.context.now, response);
    harness.server.create_limit(limit("gpu"), spec);

    let next = submit(&mut harness, "w", 0);
    harness.settle_seconds(15);
    assert!(is_gate_open(&harness, &next));
}

#[test]
fn lagging_watch_does_not_resurrect_a_deleted_worker() {
    let mut harness = family(1);
    run(&mut harness, "w");
    let key = limit("gpu--w");
    let worker = Box::new(harness.server.limits[&key].clone());
    let ledger = &mut harness.controllers[0].ledger;
    let mut now = ledger.context.now;
    now.tick = now.tick.after(Span::seconds(601));
    ledger.handle(now, Command::Tick);
    while let Some(effect) = ledger.poll_effect() {
        if let Some(response) = harness.server.execute(&effect) {
            ledger.handle(now, response);
        }
    }
    assert!(!harness.server.limits.contains_key(&key));

    ledger.handle(now, Command::LimitSeen(worker));

    assert_eq!(ledger.context.limits.uid(&key), None);
}

#[test]
fn response_that_predates_an_observed_deletion_is_ignored() {
    let key = limit("gpu--w");
    for is_read in [true, false] {
        let mut harness = family(1);
        submit(&mut harness, "w", 0);
        let trigger = if is_read {
            let worker = harness.controllers[0].ledger.context.limits.get_mut(&key);
            worker
                .unwrap()
                .mark_stale(crate::limit::StaleReason::Conflict);
            harness.controllers[0].ledger.work_queue.enqueue_write(&key);
            Command::Tick
        } else {
            edit(&mut harness, "gpu", |spec| spec.capacity = 5);
            Command::LimitSeen(Box::new(harness.server.limits[&limit("gpu")].clone()))
        };
        let ledger = &mut harness.controllers[0].ledger;
        let now = ledger.context.now;
        ledger.handle(now, trigger);
        let late = loop {
            let effect = ledger.poll_effect().expect("no request for the worker");
            match harness.server.execute(&effect) {
                Some(late @ (Command::ChildWritten { .. } | Command::LimitRead { .. })) => {
                    break late;
                }
                Some(response) => ledger.handle(now, response),
                None => {}
            }
        };

        let last = Box::new(harness.server.limits[&key].clone());
        ledger.handle(now, Command::LimitDeleted(last));
        ledger.handle(now, late);

        assert_eq!(ledger.context.limits.uid(&key), None, "read: {is_read}");
    }
}

/// The seeds vary whether the watch event or the response reports the worker's creation first.
#[test]
fn try_once_claim_is_granted_by_a_new_worker() {
    for seed in 0..40 {
        let mut harness = family(1);
        harness.rng = Rng::new(seed);
        let mut view = claim("once", "gpu:w");
        if let Ok(wants) = &mut view.parsed {
            wants.timeout = Some(Span(0));
        }
        let once = create(&mut harness, view);
        while harness.step() {
            harness.advance_ms(100);
        }

        harness.settle_seconds(5);
        assert!(harness.server.pods[&once].granted.is_some(), "seed {seed}");
    }
}

#[test]
fn rejected_worker_writes_back_off_and_delay_no_grant() {
    let mut harness = family(3);
    run(&mut harness, "w");
    harness.rejects_workers = true;
    let uncreated = submit(&mut harness, "new", 0);
    harness.settle_seconds(700);

    harness.traffic = Some(Vec::new());
    harness.settle_seconds(120);
    let traffic = harness.traffic.take().unwrap();
    assert!(
        !traffic
            .iter()
            .any(|it| matches!(it, Effect::WriteStatus(_)))
    );
    // Two workers, each with a delay of 15 to 30 s.
    let retries = traffic
        .iter()
        .filter(|it| matches!(it, Effect::WriteChild(_)))
        .count();
    assert!((4..=16).contains(&retries), "{retries}");

    run(&mut harness, "w");
    harness.rejects_workers = false;
    harness.settle_seconds(45);
    assert!(is_gate_open(&harness, &uncreated));
}

#[test]
fn requests_without_a_worker_limit_wait_for_the_family() {
    let mut harness = family(3);
    harness.rejects_workers = true;
    submit(&mut harness, "rejected", 0);
    let unlabelled = ["a", "b"].map(|name| create(&mut harness, pod(name, "gpu")));

    let assert_waiting = |harness: &mut Harness, expected: usize| {
        harness.settle_seconds(10);
        assert_eq!(
            usize::try_from(status(harness, "gpu").waiting),
            Ok(expected)
        );
        assert_eq!(harness.ledger().limits().next().unwrap().waiting, expected);
        assert_eq!(harness.ledger().waits()[&limit("gpu")].requests, expected);
    };
    assert_waiting(&mut harness, 3);
    for (uid, left) in unlabelled.iter().zip([2, 1]) {
        harness.server.delete_pod(uid);
        assert_waiting(&mut harness, left);
    }
}
