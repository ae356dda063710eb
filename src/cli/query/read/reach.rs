//! Decides how much of the cluster can affect the queues of some limits and locks.
//!
//! A request for several limits connects their queues, and a family connects its workers. Only
//! connected limits are involved.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::cli::query::model::leases;
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::model::visibility::Coverage;
use crate::ledger::{Admits, LimitKey, LimitObject};

/// The objects that a snapshot needs, from the fewest to the most.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Reach {
    /// The requests of the queried namespaces, their limits and locks, and all those of the current one.
    Namespaces,
    /// Also all other limits and locks: an involved one is elsewhere, or is missing and needs a hint.
    AllLimits,
    /// Also all other requests: an involved limit or lock is shared, or is missing in another namespace.
    Cluster,
}

impl Reach {
    /// Returns the reach that the queues of `keys` need, according to the objects read so far.
    /// `coverage` is that of `limits`.
    pub(super) fn needed(
        keys: &BTreeSet<LimitKey>,
        limits: &[LimitObject],
        coverage: &Coverage,
        requests: &[Arc<RequestInfo>],
    ) -> Self {
        let involved = involved(keys, requests);
        let roots: BTreeSet<LimitKey> = involved.iter().map(root).collect();
        let is_involved = |limit: &&LimitObject| roots.contains(&root(&limit.key));
        if limits.iter().filter(is_involved).any(is_shared) {
            return Self::Cluster;
        }

        let existing: BTreeMap<&LimitKey, &LimitObject> =
            limits.iter().map(|limit| (&limit.key, limit)).collect();
        let is_family = |key: &LimitKey| existing.get(key).is_some_and(|limit| limit.is_family());
        let is_known = |key: &LimitKey| {
            existing.contains_key(key) || key.parent().is_some_and(|(parent, _)| is_family(&parent))
        };
        let lacks_shared_limit = |request: &Arc<RequestInfo>| {
            request.named_keys().any(|key| {
                key.namespace != request.view.namespace && involved.contains(key) && !is_known(key)
            })
        };
        if involved.iter().all(is_known) {
            Self::Namespaces
        } else if *coverage == Coverage::Cluster && requests.iter().any(lacks_shared_limit) {
            // Only its holders show whether it was deleted.
            Self::Cluster
        } else {
            Self::AllLimits
        }
    }
}

/// Returns `keys`, and the keys that requests connect to them.
pub(super) fn involved(
    keys: &BTreeSet<LimitKey>,
    requests: &[Arc<RequestInfo>],
) -> BTreeSet<LimitKey> {
    let mut neighbours: BTreeMap<LimitKey, BTreeSet<&LimitKey>> = BTreeMap::new();
    for request in requests {
        for key in request.limit_keys() {
            let of_key = neighbours.entry(root(key)).or_default();
            of_key.extend(request.limit_keys());
        }
    }

    let mut involved = keys.clone();
    let mut pending: Vec<LimitKey> = keys.iter().map(root).collect();
    while let Some(next) = pending.pop() {
        for key in neighbours.remove(&next).unwrap_or_default() {
            involved.insert(key.clone());
            pending.push(root(key));
        }
    }
    involved
}

/// Returns the first segment of a key, which a family shares with its workers.
pub(crate) fn root(key: &LimitKey) -> LimitKey {
    key.parent()
        .map_or_else(|| key.clone(), |(parent, _)| root(&parent))
}

/// Returns whether a limit serves other namespaces, or still has a holder from one.
fn is_shared(limit: &LimitObject) -> bool {
    let spec = limit.spec.read();
    spec.is_some_and(|spec| spec.admits != Admits::Same)
        || leases::entries(limit).any(|(lease, _)| lease.namespace != limit.key.namespace)
}
