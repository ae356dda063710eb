//! Runs each fuzz target briefly on any toolchain. A failure prints its seed; set `SLUICE_SEED=n`
//! to run only that seed, or `SLUICE_TEST_SEED=n` to start from it.
#![cfg(test)]

use fastrand::Rng;
use sluice_fuzz::examples;
use sluice_fuzz::mutate::mutate;

/// The numbers of inputs, which take about three seconds each.
const INPUT_RUNS: u64 = 100_000;
const CORE_RUNS: u64 = 2_000;
const CORE_BYTES_MAX: usize = 400;

/// Runs a target on `runs` inputs that `generate` produces.
fn run(target: fn(&[u8]), runs: u64, generate: impl Fn(&mut Rng) -> Vec<u8>) {
    let one = |seed: u64| {
        let bytes = generate(&mut Rng::with_seed(seed));
        let result = std::panic::catch_unwind(|| target(&bytes));
        assert!(
            result.is_ok(),
            "SLUICE_SEED={seed}: {:?}",
            String::from_utf8_lossy(&bytes)
        );
    };
    let variable = |name| std::env::var(name).ok().map(|it| it.parse().unwrap());
    if let Some(seed) = variable("SLUICE_SEED") {
        return one(seed);
    }
    let first = variable("SLUICE_TEST_SEED").unwrap_or(1);
    (first..first + runs).for_each(one);
}

#[test]
fn user_input_is_parsed_or_rejected_with_a_message() {
    run(sluice_fuzz::input, INPUT_RUNS, |random| {
        let (which, example) = examples::INPUT[random.usize(0..examples::INPUT.len())];
        let mut bytes = vec![which];
        bytes.extend(mutate(example.as_bytes(), random));
        bytes
    });
}

#[test]
fn every_example_is_parsed() {
    for (which, example) in examples::INPUT {
        let mut bytes = vec![which];
        bytes.extend(example.bytes());
        sluice_fuzz::input(&bytes);
        assert!(
            which < 4 || serde_json::from_str::<serde_json::Value>(example).is_ok(),
            "{example}"
        );
    }
}

#[test]
fn ledger_stays_consistent_with_events_in_any_order() {
    run(sluice_fuzz::core, CORE_RUNS, |random| {
        let length = random.usize(1..CORE_BYTES_MAX);
        std::iter::repeat_with(|| random.u8(..))
            .take(length)
            .collect()
    });
}
