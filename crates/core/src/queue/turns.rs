//! Records the events that reorder queues of equal priority: releases and grants with fair sharing,
//! and timeouts on startup limits. `order.rs` applies them.
//!
//! Nothing here is persisted, so a failover costs one round. Tested in `ledger/tests/startup.rs` and
//! `tests/histories/liveness`.
//!
//! With equal usage, requests are ordered by the later of their arrival and their namespace's last
//! release. Serving the least recent namespace instead would let a stream of new ones starve it. A
//! request for several limits sorts by its namespace's highest usage, so later requests of that
//! namespace could take every turn. Each unpinned grant therefore pins the oldest such request that
//! it overtakes.

use super::{Context, Queues, Shape, ShapeId, ShapeQueue, template_of, workload_of};
use crate::data::{LimitKey, Micros, Name, RequestView};
use crate::limit::Limit;

impl Queues {
    /// Moves a namespace that released slots of a fair-sharing limit behind those that hold as many.
    pub(crate) fn record_release(&mut self, limit: &LimitKey, namespace: &Name, now: Micros) {
        self.update_namespace(limit, namespace, |shape_queue| {
            shape_queue.released_at = now
        });
    }

    /// Moves the other pods from the template of a pod that timed out on a startup limit behind the
    /// requests that are waiting now, because they are likely to time out too.
    pub(crate) fn record_timeout(&mut self, limit: &LimitKey, pod: &RequestView, now: Micros) {
        let Some(template) = template_of(pod) else {
            return;
        };
        let workload = workload_of(pod);
        self.update_namespace(limit, &pod.namespace, |queue| {
            if queue.shape.template.as_ref().map(Name::as_str) == Some(template)
                && queue.shape.workload == workload
            {
                queue.timed_out_at = now;
            }
        });
    }

    /// Updates the queues of one namespace whose shapes include `limit`.
    fn update_namespace(
        &mut self,
        limit: &LimitKey,
        namespace: &Name,
        update: impl Fn(&mut ShapeQueue),
    ) {
        for id in self.by_limit.get(limit).into_iter().flatten() {
            if let Some(shape_queue) = self
                .by_shape
                .get_mut(id)
                .filter(|shape_queue| shape_queue.shape.namespace == *namespace)
            {
                update(shape_queue);
            }
        }
    }
}

impl Context {
    /// Gives an empty queue its namespace's turn. Arrivals are rounded down to seconds, so its first
    /// request could otherwise precede the last release, and overtake the namespace's older requests.
    pub(crate) fn inherit_turn(&mut self, id: ShapeId) {
        let Some(own) = self
            .queues
            .by_shape
            .get(&id)
            .filter(|shape_queue| shape_queue.is_empty())
        else {
            return;
        };
        let releases = self.fair_limits(&own.shape).filter_map(|key| {
            let (_, sibling) = self
                .queues
                .of_limit(key)
                .find(|(_, other)| other.shape.namespace == own.shape.namespace)?;
            Some(sibling.released_at)
        });
        if let Some(latest) = releases.max()
            && let Some(own) = self.queues.by_shape.get_mut(&id)
        {
            own.released_at = latest;
        }
    }

    fn fair_limits<'a>(&'a self, shape: &'a Shape) -> impl Iterator<Item = &'a LimitKey> {
        shape
            .demand
            .keys()
            .filter(|key| self.limits.get(key).is_some_and(Limit::shares_fairly))
    }

    /// Pins the oldest request for several limits that the head of a queue is about to overtake
    /// within their namespace.
    ///
    /// Such a request sorts by its namespace's highest usage, so the namespace's other requests could
    /// take every turn. Only an unpinned grant pins a request, so a turn is worth at most two grants.
    pub(crate) fn pin_bypassed(&mut self, id: ShapeId) {
        let Some(shape) = self.queues.shape(id) else {
            return;
        };
        let Some(granted) = self.queues.head(id) else {
            return;
        };

        let others = self
            .fair_limits(shape)
            .flat_map(|key| self.queues.of_limit(key));
        let bypassed = others.filter_map(|(id, other)| {
            let head = other.queue.first()?;
            let is_bypassed = other.shape.demand.len() > 1
                && other.shape.namespace == shape.namespace
                && head.priority == granted.priority
                && head < granted;
            (is_bypassed && other.bypassed.as_ref() != Some(head)).then_some((head, id))
        });
        let oldest = bypassed.min().map(|(head, id)| (head.clone(), id));
        if let Some((head, other)) = oldest
            && !self.sort_key(id, granted).is_pinned()
            && let Some(shape_queue) = self.queues.by_shape.get_mut(&other)
        {
            shape_queue.bypassed = Some(head);
        }
    }
}
