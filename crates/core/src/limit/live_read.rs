//! Live reads of a limit or lock: when one is needed, and what its result proves.
//!
//! A live read is needed in two cases. Either the cached version may be stale (see
//! [`StaleReason`]), or a request without a lease relies on the limit being absent, Disabled or
//! untouched. No compare-and-swap protects such a request and the cache may lag, so a read that
//! started after the decision must confirm it.

use std::collections::BTreeSet;

use super::observed::Ticket;
use super::{Limit, Observation, ReadResult, Verdict};
use crate::data::{Found, LimitObject, Tick, Uid};

/// The reason why the cached version of a limit or lock may be stale.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StaleReason {
    /// A write conflicted, and no newer version has been observed.
    Conflict,
    /// A write returned "not found".
    NotFound,
    /// A write failed validation, so the spec may have changed.
    Invalid,
    /// The outcome of a write is unknown.
    OutcomeUnknown,
    /// The last live read got no response.
    ReadFailed,
    /// An observation contradicts the cache, or the watch has not confirmed a response in time.
    Disputed,
    /// A pod's grant record names a lease that is newer than the cached status.
    NewerGrantRecord,
    /// A worker limit refers to a newer generation of its family than the cached one.
    NewerFamily,
    /// A worker is registered in its family, but its limit is unknown.
    WorkerRegistered,
}

/// The live read state of one limit.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct LiveRead {
    stale: Option<StaleReason>,
    /// Requests waiting for the next read.
    wanted_by: BTreeSet<Uid>,
    /// Requests waiting for the in-flight read.
    started_for: BTreeSet<Uid>,
    in_flight: Option<InFlightRead>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct InFlightRead {
    ticket: Ticket,
    /// Whether the read must decide a [dispute](StaleReason::Disputed).
    is_disputed: bool,
}

impl LiveRead {
    /// Drops the waiting requests after the object was replaced, since none relies on the previous
    /// object's state.
    pub(super) fn clear_waiters(&mut self) {
        self.wanted_by.clear();
        self.started_for.clear();
    }

    pub(super) fn is_in_flight(&self) -> bool {
        self.in_flight.is_some()
    }

    /// Returns `true` if the next read must decide a [dispute](StaleReason::Disputed).
    pub(super) fn is_disputed(&self) -> bool {
        self.stale == Some(StaleReason::Disputed)
    }

    pub(super) fn is_needed(&self) -> bool {
        self.stale.is_some()
    }
}

impl Limit {
    /// Marks the cached version as possibly stale, forcing a live read before the next write.
    pub(crate) fn mark_stale(&mut self, reason: StaleReason) {
        self.read.stale.get_or_insert(reason);
    }

    /// Forces a live read, which is retried until it succeeds even if no object is cached.
    pub(crate) fn mark_disputed(&mut self) {
        self.read.stale = Some(StaleReason::Disputed);
    }

    /// Like [`mark_stale`](Self::mark_stale), but does nothing if a read is in flight.
    pub(crate) fn mark_stale_unless_reading(&mut self, reason: StaleReason) {
        if !self.read.is_in_flight() {
            self.mark_stale(reason);
        }
    }

    /// Requests a live read to confirm the state that this request relies on. Returns `true` if
    /// none was pending for it.
    pub(crate) fn confirm(&mut self, uid: &Uid) -> bool {
        !self.read.started_for.contains(uid) && self.read.wanted_by.insert(uid.clone())
    }

    /// Like [`confirm`](Self::confirm), but for a decision made just now, which a read already in
    /// flight cannot confirm.
    pub(crate) fn confirm_fresh(&mut self, uid: &Uid) {
        self.read.wanted_by.insert(uid.clone());
    }

    /// Starts a live read if one is needed. Returns `true` if it was started.
    pub(crate) fn start_read(&mut self) -> bool {
        let needed = self.read.stale.is_some() || !self.read.wanted_by.is_empty();
        if !needed || self.read.is_in_flight() {
            return false;
        }

        let in_flight = InFlightRead {
            ticket: self.observed.ticket(),
            is_disputed: self.read.is_disputed(),
        };
        self.read = LiveRead {
            stale: None,
            wanted_by: BTreeSet::new(),
            started_for: std::mem::take(&mut self.read.wanted_by),
            in_flight: Some(in_flight),
        };
        true
    }

    /// Handles the response to a live read and returns what it proves.
    pub(crate) fn on_read(&mut self, found: Found<Box<LimitObject>>, now: Tick) -> ReadResult {
        let read = self.read.in_flight.take().unwrap_or_default();
        let waiters = std::mem::take(&mut self.read.started_for);
        let is_confirmed =
            |verdict: &Verdict| !matches!(verdict, Verdict::ReadAgain | Verdict::Restore(..));

        let verdict = match found {
            Found::Present(object) => {
                let verdict = self.observe(Observation::Read(read.ticket, (*object).clone()), now);
                if is_confirmed(&verdict) {
                    return ReadResult::Present(object, verdict, waiters);
                }
                verdict
            }
            Found::Absent => {
                let verdict = self.observe(Observation::Absent(read.ticket), now);
                if is_confirmed(&verdict) {
                    return ReadResult::Absent(verdict, waiters);
                }
                verdict
            }
            Found::Unknown => {
                self.on_read_failed(read, now);
                Verdict::Ignore
            }
        };
        self.read.wanted_by.extend(waiters);
        ReadResult::Unconfirmed(verdict)
    }

    fn on_read_failed(&mut self, read: InFlightRead, now: Tick) {
        if read.is_disputed {
            self.mark_disputed();
        } else if self.exists() {
            self.mark_stale(StaleReason::ReadFailed);
        }
        self.write.on_timeout(&self.key.name, now);
    }
}
