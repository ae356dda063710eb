//! Tests for holds: claims that end at a time on the API server's clock.

use crate::testing::claim_helpers::{claim, phase, release};
use crate::testing::helpers::{create, edit, holders, operator_release, status, world, world_of};
use crate::testing::server::limit;
use crate::testing::world::World;
use crate::testing::{limit_spec, pod};
use crate::*;

const HOUR: u64 = 3_600;
const DAY: u64 = 24 * HOUR;

/// Creates a hold as `sluice hold` does: with the longest lease, and an end that has passed.
fn request_hold(world: &mut World, slots: &str) -> Uid {
    let mut view = claim("hold", slots, DAY);
    view.claim.as_mut().unwrap().until = Some(world.server.clock);
    let uid = create(world, view);
    world.drain();
    uid
}

/// Returns a granted hold on `gpu` that ends in `seconds`.
fn hold(world: &mut World, seconds: u64) -> Uid {
    let uid = request_hold(world, "gpu=1");
    extend(world, &uid, seconds);
    world.drain();
    uid
}

fn extend(world: &mut World, uid: &Uid, seconds: u64) {
    set_until(world, uid, world.server.clock.after(Span::seconds(seconds)));
}

fn set_until(world: &mut World, uid: &Uid, until: Micros) {
    let mut view = world.server.pods[uid].clone();
    let claim = view.claim.as_mut().unwrap();
    assert_eq!(claim.phase, ClaimPhase::Granted);
    claim.seq += 1;
    claim.until = Some(until);
    world.server.put_pod(view);
}

/// Advances time in steps of up to ten seconds.
fn wait(world: &mut World, seconds: u64) {
    world.drain();
    for _ in 0..seconds / 10 {
        world.advance(10_000);
        world.drain();
    }
    world.settle(seconds % 10);
}

/// Asserts that `gpu` is freed in `seconds`, to within a second.
#[track_caller]
fn assert_freed_in(world: &mut World, seconds: u64) {
    wait(world, seconds - 1);
    assert_eq!(holders(world, "gpu"), ["hold"], "freed early");
    wait(world, 2);
    assert_eq!(holders(world, "gpu"), [""; 0], "freed late");
}

fn world_with_lock_delay(seconds: u64) -> World {
    let mut spec = limit_spec(1);
    spec.lock_delay = Span::seconds(seconds);
    world_of([("gpu", spec)])
}

fn lease_of(world: &World, uid: &Uid) -> Span {
    let claim = world.server.pods[uid].claim.as_ref().unwrap();
    claim.terms.unwrap().lease
}

fn linger(world: &World) -> Span {
    status(world, "gpu").leases[0].linger.unwrap()
}

#[test]
fn a_hold_expires_at_its_end_and_the_lock_delay_follows() {
    let mut world = world_with_lock_delay(30);
    let uid = hold(&mut world, 4 * HOUR);
    wait(&mut world, 4 * HOUR - 1);
    world.advance(999);
    world.drain();
    assert_eq!(phase(&world, &uid), Some(ClaimPhase::Granted));
    world.advance(1);
    world.drain();
    assert_eq!(phase(&world, &uid), Some(ClaimPhase::Revoked));
    assert!(world.server.pods[&uid].claim.as_ref().unwrap().expired);
    assert_freed_in(&mut world, 30);
}

#[test]
fn a_waiter_that_died_costs_fifteen_seconds() {
    let mut world = world(&[("gpu", 1)]);
    let first = create(&mut world, claim("first", "gpu=1", 600));
    world.drain();
    let uid = request_hold(&mut world, "gpu=1");
    wait(&mut world, 100);
    assert_eq!(phase(&world, &uid), Some(ClaimPhase::Pending));
    release(&mut world, &first);
    assert_freed_in(&mut world, 15);
}

#[test]
fn a_failover_does_not_move_the_end() {
    let mut world = world(&[("gpu", 1)]);
    hold(&mut world, 600);
    wait(&mut world, 500);
    world.crash(0);
    assert_freed_in(&mut world, 100);
}

#[test]
fn a_new_leader_revokes_an_overdue_hold_after_fifteen_seconds() {
    let mut world = world(&[("gpu", 1)]);
    hold(&mut world, 600);
    world.controllers.clear();
    world.advance(700_000);
    let controller = world.start();
    world.controllers.push(controller);
    assert_freed_in(&mut world, 15);
}

#[test]
fn an_extension_that_overtakes_the_revocation_wins() {
    let mut world = world(&[("gpu", 1)]);
    let uid = hold(&mut world, 60);
    wait(&mut world, 59);
    // The revocation is in flight.
    world.advance(1_000);
    extend(&mut world, &uid, 120);
    assert_freed_in(&mut world, 120);
}

#[test]
fn the_end_follows_jumps_of_the_servers_clock() {
    let mut world = world(&[("gpu", 1)]);
    let uid = hold(&mut world, HOUR);
    wait(&mut world, 100);
    world.server.clock.0 -= 600_000_000;
    wait(&mut world, HOUR);
    assert_eq!(phase(&world, &uid), Some(ClaimPhase::Granted));
    world.server.clock.0 += 600_000_000;
    wait(&mut world, 60);
    assert_eq!(phase(&world, &uid), Some(ClaimPhase::Revoked));
}

#[test]
fn a_wrong_clock_at_startup_neither_ends_a_hold_nor_shortens_its_linger() {
    for is_deleted in [false, true] {
        let mut world = world(&[("gpu", 1)]);
        let uid = hold(&mut world, 600);
        world.server.clock.0 += DAY * 1_000_000;
        world.crash(0);
        if is_deleted {
            world.server.delete_pod(&uid);
        }
        wait(&mut world, 10);
        world.server.clock.0 -= DAY * 1_000_000;
        assert!(linger(&world) >= Span::seconds(590));
        assert_freed_in(&mut world, 590);
    }
}

#[test]
fn reconciling_a_hold_adds_no_periodic_timers() {
    let mut world = world(&[("gpu", 1)]);
    let uid = hold(&mut world, HOUR);
    for _ in 0..20 {
        wait(&mut world, 1);
        extend(&mut world, &uid, HOUR);
    }
    wait(&mut world, 120);
    let deadline = |world: &World| world.controllers[0].ledger.poll_deadline().unwrap().0;
    let first = deadline(&world);
    world.advance(first - world.tick);
    assert_eq!(deadline(&world), first + bounds::HOLD_CHECK_EVERY.0);
}

#[test]
fn a_deleted_hold_is_freed_at_its_end_plus_the_lock_delay() {
    for fails_over in [false, true] {
        let mut world = world_with_lock_delay(30);
        let uid = hold(&mut world, 600);
        wait(&mut world, 100);
        world.server.delete_pod(&uid);
        world.drain();
        assert_eq!(linger(&world), Span::seconds(530));
        if fails_over {
            world.crash(0);
        }
        assert_freed_in(&mut world, 530);
        assert_eq!(world.controllers[0].ledger.requests_len(), 0);
    }
}

#[test]
fn a_shortened_linger_time_takes_effect_if_it_arrives_after_a_failover() {
    for knew_the_claim in [false, true] {
        let mut world = world(&[("gpu", 1)]);
        let uid = hold(&mut world, 600);
        let suspended = world.start();
        world.controllers.clear();
        world.server.delete_pod(&uid);
        if knew_the_claim {
            world.wake(suspended);
        } else {
            let controller = world.start();
            world.controllers.push(controller);
        }
        wait(&mut world, 5);
        // The write of a previous leader that had watched the deletion.
        let mut shortened = status(&world, "gpu").clone();
        shortened.leases[0].linger = Some(Span::seconds(595));
        let mut object = world.server.limits[&limit("gpu")].clone();
        object.status = Parsed::Read(shortened.into());
        world.server.put_limit(object);
        assert_freed_in(&mut world, 595);
    }
}

#[test]
fn a_hold_that_is_deleted_during_its_lock_delay_does_not_linger_after_a_failover() {
    let mut world = world_with_lock_delay(30);
    let uid = hold(&mut world, 60);
    wait(&mut world, 70);
    world.server.delete_pod(&uid);
    world.drain();
    world.crash(0);
    assert_freed_in(&mut world, 20);
}

#[test]
fn a_hold_that_was_deleted_unobserved_lingers_until_an_operator_releases_it() {
    let mut world = world(&[("gpu", 1)]);
    let uid = hold(&mut world, 60);
    let suspended = world.controllers.remove(0);
    // The controller misses this extension, so it cannot trust the end that it knows.
    extend(&mut world, &uid, DAY);
    world.server.delete_pod(&uid);
    world.wake(suspended);
    wait(&mut world, HOUR);
    assert!(linger(&world) >= Span::seconds(DAY + DAY / 20 - HOUR));
    operator_release(&mut world, "gpu", &uid);
    world.drain();
    assert_eq!(holders(&world, "gpu"), [""; 0]);
}

#[test]
fn a_hold_that_is_revoked_early_retains_its_other_slots_until_its_end() {
    let mut world = world(&[("gpu", 1), ("db", 1)]);
    let uid = request_hold(&mut world, "gpu=1,db=1");
    extend(&mut world, &uid, 200);
    operator_release(&mut world, "db", &uid);
    world.drain();
    assert_eq!(phase(&world, &uid), Some(ClaimPhase::Revoked));
    assert_freed_in(&mut world, 200);
}

#[test]
fn a_hold_outlasts_changes_of_its_limit_and_can_be_extended() {
    let changes: [fn(&mut World); 3] = [
        |world| edit(world, "gpu", |spec| spec.mode = Mode::Paused),
        |world| edit(world, "gpu", |spec| spec.capacity = 0),
        |world| {
            world.server.delete_limit(&limit("gpu"));
            world.settle(5);
            world.server.create_limit(limit("gpu"), limit_spec(1));
        },
    ];
    for change in changes {
        let mut world = world(&[("gpu", 1)]);
        let uid = hold(&mut world, 60);
        change(&mut world);
        wait(&mut world, 30);
        extend(&mut world, &uid, 120);
        assert_freed_in(&mut world, 120);
    }
}

#[test]
fn a_deleted_hold_counts_in_a_recreated_limit_until_its_end() {
    let mut world = world(&[("gpu", 1)]);
    let uid = hold(&mut world, 200);
    world.server.delete_limit(&limit("gpu"));
    world.server.delete_pod(&uid);
    wait(&mut world, 50);
    world.server.create_limit(limit("gpu"), limit_spec(1));
    let next = world.server.put_pod(pod("next", "gpu=1")).uid;
    wait(&mut world, 149);
    assert_eq!(holders(&world, "gpu"), ["hold"]);
    wait(&mut world, 2);
    assert!(world.server.pods[&next].is_gate_open());
}

#[test]
fn a_distant_or_invalid_end_leaves_a_plain_lease_of_a_day() {
    for until in [Micros(4_000_000_000_000_000), Micros::NEVER] {
        let mut world = world(&[("gpu", 1)]);
        let uid = request_hold(&mut world, "gpu=1");
        set_until(&mut world, &uid, until);
        let claim = world.server.pods[&uid].claim.as_ref().unwrap();
        assert_eq!(claim.hold_end(world.server.clock), None);
        assert_freed_in(&mut world, DAY + DAY / 20);
    }
}

#[test]
fn only_a_hold_gets_a_lease_of_a_day_and_a_limit_still_caps_it() {
    let mut capped = limit_spec(1);
    capped.lease = Some(Span::seconds(600));
    let mut world = world_of([("gpu", limit_spec(2)), ("db", capped.clone())]);
    let plain = create(&mut world, claim("plain", "gpu=1", DAY));
    let uid = hold(&mut world, 60);
    assert_eq!(lease_of(&world, &plain), Span::seconds(HOUR));
    assert_eq!(lease_of(&world, &uid), Span::seconds(DAY));

    let mut world = world_of([("gpu", capped)]);
    let uid = hold(&mut world, HOUR);
    assert_eq!(lease_of(&world, &uid), Span::seconds(600));
    assert_freed_in(&mut world, 630);
}
