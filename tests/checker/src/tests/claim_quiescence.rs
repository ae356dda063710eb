//! Tests invariant 10 for claims: final states in which the controller still has work to do. Leases
//! last 20 s.

use super::describe;
use super::holds::until_100;
use crate::builder::{START_SECONDS, Script};
use crate::quiescence::check_quiescent;
use crate::violation::{Invariant, Violation};

/// Returns the violation messages at this many seconds after the start.
fn found(script: &Script, seconds: i64) -> Vec<String> {
    let history = script.history().read_at(START_SECONDS + seconds);
    let assumptions = script.assumptions.clone().finished_claims_retained(60);
    let found = check_quiescent(&history, &assumptions);
    let quiescence = |it: &Violation| it.invariant == Invariant::Quiescence;
    assert!(found.iter().all(quiescence), "{}", describe(&found));
    found.into_iter().map(|it| it.message).collect()
}

#[track_caller]
fn assert_quiescent(history: impl Into<Script>, seconds: i64) {
    assert_eq!(found(&history.into(), seconds), Vec::<String>::new());
}

#[track_caller]
fn assert_not_quiescent(history: impl Into<Script>, seconds: i64, reason: &str) {
    let found = found(&history.into(), seconds);
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(found[0].contains(reason), "{found:?}");
}

/// `a` holds the only slot, and `b` waits. Then runs `commands`.
fn full(commands: &str) -> Script {
    let mut script = Script::from("at 1; limit gpu 1; claimant a gpu; claim b gpu");
    script.play(commands);
    script
}

#[test]
fn full_limit_with_waiting_claim_is_quiescent() {
    assert_quiescent(full(""), 5);
}

#[test]
fn leftover_lease_of_deleted_or_revoked_claim_is_reported() {
    assert_not_quiescent(full("delete a"), 5, "which is gone or was revoked");
    let revoked = full("at 30; revoke a Expired");
    assert_not_quiescent(revoked, 31, "which is gone or was revoked");
}

#[test]
fn unprocessed_release_is_reported() {
    let mut script = full("release-claim a");
    let found = found(&script, 5);
    assert_eq!(found.len(), 2, "{found:?}");
    script.play("write gpu -a; write gpu +b; open_gate b gpu");
    assert_not_quiescent(&script, 5, "neither gone nor Released");
    script.play("write a phase=Released");
    assert_quiescent(&script, 5);
}

#[test]
fn leftover_lease_of_abandoned_claim_attempt_is_reported() {
    let history = r#"at 1; limit gpu 2; claim a - slots=[{"limit":"gpu","slots":3}] ifMissing=Wait
        write gpu +a; raise a"#;
    assert_not_quiescent(history, 5, "abandoned that attempt");
}

#[test]
fn uncounted_claim_is_reported() {
    assert_not_quiescent(full("write gpu -a; delete b"), 5, "does not count");
}

#[test]
fn grantable_waiting_claim_is_reported() {
    let history = "at 1; limit gpu 1; claim b gpu; pod c gpu";
    assert_not_quiescent(
        history,
        5,
        "it is waiting, is next in the queue, and there is free capacity",
    );
    // A claim whose limit is missing, too small or closed to its namespace is not waiting for capacity.
    let others = r#"limit gpu 1; claim a none; claim b - slots=[{"limit":"gpu","slots":2}]"#;
    assert_quiescent(others, 5);
}

#[test]
fn expired_claim_must_be_revoked() {
    let script = full("at 10; renew a 1");
    assert_quiescent(&script, 30);
    assert_not_quiescent(&script, 42, "is still Granted");
}

#[test]
fn finished_claim_retained_too_long_is_reported() {
    let history = "at 1; claim a gpu; write a phase=Denied";
    assert_quiescent(history, 60);
    assert_not_quiescent(history, 72, "is still retained");
}

#[test]
fn hold_outlives_its_end_by_at_most_15_s() {
    assert_quiescent(until_100(""), 115);
    assert_not_quiescent(until_100(""), 116, "its hold ended 16 s ago");
    // The waiter died, so `until` is still the time of the creation.
    let dead = "at 1; limit gpu 1; hold a gpu; at 100; write gpu +a; open_gate a gpu";
    assert_quiescent(dead, 116);
    assert_not_quiescent(dead, 126, "its hold ended 125 s ago");
}

#[test]
fn leftover_lease_of_deleted_hold_is_reported() {
    let deleted = until_100("at 20; delete a");
    assert_quiescent(&deleted, 104);
    assert_not_quiescent(&deleted, 106, "which is gone or was revoked");
}
