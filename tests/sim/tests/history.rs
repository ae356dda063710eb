//! Checks that, without faults, the logged history equals the history checker's lease intervals.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use sluice::controller::{HistoryEntry, HistoryLine};
use sluice::ledger::{Micros, Transition, TransitionKind};
use sluice_sim::check::Violation;
use sluice_sim::simulation::Simulation;
use sluice_sim::simulation::plan::Plan;
use sluice_sim::thread_pool;

use crate::seeds::{number, threads};

/// The default number of seeds. `SLUICE_SEEDS` sets another number, and `SLUICE_SEED` the first seed.
const SEEDS: u64 = 8;

/// Runs a seed with one controller, a fast network and no faults. Users also delete and disable limits.
fn run(seed: u64) -> (Simulation, Result<(), Violation>) {
    let mut sim = Simulation::new(Plan {
        user_interval_ms: 500,
        has_names: seed.is_multiple_of(3),
        has_holds: true,
        is_orderly: true,
        ..Plan::quiet(seed)
    });
    let result = sim.run();
    (sim, result)
}

#[test]
fn log_equals_lease_intervals() {
    let first = number("SLUICE_SEED", 1);
    let seeds = number("SLUICE_SEEDS", SEEDS);
    let intervals = AtomicU64::new(0);
    let failures = Mutex::new(Vec::new());
    let all: Vec<u64> = (first..first + seeds).collect();
    thread_pool::each(threads(), &all, |seed| {
        let (sim, result) = run(*seed);
        match result.and_then(|()| sim.checker.compare_history(&sim.history)) {
            Ok(count) => {
                intervals.fetch_add(count as u64, Ordering::Relaxed);
            }
            Err(violation) => {
                let transcript = sim.server.transcript(60, &violation.about);
                let failure = format!("SLUICE_SEED={seed}: {violation:?}\n{transcript}");
                failures.lock().unwrap().push(failure);
            }
        }
    });
    let intervals = intervals.into_inner();
    let failures = failures.into_inner().unwrap();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(intervals >= 20 * seeds, "only {intervals} intervals");
    println!("{seeds} seeds, {intervals} intervals");
}

#[test]
fn incorrect_log_is_reported() {
    let (sim, result) = run(1);
    result.unwrap();
    let is_reported = |edit: fn(&mut Transition)| {
        let mut lines: Vec<HistoryLine> = sim.history.clone();
        for line in &mut lines {
            if let HistoryEntry::Lease(transition) = &mut line.entry {
                edit(transition);
            }
        }
        sim.checker.compare_history(&lines).is_err()
    };
    assert!(!is_reported(|_| {}));
    assert!(is_reported(|it| it.at = Micros(it.at.0 + 5_000_000)));
    assert!(is_reported(|it| it.kind = TransitionKind::Granted));
    assert!(is_reported(|it| it.lease.token.0 += 1));
    let truncated = &sim.history[..sim.history.len() / 2];
    assert!(sim.checker.compare_history(truncated).is_err());
}
