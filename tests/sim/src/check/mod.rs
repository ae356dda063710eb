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
use self::claims::{Life, Room};
use self::invariants::Invariants;
use crate::server::{Change, Entry, Seen, SeenClaim, Server, Writer};
use crate::world::nodes::Nodes;
use crate::world::processes::Processes;
use crate::world::{Counts, reach};

/// Something that must never happen.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The rule that was broken.
    pub rule: &'static str,
    /// What was found.
    pub what: String,
    /// Names of objects. The log entries about them explain the violation.
    pub about: Vec<String>,
}

fn broken(rule: &'static str, what: String, about: Vec<String>) -> Result<(), Violation> {
    Err(Violation { rule, what, about })
}

/// What is judged: the server, and the true state of the world, whatever the server's objects say.
#[derive(Clone, Copy)]
pub struct Truth<'a> {
    /// The server with its log.
    pub server: &'a Server,
    /// Which containers run.
    pub nodes: &'a Nodes,
    /// Which processes believe to hold.
    pub processes: &'a Processes,
}

/// Judges a log from its beginning.
#[derive(Debug, Default)]
pub struct Checker {
    invariants: Invariants,
    read: usize,
    refusals_read: usize,
    limits: BTreeMap<LimitKey, Arc<LimitObject>>,
    pods: BTreeMap<Uid, Arc<Seen>>,
    /// The last version of each pod that is gone.
    gone: BTreeMap<Uid, Arc<Seen>>,
    /// When a pod was first seen ended or gone, in microseconds of true time.
    ended: BTreeMap<Uid, u64>,
    /// All pods whose gate was ever open, and all claims that were ever granted.
    opened: BTreeSet<Uid>,
    /// Pods and claims that are not judged any more, because people forged their annotations or a restore changed their
    /// past.
    excused: BTreeSet<Uid>,
    /// Pods that lost our label for a while. A limit that is fenced in that time learns of them later, from the sweep.
    unlabelled: BTreeSet<Uid>,
    /// Holders that an operator released, each with its limit.
    released: BTreeSet<(LimitKey, Uid)>,
    /// Holders for whose end a person has vouched, each with its limit.
    vouched: BTreeSet<(LimitKey, Uid)>,
    /// The last writer of each request's leases.
    lease_writers: BTreeMap<Uid, Writer>,
    claims: BTreeMap<Uid, Arc<SeenClaim>>,
    /// The last version of each claim that is gone.
    gone_claims: BTreeMap<Uid, Arc<SeenClaim>>,
    /// When things happened to claims.
    lives: BTreeMap<Uid, Life>,
    /// How much room each limit and lock had, and since when.
    rooms: BTreeMap<LimitKey, Vec<(u64, Option<Room>)>>,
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

    /// Stops judging a pod or claim whose state does not come from the controllers alone, for example because a person
    /// forged it.
    pub fn exempt(&mut self, uid: &Uid) {
        self.excused.insert(uid.clone());
        self.invariants.exempt(uid);
    }

    /// Until this moment of true time, in microseconds, a controller may believe a wrong time. A limit that was created
    /// again has no older tokens to compare with, so its tokens may be smaller than those of the limit before.
    pub fn doubt_tokens(&mut self, until: u64) {
        self.invariants.doubt_tokens(until);
    }

    /// Whether this pod or claim is still judged.
    pub fn is_clean(&self, uid: &Uid) -> bool {
        !self.excused.contains(uid)
    }

    /// Judges all new entries of the log.
    pub fn check(&mut self, truth: Truth<'_>, counts: &mut Counts) -> Result<(), Violation> {
        let server = truth.server;
        while let Some(refusal) = server.refusals.get(self.refusals_read) {
            self.refusals_read = self.refusals_read.saturating_add(1);
            reach(counts, "rule: refused a write");
            if refusal.is_bug {
                let about = vec![refusal.name.to_string()];
                return broken("refused by a rule", refusal.what.clone(), about);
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
        truth: Truth<'_>,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        self.invariants.entry(truth.server, entry)?;
        self.slot_names(entry, counts)?;
        match &entry.change {
            Change::Limit { key, before, now } => {
                self.note_room(key, now.as_deref(), entry.at);
                self.limit(key, before.as_deref(), now.as_ref(), entry, truth, counts)
            }
            Change::Pod { before, now } => {
                self.pod(before.as_deref(), now.as_ref(), entry, truth, counts)
            }
            Change::Claim { before, now } => {
                self.claim(before.as_deref(), now.as_ref(), entry, truth, counts)
            }
            Change::Namespace(_) | Change::Lease(_) => Ok(()),
            Change::Restored => {
                self.restored(truth.server);
                Ok(())
            }
        }
    }

    /// After a restore, reads all objects from the server again. What is known of tokens stays.
    fn restored(&mut self, server: &Server) {
        self.limits = server
            .limits()
            .map(|limit| (limit.key.clone(), Arc::new(limit.clone())))
            .collect();
        self.excused.extend(self.pods.keys().cloned());
        self.pods = server
            .pods()
            .map(|seen| (seen.pod.uid.clone(), Arc::clone(seen)))
            .collect();
        self.excused.extend(self.pods.keys().cloned());
        self.excused.extend(self.claims.keys().cloned());
        // A controller that has started since does not know of a claim that had vanished, once no lease names the claim.
        self.excused.extend(self.gone_claims.keys().cloned());
        self.claims = server
            .claims()
            .map(|seen| (seen.claim.uid.clone(), Arc::clone(seen)))
            .collect();
        self.excused.extend(self.claims.keys().cloned());
        let limits = self.limits.clone();
        let keys: BTreeSet<LimitKey> = self.rooms.keys().chain(limits.keys()).cloned().collect();
        for key in keys {
            self.note_room(&key, limits.get(&key).map(AsRef::as_ref), server.now);
        }
    }
}

/// Whether these units are taken for a rate, and so never held.
fn is_take(amount: Amount) -> bool {
    matches!(amount, Amount::Rate(_))
}

/// Whether a pod uses Sluice and our gate does not hold it.
pub(crate) fn is_gate_open(seen: &Seen) -> bool {
    !seen.pod.is_gated() && (seen.pod.asks() || seen.pod.annotations.contains_key(names::GRANTED))
}
