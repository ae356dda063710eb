//! Detects lost events in a watch of limits or locks, without interrupting it.
//!
//! After a gap in such a watch, the next new limit must wait for a list of all pods, including the
//! finished ones. The periodic list is therefore only compared with the events, and the watch is
//! restarted if they differ.

use std::collections::{BTreeMap, BTreeSet};

use crate::controller::transport::{Object, Watched};
use crate::ledger::{LimitKey, LimitObject, Uid, Version};

/// The version of each object.
type Versions = BTreeMap<Uid, Version>;

/// The result of comparing a list with a watch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Comparison {
    /// The events account for the list.
    Consistent,
    /// The list has a version that the watch did not deliver.
    LostEvent,
    /// The list lacks a version that the watch delivered. Either a deletion was lost, or a backup
    /// was restored, which affects every watch.
    RolledBack,
}

/// The versions that a watch has delivered.
#[derive(Default)]
pub(super) struct WatchAudit {
    delivered: Versions,
    /// The keys of those objects.
    present: BTreeSet<LimitKey>,
    /// The value of `delivered` before the list started.
    before_list: Versions,
    /// The objects deleted since then.
    deleted: BTreeSet<Uid>,
    listed: Versions,
}

impl WatchAudit {
    pub(super) fn record(&mut self, event: &Watched) {
        match event {
            Watched::Listing => {
                self.delivered.clear();
                self.present.clear();
            }
            Watched::Listed(Object::Limit(limit)) | Watched::Seen(Object::Limit(limit)) => {
                self.delivered.insert(limit.uid.clone(), limit.version);
                self.present.insert(limit.key.clone());
            }
            Watched::Gone(Object::Limit(limit)) => {
                self.delivered.remove(&limit.uid);
                self.present.remove(&limit.key);
                self.deleted.insert(limit.uid.clone());
            }
            _ => {}
        }
    }

    /// Records that a list is about to start.
    pub(super) fn start(&mut self) {
        self.before_list = self.delivered.clone();
        self.deleted.clear();
        self.listed.clear();
    }

    pub(super) fn record_listed(&mut self, limit: &LimitObject) {
        self.listed.insert(limit.uid.clone(), limit.version);
    }

    /// Returns the limits that exist according to the watch.
    pub(super) fn present(&self) -> &BTreeSet<LimitKey> {
        &self.present
    }

    /// Compares the complete list with the events.
    pub(super) fn compare(&self) -> Comparison {
        if !self.precedes(&self.before_list, &self.listed) {
            Comparison::RolledBack
        } else if !self.precedes(&self.listed, &self.delivered) {
            Comparison::LostEvent
        } else {
            Comparison::Consistent
        }
    }

    /// Returns `true` if each object of `earlier` was deleted, or is at least as new in `later`.
    fn precedes(&self, earlier: &Versions, later: &Versions) -> bool {
        earlier
            .iter()
            .all(|(uid, version)| self.deleted.contains(uid) || later.get(uid) >= Some(version))
    }
}

#[cfg(test)]
mod tests {
    use super::Comparison::{Consistent, LostEvent, RolledBack};
    use super::*;
    use crate::ledger::server::created;
    use crate::ledger::testing::{limit_spec, server::limit};

    fn object(uid: &str, version: u128) -> Object {
        Object::Limit(Box::new(created(
            limit(uid),
            uid.into(),
            Version(version),
            limit_spec(1),
        )))
    }

    #[test]
    fn only_lost_events_and_restores_are_mismatches() {
        let seen = |uid, version| vec![Watched::Seen(object(uid, version))];
        let gone = vec![Watched::Gone(object("a", 6))];
        for (case, listed, events, expected) in [
            ("unchanged", vec![("a", 5)], vec![], Consistent),
            (
                "updated before the list",
                vec![("a", 6)],
                seen("a", 6),
                Consistent,
            ),
            (
                "updated after the list",
                vec![("a", 5)],
                seen("a", 6),
                Consistent,
            ),
            (
                "created after the list",
                vec![("a", 5)],
                seen("b", 6),
                Consistent,
            ),
            ("deleted before the list", vec![], gone.clone(), Consistent),
            ("deleted after the list", vec![("a", 5)], gone, Consistent),
            ("lost update", vec![("a", 6)], vec![], LostEvent),
            ("lost creation", vec![("a", 5), ("b", 6)], vec![], LostEvent),
            ("lost deletion", vec![], vec![], RolledBack),
            ("restored backup", vec![("a", 4)], vec![], RolledBack),
        ] {
            let mut audit = WatchAudit::default();
            audit.record(&Watched::Listed(object("a", 5)));
            audit.start();
            events.iter().for_each(|event| audit.record(event));
            let listed = listed.into_iter();
            audit.listed = listed.map(|(uid, it)| (uid.into(), Version(it))).collect();
            assert_eq!(audit.compare(), expected, "{case}");
        }
    }
}
