//! Decides which workers need a limit.
//!
//! A running holder always keeps its worker active, and so does a waiting request. Tested in
//! `tests/workers.rs`.

use super::Ledger;
use crate::data::LimitKey;
use crate::limit::Limit;

impl Ledger {
    /// Returns `true` if a limit must be created or retained for the requests that name it.
    pub(super) fn is_needed(&self, key: &LimitKey) -> bool {
        self.context.queues.is_wanted(key) || self.is_busy_worker(key)
    }

    /// Returns `true` if a holder is running on this worker, and the family counts its holders.
    pub(super) fn is_busy_worker(&self, key: &LimitKey) -> bool {
        let limits = &self.context.limits;
        let Some(worker) = limits.get(key) else {
            return false;
        };
        if worker.exists() && !worker.is_worker_limit() {
            return false;
        }

        let requests = worker
            .named_by()
            .iter()
            .filter_map(|uid| self.requests.get(uid));
        let mut holders = requests.filter(|request| request.view().is_gate_open());
        holders.any(|holder| {
            limits.parent_family(key).is_some_and(|(family, _)| {
                !limits.get(&family).is_some_and(Limit::is_disabled)
                    && holder.runs_on_worker(key, &family, &self.context)
            })
        })
    }

    /// Enqueues a worker that a holder without a lease has started or stopped referencing.
    pub(super) fn enqueue_if_leaseless_worker(&mut self, key: &LimitKey) {
        let limits = &self.context.limits;
        if limits
            .get(key)
            .is_none_or(|limit| limit.holders().len() == 0)
            && let Some((family, _)) = limits.parent_family(key)
        {
            self.work_queue.write(key);
            self.work_queue.write(&family);
        }
    }
}
