//! Directed runs for named slots. Listed in [`crate::directed`].

use std::collections::BTreeSet;

use sluice::api::claim::SlotClaimSpec;
use sluice::controller::transport::Kind;
use sluice::ledger::testing::server::{entries, limit};
use sluice::ledger::testing::{named_spec, set_names, set_paused};
use sluice::ledger::{LimitSpec, Uid};

use super::claim::wants;
use super::late::until_sent;
use crate::check::Violation;
use crate::check::slot_names::ANNOTATION_PREFIX;
use crate::directed::{create, fail, recreate, wait};
use crate::server::{Call, Change};
use crate::simulation::{SECOND, Simulation};

/// Lets time pass, during which no pod terminates.
fn keep_running(sim: &mut Simulation, seconds: u64) -> Result<(), Violation> {
    let end = sim.now().saturating_add(seconds * SECOND);
    while sim.now() < end {
        sim.nodes.run_until_ended(&BTreeSet::new());
        sim.step()?;
    }
    Ok(())
}

/// Creates the limit `env` with two names, and waits for its recount.
fn create_env(sim: &mut Simulation) -> Result<(), Violation> {
    let spec = named_spec("amber,birch");
    sim.server.create_limit(&limit("env"), spec);
    wait(sim, 5)
}

fn writes_leases(call: &Call) -> bool {
    matches!(call, Call::Status(write) if !write.status.leases.is_empty())
}

fn pause_amber(sim: &mut Simulation) {
    let env = limit("env");
    let server = &mut sim.server;
    server.edit_spec(&env, |spec| set_paused(spec, "amber", Some("disk full")));
}

/// Checks the names that a pod's containers read. `None` means that the pod must still be gated.
fn expect_names(sim: &Simulation, uid: &Uid, expected: Option<&str>) -> Result<(), Violation> {
    let annotations = sim.server.pod(uid).map(|seen| &seen.pod.annotations);
    let mut annotations = annotations.into_iter().flatten();
    let names = annotations.find(|(key, _)| key.starts_with(ANNOTATION_PREFIX));
    let names = names.map(|(_, names)| names.as_str());
    let is_gated = sim.server.is_gated(uid);
    if names == expected && is_gated == expected.is_none() {
        return Ok(());
    }
    fail(format!(
        "{uid} has the names {names:?} (gated: {is_gated}), expected {expected:?}"
    ))
}

/// A user erases the lease of a running pod. The controller discovers that from the conflict of its
/// next grant, and repeats the grant while the live read of the running pod is in flight.
///
/// The controller rolls back a lease that conflicts with an adoption, so the final state would hide
/// a wrong assignment. The run therefore inspects every version of the limit.
pub(super) fn lease_erased(sim: &mut Simulation) -> Result<(), Violation> {
    create_env(sim)?;
    let first = create(sim, "first", "env");
    keep_running(sim, 3)?;
    expect_names(sim, &first, Some("amber"))?;
    sim.silence(0, Kind::Limit, 2 * SECOND);
    sim.server.edit_status(&limit("env"), |status| {
        status.leases.clear();
        status.next_name = None;
    });

    let second = create(sim, "second", "env");
    keep_running(sim, 8)?;
    let versions = sim
        .server
        .log
        .iter()
        .filter_map(|entry| match &entry.change {
            Change::Limit { now, .. } => now.as_deref(),
            _ => None,
        });
    let mut leases = versions.flat_map(entries).filter(|it| it.uid == second);
    if leases.any(|lease| lease.names().contains(&"amber".into())) {
        return fail("amber was assigned to a second pod while the first one ran".to_owned());
    }
    expect_names(sim, &second, Some("birch"))
}

/// The new limit's cursor starts at the name that the adopted pod holds.
pub(super) fn recreated(sim: &mut Simulation) -> Result<(), Violation> {
    create_env(sim)?;
    create(sim, "first", "env");
    keep_running(sim, 3)?;
    recreate(sim, "env");
    let second = create(sim, "second", "env");
    keep_running(sim, 8)?;
    expect_names(sim, &second, Some("birch"))
}

/// No request is waiting, so only the pause can cause the recall.
pub(super) fn paused_while_reused(sim: &mut Simulation) -> Result<(), Violation> {
    create_env(sim)?;
    let spec = SlotClaimSpec {
        reusable: true,
        ..wants("one", "env")
    };
    sim.start_plain_holder("one".into(), spec, 60 * SECOND);
    let is_reusable = |sim: &Simulation| {
        let mut claims = sim.server.claims().map(|seen| &seen.claim);
        claims.any(|claim| claim.is_granted() && claim.status.allowed_copies != Some(0))
    };
    wait(sim, 3)?;
    if !is_reusable(sim) {
        return fail("the claim is not reusable before the pause".to_owned());
    }

    pause_amber(sim);
    wait(sim, 5)?;
    if is_reusable(sim) {
        return fail("the claim is still reusable although its name is paused".to_owned());
    }
    Ok(())
}

/// The pause makes the status write conflict, and the next write assigns the other name.
pub(super) fn paused_during_write(sim: &mut Simulation) -> Result<(), Violation> {
    create_env(sim)?;
    let uid = create(sim, "one", "env");
    until_sent(sim, writes_leases)?;
    pause_amber(sim);
    keep_running(sim, 5)?;
    expect_names(sim, &uid, Some("birch"))
}

/// Older CRDs prune a family and its worker. Neither that worker nor a new one grants until the
/// manifest is reapplied, and the running pod then regains its name.
pub(super) fn family_pruned(sim: &mut Simulation) -> Result<(), Violation> {
    let family = limit("fam");
    let apply = |sim: &mut Simulation| {
        let server = &mut sim.server;
        server.edit_spec(&family, |spec| set_names(spec, "amber,birch"));
    };
    apply(sim);
    wait(sim, 5)?;
    create(sim, "first", "fam:w2");
    keep_running(sim, 3)?;
    sim.crash(0, SECOND);
    sim.server.prune_limit(&family);
    sim.server.prune_limit(&family.child(&"w2".into()));

    let same_worker = create(sim, "same-worker", "fam:w2");
    let new_worker = create(sim, "new-worker", "fam:w1");
    keep_running(sim, 8)?;
    expect_names(sim, &same_worker, None)?;
    expect_names(sim, &new_worker, None)?;
    apply(sim);
    keep_running(sim, 8)?;
    expect_names(sim, &same_worker, Some("birch"))?;
    expect_names(sim, &new_worker, Some("amber"))
}

/// A limit without names starts to adopt a pod whose record has a name. Adding the names makes that
/// write conflict, and the next write must contain the pod's name.
pub(super) fn names_added_during_adoption(sim: &mut Simulation) -> Result<(), Violation> {
    create_env(sim)?;
    create(sim, "first", "env");
    keep_running(sim, 3)?;
    let env = limit("env");
    sim.server.delete_limit(&env);
    sim.server.create_limit(&env, LimitSpec::new(2));
    until_sent(sim, writes_leases)?;
    let server = &mut sim.server;
    server.edit_spec(&env, |spec| set_names(spec, "amber,birch"));
    let second = create(sim, "second", "env");
    keep_running(sim, 8)?;
    expect_names(sim, &second, Some("birch"))
}
