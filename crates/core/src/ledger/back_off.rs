//! Starts and ends the suspension of rate limits by back-off claims (docs/internals/design.md 5.6).
//!
//! `queue/back_offs.rs` decides which requests a back-off suspends. Tested in
//! `limit/rate/tests/back_off.rs`.
//!
//! When a back-off ends, the level rises to fill the free slots, because a burst could trigger the
//! next one. A failover before the next status write loses that increase, which permits one burst
//! within the rate's bound. If the caller's namespace has a maximum, only that namespace is suspended
//! and the level is unchanged, so a tenant gains nothing beyond its share.

use super::Ledger;
use crate::data::Uid;
use crate::queue::BackOffScope;

impl Ledger {
    /// Updates the index of back-offs after a request was reconciled.
    pub(super) fn update_back_off(&mut self, uid: &Uid) {
        let Some(back_off) = self
            .requests
            .get(uid)
            .and_then(|request| request.granted_back_off())
        else {
            return self.end_back_off(uid);
        };
        if self.context.back_offs.contains(uid) {
            return;
        }
        for key in &back_off.limits {
            // The holders include the allotments, which are recalled.
            let holders = self
                .context
                .limits
                .get(key)
                .into_iter()
                .flat_map(|limit| limit.holders().cloned());
            self.work_queue.enqueue_requests(holders);
        }
        self.context.back_offs.insert(uid, back_off);
    }

    /// Resumes the limits that this claim suspended, if any.
    pub(super) fn end_back_off(&mut self, uid: &Uid) {
        let Some(back_off) = self.context.back_offs.remove(uid) else {
            return;
        };
        for key in &back_off.limits {
            // A burst could trigger the next back-off. But the level is shared by all namespaces,
            // so a back-off within one share leaves it unchanged.
            if self.context.back_off_scope(key, &back_off.namespace) == BackOffScope::All
                && let Some(limit) = self.context.limits.get_mut(key)
            {
                limit.request_fill();
            }
            self.work_queue.enqueue_limit(key);
        }
    }
}
