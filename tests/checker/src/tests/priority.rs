//! Tests invariant 17. One of two slots is held, and `high` is waiting for both.

use serde_json::json;

use super::{right, wrong};
use crate::Assumptions;
use crate::builder::Script;
use crate::violation::Invariant::Priority;

const HIGH: &str = "pod high gpu=2";
const LOW: &str = "pod low gpu priority=-10";
const REASON: &str = "ns/low of priority -10 was granted while";

/// Plays these commands, and then grants the free slot to `low`.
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
fn a_lower_priority_does_not_overtake_a_blocked_request() {
    wrong(overtaken(&[HIGH, LOW]), Priority, REASON);
    let high = r#"claim high - slots=[{"limit":"gpu","slots":2}]"#;
    let low = "claim low gpu priority=-10";
    wrong(overtaken(&[high, low]), Priority, REASON);
}

#[test]
fn a_lower_priority_does_not_take_the_slot_of_a_request_that_fits() {
    wrong(overtaken(&["pod high gpu", LOW]), Priority, REASON);
    right("limit gpu 2; pod high gpu; pod low gpu priority=-10; write gpu +low +high");
}

#[test]
fn an_equal_priority_may_overtake() {
    right(overtaken(&[HIGH, "pod low gpu"]));
    right(overtaken(&[HIGH, "pod low gpu; edit low priority=-10"]));
}

#[test]
fn a_request_that_the_controller_may_not_know_is_not_reported() {
    right(overtaken(&[LOW, HIGH]));
    right(overtaken(&[HIGH, "claim low gpu priority=-10"]));
    right(overtaken(&["pod high db", LOW, "edit high slots=gpu=2"]));
    right(overtaken(&[
        "edit gpu slots=1",
        HIGH,
        "edit gpu slots=2",
        LOW,
    ]));
    right(overtaken(&[HIGH, "write gpu epoch=2 leader=next", LOW]));
    let gaps = Assumptions::none().watch_gaps();
    right(with(gaps, overtaken(&[HIGH, LOW])));
}

#[test]
fn with_bounded_lag_an_older_request_does_not_overtake_either() {
    let lag = || Assumptions::none().lag_at_most(5_000);
    right(overtaken(&[LOW, HIGH, "at 60"]));
    right(with(lag(), overtaken(&[LOW, HIGH, "at 7"])));
    wrong(
        with(lag(), overtaken(&[LOW, HIGH, "at 8"])),
        Priority,
        REASON,
    );
}

#[test]
fn a_request_that_does_not_reserve_may_be_overtaken() {
    for high in [
        "pod high gpu=3",
        "pod high gpu=2,db",
        "pod high gpu=2 timeout=5s",
        "pod high gpu=2; edit high attempt=timed-out",
        "pod high gpu=2; delete high",
        "edit gpu maxSlotsPerNamespace=2; write gpu waiting=0; pod high gpu=2",
    ] {
        right(overtaken(&[high, LOW]));
    }
}

#[test]
fn a_replacement_pod_and_a_grant_in_progress_may_overtake() {
    let mut script = Script::from(format!("limit gpu 2; holder a gpu; {HIGH}; {LOW}").as_str());
    script.edit("low", |pod| {
        pod["metadata"]["labels"]["pod-template-hash"] = json!("5d4f");
    });
    script.play("write gpu +low");
    right(script);
    let resumed = "pod low gpu,db priority=-10; write db +low";
    right(overtaken(&[HIGH, resumed]));
}
