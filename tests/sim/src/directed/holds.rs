//! Directed runs for holds. Listed in [`crate::directed`].
//!
//! Besides their own assertions, the checks after every event report a hold that ends early or late.

use sluice::api::claim::ClaimPhase::{self, Granted, Pending, Revoked};
use sluice::ledger::testing::server::{entries, limit};
use sluice::ledger::{Token, Uid};

use crate::check::Violation;
use crate::directed::claim::wants;
use crate::directed::late::{is_revoke, until_sent};
use crate::directed::{wait, wrong};
use crate::server::{Call, Writer};
use crate::world::{Point, SECOND, World};

/// Creates a hold on both slots of `gpu`, which is granted if they are free.
fn create(world: &mut World, name: &str) -> Result<Uid, Violation> {
    let mut spec = wants(name, "gpu");
    spec.slots[0].slots = 2;
    let uid = world.create_hold(name, spec);
    wait(world, 1)?;
    Ok(uid)
}

/// Returns a granted hold that ends in this many seconds, rounded down to the server's second.
fn held_for(world: &mut World, seconds: u64) -> Result<Uid, Violation> {
    wait(world, 5)?;
    let uid = create(world, "one")?;
    after(world, 0, &uid, Granted)?;
    extend(world, &uid, seconds)?;
    Ok(uid)
}

fn extend(world: &mut World, uid: &Uid, seconds: u64) -> Result<(), Violation> {
    if world.extend_hold(uid, seconds) {
        return Ok(());
    }
    wrong(format!("the extension of {uid} was rejected"))
}

/// Waits, and checks the phase of a claim.
fn after(world: &mut World, seconds: u64, uid: &Uid, wanted: ClaimPhase) -> Result<(), Violation> {
    wait(world, seconds)?;
    let phase = world.server.claim(uid).map(|it| it.claim.status.phase);
    if phase == Some(wanted) {
        return Ok(());
    }
    let now = world.now() / SECOND;
    wrong(format!(
        "at {now} s, {uid} is {phase:?} instead of {wanted:?}"
    ))
}

pub(crate) fn ends(world: &mut World) -> Result<(), Violation> {
    let one = held_for(world, 100)?;
    let two = create(world, "two")?;
    after(world, 96, &one, Granted)?;
    after(world, 6, &one, Revoked)?;
    after(world, 1, &two, Granted)
}

pub(crate) fn failover(world: &mut World) -> Result<(), Violation> {
    let uid = held_for(world, 80)?;
    wait(world, 40)?;
    world.crash(0, SECOND);
    after(world, 37, &uid, Granted)?;
    after(world, 20, &uid, Revoked)
}

pub(crate) fn ended_without_leader(world: &mut World) -> Result<(), Violation> {
    let uid = held_for(world, 20)?;
    world.crash(0, 40 * SECOND);
    after(world, 53, &uid, Granted)?;
    after(world, 6, &uid, Revoked)
}

pub(crate) fn waiter_died(world: &mut World) -> Result<(), Violation> {
    held_for(world, 20)?;
    let dead = create(world, "dead")?;
    let next = create(world, "next")?;
    after(world, 22, &dead, Granted)?;
    after(world, 16, &next, Granted)
}

pub(crate) fn extended_late(world: &mut World) -> Result<(), Violation> {
    let uid = held_for(world, 20)?;
    until_sent(world, is_revoke)?;
    extend(world, &uid, 30)?;
    after(world, 27, &uid, Granted)?;
    after(world, 6, &uid, Revoked)
}

/// The new leader trusts the first `Date` for about twelve seconds, during which `until` appears to be long past.
pub(crate) fn wrong_date(world: &mut World) -> Result<(), Violation> {
    let uid = held_for(world, 60)?;
    world.set_date_wrong(true);
    world.crash(0, 0);
    wait(world, 1)?;
    world.set_date_wrong(false);
    after(world, 55, &uid, Granted)?;
    after(world, 8, &uid, Revoked)
}

/// The next leader never observes the claim, so it depends on the shortened `lingerSeconds`.
pub(crate) fn deleted(world: &mut World) -> Result<(), Violation> {
    let one = held_for(world, 60)?;
    let two = create(world, "two")?;
    world.server.remove_claim(Writer::Person, &one);
    wait(world, 3)?;
    world.crash(0, 0);
    after(world, 50, &two, Pending)?;
    after(world, 20, &two, Granted)
}

/// The leader dies while its write is in flight, so the next one first reads a linger of 25 hours.
pub(crate) fn shortened_late(world: &mut World) -> Result<(), Violation> {
    let uid = held_for(world, 20)?;
    wait(world, 10)?;
    world.set_script([(0, Point::ErrorAppliedLate)].into());
    world.server.remove_claim(Writer::Person, &uid);
    until_sent(world, |call| matches!(call, Call::Status(_)))?;
    world.crash(0, 0);
    wait(world, 90)?;
    match token(world) {
        Some(_) => wrong("the lease of the deleted hold remains".to_owned()),
        None => Ok(()),
    }
}

/// Violates the assumption that the server's clock is steady: a hold of an hour ends within two minutes.
pub(crate) fn clock_jumps(world: &mut World) -> Result<(), Violation> {
    let one = held_for(world, 3_600)?;
    create(world, "two")?;
    let before = token(world);
    world.jump_server_clock(3_600 * SECOND);
    for _ in 0..80 {
        wait(world, 1)?;
        if token(world) > before {
            return after(world, 0, &one, Revoked);
        }
    }
    wrong("no higher token was granted after the jump".to_owned())
}

/// Returns the token of the holder of `gpu`.
fn token(world: &World) -> Option<Token> {
    let mut leases = entries(world.server.limit(&limit("gpu"))?);
    leases.next().map(|lease| lease.token)
}
