//! Tests invariant 10: final states in which the controller still has work to do.

use super::told;
use crate::builder::Script;
use crate::quiescence::check_quiescent;
use crate::violation::Invariant;

#[track_caller]
pub(super) fn quiet(history: impl Into<Script>) {
    let script = history.into();
    let found = check_quiescent(&script.history(), &script.assumptions);
    assert!(found.is_empty(), "{}", told(&found));
}

#[track_caller]
pub(super) fn restless(history: impl Into<Script>, reason: &str) {
    let script = history.into();
    let found = check_quiescent(&script.history(), &script.assumptions);
    assert_eq!(found.len(), 1, "{}", told(&found));
    let first = &found[0];
    assert_eq!(first.invariant, Invariant::Quiescence);
    assert_eq!(first.revision, script.revision);
    assert!(first.message.contains(reason), "{}", told(&found));
}

/// `a` holds the only slot, `b` waits.
const FULL: &str = "limit gpu 1; holder a gpu; pod b gpu";

/// The same. Then come these commands.
fn full(commands: &str) -> Script {
    let mut script = Script::from(FULL);
    script.play(commands);
    script
}

#[test]
fn a_full_limit_with_a_queue_is_quiet() {
    quiet(FULL);
}

#[test]
fn a_lease_of_an_ended_pod_is_left() {
    restless(full("run a; finish a"), "which has ended");
}

#[test]
fn a_confirmed_limit_may_wait_for_proof_without_end() {
    quiet(full("edit gpu releasePolicy=Confirmed; run a; delete a"));
}

#[test]
fn a_lease_of_a_holder_that_never_existed_is_left() {
    let history = "limit gpu 1; pod a -; write gpu +a(uid=nobody,token=1)";
    restless(history, "which never existed");
}

#[test]
fn a_lease_of_an_attempt_that_was_given_up_is_left() {
    let history = "limit gpu 1; pod a gpu,missing; write gpu +a; raise a";
    restless(history, "whose request gave that attempt up");
}

#[test]
fn a_holder_is_not_counted() {
    let reason = "runs with a record of a lease here";
    restless(full("delete b; write gpu -a"), reason);
}

#[test]
fn a_recount_has_not_ended() {
    let begun = "create gpu 1; floor gpu";
    restless(begun, "has not ended its recount");
    quiet("create gpu 1; floor gpu; edit gpu mode=Disabled");
}

#[test]
fn a_pod_waits_for_what_is_free() {
    let reason = "it waits, is next, and there is room in limit ns/gpu";
    restless(full("run a; finish a; write gpu -a"), reason);
    // The pod was given a lease, but its gate never opened.
    restless("limit gpu 1; pod a gpu; write gpu +a", "it waits");
}

#[test]
fn a_pod_may_wait_behind_a_larger_one_although_it_fits() {
    let mut script = Script::from("limit gpu 2; holder a gpu; pod big gpu=2; pod small gpu");
    quiet(&script);
    script.play("delete big");
    restless(&script, "it waits");
}

#[test]
fn a_pod_may_wait_for_the_share_of_its_namespace() {
    let mut script = Script::from("limit gpu 3 maxSlotsPerNamespace=1; holder a gpu; pod b gpu");
    quiet(&script);
    script.play("edit gpu maxSlotsPerNamespace=2");
    restless(&script, "it waits");
}

#[test]
fn a_pod_that_waits_for_something_else_keeps_no_other_waiting() {
    quiet("limit gpu 1; pod a gpu,missing");
    restless("limit gpu 1; pod a gpu,missing; pod b gpu", "it waits");
    restless("limit gpu 1; pod huge gpu=9; pod a gpu", "it waits");
}

#[test]
fn a_pod_with_a_reason_to_wait_is_no_fault() {
    for change in [
        "edit a attempt=timed-out",
        "edit a slots=gpu=2",
        "edit a slots=GPU",
        "edit gpu mode=Paused",
    ] {
        let mut script = Script::from("limit gpu 1; pod a gpu");
        script.play(change);
        quiet(&script);
    }
}

#[test]
fn locks_are_judged_by_their_modes() {
    let mut script = Script::from(
        "lock db; pod a - locks=db:shared; write db +a(mode=Shared); open_gate a db
         pod b - locks=db; pod c - locks=db:shared",
    );
    quiet(&script);
    script.play("delete b");
    restless(&script, "there is room in lock ns/db");
}

#[test]
fn a_pod_waits_though_its_family_may_create_a_limit_for_its_worker() {
    let mut script = Script::from(r#"create gpu 1 perWorker={"maxWorkers":1}; pod a gpu:w1"#);
    restless(&script, "there is room in limit ns/gpu--w1");
    script.play("limit gpu--w0 1");
    quiet(&script);
}
