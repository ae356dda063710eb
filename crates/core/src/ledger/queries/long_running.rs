//! Finds the long-running workloads whose pods leave too few slots for a waiting request.

use std::collections::BTreeSet;

use crate::data::{LimitKey, Uid, Units};
use crate::ledger::Ledger;
use crate::messages::{BlockingServices, LongRunningWorkload};
use crate::queue::{Shape, long_running_owner};

impl Ledger {
    /// Returns the long-running workloads beside which a waiting request cannot fit, if there are any.
    ///
    /// A pod that waits for its own long-running workload is a standby replica or part of a rollout, and is not
    /// reported.
    pub fn blocking_services(&self, uid: &Uid) -> Option<BlockingServices> {
        let state = self.requests.get(uid)?.queue_state();
        let shape = self.context.queues.shape(state.queued_in()?)?;
        let mut limits = shape.demand.keys();
        let limit = limits.find(|key| self.context.is_held_by_long_running(shape, key))?;
        let workloads = self.long_running_in(limit, shape)?;
        let is_own = |workload: &LongRunningWorkload| {
            workload.namespace == shape.namespace && Some(&workload.name) == shape.workload.as_ref()
        };
        let is_cause = self.context.obstacle(shape, None).is_none() && !workloads.is_empty();
        (is_cause && !workloads.iter().any(is_own)).then(|| BlockingServices {
            limit: limit.clone(),
            workloads,
        })
    }

    /// Returns the units of a limit that other long-running workloads hold, if a waiting pod fits beside
    /// those, but only after a pod of its own workload has terminated.
    pub fn held_beside_own_workload(&self, uid: &Uid, key: &LimitKey) -> Option<Units> {
        let state = self.requests.get(uid)?.queue_state();
        let shape = self.context.queues.shape(state.queued_in()?)?;
        let own = shape.workload.as_ref()?;
        if !self.context.is_held_by_long_running(shape, key) {
            return None;
        }

        let limit = self.context.limits.get(key)?;
        let others = limit.status()?.entries().filter_map(|lease| {
            let owner = long_running_owner(self.requests.get(&lease.uid)?.view())?;
            let is_own = lease.namespace == shape.namespace && owner.name == *own;
            (!is_own).then(|| lease.amount.units())
        });
        let others = others.fold(0, Units::saturating_add);
        let needed = others.saturating_add(shape.demand.get(key)?.units());
        (needed <= limit.capacity()).then_some(others)
    }

    /// Returns the long-running workloads that hold a limit. If the namespace's share blocks the shape, returns
    /// only those of its namespace.
    fn long_running_in(
        &self,
        key: &LimitKey,
        shape: &Shape,
    ) -> Option<BTreeSet<LongRunningWorkload>> {
        let limit = self.context.limits.get(key)?;
        let amount = shape.demand.get(key)?;
        let workloads = limit.retained().filter_map(|(uid, _)| {
            let view = self.requests.get(uid)?.view();
            let owner = long_running_owner(view)?;
            Some(LongRunningWorkload {
                namespace: view.namespace.clone(),
                name: owner.name.clone(),
                kind: owner.kind.clone(),
            })
        });
        let mut workloads: BTreeSet<LongRunningWorkload> = workloads.collect();
        let is_local = |it: &LongRunningWorkload| it.namespace == shape.namespace;
        if limit.share_left(&shape.namespace) < amount.held() && workloads.iter().any(is_local) {
            workloads.retain(is_local);
        }
        Some(workloads)
    }
}
