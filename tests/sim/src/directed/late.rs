//! Directed runs in which state changes while a controller's write is in flight. Listed in
//! [`crate::directed`].
//!
//! The write must be conditional on the state it was decided from. These runs do not depend on
//! latency: the change always happens after the controller sends the write and before the server
//! receives it.

use serde_json::json;
use sluice::api::names;
use sluice::controller::transport::{Address, Kind, PatchOperation, Subresource};
use sluice::ledger::Uid;
use sluice::ledger::testing::server::limit;

use crate::check::Violation;
use crate::directed::claim::wants;
use crate::directed::{create, fail, pod, wait};
use crate::server::{Call, Pod, Writer};
use crate::simulation::{CrashPoint, SECOND, Simulation};

/// Runs the simulation until a matching controller request is in flight to the server.
pub(super) fn until_sent(sim: &mut Simulation, which: fn(&Call) -> bool) -> Result<(), Violation> {
    let end = sim.now().saturating_add(60 * SECOND);
    while !sim.is_in_flight(which) {
        if sim.now() >= end {
            return fail("no controller sent the expected request".to_owned());
        }
        sim.step()?;
    }
    Ok(())
}

/// Creates a pod and waits until the patch that opens its gate is in flight. The cluster has no policy that raises the
/// attempt on an edit.
fn opened_soon(sim: &mut Simulation, pod: Pod) -> Result<Uid, Violation> {
    sim.server.setup.raises = false;
    wait(sim, 5)?;
    let Some(uid) = sim.server.create_pod(pod, false) else {
        crate::bug("a pod with that name already exists");
    };
    until_sent(sim, Call::opens_gate)?;
    Ok(uid)
}

/// Edits the slots that a pod requests.
fn set_slots(sim: &mut Simulation, uid: &Uid, slots: &str) {
    let edit = |pod: &mut Pod| pod.annotate(names::SLOTS, slots);
    sim.server.edit_pod_as_user(uid, edit);
}

pub(crate) fn request_changes(sim: &mut Simulation) -> Result<(), Violation> {
    let uid = opened_soon(sim, pod("one", "db"))?;
    set_slots(sim, &uid, "gpu");
    wait(sim, 5)
}

pub(crate) fn worker_changes(sim: &mut Simulation) -> Result<(), Violation> {
    let mut of_family = pod("one", "fam");
    let label = names::WORKER.to_owned();
    of_family.labels.insert(label.clone(), "w1".to_owned());
    let uid = opened_soon(sim, of_family)?;
    sim.server.edit_pod_as_user(&uid, |pod| {
        pod.labels.insert(label, "w2".to_owned());
    });
    wait(sim, 5)
}

/// The request is edited and edited back. Its text is the same as before, but the attempt was raised.
pub(crate) fn edited_back(sim: &mut Simulation) -> Result<(), Violation> {
    let uid = opened_soon(sim, pod("one", "db"))?;
    sim.server.setup.raises = true;
    set_slots(sim, &uid, "gpu");
    set_slots(sim, &uid, "db");
    wait(sim, 5)
}

/// The grant also takes a unit from a rate limit. It is aborted, so nothing was used.
pub(crate) fn take_aborted(sim: &mut Simulation) -> Result<(), Violation> {
    let mut taking = pod("one", "db");
    taking.annotate(names::RATE_LIMITS, "api");
    let uid = opened_soon(sim, taking)?;
    set_slots(sim, &uid, "gpu");
    wait(sim, 5)
}

/// Creates a pod, edits its request, and waits until the patch that aborts the grant is in flight.
fn aborted_soon(sim: &mut Simulation) -> Result<Uid, Violation> {
    let uid = opened_soon(sim, pod("one", "db"))?;
    set_slots(sim, &uid, "gpu");
    until_sent(sim, Call::is_abort)?;
    Ok(uid)
}

pub(crate) fn gate_opens(sim: &mut Simulation) -> Result<(), Violation> {
    let uid = aborted_soon(sim)?;
    sim.server.edit_pod_as_user(&uid, |pod| pod.gates.clear());
    wait(sim, 5)
}

pub(crate) fn attempt_rises(sim: &mut Simulation) -> Result<(), Violation> {
    let uid = aborted_soon(sim)?;
    sim.server.setup.raises = true;
    for slots in ["net", "gpu", "db"] {
        set_slots(sim, &uid, slots);
    }
    wait(sim, 5)
}

/// The first status write with a grant returns an error, and is applied a minute later.
pub(crate) fn outcome_unknown(sim: &mut Simulation) -> Result<(), Violation> {
    wait(sim, 5)?;
    sim.set_script([(0, CrashPoint::ErrorAppliedLate)].into());
    create(sim, "one", "db");
    wait(sim, 5)
}

/// The address of the claim of these runs.
fn claim_address() -> Address {
    Address {
        kind: Kind::Claim,
        namespace: Some("ns".into()),
        name: "one".into(),
    }
}

/// Creates a claim that is never renewed, and runs the simulation until a matching request is in flight.
fn claim_until(sim: &mut Simulation, which: fn(&Call) -> bool) -> Result<(), Violation> {
    wait(sim, 5)?;
    let holder = Writer::Holder(0);
    let spec = wants("one", "db");
    let created = sim
        .server
        .create_claim(holder, &"ns".into(), &"one".into(), &spec);
    if created.is_err() {
        crate::bug("a claim with that name already exists");
    }
    until_sent(sim, which)
}

/// Changes the claim of these runs.
fn change(
    sim: &mut Simulation,
    by: Writer,
    part: Subresource,
    path: &str,
    value: serde_json::Value,
) -> Result<(), Violation> {
    let path = path.to_owned();
    let operations = [PatchOperation::Add { path, value }];
    match sim
        .server
        .patch_claim(by, &claim_address(), part, &operations)
    {
        Ok(_) => Ok(()),
        Err(failure) => fail(format!("failed to patch the claim: {failure:?}")),
    }
}

fn is_claim_grant(call: &Call) -> bool {
    let status = call.sets("/status");
    status.is_some_and(|status| status["phase"] == "Granted")
}

pub(super) fn is_revoke(call: &Call) -> bool {
    let phase = call.sets("/status/phase");
    phase.is_some_and(|phase| phase == "Revoked")
}

/// Another controller raises the attempt of the claim while this one grants it.
pub(crate) fn claim_attempt_rises(sim: &mut Simulation) -> Result<(), Violation> {
    claim_until(sim, is_claim_grant)?;
    let raised = json!({"phase": "Pending", "attempt": 1});
    let other = Writer::Controller(1);
    change(sim, other, Subresource::Status, "/status", raised)?;
    wait(sim, 5)
}

/// The claim's lease expires. `db` has a lock delay of four seconds.
pub(crate) fn never_renewed(sim: &mut Simulation) -> Result<(), Violation> {
    claim_until(sim, is_revoke)?;
    wait(sim, 8)
}

/// An operator releases the slot of a granted claim. The controller has to revoke the claim first.
pub(crate) fn released_manually(sim: &mut Simulation) -> Result<(), Violation> {
    claim_until(sim, is_claim_grant)?;
    wait(sim, 2)?;
    let uid = sim.server.claims().map(|it| it.claim.uid.clone()).next();
    sim.server.touch_limit(&limit("db"), uid);
    wait(sim, 5)
}

pub(crate) fn renewed(sim: &mut Simulation) -> Result<(), Violation> {
    claim_until(sim, is_revoke)?;
    let renewal = json!({"seq": 1});
    change(
        sim,
        Writer::Holder(0),
        Subresource::Main,
        "/spec/renew",
        renewal,
    )?;
    wait(sim, 5)
}
