//! Exhaustive crash-point testing: injects every failure mode at every write of every workload.
//! Pairs of crash points are sampled.
//!
//! A workload is a small cluster with no other faults. It runs once undisturbed to count its
//! writes, then once per write and failure mode. Each run is healed and checked like any other
//! simulation.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use crate::check::Violation;
use crate::rng::Rng;
use crate::simulation::plan::Plan;
use crate::simulation::{CrashPoint, Simulation};
use crate::thread_pool;

/// The number of workloads.
pub const WORKLOADS: u64 = 12;
/// The seed of the first workload.
const FIRST_SEED: u64 = 7_000_000;
/// The number of user and node events in a workload.
const EVENTS: u64 = 150;
/// All failure modes of a write.
const FAILURE_MODES: [CrashPoint; 4] = [
    CrashPoint::Before,
    CrashPoint::After,
    CrashPoint::AppliedButError,
    CrashPoint::ErrorAppliedLate,
];

/// The result of testing all crash points.
#[derive(Debug, Default)]
pub struct Report {
    /// Runs by workload.
    pub runs: BTreeMap<String, u64>,
    /// A message for each failed run.
    pub failures: Vec<String>,
}

/// Returns the plan of a workload: user activity without faults.
fn plan(workload: u64) -> Plan {
    let mut plan = Plan::calm(FIRST_SEED + workload);
    plan.events = EVENTS;
    plan.user_interval_ms = 200;
    plan.latency_max_us = 5_000;
    plan.lag_max_us = 20_000;
    plan.controllers = if workload.is_multiple_of(3) { 2 } else { 1 };
    plan
}

/// Runs a workload with these crash points. Returns how many writes were sent.
fn run(workload: u64, points: BTreeMap<u64, CrashPoint>) -> Result<u64, Violation> {
    let mut sim = Simulation::new(plan(workload));
    sim.set_script(points);
    sim.run()?;
    Ok(sim.scripted_writes())
}

/// Tests all crash points of the first `workloads` workloads, and `pairs` pairs of crash points for each.
pub fn run_all(workloads: u64, pairs: u64, threads: usize) -> Report {
    let report = Mutex::new(Report::default());
    let mut jobs = Vec::new();
    for workload in 0..workloads {
        match run(workload, BTreeMap::new()) {
            Ok(writes) => jobs.extend(scripts(workload, writes, pairs)),
            Err(violation) => fail(&report, workload, &BTreeMap::new(), &violation),
        }
    }

    thread_pool::each(threads, &jobs, |(workload, points)| {
        if let Err(violation) = run(*workload, points.clone()) {
            fail(&report, *workload, points, &violation);
        }
        let mut report = report.lock().unwrap_or_else(PoisonError::into_inner);
        let runs = report
            .runs
            .entry(format!("workload {workload:>2}"))
            .or_default();
        *runs = runs.saturating_add(1);
    });
    report.into_inner().unwrap_or_else(PoisonError::into_inner)
}

fn fail(
    report: &Mutex<Report>,
    workload: u64,
    points: &BTreeMap<u64, CrashPoint>,
    violation: &Violation,
) {
    let message = format!(
        "workload {workload}, points {points:?}: {}: {}",
        violation.rule, violation.what
    );
    report
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .failures
        .push(message);
}

/// Every single crash point of a workload, and some pairs.
fn scripts(workload: u64, writes: u64, pairs: u64) -> Vec<(u64, BTreeMap<u64, CrashPoint>)> {
    let mut scripts = Vec::new();
    for write in 0..writes {
        for delivery in FAILURE_MODES {
            scripts.push((workload, BTreeMap::from([(write, delivery)])));
        }
    }
    let mut rng = Rng::new(FIRST_SEED ^ workload);
    for _ in 0..pairs {
        let [one, two] = [rng.one_of(&FAILURE_MODES), rng.one_of(&FAILURE_MODES)];
        let first = rng.roll(writes);
        let second = rng.roll(writes);
        scripts.push((workload, BTreeMap::from([(first, one), (second, two)])));
    }
    scripts
}
