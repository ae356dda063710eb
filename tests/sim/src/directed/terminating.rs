//! Directed runs for `terminatingTimeoutSeconds`. Listed in [`crate::directed`].
//!
//! The checks after every event report a pod that is released before its timeout.

use sluice::ledger::testing::server::{entries, limit};
use sluice::ledger::{Span, Uid};

use crate::check::Violation;
use crate::directed::{create, fail, recreate, wait};
use crate::simulation::{SECOND, Simulation};

const TIMEOUT_SECONDS: u64 = 40;

/// Returns a pod that holds all of `net`, and was just deleted on a node that does not respond.
fn terminating(sim: &mut Simulation) -> Result<Uid, Violation> {
    sim.server.edit_spec(&limit("net"), |spec| {
        spec.terminating_timeout = Some(Span::seconds(TIMEOUT_SECONDS));
    });
    wait(sim, 5)?;
    let uid = create(sim, "old", "net=3");
    let node = loop {
        sim.step()?;
        if let Some(node) = sim.server.pod(&uid).and_then(|it| it.pod.node.clone()) {
            break node;
        }
    };
    sim.server.set_node(&node, true);
    sim.server.delete_pod(&uid);
    Ok(uid)
}

/// Waits, and checks whether `net` counts the pod.
pub(super) fn after(
    sim: &mut Simulation,
    seconds: u64,
    uid: &Uid,
    holds: bool,
) -> Result<(), Violation> {
    wait(sim, seconds)?;
    let mut leases = sim
        .server
        .limit(&limit("net"))
        .into_iter()
        .flat_map(entries);
    if leases.any(|it| it.uid == *uid) == holds {
        return Ok(());
    }
    fail(format!(
        "at {} s, whether {uid} holds is not {holds}",
        sim.now() / SECOND
    ))
}

pub(crate) fn released(sim: &mut Simulation) -> Result<(), Violation> {
    let uid = terminating(sim)?;
    after(sim, TIMEOUT_SECONDS - 5, &uid, true)?;
    after(sim, 10, &uid, false)?;
    sim.crash(0, SECOND);
    (0..20).try_for_each(|_| after(sim, 1, &uid, false))
}

pub(crate) fn adopted(sim: &mut Simulation) -> Result<(), Violation> {
    let uid = terminating(sim)?;
    wait(sim, 10)?;
    recreate(sim, "net");
    sim.crash(0, SECOND);
    after(sim, 25, &uid, true)?;
    after(sim, TIMEOUT_SECONDS, &uid, false)
}
