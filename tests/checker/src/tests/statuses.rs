//! Tests invariants 1, 2, 9 and 11: invalid statuses.

use serde_json::json;

use super::{right, wrong, wrong_too};
use crate::builder::Script;
use crate::violation::Invariant::{BatchChain, Capacity, Epoch, OneLease};
use crate::{Assumptions, History, Kind, ObjectRef, Scope, check};

#[test]
fn one_lease_too_many() {
    let history = "limit gpu 1; holder a gpu; pod b gpu; write gpu +b";
    let reason = "2 slots in leases and 0 in adopted are more than 1";
    wrong(history, Capacity, reason);
}

#[test]
fn adopted_holders_fill_the_limit() {
    let mut beside = Script::from(
        "limit gpu 2; holder a gpu; holder b gpu; delete gpu; create gpu 1; floor gpu
         write gpu adopted=a,b fenced=true",
    );
    let mut instead = beside.clone();
    beside.play("pod c gpu; write gpu +c");
    let reason = "1 slots in leases and 2 in adopted are more than 1";
    wrong(&beside, Capacity, reason);
    instead.play("write gpu leases=a,b adopted=");
    let reason = "2 slots in leases and 0 in adopted are more than 1";
    wrong(&instead, Capacity, reason);
}

#[test]
fn a_holder_is_replaced_while_a_limit_has_too_many() {
    let history = "limit gpu 2; holder a gpu; holder b gpu; edit gpu slots=1; run a; finish a
        pod c gpu; write gpu -a +c";
    wrong(history, Capacity, "more than 1");
}

#[test]
fn an_exclusive_holder_is_added_beside_another_holder() {
    for first in ["a", "a(mode=Shared)"] {
        let mut script = Script::from("lock db; pod a - locks=db; pod b - locks=db");
        script.play(&format!("write db +{first}; write db +b"));
        wrong(&script, Capacity, "an exclusive holder is one of 2");
    }
}

#[test]
fn an_entry_that_cannot_be_read() {
    let history = "limit gpu 1; pod a gpu; write gpu +a(slots=many)";
    wrong(history, Capacity, "cannot be read");
}

#[test]
fn a_holder_has_two_entries() {
    let again = "limit gpu 2; holder a gpu; write gpu +a";
    wrong_too(again, OneLease, "stands in it twice");
    let in_both_lists = "limit gpu 2; holder a gpu; write gpu adopted=a";
    wrong(in_both_lists, OneLease, "stands in it twice");
}

#[test]
fn a_write_computed_from_another_state() {
    let history = "limit gpu 2; pod a gpu; write gpu +a previousBatch=b1";
    let reason = "was computed from b1, but written over b2";
    wrong(history, BatchChain, reason);
}

#[test]
fn a_ledger_changed_without_a_batch() {
    let mut script = Script::from("limit gpu 2");
    script.edit("gpu", |it| it["status"]["lastToken"] = json!(200));
    wrong(&script, BatchChain, "without a new batch");
}

#[test]
fn leaders_follow_each_other() {
    right(
        "limit gpu 2; write gpu epoch=1 leader=p; write gpu epoch=1 leader=p
         write gpu epoch=7 leader=q; write gpu epoch=8 leader=q",
    );
    let deposed = "limit gpu 2; write gpu epoch=2 leader=q; write gpu epoch=1 leader=p";
    wrong(deposed, Epoch, "epoch 1 of p was written over epoch 2 of q");
    let two = "limit gpu 2; write gpu epoch=2 leader=q; write gpu epoch=2 leader=p";
    wrong(two, Epoch, "two leaders, q and p");
}

#[test]
fn a_shared_lease_becomes_exclusive_beside_another_holder() {
    let mut script =
        Script::from("lock db; pod a - locks=db; pod b - locks=db; write db adopted=b");
    script.play("write db +a(mode=Shared) lastToken=200; write db -a +a(token=101)");
    wrong_too(&script, Capacity, "an exclusive holder is one of 2");
}

#[test]
fn what_is_used_outside_is_granted() {
    let place = ObjectRef::new(Kind::Limit, "ns", "gpu");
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
        let writes = writes.map(|(revision, object)| (revision, place.clone(), Some(object)));
        let history = History::from_writes(Scope::Everything, 1, writes);
        let all = check(&history, &Assumptions::none());
        all.iter().any(|it| it.invariant == Capacity)
    };
    let one = version("2 2026-12-24T00:00:00Z", &["a"]);
    let two = version("2 2026-12-24T00:00:00Z", &["a", "b"]);
    assert!(!found(vec![one.clone()]));
    assert!(found(vec![one.clone(), two.clone()]));
    // The writer may have known the smaller report before.
    let before = version("1 2026-12-24T00:00:00Z", &["a"]);
    assert!(!found(vec![before, one, two]));
}
