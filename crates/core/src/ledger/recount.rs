//! The recount of a new limit (docs/internals/design.md, section 5.4).
//!
//! A new limit grants nothing until every running holder is counted, and every grant that started
//! under the previous incarnation has completed or is void.
//!
//! | phase | action |
//! |---|---|
//! | `Needed` | a status write records the token floor of the new incarnation |
//! | `ListWanted`, `Listing` | a consistent list, started after that write, reads all pods and claims |
//! | `Listed` | all listed requests are reconciled |
//! | `Raising` | the attempt of every waiting request that names the limit is raised |
//! | `Adopting` | a final status write records all running holders and completes the recount |
//! | `Done` | the limit grants |
//!
//! Raising an attempt voids every in-flight grant based on the previous incarnation, from any
//! controller and of any age, which no timeout could guarantee. If the watch delivered the deletion
//! of the previous incarnation, only requests that it may have granted are raised.
//!
//! A new limit can reuse the last list if no limit with that name has existed since the list
//! started. Only grants from before that list can then be in flight, so only the attempts of older
//! requests are raised. A new worker of a family therefore costs one write, regardless of the
//! number of pods.
//!
//! A recount needs one limit and all requests, so it belongs in neither `limit` nor `request`.
//!
//! In a namespace that the limit does not admit, only the requests in the previous incarnation's
//! last status are raised, so that other tenants cannot delay the recount. A limit that leaves
//! `Disabled` with leases retains its token floor, because the CRD would reject a new one while
//! usage exceeds the slots. The server cannot filter finished pods out of the list, because a phase
//! alone proves nothing.

use std::collections::{BTreeMap, BTreeSet};

use super::Ledger;
use super::timers::Timer;
use crate::data::bounds::{
    CHANGED_LIMITS_MAX, GONE_CLAIMS_MAX, RAISES_PER_SECOND, RECOUNT_POLL_INTERVAL,
    RECOUNT_RAISES_IN_FLIGHT,
};
use crate::data::{Attempt, LimitKey, Name, ParsedRequest, RequestView, Span, Tick, Uid};
use crate::limit::{Limit, RecountPhase, WritePurpose};
use crate::request::Request;

mod lists;
mod refresh;

use refresh::Refresh;

/// The state shared by all recounts in progress.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Recounts {
    /// The ticket of the consistent list in flight.
    listing: Option<u64>,
    tickets: u64,
    list_failures: u32,
    list_started: Tick,
    /// The time until which the budget for lists is spent.
    list_spent: Tick,
    list_after: Tick,
    /// Limits waiting for a list.
    list_wanted: BTreeSet<LimitKey>,
    /// Limits that have started their list but not finished their recount.
    counting: BTreeSet<LimitKey>,
    /// Limits whose next recount is delayed because the last one raised many attempts.
    throttled_until: BTreeMap<LimitKey, Tick>,
    /// Requests whose attempts are being raised for a recount, by namespace.
    raising: BTreeMap<Name, BTreeSet<Uid>>,
    /// Limits with more attempts to raise than may be in flight, keyed by the namespace that
    /// reached its bound.
    blocked: BTreeMap<Name, BTreeSet<LimitKey>>,
    /// The last list, or `None` if it cannot be reused because events may have been missed since.
    last_list: Option<CompletedList>,
    /// Limits that may have granted since the in-flight list started and have since been deleted or
    /// changed. `None` if events may have been missed.
    changed: Option<BTreeSet<LimitKey>>,
    /// Waiting claims that were deleted after the in-flight list started. The list may still
    /// include them.
    deleted_claims: BTreeSet<Uid>,
    /// A new leader's list, from its request until it is complete.
    refresh: Option<Refresh>,
}

/// A consistent list that has been processed.
#[derive(Clone, PartialEq, Eq, Debug)]
struct CompletedList {
    at: Tick,
    /// Limits that may have granted since the list started and have since been deleted or changed.
    changed: BTreeSet<LimitKey>,
    /// For each family whose workers have reused the list, the older requests that are still waiting.
    older: BTreeMap<LimitKey, BTreeSet<Uid>>,
}

impl Recounts {
    /// Records that this limit may have granted, and that its name may now refer to a different
    /// limit.
    pub(super) fn record_change(&mut self, key: &LimitKey) {
        let last = self.last_list.as_mut().map(|list| &mut list.changed);
        let mut is_full = false;
        for changed in last.into_iter().chain(&mut self.changed) {
            changed.insert(key.clone());
            is_full |= changed.len() > CHANGED_LIMITS_MAX;
        }
        if is_full {
            self.invalidate_list();
        }
    }

    /// Invalidates the last list because events may have been missed. Every new limit needs a list
    /// until the next one completes.
    pub(super) fn invalidate_list(&mut self) {
        self.last_list = None;
        self.changed = None;
        self.deleted_claims.clear();
    }

    /// Forgets a finished request, which has referenced these limits.
    pub(super) fn forget(&mut self, uid: &Uid, referenced: &BTreeSet<LimitKey>) {
        let Some(list) = &mut self.last_list else {
            return;
        };
        for key in referenced {
            if let Some(older) = list.older.get_mut(key) {
                older.remove(uid);
            }
        }
    }

    /// Records that the watch delivered the deletion of a waiting claim.
    pub(super) fn on_waiting_claim_deleted(&mut self, uid: &Uid) {
        if self.listing.is_some() && self.deleted_claims.len() < GONE_CLAIMS_MAX {
            self.deleted_claims.insert(uid.clone());
        }
    }
}

/// Whether a new limit can reuse the last list.
enum ListFreshness {
    /// The list is reusable. It was processed at this time, and only older requests matter.
    Reusable(Tick),
    /// The list may become reusable once the watch delivers the limit, and with it all earlier
    /// events. Contains the deadline for that.
    AwaitingWatch(Tick),
    Stale,
}

impl Ledger {
    /// Advances the recount of a limit. Returns the purpose of its next write, or `None` if it must
    /// not be written yet.
    pub(super) fn step_recount(&mut self, key: &LimitKey) -> Option<WritePurpose> {
        let Some(limit) = self.context.limits.get(key) else {
            return Some(WritePurpose::Plain);
        };
        if !limit.can_recount() {
            return Some(WritePurpose::Plain);
        }

        let is_raising = match limit.recount() {
            RecountPhase::Done | RecountPhase::ListWanted => {
                self.recounts.counting.remove(key);
                return Some(WritePurpose::Plain);
            }
            RecountPhase::Listing(_) => return Some(WritePurpose::Plain),
            RecountPhase::Needed => match self.list_freshness(key, limit) {
                ListFreshness::Stale => {
                    if let Some(refresh) = &mut self.recounts.refresh {
                        refresh.on_new_limit(key, limit);
                    }
                    return Some(WritePurpose::Floor);
                }
                ListFreshness::AwaitingWatch(until) => {
                    self.work_queue.set_timer(until, Timer::Limit(key.clone()));
                    return None;
                }
                ListFreshness::Reusable(listed_at) => {
                    self.recounts.counting.insert(key.clone());
                    self.start_raising(key, Some(listed_at));
                    true
                }
            },
            RecountPhase::Listed => {
                self.start_raising(key, None);
                true
            }
            RecountPhase::Raising(_) => true,
            RecountPhase::Adopting => false,
        };
        if is_raising && !self.raise_attempts(key) {
            return Some(WritePurpose::Plain);
        }
        Some(self.adopt_all(key))
    }

    /// Handles the applied write that recorded the token floor of a new limit.
    pub(super) fn on_floor_written(&mut self, key: &LimitKey) {
        if let Some(limit) = self
            .context
            .limits
            .get_mut(key)
            .filter(|limit| *limit.recount() == RecountPhase::Needed)
        {
            limit.set_recount(RecountPhase::ListWanted);
            self.recounts.list_wanted.insert(key.clone());
        }
    }

    /// Delays the next recount of a limit to bound the rate of raises.
    ///
    /// Each recount may patch every request waiting for the limit, and the limit's owner can
    /// trigger recounts at will.
    fn throttle_raises(&mut self, key: &LimitKey, raised: usize) {
        let raised = u64::try_from(raised).unwrap_or(u64::MAX);
        let delay = Span::seconds(raised / RAISES_PER_SECOND);
        if delay > Span(0) {
            let until = self.context.now.tick.after(delay);
            self.recounts.throttled_until.insert(key.clone(), until);
        }
    }

    /// Determines which attempts to raise.
    ///
    /// All listed requests have been reconciled, so the limit's index contains every request that
    /// names it. `listed_at` is set if the limit reuses an earlier list, in which case only
    /// requests from before that time matter.
    fn start_raising(&mut self, key: &LimitKey, listed_at: Option<Tick>) {
        let in_family = self.family_requests(key, listed_at);
        let waiting = self.attempts_to_raise(key, &in_family, listed_at);
        self.throttle_raises(key, waiting.len());
        if let Some(limit) = self.context.limits.get_mut(key) {
            limit.set_recount(RecountPhase::Raising(waiting));
        }
    }

    /// Returns the requests of a worker's family that an earlier `podLabel` may have sent to it.
    ///
    /// A family is unchanged since any list that its worker reuses, so only requests that are older
    /// than that list can have used another label.
    fn family_requests(&mut self, key: &LimitKey, listed_at: Option<Tick>) -> BTreeSet<Uid> {
        let Some((family, _)) = key.parent() else {
            return BTreeSet::new();
        };
        let limit = self.context.limits.get(&family);
        let all = || {
            limit
                .into_iter()
                .flat_map(Limit::named_by)
                .cloned()
                .collect()
        };
        let is_family = self.context.limits.family(&family).is_some();
        let list = self.recounts.last_list.as_mut();
        let Some(list) = list.filter(|_| is_family && listed_at.is_some()) else {
            return all();
        };

        let older = list.older.entry(family).or_insert_with(all);
        older.retain(|uid| {
            self.requests
                .get(uid)
                .is_some_and(|request| request.is_waiting() && request.first_seen() <= list.at)
        });
        older.clone()
    }

    /// Returns the requests that name a limit, and `others`.
    fn named_by<'a>(
        &'a self,
        key: &LimitKey,
        others: impl Iterator<Item = &'a Uid>,
    ) -> Vec<(&'a Uid, &'a Request)> {
        let limit = self.context.limits.get(key);
        let own = limit.into_iter().flat_map(Limit::named_by);
        let uids: BTreeSet<&Uid> = own.chain(others).collect();
        uids.into_iter()
            .filter_map(|uid| Some((uid, &**self.requests.get(uid)?)))
            .collect()
    }

    /// Returns the waiting requests, with their attempts, that may have a grant in flight from a
    /// previous incarnation.
    fn attempts_to_raise(
        &self,
        key: &LimitKey,
        in_family: &BTreeSet<Uid>,
        listed_at: Option<Tick>,
    ) -> BTreeMap<Uid, Attempt> {
        let tombstone = self.context.limits.get(key).and_then(Limit::tombstone);
        let is_exhaustive = tombstone.is_some_and(|tombstone| tombstone.is_exhaustive);
        let mut waiting = BTreeMap::new();
        for (uid, request) in self.named_by(key, in_family.iter()) {
            let view = request.view();
            let Some(attempt) = view.attempt else {
                continue;
            };
            let Ok(wants) = &view.parsed else {
                continue;
            };

            let had_lease = tombstone.is_some_and(|tombstone| {
                tombstone
                    .holders
                    .get(uid)
                    .is_some_and(|recorded| *recorded >= attempt)
            });
            // The previous incarnation may have admitted a namespace that this one does not.
            let is_served = had_lease || self.context.serves(key, &view.namespace);
            let is_grantable = request.is_waiting() && attempt != Attempt::TimedOut && is_served;
            if !is_grantable || !names_limit(view, wants, key) {
                continue;
            }

            let is_older = listed_at.is_none_or(|at| request.first_seen() <= at);
            let maybe_granted = had_lease || !is_exhaustive;
            if wants.ignore_missing || (is_older && maybe_granted) {
                waiting.insert(uid.clone(), attempt);
            }
        }
        waiting
    }

    /// Raises the attempts that block a recount, with bounded concurrency per namespace. Returns
    /// `true` if the recount can proceed.
    ///
    /// An attempt that cannot be raised delays the recount by at most `RECOUNT_RAISE_TIMEOUT`,
    /// because one tenant's object must not block a limit. The controller keeps retrying, and does
    /// not grant the request until the raise succeeds.
    fn raise_attempts(&mut self, key: &LimitKey) -> bool {
        let recount = self
            .context
            .limits
            .get_mut(key)
            .map(|limit| limit.set_recount(RecountPhase::Adopting));
        let Some(RecountPhase::Raising(mut remaining)) = recount else {
            return true;
        };

        // Only requests that are still waiting with the listed attempt need a raise.
        remaining.retain(|uid, listed| {
            self.requests.get(uid).is_some_and(|request| {
                request.is_waiting() && request.view().attempt == Some(*listed)
            })
        });
        let mut must_wait = false;
        for uid in remaining.keys() {
            must_wait |= self.wait_for_raise(key, uid);
        }
        if must_wait {
            if let Some(limit) = self.context.limits.get_mut(key) {
                limit.set_recount(RecountPhase::Raising(remaining));
            }
            let next_check = self.context.now.tick.after(RECOUNT_POLL_INTERVAL);
            self.work_queue
                .set_timer(next_check, Timer::Limit(key.clone()));
        }
        !must_wait
    }

    /// Starts raising a request's attempt if its namespace's concurrency bound allows it. Returns
    /// `true` if the recount must wait for the request.
    fn wait_for_raise(&mut self, key: &LimitKey, uid: &Uid) -> bool {
        let now = self.context.now.tick;
        let Some(request) = self.requests.get(uid) else {
            return false;
        };
        if let Some(fails) = request.is_abort_stuck(now) {
            return !fails;
        }

        let namespace = request.view().namespace.clone();
        let raising = self.recounts.raising.entry(namespace.clone()).or_default();
        if raising.len() < RECOUNT_RAISES_IN_FLIGHT {
            raising.insert(uid.clone());
            self.with_request(uid, Request::stop_for_recount);
            return true;
        }

        self.recounts
            .blocked
            .entry(namespace)
            .or_default()
            .insert(key.clone());
        // If every in-flight raise is failing, there is no point in waiting for the namespace's
        // other requests.
        let fails = |other: &Uid| {
            self.requests
                .get(other)
                .and_then(|request| request.is_abort_stuck(now))
                == Some(true)
        };
        !raising.iter().all(fails)
    }

    /// Resumes the recounts of the limits that a request names, once it no longer blocks them.
    ///
    /// A recount with many more attempts to raise resumes only when half of the in-flight raises
    /// have finished, because each step scans all of its attempts.
    pub(super) fn unblock_recounts(&mut self, uid: &Uid) {
        let recounts = &mut self.recounts;
        if recounts.counting.is_empty() && recounts.raising.is_empty() {
            return;
        }
        let Some(request) = self.requests.get(uid) else {
            return;
        };

        let namespace = &request.view().namespace;
        if let Some(raising) = recounts.raising.get_mut(namespace) {
            raising.remove(uid);
            let remaining = raising.len();
            if raising.is_empty() {
                recounts.raising.remove(namespace);
            }
            let free = RECOUNT_RAISES_IN_FLIGHT.saturating_sub(remaining);
            if free >= remaining
                && let Some(blocked) = recounts.blocked.get_mut(namespace)
            {
                for key in std::iter::from_fn(|| blocked.pop_first()).take(free) {
                    self.work_queue.enqueue_write(&key);
                }
                if blocked.is_empty() {
                    recounts.blocked.remove(namespace);
                }
            }
        }

        let blocked = recounts.blocked.get(namespace);
        let is_blocked = |key: &LimitKey| blocked.is_some_and(|keys| keys.contains(key));
        for key in request
            .referenced()
            .iter()
            .filter(|key| recounts.counting.contains(*key) && !is_blocked(key))
        {
            self.work_queue.enqueue_write(key);
        }
    }

    /// Queues a lease for every running holder that names the limit. Writing these leases completes
    /// the recount.
    fn adopt_all(&mut self, key: &LimitKey) -> WritePurpose {
        let mut running = 0_usize;
        let mut uncounted = Vec::new();
        // A holder names every limit in which it counts, unless it could not be reconciled.
        for (uid, request) in self.named_by(key, self.loop_guard.suspended_requests()) {
            let Some(new) = request.running_lease(key, &self.context) else {
                continue;
            };
            running = running.saturating_add(1);
            if !self
                .context
                .limits
                .get(key)
                .is_some_and(|limit| request.is_counted_as(limit, &new.lease))
            {
                uncounted.push((uid.clone(), new));
            }
        }

        for (uid, new) in uncounted {
            self.queue_lease(&uid, key, new);
        }
        if self
            .context
            .limits
            .get_mut(key)
            .is_none_or(|limit| limit.report_if_too_many_running(running))
        {
            return WritePurpose::Plain;
        }
        WritePurpose::CountRunning
    }
}

/// Returns `true` if the request names this limit, directly or as a worker of a family, or if it
/// names a worker that this limit had while it was a family.
fn names_limit(view: &RequestView, wants: &ParsedRequest, key: &LimitKey) -> bool {
    let family = key.parent();
    wants.mentions.iter().any(|mention| {
        mention.limit == *key
            || mention
                .limit
                .parent()
                .is_some_and(|(parent, _)| parent == *key)
            || family.as_ref().is_some_and(|(parent, worker)| {
                let mut labels = view.labels.iter();
                mention.limit == *parent
                    && labels.any(|(label, _)| view.worker(label) == Some(worker.as_str()))
            })
    })
}
