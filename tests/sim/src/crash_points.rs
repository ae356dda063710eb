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
use crate::thread_pool;
use crate::world::plan::Plan;
use crate::world::{Point, World};

/// How many workloads there are.
pub const WORKLOADS: u64 = 12;
/// The seed of the first workload.
const FIRST_SEED: u64 = 7_000_000;
/// Events of people and nodes in a workload.
const EVENTS: u64 = 150;
/// Everything that can happen to a write.
const FATES: [Point; 4] = [
    Point::Before,
    Point::After,
    Point::AppliedButError,
    Point::ErrorAppliedLate,
];

/// The result of a test of all crash points.
#[derive(Debug, Default)]
pub struct Walk {
    /// Runs by workload.
    pub runs: BTreeMap<String, u64>,
    /// What went wrong.
    pub failures: Vec<String>,
}

/// The plan of a workload: people act, nothing else goes wrong.
fn plan(workload: u64) -> Plan {
    let mut plan = Plan::calm(FIRST_SEED + workload);
    plan.events = EVENTS;
    plan.people_every_ms = 200;
    plan.latency_max_us = 5_000;
    plan.lag_max_us = 20_000;
    plan.controllers = if workload.is_multiple_of(3) { 2 } else { 1 };
    plan
}

/// Runs a workload with these crash points. Returns how many writes were sent.
fn run(workload: u64, points: BTreeMap<u64, Point>) -> Result<u64, Violation> {
    let mut world = World::new(plan(workload));
    world.set_script(points);
    world.run()?;
    Ok(world.scripted_writes())
}

/// Tests all crash points of the first workloads, and for each of them so many pairs of crash points.
pub fn walk(workloads: u64, pairs: u64, threads: usize) -> Walk {
    let walk = Mutex::new(Walk::default());
    let mut jobs = Vec::new();
    for workload in 0..workloads {
        match run(workload, BTreeMap::new()) {
            Ok(writes) => jobs.extend(scripts(workload, writes, pairs)),
            Err(violation) => fail(&walk, workload, &BTreeMap::new(), &violation),
        }
    }
    thread_pool::each(threads, &jobs, |(workload, points)| {
        if let Err(violation) = run(*workload, points.clone()) {
            fail(&walk, *workload, points, &violation);
        }
        let mut walk = walk.lock().unwrap_or_else(PoisonError::into_inner);
        let runs = walk
            .runs
            .entry(format!("workload {workload:>2}"))
            .or_default();
        *runs = runs.saturating_add(1);
    });
    walk.into_inner().unwrap_or_else(PoisonError::into_inner)
}

fn fail(walk: &Mutex<Walk>, workload: u64, points: &BTreeMap<u64, Point>, violation: &Violation) {
    let told = format!(
        "workload {workload}, points {points:?}: {}: {}",
        violation.rule, violation.what
    );
    walk.lock()
        .unwrap_or_else(PoisonError::into_inner)
        .failures
        .push(told);
}

/// Every single crash point of a workload, and some pairs.
fn scripts(workload: u64, writes: u64, pairs: u64) -> Vec<(u64, BTreeMap<u64, Point>)> {
    let mut scripts = Vec::new();
    for write in 0..writes {
        for fate in FATES {
            scripts.push((workload, BTreeMap::from([(write, fate)])));
        }
    }
    let mut rng = Rng::new(FIRST_SEED ^ workload);
    for _ in 0..pairs {
        let [one, two] = [rng.one_of(&FATES), rng.one_of(&FATES)];
        let (first, second) = (rng.roll(writes), rng.roll(writes));
        scripts.push((workload, BTreeMap::from([(first, one), (second, two)])));
    }
    scripts
}
