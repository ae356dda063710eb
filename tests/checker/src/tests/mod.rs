//! Tests for the checker. Valid histories must pass, and each invariant has at least one invalid
//! history that must be reported under its number.
//!
//! See [`super::builder`] for the script syntax.

mod claim_lifecycle;
mod claim_quiescence;
mod claims;
mod disabled;
mod holds;
mod names;
mod open_gates;
mod priority;
mod quiescence;
mod rates;
mod releases;
mod startup;
mod statuses;
mod tokens;
mod transcript;
mod valid;

use super::builder::Script;
use super::checker::check;
use super::violation::{Invariant, Violation};

/// Asserts that this history has no violations.
#[track_caller]
fn assert_valid(history: impl Into<Script>) {
    let script = history.into();
    let found = check(&script.history(), &script.assumptions);
    assert!(found.is_empty(), "{}", describe(&found));
}

/// Asserts that the last write violates only this invariant, with a message that contains `reason`.
#[track_caller]
fn assert_violation(history: impl Into<Script>, invariant: Invariant, reason: &str) {
    let script = history.into();
    let found = check(&script.history(), &script.assumptions);
    let is_expected = |it: &Violation| (it.invariant, it.revision) == (invariant, script.revision);
    let has_reason = found.iter().any(|it| it.message.contains(reason));
    assert!(
        has_reason && found.iter().all(is_expected),
        "{}",
        describe(&found)
    );
}

/// Asserts that the last write violates this invariant, with a message that contains `reason`. It may violate others too.
#[track_caller]
fn assert_includes_violation(history: impl Into<Script>, invariant: Invariant, reason: &str) {
    let script = history.into();
    let found = check(&script.history(), &script.assumptions);
    let is_expected = |it: &Violation| (it.invariant, it.revision) == (invariant, script.revision);
    let mut expected = found.iter().filter(|it| is_expected(it));
    let has_reason = expected.any(|it| it.message.contains(reason));
    assert!(has_reason, "{}", describe(&found));
}

fn describe(found: &[Violation]) -> String {
    let lines: Vec<_> = found.iter().map(ToString::to_string).collect();
    format!("found:\n{}", lines.join("\n"))
}
