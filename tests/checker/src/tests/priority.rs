//! Tests invariant 17. One of two slots is held, and `high` is waiting for both.

use serde_json::json;

use super::{assert_valid, assert_violation};
use crate::Assumptions;
use crate::builder::Script;
use crate::violation::Invariant::Priority;

const HIGH: &str = "pod high gpu=2";
const LOW: &str = "pod low gpu priority=-10";
const REASON: &str = "ns/low of priority -10 was granted while";

/// Runs these commands, and then grants the free slot to `low`.
fn overtaken(commands: &[&str]) -> Script {
    let commands = commands.join("; ");
    let script = format!("at 1; limit db 1; limit gpu 2; holder a gpu; {commands}; write gpu +low");
    Script::from(script.as_str())
}

fn with(assumptions: Assumptions, mut script: Script) -> Script {
    script.assumptions = assumptions;
    script
}

#[test]
fn lower_priority_does_not_overtake_blocked_request() {
    assert_violation(overtaken(&[HIGH, LOW]), Priority, REASON);
    let high = r#"claim high - slots=[{"limit":"gpu","slots":2}]"#;
    let low = "claim low gpu priority=-10";
    assert_violation(overtaken(&[high, low]), Priority, REASON);
}

#[test]
fn lower_priority_does_not_overtake_request_that_fits() {
    assert_violation(overtaken(&["pod high gpu", LOW]), Priority, REASON);
    assert_valid("limit gpu 2; pod high gpu; pod low gpu priority=-10; write gpu +low +high");
}

#[test]
fn equal_priority_may_overtake() {
    assert_valid(overtaken(&[HIGH, "pod low gpu"]));
    assert_valid(overtaken(&[HIGH, "pod low gpu; edit low priority=-10"]));
}

#[test]
fn possibly_unobserved_request_is_not_reported() {
    assert_valid(overtaken(&[LOW, HIGH]));
    assert_valid(overtaken(&[HIGH, "claim low gpu priority=-10"]));
    assert_valid(overtaken(&["pod high db", LOW, "edit high slots=gpu=2"]));
    assert_valid(overtaken(&[
        "edit gpu slots=1",
        HIGH,
        "edit gpu slots=2",
        LOW,
    ]));
    assert_valid(overtaken(&[HIGH, "write gpu epoch=2 leader=next", LOW]));
    let gaps = Assumptions::none().watch_gaps();
    assert_valid(with(gaps, overtaken(&[HIGH, LOW])));
}

#[test]
fn older_request_does_not_overtake_with_bounded_lag() {
    let lag = || Assumptions::none().lag_at_most(5_000);
    assert_valid(overtaken(&[LOW, HIGH, "at 60"]));
    assert_valid(with(lag(), overtaken(&[LOW, HIGH, "at 7"])));
    assert_violation(
        with(lag(), overtaken(&[LOW, HIGH, "at 8"])),
        Priority,
        REASON,
    );
}

#[test]
fn non_reserving_request_may_be_overtaken() {
    for high in [
        "pod high gpu=3",
        "pod high gpu=2,db",
        "pod high gpu=2 timeout=5s",
        "pod high gpu=2; edit high attempt=timed-out",
        "pod high gpu=2; delete high",
        "edit gpu maxSlotsPerNamespace=2; write gpu waiting=0; pod high gpu=2",
    ] {
        assert_valid(overtaken(&[high, LOW]));
    }
}

#[test]
fn replacement_pod_and_grant_in_progress_may_overtake() {
    let mut script = Script::from(format!("limit gpu 2; holder a gpu; {HIGH}; {LOW}").as_str());
    script.edit("low", |pod| {
        pod["metadata"]["ownerReferences"] = json!([{"kind": "ReplicaSet", "controller": true}]);
    });
    script.play("write gpu +low");
    assert_valid(script);
    let resumed = "pod low gpu,db priority=-10; write db +low";
    assert_valid(overtaken(&[HIGH, resumed]));
}

#[test]
fn request_that_cannot_fit_beside_a_deployment_may_be_overtaken() {
    let beside_a_deployment = |high: &str| {
        let mut script = Script::from("at 1; limit gpu 2; holder a gpu");
        script.edit("a", |pod| {
            pod["metadata"]["ownerReferences"] =
                json!([{"kind": "ReplicaSet", "controller": true}]);
        });
        script.play(&format!("{high}; {LOW}; write gpu +low"));
        script
    };
    assert_valid(beside_a_deployment(HIGH));
    assert_violation(beside_a_deployment("pod high gpu"), Priority, REASON);
}
