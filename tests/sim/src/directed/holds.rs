//! Directed runs for holds. Listed in [`crate::directed`].
//!
//! Besides their own assertions, the checks after every event report a hold that ends early or late.

use sluice::api::claim::ClaimPhase::{self, Granted, Pending, Revoked};
use sluice::ledger::testing::server::{entries, limit};
use sluice::ledger::{Token, Uid};

use crate::check::Violation;
use crate::directed::claim::wants;
use crate::directed::late::{is_revoke, until_sent};
use crate::directed::{fail, wait};
use crate::server::{Call, Writer};
use crate::simulation::{CrashPoint, SECOND, Simulation};

/// Creates a hold on both slots of `gpu`, which is granted if they are free.
fn create(sim: &mut Simulation, name: &str) -> Result<Uid, Violation> {
    let mut spec = wants(name, "gpu");
    spec.slots[0].slots = 2;
    let uid = sim.create_hold(name, spec);
    wait(sim, 1)?;
    Ok(uid)
}

/// Returns a granted hold that ends in this many seconds, rounded down to the server's second.
fn held_for(sim: &mut Simulation, seconds: u64) -> Result<Uid, Violation> {
    wait(sim, 5)?;
    let uid = create(sim, "one")?;
    after(sim, 0, &uid, Granted)?;
    extend(sim, &uid, seconds)?;
    Ok(uid)
}

fn extend(sim: &mut Simulation, uid: &Uid, seconds: u64) -> Result<(), Violation> {
    if sim.extend_hold(uid, seconds) {
        return Ok(());
    }
    fail(format!("the extension of {uid} was rejected"))
}

/// Waits, and checks the phase of a claim.
fn after(
    sim: &mut Simulation,
    seconds: u64,
    uid: &Uid,
    wanted: ClaimPhase,
) -> Result<(), Violation> {
    wait(sim, seconds)?;
    let phase = sim.server.claim(uid).map(|it| it.claim.status.phase);
    if phase == Some(wanted) {
        return Ok(());
    }
    let now = sim.now() / SECOND;
    fail(format!(
        "at {now} s, {uid} is {phase:?} instead of {wanted:?}"
    ))
}

pub(crate) fn ends(sim: &mut Simulation) -> Result<(), Violation> {
    let one = held_for(sim, 100)?;
    let two = create(sim, "two")?;
    after(sim, 96, &one, Granted)?;
    after(sim, 6, &one, Revoked)?;
    after(sim, 1, &two, Granted)
}

pub(crate) fn failover(sim: &mut Simulation) -> Result<(), Violation> {
    let uid = held_for(sim, 80)?;
    wait(sim, 40)?;
    sim.crash(0, SECOND);
    after(sim, 37, &uid, Granted)?;
    after(sim, 20, &uid, Revoked)
}

pub(crate) fn ended_without_leader(sim: &mut Simulation) -> Result<(), Violation> {
    let uid = held_for(sim, 20)?;
    sim.crash(0, 40 * SECOND);
    after(sim, 53, &uid, Granted)?;
    after(sim, 6, &uid, Revoked)
}

pub(crate) fn waiter_died(sim: &mut Simulation) -> Result<(), Violation> {
    held_for(sim, 20)?;
    let dead = create(sim, "dead")?;
    let next = create(sim, "next")?;
    after(sim, 22, &dead, Granted)?;
    after(sim, 16, &next, Granted)
}

pub(crate) fn extended_late(sim: &mut Simulation) -> Result<(), Violation> {
    let uid = held_for(sim, 20)?;
    until_sent(sim, is_revoke)?;
    extend(sim, &uid, 30)?;
    after(sim, 27, &uid, Granted)?;
    after(sim, 6, &uid, Revoked)
}

/// The new leader trusts the first `Date` for about twelve seconds, during which `until` appears to be long past.
pub(crate) fn wrong_date(sim: &mut Simulation) -> Result<(), Violation> {
    let uid = held_for(sim, 60)?;
    sim.set_date_wrong(true);
    sim.crash(0, 0);
    wait(sim, 1)?;
    sim.set_date_wrong(false);
    after(sim, 55, &uid, Granted)?;
    after(sim, 8, &uid, Revoked)
}

/// The next leader never observes the claim, so it depends on the shortened `lingerSeconds`.
pub(crate) fn deleted(sim: &mut Simulation) -> Result<(), Violation> {
    let one = held_for(sim, 60)?;
    let two = create(sim, "two")?;
    sim.server.remove_claim(Writer::User, &one);
    wait(sim, 3)?;
    sim.crash(0, 0);
    after(sim, 50, &two, Pending)?;
    after(sim, 20, &two, Granted)
}

/// The leader dies while its write is in flight, so the next one first reads a linger of 25 hours.
pub(crate) fn shortened_late(sim: &mut Simulation) -> Result<(), Violation> {
    let uid = held_for(sim, 20)?;
    wait(sim, 10)?;
    sim.set_script([(0, CrashPoint::ErrorAppliedLate)].into());
    sim.server.remove_claim(Writer::User, &uid);
    until_sent(sim, |call| matches!(call, Call::Status(_)))?;
    sim.crash(0, 0);
    wait(sim, 90)?;
    match token(sim) {
        Some(_) => fail("the lease of the deleted hold remains".to_owned()),
        None => Ok(()),
    }
}

/// Violates the assumption that the server's clock is steady: a hold of an hour ends within two minutes.
pub(crate) fn clock_jumps(sim: &mut Simulation) -> Result<(), Violation> {
    let one = held_for(sim, 3_600)?;
    create(sim, "two")?;
    let before = token(sim);
    sim.jump_server_clock(3_600 * SECOND);
    for _ in 0..80 {
        wait(sim, 1)?;
        if token(sim) > before {
            return after(sim, 0, &one, Revoked);
        }
    }
    fail("no higher token was granted after the jump".to_owned())
}

/// Returns the token of the holder of `gpu`.
fn token(sim: &Simulation) -> Option<Token> {
    let mut leases = entries(sim.server.limit(&limit("gpu"))?);
    leases.next().map(|lease| lease.token)
}
