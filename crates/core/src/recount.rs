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

use std::collections::{BTreeMap, BTreeSet};

use super::Ledger;
use super::data::bounds::{
    CHANGED_LIMITS_MAX, GONE_CLAIMS_MAX, RAISES_PER_SECOND, RECOUNT_LOOK_EVERY,
    RECOUNT_RAISES_IN_FLIGHT,
};
use super::data::{Ask, Attempt, LimitKey, Name, RequestView, Span, Tick, Uid, Wants};
use super::limit::{Limit, Purpose, Recount};
use super::request::Request;
use super::timers::Timer;

mod lists;

/// The state shared by all recounts in progress.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Recounts {
    /// The ticket of the consistent list in flight.
    listing: Option<u64>,
    tickets: u64,
    list_failures: u32,
    list_began: Tick,
    /// The time until which the budget for lists is spent.
    list_spent: Tick,
    list_after: Tick,
    /// Limits waiting for a list.
    list_wanted: BTreeSet<LimitKey>,
    /// Limits that have started their list but not finished their recount.
    counting: BTreeSet<LimitKey>,
    /// Limits whose next recount is delayed because the last one raised many attempts.
    rests: BTreeMap<LimitKey, Tick>,
    /// Requests whose attempts are being raised for a recount, by namespace.
    raising: BTreeMap<Name, BTreeSet<Uid>>,
    /// Limits with more attempts to raise than may be in flight, keyed by the namespace that
    /// reached its bound.
    held_up: BTreeMap<Name, BTreeSet<LimitKey>>,
    /// The last list, or `None` if it cannot be reused because events may have been missed since.
    last_list: Option<Listed>,
    /// Limits that may have granted since the in-flight list started and have since been deleted or
    /// changed. `None` if events may have been missed.
    changed: Option<BTreeSet<LimitKey>>,
    /// Waiting claims that were deleted after the in-flight list started. The list may still
    /// include them.
    gone: BTreeSet<Uid>,
}

/// A consistent list that has been processed.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Listed {
    at: Tick,
    /// Limits that may have granted since the list started and have since been deleted or changed.
    changed: BTreeSet<LimitKey>,
}

impl Recounts {
    /// Records that this limit may have granted, and that its name may now refer to a different
    /// limit.
    pub(super) fn note_change(&mut self, key: &LimitKey) {
        let last = self.last_list.as_mut().map(|list| &mut list.changed);
        let mut is_full = false;
        for changed in last.into_iter().chain(&mut self.changed) {
            changed.insert(key.clone());
            is_full |= changed.len() > CHANGED_LIMITS_MAX;
        }
        if is_full {
            self.forget_list();
        }
    }

    /// Invalidates the last list because events may have been missed. Every new limit needs a list
    /// until the next one completes.
    pub(super) fn forget_list(&mut self) {
        self.last_list = None;
        self.changed = None;
        self.gone.clear();
    }

    /// Records that the watch delivered the deletion of a waiting claim.
    pub(super) fn note_gone(&mut self, uid: &Uid) {
        if self.listing.is_some() && self.gone.len() < GONE_CLAIMS_MAX {
            self.gone.insert(uid.clone());
        }
    }
}

/// Whether a new limit can reuse the last list.
enum LastList {
    /// The list is reusable. It was processed at this time, and only older requests matter.
    Suffices(Tick),
    /// The list may become reusable once the watch delivers the limit, and with it all earlier
    /// events. Contains the deadline for that.
    WaitsForWatch(Tick),
    TooOld,
}

impl Ledger {
    /// Advances the recount of a limit. Returns the purpose of its next write, or `None` if it must
    /// not be written yet.
    pub(super) fn step_recount(&mut self, key: &LimitKey) -> Option<Purpose> {
        let Some(limit) = self.context.limits.get(key) else {
            return Some(Purpose::Plain);
        };
        let is_family = limit.spec().is_none_or(|spec| spec.family.is_some());
        if is_family || limit.is_disabled() || limit.set_aside().is_some() {
            return Some(Purpose::Plain);
        }
        let is_raising = match limit.recount() {
            Recount::Done | Recount::ListWanted => {
                self.recounts.counting.remove(key);
                return Some(Purpose::Plain);
            }
            Recount::Listing(_) => return Some(Purpose::Plain),
            Recount::Needed => match self.last_list(key, limit) {
                LastList::TooOld => return Some(Purpose::Floor),
                LastList::WaitsForWatch(until) => {
                    self.work.wake(until, Timer::Limit(key.clone()));
                    return None;
                }
                LastList::Suffices(listed_at) => {
                    self.recounts.counting.insert(key.clone());
                    self.begin_raising(key, Some(listed_at));
                    true
                }
            },
            Recount::Listed => {
                self.begin_raising(key, None);
                true
            }
            Recount::Raising(_) => true,
            Recount::Adopting => false,
        };
        if is_raising && !self.raise_attempts(key) {
            return Some(Purpose::Plain);
        }
        Some(self.adopt_all(key))
    }

    /// Handles the applied write that recorded the token floor of a new limit.
    pub(super) fn floor_written(&mut self, key: &LimitKey) {
        let limit = self.context.limits.get_mut(key);
        if let Some(limit) = limit.filter(|limit| *limit.recount() == Recount::Needed) {
            limit.set_recount(Recount::ListWanted);
            self.recounts.list_wanted.insert(key.clone());
        }
    }

    /// Delays the next recount of a limit to bound the rate of raises.
    ///
    /// Each recount may patch every request waiting for the limit, and the limit's owner can
    /// trigger recounts at will.
    fn rest_from_raising(&mut self, key: &LimitKey, raised: usize) {
        let raised = u64::try_from(raised).unwrap_or(u64::MAX);
        let pause = Span::seconds(raised / RAISES_PER_SECOND);
        if pause > Span(0) {
            let until = self.context.now.tick.after(pause);
            self.recounts.rests.insert(key.clone(), until);
        }
    }

    /// Determines which attempts to raise.
    ///
    /// All listed requests have been reconciled, so the limit's index contains every request that
    /// names it. `listed_at` is set if the limit reuses an earlier list, in which case only
    /// requests from before that time matter.
    fn begin_raising(&mut self, key: &LimitKey, listed_at: Option<Tick>) {
        let waiting = self.to_be_raised(key, listed_at);
        self.rest_from_raising(key, waiting.len());
        if let Some(limit) = self.context.limits.get_mut(key) {
            limit.set_recount(Recount::Raising(waiting));
        }
    }

    /// Returns the requests that name a limit or, for a worker limit, its family.
    fn named_by(&self, key: &LimitKey) -> impl Iterator<Item = (&Uid, &Request)> {
        let family = key.parent().map(|(family, _)| family);
        let keys = [Some(key.clone()), family].into_iter().flatten();
        let limits = keys.filter_map(|key| self.context.limits.get(&key));
        let uids: BTreeSet<&Uid> = limits.flat_map(|limit| limit.named_by()).collect();
        uids.into_iter()
            .filter_map(|uid| Some((uid, &**self.requests.get(uid)?)))
    }

    /// Returns the waiting requests, with their attempts, that may have a grant in flight from a
    /// previous incarnation.
    fn to_be_raised(&self, key: &LimitKey, listed_at: Option<Tick>) -> BTreeMap<Uid, Attempt> {
        let former = self.context.limits.get(key).and_then(Limit::former);
        let former = former.filter(|former| former.narrow);
        let mut waiting = BTreeMap::new();
        for (uid, request) in self.named_by(key) {
            let view = request.view();
            let (Some(attempt), Ask::Wants(wants)) = (view.attempt, &view.ask) else {
                continue;
            };
            let may_go = request.is_waiting()
                && attempt != Attempt::TimedOut
                && self.context.serves(key, &view.namespace);
            if !may_go || !names(view, wants, key) {
                continue;
            }
            let is_older = listed_at.is_none_or(|at| request.first_seen() <= at);
            let told = former
                .is_none_or(|former| former.holders.get(uid).is_some_and(|it| *it >= attempt));
            if wants.ignore_missing || is_older && told {
                waiting.insert(uid.clone(), attempt);
            }
        }
        waiting
    }

    /// Raises the attempts that block a recount, with bounded concurrency per namespace. Returns
    /// `true` if the recount can proceed.
    ///
    /// An attempt that cannot be raised delays the recount by at most `RECOUNT_PATIENCE`, because
    /// one tenant's object must not block a limit. The controller keeps retrying, and does not
    /// grant the request until the raise succeeds.
    fn raise_attempts(&mut self, key: &LimitKey) -> bool {
        let limit = self.context.limits.get_mut(key);
        let recount = limit.map(|limit| limit.set_recount(Recount::Adopting));
        let Some(Recount::Raising(mut left)) = recount else {
            return true;
        };
        // Only requests that are still waiting with the listed attempt need a raise.
        left.retain(|uid, listed| {
            let request = self.requests.get(uid);
            request.is_some_and(|it| it.is_waiting() && it.view().attempt == Some(*listed))
        });
        let mut waits = false;
        for uid in left.keys() {
            waits |= self.wait_for_raise(key, uid);
        }
        if waits {
            if let Some(limit) = self.context.limits.get_mut(key) {
                limit.set_recount(Recount::Raising(left));
            }
            let again = self.context.now.tick.after(RECOUNT_LOOK_EVERY);
            self.work.wake(again, Timer::Limit(key.clone()));
        }
        !waits
    }

    /// Starts raising a request's attempt if its namespace's concurrency bound allows it. Returns
    /// `true` if the recount must wait for the request.
    fn wait_for_raise(&mut self, key: &LimitKey, uid: &Uid) -> bool {
        let now = self.context.now.tick;
        let Some(request) = self.requests.get(uid) else {
            return false;
        };
        if let Some(fails) = request.abort_fails(now) {
            return !fails;
        }
        let namespace = request.view().namespace.clone();
        let raising = self.recounts.raising.entry(namespace.clone()).or_default();
        if raising.len() < RECOUNT_RAISES_IN_FLIGHT {
            raising.insert(uid.clone());
            self.ask(uid, Request::stop_for_recount);
            return true;
        }
        let held_up = self.recounts.held_up.entry(namespace).or_default();
        held_up.insert(key.clone());
        // If every in-flight raise is failing, there is no point in waiting for the namespace's
        // other requests.
        let fails = |other: &Uid| {
            let request = self.requests.get(other);
            request.and_then(|it| it.abort_fails(now)) == Some(true)
        };
        !raising.iter().all(fails)
    }

    /// Resumes the recounts of the limits that a request names, once it no longer blocks them.
    ///
    /// A recount with many more attempts to raise resumes only when half of the in-flight raises
    /// have finished, because each step scans all of its attempts.
    pub(super) fn free_recount(&mut self, uid: &Uid) {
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
            let left = raising.len();
            if raising.is_empty() {
                recounts.raising.remove(namespace);
            }
            let free = RECOUNT_RAISES_IN_FLIGHT.saturating_sub(left);
            if free >= left
                && let Some(held_up) = recounts.held_up.get_mut(namespace)
            {
                for key in std::iter::from_fn(|| held_up.pop_first()).take(free) {
                    self.work.write(&key);
                }
                if held_up.is_empty() {
                    recounts.held_up.remove(namespace);
                }
            }
        }
        let held_up = recounts.held_up.get(namespace);
        let is_held_up = |key: &LimitKey| held_up.is_some_and(|keys| keys.contains(key));
        let named = request.named().iter();
        for key in named.filter(|key| recounts.counting.contains(*key) && !is_held_up(key)) {
            self.work.write(key);
        }
    }

    /// Queues a lease for every running holder that names the limit. Writing these leases completes
    /// the recount.
    fn adopt_all(&mut self, key: &LimitKey) -> Purpose {
        let mut running = 0_usize;
        let mut uncounted = Vec::new();
        for (uid, request) in self.named_by(key) {
            let Some(new) = request.running_lease(key, &self.context) else {
                continue;
            };
            running = running.saturating_add(1);
            let limit = self.context.limits.get(key);
            if !limit.is_some_and(|it| request.is_counted(it, new.lease.attempt, new.lease.amount))
            {
                uncounted.push((uid.clone(), new));
            }
        }
        for (uid, new) in uncounted {
            self.take(&uid, key, new);
        }
        let limit = self.context.limits.get_mut(key);
        if limit.is_none_or(|limit| limit.refuse_running(running)) {
            return Purpose::Plain;
        }
        Purpose::CountRunning
    }
}

/// Returns `true` if the request names this limit, directly or as a worker of a family.
fn names(view: &RequestView, wants: &Wants, key: &LimitKey) -> bool {
    let family = key.parent();
    wants.mentions.iter().any(|mention| {
        mention.limit == *key
            || family.as_ref().is_some_and(|(parent, worker)| {
                mention.limit == *parent && view.labels.values().any(|value| value == worker)
            })
    })
}
