//! Tests that the cost of a grant does not grow with the number of holders or workers.
//!
//! A status lists every lease, so a pass that writes or receives one may visit each of them. Many
//! grants share such a pass. All other passes occur once or more per grant.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use crate::data::bounds::{LEASES_MAX, WORKERS_MAX};
use crate::testing::cost::measure;
use crate::testing::harness::Harness;
use crate::testing::helpers::{add_mention, harness, harness_with_specs, is_gate_open, terminate};
use crate::testing::scenario::spec;
use crate::testing::{limit_spec, lock, pod};
use crate::*;

/// The number of pods that are granted together.
const GRANTS: usize = 10;

/// The comparisons that the ledger made.
#[derive(Debug, Default)]
struct Cost {
    /// The total in passes without a status.
    without_status: u64,
    /// The maximum in a pass with a status.
    per_status: u64,
    /// The total in all passes.
    total: u64,
}

/// Delivers the watch events from `position` on, and all responses, one per pass.
fn deliver(harness: &mut Harness, position: usize, cost: &mut Cost) {
    deliver_within(Span::seconds(1), harness, position, cost);
}

/// Like [`deliver`], and fires the timers that are due within `span`.
fn deliver_within(span: Span, harness: &mut Harness, mut position: usize, cost: &mut Cost) {
    let start = harness.controllers[0].ledger.context.now.tick;
    let (end, mut inbox) = (start.after(span), VecDeque::new());
    loop {
        let events = harness.server.log[position..].iter();
        inbox.extend(events.filter_map(|entry| entry.change.watch_event()));
        position = harness.server.log.len();
        let ledger = &mut harness.controllers[0].ledger;
        let mut now = ledger.context.now;
        // Writes of a large status are paced.
        let paced = ledger.poll_deadline().filter(|at| *at <= end);
        let command = match (inbox.pop_front(), paced) {
            (Some(command), _) => command,
            (None, Some(at)) => {
                now.tick = at;
                Command::Tick
            }
            (None, None) => return,
        };
        let has_status = matches!(
            command,
            Command::LimitSeen(_) | Command::StatusWritten { .. }
        );
        let (effects, comparisons) = measure(|| {
            ledger.handle(now, command);
            let effects: Vec<Effect> = std::iter::from_fn(|| ledger.poll_effect()).collect();
            ledger.take_history();
            effects
        });
        cost.total += comparisons;
        if has_status
            || effects
                .iter()
                .any(|it| matches!(it, Effect::WriteStatus(_)))
        {
            cost.per_status = cost.per_status.max(comparisons);
        } else {
            cost.without_status += comparisons;
        }
        inbox.extend(effects.iter().filter_map(|it| harness.server.execute(it)));
    }
}

/// Returns the cost of granting and releasing [`GRANTS`] pods, up to a total of `holders`.
fn cost_with(holders: usize) -> Cost {
    let mut harness = harness(&[("gpu", 10_000)]);
    let create = |harness: &mut Harness, prefix: &str, count: usize| -> Vec<Uid> {
        let pods = (0..count).map(|index| pod(&format!("{prefix}-{index}"), "gpu=1"));
        pods.map(|view| harness.server.put_pod(view).uid).collect()
    };
    create(&mut harness, "old", holders - GRANTS);
    harness.settle_seconds(10);
    let mut cost = Cost::default();
    let position = harness.server.log.len();
    let granted = create(&mut harness, "new", GRANTS);
    deliver(&mut harness, position, &mut cost);
    assert!(granted.iter().all(|uid| is_gate_open(&harness, uid)));
    let position = harness.server.log.len();
    for uid in &granted {
        terminate(&mut harness, uid);
    }
    deliver(&mut harness, position, &mut cost);
    cost
}

#[test]
#[ignore = "takes seconds; tests/run runs it"]
fn cost_per_grant_does_not_grow_with_the_holders() {
    let (few, many) = (cost_with(GRANTS), cost_with(LEASES_MAX));
    println!("{GRANTS} holders: {few:?}\n{LEASES_MAX} holders: {many:?}");
    // A lookup among 1,000 entries takes three times the comparisons of one among 10.
    assert!(many.without_status <= 3 * few.without_status);
    assert!(many.per_status <= 100 * LEASES_MAX as u64);
}

/// Returns the cost of queueing [`GRANTS`] pods behind a request for two limits and a lock, which
/// this many holders block. Their priority decides whether they are its overtakers.
fn blocked_cost_with(holders: usize, priority: i32) -> Cost {
    let mut harness = harness(&[("gpu", holders as u64), ("db", 1)]);
    harness
        .server
        .create_limit(lock("data"), limit_spec(LOCK_SLOTS));
    let create = |harness: &mut Harness, name: &str, slots, mode, priority| {
        let mut view = pod(name, slots);
        (view.arrival, view.priority) = (harness.server.clock, priority);
        if let (Ok(wants), Some(mode)) = (&mut view.parsed, mode) {
            add_mention(wants, lock("data"), mode);
        }
        harness.server.put_pod(view).uid
    };
    let first = create(&mut harness, "first", "db", None, 0);
    create(
        &mut harness,
        "blocked",
        "gpu=2, db",
        Some(Amount::Exclusive),
        0,
    );
    harness.settle_seconds(100);
    for index in 0..holders {
        let name = format!("holder-{index}");
        create(&mut harness, &name, "gpu", Some(Amount::Shared), priority);
    }
    harness.settle_seconds(10);
    terminate(&mut harness, &first);
    harness.settle_seconds(1);
    let (mut cost, position) = (Cost::default(), harness.server.log.len());
    let late = (0..GRANTS).map(|it| create(&mut harness, &format!("late-{it}"), "db", None, 0));
    let late: Vec<Uid> = late.collect();
    deliver(&mut harness, position, &mut cost);
    assert_eq!(is_gate_open(&harness, &late[0]), priority > 0);
    cost
}

#[test]
#[ignore = "takes seconds; tests/run runs it"]
fn cost_of_a_blocked_request_for_several_limits_does_not_grow_with_the_holders() {
    for priority in [0, 1] {
        let [few, many] = [GRANTS, LEASES_MAX].map(|it| blocked_cost_with(it, priority));
        println!("{GRANTS} holders: {few:?}\n{LEASES_MAX} holders: {many:?}");
        // One scan per pass would add a comparison for every holder and pod.
        let scans = (GRANTS * LEASES_MAX) as u64;
        assert!(many.without_status <= few.without_status + scans / 2);
    }
}

/// Creates a pod for each of these workers of the family `gpu`.
fn create_on_workers(harness: &mut Harness, prefix: &str, workers: Range<usize>) -> Vec<Uid> {
    let pods = workers.map(|index| {
        let mut view = pod(&format!("{prefix}-{index}"), "gpu");
        view.labels = Arc::new([("worker".into(), format!("w{index}").into())].into());
        view
    });
    pods.map(|view| harness.server.put_pod(view).uid).collect()
}

/// Returns a family with one slot per worker, and the pods of its first `workers` workers.
fn busy_family(workers_max: usize, workers: usize) -> (Harness, Vec<Uid>) {
    let mut spec = spec("1", &["family=worker"]);
    spec.family.as_mut().unwrap().workers_max = workers_max;
    let mut harness = harness_with_specs([("gpu", spec)]);
    let mut pods = Vec::new();
    for first in (0..workers).step_by(GRANTS) {
        pods.extend(create_on_workers(
            &mut harness,
            "old",
            first..first + GRANTS,
        ));
        harness.settle_seconds(1);
    }
    harness.settle_seconds(10);
    (harness, pods)
}

/// Refreshes the family's totals, which visits every worker but is not repeated for two seconds.
fn refresh_totals(harness: &mut Harness) {
    create_on_workers(harness, "extra", GRANTS..GRANTS + 1);
    harness.drain();
    harness.advance_ms(500);
    harness.drain();
}

/// Returns the cost of [`GRANTS`] handovers in a full family, for which as many workers are waiting.
fn handover_cost_with(workers: usize) -> u64 {
    let (mut harness, pods) = busy_family(workers, 2 * workers);
    refresh_totals(&mut harness);

    let mut cost = Cost::default();
    for (index, holder) in pods.iter().enumerate().take(GRANTS) {
        let position = harness.server.log.len();
        let next = create_on_workers(&mut harness, "new", index..index + 1);
        terminate(&mut harness, holder);
        deliver_within(Span(0), &mut harness, position, &mut cost);
        assert!(is_gate_open(&harness, &next[0]));
    }
    cost.total
}

#[test]
#[ignore = "takes seconds; tests/run runs it"]
fn cost_of_a_handover_does_not_grow_with_the_workers() {
    let [few, many] = [100, WORKERS_MAX].map(handover_cost_with);
    println!("100 workers: {few}\n{WORKERS_MAX} workers: {many}");
    // A lookup among 2,000 entries takes half as many comparisons again as one among 200.
    assert!(many <= 2 * few);
}

/// Returns the cost of [`GRANTS`] new workers, up to a total of `workers`.
fn registration_cost_with(workers: usize) -> u64 {
    let (mut harness, _) = busy_family(WORKERS_MAX, workers - GRANTS);
    refresh_totals(&mut harness);

    let mut cost = Cost::default();
    for index in workers - GRANTS..workers {
        let position = harness.server.log.len();
        let first = create_on_workers(&mut harness, "new", index..index + 1);
        deliver_within(Span(0), &mut harness, position, &mut cost);
        assert!(is_gate_open(&harness, &first[0]));
    }
    cost.total
}

#[test]
#[ignore = "takes seconds; tests/run runs it"]
fn new_worker_only_compares_the_names_of_the_others() {
    let [few, many] = [100, WORKERS_MAX].map(registration_cost_with);
    println!("100 workers: {few}\n{WORKERS_MAX} workers: {many}");
    // The old and the new `status.workers` are compared a few times. A visit to each worker or its
    // holder would add a lookup, which takes ten comparisons or more.
    let rewrites = (5 * GRANTS * WORKERS_MAX) as u64;
    assert!(many <= 2 * few + rewrites);
}
