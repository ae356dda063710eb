//! Runs generated workloads. `scenarios` has workloads for single guarantees, and `patched` shows that the checks can fail.

#![cfg(test)]

mod generator;
mod login;
mod many_waiters;
mod patched;
mod requests;
mod scenarios;

use std::sync::Mutex;

use sluice_sdk_sim::{
    Disturbance, Impairment, Options, Outage, PauseRun, Replicas, Violation, Workload, check,
    generate, generate_focused, run, sweep, violations,
};
use sluice_sim::thread_pool;

/// The number of seeds in `tests/run`. `SLUICE_SEEDS` sets another number, and `SLUICE_SEED` the first seed.
const SEEDS: u64 = 60;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap())
}

/// Returns the name of a violation's variant.
fn name(violation: &Violation) -> String {
    match violation {
        Violation::Baseline(inner) => name(inner),
        _ => format!("{violation:?}")
            .split('(')
            .next()
            .unwrap()
            .to_owned(),
    }
}

/// Returns the seeds that the environment selects.
fn seeds() -> Vec<u64> {
    let first = number("SLUICE_SEED");
    let count = number("SLUICE_SEEDS").unwrap_or(if first.is_some() { 1 } else { SEEDS });
    let first = first.unwrap_or(1);
    (first..first + count).collect()
}

/// Checks the workloads of the selected seeds. For a single seed, a failure includes the history.
fn check_seeds(generate: fn(u64) -> Workload) {
    let seeds = seeds();
    let count = seeds.len();
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let failures = Mutex::new(Vec::new());
    thread_pool::each(threads, &seeds, |seed| {
        let workload = generate(*seed);
        let violations = violations(&workload, Options::default());

        let mut failures = failures.lock().unwrap();
        if let Some(violation) = violations.first().filter(|_| count == 1) {
            let own_claims = matches!(
                violation,
                Violation::Baseline(_) | Violation::BaselineStalled
            );
            let history = run(
                &workload,
                Options {
                    own_claims,
                    ..Options::default()
                },
            )
            .history();
            failures.push(format!("{workload:?}\n{history}"));
        }
        failures.extend(
            violations
                .iter()
                .map(|it| format!("SLUICE_SEED={seed}: {}: {it}", name(it))),
        );
    });
    let failures = failures.into_inner().unwrap();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn generated_workloads_are_safe_fast_cheap_and_leak_nothing() {
    check_seeds(generate);
}

#[test]
fn generated_focused_workloads_keep_every_guarantee() {
    check_seeds(generate_focused);
}

#[test]
fn generated_pauses_change_no_leader_and_stop_no_timer() {
    let pauses = |seconds, every_seconds| Impairment::Pauses {
        seconds,
        every_seconds,
    };
    let mut cases = vec![(Impairment::FailedRequests, Replicas::LeaderKilled)];
    for impairment in [
        Impairment::SlowWrites,
        Impairment::SlowResponses,
        pauses(3, 30),
        pauses(10, 120),
        pauses(20, 3_600),
    ] {
        for replicas in [Replicas::One, Replicas::Two, Replicas::LeaderKilled] {
            cases.push((impairment, replicas));
        }
    }

    let mut failures = Vec::new();
    for seed in seeds() {
        let (impairment, replicas) = cases[seed as usize % cases.len()];
        let run = PauseRun {
            seed,
            impairment,
            replicas,
        };
        if let Err(violation) = run.check() {
            failures.push(format!("SLUICE_SEED={seed}: {violation}: {run:?}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn generated_workloads_survive_outages() {
    let failures = seeds().into_iter().filter_map(|seed| {
        let outage = Outage::generate(seed);
        Some(format!(
            "SLUICE_SEED={seed}: {}: {outage:?}",
            outage.check().err()?
        ))
    });
    let failures: Vec<String> = failures.collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn no_pair_of_options_mistakes_a_disturbance_for_an_outage() {
    let failures = seeds().into_iter().step_by(100).flat_map(Disturbance::all);
    let failures: Vec<String> = failures
        .filter_map(|it| Some(format!("{}: {it:?}", it.check().err()?)))
        .collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn operations_survive_any_one_failed_request() {
    let seeds = seeds().into_iter().step_by(100);
    let failures: Vec<String> = seeds
        .flat_map(|seed| sweep::failed_requests(seed, None))
        .collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn operations_survive_slow_writes() {
    let seeds = seeds().into_iter().step_by(20);
    let failures: Vec<String> = seeds
        .flat_map(|seed| sweep::slow_writes(seed, None))
        .collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn probe_that_overtakes_an_interrupted_call_causes_no_timeout() {
    for seed in [412, 512] {
        Outage::generate(seed).check().unwrap();
    }
}

#[test]
fn probe_is_deleted_after_an_outage_that_interrupts_its_deletion() {
    Outage::generate(759).check().unwrap();
}

#[test]
fn claim_withdrawn_during_its_grant_causes_no_timeout() {
    check(&generate_focused(592), Options::default()).unwrap();
}

#[test]
fn take_withdrawn_during_its_grant_explains_a_timeout() {
    check(&generate_focused(992), Options::default()).unwrap();
}

#[test]
fn seed_replays_exactly() {
    for seed in 1..=20 {
        for workload in [generate(seed), generate_focused(seed)] {
            let [once, twice] = [(); 2].map(|()| run(&workload, Options::default()).history());
            let mut lines = once.lines().zip(twice.lines());
            let difference = lines.find(|(once, twice)| once != twice);
            assert!(once == twice, "seed {seed}: {difference:#?}");
        }
    }
}
