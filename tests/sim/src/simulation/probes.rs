//! Liveness probes: after the nemesis stops, a pod that requests free slots must be granted
//! promptly, even while persistent faults affect others.
//!
//! A probe is a pod with a dedicated limit. It needs a recount, a grant and an open gate, so it
//! exercises everything that limits share.

use sluice::ledger::Uid;
use sluice::ledger::testing::server::limit;

use super::owners::plain;
use super::persistent_faults::PersistentFault;
use super::{SECOND, Simulation, main_namespace};
use crate::check::Violation;

/// The deadline for a probe's gate to open: about thirty round trips, plus the backoff after a conflict.
const PROBED_WITHIN: u64 = 5 * SECOND;
/// After this time, all back-offs that began during the faults are over.
pub(super) const SETTLED_AFTER: u64 = 60 * SECOND;
/// The number of probes in a run.
const PROBES: u64 = 3;
/// Pods that wait for the limit that is edited.
const WAITERS: u64 = 150;
/// The time between two edits of this limit: shorter than its recount, longer than a write.
const EDITED_EVERY: u64 = SECOND / 10;
/// How long this limit is edited.
const EDITED_FOR: u64 = 20 * SECOND;

impl Simulation {
    pub(super) fn probe(&mut self) -> Result<(), Violation> {
        self.pass(SETTLED_AFTER)?;
        if self.plan.has_holds {
            self.start_hold();
        }

        for number in 0..PROBES {
            let name = format!("probe-{number}");
            let uid = self.create_probe(&name, &name)?;
            self.pass(2 * SECOND)?;
            self.server.create_limit(&limit(&name), plain(1));
            self.expect_prompt_grant(&uid, "a new limit grants its waiters")?;
            self.pass(7 * SECOND)?;
        }

        if self.plan.has(PersistentFault::Edits) {
            self.edit_continuously()?;
        }
        if self.plan.has(PersistentFault::Outage) {
            self.recover_from_outage()?;
        }
        Ok(())
    }

    /// Creates a pod. Without it, a probe would pass without checking anything.
    fn create_probe(&mut self, name: &str, slots: &str) -> Result<Uid, Violation> {
        self.create_plain_pod(&main_namespace(), name, slots)
            .ok_or_else(|| Violation {
                rule: "liveness in time",
                what: format!("the probe {name} was not created"),
                about: vec![name.to_owned()],
            })
    }

    /// The gate of a pod has to open within [`PROBED_WITHIN`].
    fn expect_prompt_grant(&mut self, uid: &Uid, what: &'static str) -> Result<(), Violation> {
        let from = self.now;
        while self.server.is_gated(uid) {
            if self.now.saturating_sub(from) > PROBED_WITHIN {
                return self.too_late(what, uid);
            }
            self.step()?;
        }
        Ok(())
    }

    fn too_late(&self, what: &'static str, uid: &Uid) -> Result<(), Violation> {
        let name = self
            .server
            .pod(uid)
            .map_or_else(String::new, |seen| seen.pod.name.to_string());
        let rule = "liveness in time";
        if !self.plan.checks_rule(rule) {
            return Ok(());
        }
        Err(Violation {
            rule,
            what: format!(
                "not within {} s: {what} ({name}); persistent faults {:?}",
                PROBED_WITHIN / SECOND,
                self.plan.persistent_faults
            ),
            about: vec![name],
        })
    }

    /// Edits a limit continuously from its creation, like an autoscaler or two conflicting tools.
    fn edit_continuously(&mut self) -> Result<(), Violation> {
        let uids: Vec<Uid> = (0..WAITERS)
            .map(|number| self.create_probe(&format!("crowd-{number}"), "crowd"))
            .collect::<Result<_, _>>()?;
        self.pass(3 * SECOND)?;
        let key = limit("crowd");
        self.server.create_limit(&key, plain(WAITERS));

        // Controllers that do not elect a leader recount one after the other, and each undoes grants of the others.
        let rivals = if self.plan.elects {
            1
        } else {
            self.plan.controllers as u64
        };
        let end = self.now.saturating_add(EDITED_FOR.saturating_mul(rivals));

        while self.now < end {
            self.pass(EDITED_EVERY)?;
            self.server.edit_spec(&key, |spec| {
                spec.capacity = WAITERS.saturating_add(spec.capacity.saturating_add(1) % 2);
            });
        }

        self.reach("users: edited a limit continuously");
        let waits = uids.iter().find(|uid| self.server.is_gated(uid));
        match waits {
            Some(uid) => self.too_late("a continuously edited limit grants", uid),
            None => Ok(()),
        }
    }

    /// The server cannot be reached for minutes. Soon after that, free slots are granted again.
    fn recover_from_outage(&mut self) -> Result<(), Violation> {
        let name = "after-outage";
        self.server.create_limit(&limit(name), plain(1));
        self.pass(5 * SECOND)?;
        let lasts = self.fault_rng.between(60 * SECOND, 180 * SECOND);
        self.unavailable_until = self.now.saturating_add(lasts);
        for replica_id in 0..self.replicas.len() {
            self.disconnect_watches(replica_id);
        }
        self.reach("server: unavailable for minutes");
        self.pass(lasts)?;
        let uid = self.create_probe(name, name)?;
        self.expect_prompt_grant(&uid, "grants resume after an outage")
    }
}
