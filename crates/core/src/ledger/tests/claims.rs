//! Tests for the claim lifecycle, with one controller and holders that renew, release, crash and
//! vanish.

use crate::testing::claim_helpers::{claim, claim_with_timeout, phase, release, renew};
use crate::testing::harness::Harness;
use crate::testing::helpers::create;
use crate::testing::helpers::{edit, harness, harness_with_specs, holders, is_gate_open, status};
use crate::testing::rng::Rng;
use crate::testing::server::limit;
use crate::testing::{limit_spec, pod};
use crate::*;

fn gpu_harness(spec: LimitSpec) -> Harness {
    harness_with_specs([("gpu", spec)])
}

#[test]
fn claim_is_granted_released_and_deleted() {
    let mut harness = harness(&[("gpu", 1)]);
    let one = create(&mut harness, claim("one", "gpu=1", 60));
    let two = create(&mut harness, pod("two", "gpu=1"));
    harness.settle_seconds(1);
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Granted));
    let granted = harness.server.pods[&one].granted.clone().unwrap();
    assert!(granted.leases[0].token > Token(0));
    let lease = &status(&harness, "gpu").leases[0];
    assert_eq!(
        (lease.kind, lease.linger),
        (HolderKind::Claim, Some(Span::seconds(63)))
    );
    release(&mut harness, &one);
    harness.settle_seconds(1);
    assert_eq!(phase(&harness, &one), None, "the claim is deleted");
    assert_eq!(holders(&harness, "gpu"), ["two"]);
    assert!(is_gate_open(&harness, &two));
    let ledger = &harness.controllers[0].ledger;
    assert_eq!(ledger.requests_len(), 1, "the claim is forgotten");
}

#[test]
fn claim_expires_only_without_renewals() {
    let mut harness = harness(&[("gpu", 1)]);
    let one = create(&mut harness, claim("one", "gpu=1", 20));
    harness.settle_seconds(1);
    for _ in 0..5 {
        harness.settle_seconds(15);
        renew(&mut harness, &one);
    }
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Granted));
    harness.settle_seconds(20);
    assert_eq!(
        phase(&harness, &one),
        Some(ClaimPhase::Granted),
        "not revoked before 1.05 times the lease"
    );
    harness.settle_seconds(2);
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Revoked));
    assert_eq!(holders(&harness, "gpu"), [""; 0]);
    harness.settle_seconds(301);
    assert_eq!(
        phase(&harness, &one),
        None,
        "the claim is eventually deleted"
    );
}

#[test]
fn limit_caps_the_lease_duration() {
    let mut harness = gpu_harness(LimitSpec {
        lease: Some(Span::seconds(30)),
        ..limit_spec(2)
    });
    create(&mut harness, claim("long", "gpu=1", 600));
    create(&mut harness, claim("short", "gpu=1", 20));
    harness.settle_seconds(1);
    assert_eq!(holders(&harness, "gpu"), ["long", "short"]);
    let stats = harness.controllers[0].ledger.take_stats();
    assert_eq!((stats.grants, stats.leases_shortened), (2, 1));
}

#[test]
fn claim_deleted_while_its_limit_is_disabled_still_counts_afterwards() {
    let mut harness = gpu_harness(LimitSpec {
        mode: Mode::Disabled,
        ..limit_spec(1)
    });
    let one = create(&mut harness, claim("one", "gpu=1", 20));
    harness.settle_seconds(1);
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Granted));
    assert_eq!(
        holders(&harness, "gpu"),
        [""; 0],
        "a Disabled limit counts no holders"
    );
    harness.server.delete_pod(&one);
    harness.settle_seconds(2);
    edit(&mut harness, "gpu", |spec| spec.mode = Mode::Active);
    let two = create(&mut harness, claim("two", "gpu=1", 600));
    harness.settle_seconds(10);
    assert_eq!(
        holders(&harness, "gpu"),
        ["one"],
        "the holder may still consider its lease valid"
    );
    assert_eq!(phase(&harness, &two), Some(ClaimPhase::Pending));
    harness.settle_seconds(12);
    assert_eq!(holders(&harness, "gpu"), ["two"]);
}

#[test]
fn lease_of_an_unknown_claim_lingers_after_failover() {
    let mut harness = harness(&[("gpu", 1)]);
    let one = create(&mut harness, claim("one", "gpu=1", 20));
    harness.settle_seconds(1);
    harness.server.delete_pod(&one);
    harness.crash(0);
    harness.settle_seconds(20);
    assert_eq!(holders(&harness, "gpu"), ["one"]);
    harness.settle_seconds(3);
    assert_eq!(holders(&harness, "gpu"), [""; 0]);
}

#[test]
fn claim_released_before_its_deletion_frees_its_slots_immediately() {
    let mut harness = harness(&[("gpu", 1)]);
    let one = create(&mut harness, claim("one", "gpu=1", 600));
    harness.settle_seconds(1);
    release(&mut harness, &one);
    harness.server.delete_pod(&one);
    harness.settle_seconds(2);
    assert_eq!(holders(&harness, "gpu"), [""; 0]);
}

#[test]
fn claim_that_ignores_missing_limits_is_denied_by_a_small_one() {
    let mut harness = harness(&[("gpu", 2), ("drained", 0)]);
    for (name, slots, expected) in [
        ("large", "gpu=3, nothing=1", ClaimPhase::Denied),
        ("fits", "gpu=2, nothing=1", ClaimPhase::Granted),
        ("waits", "drained=1", ClaimPhase::Pending),
    ] {
        let mut view = claim(name, slots, 60);
        if let Ok(wants) = &mut view.parsed {
            wants.deny_missing = false;
            wants.ignore_missing = true;
        }
        let uid = create(&mut harness, view);
        harness.settle_seconds(2);
        assert_eq!(phase(&harness, &uid), Some(expected), "{name}");
    }
}

#[test]
fn missing_or_small_limit_denies_only_new_claims() {
    let mut harness = harness(&[("gpu", 1)]);
    let missing = create(&mut harness, claim("missing", "nothing=1", 60));
    let large = create(&mut harness, claim("large", "gpu=2", 60));
    let mut lenient = claim("patient", "nothing=1", 60);
    if let Ok(wants) = &mut lenient.parsed {
        wants.deny_missing = false;
    }
    let lenient = create(&mut harness, lenient);
    harness.settle_seconds(2);
    assert_eq!(phase(&harness, &missing), Some(ClaimPhase::Denied));
    assert_eq!(phase(&harness, &large), Some(ClaimPhase::Denied));
    assert_eq!(phase(&harness, &lenient), Some(ClaimPhase::Pending));
    edit(&mut harness, "gpu", |spec| spec.capacity = 0);
    harness.settle_seconds(1);
    let waits = create(&mut harness, claim("waits", "gpu=1", 60));
    harness.settle_seconds(2);
    assert_eq!(
        phase(&harness, &waits),
        Some(ClaimPhase::Pending),
        "the limit is scaled to zero"
    );
    harness.server.delete_limit(&limit("gpu"));
    harness.settle_seconds(2);
    assert_eq!(
        phase(&harness, &waits),
        Some(ClaimPhase::Pending),
        "the limit existed when the claim was created"
    );
}

#[test]
fn cause_is_reported_promptly_if_the_client_depends_on_it() {
    let mut harness = harness(&[("gpu", 1)]);
    create(&mut harness, pod("holder", "gpu=1"));
    let long = create(&mut harness, claim_with_timeout("long", 60));
    let short = create(&mut harness, claim_with_timeout("short", 1));
    let explained = |harness: &Harness| {
        [&short, &long].map(|uid| harness.server.pods[uid].claim.as_ref().unwrap().explained)
    };
    harness.drain();
    harness.advance_ms(bounds::TIMEOUT_GRACE_POLL_INTERVAL.0);
    harness.drain();
    assert_eq!(explained(&harness), [true, false]);
    harness.server.delete_limit(&limit("gpu"));
    harness.drain();
    assert_eq!(explained(&harness), [true, true]);
}

#[test]
fn claim_on_several_limits_is_reported_after_a_brief_wait() {
    let mut harness = harness(&[("db", 5), ("gpu", 1)]);
    create(&mut harness, pod("holder", "gpu=1"));
    let uid = create(&mut harness, claim("both", "db=1,gpu=1", 600));
    for (milliseconds, is_explained) in [(0, false), (200, false), (200, true)] {
        harness.advance_ms(milliseconds);
        harness.drain();
        let claim = harness.server.pods[&uid].claim.as_ref().unwrap();
        assert_eq!(claim.explained, is_explained);
    }
}

#[test]
fn zero_timeout_request_is_tried_once() {
    let mut harness = harness(&[("gpu", 1)]);
    let one = create(&mut harness, claim_with_timeout("one", 0));
    harness.settle_seconds(1);
    let two = create(&mut harness, claim_with_timeout("two", 0));
    harness.settle_seconds(2);
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Granted));
    assert_eq!(phase(&harness, &two), Some(ClaimPhase::TimedOut));
}

#[test]
fn short_timeout_behind_a_queue_is_decided_without_polling() {
    let mut harness = harness(&[("gpu", 1)]);
    create(&mut harness, claim_with_timeout("holder", 60));
    create(&mut harness, claim_with_timeout("head", 60));
    harness.settle_seconds(1);
    let once = create(&mut harness, claim_with_timeout("once", 0));
    let short = create(&mut harness, claim_with_timeout("short", 1));
    harness.drain();
    harness.advance_ms(1);
    harness.drain();
    assert_eq!(phase(&harness, &once), Some(ClaimPhase::TimedOut));
    let short = harness.server.pods[&short].claim.as_ref().unwrap();
    assert_eq!((short.phase, short.explained), (ClaimPhase::Pending, true));
}

/// The first claim is withdrawn at each step of its grant, and the seeds vary the order of responses.
#[test]
fn zero_timeout_request_outlasts_the_rollback_of_a_withdrawn_claim() {
    for seed in 0..20 {
        for steps in 0..10 {
            let mut harness = harness(&[("gpu", 1)]);
            harness.rng = Rng::new(seed);
            let withdrawn = create(&mut harness, claim("withdrawn", "gpu=1", 60));
            for _ in 0..steps {
                harness.step();
            }

            release(&mut harness, &withdrawn);
            let once = create(&mut harness, claim_with_timeout("once", 0));
            harness.settle_seconds(2);
            let found = phase(&harness, &once);
            assert_eq!(
                found,
                Some(ClaimPhase::Granted),
                "seed {seed}, {steps} steps"
            );
        }
    }
}

#[test]
fn zero_timeout_request_is_decided_on_a_new_limit() {
    let mut harness = Harness::new(1, 0, 1);
    harness.server.create_limit(limit("gpu"), limit_spec(2));
    // The limit is not fenced yet, but requests that fit are still granted.
    let one = create(&mut harness, claim_with_timeout("one", 0));
    let two = create(&mut harness, claim_with_timeout("two", 0));
    harness.settle_seconds(1);
    for uid in [&one, &two] {
        assert_eq!(phase(&harness, uid), Some(ClaimPhase::Granted));
    }
    let waits = create(&mut harness, claim("waits", "gpu=1", 60));
    let three = create(&mut harness, claim_with_timeout("three", 0));
    harness.settle_seconds(1);
    assert_eq!(phase(&harness, &waits), Some(ClaimPhase::Pending));
    assert_eq!(phase(&harness, &three), Some(ClaimPhase::TimedOut));
}

fn claim_of(harness: &mut Harness, name: &str, slots: &str, user: &str) -> Uid {
    let mut view = claim(name, slots, 60);
    let claim = view.claim.as_mut().unwrap();
    (claim.user, claim.session) = (Some(user.into()), Some("a1b2".into()));
    create(harness, view)
}

#[test]
fn dead_process_costs_one_expiry() {
    let mut harness = harness(&[("gpu", 1)]);
    for number in 0..16 {
        claim_of(&mut harness, &format!("task-{number}"), "gpu=1", "worker");
    }
    harness.settle_seconds(1);
    let next = create(&mut harness, pod("next", "gpu=1"));
    harness.settle_seconds(60);
    assert!(!is_gate_open(&harness, &next));
    // The harness fires timers once per second.
    harness.settle_seconds(20);
    assert!(is_gate_open(&harness, &next));
    harness.settle_seconds(310);
    assert_eq!(
        harness.controllers[0].ledger.context.sessions,
        Default::default()
    );
}

#[test]
fn expiry_does_not_affect_an_active_session_or_another_user() {
    for (user, renews) in [("worker", true), ("other", false)] {
        let mut harness = harness(&[("gpu", 1), ("db", 1)]);
        claim_of(&mut harness, "abandoned", "gpu=1", "worker");
        let held = claim_of(&mut harness, "held", "db=1", "worker");
        harness.settle_seconds(1);
        let waiting = claim_of(&mut harness, "waiting", "gpu=1", user);
        harness.settle_seconds(55);
        if renews {
            renew(&mut harness, &held);
        }
        harness.settle_seconds(18);
        assert_eq!(
            phase(&harness, &waiting),
            Some(ClaimPhase::Granted),
            "{user}"
        );
    }
}
