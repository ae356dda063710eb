//! Directed runs for processes that share identity with another, and for idle slots retained for
//! reuse. Listed in [`crate::directed`].
//!
//! These runs only set up each situation. [`crate::check`] detects over-admission, as in every run.

use sluice::api::claim::SlotClaimSpec;

use crate::check::Violation;
use crate::directed::claim::wants;
use crate::directed::{create, fail, wait};
use crate::simulation::{SECOND, Simulation};

/// Starts a process that requests the only slot of `db` and works for two minutes. Returns its number.
fn start(sim: &mut Simulation, name: &str, spec: SlotClaimSpec) -> usize {
    sim.start_plain_holder(name.into(), spec, 120 * SECOND)
}

/// The second process finds a claim with the same name, session and request as its own.
pub(crate) fn same_name(sim: &mut Simulation) -> Result<(), Violation> {
    wait(sim, 5)?;
    start(sim, "one", wants("one", "db"));
    wait(sim, 2)?;
    start(sim, "one", wants("one", "db"));
    wait(sim, 30)
}

/// Another process has the holder's session, and observes all claims of this session.
pub(crate) fn same_session(sim: &mut Simulation) -> Result<(), Violation> {
    wait(sim, 5)?;
    let holder = start(sim, "one", wants("one", "db"));
    wait(sim, 3)?;
    let other = SlotClaimSpec {
        session: wants("one", "db").session,
        ..wants("two", "gpu")
    };
    let second = start(sim, "two", other);

    // It must still be running at the holder's next renewal.
    sim.hang(second, 10 * SECOND);
    wait(sim, 2)?;
    start(sim, "three", wants("three", "db"));

    let end = sim.now().saturating_add(30 * SECOND);
    while sim.now() < end {
        sim.step()?;
        // Otherwise, latencies would decide whether the holder stops before the next one starts.
        let claim = sim.server.claim_at(&"ns".into(), &"one".into());
        if claim.is_some_and(|seen| seen.claim.spec.release) {
            sim.partition(holder, 2 * SECOND);
        }
    }
    Ok(())
}

/// The create requests of both processes time out.
pub(crate) fn same_moment(sim: &mut Simulation) -> Result<(), Violation> {
    wait(sim, 5)?;
    let spec = SlotClaimSpec {
        lease_duration_seconds: Some(60),
        ..wants("one", "gpu")
    };
    for number in sim.fork(&spec, 2) {
        sim.partition(number, 6 * SECOND);
    }
    wait(sim, 40)
}

/// The process is stopped while it has an idle slot, and then resumes.
pub(crate) fn stopped(sim: &mut Simulation) -> Result<(), Violation> {
    wait(sim, 5)?;
    let spec = SlotClaimSpec {
        reusable: true,
        ..wants("one", "db")
    };
    sim.start_plain_holder("one".into(), spec, SECOND);
    for _ in 0..300 {
        if let Some(number) = sim.idle_holder() {
            start(sim, "two", wants("two", "db"));
            sim.hang(number, 3 * SECOND);
            wait(sim, 10)?;
            return Ok(());
        }
        sim.pass(SECOND / 20)?;
    }
    fail("the process never retained an idle slot".to_owned())
}

/// The machine of a working process is cloned, and both keep running.
pub(crate) fn cloned(sim: &mut Simulation) -> Result<(), Violation> {
    wait(sim, 5)?;
    let number = start(sim, "one", wants("one", "db"));
    wait(sim, 2)?;
    sim.clone_machine(number, 0);
    wait(sim, 90)
}

/// The clone is partitioned until its lease has expired by its own clock.
pub(crate) fn clone_returns(sim: &mut Simulation) -> Result<(), Violation> {
    wait(sim, 5)?;
    let number = start(sim, "one", wants("one", "db"));
    wait(sim, 2)?;
    sim.clone_machine(number, 0);
    sim.pass(SECOND / 1_000)?;
    sim.partition(number.saturating_add(1), 40 * SECOND);
    wait(sim, 80)
}

/// A process takes over the claim by name, while the previous holder may still be working.
pub(crate) fn taken_over(sim: &mut Simulation) -> Result<(), Violation> {
    wait(sim, 5)?;
    let spec = SlotClaimSpec {
        takeover: true,
        ..wants("one", "db")
    };
    start(sim, "one", spec);
    wait(sim, 2)?;
    sim.adopt();
    wait(sim, 40)
}

/// A client uses all three slots of `net` concurrently, and a pod is waiting for one of them.
pub(crate) fn recalled(sim: &mut Simulation) -> Result<(), Violation> {
    wait(sim, 5)?;
    let spec = SlotClaimSpec {
        reusable: true,
        copies: Some(3),
        ..wants("one", "net")
    };
    start(sim, "one", spec);
    wait(sim, 2)?;
    create(sim, "two", "net");
    wait(sim, 10)
}
