//! Decides which requests of a client may have a pending claim. A state machine without I/O.
//!
//! A pending claim *covers* a request if it has at least the same priority and needs no more of anything. The controller
//! would grant that claim first, so the request loses nothing by waiting in the process. A request that is not covered
//! might be granted now, and delaying it could stall or deadlock the application.
//!
//! 1. A limit never has more than [`PENDING_MAX`] pending claims in its *window*.
//! 2. A request is *eligible* if it is not covered, or if each of its windows has fewer than [`PIPELINE_DEPTH`] claims
//!    ahead of it. Requests are admitted by priority, then by arrival.
//! 3. The last position of a window goes to its first eligible request, even if that request's other windows are full.
//!    The request is then *promoted*: it has the next position in each of them, so later requests cannot starve it.
//! 4. In a full window, an eligible request is promoted and preempts the last pending claim: immediately if that claim
//!    has a lower priority and is covered itself, and otherwise after [`ROTATE_AFTER`] if the request is not covered.
//!    Such requests take turns, while the older claims keep their queue positions.
//! 5. If a try-once claim times out, so do the identical requests that were waiting before it was admitted.
//!    Such requests are eligible only at the [pace](super::pacing) of their demand.
//! 6. Once the controller has named the limit that blocks a claim, the claim is *parked* in its other windows, where it has
//!    no position. It counts there only as being ahead of the requests that a parked claim covers, so that each
//!    blocked demand does not get a whole pipeline.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::demand::Demand;
use super::pacing::{FIRST_PROBES_MAX, Pace, Pacing};
use crate::data::Stamp;

/// The maximum number of pending claims on one limit or lock.
const PENDING_MAX: usize = 32;
/// The number of pending claims that keeps the controller busy. The rest is reserved for requests that differ.
const PIPELINE_DEPTH: usize = 16;
/// The maximum number of claims that are parked in one window. Further claims keep their positions, and take turns.
const PARKED_MAX: usize = 4_096;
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
    /// Counted in its windows, and admitted once each has a position for it.
    Promoted,
    /// Allowed to have a pending claim.
    Admitted,
    /// Required to withdraw its claim, which counts as pending until then.
    Preempted,
    /// Failed by the result of an identical try-once request.
    Full,
}

#[derive(Debug)]
struct Request {
    demand: Arc<Demand>,
    status: Status,
    /// A reading of the monotonic clock. It precedes the ticket if an earlier attempt has waited.
    waiting_since: Duration,
    admitted_at: Stamp,
    /// The last ticket that had been issued at that time.
    admitted_after: u64,
    preemptions: u32,
}

/// The requests for one limit or lock.
#[derive(Debug, Default)]
struct Window {
    /// The requests that are promoted, admitted or preempted.
    pending: BTreeSet<Rank>,
    /// The requests whose claims are blocked by another limit.
    parked: BTreeSet<Rank>,
    /// The promoted requests, in the order of their promotion. All windows agree on it, so they cannot deadlock.
    promoted: Vec<Rank>,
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
    pacing: Pacing,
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
        let demand = shared.map_or_else(|| Arc::new(demand), |(existing, _)| Arc::clone(existing));
        let request = Request {
            demand: Arc::clone(&demand),
            status: Status::Queued,
            waiting_since: now.monotonic,
            admitted_at: now,
            admitted_after: 0,
            preemptions: 0,
        };
        self.requests.insert(rank, request);
        self.set_queued(&demand, rank, true);

        let is_head = self
            .windows_of(rank)
            .all(|window| window.heads.contains(&rank));
        if is_head && self.is_eligible(rank, now) && self.has_positions(rank) {
            self.promote(rank, now);
        }
        self.reconsider(rank, now);
        rank
    }

    /// Records that a request had already waited when it was added.
    pub(super) fn backdate(&mut self, rank: Rank, waited: Duration) {
        if let Some(request) = self.requests.get_mut(&rank) {
            request.waiting_since = request.waiting_since.saturating_sub(waited);
        }
    }

    /// Removes a request whose claim is no longer pending, or that gave up.
    pub(super) fn remove(&mut self, rank: Rank, now: Stamp) {
        let Some(request) = self.requests.remove(&rank) else {
            return;
        };

        match request.status {
            Status::Queued => self.set_queued(&request.demand, rank, false),
            Status::Promoted | Status::Admitted | Status::Preempted => {
                self.vacate(&request.demand, rank, now);
            }
            Status::Full => {}
        }
    }

    /// Applies rule 5 after the controller timed out the claim of this request. Returns the requests that fail with it.
    pub(super) fn report_full(&mut self, rank: Rank) -> Vec<Rank> {
        let Some(request) = self
            .requests
            .get(&rank)
            .filter(|request| request.demand.terms.tries_once)
        else {
            return Vec::new();
        };

        let was_waiting = |other: &Rank| {
            let since = self
                .requests
                .get(other)
                .map(|earlier| earlier.waiting_since);
            other.ticket <= request.admitted_after
                || since.is_some_and(|since| since < request.admitted_at.monotonic)
        };

        let demand = Arc::clone(&request.demand);
        let failed: Vec<Rank> = self
            .queued
            .get(&demand)
            .into_iter()
            .flatten()
            .copied()
            .filter(|other| other.priority >= rank.priority && was_waiting(other))
            .collect();
        self.pacing
            .on_refusal(&demand, request.admitted_at.monotonic);
        for rank in &failed {
            self.set_queued(&demand, *rank, false);
            self.set_status(*rank, Status::Full);
        }
        self.changed.extend(self.head_of(&demand));
        failed
    }

    /// Records that the claim of this request was granted, which ends the pacing of its demand.
    pub(super) fn report_granted(&mut self, rank: Rank) {
        if let Some(request) = self.requests.get(&rank)
            && request.demand.terms.tries_once
        {
            self.pacing.on_grant(&request.demand);
        }
    }

    /// Admits this request if it was waiting for its pace. Returns when to call this again, if it still is.
    pub(super) fn poll_pace(&mut self, rank: Rank, now: Stamp) -> Option<Duration> {
        let demand = Arc::clone(&self.requests.get(&rank)?.demand);
        let Pace::NotBefore(next) = self.pacing.of(&demand) else {
            return None;
        };
        if self.head_of(&demand) != Some(rank) {
            return None;
        }

        if now.monotonic >= next {
            self.refill(&demand, now);
            return None;
        }
        Some(next - now.monotonic)
    }

    fn head_of(&self, demand: &Demand) -> Option<Rank> {
        self.queued.get(demand)?.first().copied()
    }

    /// Applies rule 6 after the controller reported that the limit with this key blocks the claim.
    pub(super) fn report_blocked_by(&mut self, rank: Rank, key: &str, now: Stamp) {
        let Some(request) = self.requests.get(&rank) else {
            return;
        };
        let demand = Arc::clone(&request.demand);
        let Some(blocking) = self.windows.get(key) else {
            return;
        };
        // A claim that another limit blocked before stays in that window until this one has a position.
        let has_position = blocking.pending.contains(&rank)
            || (blocking.parked.contains(&rank) && blocking.pending.len() < PENDING_MAX);
        if request.status != Status::Admitted || !has_position {
            return;
        }

        let mut has_moved = false;
        for other in demand.amounts.keys() {
            let Some(window) = self.windows.get_mut(other) else {
                continue;
            };
            if other == key {
                window.parked.remove(&rank);
                has_moved |= window.pending.insert(rank);
            } else if window.parked.len() < PARKED_MAX {
                window.pending.remove(&rank);
                has_moved |= window.parked.insert(rank);
            }
        }
        if has_moved {
            self.refill(&demand, now);
        }
    }

    /// Moves a preempted request back into the queue, at its original position.
    pub(super) fn requeue(&mut self, rank: Rank, now: Stamp) {
        let Some(request) = self.requests.get_mut(&rank) else {
            return;
        };

        request.status = Status::Queued;
        request.preemptions = request.preemptions.saturating_add(1);
        let demand = Arc::clone(&request.demand);
        self.set_queued(&demand, rank, true);
        self.vacate(&demand, rank, now);
    }

    /// Applies the preemption rule to the limits of this request. Call it periodically for pending claims.
    pub(super) fn reconsider(&mut self, rank: Rank, now: Stamp) {
        let Some(demand) = self
            .requests
            .get(&rank)
            .map(|request| Arc::clone(&request.demand))
        else {
            return;
        };
        for key in demand.amounts.keys() {
            let is_parked = self
                .windows
                .get(key)
                .is_some_and(|window| window.parked.contains(&rank));
            if !is_parked {
                self.preempt(key, now);
            }
        }
    }

    /// Returns the state of a request.
    pub(super) fn status(&self, rank: Rank) -> Option<Status> {
        self.requests.get(&rank).map(|request| request.status)
    }

    /// Returns the requests whose status changed since the last call.
    pub(super) fn take_changed(&mut self) -> Vec<Rank> {
        std::mem::take(&mut self.changed)
    }

    fn set_status(&mut self, rank: Rank, status: Status) {
        if let Some(request) = self.requests.get_mut(&rank) {
            request.status = status;
            // A promoted request continues to wait.
            if status != Status::Promoted {
                self.changed.push(rank);
            }
        }
    }

    fn vacate(&mut self, demand: &Demand, rank: Rank, now: Stamp) {
        self.update_windows(demand, |window| {
            window.promoted.retain(|promoted| *promoted != rank);
            window.parked.remove(&rank);
            window.pending.remove(&rank)
        });
        self.refill(demand, now);
    }

    /// Gives the free positions in the windows of a demand to the next requests.
    fn refill(&mut self, demand: &Demand, now: Stamp) {
        for key in demand.amounts.keys() {
            let promoted = self.windows.get(key).map(|window| window.promoted.clone());
            for rank in promoted.unwrap_or_default() {
                self.admit_if_due(rank, now);
            }

            while let Some(next) = self.next_for(key, now) {
                self.promote(next, now);
            }
            self.preempt(key, now);
        }
    }

    /// Returns the request that gets the next free position of a window, by rules 2 and 3.
    fn next_for(&self, key: &str, now: Stamp) -> Option<Rank> {
        let window = self.windows.get(key)?;
        let free = PENDING_MAX
            .checked_sub(window.pending.len())
            .filter(|free| *free > 0)?;
        window
            .heads
            .iter()
            .copied()
            .find(|head| (free == 1 || self.has_positions(*head)) && self.is_eligible(*head, now))
    }

    fn promote(&mut self, rank: Rank, now: Stamp) {
        let Some(demand) = self
            .requests
            .get(&rank)
            .map(|request| Arc::clone(&request.demand))
        else {
            return;
        };

        self.update_windows(&demand, |window| {
            window.promoted.push(rank);
            window.pending.insert(rank)
        });

        self.pacing.on_probe(&demand, now.monotonic);
        self.set_queued(&demand, rank, false);
        self.set_status(rank, Status::Promoted);
        self.admit_if_due(rank, now);
    }

    /// Admits a promoted request if it fits into each window after those that were promoted before it.
    fn admit_if_due(&mut self, rank: Rank, now: Stamp) {
        let fits = |window: &Window| {
            let later = window
                .promoted
                .iter()
                .rev()
                .take_while(|promoted| **promoted != rank);
            window.pending.len() - later.count() <= PENDING_MAX
        };
        if !self.windows_of(rank).all(fits) {
            return;
        }
        let Some(request) = self.requests.get_mut(&rank) else {
            return;
        };

        request.admitted_at = now;
        request.admitted_after = self.tickets;
        let demand = Arc::clone(&request.demand);
        self.update_windows(&demand, |window| {
            window.promoted.retain(|promoted| *promoted != rank)
        });
        self.set_status(rank, Status::Admitted);
    }

    /// Applies rule 4 to a window.
    fn preempt(&mut self, key: &str, now: Stamp) {
        let Some((victim, promoted)) = self.choose_preemption(key, now) else {
            return;
        };

        self.set_status(victim, Status::Preempted);
        if let Some(promoted) = promoted {
            self.promote(promoted, now);
        }
    }

    /// Returns the pending claim to withdraw, and the request to promote unless one is already waiting for its position.
    fn choose_preemption(&self, key: &str, now: Stamp) -> Option<(Rank, Option<Rank>)> {
        let window = self.windows.get(key)?;
        let leaves_soon = |rank| {
            self.requests.get(rank).is_some_and(|request| {
                request.status == Status::Preempted || request.demand.terms.tries_once
            })
        };
        if window.pending.len() < PENDING_MAX || window.pending.iter().any(leaves_soon) {
            return None;
        }

        let victim = window
            .pending
            .iter()
            .copied()
            .rfind(|pending| self.status(*pending) == Some(Status::Admitted))?;
        let is_outranked_by = |other: &Rank| other.priority < victim.priority;
        let is_due = now.at_most_since(self.requests.get(&victim)?.admitted_at) >= ROTATE_AFTER;

        if window.pending.len() > PENDING_MAX {
            let yields = window.promoted.iter().any(is_outranked_by) && self.is_covered(victim);
            return (is_due || yields).then_some((victim, None));
        }

        let heads = window.heads.iter().copied();
        let mut higher = heads.clone().take_while(is_outranked_by);
        if self.is_covered(victim)
            && let Some(head) = higher.find(|head| self.is_eligible(*head, now))
        {
            return Some((victim, Some(head)));
        }

        let uncovered = heads.filter(|head| is_due && !self.is_covered(*head));
        let turns = |head: &Rank| self.requests.get(head).map(|request| request.preemptions);
        Some((victim, Some(uncovered.min_by_key(turns)?)))
    }

    fn has_positions(&self, rank: Rank) -> bool {
        self.windows_of(rank)
            .all(|window| window.pending.len() < PENDING_MAX)
    }

    /// Returns whether a queued request satisfies rules 2 and 5.
    fn is_eligible(&self, rank: Rank, now: Stamp) -> bool {
        if !self.is_within_pace(rank, now) {
            return false;
        }

        let is_shallow = |window: &Window| {
            let last = window.pending.iter().nth(PIPELINE_DEPTH - 1);
            last.is_none_or(|last| *last > rank)
        };

        if self.windows_of(rank).all(is_shallow) {
            !self.is_behind_parked(rank)
        } else {
            !self.is_covered(rank)
        }
    }

    fn is_within_pace(&self, rank: Rank, now: Stamp) -> bool {
        let demand = self.requests.get(&rank).map(|request| &request.demand);
        let Some(demand) = demand.filter(|demand| demand.terms.tries_once) else {
            return true;
        };

        match self.pacing.of(demand) {
            Pace::Unlimited => true,
            Pace::NotBefore(next) => now.monotonic >= next,
            Pace::Undecided => self.windows_of(rank).all(|window| {
                let pending = window
                    .pending
                    .iter()
                    .filter_map(|other| self.requests.get(other));
                pending.filter(|other| other.demand == *demand).count() < FIRST_PROBES_MAX
            }),
        }
    }

    /// Returns whether a parked claim covers the request, in a window that is deep if such claims count.
    fn is_behind_parked(&self, rank: Rank) -> bool {
        self.windows_of(rank).any(|window| {
            let mut ahead = window
                .parked
                .range(..rank)
                .chain(window.pending.range(..rank));
            ahead.nth(PIPELINE_DEPTH - 1).is_some()
                && self
                    .covering(rank)
                    .any(|other| window.parked.contains(other))
        })
    }

    fn is_covered(&self, rank: Rank) -> bool {
        self.covering(rank).next().is_some()
    }

    /// Returns the pending claims that cover a request. Each has a position in one of its windows.
    fn covering(&self, rank: Rank) -> impl Iterator<Item = &Rank> {
        let covers = move |other: &&Rank| {
            let requests = self.requests.get(other).zip(self.requests.get(&rank));
            **other != rank
                && other.priority <= rank.priority
                && requests.is_some_and(|(other, own)| other.demand.is_within(&own.demand))
        };

        self.windows_of(rank)
            .flat_map(|window| &window.pending)
            .filter(covers)
    }

    fn windows_of(&self, rank: Rank) -> impl Iterator<Item = &Window> {
        self.requests
            .get(&rank)
            .into_iter()
            .flat_map(|request| request.demand.amounts.keys())
            .filter_map(|key| self.windows.get(key))
    }

    /// Adds a request to the queue of its demand or removes it, and updates the heads.
    fn set_queued(&mut self, demand: &Arc<Demand>, rank: Rank, is_queued: bool) {
        let queue = self.queued.entry(Arc::clone(demand)).or_default();
        let old = queue.first().copied();
        if is_queued {
            queue.insert(rank)
        } else {
            queue.remove(&rank)
        };

        let new = queue.first().copied();
        if new.is_none() {
            self.queued.remove(demand);
        }
        if old != new {
            // The first request of a paced demand runs its timer.
            if demand.terms.tries_once {
                self.changed.extend(new);
            }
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
            if window.pending.is_empty() && window.parked.is_empty() && window.heads.is_empty() {
                self.windows.remove(key);
            }
        }
    }
}

#[cfg(test)]
#[path = "queue_tests.rs"]
mod tests;
