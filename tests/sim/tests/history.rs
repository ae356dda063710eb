//! Checks that, without faults, the logged history equals the history checker's lease intervals.

use sluice::controller::{HistoryEntry, HistoryLine};
use sluice::ledger::{Micros, Transition, TransitionKind};
use sluice_sim::simulation::Simulation;
use sluice_sim::simulation::plan::Plan;

/// The default number of seeds. `SLUICE_SEEDS` sets another number, and `SLUICE_SEED` the first seed.
const SEEDS: u64 = 8;

/// Runs a seed with one controller, a fast network and no faults. Users also delete and disable limits.
fn run(seed: u64) -> Simulation {
    let mut sim = Simulation::new(Plan {
        user_interval_ms: 500,
        has_names: seed.is_multiple_of(3),
        has_holds: true,
        is_orderly: true,
        ..Plan::quiet(seed)
    });
    if let Err(violation) = sim.run() {
        let transcript = sim.server.transcript(60, &violation.about);
        panic!("seed {seed}: {violation:?}\n{transcript}");
    }
    sim
}

#[test]
fn log_equals_lease_intervals() {
    let first = crate::seeds::number("SLUICE_SEED", 1);
    let seeds = crate::seeds::number("SLUICE_SEEDS", SEEDS);
    let mut intervals = 0;
    for seed in first..first + seeds {
        let sim = run(seed);
        let compared = sim.checker.compare_history(&sim.history);
        intervals += compared.unwrap_or_else(|violation| {
            let transcript = sim.server.transcript(60, &violation.about);
            panic!("seed {seed}: {}\n{transcript}", violation.what)
        }) as u64;
    }
    assert!(intervals >= 20 * seeds, "only {intervals} intervals");
    println!("{seeds} seeds, {intervals} intervals");
}

#[test]
fn incorrect_log_is_reported() {
    let sim = run(1);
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
