//! Directed runs for claim guarantees other than safety. Listed in [`crate::directed`].

use sluice::api::claim::{ClaimPhase, ClaimSlots, SlotClaimSpec};
use sluice::controller::transport::Kind;
use sluice::ledger::testing::server::{entries, limit};
use sluice::ledger::{Name, Uid};

use crate::check::Violation;
use crate::directed::{fail, spec_of, wait};
use crate::simulation::{SECOND, Simulation};

/// The spec of a claim for one slot of a limit.
pub(crate) fn wants(name: &str, of: &str) -> SlotClaimSpec {
    SlotClaimSpec {
        slots: vec![ClaimSlots {
            limit: of.to_owned(),
            slots: 1,
            worker: None,
            min_slots: None,
        }],
        lease_duration_seconds: Some(20),
        session: format!("session-of-{name}"),
        ..SlotClaimSpec::default()
    }
}

fn start(sim: &mut Simulation, name: &str, spec: SlotClaimSpec, works_seconds: u64) {
    sim.start_plain_holder(Name::from(name), spec, works_seconds * SECOND);
}

fn phase(sim: &Simulation, name: &str) -> Option<ClaimPhase> {
    let seen = sim.server.claim_at(&"ns".into(), &name.into())?;
    Some(seen.claim.status.phase)
}

fn uid(sim: &Simulation, name: &str) -> Option<Uid> {
    let seen = sim.server.claim_at(&"ns".into(), &name.into())?;
    Some(seen.claim.uid.clone())
}

/// A process works for three seconds and releases its claim.
pub(crate) fn released(sim: &mut Simulation) -> Result<(), Violation> {
    wait(sim, 5)?;
    start(sim, "one", wants("one", "db"), 3);
    wait(sim, 2)?;
    let Some(uid) = uid(sim, "one") else {
        return fail("the claim does not exist".to_owned());
    };

    let end = sim.now().saturating_add(15 * SECOND);
    while sim.now() < end {
        sim.step()?;
        if sim.server.claim(&uid).is_none() {
            let db = sim.server.limit(&limit("db")).into_iter();
            return if db.flat_map(entries).any(|it| it.uid == uid) {
                fail("the claim was deleted before its lease was removed".to_owned())
            } else {
                Ok(())
            };
        }
    }
    fail("the released claim still exists".to_owned())
}

/// A process wants to work for longer than `maxHoldSeconds`, and its claim is revoked.
pub(crate) fn held_too_long(sim: &mut Simulation) -> Result<(), Violation> {
    wait(sim, 5)?;
    let spec = SlotClaimSpec {
        max_hold_seconds: Some(5),
        ..wants("one", "db")
    };
    start(sim, "one", spec, 60);
    wait(sim, 2)?;
    let began = phase(sim, "one");
    wait(sim, 8)?;
    match (began, phase(sim, "one")) {
        (Some(ClaimPhase::Granted), Some(ClaimPhase::Revoked) | None) => Ok(()),
        other => fail(format!(
            "expected a grant and then a revocation after maxHoldSeconds, found {other:?}"
        )),
    }
}

/// The controller's watch delivers a new limit late. A claim for this limit must not be denied.
pub(crate) fn unobserved_limit(sim: &mut Simulation) -> Result<(), Violation> {
    wait(sim, 5)?;
    let spec = spec_of(sim, "gpu");
    sim.server.delete_limit(&limit("gpu"));
    wait(sim, 5)?;
    sim.silence(0, Kind::Limit, 20 * SECOND);
    sim.server.create_limit(&limit("gpu"), spec);
    start(sim, "one", wants("one", "gpu"), 5);
    wait(sim, 5)?;
    match phase(sim, "one") {
        Some(ClaimPhase::Denied) => {
            fail("the claim was denied although its limit exists".to_owned())
        }
        _ => Ok(()),
    }
}

/// A claim waits for ten seconds and is granted. A second controller observed it waiting and learns of the grant much later.
/// It must not revoke the claim while the holder is renewing.
pub(crate) fn grant_observed_late(sim: &mut Simulation) -> Result<(), Violation> {
    let late = sim.add_controller();
    wait(sim, 5)?;
    start(sim, "one", wants("one", "db"), 12);
    wait(sim, 2)?;
    let spec = SlotClaimSpec {
        lease_duration_seconds: Some(60),
        ..wants("two", "db")
    };
    start(sim, "two", spec, 200);
    wait(sim, 2)?;
    sim.freeze(late, 41 * SECOND);
    wait(sim, 80)?;

    match phase(sim, "two") {
        Some(ClaimPhase::Granted) => Ok(()),
        other => fail(format!(
            "the claim is {other:?} although its holder is renewing"
        )),
    }
}
