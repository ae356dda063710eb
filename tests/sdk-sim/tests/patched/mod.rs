//! Shows that the generated workloads and the sweeps detect seeded bugs. `.ci/seeded-bugs` runs these tests.

mod rules;

use sluice_client::SeededBug;
use sluice_sdk_sim::{Options, Violation, check, generate, sweep};

/// Each seeded bug must be found within this many seeds.
const SEEDS_PER_BUG: u64 = 300;

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_a_request_that_is_not_retried() {
    let mut failures = sweep::failed_requests(1, Some(SeededBug::LockRequestNotRetried));
    assert!(failures.any(|it| it.contains("Exact(ManagedLock")));
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_a_deadline_that_assumes_fast_writes() {
    let failures = sweep::slow_writes(1, Some(SeededBug::ReportDeadlineFixed));
    assert!(failures.iter().any(|it| it.contains("Exact(ShortTimeout")));
}

/// Returns whether a seed of this kind (the last digit) shows the expected violation.
fn is_found(bug: SeededBug, kind: u64, expected: fn(&Violation) -> bool) -> bool {
    let options = Options {
        bug: Some(bug),
        ..Options::default()
    };
    let mut seeds = (kind..SEEDS_PER_BUG).step_by(10);
    seeds.any(|seed| check(&generate(seed), options).is_err_and(|it| expected(&it)))
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_slots_in_use_that_are_freed_after_a_kill() {
    let overlaps = |it: &Violation| matches!(it, Violation::Overlap(..));
    assert!(is_found(SeededBug::UseNotRecorded, 4, overlaps));
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_credit_that_never_expires() {
    let exceeds = |it: &Violation| matches!(it, Violation::Rate(..));
    assert!(is_found(SeededBug::CreditNeverExpires, 8, exceeds));
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_takes_that_pile_up_in_a_blocked_event_loop() {
    let exceeds = |it: &Violation| matches!(it, Violation::Rate(..));
    assert!(is_found(SeededBug::LateTakeAccepted, 6, exceeds));
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_pools_that_release_their_grants_for_each_other() {
    let stalls = |it: &Violation| matches!(it, Violation::Progress(_));
    assert!(is_found(SeededBug::GrantReleasedUnused, 2, stalls));
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_a_claim_for_each_waiting_task() {
    let floods = |it: &Violation| matches!(it, Violation::Cost(..));
    assert!(is_found(SeededBug::UnboundedPendingClaims, 9, floods));
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_a_reused_claim_that_keeps_a_paused_name() {
    let is_paused = |it: &Violation| matches!(it, Violation::UnavailableName(..));
    assert!((0..2).any(|kind| is_found(SeededBug::PausedNameReused, kind, is_paused)));
}
