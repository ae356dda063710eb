//! Simulated owners of named limits, and a rollback that prunes the names.
//!
//! Owners add, pause, resume, reorder and replace names, and scale named limits. All choices come
//! from a separate random number generator, so a seed without names is unaffected.

use std::collections::BTreeSet;

use sluice::ledger::testing::server::{entries, limit};
use sluice::ledger::testing::{set_names, set_paused};
use sluice::ledger::{LimitKey, LimitSpec, Name, Uid};

use super::owners::default_manifests;
use super::{SECOND, Simulation};
use crate::rng::Rng;

/// The limits that may have names. Rate limits and locks cannot.
const NAMEABLE: [&str; 7] = ["gpu", "db", "net", "strict", "fam", "proof", "wide"];
/// The names in a manifest: more than any limit has slots, so that some are retired.
const NAMES: &str = "amber,birch,cedar,dune,elm";
/// The names that owners choose from when they replace a list.
const ALL_NAMES: [&str; 6] = ["amber", "birch", "cedar", "dune", "elm", "fir"];

/// The owners' state.
#[derive(Debug, Default)]
pub(super) struct NameOwners {
    rng: Rng,
    /// The limits whose manifest lists names.
    named: BTreeSet<Name>,
}

impl NameOwners {
    /// Creates the owners for a seed. About two thirds of the nameable limits start with names.
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed ^ 0x6e61_6d65);
        let named = NAMEABLE.into_iter().filter(|_| !rng.one_in(3));
        let named = named.map(Name::from).collect();
        Self { rng, named }
    }
}

impl Simulation {
    /// Returns the manifests that owners apply, with names or `startup` where they have added them.
    pub(super) fn manifests(&self) -> Vec<(LimitKey, LimitSpec)> {
        let mut manifests = default_manifests();
        for (key, spec) in &mut manifests {
            if self.name_owners.named.contains(&key.name) {
                set_names(spec, NAMES);
            }
            self.startup_owners.apply(key, spec);
        }
        manifests
    }

    /// Performs a random action on a nameable limit, in one of three calls.
    pub(super) fn name_owners_act(&mut self) {
        if !self.plan.has_names || !self.name_owners.rng.one_in(3) {
            return;
        }
        let name = self.name_owners.rng.one_of(&NAMEABLE);
        let mut keys = default_manifests().into_iter().map(|(key, _)| key);
        let Some(key) = keys.find(|key| key.name.as_str() == name) else {
            crate::bug("a nameable limit has no manifest");
        };

        match self.name_owners.rng.roll(40) {
            0..=7 => self.pause_name(&key),
            8..=14 => self.resume_names(&key),
            15..=18 => self.replace_names(&key),
            19..=22 => self.scale_named(&key),
            23..=25 => self.add_names(&key),
            26..=28 => self.recreate_with_or_without_names(&key),
            29..=33 if self.plan.is_orderly => {}
            29..=32 => self.erase_named_lease(&key),
            33 => self.roll_back_crds(),
            _ => self.reapply_pruned(),
        }
    }

    /// Gives all nameable limits names, because a restore may have brought back names that cannot be
    /// removed. The healing phase then applies the manifests.
    pub(super) fn name_all_manifests(&mut self) {
        if self.plan.has_names {
            self.name_owners.named = NAMEABLE.into_iter().map(Name::from).collect();
        }
    }

    /// In half of the seeds, pauses a name for the whole healing phase. Requests for all slots of
    /// that limit then wait forever, and must not block the others.
    pub(super) fn leave_name_paused(&mut self) {
        if self.plan.has_names && self.name_owners.rng.one_in(2) {
            let what = "names: one stays paused while the cluster heals";
            self.edit_named(&limit("net"), what, |spec| {
                set_paused(spec, "birch", Some("broken"));
            });
        }
    }

    fn spec(&self, key: &LimitKey) -> Option<&LimitSpec> {
        self.server.limit(key)?.spec.read()
    }

    /// Edits the spec of a named limit, and counts the edit as `what` if it has an effect.
    fn edit_named(
        &mut self,
        key: &LimitKey,
        what: &'static str,
        edit: impl FnOnce(&mut LimitSpec),
    ) {
        let Some(before) = self.spec(key).filter(|it| it.names.is_some()).cloned() else {
            return;
        };
        if !self.server.edit_spec(key, edit) {
            self.reach("names: the server rejected a spec");
        } else if self.spec(key) != Some(&before) {
            self.reach(what);
        }
    }

    fn pause_name(&mut self, key: &LimitKey) {
        let is_family = self.spec(key).is_some_and(|spec| spec.family.is_some());
        let rng = &mut self.name_owners.rng;
        let name = rng.one_of(&["amber", "amber", "birch", "cedar"]);
        let (paused, what) = if is_family && rng.one_in(2) {
            let paused = format!("w{}:{name}", rng.between(1, 3));
            (paused, "names: a user paused one for a worker")
        } else {
            (name.to_owned(), "names: a user paused one")
        };
        self.edit_named(key, what, |spec| set_paused(spec, &paused, Some("broken")));
    }

    fn resume_names(&mut self, key: &LimitKey) {
        self.edit_named(key, "names: a user resumed them", |spec| {
            let paused = spec.names.iter().flat_map(|it| it.paused().keys());
            for name in paused.cloned().collect::<Vec<_>>() {
                set_paused(spec, name.as_str(), None);
            }
        });
    }

    /// Replaces the list with a random selection in random order. A family's list may become shorter
    /// than the slots of a worker that was scaled up.
    fn replace_names(&mut self, key: &LimitKey) {
        let rng = &mut self.name_owners.rng;
        let mut names = ALL_NAMES.to_vec();
        names.sort_by_cached_key(|_| rng.any());
        names.truncate(2 + rng.index(ALL_NAMES.len() - 1));
        self.edit_named(key, "names: a user reordered or replaced them", |spec| {
            set_names(spec, &names.join(","));
        });
    }

    /// Scales a named limit or one of its workers, sometimes beyond its names.
    fn scale_named(&mut self, key: &LimitKey) {
        let rng = &mut self.name_owners.rng;
        let slots = rng.between(1, 6);
        let worker = key.child(&format!("w{}", rng.between(1, 3)).into());
        let is_worker = self.server.limit(&worker).is_some();
        let key = if is_worker { &worker } else { key };
        self.edit_named(key, "names: a user scaled a named limit", |spec| {
            spec.capacity = slots;
        });
    }

    fn add_names(&mut self, key: &LimitKey) {
        let is_unnamed = self.spec(key).is_some_and(|spec| spec.names.is_none());
        if is_unnamed && self.server.edit_spec(key, |spec| set_names(spec, NAMES)) {
            self.name_owners.named.insert(key.name.clone());
            self.reach("names: a user added them to a limit");
        }
    }

    fn recreate_with_or_without_names(&mut self, key: &LimitKey) {
        if self.name_owners.rng.one_in(4) {
            self.name_owners.named.remove(&key.name);
        } else {
            self.name_owners.named.insert(key.name.clone());
        }
        self.server.delete_limit(key);
        self.create_limits();
    }

    /// Deletes the lease of a running holder from the status, which only the status policy prevents.
    ///
    /// A controller that has not observed the holder may reassign its names, so the holder is no
    /// longer checked. Its adoption must then record the conflict.
    fn erase_named_lease(&mut self, key: &LimitKey) {
        let server = &self.server;
        let is_running = |uid: &Uid| {
            let claim = server.claim(uid);
            self.nodes.runs(uid) || claim.is_some_and(|seen| seen.claim.is_granted())
        };
        let leases = server.limit(key).into_iter().flat_map(entries);
        let named = leases.filter(|lease| !lease.names().is_empty() && is_running(&lease.uid));
        let holders: Vec<Uid> = named.map(|lease| lease.uid.clone()).collect();
        let picked = self.name_owners.rng.pick(&holders);
        if server.setup.guards {
            return;
        }

        let Some(uid) = picked else {
            return;
        };
        self.checker.exempt(uid);
        self.server.edit_status(key, |status| {
            status.leases.retain(|lease| lease.uid != *uid);
            status.adopted.retain(|lease| lease.uid != *uid);
        });
        self.reach("names: a user erased a lease");
    }

    /// Rolls back to a version without names and upgrades again. All controllers restart, and the
    /// limits and claims that were written in between have lost their names.
    fn roll_back_crds(&mut self) {
        for key in self.server.limits_that(|_| true) {
            if !self.name_owners.rng.one_in(4) {
                self.server.prune_limit(&key);
            }
        }

        let claims = self.server.claims().map(|seen| seen.claim.uid.clone());
        for uid in claims.collect::<Vec<_>>() {
            if !self.name_owners.rng.one_in(4) {
                self.server.prune_claim(&uid);
            }
        }

        for replica_id in 0..self.replicas.len() {
            if self.replicas[replica_id].process.is_some() {
                let delay = self.name_owners.rng.roll(2 * SECOND);
                self.crash(replica_id, delay);
            }
        }
        self.fault("names: pruned by older CRDs", String::new);
    }

    /// Reapplies the manifest of every limit that has lost its names.
    fn reapply_pruned(&mut self) {
        for (key, manifest) in self.manifests() {
            let is_unnamed = self.spec(&key).is_some_and(|spec| spec.names.is_none());
            if is_unnamed && manifest.names.is_some() {
                self.server.edit_spec(&key, |spec| *spec = manifest);
                self.reach("names: a user reapplied a manifest");
            }
        }
    }
}
