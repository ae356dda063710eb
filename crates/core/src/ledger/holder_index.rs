//! Maintains the index of holders on which reservations depend (`queue/holders.rs`).

use super::Ledger;
use crate::data::{Amount, LimitKey, Uid};
use crate::limit::Limit;
use crate::queue::{Holder, Holding, QueueState, long_running_owner};
use crate::request::Request;

impl Ledger {
    /// Updates the index after a request's actions were applied.
    pub(super) fn update_holder_index(&mut self, uid: &Uid) {
        let request = self.requests.get(uid);
        if request.is_some_and(|request| self.is_indexed(request)) {
            return;
        }

        let previous = self.context.holder_index.remove(uid);
        let Some(request) = request else { return };
        let holdings: Vec<Holding> = self.holdings(request).collect();
        if holdings.is_empty() {
            return;
        }

        // Both can end a reservation although no slot was released.
        for holding in &holdings {
            if holding.is_long_running || previous.is_some() {
                self.work_queue.enqueue_pass(&holding.limit);
            }
        }

        let limits = &self.context.limits;
        let lease = |holding: &Holding| limits.get(&holding.limit)?.lease(uid);
        let lease = holdings.iter().find_map(lease);
        let granted_at = lease.map_or(self.context.now.server, |lease| lease.granted_at);
        let holder = Holder {
            namespace: request.view().namespace.clone(),
            rank: request.rank(),
            holdings,
        };
        self.context.holder_index.insert(holder, granted_at);
    }

    /// Returns whether the index reflects the current state of a request.
    pub(super) fn is_indexed(&self, request: &Request) -> bool {
        let mut holdings = self.holdings(request);
        match self.context.holder_index.get(&request.view().uid) {
            Some(indexed) => {
                indexed.rank == request.rank() && holdings.eq(indexed.holdings.iter().cloned())
            }
            None => holdings.next().is_none(),
        }
    }

    /// Iterates over the demand of a grant in progress, or else over the request's retained leases.
    fn holdings<'a>(&'a self, request: &'a Request) -> impl Iterator<Item = Holding> + 'a {
        let view = request.view();
        let (shape, held) = match request.queue_state() {
            QueueState::Granting(id) => (self.context.queues.shape(*id), None),
            QueueState::NotWaiting
            | QueueState::Queued(..)
            | QueueState::Ineligible(..)
            | QueueState::Unresolvable(_) => (None, Some(request.held().iter())),
        };
        let planned = shape
            .into_iter()
            .flat_map(|shape| &shape.demand)
            .map(|(key, amount)| (key, Some(*amount)));
        let held = held.into_iter().flatten();
        let holding = |(key, planned): (&LimitKey, Option<Amount>)| {
            let limit: &Limit = self.context.limits.existing(key)?;
            let amount = planned.or_else(|| limit.retained_amount(&view.uid))?;
            let lasts = !amount.is_rate() && !limit.is_startup_limit();
            Some(Holding {
                limit: key.clone(),
                slots: amount.slots(),
                is_long_running: lasts && long_running_owner(view).is_some(),
            })
        };
        planned
            .chain(held.map(|key| (key, None)))
            .filter_map(holding)
    }
}
