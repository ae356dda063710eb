//! Directed runs for claim guarantees other than safety. Listed in [`crate::directed`].

use sluice::api::claim::{ClaimPhase, ClaimSlots, SlotClaimSpec};
use sluice::controller::transport::Kind;
use sluice::ledger::testing::server::{entries, limit};
use sluice::ledger::{Name, Uid};

use crate::check::Violation;
use crate::directed::{spec_of, wait, wrong};
use crate::world::{SECOND, World};

/// The spec of a claim for one slot of a limit.
pub(crate) fn wants(name: &str, of: &str) -> SlotClaimSpec {
    SlotClaimSpec {
        slots: vec![ClaimSlots {
            limit: of.to_owned(),
            slots: 1,
            worker: None,
        }],
        lease_duration_seconds: Some(20),
        session: format!("session-of-{name}"),
        ..SlotClaimSpec::default()
    }
}

fn start(world: &mut World, name: &str, spec: SlotClaimSpec, works_seconds: u64) {
    world.start_plain(Name::from(name), spec, works_seconds * SECOND);
}

fn phase(world: &World, name: &str) -> Option<ClaimPhase> {
    let seen = world.server.claim_at(&"ns".into(), &name.into())?;
    Some(seen.claim.status.phase)
}

fn uid(world: &World, name: &str) -> Option<Uid> {
    let seen = world.server.claim_at(&"ns".into(), &name.into())?;
    Some(seen.claim.uid.clone())
}

/// A process works for three seconds and releases its claim.
pub(crate) fn released(world: &mut World) -> Result<(), Violation> {
    wait(world, 5)?;
    start(world, "one", wants("one", "db"), 3);
    wait(world, 2)?;
    let Some(uid) = uid(world, "one") else {
        return wrong("its claim is not there".to_owned());
    };
    let end = world.now().saturating_add(15 * SECOND);
    while world.now() < end {
        world.step()?;
        if world.server.claim(&uid).is_none() {
            let db = world.server.limit(&limit("db")).into_iter();
            return if db.flat_map(entries).any(|it| it.uid == uid) {
                wrong("its claim went before its lease".to_owned())
            } else {
                Ok(())
            };
        }
    }
    wrong("it has released, and its claim is there still".to_owned())
}

/// A process wants to work for longer than `maxHoldSeconds`, and its claim is revoked.
pub(crate) fn held_too_long(world: &mut World) -> Result<(), Violation> {
    wait(world, 5)?;
    let spec = SlotClaimSpec {
        max_hold_seconds: Some(5),
        ..wants("one", "db")
    };
    start(world, "one", spec, 60);
    wait(world, 2)?;
    let began = phase(world, "one");
    wait(world, 8)?;
    match (began, phase(world, "one")) {
        (Some(ClaimPhase::Granted), Some(ClaimPhase::Revoked) | None) => Ok(()),
        other => wrong(format!(
            "it held for twice as long as it may, and is {other:?}"
        )),
    }
}

/// The controller's watch does not show a new limit for a while. A claim for this limit is not refused.
pub(crate) fn made_unseen(world: &mut World) -> Result<(), Violation> {
    wait(world, 5)?;
    let spec = spec_of(world, "gpu");
    world.server.delete_limit(&limit("gpu"));
    wait(world, 5)?;
    world.silence(0, Kind::Limit, 20 * SECOND);
    world.server.create_limit(&limit("gpu"), spec);
    start(world, "one", wants("one", "gpu"), 5);
    wait(world, 5)?;
    match phase(world, "one") {
        Some(ClaimPhase::Denied) => wrong("its limit was there, and it is refused".to_owned()),
        _ => Ok(()),
    }
}

/// A claim waits for ten seconds and is granted. A second controller saw it waiting and learns of the grant much later. It
/// must not take the claim from a holder that renews.
pub(crate) fn heard_late(world: &mut World) -> Result<(), Violation> {
    let late = world.add_controller();
    wait(world, 5)?;
    start(world, "one", wants("one", "db"), 12);
    wait(world, 2)?;
    let spec = SlotClaimSpec {
        lease_duration_seconds: Some(60),
        ..wants("two", "db")
    };
    start(world, "two", spec, 200);
    wait(world, 2)?;
    world.freeze(late, 41 * SECOND);
    wait(world, 80)?;
    match phase(world, "two") {
        Some(ClaimPhase::Granted) => Ok(()),
        other => wrong(format!("its holder renews, and it is {other:?}")),
    }
}
