//! Workloads that each verify one guarantee, in addition to the general checks.

mod rate_order;

use std::collections::BTreeSet;
use std::time::Duration;

use sluice_sdk_sim::workload::{Change, Edit, GiveUp, LEASE, Limit, Process, Settings, Step, Task};
use sluice_sdk_sim::{Options, Outcome, Violation, Workload, check, check_run, run};

const SECOND: Duration = Duration::from_secs(1);

fn millis(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

fn slots(slots: u32) -> Limit {
    Limit::Slots {
        slots,
        lock_delay: Duration::ZERO,
        named: false,
    }
}

fn named(slots: u32) -> Limit {
    Limit::Slots {
        slots,
        lock_delay: Duration::ZERO,
        named: true,
    }
}

fn rate(slots: u32, refill: u32, seconds: u32) -> Limit {
    Limit::Rate {
        slots,
        refill,
        period: SECOND * seconds,
    }
}

fn step(demand: &[(usize, u32)], work: Duration) -> Step {
    Step {
        demand: demand.to_vec(),
        work,
        ..Step::default()
    }
}

fn task(start: Duration, step: Step, times: usize) -> Task {
    let steps = vec![step; times];
    Task { start, steps }
}

fn workload(limits: &[Limit], processes: Vec<Vec<Task>>) -> Workload {
    let process = |tasks| Process {
        tasks,
        ..Process::default()
    };
    Workload {
        latency: millis(5),
        limits: limits.to_vec(),
        processes: processes.into_iter().map(process).collect(),
        ..Workload::default()
    }
}

/// Runs a workload without the baseline, which takes long with thousands of claims.
fn run_checked(workload: &Workload) -> Outcome {
    let outcome = run(workload, Options::default());
    check_run(workload, &outcome).unwrap();
    assert!(outcome.duration.is_some());
    outcome
}

fn first_use(outcome: &Outcome, task: (usize, usize)) -> Duration {
    outcome.uses.iter().find(|it| it.task == task).unwrap().from
}

#[test]
fn two_rates_in_one_call_cost_less_than_half_a_write() {
    // The example in docs/rate-limits.md.
    let limits = [rate(50, 450, 60), rate(50_000, 900_000, 60)];
    let calls = task(SECOND, step(&[(0, 1), (1, 700)], Duration::ZERO), 250);
    let outcome = check(&workload(&limits, vec![vec![calls; 4]]), Options::default()).unwrap();
    let writes_per_call = outcome.log.len() as f64 / 1_000.0;
    assert!(writes_per_call < 0.5, "{writes_per_call}");
    let fastest = SECOND * (1_000 - 50) * 60 / 450;
    assert!(
        outcome.duration < Some(fastest.mul_f64(1.1)),
        "{:?}",
        outcome.duration
    );
}

#[test]
fn rate_stays_saturated_when_takes_exceed_process_share() {
    // Each of the 20 processes could hold 2,500 slots.
    let limits = [rate(1_000, 9_000, 30), rate(50_000, 900_000, 30)];
    let mut random = fastrand::Rng::with_seed(1);
    let mut task = || {
        let mut call = |_| {
            let most = if random.u8(..4) == 0 { 8_000 } else { 1_500 };
            step(&[(0, 1), (1, random.u32(100..most))], SECOND)
        };
        let steps = (0..10).map(&mut call).collect();
        Task {
            start: SECOND,
            steps,
        }
    };
    let processes = (0..20).map(|_| (0..4).map(|_| task()).collect()).collect();
    let outcome = run_checked(&workload(&limits, processes));
    let tokens: u32 = outcome
        .uses
        .iter()
        .filter(|it| it.limit == 1)
        .map(|it| it.amount)
        .sum();
    let ratio = outcome.duration.unwrap().as_secs_f64() / (f64::from(tokens) / 30_000.0);
    assert!(ratio < 1.25, "{ratio}");
}

#[test]
fn processes_holding_parts_of_different_limits_do_not_deadlock() {
    let limits = [rate(100, 100, 1), rate(100, 100, 1)];
    let process = |own| {
        let mut steps = vec![step(&[(own, 5)], Duration::ZERO); 100];
        steps.extend(vec![step(&[(0, 5), (1, 5)], Duration::ZERO); 50]);
        let start = Duration::ZERO;
        vec![Task { start, steps }; 2]
    };
    let crossed = workload(&limits, vec![process(0), process(1)]);
    check(&crossed, Options::default()).unwrap();
}

#[test]
fn late_high_priority_task_overtakes_a_thousand_others() {
    for limit in [slots(1), rate(1, 4, 1), rate(100, 10, 1)] {
        let request = step(&[(0, 1)], millis(100));
        let low = |priority| Step {
            priority,
            ..request.clone()
        };
        // Ascending priorities are the worst order for a bounded number of claims.
        let mut tasks: Vec<Task> = (-1_000..0).map(|it| task(SECOND, low(it), 1)).collect();
        tasks.push(task(SECOND * 5, request.clone(), 1));
        let outcome = run_checked(&workload(&[limit], vec![tasks]));
        let waited = first_use(&outcome, (0, 1_000)) - SECOND * 5;
        assert!(waited < millis(600), "{limit:?}: {waited:?}");
    }
}

#[test]
fn waiters_for_busy_locks_do_not_block_other_tasks() {
    // Another process holds 40 locks for a minute. Only the last task's lock is free.
    let mut limits = vec![slots(100)];
    limits.extend([Limit::Lock; 41]);
    let holders = (1..=40).map(|lock| task(Duration::ZERO, step(&[(lock, 1)], SECOND * 60), 1));
    let waiters = (1..=41).map(|lock| task(SECOND, step(&[(0, 1), (lock, 1)], millis(1)), 1));
    let workload = workload(&limits, vec![holders.collect(), waiters.collect()]);
    let outcome = check(&workload, Options::default()).unwrap();
    assert!(first_use(&outcome, (1, 40)) < SECOND * 15);
}

#[test]
fn ten_thousand_waiters_time_out_cheaply_and_do_not_disturb_another_lock() {
    let waiter = Step {
        give_up: Some(GiveUp::Timeout(SECOND * 20)),
        ..step(&[(0, 1)], Duration::ZERO)
    };
    let mut tasks = vec![
        task(Duration::ZERO, step(&[(0, 1)], SECOND * 30), 1),
        task(SECOND * 2, step(&[(1, 1)], SECOND * 25), 1),
    ];
    tasks.extend(vec![task(SECOND, waiter, 1); 10_000]);
    let outcome = run_checked(&workload(&[slots(1), Limit::Lock], vec![tasks]));
    assert!(first_use(&outcome, (0, 1)) < SECOND * 2 + millis(100));
    let on_time = |(_, at): &&(_, Duration)| at.abs_diff(SECOND * 21) < millis(100);
    assert_eq!(outcome.gave_up.iter().filter(on_time).count(), 10_000);
    let requests = outcome.reads + outcome.log.len();
    assert!(requests < 1_000, "{requests}");
}

#[test]
fn timeout_below_round_trip_fails_only_on_full_limit() {
    let hasty = Step {
        give_up: Some(GiveUp::Timeout(millis(1))),
        delay: millis(50),
        ..step(&[(0, 1)], Duration::ZERO)
    };
    for limit in [slots(1), Limit::Lock, rate(10, 1, 60)] {
        let free = workload(&[limit], vec![vec![task(SECOND, hasty.clone(), 10)]]);
        assert_eq!(run_checked(&free).gave_up, [], "{limit:?}");
    }
    let holder = task(Duration::ZERO, step(&[(0, 1)], SECOND * 5), 1);
    let full = workload(
        &[slots(1)],
        vec![vec![holder], vec![task(SECOND, hasty, 1)]],
    );
    let gave_up = run_checked(&full).gave_up;
    assert!(matches!(gave_up[..], [(_, at)] if at < SECOND + millis(100)));
}

#[test]
fn pending_claims_of_killed_process_do_not_delay_host() {
    let request = step(&[(0, 1)], SECOND * 10);
    let victims = vec![task(Duration::ZERO, request.clone(), 1); 100];
    let mut workload = workload(
        &[slots(1)],
        vec![victims, vec![task(SECOND * 3, request, 1)]],
    );
    workload.processes[0].killed_at = Some(SECOND * 2);
    let next = first_use(&run_checked(&workload), (1, 0));
    assert!((LEASE..LEASE + SECOND * 2).contains(&next), "{next:?}");
}

#[test]
fn prompt_refunds_are_reused() {
    let call = Step {
        refund_percent: Some(90),
        ..step(&[(0, 500)], millis(10))
    };
    let calls = workload(&[rate(1_000, 100, 1)], vec![vec![task(SECOND, call, 40)]]);
    // The calls use 2,000 slots. Without the refunds they would take 20,000, in 190 s.
    assert!(run_checked(&calls).duration < Some(SECOND * 20));
}

#[test]
fn loop_on_named_limit_reuses_claims() {
    for tasks in [1, 4] {
        let calls = task(SECOND, step(&[(0, 1)], millis(5)), 1_000 / tasks);
        let outcome = run_checked(&workload(&[named(4)], vec![vec![calls; tasks]]));
        let writes_per_call = outcome.log.len() as f64 / 1_000.0;
        assert!(writes_per_call < 0.1, "{tasks} tasks: {writes_per_call}");
    }
}

#[test]
fn pooled_claims_give_up_paused_and_retired_names_after_the_current_use() {
    let calls = task(Duration::ZERO, step(&[(0, 1)], millis(200)), 15);
    let mut workload = workload(&[named(6)], vec![vec![calls; 6]]);
    let (at, limit) = (SECOND * 2, 0);
    let edits = [Edit::PauseName(0), Edit::PauseName(1), Edit::Resize(4)];
    workload.changes = edits.map(|edit| Change { at, limit, edit }).into();
    let outcome = run_checked(&workload);
    let names_between = |from, until| {
        let uses = outcome
            .uses
            .iter()
            .filter(|it| (from..until).contains(&it.from));
        let names = uses.flat_map(|it| &it.names).map(String::as_str);
        Vec::from_iter(names.collect::<BTreeSet<_>>())
    };
    assert_eq!(names_between(SECOND, at), ["0", "1", "2", "3", "4", "5"]);
    // The recalls take a few round trips.
    assert_eq!(names_between(at + millis(50), Duration::MAX), ["2", "3"]);
}

#[test]
fn check_finds_a_shared_name() {
    let holder = task(Duration::ZERO, step(&[(0, 1)], SECOND), 1);
    let workload = workload(&[named(2)], vec![vec![holder; 2]]);
    let mut outcome = run_checked(&workload);
    outcome.uses[1].names = outcome.uses[0].names.clone();
    let checked = check_run(&workload, &outcome);
    assert!(
        matches!(checked, Err(Violation::SharedName(..))),
        "{checked:?}"
    );
}

#[test]
fn short_timeout_does_not_lose_to_the_order_of_its_own_pool() {
    let hasty = Step {
        give_up: Some(GiveUp::Timeout(millis(100))),
        ..step(&[(0, 1)], millis(2))
    };
    let mut slow = workload(&[slots(1)], vec![vec![task(SECOND, hasty, 20)]]);
    slow.latency = millis(60);
    assert_eq!(run_checked(&slow).gave_up, []);
}

#[test]
fn try_once_behind_an_equal_blocked_request_fails_promptly() {
    // The second take reserves the refill for ten seconds, and the third is queued behind it.
    let take = |start, slots| task(start, step(&[(0, slots)], Duration::ZERO), 1);
    let mut hasty = take(SECOND * 3, 1);
    hasty.steps[0].give_up = Some(GiveUp::Timeout(Duration::ZERO));
    let tasks = [
        take(Duration::ZERO, 20),
        take(millis(100), 20),
        take(SECOND, 1),
        hasty,
    ];
    let queue = workload(&[rate(20, 2, 1)], tasks.map(|it| vec![it]).into());
    let gave_up = run_checked(&queue).gave_up;
    assert!(
        matches!(gave_up[..], [(_, at)] if at < SECOND * 3 + millis(300)),
        "{gave_up:?}"
    );
}

#[test]
fn pinned_order_for_an_allotment_does_not_starve_other_clients() {
    // Three allotments of five slots and the held slot leave too few for the fourth.
    let call = step(&[(0, 1)], Duration::ZERO);
    let holder = Step {
        holds_rate: true,
        ..step(&[(0, 1)], SECOND * 30)
    };
    let tasks = [
        task(Duration::ZERO, holder, 1),
        task(millis(100), call.clone(), 200),
        task(SECOND * 5, call, 1),
    ];
    let mut fair = workload(&[rate(20, 8, 1)], tasks.map(|it| vec![it]).into());
    fair.settings.insert(
        0,
        Settings {
            is_fair: true,
            ..Settings::default()
        },
    );
    let granted = first_use(&run_checked(&fair), (2, 0));
    assert!(granted < SECOND * 10, "{granted:?}");
}

#[test]
fn half_used_allotments_are_released_for_a_busy_client() {
    // Each light client uses 2.2 of the 4 slots per second that an allotment refills.
    let call = step(&[(0, 1)], Duration::ZERO);
    let light = Step {
        delay: millis(450),
        ..call.clone()
    };
    let mut processes = vec![vec![task(Duration::ZERO, light, 35)]; 5];
    processes.push(vec![task(SECOND * 3, call, 100); 3]);
    let outcome = run_checked(&workload(&[rate(6, 24, 1)], processes));
    let steady = SECOND * 8..SECOND * 14;
    let calls = outcome
        .uses
        .iter()
        .filter(|it| steady.contains(&it.from))
        .count();
    assert!(calls >= 18 * 6, "{calls}");
}

/// Violates the assumption that calls report through `spent` in the order of their takes.
#[test]
fn out_of_order_refund_can_exceed_the_rate() {
    let call = |start, slots, work, refund| {
        let call = Step {
            refund_percent: Some(refund),
            ..step(&[(0, slots)], millis(work))
        };
        task(SECOND * start, call, 1)
    };
    // The second call reports after the third, so its refund is attributed to the slots of the third.
    let tasks = vec![
        call(0, 2, 0, 100),
        call(1, 100, 19_500, 100),
        call(20, 100, 0, 0),
        call(21, 100, 0, 0),
    ];
    let workload = workload(&[rate(100, 10, 1)], vec![tasks]);
    let outcome = run(&workload, Options::default());
    let checked = check_run(&workload, &outcome);
    assert!(matches!(checked, Err(Violation::Rate(..))), "{checked:?}");
}
