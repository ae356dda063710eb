//! Consistent lists of all requests, for recounts: scheduling, results and reuse.

use std::collections::{BTreeMap, BTreeSet};

use super::Ledger;
use super::{CompletedList, ListFreshness};
use crate::data::backoff::retry_delay_after_timeout;
use crate::data::bounds::{LIMIT_WATCH_TIMEOUT, LIST_BURST, LIST_DELAY_FACTOR, LIST_DELAY_MAX};
use crate::data::{Effect, LimitKey, RequestView, Span};
use crate::ledger::timers::Timer;
use crate::limit::{Limit, RecountPhase};

impl Ledger {
    /// Checks whether a new limit can reuse the last list.
    ///
    /// It can if no controller has written to the limit yet and, since that list started, no other
    /// limit has had this name and its family has let no request through.
    pub(super) fn list_freshness(&self, key: &LimitKey, limit: &Limit) -> ListFreshness {
        let Some(CompletedList { at, changed, .. }) = &self.recounts.last_list else {
            return ListFreshness::Stale;
        };
        if limit.was_ever_written() || has_changed(changed, key) {
            return ListFreshness::Stale;
        }

        let now = self.context.now.tick;
        match limit.unwatched_since() {
            None => ListFreshness::Reusable(*at),
            Some(at) if at.after(LIMIT_WATCH_TIMEOUT) > now => {
                ListFreshness::AwaitingWatch(at.after(LIMIT_WATCH_TIMEOUT))
            }
            Some(_) => ListFreshness::Stale,
        }
    }

    /// Starts one consistent list for all limits waiting for one. Returns `true` if a list was
    /// started.
    ///
    /// A list is valid for a limit only if it started after the limit's token floor was durable.
    pub(crate) fn start_listing(&mut self) -> bool {
        let now = self.context.now.tick;
        if self.recounts.listing.is_some() || self.recounts.list_after > now {
            return false;
        }

        // The failed list may have been for requests that the memory quota had rejected.
        let mut wanted = self.take_relist_needed() || self.recounts.list_failures > 0;
        let recounts = &mut self.recounts;
        wanted |= recounts.refresh.is_some();
        recounts.throttled_until.retain(|_, until| *until > now);
        let ticket = recounts.tickets.saturating_add(1);
        for key in std::mem::take(&mut recounts.list_wanted) {
            let Some(limit) = self
                .context
                .limits
                .get_mut(&key)
                .filter(|limit| *limit.recount() == RecountPhase::ListWanted)
            else {
                continue;
            };
            if let Some(until) = recounts.throttled_until.get(&key) {
                self.work_queue.set_timer(*until, Timer::Listing);
                recounts.list_wanted.insert(key);
                continue;
            }
            limit.set_recount(RecountPhase::Listing(ticket));
            recounts.counting.insert(key);
            wanted = true;
        }

        if wanted {
            recounts.tickets = ticket;
            recounts.listing = Some(ticket);
            recounts.list_started = now;
            recounts.changed = Some(BTreeSet::new());
            if let Some(refresh) = &mut recounts.refresh {
                refresh.on_list_started(self.requests.keys());
            }
            self.work_queue
                .enqueue_effect(Effect::ListRequests { ticket });
        }
        wanted
    }

    /// Handles one listed request. It is a real version even if the list later fails, so it needs
    /// no buffering.
    pub(crate) fn on_list_item(&mut self, ticket: u64, view: Box<RequestView>) {
        if self.recounts.listing != Some(ticket) {
            return;
        }
        if let Some(refresh) = &mut self.recounts.refresh {
            refresh.on_listed(&view.uid);
        }

        let is_deleted = !view.is_gate_open() && self.recounts.deleted_claims.contains(&view.uid);
        if !is_deleted {
            self.on_recount_item(view);
        }
    }

    /// Handles the end of a list. Only a complete list advances a recount.
    pub(crate) fn on_requests_listed(&mut self, ticket: u64, listed: Option<Vec<RequestView>>) {
        if self.recounts.listing != Some(ticket) {
            return;
        }
        let is_complete = listed.is_some();
        for view in listed.into_iter().flatten() {
            self.on_list_item(ticket, Box::new(view));
        }

        self.recounts.listing = None;
        self.recounts.deleted_claims.clear();

        let limits = &self.context.limits;
        let is_listed = |limit: &Limit| *limit.recount() == RecountPhase::Listing(ticket);
        let mut keys: Vec<LimitKey> = self
            .recounts
            .counting
            .iter()
            .filter(|key| limits.get(key).is_some_and(is_listed))
            .cloned()
            .collect();
        if !is_complete {
            self.retry_list(keys);
            return;
        }

        self.recounts.list_failures = 0;
        match self
            .recounts
            .refresh
            .take_if(|refresh| refresh.has_started())
        {
            Some(refresh) => keys.extend(self.finish_refresh(refresh)),
            None => self.throttle_lists(),
        }

        let at = self.context.now.tick;
        self.recounts.last_list = self.recounts.changed.take().map(|changed| CompletedList {
            at,
            changed,
            older: BTreeMap::new(),
        });
        for key in keys {
            if let Some(limit) = self.context.limits.get_mut(&key) {
                limit.set_recount(RecountPhase::Listed);
            }
            self.work_queue.enqueue_write(&key);
        }
    }

    /// Delays the next list so that, in the long run, lists take at most a tenth of the time.
    /// Limits created during the delay share the next list.
    fn throttle_lists(&mut self) {
        let now = self.context.now.tick;
        let recounts = &mut self.recounts;
        let elapsed = now.since(recounts.list_started);
        let delay = Span(elapsed.0.saturating_mul(LIST_DELAY_FACTOR));
        recounts.list_spent = recounts.list_spent.max(now).after(delay);
        let ahead = recounts.list_spent.since(now).minus(LIST_BURST);
        recounts.list_after = now.after(ahead.min(LIST_DELAY_MAX));
        self.work_queue
            .set_timer(recounts.list_after, Timer::Listing);
    }

    fn retry_list(&mut self, keys: Vec<LimitKey>) {
        let recounts = &mut self.recounts;
        recounts.list_failures = recounts.list_failures.saturating_add(1);
        let delay = retry_delay_after_timeout(recounts.list_failures, "list");
        recounts.list_after = self.context.now.tick.after(delay);
        self.work_queue
            .set_timer(recounts.list_after, Timer::Listing);
        for key in keys {
            if let Some(limit) = self.context.limits.get_mut(&key) {
                limit.set_recount(RecountPhase::ListWanted);
                recounts.list_wanted.insert(key);
            }
        }
    }
}

/// Returns `true` if `changed` contains the limit or its family.
pub(super) fn has_changed(changed: &BTreeSet<LimitKey>, key: &LimitKey) -> bool {
    let family = key.parent().map(|(family, _)| family);
    changed.contains(key) || family.is_some_and(|family| changed.contains(&family))
}
