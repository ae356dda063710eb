//! Feeds every durable change to the history checker (`sluice-checker`), in the API server's
//! storage format.
//!
//! The sibling modules need ground truth that only a simulation has: the true time, the running
//! containers, and the processes that consider their lease valid.

#[path = "../../../histories/limits.rs"]
pub(super) mod limits;

use std::collections::BTreeMap;

use serde_json::Value;
use sluice::ledger::{LimitObject, Name, Uid};
use sluice_checker::{
    Assumptions, HistoryChecker, Invariant, Kind, LeaseInterval, ObjectRef, Scope, Write,
};

use self::limits::object_ref as limit_ref;
use super::Violation;
use crate::server::{Change, Entry, Pod, Server, Writer, pod};

/// Controller clocks drift by up to 5%. The rest is a margin for rounding to milliseconds.
const CLOCKS_DIFFER_PERCENT: i64 = 6;

/// The history checker, and the context that it needs beyond the log.
#[derive(Debug)]
pub(super) struct Invariants {
    checker: HistoryChecker,
    revision: i64,
    nodes: BTreeMap<Name, bool>,
    /// The server's clock at the last restore, in microseconds. Tokens up to this value may have been issued before the
    /// restore.
    restored_at: u64,
    /// Until this true time, in microseconds, a controller may have a wrong server time and derive wrong tokens from it.
    tokens_unchecked_until: u64,
}

impl Default for Invariants {
    fn default() -> Self {
        Self::new(None)
    }
}

impl Invariants {
    pub(super) fn new(lag_max_ms: Option<i64>) -> Self {
        let mut assumptions = Assumptions::none()
            .clocks_differ(CLOCKS_DIFFER_PERCENT)
            .exact_times();
        if let Some(lag) = lag_max_ms {
            assumptions = assumptions.lag_at_most(lag);
        }
        Self {
            checker: HistoryChecker::new(&Scope::Everything, assumptions),
            revision: 0,
            nodes: BTreeMap::new(),
            restored_at: 0,
            tokens_unchecked_until: 0,
        }
    }

    pub(super) fn clock_misread(&mut self, at: u64) {
        self.checker.clock_misread(milliseconds(at));
    }

    pub(super) fn watch_gap(&mut self) {
        self.checker.watch_gap(self.revision);
    }

    pub(super) fn lease_intervals(&self) -> Vec<LeaseInterval> {
        self.checker.lease_intervals()
    }

    pub(super) fn exempt(&mut self, uid: &Uid) {
        self.checker.exempt(uid.as_str());
    }

    pub(super) fn suspend_token_check(&mut self, until: u64) {
        self.tokens_unchecked_until = self.tokens_unchecked_until.max(until);
    }

    /// Checks a log entry. Manual writes by users are not checked, but their consequences are.
    pub(super) fn entry(&mut self, server: &Server, entry: &Entry) -> Result<(), Violation> {
        let at_ms = milliseconds(entry.at);
        let ahead_ms = limits::number(server.clock_ahead.div_ceil(1_000));
        self.checker.set_clock_ahead(ahead_ms);
        self.sync_nodes(server, at_ms);
        let (reference, write) = match &entry.change {
            Change::Limit { key, now, .. } => {
                let limit = now.as_deref().map(limits::limit);
                (limit_ref(key), Write::Limit(limit))
            }
            Change::Pod { before, now } => {
                let seen = now.as_ref().or(before.as_ref());
                let Some(reference) = seen.map(|seen| pod_ref(&seen.pod)) else {
                    return Ok(());
                };
                let was_managed = before.as_ref().is_some_and(|it| it.pod.is_managed());
                if let Some(now) = now
                    .as_ref()
                    .filter(|now| was_managed && !now.pod.is_managed())
                {
                    // A recount may miss a pod without our label.
                    self.exempt(&now.pod.uid);
                }
                let object = now.as_ref().map(|seen| seen.pod.manifest());
                (reference.clone(), Write::read(&reference, object.as_ref()))
            }
            Change::Claim { before, now } => {
                let seen = now.as_ref().or(before.as_ref());
                let Some(claim) = seen.map(|seen| &seen.claim) else {
                    return Ok(());
                };
                let reference = reference(Kind::Claim, &claim.namespace, &claim.name);
                let object = now.as_ref().map(|seen| seen.claim.manifest());
                (reference.clone(), Write::read(&reference, object.as_ref()))
            }
            Change::Job { .. } | Change::Namespace(_) | Change::Lease(_) => return Ok(()),
            Change::Restored => {
                self.restored_at = server.clock().0;
                self.checker.restore(objects(server), at_ms);
                return Ok(());
            }
        };
        let revision = self.next_revision();
        let found = self.checker.write(revision, reference, write, at_ms);
        if entry.by == Writer::User {
            return Ok(());
        }

        let last_token = match &entry.change {
            Change::Limit { now: Some(now), .. } => last_token(now),
            _ => 0,
        };
        let tokens_count = entry.at > self.tokens_unchecked_until && last_token > self.restored_at;
        let mut found = found
            .into_iter()
            .filter(|it| it.invariant != Invariant::Token || tokens_count);

        match found.next() {
            None => Ok(()),
            Some(violation) => Err(Violation {
                rule: rule(violation.invariant),
                what: violation.to_string(),
                about: vec![violation.object.name],
            }),
        }
    }

    fn next_revision(&mut self) -> i64 {
        self.revision = self.revision.saturating_add(1);
        self.revision
    }

    /// Reports node changes to the history checker, because the log has no entries about nodes.
    fn sync_nodes(&mut self, server: &Server, at_ms: i64) {
        if self.nodes == *server.nodes() {
            return;
        }
        let before = std::mem::replace(&mut self.nodes, server.nodes().clone());
        for name in before
            .keys()
            .filter(|name| !server.nodes().contains_key(*name))
        {
            let revision = self.next_revision();
            let gone = Write::Node(false);
            self.checker.write(revision, node_ref(name), gone, at_ms);
        }
        for (name, is_off) in server.nodes() {
            let revision = self.next_revision();
            let node = Write::Node(!is_off);
            self.checker.write(revision, node_ref(name), node, at_ms);
        }
    }
}

/// Converts true time to the history checker's milliseconds since 1970.
fn milliseconds(micros: u64) -> i64 {
    i64::try_from(pod::EPOCH_SECONDS * 1_000 + micros / 1_000).unwrap_or(i64::MAX)
}

fn last_token(object: &LimitObject) -> u64 {
    object.status.read().map_or(0, |status| status.last_token.0)
}

/// All objects that exist now.
fn objects(server: &Server) -> Vec<(ObjectRef, Write)> {
    let json = |reference: ObjectRef, object: &Value| {
        let write = Write::read(&reference, Some(object));
        (reference, write)
    };
    let nodes = server.nodes().iter();
    let nodes = nodes.map(|(name, is_off)| (node_ref(name), Write::Node(!is_off)));
    let limits = server
        .limits()
        .map(|it| (limit_ref(&it.key), Write::Limit(Some(limits::limit(it)))));
    let pods = server
        .pods()
        .map(|it| json(pod_ref(&it.pod), &it.pod.manifest()));
    let claims = server.claims().map(|seen| {
        let claim = &seen.claim;
        let reference = reference(Kind::Claim, &claim.namespace, &claim.name);
        json(reference, &claim.manifest())
    });
    nodes.chain(pods).chain(claims).chain(limits).collect()
}

fn reference(kind: Kind, namespace: &Name, name: &Name) -> ObjectRef {
    ObjectRef::new(kind, namespace.as_str(), name.as_str())
}

fn pod_ref(pod: &Pod) -> ObjectRef {
    reference(Kind::Pod, &pod.namespace, &pod.name)
}

fn node_ref(name: &Name) -> ObjectRef {
    ObjectRef::new(Kind::Node, "", name.as_str())
}

/// Returns the simulation's name for a violated invariant.
fn rule(invariant: Invariant) -> &'static str {
    match invariant {
        Invariant::Capacity => "1: capacity exceeded",
        Invariant::OneLease => "2: duplicate lease",
        Invariant::OpenGate => "3: granted without a lease",
        Invariant::Release => "4: lease removed without evidence",
        Invariant::Token => "5: token does not increase",
        Invariant::OpenGateOnce => "6: granted twice",
        Invariant::Physical => "7: too many running holders",
        Invariant::Recount => "8: grant before the recount, or attempt decreases",
        Invariant::BatchChain => "9: broken batch chain",
        Invariant::Epoch => "11: epoch decreases",
        Invariant::ClaimLife => "12: claim regresses or finishes too early",
        Invariant::Rate => "14: rate exceeded",
        Invariant::Isolation => "15: namespace is not served",
        Invariant::Names => "16: a name that is not free, or differs between lease and record",
        Invariant::Priority => "17: a lower priority overtakes",
        Invariant::Startup => "18: a startup limit adopts a pod",
        _ => "another invariant",
    }
}
