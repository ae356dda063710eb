//! Tests invariants 4, 7 and 15: lost leases and too many running pods.

use serde_json::json;

use super::{right, wrong, wrong_too};
use crate::builder::Script;
use crate::violation::Invariant::{Isolation, Physical, Release};

#[test]
fn a_lease_goes_while_its_pod_lives() {
    let not_bound = "limit gpu 1; holder a gpu; write gpu -a";
    wrong(not_bound, Release, "went while it lives");
    let running = "limit gpu 1; holder a gpu; run a; write gpu -a";
    wrong(running, Release, "went while it lives");
    // A pod still lives when only its deletion was requested.
    let mut script = Script::from("limit gpu 1; holder a gpu; run a");
    let asked_at = json!("2026-11-21T10:00:00Z");
    script.edit("a", |it| it["metadata"]["deletionTimestamp"] = asked_at);
    script.play("write gpu -a");
    wrong(&script, Release, "went while it lives");
}

#[test]
fn a_confirmed_limit_frees_without_proof() {
    for (end, reason) in [
        ("fail a", "its end Presumed"),
        ("delete a", "object gone"),
        ("delete node-1", "its end Live"),
    ] {
        let mut script = Script::from("limit gpu 1 releasePolicy=Confirmed; holder a gpu; run a");
        script.play(end);
        script.play("write gpu -a");
        wrong(&script, Release, reason);
    }
}

#[test]
fn a_lease_becomes_another() {
    let history = "limit gpu 1; holder a gpu; write gpu -a +a(token=101,attempt=3)";
    wrong(history, Release, "which its record does not say");
}

#[test]
fn a_lease_goes_before_the_attempt_was_raised() {
    let history = "limit gpu 1; pod a gpu; write gpu +a; write gpu -a";
    wrong(history, Release, "may still be opened");
}

#[test]
fn a_new_incarnation_forgets_a_holder() {
    let history = "limit gpu 1; holder a gpu; run a; delete gpu; limit gpu 1";
    wrong(history, Release, "the recount ended without pod a");
    let second = "limit gpu 1; holder a gpu; run a; delete gpu; limit gpu 1; holder b gpu";
    wrong_too(second, Physical, "and it has 1: a, b");
}

#[test]
fn a_holder_of_a_namespace_that_is_not_served() {
    let history = "limit gpu 1; pod a gpu; write gpu +a(namespace=other)";
    wrong(history, Isolation, "its namespace is not served");
}

#[test]
fn a_namespace_that_gets_more_than_its_share() {
    let mut script = Script::from("limit gpu 3 maxSlotsPerNamespace=1; holder a gpu; pod b gpu");
    right(&script);
    script.play("write gpu +b");
    wrong(&script, Isolation, "more than 1 slots");
}

#[test]
fn a_holder_of_a_namespace_that_was_not_recorded() {
    let history = r#"limit gpu 1 allowedNamespaces={"from":"All"}; pod a gpu
        write gpu +a(uid=elsewhere,namespace=other); write gpu -a"#;
    wrong(history, Release, "does not cover namespace other");
}

#[test]
fn two_pods_run_on_one_slot() {
    wrong_too(
        "limit gpu 1; holder a gpu; run a; write gpu -a; holder b gpu",
        Physical,
        "pods with 2 slots of limit ns/gpu run, and it has 1: a, b",
    );
}

#[test]
fn an_exclusive_holder_is_not_alone() {
    let history = "lock db; pod a - locks=db; write db +a; open_gate a db; write db -a
        pod b - locks=db; write db +b; open_gate b db";
    wrong_too(history, Physical, "excludes the others: a, b");
}
