//! Selects the limits and locks of a namespace's views: its own, and those that its requests name.

use std::collections::{BTreeMap, BTreeSet};

use super::live_snapshot::LiveSnapshot;
use crate::cli::query::read::reach::root;
use crate::cli::query::read::snapshot::Unread;
use crate::ledger::{LimitKey, Micros};

/// A requested limit or lock that was not read.
pub(super) struct UnreadLimit {
    pub(super) why: Unread,
    /// The number of visible waiting requests that name it.
    pub(super) waiting: usize,
    /// When the oldest of them started waiting.
    pub(super) since: Option<Micros>,
}

/// The limits and locks that concern one namespace, or the cluster.
pub(super) struct Selection<'a> {
    namespace: Option<&'a str>,
    /// The limits and locks of other namespaces that are requested, and their families.
    requested: BTreeSet<LimitKey>,
    pub(super) unread: BTreeMap<LimitKey, UnreadLimit>,
}

impl<'a> Selection<'a> {
    pub(super) fn new(snapshot: &LiveSnapshot, namespace: Option<&'a str>) -> Self {
        let cluster = &snapshot.cluster;
        let mut selection = Self {
            namespace,
            requested: BTreeSet::new(),
            unread: BTreeMap::new(),
        };
        let Some(namespace) = namespace else {
            return selection;
        };

        let own = cluster
            .requests
            .values()
            .filter(|request| request.view.namespace.as_str() == namespace);
        for request in own {
            let view = &request.view;
            for key in request.named_keys() {
                if key.namespace == view.namespace {
                    continue;
                }
                let Some(why) = cluster.unread(key) else {
                    let family = cluster.family_of(key).map(|family| family.key.clone());
                    selection
                        .requested
                        .extend(family.into_iter().chain([key.clone()]));
                    continue;
                };

                let limit = selection.unread.entry(key.clone()).or_insert(UnreadLimit {
                    why,
                    waiting: 0,
                    since: None,
                });
                if !view.is_gate_open() {
                    limit.waiting = limit.waiting.saturating_add(1);
                    limit.since = limit.since.into_iter().chain([view.arrival]).min();
                }
            }
        }
        selection
    }

    /// Returns whether a limit or lock that was read is displayed. A family includes its workers.
    pub(super) fn contains(&self, key: &LimitKey) -> bool {
        self.namespace
            .is_none_or(|namespace| namespace == key.namespace.as_str())
            || self.requested.contains(key)
            || self.requested.contains(&root(key))
    }
}
