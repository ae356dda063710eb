//! Tests invariant 10: final states in which the controller still has work to do.

use super::describe;
use crate::builder::Script;
use crate::quiescence::check_quiescent;
use crate::violation::Invariant;

#[track_caller]
pub(super) fn assert_quiescent(history: impl Into<Script>) {
    let script = history.into();
    let found = check_quiescent(&script.history(), &script.assumptions);
    assert!(found.is_empty(), "{}", describe(&found));
}

#[track_caller]
pub(super) fn assert_not_quiescent(history: impl Into<Script>, reason: &str) {
    let script = history.into();
    let found = check_quiescent(&script.history(), &script.assumptions);
    assert_eq!(found.len(), 1, "{}", describe(&found));
    let first = &found[0];
    assert_eq!(first.invariant, Invariant::Quiescence);
    assert_eq!(first.revision, script.revision);
    assert!(first.message.contains(reason), "{}", describe(&found));
}

/// `a` holds the only slot, `b` waits.
const FULL: &str = "limit gpu 1; holder a gpu; pod b gpu";

/// Runs [`FULL`], then `commands`.
fn full(commands: &str) -> Script {
    let mut script = Script::from(FULL);
    script.play(commands);
    script
}

#[test]
fn full_limit_with_waiting_pod_is_quiescent() {
    assert_quiescent(FULL);
}

#[test]
fn leftover_lease_of_terminated_pod_is_reported() {
    assert_not_quiescent(full("run a; finish a"), "which has terminated");
}

#[test]
fn confirmed_limit_may_wait_for_proof_indefinitely() {
    assert_quiescent(full("edit gpu releasePolicy=Confirmed; run a; delete a"));
}

#[test]
fn lease_of_nonexistent_holder_is_reported() {
    let history = "limit gpu 1; pod a -; write gpu +a(uid=nobody,token=1)";
    assert_not_quiescent(history, "which never existed");
}

#[test]
fn leftover_lease_of_abandoned_attempt_is_reported() {
    let history = "limit gpu 1; pod a gpu,missing; write gpu +a; raise a";
    assert_not_quiescent(history, "whose request abandoned that attempt");
}

#[test]
fn uncounted_holder_is_reported() {
    let reason = "runs with a record of a lease here";
    assert_not_quiescent(full("delete b; write gpu -a"), reason);
}

#[test]
fn unfinished_recount_is_reported() {
    let started = "create gpu 1; floor gpu";
    assert_not_quiescent(started, "has not finished its recount");
    assert_quiescent("create gpu 1; floor gpu; edit gpu mode=Disabled");
}

#[test]
fn grantable_waiting_pod_is_reported() {
    let reason = "it is waiting, is next in the queue, and there is free capacity in limit ns/gpu";
    assert_not_quiescent(full("run a; finish a; write gpu -a"), reason);
    // The pod was given a lease, but its gate never opened.
    assert_not_quiescent("limit gpu 1; pod a gpu; write gpu +a", "it is waiting");
}

#[test]
fn small_pod_may_wait_behind_larger_pod() {
    let mut script = Script::from("limit gpu 2; holder a gpu; pod big gpu=2; pod small gpu");
    assert_quiescent(&script);
    script.play("delete big");
    assert_not_quiescent(&script, "it is waiting");
}

#[test]
fn pod_may_wait_for_namespace_share() {
    let mut script = Script::from("limit gpu 3 maxSlotsPerNamespace=1; holder a gpu; pod b gpu");
    assert_quiescent(&script);
    script.play("edit gpu maxSlotsPerNamespace=2");
    assert_not_quiescent(&script, "it is waiting");
}

#[test]
fn ungrantable_pod_does_not_block_others() {
    assert_quiescent("limit gpu 1; pod a gpu,missing");
    assert_not_quiescent("limit gpu 1; pod a gpu,missing; pod b gpu", "it is waiting");
    assert_not_quiescent("limit gpu 1; pod huge gpu=9; pod a gpu", "it is waiting");
}

#[test]
fn pod_with_reason_to_wait_is_not_reported() {
    for change in [
        "edit a attempt=timed-out",
        "edit a slots=gpu=2",
        "edit a slots=GPU",
        "edit gpu mode=Paused",
    ] {
        let mut script = Script::from("limit gpu 1; pod a gpu");
        script.play(change);
        assert_quiescent(&script);
    }
}

#[test]
fn locks_are_checked_by_mode() {
    let mut script = Script::from(
        "lock db; pod a - locks=db:shared; write db +a(mode=Shared); open_gate a db
         pod b - locks=db; pod c - locks=db:shared",
    );
    assert_quiescent(&script);
    script.play("delete b");
    assert_not_quiescent(&script, "there is free capacity in lock ns/db");
}

#[test]
fn pod_waiting_for_creatable_worker_limit_is_reported() {
    let mut script = Script::from(r#"create gpu 1 perWorker={"maxWorkers":1}; pod a gpu:w1"#);
    assert_not_quiescent(&script, "there is free capacity in limit ns/gpu--w1");
    script.play("limit gpu--w0 1");
    assert_quiescent(&script);
}

#[test]
fn pod_waiting_for_paused_worker_is_not_reported() {
    let family = r#"create gpu 1 perWorker={"maxWorkers":1} pausedWorkers={"w1":""}"#;
    let mut script = Script::from(&*format!("{family}; pod a gpu:w1"));
    assert_quiescent(&script);
    script.play("pod b gpu:w2");
    assert_not_quiescent(&script, "there is free capacity in limit ns/gpu--w2");
}
