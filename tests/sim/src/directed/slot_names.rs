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
use crate::directed::{create, recreate, wait, wrong};
use crate::server::{Call, Change};
use crate::world::{SECOND, World};

/// Lets time pass, during which no pod terminates.
fn keep_running(world: &mut World, seconds: u64) -> Result<(), Violation> {
    let end = world.now().saturating_add(seconds * SECOND);
    while world.now() < end {
        world.nodes.run_until_told(&BTreeSet::new());
        world.step()?;
    }
    Ok(())
}

/// Creates the limit `env` with two names, and waits for its recount.
fn create_env(world: &mut World) -> Result<(), Violation> {
    let spec = named_spec("amber,birch");
    world.server.create_limit(&limit("env"), spec);
    wait(world, 5)
}

fn writes_leases(call: &Call) -> bool {
    matches!(call, Call::Status(write) if !write.status.leases.is_empty())
}

fn pause_amber(world: &mut World) {
    let env = limit("env");
    let server = &mut world.server;
    server.edit_spec(&env, |spec| set_paused(spec, "amber", Some("disk full")));
}

/// Checks the names that a pod's containers read. `None` means that the pod must still be gated.
fn expect_names(world: &World, uid: &Uid, expected: Option<&str>) -> Result<(), Violation> {
    let annotations = world.server.pod(uid).map(|seen| &seen.pod.annotations);
    let mut annotations = annotations.into_iter().flatten();
    let names = annotations.find(|(key, _)| key.starts_with(ANNOTATION_PREFIX));
    let names = names.map(|(_, names)| names.as_str());
    let is_gated = world.server.is_gated(uid);
    if names == expected && is_gated == expected.is_none() {
        return Ok(());
    }
    wrong(format!(
        "{uid} has the names {names:?} (gated: {is_gated}), expected {expected:?}"
    ))
}

/// A user erases the lease of a running pod. The controller discovers that from the conflict of its
/// next grant, and repeats the grant while the live read of the running pod is in flight.
///
/// The controller rolls back a lease that conflicts with an adoption, so the final state would hide
/// a wrong assignment. The run therefore inspects every version of the limit.
pub(super) fn lease_erased(world: &mut World) -> Result<(), Violation> {
    create_env(world)?;
    let first = create(world, "first", "env");
    keep_running(world, 3)?;
    expect_names(world, &first, Some("amber"))?;
    world.silence(0, Kind::Limit, 2 * SECOND);
    world.server.edit_status(&limit("env"), |status| {
        status.leases.clear();
        status.next_name = None;
    });
    let second = create(world, "second", "env");
    keep_running(world, 8)?;
    let versions = world
        .server
        .log
        .iter()
        .filter_map(|entry| match &entry.change {
            Change::Limit { now, .. } => now.as_deref(),
            _ => None,
        });
    let mut leases = versions.flat_map(entries).filter(|it| it.uid == second);
    if leases.any(|lease| lease.names().contains(&"amber".into())) {
        return wrong("amber was assigned to a second pod while the first one ran".to_owned());
    }
    expect_names(world, &second, Some("birch"))
}

/// The new limit's cursor starts at the name that the adopted pod holds.
pub(super) fn recreated(world: &mut World) -> Result<(), Violation> {
    create_env(world)?;
    create(world, "first", "env");
    keep_running(world, 3)?;
    recreate(world, "env");
    let second = create(world, "second", "env");
    keep_running(world, 8)?;
    expect_names(world, &second, Some("birch"))
}

/// No request is waiting, so only the pause can cause the recall.
pub(super) fn paused_while_reused(world: &mut World) -> Result<(), Violation> {
    create_env(world)?;
    let spec = SlotClaimSpec {
        reusable: true,
        ..wants("one", "env")
    };
    world.start_plain("one".into(), spec, 60 * SECOND);
    let is_reusable = |world: &World| {
        let mut claims = world.server.claims().map(|seen| &seen.claim);
        claims.any(|claim| claim.is_granted() && claim.status.allowed_copies != Some(0))
    };
    wait(world, 3)?;
    if !is_reusable(world) {
        return wrong("the claim is not reusable before the pause".to_owned());
    }
    pause_amber(world);
    wait(world, 5)?;
    if is_reusable(world) {
        return wrong("the claim is still reusable although its name is paused".to_owned());
    }
    Ok(())
}

/// The pause makes the status write conflict, and the next write assigns the other name.
pub(super) fn paused_during_write(world: &mut World) -> Result<(), Violation> {
    create_env(world)?;
    let uid = create(world, "one", "env");
    until_sent(world, writes_leases)?;
    pause_amber(world);
    keep_running(world, 5)?;
    expect_names(world, &uid, Some("birch"))
}

/// Older CRDs prune a family and its worker. Neither that worker nor a new one grants until the
/// manifest is reapplied, and the running pod then regains its name.
pub(super) fn family_pruned(world: &mut World) -> Result<(), Violation> {
    let family = limit("fam");
    let apply = |world: &mut World| {
        let server = &mut world.server;
        server.edit_spec(&family, |spec| set_names(spec, "amber,birch"));
    };
    apply(world);
    wait(world, 5)?;
    create(world, "first", "fam:w2");
    keep_running(world, 3)?;
    world.crash(0, SECOND);
    world.server.prune_limit(&family);
    world.server.prune_limit(&family.child(&"w2".into()));
    let same_worker = create(world, "same-worker", "fam:w2");
    let new_worker = create(world, "new-worker", "fam:w1");
    keep_running(world, 8)?;
    expect_names(world, &same_worker, None)?;
    expect_names(world, &new_worker, None)?;
    apply(world);
    keep_running(world, 8)?;
    expect_names(world, &same_worker, Some("birch"))?;
    expect_names(world, &new_worker, Some("amber"))
}

/// A limit without names starts to adopt a pod whose record has a name. Adding the names makes that
/// write conflict, and the next write must contain the pod's name.
pub(super) fn names_added_during_adoption(world: &mut World) -> Result<(), Violation> {
    create_env(world)?;
    create(world, "first", "env");
    keep_running(world, 3)?;
    let env = limit("env");
    world.server.delete_limit(&env);
    world.server.create_limit(&env, LimitSpec::new(2));
    until_sent(world, writes_leases)?;
    let server = &mut world.server;
    server.edit_spec(&env, |spec| set_names(spec, "amber,birch"));
    let second = create(world, "second", "env");
    keep_running(world, 8)?;
    expect_names(world, &second, Some("birch"))
}
