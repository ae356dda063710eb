//! Tests invariants 4, 7 and 15: lost leases and too many running pods.

use serde_json::json;

use super::{assert_includes_violation, assert_valid, assert_violation};
use crate::builder::Script;
use crate::violation::Invariant::{Isolation, Physical, Release};

#[test]
fn lease_removal_from_live_pod_is_reported() {
    let not_bound = "limit gpu 1; holder a gpu; write gpu -a";
    assert_violation(not_bound, Release, "was removed while its holder is live");
    let running = "limit gpu 1; holder a gpu; run a; write gpu -a";
    assert_violation(running, Release, "was removed while its holder is live");
    // A pod whose deletion was only requested is still live.
    let mut script = Script::from("limit gpu 1; holder a gpu; run a");
    let deleted_at = json!("2026-11-21T10:00:00Z");
    script.edit("a", |it| it["metadata"]["deletionTimestamp"] = deleted_at);
    script.play("write gpu -a");
    assert_violation(&script, Release, "was removed while its holder is live");
}

#[test]
fn confirmed_limit_freed_without_proof_is_reported() {
    for (end, reason) in [
        ("fail a", "termination Presumed"),
        ("delete a", "object gone"),
        ("delete node-1", "termination Live"),
    ] {
        let mut script = Script::from("limit gpu 1 releasePolicy=Confirmed; holder a gpu; run a");
        script.play(end);
        script.play("write gpu -a");
        assert_violation(&script, Release, reason);
    }
}

#[test]
fn lease_removal_during_the_first_grace_period_is_reported() {
    let force_deleted = |then: &str| {
        let mut script = Script::from("at 1; limit gpu 1; holder a gpu; run a");
        script.play("write gpu epoch=1 leader=p");
        for grace in [40, 0] {
            script.edit("a", |it| {
                it["metadata"]["deletionTimestamp"] = json!("2026-11-21T10:00:00Z");
                it["metadata"]["deletionGracePeriodSeconds"] = json!(grace);
            });
        }
        script.play(then);
        script
    };
    let early = force_deleted("delete a; at 15; write gpu -a");
    assert_violation(&early, Release, "during its grace period");
    assert_valid(force_deleted("delete a; at 41; write gpu -a"));
    assert_valid(force_deleted("finish a; delete a; write gpu -a"));

    // The next leader knows the grace period only if the lease records it.
    let failover = "delete a; at 15; write gpu -a epoch=2 leader=q";
    assert_valid(force_deleted(failover));
    let recorded = force_deleted(&format!("linger gpu 50; {failover}"));
    assert_violation(&recorded, Release, "during its grace period");
}

#[test]
fn modified_lease_is_reported() {
    let history = "limit gpu 1; holder a gpu; write gpu -a +a(token=101,attempt=3)";
    assert_violation(history, Release, "which differs from its record");
}

#[test]
fn lease_removal_before_attempt_increment_is_reported() {
    let history = "limit gpu 1; pod a gpu; write gpu +a; write gpu -a";
    assert_violation(history, Release, "may still be opened");
}

#[test]
fn holder_missed_by_recount_is_reported() {
    let history = "limit gpu 1; holder a gpu; run a; delete gpu; limit gpu 1";
    assert_violation(history, Release, "the recount finished without pod a");
    let second = "limit gpu 1; holder a gpu; run a; delete gpu; limit gpu 1; holder b gpu";
    assert_includes_violation(second, Physical, "but the capacity is 1: a, b");
}

#[test]
fn holder_from_unserved_namespace_is_reported() {
    let history = "limit gpu 1; pod a gpu; write gpu +a(namespace=other)";
    assert_violation(history, Isolation, "its namespace is not served");
}

#[test]
fn exceeded_namespace_share_is_reported() {
    let mut script = Script::from("limit gpu 3 maxSlotsPerNamespace=1; holder a gpu; pod b gpu");
    assert_valid(&script);
    script.play("write gpu +b");
    assert_violation(&script, Isolation, "more than 1 slots");
}

#[test]
fn own_maximum_replaces_the_general_one() {
    let history = |general: u8, namespace: &str, own: u8| {
        let shares = format!(r#"namespaceShares={{"{namespace}":{{"maxSlots":{own}}}}}"#);
        let limit = format!("limit gpu 3 maxSlotsPerNamespace={general} {shares}");
        Script::from(&*format!("{limit}; holder a gpu; pod b gpu; write gpu +b"))
    };
    assert_valid(history(1, "ns", 2));
    assert_valid(history(2, "other", 1));
    assert_violation(history(2, "ns", 1), Isolation, "more than 1 slots");
    assert_violation(history(1, "other", 2), Isolation, "more than 1 slots");
}

#[test]
fn holder_from_unrecorded_namespace_is_reported() {
    let history = r#"limit gpu 1 allowedNamespaces={"from":"All"}; pod a gpu
        write gpu +a(uid=elsewhere,namespace=other); write gpu -a"#;
    assert_violation(history, Release, "does not cover namespace other");
}

#[test]
fn two_pods_on_one_slot_are_reported() {
    assert_includes_violation(
        "limit gpu 1; holder a gpu; run a; write gpu -a; holder b gpu",
        Physical,
        "holders use 2 slots of limit ns/gpu, but the capacity is 1: a, b",
    );
}

#[test]
fn two_exclusive_holders_are_reported() {
    let history = "lock db; pod a - locks=db; write db +a; open_gate a db; write db -a
        pod b - locks=db; write db +b; open_gate b db";
    assert_includes_violation(history, Physical, "excludes the others: a, b");
}
