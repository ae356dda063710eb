//! Maintains the index of the newest request per name (`queue/only_latest.rs`).
//!
//! `request/only_latest.rs` uses the index to decide whether a request is superseded.

use super::Ledger;
use crate::data::Uid;
use crate::queue::QueueState;

impl Ledger {
    /// Updates the index after a request was reconciled.
    ///
    /// If the request is the newest with its name, the others with that name are enqueued. A
    /// request that cannot currently be granted does not supersede others.
    pub(super) fn update_only_latest(&mut self, uid: &Uid) {
        let Some(request) = self.requests.get(uid) else {
            return;
        };
        let can_supersede = match request.queue_state() {
            QueueState::Queued(id, _) | QueueState::Granting(id) => self
                .context
                .queues
                .shape(*id)
                .is_some_and(|shape| !self.context.never_fits(shape)),
            QueueState::NotWaiting => request.was_granted(),
            QueueState::Ineligible(..) | QueueState::Unresolvable(_) => false,
        };
        let key = request.only_latest_key();
        let order = can_supersede.then(|| request.creation_order());
        let others = self.context.only_latest.record(uid, key, order);
        self.work_queue.enqueue_requests(others);
    }
}
