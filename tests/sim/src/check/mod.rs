//! Invariant checks. They read the server's log and the simulation's ground truth, never controller
//! state.
//!
//! [`invariants`] runs the history checker that all test suites share. The other checks need the
//! true time, the running containers, and the processes that consider their lease valid, which only
//! a simulation knows. They are written from docs/internals/design.md 5.2, not from the code, and
//! each names its invariant.

mod claims;
mod evidence;
pub mod history;
mod invariants;
mod limits;
mod open_gates;
pub(crate) mod slot_names;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sluice::api::names;
use sluice::ledger::{Amount, LimitKey, LimitObject, Uid};

pub use self::claims::Stability;
use self::claims::{Capacity, ClaimTimes};
use self::invariants::Invariants;
use crate::server::{Change, Entry, SeenClaim, SeenPod, Server, Writer};
use crate::simulation::nodes::Nodes;
use crate::simulation::processes::Processes;
use crate::simulation::{Counts, reach};

/// A violated invariant.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The name of the rule.
    pub rule: &'static str,
    /// The details.
    pub what: String,
    /// The names of the objects whose log entries explain the violation.
    pub about: Vec<String>,
}

fn violation_of(rule: &'static str, what: String, about: Vec<String>) -> Result<(), Violation> {
    Err(Violation { rule, what, about })
}

/// The input of the checks: the server, and the actual state of the simulation regardless of API objects.
#[derive(Clone, Copy)]
pub struct GroundTruth<'a> {
    /// The server with its log.
    pub server: &'a Server,
    /// The running containers.
    pub nodes: &'a Nodes,
    /// The claim holders and their lease state.
    pub processes: &'a Processes,
}

/// Checks the server's log from the beginning.
#[derive(Debug, Default)]
pub struct Checker {
    invariants: Invariants,
    read: usize,
    rejections_read: usize,
    limits: BTreeMap<LimitKey, Arc<LimitObject>>,
    pods: BTreeMap<Uid, Arc<SeenPod>>,
    /// The last version of each pod that is gone.
    gone: BTreeMap<Uid, Arc<SeenPod>>,
    /// When a pod was first observed terminated or gone, in microseconds of true time.
    ended: BTreeMap<Uid, u64>,
    /// When a pod's deletion was requested, in microseconds of true time.
    deleted: BTreeMap<Uid, u64>,
    /// All pods whose gate was ever open, and all claims that were ever granted.
    opened: BTreeSet<Uid>,
    /// Pods and claims that are no longer checked, because users forged their annotations or a restore changed their
    /// history.
    exempted: BTreeSet<Uid>,
    /// Pods that lost our label for a while. A limit that is fenced in that time learns of them later, from the sweep.
    unlabelled: BTreeSet<Uid>,
    /// Holders that an operator released, each with its limit.
    released: BTreeSet<(LimitKey, Uid)>,
    /// Holders whose termination a user has vouched for, each with its limit.
    vouched: BTreeSet<(LimitKey, Uid)>,
    /// The last writer of each request's leases.
    lease_writers: BTreeMap<Uid, Writer>,
    claims: BTreeMap<Uid, Arc<SeenClaim>>,
    /// The last version of each claim that is gone.
    gone_claims: BTreeMap<Uid, Arc<SeenClaim>>,
    /// The transition times of each claim.
    claim_times: BTreeMap<Uid, ClaimTimes>,
    /// The capacity history of each limit and lock.
    capacities: BTreeMap<LimitKey, Vec<(u64, Option<Capacity>)>>,
}

impl Checker {
    /// Creates a checker. `lag_max_ms` bounds the staleness of the controllers' caches, if anything does.
    pub fn new(lag_max_ms: Option<i64>) -> Self {
        Self {
            invariants: Invariants::new(lag_max_ms),
            ..Self::default()
        }
    }

    /// Records that a controller overestimates the server's clock at this moment of true time, in microseconds.
    pub fn clock_misread(&mut self, at: u64) {
        self.invariants.clock_misread(at);
    }

    /// Records that a controller's watch has skipped or reordered some of the writes so far.
    pub fn watch_gap(&mut self) {
        self.invariants.watch_gap();
    }

    /// Stops checking a pod or claim whose state does not come from the controllers alone, for example because a user forged
    /// it.
    pub fn exempt(&mut self, uid: &Uid) {
        self.exempted.insert(uid.clone());
        self.invariants.exempt(uid);
    }

    /// Suspends the token check until this true time, in microseconds, because a controller may have a wrong server time. A
    /// re-created limit has no older tokens to compare with, so its tokens may be smaller than its predecessor's.
    pub fn suspend_token_check(&mut self, until: u64) {
        self.invariants.suspend_token_check(until);
    }

    /// Returns `true` if this pod or claim is still checked.
    pub fn is_clean(&self, uid: &Uid) -> bool {
        !self.exempted.contains(uid)
    }

    /// Checks all new log entries.
    pub fn check(&mut self, truth: GroundTruth<'_>, counts: &mut Counts) -> Result<(), Violation> {
        let server = truth.server;
        while let Some(rejection) = server.rejections.get(self.rejections_read) {
            self.rejections_read = self.rejections_read.saturating_add(1);
            reach(counts, "rule: rejected a write");
            if rejection.is_bug {
                let about = vec![rejection.name.to_string()];
                return violation_of("rejected by a rule", rejection.what.clone(), about);
            }
        }
        while let Some(entry) = server.log.get(self.read) {
            self.read = self.read.saturating_add(1);
            self.entry(entry, truth, counts)?;
        }
        Ok(())
    }

    fn entry(
        &mut self,
        entry: &Entry,
        truth: GroundTruth<'_>,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        self.invariants.entry(truth.server, entry)?;
        self.slot_names(entry, counts)?;
        match &entry.change {
            Change::Limit { key, before, now } => {
                self.record_capacity(key, now.as_deref(), entry.at);
                self.limit(key, before.as_deref(), now.as_ref(), entry, truth, counts)
            }
            Change::Pod { before, now } => {
                self.pod(before.as_deref(), now.as_ref(), entry, truth, counts)
            }
            Change::Claim { before, now } => {
                self.claim(before.as_deref(), now.as_ref(), entry, truth, counts)
            }
            Change::Job { .. } | Change::Namespace(_) | Change::Lease(_) => Ok(()),
            Change::Restored => {
                self.restored(truth.server);
                Ok(())
            }
        }
    }

    /// Reloads all objects from the server after a restore. Token history is retained.
    fn restored(&mut self, server: &Server) {
        self.limits = server
            .limits()
            .map(|limit| (limit.key.clone(), Arc::new(limit.clone())))
            .collect();
        self.exempted.extend(self.pods.keys().cloned());
        self.pods = server
            .pods()
            .map(|seen| (seen.pod.uid.clone(), Arc::clone(seen)))
            .collect();
        self.exempted.extend(self.pods.keys().cloned());
        self.exempted.extend(self.claims.keys().cloned());

        // A controller that has started since does not know of a claim that had vanished, once no lease names the claim.
        self.exempted.extend(self.gone_claims.keys().cloned());
        self.claims = server
            .claims()
            .map(|seen| (seen.claim.uid.clone(), Arc::clone(seen)))
            .collect();
        self.exempted.extend(self.claims.keys().cloned());

        let limits = self.limits.clone();
        let keys: BTreeSet<LimitKey> = self
            .capacities
            .keys()
            .chain(limits.keys())
            .cloned()
            .collect();

        for key in keys {
            self.record_capacity(&key, limits.get(&key).map(AsRef::as_ref), server.now);
        }
    }
}

/// Returns `true` if these slots are taken from a rate limit, and therefore never held.
fn is_take(amount: Amount) -> bool {
    matches!(amount, Amount::Rate(_))
}

/// Whether a pod uses Sluice and our gate does not hold it.
pub(crate) fn is_gate_open(seen: &SeenPod) -> bool {
    !seen.pod.is_gated()
        && (seen.pod.has_request() || seen.pod.annotations.contains_key(names::GRANTED))
}
