//! Tests for holds: claims that end at a time on the API server's clock.

use crate::testing::claim_helpers::{claim, phase, release};
use crate::testing::harness::Harness;
use crate::testing::helpers::{
    create, edit, harness, harness_with_specs, holders, operator_release, status,
};
use crate::testing::server::limit;
use crate::testing::{limit_spec, pod};
use crate::*;

const HOUR: u64 = 3_600;
const DAY: u64 = 24 * HOUR;

/// Creates a hold as `sluice hold` does: with the longest lease, and an end that has passed.
fn request_hold(harness: &mut Harness, slots: &str) -> Uid {
    let mut view = claim("hold", slots, DAY);
    view.claim.as_mut().unwrap().until = Some(harness.server.clock);
    let uid = create(harness, view);
    harness.drain();
    uid
}

/// Returns a granted hold on `gpu` that ends in `seconds`.
fn hold(harness: &mut Harness, seconds: u64) -> Uid {
    let uid = request_hold(harness, "gpu=1");
    extend(harness, &uid, seconds);
    harness.drain();
    uid
}

fn extend(harness: &mut Harness, uid: &Uid, seconds: u64) {
    set_until(
        harness,
        uid,
        harness.server.clock.after(Span::seconds(seconds)),
    );
}

fn set_until(harness: &mut Harness, uid: &Uid, until: Micros) {
    let mut view = harness.server.pods[uid].clone();
    let claim = view.claim.as_mut().unwrap();
    assert_eq!(claim.phase, ClaimPhase::Granted);
    claim.seq += 1;
    claim.until = Some(until);
    harness.server.put_pod(view);
}

/// Advances time in steps of up to ten seconds.
fn wait(harness: &mut Harness, seconds: u64) {
    harness.drain();
    for _ in 0..seconds / 10 {
        harness.advance_ms(10_000);
        harness.drain();
    }
    harness.settle_seconds(seconds % 10);
}

/// Asserts that `gpu` is freed in `seconds`, to within a second.
#[track_caller]
fn assert_freed_in(harness: &mut Harness, seconds: u64) {
    wait(harness, seconds - 1);
    assert_eq!(holders(harness, "gpu"), ["hold"], "freed early");
    wait(harness, 2);
    assert_eq!(holders(harness, "gpu"), [""; 0], "freed late");
}

fn harness_with_lock_delay(seconds: u64) -> Harness {
    let mut spec = limit_spec(1);
    spec.lock_delay = Span::seconds(seconds);
    harness_with_specs([("gpu", spec)])
}

fn lease_of(harness: &Harness, uid: &Uid) -> Span {
    let claim = harness.server.pods[uid].claim.as_ref().unwrap();
    claim.terms.unwrap().lease
}

fn linger(harness: &Harness) -> Span {
    status(harness, "gpu").leases[0].linger.unwrap()
}

#[test]
fn hold_expires_at_its_end_and_the_lock_delay_follows() {
    let mut harness = harness_with_lock_delay(30);
    let uid = hold(&mut harness, 4 * HOUR);
    wait(&mut harness, 4 * HOUR - 1);
    harness.advance_ms(999);
    harness.drain();
    assert_eq!(phase(&harness, &uid), Some(ClaimPhase::Granted));
    harness.advance_ms(1);
    harness.drain();
    assert_eq!(phase(&harness, &uid), Some(ClaimPhase::Revoked));
    assert!(harness.server.pods[&uid].claim.as_ref().unwrap().expired);
    assert_freed_in(&mut harness, 30);
}

#[test]
fn dead_hold_waiter_blocks_slots_for_fifteen_seconds() {
    let mut harness = harness(&[("gpu", 1)]);
    let first = create(&mut harness, claim("first", "gpu=1", 600));
    harness.drain();
    let uid = request_hold(&mut harness, "gpu=1");
    wait(&mut harness, 100);
    assert_eq!(phase(&harness, &uid), Some(ClaimPhase::Pending));
    release(&mut harness, &first);
    assert_freed_in(&mut harness, 15);
}

#[test]
fn failover_does_not_move_the_end_of_a_hold() {
    let mut harness = harness(&[("gpu", 1)]);
    hold(&mut harness, 600);
    wait(&mut harness, 500);
    harness.crash(0);
    assert_freed_in(&mut harness, 100);
}

#[test]
fn new_leader_revokes_an_overdue_hold_after_fifteen_seconds() {
    let mut harness = harness(&[("gpu", 1)]);
    hold(&mut harness, 600);
    harness.controllers.clear();
    harness.advance_ms(700_000);
    let controller = harness.start();
    harness.controllers.push(controller);
    assert_freed_in(&mut harness, 15);
}

#[test]
fn extension_that_overtakes_the_revocation_wins() {
    let mut harness = harness(&[("gpu", 1)]);
    let uid = hold(&mut harness, 60);
    wait(&mut harness, 59);
    // The revocation is in flight.
    harness.advance_ms(1_000);
    extend(&mut harness, &uid, 120);
    assert_freed_in(&mut harness, 120);
}

#[test]
fn hold_end_follows_server_clock_jumps() {
    let mut harness = harness(&[("gpu", 1)]);
    let uid = hold(&mut harness, HOUR);
    wait(&mut harness, 100);
    harness.server.clock.0 -= 600_000_000;
    wait(&mut harness, HOUR);
    assert_eq!(phase(&harness, &uid), Some(ClaimPhase::Granted));
    harness.server.clock.0 += 600_000_000;
    wait(&mut harness, 60);
    assert_eq!(phase(&harness, &uid), Some(ClaimPhase::Revoked));
}

#[test]
fn wrong_clock_at_startup_neither_ends_a_hold_nor_shortens_its_linger() {
    for is_deleted in [false, true] {
        let mut harness = harness(&[("gpu", 1)]);
        let uid = hold(&mut harness, 600);
        harness.server.clock.0 += DAY * 1_000_000;
        harness.crash(0);
        if is_deleted {
            harness.server.delete_pod(&uid);
        }
        wait(&mut harness, 10);
        harness.server.clock.0 -= DAY * 1_000_000;
        assert!(linger(&harness) >= Span::seconds(590));
        assert_freed_in(&mut harness, 590);
    }
}

#[test]
fn reconciling_a_hold_adds_no_periodic_timers() {
    let mut harness = harness(&[("gpu", 1)]);
    let uid = hold(&mut harness, HOUR);
    for _ in 0..20 {
        wait(&mut harness, 1);
        extend(&mut harness, &uid, HOUR);
    }
    wait(&mut harness, 120);
    let deadline = |harness: &Harness| harness.controllers[0].ledger.poll_deadline().unwrap().0;
    let first = deadline(&harness);
    harness.advance_ms(first - harness.tick);
    assert_eq!(deadline(&harness), first + bounds::HOLD_CHECK_EVERY.0);
}

#[test]
fn deleted_hold_is_freed_at_its_end_plus_the_lock_delay() {
    for fails_over in [false, true] {
        let mut harness = harness_with_lock_delay(30);
        let uid = hold(&mut harness, 600);
        wait(&mut harness, 100);
        harness.server.delete_pod(&uid);
        harness.drain();
        assert_eq!(linger(&harness), Span::seconds(530));
        if fails_over {
            harness.crash(0);
        }
        assert_freed_in(&mut harness, 530);
        assert_eq!(harness.controllers[0].ledger.requests_len(), 0);
    }
}

#[test]
fn shortened_linger_applies_after_a_failover() {
    for knew_the_claim in [false, true] {
        let mut harness = harness(&[("gpu", 1)]);
        let uid = hold(&mut harness, 600);
        let suspended = harness.start();
        harness.controllers.clear();
        harness.server.delete_pod(&uid);
        if knew_the_claim {
            harness.wake(suspended);
        } else {
            let controller = harness.start();
            harness.controllers.push(controller);
        }
        wait(&mut harness, 5);
        // The write of a previous leader that had watched the deletion.
        let mut shortened = status(&harness, "gpu").clone();
        shortened.leases[0].linger = Some(Span::seconds(595));
        let mut object = harness.server.limits[&limit("gpu")].clone();
        object.status = Parsed::Read(shortened.into());
        harness.server.put_limit(object);
        assert_freed_in(&mut harness, 595);
    }
}

#[test]
fn hold_deleted_during_lock_delay_does_not_linger_after_failover() {
    let mut harness = harness_with_lock_delay(30);
    let uid = hold(&mut harness, 60);
    wait(&mut harness, 70);
    harness.server.delete_pod(&uid);
    harness.drain();
    harness.crash(0);
    assert_freed_in(&mut harness, 20);
}

#[test]
fn deleting_an_expired_hold_does_not_free_it_earlier() {
    for is_deleted in [false, true] {
        // The lease expires after 22.05 s, so the linger time is rounded up by 0.95 s.
        let mut spec = limit_spec(1);
        (spec.lease, spec.lock_delay) = (Some(Span::seconds(21)), Span::seconds(1));
        let mut harness = harness_with_specs([("gpu", spec)]);
        let uid = hold(&mut harness, 18);
        wait(&mut harness, 18);
        assert_eq!(phase(&harness, &uid), Some(ClaimPhase::Revoked));
        if is_deleted {
            harness.server.delete_pod(&uid);
        }
        for (millis, expected) in [(0, 1), (1_900, 1), (1_100, 0)] {
            harness.advance_ms(millis);
            harness.drain();
            assert_eq!(holders(&harness, "gpu").len(), expected, "{is_deleted}");
        }
    }
}

#[test]
fn hold_deleted_unobserved_lingers_until_an_operator_releases_it() {
    let mut harness = harness(&[("gpu", 1)]);
    let uid = hold(&mut harness, 60);
    let suspended = harness.controllers.remove(0);
    // The controller misses this extension, so it cannot trust the end that it knows.
    extend(&mut harness, &uid, DAY);
    harness.server.delete_pod(&uid);
    harness.wake(suspended);
    wait(&mut harness, HOUR);
    assert!(linger(&harness) >= Span::seconds(DAY + DAY / 20 - HOUR));
    operator_release(&mut harness, "gpu", &uid);
    harness.drain();
    assert_eq!(holders(&harness, "gpu"), [""; 0]);
}

#[test]
fn hold_revoked_early_retains_its_other_slots() {
    let mut harness = harness(&[("gpu", 1), ("db", 1)]);
    let uid = request_hold(&mut harness, "gpu=1,db=1");
    extend(&mut harness, &uid, 200);
    operator_release(&mut harness, "db", &uid);
    harness.drain();
    assert_eq!(phase(&harness, &uid), Some(ClaimPhase::Revoked));
    assert_freed_in(&mut harness, 200);
}

#[test]
fn hold_outlasts_changes_of_its_limit_and_can_be_extended() {
    let changes: [fn(&mut Harness); 3] = [
        |harness| edit(harness, "gpu", |spec| spec.mode = Mode::Paused),
        |harness| edit(harness, "gpu", |spec| spec.capacity = 0),
        |harness| {
            harness.server.delete_limit(&limit("gpu"));
            harness.settle_seconds(5);
            harness.server.create_limit(limit("gpu"), limit_spec(1));
        },
    ];
    for change in changes {
        let mut harness = harness(&[("gpu", 1)]);
        let uid = hold(&mut harness, 60);
        change(&mut harness);
        wait(&mut harness, 30);
        extend(&mut harness, &uid, 120);
        assert_freed_in(&mut harness, 120);
    }
}

#[test]
fn deleted_hold_counts_in_a_recreated_limit_until_its_end() {
    let mut harness = harness(&[("gpu", 1)]);
    let uid = hold(&mut harness, 200);
    harness.server.delete_limit(&limit("gpu"));
    harness.server.delete_pod(&uid);
    wait(&mut harness, 50);
    harness.server.create_limit(limit("gpu"), limit_spec(1));
    let next = harness.server.put_pod(pod("next", "gpu=1")).uid;
    wait(&mut harness, 149);
    assert_eq!(holders(&harness, "gpu"), ["hold"]);
    wait(&mut harness, 2);
    assert!(harness.server.pods[&next].is_gate_open());
}

#[test]
fn distant_or_invalid_end_leaves_a_plain_lease_of_a_day() {
    for until in [Micros(4_000_000_000_000_000), Micros::NEVER] {
        let mut harness = harness(&[("gpu", 1)]);
        let uid = request_hold(&mut harness, "gpu=1");
        set_until(&mut harness, &uid, until);
        let claim = harness.server.pods[&uid].claim.as_ref().unwrap();
        assert_eq!(claim.hold_end(harness.server.clock), None);
        assert_freed_in(&mut harness, DAY + DAY / 20);
    }
}

#[test]
fn only_holds_get_a_day_long_lease_unless_capped() {
    let mut capped = limit_spec(1);
    capped.lease = Some(Span::seconds(600));
    let mut harness = harness_with_specs([("gpu", limit_spec(2)), ("db", capped.clone())]);
    let plain = create(&mut harness, claim("plain", "gpu=1", DAY));
    let uid = hold(&mut harness, 60);
    assert_eq!(lease_of(&harness, &plain), Span::seconds(HOUR));
    assert_eq!(lease_of(&harness, &uid), Span::seconds(DAY));

    let mut harness = harness_with_specs([("gpu", capped)]);
    let uid = hold(&mut harness, HOUR);
    assert_eq!(lease_of(&harness, &uid), Span::seconds(600));
    assert_freed_in(&mut harness, 630);
}
