//! Tests invariant 10 for claims: final states in which the controller still has work to do. Leases
//! last 20 s.

use super::holds::until_100;
use super::told;
use crate::builder::{START_SECONDS, Script};
use crate::quiescence::check_quiescent;
use crate::violation::{Invariant, Violation};

/// What is wrong at this many seconds after the start.
fn found(script: &Script, seconds: i64) -> Vec<String> {
    let history = script.history().read_at(START_SECONDS + seconds);
    let assumptions = script.assumptions.clone().finished_claims_retained(60);
    let found = check_quiescent(&history, &assumptions);
    let quiescence = |it: &Violation| it.invariant == Invariant::Quiescence;
    assert!(found.iter().all(quiescence), "{}", told(&found));
    found.into_iter().map(|it| it.message).collect()
}

#[track_caller]
fn quiet(history: impl Into<Script>, seconds: i64) {
    assert_eq!(found(&history.into(), seconds), Vec::<String>::new());
}

#[track_caller]
fn restless(history: impl Into<Script>, seconds: i64, reason: &str) {
    let found = found(&history.into(), seconds);
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(found[0].contains(reason), "{found:?}");
}

/// `a` holds the only slot, and `b` waits. Then come these commands.
fn full(commands: &str) -> Script {
    let mut script = Script::from("at 1; limit gpu 1; claimant a gpu; claim b gpu");
    script.play(commands);
    script
}

#[test]
fn a_full_limit_with_a_queue_is_quiet() {
    quiet(full(""), 5);
}

#[test]
fn a_lease_of_a_claim_that_is_gone_is_left() {
    restless(full("delete a"), 5, "which is gone or was revoked");
    let revoked = full("at 30; revoke a Expired");
    restless(revoked, 31, "which is gone or was revoked");
}

#[test]
fn a_released_claim_is_left() {
    let mut script = full("give-back a");
    let found = found(&script, 5);
    assert_eq!(found.len(), 2, "{found:?}");
    script.play("write gpu -a; write gpu +b; open_gate b gpu");
    restless(&script, 5, "neither gone nor Released");
    script.play("write a phase=Released");
    quiet(&script, 5);
}

#[test]
fn a_lease_of_an_attempt_that_was_given_up_is_left() {
    let history = r#"at 1; limit gpu 2; claim a - slots=[{"limit":"gpu","slots":3}] ifMissing=Wait
        write gpu +a; raise a"#;
    restless(history, 5, "gave that attempt up");
}

#[test]
fn a_claim_that_holds_is_not_counted() {
    restless(full("write gpu -a; delete b"), 5, "does not count");
}

#[test]
fn a_claim_waits_for_what_is_free() {
    let history = "at 1; limit gpu 1; claim b gpu; pod c gpu";
    restless(history, 5, "it waits, is next, and there is room");
    // A claim whose limit is missing, too small or closed to its namespace waits for something else.
    let others = r#"limit gpu 1; claim a none; claim b - slots=[{"limit":"gpu","slots":2}]"#;
    quiet(others, 5);
}

#[test]
fn a_claim_that_ran_out_has_to_be_revoked() {
    let script = full("at 10; renew a 1");
    quiet(&script, 30);
    restless(&script, 42, "is Granted still");
}

#[test]
fn an_ended_claim_is_kept_too_long() {
    let history = "at 1; claim a gpu; write a phase=Denied";
    quiet(history, 60);
    restless(history, 72, "is kept still");
}

#[test]
fn a_hold_outlives_its_end_by_at_most_15_s() {
    quiet(until_100(""), 115);
    restless(until_100(""), 116, "its hold ended 16 s ago");
    // The waiter died, so `until` is still the time of the creation.
    let dead = "at 1; limit gpu 1; hold a gpu; at 100; write gpu +a; open_gate a gpu";
    quiet(dead, 116);
    restless(dead, 126, "its hold ended 125 s ago");
}

#[test]
fn the_lease_of_a_deleted_hold_is_left_after_its_end() {
    let deleted = until_100("at 20; delete a");
    quiet(&deleted, 104);
    restless(&deleted, 106, "which is gone or was revoked");
}
