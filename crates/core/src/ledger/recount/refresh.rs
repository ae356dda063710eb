//! A new leader's list of all requests, which starts before any recount needs it.
//!
//! A follower does not relist, so this list repairs the events that it missed. A limit that is
//! created during the list shares it, on the same conditions as a limit that reuses it afterwards.

use std::collections::BTreeSet;

use super::Ledger;
use super::lists::has_changed;
use crate::data::bounds::{CHANGED_LIMITS_MAX, RECHECK_EVERY};
use crate::data::{LimitKey, Uid};
use crate::limit::{Limit, RecountPhase};

/// The progress of a new leader's list.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Refresh {
    /// The requests that were tracked when the list started, and that it has not delivered. `None`
    /// until it starts.
    unlisted: Option<BTreeSet<Uid>>,
    /// Limits that no controller had written when their recount began.
    unwritten: BTreeSet<LimitKey>,
}

impl Refresh {
    pub(super) fn has_started(&self) -> bool {
        self.unlisted.is_some()
    }

    pub(super) fn on_list_started<'a>(&mut self, tracked: impl Iterator<Item = &'a Uid>) {
        self.unlisted = Some(tracked.cloned().collect());
    }

    pub(super) fn on_listed(&mut self, uid: &Uid) {
        if let Some(unlisted) = &mut self.unlisted {
            unlisted.remove(uid);
        }
    }

    /// Records that a limit is about to write its token floor.
    pub(super) fn on_new_limit(&mut self, key: &LimitKey, limit: &Limit) {
        if limit.was_ever_written() {
            self.unwritten.remove(key);
        } else if self.unwritten.len() < CHANGED_LIMITS_MAX {
            self.unwritten.insert(key.clone());
        }
    }
}

impl Ledger {
    /// Requests a new leader's list.
    pub(in crate::ledger) fn refresh_requests(&mut self) {
        self.recounts.refresh.get_or_insert_default();
    }

    /// Handles the end of a new leader's list. Returns the limits that were waiting for the next
    /// list, and can use this one instead.
    pub(super) fn finish_refresh(&mut self, refresh: Refresh) -> Vec<LimitKey> {
        // The watch usually delivers the deletion first, and with it the request's final state.
        let read_at = self.context.now.tick.after(RECHECK_EVERY);
        for uid in refresh.unlisted.iter().flatten() {
            if self
                .requests
                .get_mut(uid)
                .is_some_and(|request| request.schedule_presence_read(read_at))
            {
                self.work_queue.enqueue_request(uid);
            }
        }

        let mut sharing = Vec::new();
        for key in refresh.unwritten {
            if self.can_share_list(&key) {
                self.recounts.list_wanted.remove(&key);
                self.recounts.counting.insert(key.clone());
                sharing.push(key);
            }
        }
        sharing
    }

    /// Returns `true` if the limit is waiting for a list, and no other limit has had its name since
    /// the current list started.
    fn can_share_list(&self, key: &LimitKey) -> bool {
        let Some(changed) = &self.recounts.changed else {
            return false;
        };
        let Some(limit) = self.context.limits.get(key) else {
            return false;
        };
        *limit.recount() == RecountPhase::ListWanted
            && limit.unwatched_since().is_none()
            && !has_changed(changed, key)
            && !self.recounts.throttled_until.contains_key(key)
    }
}
