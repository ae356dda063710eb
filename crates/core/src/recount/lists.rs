//! Consistent lists of all requests, for recounts: scheduling, results and reuse.

use std::collections::BTreeSet;

use super::{LastList, Listed};
use crate::Ledger;
use crate::data::backoff::back_off_unanswered;
use crate::data::bounds::{LIST_BURST, LIST_PAUSE_FACTOR, LIST_PAUSE_MAX, WATCH_PATIENCE};
use crate::data::{Effect, LimitKey, RequestView, Span};
use crate::limit::{Limit, Recount};
use crate::timers::Timer;

impl Ledger {
    /// Checks whether a new limit can reuse the last list.
    ///
    /// It can if no controller has written to the limit yet and, since that list started, no other
    /// limit has had this name and its family has let no request through.
    pub(super) fn last_list(&self, key: &LimitKey, limit: &Limit) -> LastList {
        let Some(Listed { at, changed }) = &self.recounts.last_list else {
            return LastList::TooOld;
        };
        let family = key.parent().map(|(family, _)| family);
        let mut keys = [Some(key), family.as_ref()].into_iter().flatten();
        if limit.was_ever_written() || keys.any(|key| changed.contains(key)) {
            return LastList::TooOld;
        }
        let now = self.context.now.tick;
        match limit.came_at() {
            None => LastList::Suffices(*at),
            Some(at) if at.after(WATCH_PATIENCE) > now => {
                LastList::WaitsForWatch(at.after(WATCH_PATIENCE))
            }
            Some(_) => LastList::TooOld,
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
        let mut wanted = self.has_room_again();
        let recounts = &mut self.recounts;
        recounts.rests.retain(|_, until| *until > now);
        let ticket = recounts.tickets.saturating_add(1);
        for key in std::mem::take(&mut recounts.list_wanted) {
            let limit = self.context.limits.get_mut(&key);
            let Some(limit) = limit.filter(|limit| *limit.recount() == Recount::ListWanted) else {
                continue;
            };
            if let Some(until) = recounts.rests.get(&key) {
                self.work.wake(*until, Timer::Listing);
                recounts.list_wanted.insert(key);
                continue;
            }
            limit.set_recount(Recount::Listing(ticket));
            recounts.counting.insert(key);
            wanted = true;
        }
        if wanted {
            recounts.tickets = ticket;
            recounts.listing = Some(ticket);
            recounts.list_began = now;
            recounts.changed = Some(BTreeSet::new());
            self.work.effect(Effect::ListRequests { ticket });
        }
        wanted
    }

    pub(crate) fn requests_listed(&mut self, ticket: u64, listed: Option<Vec<RequestView>>) {
        if self.recounts.listing != Some(ticket) {
            return;
        }
        self.recounts.listing = None;
        let gone = std::mem::take(&mut self.recounts.gone);
        let limits = &self.context.limits;
        let is_listed = |limit: &Limit| *limit.recount() == Recount::Listing(ticket);
        let counting = self.recounts.counting.iter();
        let keys: Vec<LimitKey> = counting
            .filter(|key| limits.get(key).is_some_and(is_listed))
            .cloned()
            .collect();
        let Some(listed) = listed else {
            self.list_again(keys);
            return;
        };
        self.recounts.list_failures = 0;
        self.rest_from_listing();
        let at = self.context.now.tick;
        let changed = self.recounts.changed.take();
        self.recounts.last_list = changed.map(|changed| Listed { at, changed });
        let is_there = |view: &RequestView| view.is_gate_open() || !gone.contains(&view.uid);
        for view in listed.into_iter().filter(is_there) {
            self.request_listed(Box::new(view));
        }
        for key in keys {
            if let Some(limit) = self.context.limits.get_mut(&key) {
                limit.set_recount(Recount::Listed);
            }
            self.work.write(&key);
        }
    }

    /// Delays the next list so that, in the long run, lists take at most a tenth of the time.
    /// Limits created during the delay share the next list.
    fn rest_from_listing(&mut self) {
        let now = self.context.now.tick;
        let recounts = &mut self.recounts;
        let took = now.since(recounts.list_began);
        let pause = Span(took.0.saturating_mul(LIST_PAUSE_FACTOR));
        recounts.list_spent = recounts.list_spent.max(now).after(pause);
        let ahead = recounts.list_spent.since(now).minus(LIST_BURST);
        recounts.list_after = now.after(ahead.min(LIST_PAUSE_MAX));
        self.work.wake(recounts.list_after, Timer::Listing);
    }

    fn list_again(&mut self, keys: Vec<LimitKey>) {
        let recounts = &mut self.recounts;
        recounts.list_failures = recounts.list_failures.saturating_add(1);
        let pause = back_off_unanswered(recounts.list_failures, "list");
        recounts.list_after = self.context.now.tick.after(pause);
        self.work.wake(recounts.list_after, Timer::Listing);
        for key in keys {
            if let Some(limit) = self.context.limits.get_mut(&key) {
                limit.set_recount(Recount::ListWanted);
                recounts.list_wanted.insert(key);
            }
        }
    }
}
