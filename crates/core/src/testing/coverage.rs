//! Feeds the log of a history to a checker, and collects coverage counts.

use std::collections::BTreeSet;

use super::super::*;
use super::server::{Change, Entry, Server, entries};

/// A checker that validates the next entry of a log.
pub type EntryCheck = Box<dyn FnMut(&Entry) -> Result<(), String>>;

/// A cursor over a server's log.
pub(super) struct LogReader {
    checker: EntryCheck,
    read: usize,
    /// Pods and claims that have ever held slots.
    granted: BTreeSet<Uid>,
    pub(super) coverage: Coverage,
}

/// Counts of what happened in a run, so that a fault that never occurred does not count as
/// tolerated.
#[derive(Default, Debug)]
pub(super) struct Coverage {
    pub(super) open_gates: u64,
    pub(super) named_grants: u64,
    pub(super) aborts: u64,
    pub(super) adoptions: u64,
    pub(super) conflicts: u64,
    pub(super) unknown: u64,
    pub(super) releases: u64,
    pub(super) claims_granted: u64,
    pub(super) revokes: u64,
}

impl LogReader {
    pub(super) fn new(checker: EntryCheck) -> Self {
        Self {
            checker,
            read: 0,
            granted: BTreeSet::new(),
            coverage: Coverage::default(),
        }
    }

    /// Checks and counts the new log entries. Returns the first violation.
    pub(super) fn read(&mut self, server: &Server) -> Result<(), String> {
        while let Some(entry) = server.log.get(self.read) {
            self.read += 1;
            (self.checker)(entry)?;
            self.count(&entry.change);
        }
        Ok(())
    }

    fn count(&mut self, change: &Change) {
        let coverage = &mut self.coverage;
        match change {
            Change::Limit {
                now: Some(now),
                before,
                ..
            } => {
                let is_new = |lease: &&Lease| {
                    let mut old = before.iter().flat_map(entries);
                    !old.any(|it| it.uid == lease.uid && it.token == lease.token)
                };
                let adopted = entries(now)
                    .filter(is_new)
                    .filter(|it| self.granted.contains(&it.uid));
                coverage.adoptions += adopted.count() as u64;
            }
            Change::Pod {
                now: Some(now),
                before: Some(before),
            } => {
                coverage.aborts += u64::from(before.attempt < now.attempt);
                let is_granted = now.is_gate_open() && now.granted.is_some();
                coverage.open_gates += u64::from(is_granted && !before.is_gate_open());
                let mut leases = now.granted.iter().flat_map(|it| it.leases.iter());
                let is_named = leases.any(|lease| lease.slot_names.is_some());
                coverage.named_grants += u64::from(is_named && !before.is_gate_open());
                let phase = |view: &RequestView| view.claim.as_ref().map(|claim| claim.phase);
                let becomes = |it| u64::from(phase(before) != Some(it) && phase(now) == Some(it));
                coverage.claims_granted += becomes(ClaimPhase::Granted);
                coverage.revokes += becomes(ClaimPhase::Revoked);
                if now.is_gate_open() {
                    self.granted.insert(now.uid.clone());
                }
            }
            _ => {}
        }
    }
}
