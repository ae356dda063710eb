//! A deadline-ordered timer queue.
//!
//! Timers are level-triggered: when one fires, its object is reconciled in its current state. A
//! spurious timer is therefore harmless, and timers need no cancellation. The exception is the
//! timers of a forgotten request, which would otherwise exhaust memory when there are many
//! short-lived claims.

use std::collections::{BTreeMap, BTreeSet};

use super::data::{LimitKey, Tick, Uid};

/// The work to do when a timer fires.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum Timer {
    /// Reconcile a request, for settling, a timeout or a retry.
    Request(Uid),
    /// Reconcile a limit, for a retry, its waiting count or its idle timeout.
    Limit(LimitKey),
    /// Run a queue pass for a limit: enough slots have refilled for a waiting request, or a claim
    /// can be recalled.
    Level(LimitKey),
    /// Report why a request is waiting, if needed.
    Notice(Uid),
    /// Emit summaries of suppressed events.
    Summary,
    /// Start a list that was delayed or has failed.
    Listing,
}

/// Pending timers, ordered by deadline.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Timers {
    due: BTreeSet<(Tick, Timer)>,
    /// The deadlines of each request's timers.
    of_requests: BTreeMap<Uid, Vec<Tick>>,
}

impl Timer {
    /// Returns the request that this timer belongs to, if any.
    fn request(&self) -> Option<&Uid> {
        match self {
            Self::Request(uid) | Self::Notice(uid) => Some(uid),
            Self::Limit(_) | Self::Level(_) | Self::Summary | Self::Listing => None,
        }
    }
}

impl Timers {
    pub(super) fn set(&mut self, at: Tick, timer: Timer) {
        let request = timer.request().cloned();
        if self.due.insert((at, timer))
            && let Some(uid) = request
        {
            self.of_requests.entry(uid).or_default().push(at);
        }
    }

    pub(super) fn next(&self) -> Option<Tick> {
        self.due.first().map(|(at, _)| *at)
    }

    pub(super) fn pop_due(&mut self, now: Tick) -> Option<Timer> {
        if self.next()? > now {
            return None;
        }
        let (at, timer) = self.due.pop_first()?;
        if let Some(uid) = timer.request()
            && let Some(ticks) = self.of_requests.get_mut(uid)
        {
            if let Some(place) = ticks.iter().position(|tick| *tick == at) {
                ticks.swap_remove(place);
            }
            if ticks.is_empty() {
                self.of_requests.remove(uid);
            }
        }
        Some(timer)
    }

    /// Removes the timers of this request.
    pub(super) fn forget(&mut self, uid: &Uid) {
        for at in self.of_requests.remove(uid).unwrap_or_default() {
            self.due.remove(&(at, Timer::Request(uid.clone())));
            self.due.remove(&(at, Timer::Notice(uid.clone())));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_of_a_forgotten_request_go_with_it_and_all_others_stay() {
        let (gone, stays) = (Uid::from("gone"), Uid::from("stays"));
        let mut timers = Timers::default();
        timers.set(Tick(1), Timer::Request(gone.clone()));
        timers.set(Tick(2), Timer::Request(gone.clone()));
        timers.set(Tick(2), Timer::Notice(gone.clone()));
        timers.set(Tick(3), Timer::Request(stays.clone()));
        timers.set(Tick(4), Timer::Summary);
        assert_eq!(timers.pop_due(Tick(1)), Some(Timer::Request(gone.clone())));
        timers.forget(&gone);
        assert_eq!(timers.pop_due(Tick(9)), Some(Timer::Request(stays)));
        assert_eq!(timers.pop_due(Tick(9)), Some(Timer::Summary));
        assert_eq!(timers, Timers::default());
    }
}
