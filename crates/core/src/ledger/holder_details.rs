//! Maintains the index of holder details that waiting messages read (`messages/holders.rs`), and
//! reports the stuck holders.
//!
//! A request composes its own timeout message and cannot read other requests, so the details are
//! kept in the context. No decision depends on them.

use std::collections::BTreeMap;

use super::{Ledger, StuckHolders};
use crate::data::{LimitKey, Micros, Stall, Uid};
use crate::messages::HolderDetails;

impl Ledger {
    /// Updates the index after a request was reconciled.
    pub(super) fn update_holder_details(&mut self, uid: &Uid) {
        let now = self.context.now.server;
        let details = self.requests.get(uid).and_then(|request| {
            let stall = request.stuck().map(|(stall, _)| stall);
            HolderDetails::of(
                request.view(),
                stall,
                request.deleted_pod(&self.context),
                now,
            )
        });
        let index = &mut self.context.holder_details;
        match details {
            Some(details) => index.insert(uid.clone(), details),
            None => index.remove(uid),
        };
    }

    /// Records why the pod of a Job or claim is stalled, if it is.
    pub(super) fn record_pod_stall(&mut self, job: &Uid, stall: Option<(Stall, Micros)>) {
        if let Some(request) = self.requests.get_mut(job) {
            request.record_pod_stall(stall);
            self.work_queue.enqueue_request(job);
        }
    }

    /// Returns the stuck holders of each limit and lock, by cause.
    pub fn stuck_holders(&self) -> BTreeMap<(LimitKey, Stall), StuckHolders> {
        let mut groups: BTreeMap<(LimitKey, Stall), StuckHolders> = BTreeMap::new();
        for request in self
            .context
            .holder_details
            .keys()
            .filter_map(|uid| self.requests.get(uid))
        {
            let Some((stall, since)) = request.stuck() else {
                continue;
            };
            for key in request.held() {
                let group = groups
                    .entry((key.clone(), stall))
                    .or_insert(StuckHolders { holders: 0, since });
                group.holders = group.holders.saturating_add(1);
                group.since = group.since.min(since);
            }
        }
        groups
    }
}
