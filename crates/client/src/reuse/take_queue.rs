//! The takes that are waiting for rate allotments, in order of priority and arrival. A state
//! machine without I/O.
//!
//! Takes that name the same limits form one line. The first take of a line reserves each limit that
//! it has found short, until it is served. So a small take never overtakes a large one, and a take
//! that is waiting for one limit does not block the others that it names. All lines share one
//! order, so reservations cannot deadlock.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::allotments::{Shortage, Take, TakeOutcome};
use crate::data::Stamp;

/// A take falls back to an ordinary claim after its allotments have been too small for this long,
/// including the time it spent behind other takes.
/// Two processes that each hold all allotments of one of its limits therefore cannot block each
/// other.
const FALL_BACK_AFTER: Duration = Duration::from_secs(3);

/// Identifies a waiting take, and orders it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket(Reverse<i32>, u64);

/// All waiting takes. `W` is the caller.
#[derive(Debug)]
pub(super) struct TakeQueue<W> {
    tickets: u64,
    waiters: BTreeMap<Ticket, Waiter<W>>,
    lines: BTreeMap<Vec<String>, BTreeSet<Ticket>>,
    /// Since when the allotments of each limit have been too small for the first take.
    starved_since: BTreeMap<String, Stamp>,
}

#[derive(Debug)]
struct Waiter<W> {
    take: Take,
    caller: W,
    /// The indices of the limits that the take reserves.
    reserved: BTreeSet<usize>,
    arrived_at: Stamp,
}

/// The result of one pass over the queue.
#[derive(Debug)]
pub(super) struct Pass<W> {
    /// The takes that have left the queue, each with whether it was debited. The others need an ordinary claim.
    pub(super) finished: Vec<(Take, W, bool)>,
    /// The shortages of the first take in each line.
    pub(super) shortages: Vec<(Ticket, Shortage)>,
}

impl<W> Default for TakeQueue<W> {
    fn default() -> Self {
        Self {
            tickets: 0,
            waiters: BTreeMap::new(),
            lines: BTreeMap::new(),
            starved_since: BTreeMap::new(),
        }
    }
}

impl<W> TakeQueue<W> {
    /// Adds a take.
    pub(super) fn push(&mut self, take: Take, caller: W, now: Stamp) -> Ticket {
        self.tickets += 1;
        let ticket = Ticket(Reverse(take.priority), self.tickets);
        self.lines.entry(limits(&take)).or_default().insert(ticket);

        let waiter = Waiter {
            take,
            caller,
            reserved: BTreeSet::new(),
            arrived_at: now,
        };
        self.waiters.insert(ticket, waiter);
        ticket
    }

    /// Returns a waiting take and its caller.
    pub(super) fn get(&self, ticket: Ticket) -> Option<(&Take, &W)> {
        self.waiters
            .get(&ticket)
            .map(|waiter| (&waiter.take, &waiter.caller))
    }

    /// Removes a take, if it is still waiting.
    pub(super) fn remove(&mut self, ticket: Ticket) -> Option<(Take, W)> {
        let waiter = self.waiters.remove(&ticket)?;
        let key = limits(&waiter.take);
        let line = self.lines.get_mut(&key)?;
        line.remove(&ticket);
        if line.is_empty() {
            self.lines.remove(&key);
        }

        if self.waiters.is_empty() {
            self.starved_since.clear();
        }
        Some((waiter.take, waiter.caller))
    }

    /// Returns whether no take is waiting.
    pub(super) fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }

    /// Calls `attempt` for each take at the head of a line, in order.
    pub(super) fn serve(
        &mut self,
        now: Stamp,
        mut attempt: impl FnMut(&Take) -> TakeOutcome,
    ) -> Pass<W> {
        let mut finished = Vec::new();
        let mut shortages = Vec::new();
        let mut reserved = BTreeSet::new();
        let mut heads: BTreeSet<Ticket> = self
            .lines
            .values()
            .filter_map(BTreeSet::first)
            .copied()
            .collect();
        while let Some(ticket) = heads.pop_first() {
            let Some(waiter) = self.waiters.get_mut(&ticket) else {
                continue;
            };
            if waiter
                .take
                .slots
                .iter()
                .any(|(limit, _)| reserved.contains(limit))
            {
                continue;
            }

            let outcome = attempt(&waiter.take);
            let starved_for = waiter.starved_for(&outcome, &mut self.starved_since, now);
            if let TakeOutcome::Wait(short) = &outcome
                && starved_for < FALL_BACK_AFTER
            {
                waiter
                    .reserved
                    .extend(short.iter().map(|shortage| shortage.index));
                let limits = waiter
                    .reserved
                    .iter()
                    .filter_map(|index| waiter.take.slots.get(*index));
                reserved.extend(limits.map(|(limit, _)| limit.clone()));
                shortages.extend(short.iter().map(|shortage| (ticket, *shortage)));
            } else if let Some((take, caller)) = self.remove(ticket) {
                heads.extend(self.lines.get(&limits(&take)).and_then(BTreeSet::first));
                finished.push((take, caller, outcome == TakeOutcome::Done));
            }
        }

        Pass {
            finished,
            shortages,
        }
    }
}

impl<W> Waiter<W> {
    /// Records the outcome of an attempt in `starved_since`. Returns for how long this take has
    /// waited for a limit whose allotments are too small.
    fn starved_for(
        &self,
        outcome: &TakeOutcome,
        starved_since: &mut BTreeMap<String, Stamp>,
        now: Stamp,
    ) -> Duration {
        let shortages = match outcome {
            TakeOutcome::Wait(shortages) => shortages.as_slice(),
            TakeOutcome::Done => &[],
            TakeOutcome::NeedsClaim => return Duration::ZERO,
        };

        let mut longest = Duration::ZERO;
        for (index, (limit, _)) in self.take.slots.iter().enumerate() {
            if shortages.contains(&Shortage { index, wait: None }) {
                let since = starved_since.entry(limit.clone()).or_insert(now);
                longest = longest.max(now.at_most_since(*since));
            } else {
                starved_since.remove(limit);
            }
        }
        longest.min(now.at_most_since(self.arrived_at))
    }
}

fn limits(take: &Take) -> Vec<String> {
    take.slots.iter().map(|(limit, _)| limit.clone()).collect()
}
