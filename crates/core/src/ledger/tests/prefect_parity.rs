//! Tests that claims do not have the defects of Prefect's limits, for those in tests/prefect.md
//! that could apply to the core.

use crate::testing::claim_helpers::{claim, claim_with_timeout, phase, release, renew};
use crate::testing::harness::Harness;
use crate::testing::helpers::create;
use crate::testing::helpers::{edit, harness, holders, is_gate_open, operator_release};
use crate::testing::server::limit;
use crate::testing::{limit_spec, pod};
use crate::*;

fn set_mode(harness: &mut Harness, mode: Mode) {
    edit(harness, "gpu", |spec| spec.mode = mode);
    harness.settle_seconds(1);
}

#[test]
fn claim_takes_all_its_limits_or_none() {
    let mut harness = harness(&[("gpu", 1), ("db", 1)]);
    let first = create(&mut harness, claim("first", "db=1", 600));
    harness.settle_seconds(1);
    let both = create(&mut harness, claim("both", "gpu=1, db=1", 600));
    harness.settle_seconds(2);
    assert_eq!(phase(&harness, &both), Some(ClaimPhase::Pending));
    assert_eq!(
        holders(&harness, "gpu"),
        [""; 0],
        "nothing is held while waiting"
    );
    release(&mut harness, &first);
    harness.settle_seconds(1);
    assert_eq!(phase(&harness, &both), Some(ClaimPhase::Granted));
    assert_eq!(holders(&harness, "gpu"), ["both"]);
    assert_eq!(holders(&harness, "db"), ["both"]);
}

#[test]
fn claim_with_one_missing_limit_is_denied_and_takes_nothing() {
    let mut harness = harness(&[("gpu", 1)]);
    let one = create(&mut harness, claim("one", "gpu=1, nothing=1", 60));
    harness.settle_seconds(2);
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Denied));
    assert_eq!(holders(&harness, "gpu"), [""; 0]);
    // A claim that ignores missing limits skips `nothing` and holds `gpu`.
    let mut view = claim("two", "gpu=1, nothing=1", 60);
    if let Ok(wants) = &mut view.parsed {
        wants.deny_missing = false;
        wants.ignore_missing = true;
    }
    let two = create(&mut harness, view);
    harness.settle_seconds(2);
    assert_eq!(phase(&harness, &two), Some(ClaimPhase::Granted));
    assert_eq!(holders(&harness, "gpu"), ["two"]);
    let granted = harness.server.pods[&two].granted.clone().unwrap();
    assert_eq!(
        granted.leases.len(),
        1,
        "the grant lists only the held limit"
    );
}

#[test]
fn waiting_large_request_does_not_block_a_small_one() {
    let mut harness = harness(&[("gpu", 3)]);
    create(&mut harness, claim("one", "gpu=1", 600));
    harness.settle_seconds(1);
    let large = create(&mut harness, claim("large", "gpu=3", 600));
    let small = create(&mut harness, claim("small", "gpu=1", 600));
    harness.settle_seconds(1);
    assert_eq!(phase(&harness, &large), Some(ClaimPhase::Pending));
    assert_eq!(phase(&harness, &small), Some(ClaimPhase::Granted));
}

#[test]
fn timeout_is_measured_from_creation() {
    let mut harness = harness(&[("gpu", 1)]);
    create(&mut harness, claim("one", "gpu=1", 600));
    harness.settle_seconds(1);
    create(&mut harness, claim("patient", "gpu=1", 600));
    let timed = create(&mut harness, claim_with_timeout("hasty", 1));
    harness.settle_seconds(3);
    assert_eq!(phase(&harness, &timed), Some(ClaimPhase::TimedOut));
}

#[test]
fn repeated_release_frees_only_its_own_slot() {
    let mut harness = harness(&[("gpu", 2)]);
    let one = create(&mut harness, claim("one", "gpu=1", 600));
    let two = create(&mut harness, claim("two", "gpu=1", 600));
    harness.settle_seconds(1);
    // The claim is released by its holder, by an administrator, and by its holder again while a
    // response is lost. It is then deleted.
    release(&mut harness, &one);
    operator_release(&mut harness, "gpu", &one);
    harness.lose_next = true;
    release(&mut harness, &one);
    harness.step();
    harness.server.delete_pod(&one);
    harness.settle_seconds(5);
    harness.lose_next = false;
    assert_eq!(holders(&harness, "gpu"), ["two"]);
    assert_eq!(phase(&harness, &two), Some(ClaimPhase::Granted));
    let waits = create(&mut harness, claim("three", "gpu=2", 600));
    harness.settle_seconds(2);
    assert_eq!(
        phase(&harness, &waits),
        Some(ClaimPhase::Pending),
        "only one slot is free"
    );
}

#[test]
fn claim_released_while_disabled_is_not_counted() {
    let mut harness = harness(&[("gpu", 1)]);
    let one = create(&mut harness, claim("one", "gpu=1", 600));
    harness.settle_seconds(1);
    set_mode(&mut harness, Mode::Disabled);
    release(&mut harness, &one);
    harness.settle_seconds(2);
    set_mode(&mut harness, Mode::Active);
    harness.settle_seconds(2);
    assert_eq!(holders(&harness, "gpu"), [""; 0]);
    let two = create(&mut harness, claim("two", "gpu=1", 600));
    harness.settle_seconds(1);
    assert_eq!(phase(&harness, &two), Some(ClaimPhase::Granted));
}

#[test]
fn claims_held_while_disabled_count_afterwards() {
    let mut harness = harness(&[("gpu", 1)]);
    let before = create(&mut harness, claim("before", "gpu=1", 600));
    harness.settle_seconds(1);
    set_mode(&mut harness, Mode::Disabled);
    let meanwhile = create(&mut harness, claim("meanwhile", "gpu=1", 600));
    harness.settle_seconds(2);
    assert_eq!(phase(&harness, &meanwhile), Some(ClaimPhase::Granted));
    set_mode(&mut harness, Mode::Active);
    let after = create(&mut harness, claim("after", "gpu=1", 600));
    harness.settle_seconds(2);
    assert_eq!(phase(&harness, &after), Some(ClaimPhase::Pending));
    release(&mut harness, &before);
    harness.settle_seconds(2);
    assert_eq!(
        phase(&harness, &after),
        Some(ClaimPhase::Pending),
        "the claim that was let through is counted too"
    );
    release(&mut harness, &meanwhile);
    harness.settle_seconds(2);
    assert_eq!(phase(&harness, &after), Some(ClaimPhase::Granted));
}

#[test]
fn recreated_limit_counts_its_holding_claim() {
    let mut harness = harness(&[("gpu", 1)]);
    let one = create(&mut harness, claim("one", "gpu=1", 600));
    harness.settle_seconds(1);
    harness.server.delete_limit(&limit("gpu"));
    harness.settle_seconds(1);
    harness.server.create_limit(limit("gpu"), limit_spec(1));
    let two = create(&mut harness, claim("two", "gpu=1", 600));
    harness.settle_seconds(3);
    assert_eq!(holders(&harness, "gpu"), ["one"]);
    assert_eq!(phase(&harness, &two), Some(ClaimPhase::Pending));
    renew(&mut harness, &one);
    harness.settle_seconds(1);
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Granted));
    release(&mut harness, &one);
    harness.settle_seconds(1);
    assert_eq!(phase(&harness, &two), Some(ClaimPhase::Granted));
}

#[test]
fn many_leases_expire_together() {
    let mut harness = harness(&[("gpu", 150)]);
    let names: Vec<String> = (0..150).map(|number| format!("c{number}")).collect();
    for name in &names {
        create(&mut harness, claim(name, "gpu=1", 60));
    }
    harness.settle_seconds(3);
    assert_eq!(holders(&harness, "gpu").len(), 150);
    harness.settle_seconds(64);
    assert_eq!(holders(&harness, "gpu"), [""; 0]);
    // All 150 slots are free again, so one request gets all of them.
    let all = create(&mut harness, claim("all", "gpu=150", 60));
    harness.settle_seconds(1);
    assert_eq!(phase(&harness, &all), Some(ClaimPhase::Granted));
}

#[test]
fn late_renewal_does_not_revive_a_claim() {
    let mut harness = harness(&[("gpu", 1)]);
    let one = create(&mut harness, claim("one", "gpu=1", 20));
    let two = create(&mut harness, claim("two", "gpu=1", 600));
    harness.settle_seconds(23);
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Revoked));
    renew(&mut harness, &one);
    harness.settle_seconds(2);
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Revoked));
    assert_eq!(holders(&harness, "gpu"), ["two"]);
    assert_eq!(phase(&harness, &two), Some(ClaimPhase::Granted));
}

#[test]
fn last_moment_renewal_retains_the_lease() {
    // Unlike Prefect, the controller rechecks the claim before expiring the lease.
    let mut harness = harness(&[("gpu", 1)]);
    let one = create(&mut harness, claim("one", "gpu=1", 20));
    harness.settle_seconds(20);
    renew(&mut harness, &one);
    harness.settle_seconds(10);
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Granted));
    assert_eq!(holders(&harness, "gpu"), ["one"]);
}

#[test]
fn failed_attempts_do_not_delay_the_next_request() {
    // In Prefect, waiting clients poll, with delays that depend on averages and on the number of
    // denied requests.
    let mut harness = harness(&[("gpu", 1)]);
    let one = create(&mut harness, claim("one", "gpu=1", 600));
    harness.settle_seconds(1);
    for number in 0..12 {
        create(
            &mut harness,
            claim_with_timeout(&format!("hasty{number}"), 0),
        );
    }
    harness.settle_seconds(2);
    let next = create(&mut harness, pod("next", "gpu=1"));
    harness.settle_seconds(1);
    release(&mut harness, &one);
    harness.drain();
    assert!(is_gate_open(&harness, &next), "granted without delay");
}
