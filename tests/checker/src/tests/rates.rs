//! Tests limits with decay: valid histories, and violations of invariants 3, 4 and 14.

use super::{right, wrong, wrong_too};
use crate::builder::Script;
use crate::violation::Invariant::{OpenGate, Rate, Release};

/// A limit of two slots, one of which comes back each hour. Then come these commands.
fn hourly(commands: &str) -> Script {
    let mut script = Script::from("at 1; limit api 2");
    script.play(r#"edit api decay={"slots":1,"perSeconds":3600}"#);
    script.play(commands);
    script
}

/// The entry of a pod goes. From then on, this many slots count as used.
fn settles(pod: &str, used: i64) -> String {
    let units = used * 3_600_000;
    format!(r#"write api -{pod} level={{"units":{units},"unitsPerSlot":3600000}}; "#)
}

/// A pod takes a slot for a rate. From then on, this many slots count as used.
fn takes(pod: &str, used: i64) -> String {
    let taken = format!("pod {pod} - rate-limits=api; write api +{pod}; open_gate {pod}; ");
    taken + &settles(pod, used)
}

/// Two slots are used within a second.
fn burst() -> Script {
    hourly(&(takes("a", 1) + &takes("b", 2)))
}

const TAKES: &str = "pod a - rate-limits=api; write api +a; ";

#[test]
fn a_slot_is_taken_again_after_it_has_come_back() {
    let mut script = burst();
    script.play("at 3602");
    script.play(&takes("c", 2));
    right(&script);
}

#[test]
fn one_slot_too_many_is_taken_in_an_hour() {
    let mut script = burst();
    script.play("at 3500; pod c - rate-limits=api; write api +c");
    let reason = "2 of those used before have not come back";
    wrong(&script, Rate, reason);
}

#[test]
fn a_level_that_is_forgotten_gives_a_second_burst() {
    let mut script = burst();
    script.play("write api level=null; pod c - rate-limits=api; write api +c");
    wrong(&script, Rate, "have not come back");
}

#[test]
fn slots_that_were_held_are_used_once_and_after_their_release() {
    let mut script = hourly("holder a api; run a; finish a");
    script.play(&settles("a", 1));
    right(&script);
    script.play(&settles("a", 2));
    wrong(&script, Rate, "its level rises");
}

#[test]
fn slots_of_an_aborted_grant_were_not_used() {
    let mut script = hourly(TAKES);
    script.play("raise a");
    let mut used = script.clone();
    script.play("write api -a");
    right(&script);
    used.play(&settles("a", 1));
    wrong(&used, Rate, "its level rises");
}

#[test]
fn slots_of_a_deleted_pod_may_count_as_used() {
    let mut script = hourly(TAKES);
    script.play("raise a; delete a");
    script.play(&settles("a", 1));
    right(&script);
}

#[test]
fn a_lease_for_a_rate_goes_before_its_pod_starts() {
    let script = hourly(&(TAKES.to_owned() + &settles("a", 1)));
    wrong(&script, Release, "may still be opened");
}

#[test]
fn a_pod_starts_without_taking_from_its_rate() {
    let script = hourly("pod a - rate-limits=api; open_gate a");
    wrong(&script, OpenGate, "no entry says so");
}

#[test]
fn a_pod_takes_for_a_rate_from_a_limit_without_decay() {
    let history = "limit api 2; pod a - rate-limits=api; write api +a";
    wrong(history, Rate, "nothing of it comes back");
}

#[test]
fn a_claim_for_a_rate_is_listed_again_as_if_it_held_slots() {
    let mut script = hourly("claim a api kind=RateLimit; write api +a; open_gate a api");
    script.play(&settles("a", 1));
    right(&script);
    script.play("write api leases=a");
    wrong_too(&script, Rate, "as if it were held");
}
