//! Finds the services whose pods leave too few slots for a waiting request.

use std::collections::BTreeSet;

use crate::data::{LimitKey, Uid};
use crate::ledger::Ledger;
use crate::messages::{BlockingServices, Service};
use crate::queue::{Shape, long_running_owner};

impl Ledger {
    /// Returns the services beside which a waiting request cannot fit, if there are any.
    ///
    /// A pod that waits for its own service is a standby replica or part of a rollout, and is not
    /// reported.
    pub fn blocking_services(&self, uid: &Uid) -> Option<BlockingServices> {
        let state = self.requests.get(uid)?.queue_state();
        let shape = self.context.queues.shape(state.queued_in()?)?;
        let mut limits = shape.demand.keys();
        let limit = limits.find(|key| self.context.is_held_by_services(shape, key))?;
        let services = self.services_in(limit, shape)?;
        let is_own = |it: &Service| {
            it.namespace == shape.namespace && Some(&it.name) == shape.workload.as_ref()
        };
        let is_cause = self.context.obstacle(shape, None).is_none() && !services.is_empty();
        (is_cause && !services.iter().any(is_own)).then(|| BlockingServices {
            limit: limit.clone(),
            services,
        })
    }

    /// Returns the services that hold a limit. If the namespace's share blocks the shape, returns
    /// only those of its namespace.
    fn services_in(&self, key: &LimitKey, shape: &Shape) -> Option<BTreeSet<Service>> {
        let (limit, amount) = (self.context.limits.get(key)?, shape.demand.get(key)?);
        let services = limit.retained().filter_map(|(uid, _)| {
            let view = self.requests.get(uid)?.view();
            let owner = long_running_owner(view)?;
            Some(Service {
                namespace: view.namespace.clone(),
                name: owner.name.clone(),
                kind: owner.kind.clone(),
            })
        });
        let mut services: BTreeSet<Service> = services.collect();
        let is_local = |it: &Service| it.namespace == shape.namespace;
        if limit.share_left(&shape.namespace) < amount.held() && services.iter().any(is_local) {
            services.retain(is_local);
        }
        Some(services)
    }
}
