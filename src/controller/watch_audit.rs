//! Detects lost events in a watch of limits or locks, without interrupting it.
//!
//! After a gap in such a watch, the next new limit must wait for a list of all pods, including the
//! finished ones. The periodic list is therefore only compared with the events, and the watch is
//! restarted if they differ.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::TryStreamExt as _;

use super::kube_transport::SharedTransport;
use super::transport::{Kind, Object, Watched};
use crate::ledger::{Name, Uid, Version};

/// How long the watch may lag behind the list. A slower watch is restarted.
const LAG_MAX: Duration = Duration::from_secs(5);

/// The version of each object.
pub(super) type Versions = BTreeMap<Uid, Version>;

/// The versions that a watch has delivered.
#[derive(Default)]
pub(super) struct WatchAudit {
    delivered: Versions,
    /// The value of `delivered` before the list started.
    before_list: Versions,
    /// The objects deleted since then.
    deleted: BTreeSet<Uid>,
}

impl WatchAudit {
    pub(super) fn record(&mut self, event: &Watched) {
        match event {
            Watched::Listing => self.delivered.clear(),
            Watched::Listed(Object::Limit(limit)) | Watched::Seen(Object::Limit(limit)) => {
                self.delivered.insert(limit.uid.clone(), limit.version);
            }
            Watched::Gone(Object::Limit(limit)) => {
                self.delivered.remove(&limit.uid);
                self.deleted.insert(limit.uid.clone());
            }
            _ => {}
        }
    }

    /// Records that a list is about to start.
    pub(super) fn start(&mut self) {
        self.before_list = self.delivered.clone();
        self.deleted.clear();
    }

    /// Returns `true` if the events account for the list.
    pub(super) fn matches(&self, listed: &Versions) -> bool {
        self.precedes(&self.before_list, listed) && self.precedes(listed, &self.delivered)
    }

    /// Returns `true` if each object of `earlier` was deleted, or is at least as new in `later`.
    fn precedes(&self, earlier: &Versions, later: &Versions) -> bool {
        let mut objects = earlier.iter();
        objects.all(|(uid, version)| self.deleted.contains(uid) || later.get(uid) >= Some(version))
    }
}

/// Lists the versions, and waits for the watch to catch up. Returns `None` if the list fails.
pub(super) async fn list(
    transport: &SharedTransport,
    kind: Kind,
    scope: Option<&Name>,
) -> Option<Versions> {
    let mut versions = Versions::new();
    let mut objects = transport.stream_list(kind, scope);
    while let Some(object) = objects.try_next().await.ok()? {
        if let Object::Limit(limit) = object {
            versions.insert(limit.uid, limit.version);
        }
    }
    tokio::time::sleep(LAG_MAX).await;
    Some(versions)
}

#[cfg(test)]
mod tests {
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
        for (case, listed, events, matches) in [
            ("unchanged", vec![("a", 5)], vec![], true),
            (
                "updated before the list",
                vec![("a", 6)],
                seen("a", 6),
                true,
            ),
            ("updated after the list", vec![("a", 5)], seen("a", 6), true),
            ("created after the list", vec![("a", 5)], seen("b", 6), true),
            ("deleted before the list", vec![], gone.clone(), true),
            ("deleted after the list", vec![("a", 5)], gone, true),
            ("lost update", vec![("a", 6)], vec![], false),
            ("lost creation", vec![("a", 5), ("b", 6)], vec![], false),
            ("lost deletion", vec![], vec![], false),
            ("restored backup", vec![("a", 4)], vec![], false),
        ] {
            let mut audit = WatchAudit::default();
            audit.record(&Watched::Listed(object("a", 5)));
            audit.start();
            events.iter().for_each(|event| audit.record(event));
            let listed = listed
                .into_iter()
                .map(|(uid, it)| (uid.into(), Version(it)));
            assert_eq!(audit.matches(&listed.collect()), matches, "{case}");
        }
    }
}
