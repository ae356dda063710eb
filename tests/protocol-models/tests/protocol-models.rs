//! Checks that every small configuration produces its expected result and matches the documented
//! numbers.

use std::sync::Mutex;
use std::thread;

use sluice_protocol_models::{
    Configuration, Expected, Report, SMALL_STATES_MAX, Size, configurations, format_trace,
};

/// Checks one configuration against its expected result and its row in configurations.tsv.
fn failure(configuration: &Configuration) -> Option<String> {
    let name = &configuration.name;
    let report = configuration.run(1);
    if let Err(why) = configuration.verify(&report) {
        return Some(format!("{name}: {why}"));
    }
    let states = report.unique_states.to_string();
    let row = row_of(configuration).unwrap_or_default();
    let is_listed = configuration.expected != Expected::Holds || row.contains(&states.as_str());
    (!is_listed).then(|| {
        format!("{name}: has {states} states, but configurations.tsv lists a different number")
    })
}

/// configurations.tsv has one row for each configuration, below its header.
fn rows() -> Vec<Vec<&'static str>> {
    let rows = include_str!("../configurations.tsv").lines().skip(1);
    rows.map(|line| line.split('\t').collect()).collect()
}

fn row_of(configuration: &Configuration) -> Option<Vec<&'static str>> {
    rows().into_iter().find(|row| row[0] == configuration.name)
}

#[test]
fn small_configurations_produce_expected_results() {
    let all = configurations();
    let small = Mutex::new(all.iter().filter(|it| it.size == Size::Small));
    let next = || small.lock().unwrap().next();
    let search = || std::iter::from_fn(next).filter_map(failure).collect();
    let failures: Vec<String> = thread::scope(|scope| {
        let threads = thread::available_parallelism().map_or(1, usize::from);
        let searches: Vec<_> = (0..threads).map(|_| scope.spawn(search)).collect();
        let found = searches.into_iter().map(|it| it.join().unwrap());
        found.collect::<Vec<Vec<String>>>().concat()
    });
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// `verify` rejects a faulty variant's report for the correct protocol and vice versa, a counterexample of the wrong
/// length, and a state space that exceeds its bound.
#[test]
fn verify_rejects_unexpected_results() {
    let all = configurations();
    let named = |name: &str| {
        let mut found = all.iter().filter(|it| it.name == name);
        found
            .next()
            .unwrap_or_else(|| panic!("no configuration is named {name}"))
    };
    let protocol = named("grant/two requests");
    let faulty = named("grant/capacity not rechecked");
    let holds = protocol.run(1);
    let breaks = faulty.run(1);
    let assert_rejected = |configuration: &Configuration, report: &Report, reason: &str| {
        let why = configuration.verify(report).unwrap_err();
        assert!(why.contains(reason), "{why}");
    };
    assert_rejected(protocol, &breaks, "breaks \"invariant 1");
    assert_rejected(faulty, &holds, "does not break");
    let mut longer = breaks.clone();
    longer.counterexamples[0].steps.push("one more".to_owned());
    assert_rejected(faulty, &longer, "steps, not in");
    assert!(format_trace(&longer.counterexamples[0]).contains("one more"));
    let mut unreached = holds.clone();
    unreached.unreached.push("something");
    assert_rejected(protocol, &unreached, "never reaches");
    let mut large = holds.clone();
    large.unique_states = SMALL_STATES_MAX + 1;
    assert_rejected(protocol, &large, "more than");
    let mut stopped = holds;
    stopped.complete = false;
    assert_rejected(protocol, &stopped, "was stopped");
}

/// Compares where each configuration runs, and in how many steps each faulty variant fails.
#[test]
fn configurations_tsv_matches_the_code() {
    for configuration in configurations() {
        let row = row_of(&configuration).expect(&configuration.name);
        match configuration.expected {
            Expected::Breaks { property, steps } => {
                assert_eq!(row[3], steps.to_string(), "{configuration:?}");
                assert!(property.ends_with(row[2]), "{configuration:?}: {}", row[2]);
            }
            Expected::Holds => {
                let run_by = match configuration.size {
                    Size::Small => "tests",
                    Size::Large => "command",
                };
                assert_eq!(row[2], run_by, "{configuration:?}");
            }
        }
    }
    assert_eq!(
        rows().len(),
        configurations().len(),
        "rows of configurations.tsv"
    );
}
