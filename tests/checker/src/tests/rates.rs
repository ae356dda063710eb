//! Tests limits with decay: valid histories, and violations of invariants 3, 4 and 14.

use super::{assert_includes_violation, assert_valid, assert_violation};
use crate::builder::Script;
use crate::violation::Invariant::{OpenGate, Rate, Release};

/// Creates a two-slot limit that refills one slot per hour. Then runs `commands`.
fn hourly(commands: &str) -> Script {
    let mut script = Script::from("at 1; limit api 2");
    script.play(r#"edit api decay={"slots":1,"perSeconds":3600}"#);
    script.play(commands);
    script
}

/// Removes a pod's entry and sets the level to `used` slots.
fn settles(pod: &str, used: i64) -> String {
    let units = used * 3_600_000;
    format!(r#"write api -{pod} level={{"units":{units},"unitsPerSlot":3600000}}; "#)
}

/// Makes a pod take a slot from the rate, and sets the level to `used` slots.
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
fn refilled_slot_may_be_taken_again() {
    let mut script = burst();
    script.play("at 3602");
    script.play(&takes("c", 2));
    assert_valid(&script);
}

#[test]
fn exceeded_rate_is_reported() {
    let mut script = burst();
    script.play("at 3500; pod c - rate-limits=api; write api +c");
    let reason = "2 of those used before have not been refilled";
    assert_violation(&script, Rate, reason);
}

#[test]
fn second_burst_after_lost_level_is_reported() {
    let mut script = burst();
    script.play("write api level=null; pod c - rate-limits=api; write api +c");
    assert_violation(&script, Rate, "have not been refilled");
}

#[test]
fn held_slots_count_as_used_once_after_release() {
    let mut script = hourly("holder a api; run a; finish a");
    script.play(&settles("a", 1));
    assert_valid(&script);
    script.play(&settles("a", 2));
    assert_violation(&script, Rate, "its level rises");
}

#[test]
fn slots_of_aborted_grant_do_not_count_as_used() {
    let mut script = hourly(TAKES);
    script.play("raise a");
    let mut used = script.clone();
    script.play("write api -a");
    assert_valid(&script);
    used.play(&settles("a", 1));
    assert_violation(&used, Rate, "its level rises");
}

#[test]
fn slots_of_a_deleted_pod_may_count_as_used() {
    let mut script = hourly(TAKES);
    script.play("raise a; delete a");
    script.play(&settles("a", 1));
    assert_valid(&script);
}

#[test]
fn rate_lease_removed_before_pod_starts() {
    let script = hourly(&(TAKES.to_owned() + &settles("a", 1)));
    assert_violation(&script, Release, "may still be opened");
}

#[test]
fn pod_starts_without_taking_from_its_rate() {
    let script = hourly("pod a - rate-limits=api; open_gate a");
    assert_violation(&script, OpenGate, "no matching entry exists");
}

/// Only a finished recount voids a grant in flight, however often the limit is recreated (docs/internals/design.md 5.4).
#[test]
fn delayed_take_is_valid_until_any_later_incarnation_has_recounted() {
    let disabled =
        "edit api mode=Disabled; write api open=true fenced=false; pod a - rate-limits=api";
    for granted in [TAKES, disabled] {
        let recreated_twice = |first: &str| {
            let mut script = hourly(granted);
            script.play("send a; delete api");
            script.play(first);
            script.play("delete api; create api 2; arrive a");
            script
        };
        assert_valid(recreated_twice("create api 2"));
        let recounted = recreated_twice("limit api 2");
        assert_includes_violation(&recounted, OpenGate, "no matching entry exists");
    }
}

#[test]
fn take_from_limit_without_decay_is_reported() {
    let history = "limit api 2; pod a - rate-limits=api; write api +a";
    assert_violation(history, Rate, "the limit has no decay");
}

#[test]
fn relisted_rate_claim_is_reported() {
    let mut script = hourly("claim a api kind=RateLimit; write api +a; open_gate a api");
    script.play(&settles("a", 1));
    assert_valid(&script);
    script.play("write api leases=a");
    assert_includes_violation(&script, Rate, "as if it were held");
}
