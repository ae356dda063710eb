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
mod right;
mod statuses;
mod tokens;
mod transcript;

use super::builder::Script;
use super::checker::check;
use super::violation::{Invariant, Violation};

/// Checks that nothing is wrong with this history.
#[track_caller]
fn right(history: impl Into<Script>) {
    let script = history.into();
    let found = check(&script.history(), &script.assumptions);
    assert!(found.is_empty(), "{}", told(&found));
}

/// Checks that the last write breaks exactly this invariant, for this reason.
#[track_caller]
fn wrong(history: impl Into<Script>, invariant: Invariant, reason: &str) {
    let script = history.into();
    let found = check(&script.history(), &script.assumptions);
    let is_meant = |it: &Violation| (it.invariant, it.revision) == (invariant, script.revision);
    let is_told = found.iter().any(|it| it.message.contains(reason));
    assert!(is_told && found.iter().all(is_meant), "{}", told(&found));
}

/// Checks that the last write breaks this invariant, for this reason. It may break others as well.
#[track_caller]
fn wrong_too(history: impl Into<Script>, invariant: Invariant, reason: &str) {
    let script = history.into();
    let found = check(&script.history(), &script.assumptions);
    let is_meant = |it: &Violation| (it.invariant, it.revision) == (invariant, script.revision);
    let mut meant = found.iter().filter(|it| is_meant(it));
    let is_told = meant.any(|it| it.message.contains(reason));
    assert!(is_told, "{}", told(&found));
}

fn told(found: &[Violation]) -> String {
    let lines: Vec<_> = found.iter().map(ToString::to_string).collect();
    format!("found:\n{}", lines.join("\n"))
}
