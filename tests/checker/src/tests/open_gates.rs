//! Tests invariants 3 and 6: gates that open incorrectly.

use serde_json::{Value, json};

use super::{assert_includes_violation, assert_valid, assert_violation};
use crate::builder::Script;
use crate::checker::check;
use crate::version::{Kind, ObjectRef};
use crate::violation::Invariant::{OpenGate, OpenGateOnce};

/// Creates two limits and a gated pod with this request and a lease for one slot of `gpu`.
fn leased(request: &str) -> Script {
    let mut script = Script::from("limit gpu 2; limit db 2");
    script.play(&format!("pod a {request}; write gpu +a"));
    script
}

#[track_caller]
fn assert_invalid_open(request: &str, commands: &str, reason: &str) {
    let mut script = leased(request);
    script.play(commands);
    assert_violation(&script, OpenGate, reason);
}

#[test]
fn opened_before_lease_is_durable() {
    assert_invalid_open(
        "gpu",
        "open_gate a gpu(token=999)",
        "no matching lease exists",
    );
}

#[test]
fn opened_with_less_than_requested() {
    let reason = "requests 1 slot of limit ns/db, and its record has no lease there";
    assert_invalid_open("gpu,db", "open_gate a gpu", reason);
    let reason = "requests 2 slots of limit ns/gpu and was given 1 slot";
    assert_invalid_open("gpu=2", "open_gate a gpu", reason);
}

#[test]
fn opened_after_its_request_was_edited() {
    let reason = "which it never requested";
    assert_invalid_open("gpu", "edit a slots=db; open_gate a gpu", reason);
}

#[test]
fn opened_for_abandoned_attempt() {
    assert_invalid_open("gpu", "send a gpu; raise a; arrive a", "is not its attempt");
    assert_invalid_open(
        "gpu",
        "raise a; open_gate a gpu",
        "no matching lease exists",
    );
}

#[test]
fn opened_after_the_recount_of_the_next_incarnation() {
    let commands = "send a gpu; delete gpu; limit gpu 2; arrive a";
    assert_invalid_open("gpu", commands, "the current one had fenced it off");
}

#[test]
fn opened_while_a_limit_is_missing() {
    assert_invalid_open("gpu,licence", "open_gate a gpu", "limit ns/licence");
}

#[test]
fn opened_past_a_disabled_limit_that_is_not_marked_open() {
    assert_invalid_open(
        "gpu,db",
        "edit db mode=Disabled; open_gate a gpu",
        "limit ns/db",
    );
}

#[test]
fn opened_without_a_worker() {
    let reason = "the worker of family limit ns/gpu";
    assert_invalid_open("gpu", "edit gpu perWorker={}; open_gate a gpu", reason);
}

#[test]
fn opened_without_a_record() {
    let mut script = leased("gpu");
    script.play("ungate a");
    assert_violation(&script, OpenGate, "without a record");
    let found_if_opened_from = |revision| {
        let assumptions = script.assumptions.clone().gates_opened_from(revision);
        check(&script.history(), &assumptions).len()
    };
    assert_eq!(found_if_opened_from(script.revision), 0);
    assert_eq!(found_if_opened_from(script.revision + 1), 1);
    script.play("by-hand");
    assert_valid(&script);
}

#[test]
fn created_without_a_gate_and_with_a_forged_record() {
    let mut script = Script::from("limit gpu 1");
    let record = json!({"attempt": 0, "leases": [{
        "kind": "ConcurrencyLimit", "key": "gpu", "uid": script.uid("gpu"), "slots": 1, "token": 5,
    }]});
    script.play(&format!("ungated a gpu granted={record}"));
    assert_violation(&script, OpenGate, "no matching lease exists");
}

#[test]
fn opened_with_a_limit_of_a_namespace_that_the_history_does_not_cover() {
    let mut script = Script::from("pod a other/gpu");
    let record = json!({"attempt": 0, "leases": [{
        "kind": "ConcurrencyLimit", "namespace": "other", "key": "gpu", "uid": "u", "slots": 1, "token": 5,
    }]});
    script.edit("a", |pod: &mut Value| {
        pod["metadata"]["annotations"]["sluice.dev/granted"] = json!(record.to_string());
        pod["spec"]["schedulingGates"] = json!([]);
    });
    assert_violation(&script, OpenGate, "does not cover namespace other");
}

#[test]
fn record_written_separately_from_gate_removal() {
    let mut script = leased("gpu");
    script.play(r#"edit a granted={"attempt":0,"leases":[]}"#);
    assert_violation(&script, OpenGateOnce, "while its gate stays");
    let mut script = leased("gpu");
    script.play(r#"open_gate a gpu; edit a granted={"attempt":0,"leases":[]}"#);
    assert_violation(&script, OpenGateOnce, "its record was changed");
}

#[test]
fn gate_removed_twice() {
    let mut script = leased("gpu");
    script.play("open_gate a gpu");
    let gates = json!([{"name": "sluice.dev/slots"}]);
    script.edit("a", |pod| pod["spec"]["schedulingGates"] = gates);
    script.play("ungate a");
    assert_includes_violation(&script, OpenGateOnce, "a second time");
}

#[test]
fn exception_covers_one_invariant_of_one_object() {
    let mut script = leased("gpu=2");
    script.play("open_gate a gpu");
    let found_except = |invariant, pod| {
        let pod = ObjectRef::new(Kind::Pod, "ns", pod);
        let assumptions = script.assumptions.clone().except(invariant, pod);
        check(&script.history(), &assumptions).len()
    };
    assert_eq!(found_except(OpenGate, "a"), 0);
    assert_eq!(found_except(OpenGate, "b"), 1);
    assert_eq!(found_except(OpenGateOnce, "a"), 1);
}

#[test]
fn opened_past_limit_that_is_no_longer_missing() {
    let history = "pod a gpu if-missing=Ignore; limit gpu 1; open_gate a";
    assert_violation(history, OpenGate, "its record has no lease there");
}

/// A recount raises no attempt in a namespace that its limit does not serve, so an older patch may still arrive there.
#[test]
fn opened_past_a_limit_that_does_not_serve_the_pods_namespace() {
    assert_valid("pod a far/gpu if-missing=Ignore; limit far/gpu 1; open_gate a");
    let history = "limit far/gpu 1; pod a far/gpu if-missing=Ignore; open_gate a";
    assert_violation(history, OpenGate, "its record has no lease there");
}

#[test]
fn opened_by_unrelated_limit_with_worker_name() {
    let history = "create gpu 1 perWorker={}; limit gpu--w1 1; pod a gpu worker=w1
        write gpu--w1 +a; open_gate a gpu--w1";
    let reason = "limit ns/gpu--w1 does not belong to family limit ns/gpu";
    assert_violation(history, OpenGate, reason);
}

/// A Disabled family starts every pod (docs/workers.md), even before its predecessor's workers are deleted.
#[test]
fn only_a_disabled_family_starts_a_pod_whose_worker_name_is_taken() {
    let opened_by_family = |before: &str, in_flight: &str| {
        let mut script = Script::from("create gpu 1 perWorker={}; limit gpu--w1 1");
        let owners = json!([{"uid": script.uid("gpu")}]);
        script.edit("gpu--w1", |it| it["metadata"]["ownerReferences"] = owners);
        script.play(before);
        script.play("pod a gpu worker=w1; send a gpu(slots=1,token=0)");
        script.play(in_flight);
        script
    };
    let recreate = "delete gpu; create gpu 1 perWorker={}";
    let disable = "edit gpu mode=Disabled; write gpu open=true fenced=false";
    let both = format!("{recreate}; {disable}");
    assert_valid(opened_by_family(&both, "arrive a"));
    assert_valid(opened_by_family(&both, "delete gpu--w1; arrive a"));

    let active = opened_by_family(recreate, "arrive a");
    assert_violation(&active, OpenGate, "no matching lease exists");
    let usable_worker = opened_by_family(disable, "arrive a");
    assert_includes_violation(&usable_worker, OpenGate, "its record has no lease there");
}
