//! A deadline-ordered timer queue.
//!
//! Timers are level-triggered: when one fires, its object is reconciled in its current state. A
//! spurious timer is therefore harmless, and timers need no cancellation. Two kinds would otherwise
//! exhaust memory: those of forgotten requests, and those of reservations, which every pass moves
//! and which can be days away.

use std::collections::{BTreeMap, BTreeSet};

use crate::data::{LimitKey, Tick, Uid};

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
    /// Run a queue pass for a limit, because a reservation may have ended.
    Reservation(LimitKey),
    /// Read a limit again, unless the watch has reported its creation or deletion.
    Unwatched(LimitKey),
    /// Report why a request is waiting, if needed.
    WaitEvent(Uid),
    /// Renew the event of a waiting request.
    EventRenewal,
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
    by_request: BTreeMap<Uid, Vec<Tick>>,
    /// The deadline of each limit's only [`Timer::Reservation`].
    reservations: BTreeMap<LimitKey, Tick>,
}

impl Timer {
    /// Returns the request that this timer belongs to, if any.
    fn request(&self) -> Option<&Uid> {
        match self {
            Self::Request(uid) | Self::WaitEvent(uid) => Some(uid),
            Self::Limit(_)
            | Self::Level(_)
            | Self::Reservation(_)
            | Self::Unwatched(_)
            | Self::EventRenewal
            | Self::Summary
            | Self::Listing => None,
        }
    }
}

impl Timers {
    pub(super) fn set(&mut self, at: Tick, timer: Timer) {
        if let Timer::Reservation(key) = &timer {
            self.cancel_reservation(key);
            self.reservations.insert(key.clone(), at);
        }
        let request = timer.request().cloned();
        if self.due.insert((at, timer))
            && let Some(uid) = request
        {
            self.by_request.entry(uid).or_default().push(at);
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
        if let Timer::Reservation(key) = &timer {
            self.reservations.remove(key);
        }

        if let Some(uid) = timer.request()
            && let Some(ticks) = self.by_request.get_mut(uid)
        {
            if let Some(index) = ticks.iter().position(|tick| *tick == at) {
                ticks.swap_remove(index);
            }
            if ticks.is_empty() {
                self.by_request.remove(uid);
            }
        }
        Some(timer)
    }

    /// Removes the reservation timer of this limit.
    pub(super) fn cancel_reservation(&mut self, key: &LimitKey) {
        if let Some((key, at)) = self.reservations.remove_entry(key) {
            self.due.remove(&(at, Timer::Reservation(key)));
        }
    }

    /// Removes the timers of this request.
    pub(super) fn cancel_request(&mut self, uid: &Uid) {
        for at in self.by_request.remove(uid).unwrap_or_default() {
            self.due.remove(&(at, Timer::Request(uid.clone())));
            self.due.remove(&(at, Timer::WaitEvent(uid.clone())));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cancelling_a_request_removes_only_its_timers() {
        let (removed, retained) = (Uid::from("gone"), Uid::from("stays"));
        let mut timers = Timers::default();
        timers.set(Tick(1), Timer::Request(removed.clone()));
        timers.set(Tick(2), Timer::Request(removed.clone()));
        timers.set(Tick(2), Timer::WaitEvent(removed.clone()));
        timers.set(Tick(3), Timer::Request(retained.clone()));
        timers.set(Tick(4), Timer::Summary);
        assert_eq!(
            timers.pop_due(Tick(1)),
            Some(Timer::Request(removed.clone()))
        );
        timers.cancel_request(&removed);
        assert_eq!(timers.pop_due(Tick(9)), Some(Timer::Request(retained)));
        assert_eq!(timers.pop_due(Tick(9)), Some(Timer::Summary));
        assert_eq!(timers, Timers::default());
    }
}
