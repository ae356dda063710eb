//! Decides which requests of a client may have a pending claim. A state machine without I/O.
//!
//! A pending claim *covers* a request if it has at least the same priority and needs no more of anything. The controller
//! would grant that claim first, so the request loses nothing by waiting in the process. A request that is not covered
//! might be granted now, and delaying it could stall or deadlock the application.
//!
//! 1. A limit never has more than [`PENDING_MAX`] pending claims.
//! 2. Below that, a request is *eligible* if it is not covered, or if each of its limits has fewer than
//!    [`PIPELINE_DEPTH`] pending claims of at least its priority. Requests are admitted by priority, then by arrival.
//! 3. At the maximum, an eligible request preempts the last pending claim: immediately if that claim has a lower
//!    priority and is covered itself, and otherwise after [`ROTATE_AFTER`] if the request is not covered. Such requests
//!    take turns, while the older claims keep their queue positions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::demand::Demand;
use crate::data::Stamp;

/// The maximum number of pending claims on one limit or lock.
const PENDING_MAX: usize = 32;
/// The number of pending claims that keeps the controller busy. The rest is reserved for requests that differ.
const PIPELINE_DEPTH: usize = 16;
/// How long a claim stays pending before a request that is not covered may preempt it.
pub(super) const ROTATE_AFTER: Duration = Duration::from_secs(1);

/// Identifies a request, and orders it: by priority, then by arrival.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Rank {
    priority: Reverse<i32>,
    ticket: u64,
}

/// The state of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    /// Waiting in the process.
    Queued,
    /// Allowed to have a pending claim.
    Admitted,
    /// Required to withdraw its claim, which counts as pending until then.
    Preempted,
}

#[derive(Debug)]
struct Request {
    demand: Arc<Demand>,
    status: Status,
    admitted_at: Stamp,
    preemptions: u32,
    /// The request that preempted this one.
    successor: Option<Rank>,
}

/// The requests for one limit or lock.
#[derive(Debug, Default)]
struct Window {
    pending: BTreeSet<Rank>,
    /// The first queued request of each demand. If that one is not eligible, neither are those behind it.
    heads: BTreeSet<Rank>,
}

/// All requests of a client that need or have a permit.
#[derive(Debug, Default)]
pub(super) struct AdmissionQueue {
    tickets: u64,
    requests: BTreeMap<Rank, Request>,
    queued: BTreeMap<Arc<Demand>, BTreeSet<Rank>>,
    windows: BTreeMap<String, Window>,
    changed: Vec<Rank>,
}

impl AdmissionQueue {
    /// Adds a request, and admits it if the rules allow that.
    pub(super) fn enqueue(&mut self, demand: Demand, priority: i32, now: Stamp) -> Rank {
        self.tickets += 1;
        let rank = Rank {
            priority: Reverse(priority),
            ticket: self.tickets,
        };
        let shared = self.queued.get_key_value(&demand);
        let demand = shared.map_or_else(|| Arc::new(demand), |(it, _)| Arc::clone(it));
        let request = Request {
            demand: Arc::clone(&demand),
            status: Status::Queued,
            admitted_at: now,
            preemptions: 0,
            successor: None,
        };
        self.requests.insert(rank, request);
        self.set_queued(&demand, rank, true);
        if self.is_admissible(rank, None) {
            self.admit(rank, now);
        }
        self.reconsider(rank, now);
        rank
    }

    /// Removes a request whose claim is no longer pending, or that gave up.
    pub(super) fn remove(&mut self, rank: Rank, now: Stamp) {
        let Some(request) = self.requests.remove(&rank) else {
            return;
        };
        match request.status {
            Status::Queued => self.set_queued(&request.demand, rank, false),
            Status::Admitted | Status::Preempted => {
                self.vacate(&request.demand, rank, request.successor, now);
            }
        }
    }

    /// Moves a preempted request back into the queue, at its original position.
    pub(super) fn requeue(&mut self, rank: Rank, now: Stamp) {
        let Some(request) = self.requests.get_mut(&rank) else {
            return;
        };
        request.status = Status::Queued;
        request.preemptions = request.preemptions.saturating_add(1);
        let (demand, successor) = (Arc::clone(&request.demand), request.successor.take());
        self.set_queued(&demand, rank, true);
        self.vacate(&demand, rank, successor, now);
    }

    /// Applies the preemption rule to the limits of this request. Call it periodically for pending claims.
    pub(super) fn reconsider(&mut self, rank: Rank, now: Stamp) {
        let Some(demand) = self.requests.get(&rank).map(|it| Arc::clone(&it.demand)) else {
            return;
        };
        for key in demand.amounts.keys() {
            self.preempt(key, now);
        }
    }

    /// Returns the state of a request.
    pub(super) fn status(&self, rank: Rank) -> Option<Status> {
        self.requests.get(&rank).map(|request| request.status)
    }

    /// Returns the requests that were admitted or preempted since the last call.
    pub(super) fn take_changed(&mut self) -> Vec<Rank> {
        std::mem::take(&mut self.changed)
    }

    fn vacate(&mut self, demand: &Demand, rank: Rank, successor: Option<Rank>, now: Stamp) {
        self.update_windows(demand, |window| window.pending.remove(&rank));
        if let Some(successor) = successor.filter(|it| self.is_admissible(*it, None)) {
            self.admit(successor, now);
        }
        for key in demand.amounts.keys() {
            while let Some(next) = self.next_admissible(key) {
                self.admit(next, now);
            }
            self.preempt(key, now);
        }
    }

    fn next_admissible(&self, key: &str) -> Option<Rank> {
        let window = self.windows.get(key)?;
        if window.pending.len() >= PENDING_MAX {
            return None;
        }
        let mut heads = window.heads.iter().copied();
        heads.find(|head| self.is_admissible(*head, None))
    }

    fn admit(&mut self, rank: Rank, now: Stamp) {
        let Some(request) = self.requests.get_mut(&rank) else {
            return;
        };
        request.status = Status::Admitted;
        request.admitted_at = now;
        let demand = Arc::clone(&request.demand);
        self.update_windows(&demand, |window| window.pending.insert(rank));
        self.set_queued(&demand, rank, false);
        self.changed.push(rank);
    }

    fn preempt(&mut self, key: &str, now: Stamp) {
        if let Some((victim, successor)) = self.choose_preemption(key, now)
            && let Some(request) = self.requests.get_mut(&victim)
        {
            request.status = Status::Preempted;
            request.successor = Some(successor);
            self.changed.push(victim);
        }
    }

    /// Returns the pending claim to withdraw, and the request to admit in its place.
    fn choose_preemption(&self, key: &str, now: Stamp) -> Option<(Rank, Rank)> {
        let window = self.windows.get(key)?;
        let leaves_soon = |rank| {
            let request = self.requests.get(rank);
            request.is_some_and(|it| it.status == Status::Preempted || it.demand.terms.tries_once)
        };
        if window.pending.len() < PENDING_MAX || window.pending.iter().any(leaves_soon) {
            return None;
        }
        let victim = *window.pending.last()?;
        let heads = window.heads.iter().copied();
        let can_replace = |head: &Rank| self.is_admissible(*head, Some(victim));
        let mut higher = heads.clone().take_while(|it| it.priority < victim.priority);
        if self.is_covered(victim)
            && let Some(head) = higher.find(can_replace)
        {
            return Some((victim, head));
        }
        if now.at_most_since(self.requests.get(&victim)?.admitted_at) < ROTATE_AFTER {
            return None;
        }
        let uncovered = heads.filter(|head| !self.is_covered(*head) && can_replace(head));
        let turns = |head: &Rank| self.requests.get(head).map(|it| it.preemptions);
        Some((victim, uncovered.min_by_key(turns)?))
    }

    /// Returns whether rules 1 and 2 admit this queued request, once the claim `without` is withdrawn.
    fn is_admissible(&self, rank: Rank, without: Option<Rank>) -> bool {
        let has_capacity = |window: &Window| {
            window.pending.len() < PENDING_MAX
                || without.is_some_and(|it| window.pending.contains(&it))
        };
        let is_shallow = |window: &Window| {
            let last = window.pending.iter().nth(PIPELINE_DEPTH - 1);
            last.is_none_or(|it| it.priority > rank.priority)
        };
        self.status(rank) == Some(Status::Queued)
            && self.windows_of(rank).all(has_capacity)
            && (self.windows_of(rank).all(is_shallow) || !self.is_covered(rank))
    }

    fn is_covered(&self, rank: Rank) -> bool {
        let covers = |other: &Rank| {
            let requests = self.requests.get(other).zip(self.requests.get(&rank));
            *other != rank
                && other.priority <= rank.priority
                && requests.is_some_and(|(other, own)| other.demand.is_within(&own.demand))
        };
        let mut pending = self.windows_of(rank).flat_map(|window| &window.pending);
        pending.any(covers)
    }

    fn windows_of(&self, rank: Rank) -> impl Iterator<Item = &Window> {
        let request = self.requests.get(&rank).into_iter();
        let keys = request.flat_map(|it| it.demand.amounts.keys());
        keys.filter_map(|key| self.windows.get(key))
    }

    /// Adds a request to the queue of its demand or removes it, and updates the heads.
    fn set_queued(&mut self, demand: &Arc<Demand>, rank: Rank, is_queued: bool) {
        let queue = self.queued.entry(Arc::clone(demand)).or_default();
        let old = queue.first().copied();
        match is_queued {
            true => queue.insert(rank),
            false => queue.remove(&rank),
        };
        let new = queue.first().copied();
        if new.is_none() {
            self.queued.remove(demand);
        }
        if old != new {
            self.update_windows(demand, |window| {
                window.heads.extend(new);
                old.map(|old| window.heads.remove(&old))
            });
        }
    }

    fn update_windows<T>(&mut self, demand: &Demand, update: impl Fn(&mut Window) -> T) {
        for key in demand.amounts.keys() {
            let window = self.windows.entry(key.clone()).or_default();
            update(window);
            if window.pending.is_empty() && window.heads.is_empty() {
                self.windows.remove(key);
            }
        }
    }
}

#[cfg(test)]
#[path = "queue_tests.rs"]
mod tests;
