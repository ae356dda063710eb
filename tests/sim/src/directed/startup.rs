//! Directed runs for startup limits. Listed in [`crate::directed`].
//!
//! The checks after every event report an early release and an adoption.

use std::collections::BTreeSet;

use sluice::ledger::testing::server::limit;
use sluice::ledger::{Span, Uid};

use super::terminating::after;
use crate::check::Violation;
use crate::directed::{pod, wait};
use crate::server::{Pod, Readiness};
use crate::simulation::{SECOND, Simulation};

const TIMEOUT_SECONDS: u64 = 40;

/// Makes `net` a startup limit, and returns a pod of it that has just started and keeps running.
fn running(sim: &mut Simulation, readiness: Readiness) -> Result<Uid, Violation> {
    sim.server.edit_spec(&limit("net"), |spec| {
        spec.startup_timeout = Some(Span::seconds(TIMEOUT_SECONDS));
    });
    wait(sim, 5)?;
    let pod = Pod {
        readiness,
        ..pod("web", "net")
    };
    let Some(uid) = sim.server.create_pod(pod, false) else {
        crate::bug("a pod with that name already exists");
    };
    while !sim.nodes.runs(&uid) {
        sim.step()?;
    }
    sim.nodes.run_until_ended(&BTreeSet::new());
    Ok(uid)
}

pub(crate) fn gate_unmet(sim: &mut Simulation) -> Result<(), Violation> {
    let uid = running(sim, Readiness::GateUnmet)?;
    after(sim, TIMEOUT_SECONDS / 2, &uid, true)?;
    after(sim, TIMEOUT_SECONDS, &uid, false)
}

pub(crate) fn not_adopted(sim: &mut Simulation) -> Result<(), Violation> {
    let uid = running(sim, Readiness::Ready)?;
    after(sim, 3, &uid, false)?;
    sim.server
        .edit_pod_as_node(&uid, |pod| pod.readiness = Readiness::ProbeFails);
    sim.crash(0, SECOND);
    after(sim, 20, &uid, false)
}
