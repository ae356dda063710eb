//! Simulated owners of startup limits, and readiness probes that succeed late, never or temporarily.
//!
//! All choices come from a separate random number generator, so a seed without startup limits is
//! unaffected.

use std::collections::BTreeSet;

use sluice::ledger::testing::server::limit;
use sluice::ledger::{LimitKey, LimitSpec, Name, Span};

use super::Simulation;
use crate::rng::Rng;
use crate::server::{Phase, Readiness};

/// The limits that may be startup limits, with their timeouts in seconds. Some pods request two.
const TIMEOUTS: [(&str, u64); 3] = [("gpu", 8), ("net", 15), ("strict", 25)];

/// The owners' state.
#[derive(Debug, Default)]
pub(super) struct StartupOwners {
    rng: Rng,
    /// The limits whose manifest has `startup`.
    limits: BTreeSet<Name>,
}

impl StartupOwners {
    /// Creates the owners for a seed. `gpu` starts as an ordinary limit.
    pub(super) fn new(seed: u64) -> Self {
        Self {
            rng: Rng::new(seed ^ 0x7265_6164),
            limits: ["net", "strict"].map(Name::from).into(),
        }
    }

    /// Adds `startup` to a manifest, if its owner has done so.
    pub(super) fn apply(&self, key: &LimitKey, spec: &mut LimitSpec) {
        let timeout = TIMEOUTS.iter().find(|it| it.0 == key.name.as_str());
        spec.startup_timeout = match timeout {
            Some((_, seconds)) if self.limits.contains(&key.name) => Some(Span::seconds(*seconds)),
            _ => None,
        };
    }
}

impl Simulation {
    /// Changes the readiness of a running pod, and sometimes a limit.
    pub(super) fn startup_owners_act(&mut self) {
        if !self.plan.has_startup {
            return;
        }
        let running = self.server.pods_that(|pod| pod.phase == Phase::Running);
        let readiness = self.random_readiness();
        let owners = &mut self.startup_owners;
        if let Some(uid) = owners.rng.pick(&running) {
            self.server
                .edit_pod_as_node(uid, |pod| pod.readiness = readiness);
        }

        let (name, seconds) = owners.rng.one_of(&TIMEOUTS);
        match owners.rng.roll(40) {
            0 | 1 => {
                owners.limits.insert(name.into());
                let timeout = Span::seconds(owners.rng.between(2, 2 * seconds));
                self.server
                    .edit_spec(&limit(name), |it| it.startup_timeout = Some(timeout));
                self.reach("startup: a user added or edited it");
            }
            2 => {
                owners.limits.remove(name);
                self.server.delete_limit(&limit(name));
                self.create_limits();
                self.reach("startup: a user recreated a limit without it");
            }
            _ => {}
        }
    }

    /// Picks whether a pod is Ready while it runs.
    pub(super) fn random_readiness(&mut self) -> Readiness {
        let all = [
            Readiness::Ready,
            Readiness::ProbeFails,
            Readiness::GateUnmet,
        ];
        if self.plan.has_startup {
            self.startup_owners.rng.one_of(&all)
        } else {
            Readiness::Ready
        }
    }

    /// Adds `startup` to all manifests that may have it, because a restore may have brought it back
    /// and it cannot be removed. The healing phase then applies the manifests.
    pub(super) fn add_startup_to_all_manifests(&mut self) {
        if self.plan.has_startup {
            self.startup_owners.limits = TIMEOUTS.map(|it| Name::from(it.0)).into();
        }
    }
}
