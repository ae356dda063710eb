//! Tests invariants 4, 7, 10 and 18 on a startup limit.

use serde_json::json;

use super::quiescence::{assert_not_quiescent, assert_quiescent};
use super::{assert_includes_violation, assert_valid, assert_violation};
use crate::builder::Script;
use crate::violation::Invariant::{Physical, Release, Startup};

const LIMIT: &str = r#"limit gpu 1 startup={"until":"Ready","timeoutSeconds":60}"#;

/// Returns a history in which `a` has held the only slot since second 10, with this condition true.
fn starting(condition: &str, then: &str) -> Script {
    let mut script = Script::from(&*format!("at 10; {LIMIT}; holder a gpu; run a"));
    let conditions = json!([{"type": condition, "status": "True"}]);
    script.edit("a", |it| it["status"]["conditions"] = conditions);
    script.play(then);
    script
}

#[test]
fn pod_is_released_only_when_ready_or_timed_out() {
    assert_valid(starting("Ready", "write gpu -a; holder b gpu"));
    assert_valid(starting("Ready", "run a; write gpu -a; holder b gpu"));
    assert_valid(starting("Initialized", "at 70; write gpu -a; holder b gpu"));
    let early = starting("ContainersReady", "at 60; write gpu -a");
    assert_violation(early, Release, "was removed while its holder is live");
}

#[test]
fn two_starting_pods_on_one_slot_are_reported() {
    let script = starting("ContainersReady", "write gpu -a; holder b gpu");
    assert_includes_violation(script, Physical, "but the capacity is 1: a, b");
}

#[test]
fn recreated_limit_must_not_adopt_a_pod() {
    let recreated = format!("delete gpu; {LIMIT}");
    let script = starting("Initialized", &format!("{recreated}; holder b gpu"));
    assert_valid(&script);
    assert_quiescent(&script);
    let script = starting("Initialized", &format!("{recreated}; write gpu leases=a"));
    assert_includes_violation(script, Startup, "adopted");
}

#[test]
fn lease_must_not_outlive_the_startup() {
    assert_quiescent(starting("Initialized", "at 70; write gpu"));
    assert_quiescent(starting("Ready", "write gpu -a"));
    for script in [
        starting("Ready", ""),
        starting("Initialized", "at 90; write gpu"),
    ] {
        assert_not_quiescent(script, "which is Ready or has timed out");
    }
}

#[test]
fn grant_in_flight_is_valid_until_an_ordinary_successor_has_recounted() {
    let in_flight = "write gpu -a; pod b gpu; write gpu +b; send b gpu; delete gpu";
    let unfenced = format!("{in_flight}; create gpu 1; arrive b");
    assert_valid(starting("Ready", &unfenced));
    let fenced = format!("{in_flight}; limit gpu 1; arrive b");
    for script in [
        starting("Initialized", &unfenced),
        starting("Ready", &fenced),
    ] {
        assert_includes_violation(script, Physical, "but the capacity is 1: a, b");
    }
}
