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
use crate::directed::{create, pod, wait, wrong};
use crate::server::{Call, Pod, Writer};
use crate::world::{Point, SECOND, World};

/// Runs the world until a controller has sent such a request and the server has not received it yet.
pub(super) fn until_sent(world: &mut World, which: fn(&Call) -> bool) -> Result<(), Violation> {
    let end = world.now().saturating_add(60 * SECOND);
    while !world.is_under_way(which) {
        if world.now() >= end {
            return wrong("no controller has sent what was due".to_owned());
        }
        world.step()?;
    }
    Ok(())
}

/// Creates a pod and waits until the patch that opens its gate is on its way. The cluster has no policy that raises the
/// attempt at an edit.
fn opened_soon(world: &mut World, pod: Pod) -> Result<Uid, Violation> {
    world.server.setup.raises = false;
    wait(world, 5)?;
    let Some(uid) = world.server.create_pod(pod, false) else {
        crate::bug("a pod of that name is there");
    };
    until_sent(world, Call::opens_gate)?;
    Ok(uid)
}

/// The user of a pod asks for other slots.
fn ask(world: &mut World, uid: &Uid, slots: &str) {
    let edit = |pod: &mut Pod| pod.note(names::SLOTS, slots);
    world.server.person_writes(uid, edit);
}

pub(crate) fn request_changes(world: &mut World) -> Result<(), Violation> {
    let uid = opened_soon(world, pod("one", "db"))?;
    ask(world, &uid, "gpu");
    wait(world, 5)
}

pub(crate) fn worker_changes(world: &mut World) -> Result<(), Violation> {
    let mut of_family = pod("one", "fam");
    let label = names::WORKER.to_owned();
    of_family.labels.insert(label.clone(), "w1".to_owned());
    let uid = opened_soon(world, of_family)?;
    world.server.person_writes(&uid, |pod| {
        pod.labels.insert(label, "w2".to_owned());
    });
    wait(world, 5)
}

/// The request is edited and edited back. Its text is the same as before, but the attempt was raised.
pub(crate) fn edited_back(world: &mut World) -> Result<(), Violation> {
    let uid = opened_soon(world, pod("one", "db"))?;
    world.server.setup.raises = true;
    ask(world, &uid, "gpu");
    ask(world, &uid, "db");
    wait(world, 5)
}

/// The grant also takes a unit for a rate. It is aborted, so nothing was used.
pub(crate) fn take_aborted(world: &mut World) -> Result<(), Violation> {
    let mut taking = pod("one", "db");
    taking.note(names::RATE_LIMITS, "api");
    let uid = opened_soon(world, taking)?;
    ask(world, &uid, "gpu");
    wait(world, 5)
}

/// Creates a pod and edits its request, and waits until the patch that aborts the grant is on its way.
fn aborted_soon(world: &mut World) -> Result<Uid, Violation> {
    let uid = opened_soon(world, pod("one", "db"))?;
    ask(world, &uid, "gpu");
    until_sent(world, Call::is_abort)?;
    Ok(uid)
}

pub(crate) fn gate_opens(world: &mut World) -> Result<(), Violation> {
    let uid = aborted_soon(world)?;
    world.server.person_writes(&uid, |pod| pod.gates.clear());
    wait(world, 5)
}

pub(crate) fn attempt_rises(world: &mut World) -> Result<(), Violation> {
    let uid = aborted_soon(world)?;
    world.server.setup.raises = true;
    for slots in ["net", "gpu", "db"] {
        ask(world, &uid, slots);
    }
    wait(world, 5)
}

/// The first status that grants is answered with an error, and applied a minute later.
pub(crate) fn unanswered(world: &mut World) -> Result<(), Violation> {
    wait(world, 5)?;
    world.set_script([(0, Point::ErrorAppliedLate)].into());
    create(world, "one", "db");
    wait(world, 5)
}

/// The address of the claim of these runs.
fn place() -> Address {
    Address {
        kind: Kind::Claim,
        namespace: Some("ns".into()),
        name: "one".into(),
    }
}

/// Creates a claim that is not renewed, and runs the world until such a request about it is on its way.
fn claim_until(world: &mut World, which: fn(&Call) -> bool) -> Result<(), Violation> {
    wait(world, 5)?;
    let (holder, spec) = (Writer::Holder(0), wants("one", "db"));
    let created = world
        .server
        .create_claim(holder, &"ns".into(), &"one".into(), &spec);
    if created.is_err() {
        crate::bug("a claim of that name is there");
    }
    until_sent(world, which)
}

/// Changes the claim of these runs.
fn change(
    world: &mut World,
    by: Writer,
    part: Subresource,
    path: &str,
    value: serde_json::Value,
) -> Result<(), Violation> {
    let path = path.to_owned();
    let operations = [PatchOperation::Add { path, value }];
    match world.server.patch_claim(by, &place(), part, &operations) {
        Ok(_) => Ok(()),
        Err(failure) => wrong(format!("the claim cannot be changed: {failure:?}")),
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
pub(crate) fn claim_attempt_rises(world: &mut World) -> Result<(), Violation> {
    claim_until(world, is_claim_grant)?;
    let raised = json!({"phase": "Pending", "attempt": 1});
    let other = Writer::Controller(1);
    change(world, other, Subresource::Status, "/status", raised)?;
    wait(world, 5)
}

/// The lease of the claim runs out. `db` has a lock delay of four seconds.
pub(crate) fn never_renewed(world: &mut World) -> Result<(), Violation> {
    claim_until(world, is_revoke)?;
    wait(world, 8)
}

/// An operator releases the slot of a granted claim. The controller has to revoke the claim first.
pub(crate) fn released_by_hand(world: &mut World) -> Result<(), Violation> {
    claim_until(world, is_claim_grant)?;
    wait(world, 2)?;
    let uid = world.server.claims().map(|it| it.claim.uid.clone()).next();
    world.server.touch_limit(&limit("db"), uid);
    wait(world, 5)
}

pub(crate) fn renewed(world: &mut World) -> Result<(), Violation> {
    claim_until(world, is_revoke)?;
    let renewal = json!({"seq": 1});
    change(
        world,
        Writer::Holder(0),
        Subresource::Main,
        "/spec/renew",
        renewal,
    )?;
    wait(world, 5)
}
