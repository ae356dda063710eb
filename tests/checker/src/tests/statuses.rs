//! Tests invariants 1, 2, 9 and 11: invalid statuses.

use serde_json::json;

use super::{assert_includes_violation, assert_valid, assert_violation};
use crate::builder::Script;
use crate::violation::Invariant::{BatchChain, Capacity, Epoch, OneLease};
use crate::{Assumptions, History, Kind, ObjectRef, Scope, check};

#[test]
fn one_lease_too_many() {
    let history = "limit gpu 1; holder a gpu; pod b gpu; write gpu +b";
    let reason = "2 slots in leases and 0 in adopted are more than 1";
    assert_violation(history, Capacity, reason);
}

#[test]
fn adopted_holders_fill_the_limit() {
    let mut added = Script::from(
        "limit gpu 2; holder a gpu; holder b gpu; delete gpu; create gpu 1; floor gpu
         write gpu adopted=a,b fenced=true",
    );
    let mut moved = added.clone();
    added.play("pod c gpu; write gpu +c");
    let reason = "1 slots in leases and 2 in adopted are more than 1";
    assert_violation(&added, Capacity, reason);
    moved.play("write gpu leases=a,b adopted=");
    let reason = "2 slots in leases and 0 in adopted are more than 1";
    assert_violation(&moved, Capacity, reason);
}

#[test]
fn holder_replaced_in_overcommitted_limit() {
    let history = "limit gpu 2; holder a gpu; holder b gpu; edit gpu slots=1; run a; finish a
        pod c gpu; write gpu -a +c";
    assert_violation(history, Capacity, "more than 1");
}

#[test]
fn exclusive_holder_added_to_held_lock() {
    for first in ["a", "a(mode=Shared)"] {
        let mut script = Script::from("lock db; pod a - locks=db; pod b - locks=db");
        script.play(&format!("write db +{first}; write db +b"));
        assert_violation(&script, Capacity, "an exclusive holder is one of 2");
    }
}

#[test]
fn unparsable_entry_is_reported() {
    let history = "limit gpu 1; pod a gpu; write gpu +a(slots=many)";
    assert_violation(history, Capacity, "cannot be parsed");
}

#[test]
fn duplicate_entry_is_reported() {
    let again = "limit gpu 2; holder a gpu; write gpu +a";
    assert_includes_violation(again, OneLease, "is listed twice");
    let in_both_lists = "limit gpu 2; holder a gpu; write gpu adopted=a";
    assert_violation(in_both_lists, OneLease, "is listed twice");
}

#[test]
fn write_computed_from_stale_batch_is_reported() {
    let history = "limit gpu 2; pod a gpu; write gpu +a previousBatch=b1";
    let reason = "was computed from b1, but written over b2";
    assert_violation(history, BatchChain, reason);
}

#[test]
fn ledger_change_without_new_batch_is_reported() {
    let mut script = Script::from("limit gpu 2");
    script.edit("gpu", |it| it["status"]["lastToken"] = json!(200));
    assert_violation(&script, BatchChain, "without a new batch");
}

#[test]
fn epochs_increase_and_have_one_leader() {
    assert_valid(
        "limit gpu 2; write gpu epoch=1 leader=p; write gpu epoch=1 leader=p
         write gpu epoch=7 leader=q; write gpu epoch=8 leader=q",
    );
    let deposed = "limit gpu 2; write gpu epoch=2 leader=q; write gpu epoch=1 leader=p";
    assert_violation(deposed, Epoch, "epoch 1 of p was written over epoch 2 of q");
    let two = "limit gpu 2; write gpu epoch=2 leader=q; write gpu epoch=2 leader=p";
    assert_violation(two, Epoch, "two leaders, q and p");
}

#[test]
fn shared_lease_becomes_exclusive_in_shared_lock() {
    let mut script =
        Script::from("lock db; pod a - locks=db; pod b - locks=db; write db adopted=b");
    script.play("write db +a(mode=Shared) lastToken=200; write db -a +a(token=101)");
    assert_includes_violation(&script, Capacity, "an exclusive holder is one of 2");
}

#[test]
fn grant_during_a_pause_is_reported() {
    let paused = "limit gpu 2; holder a gpu; pod b gpu; edit gpu mode=Paused";
    assert_valid(&*format!("{paused}; finish a; write gpu -a"));
    assert_violation(
        &*format!("{paused}; write gpu +b"),
        Capacity,
        "during a pause",
    );
}

#[test]
fn grant_of_externally_used_slots_is_reported() {
    let object_ref = ObjectRef::new(Kind::Limit, "ns", "gpu");
    let version = |outside: &str, leases: &[&str]| {
        let lease = |(token, pod): (usize, &&str)| json!({"uid": pod, "name": pod, "slots": 1, "token": token + 1});
        let leases: Vec<_> = leases.iter().enumerate().map(lease).collect();
        json!({
            "metadata": {"uid": "gpu-1", "annotations": {"sluice.dev/outside": outside}},
            "spec": {"slots": 3},
            "status": {"fenced": true, "lastToken": leases.len(), "leases": leases},
        })
    };
    let found = |versions: Vec<serde_json::Value>| {
        let writes = (1..).zip(versions);
        let writes = writes.map(|(revision, object)| (revision, object_ref.clone(), Some(object)));
        let history = History::from_writes(Scope::Everything, 1, writes);
        let all = check(&history, &Assumptions::none());
        all.iter().any(|it| it.invariant == Capacity)
    };
    let one = version("2 2026-12-24T00:00:00Z", &["a"]);
    let two = version("2 2026-12-24T00:00:00Z", &["a", "b"]);
    assert!(!found(vec![one.clone()]));
    assert!(found(vec![one.clone(), two.clone()]));
    // The writer may have observed only the earlier, smaller report.
    let before = version("1 2026-12-24T00:00:00Z", &["a"]);
    assert!(!found(vec![before, one, two]));
}
