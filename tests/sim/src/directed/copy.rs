//! Directed runs for processes that share identity with another, and for idle slots retained for
//! reuse. Listed in [`crate::directed`].
//!
//! These runs only set up each situation. [`crate::check`] detects over-admission, as in every run.

use sluice::api::claim::SlotClaimSpec;

use crate::check::Violation;
use crate::directed::claim::wants;
use crate::directed::{create, wait, wrong};
use crate::world::{SECOND, World};

/// Starts a process that wants a slot of `db`, which has one, and works for two minutes. Returns its number.
fn start(world: &mut World, name: &str, spec: SlotClaimSpec) -> usize {
    world.start_plain(name.into(), spec, 120 * SECOND)
}

/// The second process finds a claim of its name and its session, which asks for what it wants.
pub(crate) fn same_name(world: &mut World) -> Result<(), Violation> {
    wait(world, 5)?;
    start(world, "one", wants("one", "db"));
    wait(world, 2)?;
    start(world, "one", wants("one", "db"));
    wait(world, 30)
}

/// Another process has the session of the one that holds, and sees all claims of this session.
pub(crate) fn same_session(world: &mut World) -> Result<(), Violation> {
    wait(world, 5)?;
    start(world, "one", wants("one", "db"));
    wait(world, 3)?;
    let other = SlotClaimSpec {
        session: wants("one", "db").session,
        ..wants("two", "gpu")
    };
    start(world, "two", other);
    wait(world, 2)?;
    start(world, "three", wants("three", "db"));
    wait(world, 30)
}

/// Neither process gets an answer to its create.
pub(crate) fn same_moment(world: &mut World) -> Result<(), Violation> {
    wait(world, 5)?;
    let spec = SlotClaimSpec {
        lease_duration_seconds: Some(60),
        ..wants("one", "gpu")
    };
    for number in world.fork(&spec, 2) {
        world.cut_off(number, 6 * SECOND);
    }
    wait(world, 40)
}

/// The process is stopped while it keeps its slot, and goes on.
pub(crate) fn stopped(world: &mut World) -> Result<(), Violation> {
    wait(world, 5)?;
    let spec = SlotClaimSpec {
        reusable: true,
        ..wants("one", "db")
    };
    world.start_plain("one".into(), spec, SECOND);
    for _ in 0..300 {
        if let Some(number) = world.keeper() {
            start(world, "two", wants("two", "db"));
            world.hang(number, 3 * SECOND);
            wait(world, 10)?;
            return Ok(());
        }
        world.pass(SECOND / 20)?;
    }
    wrong("it never kept its slot".to_owned())
}

/// The machine of a process that works is copied, and both go on.
pub(crate) fn copied(world: &mut World) -> Result<(), Violation> {
    wait(world, 5)?;
    let number = start(world, "one", wants("one", "db"));
    wait(world, 2)?;
    world.copy_machine(number, 0);
    wait(world, 90)
}

/// The copy is cut off until its lease is over by its own clock.
pub(crate) fn copy_returns(world: &mut World) -> Result<(), Violation> {
    wait(world, 5)?;
    let number = start(world, "one", wants("one", "db"));
    wait(world, 2)?;
    world.copy_machine(number, 0);
    world.pass(SECOND / 1_000)?;
    world.cut_off(number.saturating_add(1), 40 * SECOND);
    wait(world, 80)
}

/// A process takes the claim over by its name, and the former one may still work.
pub(crate) fn taken_over(world: &mut World) -> Result<(), Violation> {
    wait(world, 5)?;
    let spec = SlotClaimSpec {
        takeover: true,
        ..wants("one", "db")
    };
    start(world, "one", spec);
    wait(world, 2)?;
    world.adopt();
    wait(world, 40)
}

/// A program uses all three slots of `net` at once, and a pod waits for one of them.
pub(crate) fn asked_back(world: &mut World) -> Result<(), Violation> {
    wait(world, 5)?;
    let spec = SlotClaimSpec {
        reusable: true,
        copies: Some(3),
        ..wants("one", "net")
    };
    start(world, "one", spec);
    wait(world, 2)?;
    create(world, "two", "net");
    wait(world, 10)
}
