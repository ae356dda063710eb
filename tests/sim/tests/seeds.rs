//! Runs a sample of seeds, and checks that the simulation is deterministic and reaches its coverage
//! targets. `bugs.rs` checks that it detects bugs.

use sluice_sim::batch::{
    Batch, COMMON_WITH_HOLDS, COMMON_WITH_NAMES, COMMON_WITH_STARTUP, run_many,
};
use sluice_sim::crash_points;
use sluice_sim::run::run;
use sluice_sim::simulation::plan::{EVENTS, Plan};

/// The default number of seeds. `SLUICE_SEEDS` sets another number, and `SLUICE_SEED` the first seed.
const SEEDS: u64 = 100;
/// The default number of workloads whose crash points are tested.
const WORKLOADS: u64 = 1;
/// With at least this many seeds, all coverage targets must be reached, and the crash points of all workloads are tested.
const SEEDS_FOR_ALL: u64 = 1_000;
/// One in this many seeds is run twice.
const REPEATED: u64 = 10;
/// The minimum average number of faults per seed.
const FAULTS: u64 = 20;

pub(crate) fn number(name: &str, otherwise: u64) -> u64 {
    std::env::var(name)
        .ok()
        .map_or(otherwise, |text| text.parse().unwrap())
}

pub(crate) fn threads() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
}

#[test]
fn no_seed_violates_an_invariant() {
    let batch = Batch {
        from: number("SLUICE_SEED", 1),
        seeds: number("SLUICE_SEEDS", SEEDS),
        at_most: None,
        threads: threads(),
        ..Batch::default()
    };
    let sum = run_many(&batch, |_| {});
    assert!(sum.failure.is_none(), "{sum}");
    assert!(sum.events >= sum.seeds * EVENTS, "{sum}");
    assert!(sum.faults >= sum.seeds * FAULTS, "{sum}");
    if sum.seeds >= SEEDS {
        let common = COMMON_WITH_NAMES.into_iter().chain(COMMON_WITH_HOLDS);
        for what in common.chain(COMMON_WITH_STARTUP) {
            assert!(sum.counts.contains_key(what), "not reached: {what}\n{sum}");
        }
    }
    if sum.seeds >= SEEDS_FOR_ALL {
        assert_eq!(sum.unreached(), [""; 0], "{sum}");
    }
    println!("{sum}");
}

#[test]
fn seed_is_deterministic() {
    for seed in 1..=number("SLUICE_SEEDS", SEEDS).div_ceil(REPEATED) {
        let once = run(Plan::of(seed), &[]).unwrap();
        let twice = run(Plan::of(seed), &[]).unwrap();
        assert_eq!(
            (once.trace, once.events),
            (twice.trace, twice.events),
            "seed {seed}"
        );
    }
}

#[test]
fn every_crash_point_heals() {
    let is_long = number("SLUICE_SEEDS", SEEDS) >= SEEDS_FOR_ALL;
    let workloads = if is_long {
        crash_points::WORKLOADS
    } else {
        WORKLOADS
    };
    let report = crash_points::run_all(workloads, 2, threads());
    assert!(report.failures.is_empty(), "{:#?}", report.failures);
    let runs: u64 = report.runs.values().sum();
    assert_eq!(report.runs.len() as u64, workloads);
    assert!(runs >= 80 * workloads, "{:#?}", report.runs);
}
