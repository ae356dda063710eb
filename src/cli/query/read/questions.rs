//! The questions that views put to a [`Snapshot`], each with one method.
//!
//! Commands, `sluice top` and the web page only format these results, so they cannot disagree.
//! [`basis`](super::basis) has the cause of a wait. Tested in `live/views_tests.rs` and
//! `tests/it/cli/views`.

use std::collections::BTreeMap;

use super::snapshot::Snapshot;
use crate::ledger::{
    Amount, BlockingServices, LimitKey, Name, OldPods, Overtaking, RequestView, StatusReader, Uid,
    Uncounted, Wait, Waiter, WorkloadCapacity,
};

impl Snapshot {
    /// Returns the limits and locks that a request names. A family is not resolved to its worker.
    pub(crate) fn named_limits(&self, uid: &Uid) -> Vec<LimitKey> {
        self.requests
            .get(uid)
            .map_or_else(Vec::new, |request| request.named_keys().cloned().collect())
    }

    /// Returns the amount that a waiting request takes from each limit and lock, as far as it is resolved.
    pub(crate) fn demand(&self, uid: &Uid) -> Vec<(LimitKey, Amount)> {
        self.ledger.demand(uid)
    }

    /// Returns the requests that name a limit or one of its workers, in grant order. They have no
    /// position in a queue that is only partly read.
    pub(crate) fn waiters(&self, key: &LimitKey) -> Vec<Waiter> {
        let mut waiters = self.ledger.waiters(key);
        for waiter in &mut waiters {
            if self.is_partly_read(&waiter.limit) {
                waiter.position = None;
            }
        }
        waiters
    }

    /// Returns the position of a request in the queue of a limit or lock, starting at 1.
    pub(crate) fn position(&self, uid: &Uid, key: &LimitKey) -> Option<usize> {
        self.waiters(key)
            .into_iter()
            .find(|waiter| waiter.uid == *uid)?
            .position
    }

    /// Iterates over the requests that the ledger does not grant, with the limit in each one's cause.
    pub(crate) fn waiting_requests(
        &self,
    ) -> impl Iterator<Item = (&RequestView, Option<LimitKey>)> {
        self.ledger.waiting_requests()
    }

    /// Returns the requests that each limit or lock blocks.
    pub(crate) fn waits(&self) -> BTreeMap<LimitKey, Wait> {
        self.ledger.waits()
    }

    /// Returns a reader of computed statuses, which apply only if [`Self::basis`] selects them.
    pub(crate) fn status_reader(&self) -> StatusReader<'_> {
        self.ledger.status_reader()
    }

    /// Returns which later requests can overtake a waiting one, and until when.
    pub(crate) fn overtaking(&self, uid: &Uid) -> Option<Overtaking> {
        self.ledger.overtaking(uid)
    }

    /// Like [`Self::overtaking`], but for one of the request's limits.
    pub(crate) fn overtaking_in(&self, uid: &Uid, key: &LimitKey) -> Option<Overtaking> {
        self.ledger.overtaking_in(uid, key)
    }

    /// Describes whether later requests can start before a waiting one, if that is notable.
    pub(crate) fn overtaking_rule(&self, uid: &Uid) -> Option<String> {
        self.ledger.overtaking_rule(uid)
    }

    /// Returns the old pods of a waiting pod's own workload, if they hold the slots that it needs.
    pub(crate) fn old_pods(&self, uid: &Uid) -> Option<OldPods> {
        self.ledger.old_pods(uid)
    }

    /// Returns the long-running workloads that leave too few slots for a waiting request.
    pub(crate) fn blocking_services(&self, uid: &Uid) -> Option<BlockingServices> {
        self.ledger.blocking_services(uid)
    }

    /// Returns the long-running workloads that hold a limit, apart from the pod's own.
    pub(crate) fn other_services(&self, uid: &Uid, key: &LimitKey) -> Option<BlockingServices> {
        self.ledger.other_services(uid, key)
    }

    /// Returns how much of a limit a pod's workload can get once all finite work has finished.
    pub(crate) fn workload_capacity(&self, uid: &Uid, key: &LimitKey) -> Option<WorkloadCapacity> {
        self.ledger.workload_capacity(uid, key)
    }

    /// Returns whether a limit or lock that was read admits requests from a namespace.
    pub(crate) fn serves(&self, key: &LimitKey, namespace: &Name) -> bool {
        self.ledger.serves(key, namespace)
    }

    /// Returns where a running pod without a lease will be counted.
    pub(crate) fn uncounted(&self, uid: &Uid) -> Uncounted {
        self.ledger.uncounted(uid).unwrap_or_default()
    }
}
