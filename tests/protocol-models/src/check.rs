//! Runs the model checker on one configuration and verifies the result.
//!
//! The protocol must hold in every reachable state. An unsatisfied `sometimes` property is also a
//! failure, because a state that was never reached was never checked. A faulty variant must violate
//! its documented property in exactly the documented number of steps.
//!
//! Stateright does not always report the shortest counterexample: it stops at the end of a block,
//! and a later discovery replaces an earlier one. The search is therefore repeated with a smaller
//! depth until it finds nothing.

use std::fmt;
use std::hash::Hash;
use std::time::{Duration, Instant};

use stateright::HasDiscoveries::{self, AnyFailures, AnyOf};
use stateright::{Checker, CheckerBuilder, Expectation, Model};

/// Maximum number of states of a configuration that `tests/protocol-models.rs` checks.
pub const SMALL_STATES_MAX: usize = 500_000;
/// Maximum number of states of any configuration.
pub const LARGE_STATES_MAX: usize = 20_000_000;

/// Maximum number of steps in a search, so that an oversized model does not exhaust memory.
const STEPS_MAX: usize = 10 * LARGE_STATES_MAX;

/// Where a configuration runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Size {
    /// In `tests/protocol-models.rs` and in the binary.
    Small,
    /// Only in the binary.
    Large,
}

/// The expected result of a configuration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expected {
    /// No state violates a property, and every `sometimes` property is reached.
    Holds,
    /// This property is violated, and its shortest counterexample has this many steps.
    Breaks {
        /// Name of the property.
        property: &'static str,
        /// Steps of the shortest counterexample.
        steps: usize,
    },
}

/// A violated property and its trace.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Counterexample {
    /// Name of the property.
    pub property: &'static str,
    /// The steps that lead to the violation.
    pub steps: Vec<String>,
}

/// The result of a search.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Report {
    /// Number of distinct states visited.
    pub unique_states: usize,
    /// Steps to the farthest state, plus one. With several threads, the path may not be the shortest.
    pub depth: usize,
    /// How long it took.
    pub took: Duration,
    /// Every violated property and its trace. For the expected property, the trace is a shortest one.
    pub counterexamples: Vec<Counterexample>,
    /// `sometimes` properties that no state satisfied.
    pub unreached: Vec<&'static str>,
    /// Whether the search visited every state instead of stopping early.
    pub complete: bool,
}

impl Report {
    fn steps_to(&self, property: &str) -> Option<usize> {
        let mut found = self.counterexamples.iter();
        found
            .find(|it| it.property == property)
            .map(|it| it.steps.len())
    }
}

/// A bounded model and its expected result.
pub struct Configuration {
    /// Its name on the command line, as `model/variant`.
    pub name: String,
    /// Where it runs.
    pub size: Size,
    /// The expected result.
    pub expected: Expected,
    search: Box<dyn Fn(usize) -> Report + Send + Sync>,
}

impl fmt::Debug for Configuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({:?}, {:?})", self.name, self.size, self.expected)
    }
}

/// A bounded model that can be checked.
pub(crate) trait Checkable:
    Model<State: Hash + Send + Sync + Clone + PartialEq, Action: Clone + PartialEq + fmt::Debug>
    + Clone
    + Send
    + Sync
    + 'static
{
    /// Creates a configuration for the correct protocol, in which every property must hold.
    fn holds(self, name: &str, size: Size) -> Configuration {
        Configuration {
            name: name.to_owned(),
            size,
            expected: Expected::Holds,
            search: Box::new(move |threads| search(&self, threads, AnyFailures, None)),
        }
    }

    /// Creates a small configuration for a faulty variant, which must violate this property in this many steps.
    fn breaks(self, name: &str, property: &'static str, steps: usize) -> Configuration {
        Configuration {
            name: name.to_owned(),
            size: Size::Small,
            expected: Expected::Breaks { property, steps },
            search: Box::new(move |_threads| search_shortest(&self, property)),
        }
    }
}

impl<M> Checkable for M where
    M: Model<State: Hash + Send + Sync + Clone + PartialEq, Action: Clone + PartialEq + fmt::Debug>
        + Clone
        + Send
        + Sync
        + 'static
{
}

/// Derives a configuration name from a bug: `NoRecount` becomes "no recount".
pub(crate) fn bug_name(rule: impl fmt::Debug) -> String {
    let name = format!("{rule:?}");
    let mut words = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && !words.is_empty() {
            words.push(' ');
        }
        words.extend(letter.to_lowercase());
    }
    words
}

impl Configuration {
    /// Searches the configuration with this many threads.
    pub fn run(&self, threads: usize) -> Report {
        (self.search)(threads)
    }

    /// Compares a report with the expected result. The error describes the mismatch.
    pub fn verify(&self, report: &Report) -> Result<String, String> {
        let states_max = match self.size {
            Size::Small => SMALL_STATES_MAX,
            Size::Large => LARGE_STATES_MAX,
        };
        if report.unique_states > states_max {
            let states = report.unique_states;
            return Err(format!("has {states} states, more than {states_max}"));
        }
        match self.expected {
            Expected::Holds => verify_protocol(report),
            Expected::Breaks { property, steps } => verify_faulty(report, property, steps),
        }
    }
}

fn verify_protocol(report: &Report) -> Result<String, String> {
    if let Some(first) = report.counterexamples.first() {
        return Err(format!(
            "breaks \"{}\"\n{}",
            first.property,
            format_trace(first)
        ));
    }
    if !report.complete {
        return Err(format!("was stopped after {STEPS_MAX} steps"));
    }
    if !report.unreached.is_empty() {
        return Err(format!("never reaches {:?}", report.unreached));
    }
    Ok("holds".to_owned())
}

fn verify_faulty(report: &Report, property: &str, steps: usize) -> Result<String, String> {
    let Some(found) = report
        .counterexamples
        .iter()
        .find(|it| it.property == property)
    else {
        let others: Vec<&str> = report
            .counterexamples
            .iter()
            .map(|it| it.property)
            .collect();
        return Err(format!("does not break \"{property}\", but {others:?}"));
    };
    let shortest = found.steps.len();
    if shortest != steps {
        return Err(format!(
            "breaks \"{property}\" in {shortest} steps, not in {steps}\n{}",
            format_trace(found)
        ));
    }
    Ok(format!("breaks \"{property}\" in {steps} steps"))
}

/// Formats a counterexample as a numbered list of steps.
pub fn format_trace(counterexample: &Counterexample) -> String {
    let numbered = counterexample.steps.iter().enumerate();
    let lines: Vec<String> = numbered
        .map(|(at, step)| format!("    {:>2}  {step}", at + 1))
        .collect();
    lines.join("\n")
}

/// Finds the shortest counterexample for this property, ignoring other violations. Uses one thread: several threads may
/// first reach a state by a longer path, and a depth-limited search then misses its successors.
fn search_shortest<M: Checkable>(model: &M, property: &'static str) -> Report {
    let started = Instant::now();
    let until = || AnyOf([property].into());
    let mut report = search(model, 1, until(), None);
    while let Some(steps) = report.steps_to(property) {
        let below = search(model, 1, until(), Some(steps));
        if below.steps_to(property).is_none() {
            break;
        }
        report = below;
    }
    report.took = started.elapsed();
    report
}

/// Runs one search. It stops at `until`, or after visiting all states on paths with fewer steps than `below`.
fn search<M: Checkable>(
    model: &M,
    threads: usize,
    until: HasDiscoveries,
    below: Option<usize>,
) -> Report {
    let started = Instant::now();
    let mut builder: CheckerBuilder<M> = model
        .clone()
        .checker()
        .threads(threads)
        .finish_when(until)
        .target_state_count(STEPS_MAX);
    if let Some(steps) = below {
        // Stateright counts the states on a path, not the steps, and skips paths of this length or more.
        builder = builder.target_max_depth(steps + 1);
    }

    let checker = builder.spawn_bfs().join();
    let mut discoveries = checker.discoveries();
    let mut counterexamples = Vec::new();
    let mut unreached = Vec::new();
    for property in model.properties() {
        match (property.expectation, discoveries.remove(property.name)) {
            (Expectation::Always, Some(path)) => counterexamples.push(Counterexample {
                property: property.name,
                steps: path
                    .into_actions()
                    .iter()
                    .map(|it| format!("{it:?}"))
                    .collect(),
            }),
            (Expectation::Sometimes, None) => unreached.push(property.name),
            _ => {}
        }
    }

    counterexamples.sort_by_key(|it| it.steps.len());
    Report {
        unique_states: checker.unique_state_count(),
        depth: checker.max_depth(),
        took: started.elapsed(),
        counterexamples,
        unreached,
        complete: checker.state_count() < STEPS_MAX,
    }
}
