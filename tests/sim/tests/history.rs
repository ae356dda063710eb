//! Checks that, without faults, the logged history equals the history checker's lease intervals.

use sluice::controller::{HistoryEntry, HistoryLine};
use sluice::ledger::{Micros, Transition, TransitionKind};
use sluice_sim::world::World;
use sluice_sim::world::plan::Plan;

/// How many seeds every test run tries. `SLUICE_SEEDS` sets another number, `SLUICE_SEED` another first seed.
const SEEDS: u64 = 8;

/// Runs a seed with one controller, a fast network and no faults. Users also delete and disable limits.
fn run(seed: u64) -> World {
    let mut world = World::new(Plan {
        people_every_ms: 500,
        has_names: seed.is_multiple_of(3),
        has_holds: true,
        is_orderly: true,
        ..Plan::quiet(seed)
    });
    if let Err(violation) = world.run() {
        let story = world.server.transcript(60, &violation.about);
        panic!("seed {seed}: {violation:?}\n{story}");
    }
    world
}

#[test]
fn the_log_equals_the_lease_intervals() {
    let first = crate::seeds::number("SLUICE_SEED", 1);
    let seeds = crate::seeds::number("SLUICE_SEEDS", SEEDS);
    let mut intervals = 0;
    for seed in first..first + seeds {
        let world = run(seed);
        let compared = world.checker.compare_history(&world.history);
        intervals += compared.unwrap_or_else(|violation| {
            let story = world.server.transcript(60, &violation.about);
            panic!("seed {seed}: {}\n{story}", violation.what)
        }) as u64;
    }
    assert!(intervals >= 20 * seeds, "only {intervals} intervals");
    println!("{seeds} seeds, {intervals} intervals");
}

#[test]
fn an_incorrect_log_is_reported() {
    let world = run(1);
    let is_reported = |edit: fn(&mut Transition)| {
        let mut lines: Vec<HistoryLine> = world.history.clone();
        for line in &mut lines {
            if let HistoryEntry::Lease(transition) = &mut line.entry {
                edit(transition);
            }
        }
        world.checker.compare_history(&lines).is_err()
    };
    assert!(!is_reported(|_| {}));
    assert!(is_reported(|it| it.at = Micros(it.at.0 + 5_000_000)));
    assert!(is_reported(|it| it.kind = TransitionKind::Granted));
    assert!(is_reported(|it| it.lease.token.0 += 1));
    let truncated = &world.history[..world.history.len() / 2];
    assert!(world.checker.compare_history(truncated).is_err());
}
