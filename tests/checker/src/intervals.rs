//! Lease intervals: who held which limit, and from when to when, according to the stored statuses.
//!
//! The simulation compares them with the history that controllers log.

use std::collections::{BTreeMap, BTreeSet};

use super::candidate::Candidate;
use super::change::{Change, LimitChange};
use super::cluster_state::ClusterState;
use super::request::Entry;
use super::version::ObjectRef;

/// The time during which one incarnation of a limit stored one lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseInterval {
    /// The limit or lock.
    pub limit: ObjectRef,
    /// The first version of the lease.
    pub lease: Entry,
    /// Whether the holder was already running when the lease was written.
    pub is_adopted: bool,
    /// When the lease was written, in milliseconds since 1970.
    pub from_ms: i64,
    /// When the lease was removed. `None` if it still exists.
    pub until_ms: Option<i64>,
    /// Whether the lease was deleted with its limit instead of being released.
    pub is_deleted: bool,
}

/// Collects the intervals of a history.
#[derive(Debug, Default)]
pub(super) struct Intervals {
    all: Vec<LeaseInterval>,
    /// Indexes of the open intervals, by limit and then by holder and token.
    open: BTreeMap<ObjectRef, BTreeMap<(String, i64), usize>>,
    /// The limit, holder and token of every lease in a grant record.
    granted: BTreeSet<(ObjectRef, String, i64)>,
}

impl Intervals {
    pub(super) fn record(&mut self, cluster: &ClusterState, change: &Change) {
        if let Change::Limit(change) = change {
            self.record_status(cluster, change);
        } else if let Some(uid) = change.holder()
            && let Some(record) = cluster.candidate(uid).and_then(Candidate::record)
        {
            let leases = record.leases.iter();
            let keys = leases.map(|it| (it.limit.clone(), uid.to_owned(), it.token));
            self.granted.extend(keys);
        }
    }

    fn record_status(&mut self, cluster: &ClusterState, change: &LimitChange) {
        let mut ended = self.open.remove(&change.object_ref).unwrap_or_default();
        let open = self.open.entry(change.object_ref.clone()).or_default();
        let leases = change.new.iter().flat_map(|new| new.status.entries());
        for lease in leases.filter(|it| !it.rate) {
            let key = (lease.uid.clone(), lease.token);
            let index = ended.remove(&key).unwrap_or_else(|| {
                self.all.push(LeaseInterval {
                    limit: change.object_ref.clone(),
                    lease: lease.clone(),
                    is_adopted: !change.fresh.contains(lease),
                    from_ms: cluster.now,
                    until_ms: None,
                    is_deleted: false,
                });
                self.all.len() - 1
            });
            open.insert(key, index);
        }

        for index in ended.into_values() {
            self.all[index].until_ms = Some(cluster.now);
            self.all[index].is_deleted = change.new.is_none();
        }
    }

    /// Returns all intervals except those of void leases, whose holders never received them.
    pub(super) fn used(&self) -> Vec<LeaseInterval> {
        let is_used = |interval: &&LeaseInterval| {
            let key = (
                interval.limit.clone(),
                interval.lease.uid.clone(),
                interval.lease.token,
            );
            interval.is_adopted || self.granted.contains(&key)
        };
        self.all.iter().filter(is_used).cloned().collect()
    }
}
