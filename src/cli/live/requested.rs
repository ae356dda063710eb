//! Selects the limits and locks of a namespace's views: its own, and those that its requests name.

use std::collections::BTreeSet;

use super::live_snapshot::LiveSnapshot;
use crate::cli::query::read::questions::Usage;
use crate::cli::query::read::reach::root;
use crate::ledger::LimitKey;

/// The limits and locks that concern one namespace, or the cluster.
pub(super) struct Selection<'a> {
    namespace: Option<&'a str>,
    /// The limits and locks of other namespaces that are requested, and their families.
    requested: BTreeSet<LimitKey>,
    /// The requested ones that were not read, unless the controller reports that they are missing.
    pub(super) unread: Vec<LimitKey>,
}

impl<'a> Selection<'a> {
    pub(super) fn new(snapshot: &LiveSnapshot, namespace: Option<&'a str>) -> Self {
        let cluster = &snapshot.cluster;
        let named: BTreeSet<&LimitKey> = cluster
            .requests
            .values()
            .filter(|request| Some(request.view.namespace.as_str()) == namespace)
            .flat_map(|request| request.named_keys())
            .filter(|key| Some(key.namespace.as_str()) != namespace)
            .collect();

        let mut selection = Self {
            namespace,
            requested: BTreeSet::new(),
            unread: Vec::new(),
        };
        for key in named {
            match cluster.usage(key) {
                Usage::Known { .. } => {
                    let family = cluster.family_of(key).map(|family| family.key.clone());
                    selection
                        .requested
                        .extend(family.into_iter().chain([key.clone()]));
                }
                Usage::Unread(_) => selection.unread.push(key.clone()),
                Usage::Missing => {}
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
