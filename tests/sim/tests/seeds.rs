//! Runs a sample of seeds, and checks that the simulation is deterministic and reaches its coverage
//! targets. `bugs.rs` checks that it detects bugs.

use sluice_sim::batch::{Batch, COMMON_WITH_HOLDS, COMMON_WITH_NAMES, run_many};
use sluice_sim::crash_points;
use sluice_sim::run::run;
use sluice_sim::world::plan::{EVENTS, Plan};

/// How many seeds every test run tries. `SLUICE_SEEDS` sets another number, `SLUICE_SEED` another first seed.
const SEEDS: u64 = 100;
/// Of how many workloads every test run tries all crash points.
const WORKLOADS: u64 = 1;
/// With at least so many seeds, everything has to be reached, and the crash points of all workloads are tried.
const SEEDS_FOR_ALL: u64 = 1_000;
/// One of so many seeds is run twice.
const REPEATED: u64 = 10;
/// The fewest faults of a seed on average.
const FAULTS: u64 = 20;

pub(crate) fn number(name: &str, otherwise: u64) -> u64 {
    std::env::var(name)
        .ok()
        .map_or(otherwise, |text| text.parse().unwrap())
}

fn threads() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
}

#[test]
fn no_seed_breaks_a_rule() {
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
        for what in COMMON_WITH_NAMES.into_iter().chain(COMMON_WITH_HOLDS) {
            assert!(sum.counts.contains_key(what), "not reached: {what}\n{sum}");
        }
    }
    if sum.seeds >= SEEDS_FOR_ALL {
        assert_eq!(sum.unreached(), [""; 0], "{sum}");
    }
    println!("{sum}");
}

#[test]
fn a_seed_repeats_exactly() {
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
    let walk = crash_points::walk(workloads, 2, threads());
    assert!(walk.failures.is_empty(), "{:#?}", walk.failures);
    let runs: u64 = walk.runs.values().sum();
    assert_eq!(walk.runs.len() as u64, workloads);
    assert!(runs >= 80 * workloads, "{:#?}", walk.runs);
}
