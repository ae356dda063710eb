//! Live reads of a limit or lock: when one is needed, and what its result proves.
//!
//! A live read is needed in two cases. Either the cached version may be stale (see
//! [`StaleReason`]), or a request without a lease relies on the limit being absent, Disabled or
//! untouched. No compare-and-swap protects such a request and the cache may lag, so a read that
//! started after the decision must confirm it.

use std::collections::BTreeSet;

use super::{Limit, ReadResult};
use crate::data::{Found, LimitObject, Tick, Uid, Version};

/// The reason why the cached version of a limit or lock may be stale.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StaleReason {
    /// A write conflicted, and no newer version has been observed.
    Conflict,
    /// A write returned "not found".
    NotFound,
    /// A write failed validation, so the spec may have changed.
    Invalid,
    /// Only a response has delivered the object, which may have been deleted since.
    Unwatched,
    /// The outcome of a write is unknown.
    OutcomeUnknown,
    /// The last live read got no response, or an update arrived while it was in flight.
    ReadInconclusive,
    /// A list disagrees with the cache: a backup was restored, or a response overtook the list.
    ListMismatch,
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
    is_in_flight: bool,
    /// Whether a deletion was observed after the read started.
    is_outdated: bool,
    /// The cached version when the read started. If the read finds nothing, an object may still
    /// have been created since.
    base: Option<(Uid, Version)>,
}

impl LiveRead {
    /// Drops the waiting requests after the object was replaced, since none relies on the previous
    /// object's state.
    pub(super) fn clear_waiters(&mut self) {
        self.wanted_by.clear();
        self.started_for.clear();
    }

    /// Records a deletion, which the response to a read in flight may predate.
    pub(super) fn on_deleted(&mut self) {
        self.is_outdated = self.is_in_flight;
    }

    pub(super) fn is_in_flight(&self) -> bool {
        self.is_in_flight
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

    /// Like [`mark_stale`](Self::mark_stale), but does nothing if a read is in flight.
    pub(crate) fn mark_stale_unless_reading(&mut self, reason: StaleReason) {
        if !self.read.is_in_flight {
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
        if !needed || self.read.is_in_flight {
            return false;
        }
        let cached = self.cached.as_ref();
        self.read = LiveRead {
            stale: None,
            wanted_by: BTreeSet::new(),
            started_for: std::mem::take(&mut self.read.wanted_by),
            is_in_flight: true,
            is_outdated: false,
            base: cached.map(|cached| (cached.uid.clone(), cached.version)),
        };
        true
    }

    /// Handles the response to a live read and returns what it proves.
    pub(crate) fn on_read(&mut self, found: Found<Box<LimitObject>>, now: Tick) -> ReadResult {
        self.read.is_in_flight = false;
        let is_outdated = std::mem::take(&mut self.read.is_outdated);
        let base = self.read.base.take();
        let waiters = std::mem::take(&mut self.read.started_for);
        let known = self
            .cached
            .as_ref()
            .map(|cached| (&cached.uid, cached.version));
        match found {
            Found::Present(object) if !is_outdated => {
                let older = base.is_some_and(|(_, version)| object.version < version);
                if older || self.is_contradicted_by(&object) {
                    self.read.wanted_by.extend(waiters);
                    ReadResult::Restored(object)
                } else {
                    ReadResult::Present(object, waiters)
                }
            }
            Found::Absent if known == base.as_ref().map(|(uid, version)| (uid, *version)) => {
                ReadResult::Absent(waiters)
            }
            // An update arrived after the read started, so the response may refer to a previous
            // incarnation.
            Found::Present(_) | Found::Absent => {
                self.mark_stale(StaleReason::ReadInconclusive);
                self.read.wanted_by.extend(waiters);
                ReadResult::Inconclusive
            }
            Found::Unknown => {
                if self.cached.is_some() || self.write.in_flight().is_some() {
                    self.mark_stale(StaleReason::ReadInconclusive);
                }
                self.read.wanted_by.extend(waiters);
                self.write.on_timeout(&self.key.name, now);
                ReadResult::Inconclusive
            }
        }
    }

    /// Returns `true` if `object` has the cached version number but different contents, which means
    /// that a backup was restored and the number was reused.
    fn is_contradicted_by(&self, object: &LimitObject) -> bool {
        let cached = self.cached.as_ref();
        cached.is_some_and(|cached| cached.version == object.version && cached != object)
    }

    /// Checks a listed version against the cache. If it is older or contradicts the cache, forces a
    /// live read and returns `true`.
    pub(crate) fn check_listed(&mut self, object: &LimitObject) -> bool {
        let cached = self.cached.as_ref();
        let older = cached.is_some_and(|cached| object.version < cached.version);
        let is_stale = older || self.is_contradicted_by(object);
        if is_stale {
            self.mark_stale(StaleReason::ListMismatch);
        }
        is_stale
    }
}
