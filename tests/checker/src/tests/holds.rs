//! Tests the rules for holds. The lease lasts 24 h, and the lock delay is 5 s.

use super::{assert_valid, assert_violation};
use crate::builder::{START_SECONDS, Script};
use crate::violation::Invariant::{ClaimLife, Release};
use crate::{Assumptions, HistoryChecker, Scope, Write};

/// Hold `a` is granted at second 1 with these spec fields. Then runs `commands`.
fn granted(spec: &str, commands: &str) -> Script {
    let grant = "write gpu +a; open_gate a gpu";
    Script::from(format!("at 1; limit gpu 1; hold a gpu {spec}; {grant}; {commands}").as_str())
}

/// Hold `a` ends at second 100. Then runs `commands`.
pub(super) fn until_100(commands: &str) -> Script {
    granted("", &format!("extend a 1 100; {commands}"))
}

#[test]
fn hold_expires_at_its_end_and_never_before() {
    assert_valid(until_100("at 100; revoke a Expired; at 105; write gpu -a"));
    let early = until_100("at 99; revoke a Expired");
    assert_violation(early, ClaimLife, "1000 ms before the end of its hold");
    let extended = until_100("at 50; extend a 2 200; at 100; revoke a Expired");
    assert_violation(extended, ClaimLife, "before the end of its hold");
    let undelayed = until_100("at 100; revoke a Expired; at 103; write gpu -a");
    assert_violation(undelayed, Release, "after its lease expired");
}

#[test]
fn hold_lasts_15_s_after_grant_and_each_renewal() {
    assert_valid(granted("", "at 16; revoke a Expired"));
    let reason = "a hold lasts at least 15 s";
    assert_violation(granted("", "at 14; revoke a Expired"), ClaimLife, reason);
    let renewed = until_100("at 95; extend a 2 100; at 105; revoke a Expired");
    assert_violation(renewed, ClaimLife, reason);
}

#[test]
fn until_only_shortens_the_lease() {
    let commands = "extend a 1 100; at 22; revoke a Expired";
    assert_valid(granted("leaseDurationSeconds=20", commands));
}

#[test]
fn invalid_dropped_or_ignored_until_leaves_plain_lease() {
    let revoke = "at 200; revoke a Expired";
    let invalid = r#"edit a renew={"seq":2,"until":"2026-13-45T00:00:00Z"}"#;
    let invalid = until_100(&format!("{invalid}; {revoke}"));
    assert_violation(invalid, ClaimLife, "before the end of its hold");
    let dropped = until_100(&format!("renew a 2; {revoke}"));
    assert_violation(dropped, ClaimLife, "its lease lasts 90720000 ms");
    let reusable = granted("reusable=true leaseDurationSeconds=3600", revoke);
    assert_violation(reusable, ClaimLife, "its lease lasts 3780000 ms");
}

#[test]
fn until_changes_only_with_a_renewal() {
    assert_violation(
        until_100("extend a 1 50"),
        ClaimLife,
        "without a higher seq",
    );
}

#[test]
fn only_a_hold_gets_24_hours_and_a_limit_can_cap_it() {
    let script = |limit: &str, claim: &str, lease: u32| {
        let lease = format!("leaseDurationSeconds={lease}");
        let claim = format!("{claim} a gpu {lease}; write gpu +a; open_gate a gpu");
        Script::from(format!("limit gpu 1 {limit}; {claim}").as_str())
    };
    assert_valid(script("", "hold", 86_400));
    assert_violation(script("", "hold", 86_401), ClaimLife, "maximum is 86400 s");
    assert_violation(script("", "claim", 3_601), ClaimLife, "maximum is 3600 s");
    let capped = "leaseDurationSeconds=7200";
    assert_valid(script(capped, "claim", 7_200));
    assert_violation(
        script(capped, "hold", 86_400),
        ClaimLife,
        "maximum is 7200 s",
    );
    // The controller may not have observed the new cap yet.
    let edited = format!("; edit gpu {capped}");
    assert_valid(script(&edited, "hold", 86_400));
}

#[test]
fn deleted_hold_occupies_slots_until_end_plus_lock_delay() {
    assert_valid(until_100("at 20; delete a; at 105; write gpu -a"));
    let early = until_100("at 20; delete a; at 103; write gpu -a");
    assert_violation(early, Release, "after its object was deleted");
    let shortened = "at 20; delete a; linger gpu 85; at 95; linger gpu 10";
    assert_valid(until_100(&format!("{shortened}; at 105; write gpu -a")));
    let early = until_100(&format!("{shortened}; at 103; write gpu -a"));
    assert_violation(early, Release, "after its object was deleted");
}

#[test]
fn linger_shrinks_only_after_deletion_and_only_to_hold_end() {
    let too_short = until_100("at 20; delete a; linger gpu 80");
    assert_violation(too_short, Release, "cut to 80 s, before its end");
    let too_soon = until_100("at 20; linger gpu 85");
    assert_violation(too_soon, Release, "while it can be extended");
}

/// Counts the violations of a hold that is revoked at this second, after `declare` was called at second 1.
fn violations(revoked_at: i64, declare: impl Fn(&mut HistoryChecker)) -> usize {
    let history = until_100(&format!("at {revoked_at}; revoke a Expired")).history();
    let mut checker = HistoryChecker::new(&Scope::Everything, Assumptions::none());
    declare(&mut checker);
    let found = history.versions().iter().flat_map(|version| {
        let object_ref = version.object_ref();
        let write = Write::read(&object_ref, version.object.as_deref());
        let at_ms = version.written_ms.unwrap_or(0);
        checker.write(version.revision, object_ref, write, at_ms)
    });
    found.count()
}

#[test]
fn wrong_clock_allows_early_end_but_not_before_15_s() {
    let jump = |checker: &mut HistoryChecker| checker.set_clock_ahead(60_000);
    assert_eq!(violations(40, |_| {}), 1);
    assert_eq!((violations(40, jump), violations(38, jump)), (0, 1));
    let misread_at = |seconds: i64| {
        move |checker: &mut HistoryChecker| checker.clock_misread((START_SECONDS + seconds) * 1000)
    };
    assert_eq!(violations(16, misread_at(1)), 0);
    assert_eq!(violations(14, misread_at(1)), 1);
    assert_eq!(violations(16, misread_at(0)), 1, "it was renewed since");
}
