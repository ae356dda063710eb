//! Runs each fuzz target briefly on any toolchain. A failure prints its seed; set `SLUICE_SEED=n`
//! to run only that seed.
#![cfg(test)]

use std::time::{Duration, Instant};

use fastrand::Rng;
use sluice_fuzz::examples;
use sluice_fuzz::mutate::mutate;

const TIME: Duration = Duration::from_secs(3);
const CORE_BYTES_MAX: usize = 400;

/// Runs a target on inputs that `generate` produces, until [`TIME`] has elapsed.
fn run(target: fn(&[u8]), generate: impl Fn(&mut Rng) -> Vec<u8>) {
    let one = |seed: u64| {
        let bytes = generate(&mut Rng::with_seed(seed));
        let result = std::panic::catch_unwind(|| target(&bytes));
        assert!(
            result.is_ok(),
            "SLUICE_SEED={seed}: {:?}",
            String::from_utf8_lossy(&bytes)
        );
    };
    if let Some(seed) = std::env::var("SLUICE_SEED")
        .ok()
        .and_then(|it| it.parse().ok())
    {
        return one(seed);
    }
    let begin = Instant::now();
    let first = fastrand::u64(..) >> 16;
    let mut runs = 0;
    while begin.elapsed() < TIME {
        one(first + runs);
        runs += 1;
    }
    assert!(runs > 100, "only {runs} runs in {TIME:?}");
}

#[test]
fn user_input_is_parsed_or_rejected_with_a_message() {
    run(sluice_fuzz::input, |random| {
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
    run(sluice_fuzz::core, |random| {
        let length = random.usize(1..CORE_BYTES_MAX);
        std::iter::repeat_with(|| random.u8(..))
            .take(length)
            .collect()
    });
}
