//! Maintains the index of the newest request per name (`queue/only_latest.rs`).
//!
//! `request/only_latest.rs` uses the index to decide whether a request is superseded.

use super::Ledger;
use super::data::Uid;
use super::queue::Place;

impl Ledger {
    /// Updates the index after a request was reconciled.
    ///
    /// If the request is the newest with its name, the others with that name are enqueued. A
    /// request that cannot currently be granted does not supersede others.
    pub(super) fn note_newest(&mut self, uid: &Uid) {
        let Some(request) = self.requests.get(uid) else {
            return;
        };
        let counts = match request.place() {
            Place::Queued(id, _) | Place::Granting(id) => {
                let shape = self.context.queues.shape(*id);
                shape.is_some_and(|shape| !self.context.never_fits(shape))
            }
            Place::NotWaiting => request.was_granted(),
            Place::Ineligible(..) | Place::Unresolvable(_) => false,
        };
        let subject = request.subject();
        let came = counts.then(|| request.came());
        let others = self.context.newest.note(uid, subject, came);
        self.work.requests(others);
    }
}
