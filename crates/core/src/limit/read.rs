//! Live reads of a limit or lock: when one is needed, and what its result proves.
//!
//! A live read is needed in two cases. Either the cached version may be stale (see
//! [`StaleReason`]), or a request without a lease relies on the limit being absent, Disabled or
//! untouched. No compare-and-swap protects such a request and the cache may lag, so a read that
//! started after the decision must confirm it.

use std::collections::BTreeSet;

use super::{Limit, Reading};
use crate::data::{Found, LimitObject, Tick, Uid, Version};

/// The reason why the cached version of a limit or lock may be stale.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Doubt {
    /// A write conflicted, and no newer version has been observed.
    Conflict,
    /// A write returned "not found".
    NotFound,
    /// A write failed validation, so the spec may have changed.
    Invalid,
    /// The outcome of a write is unknown.
    Unanswered,
    /// The last live read got no response, or an update arrived while it was in flight.
    Unread,
    /// A list disagrees with the cache: a backup was restored, or a response overtook the list.
    Listed,
    /// A pod's grant record names a lease that is newer than the cached status.
    Record,
    /// A worker limit refers to a newer generation of its family than the cached one.
    Family,
    /// A worker is registered in its family, but its limit is unknown.
    Reserved,
}

/// The live read state of one limit.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct LiveRead {
    doubt: Option<Doubt>,
    /// Requests waiting for the next read.
    wanted_by: BTreeSet<Uid>,
    /// Requests waiting for the in-flight read.
    begun_for: BTreeSet<Uid>,
    is_under_way: bool,
    /// The cached version when the read started. If the read finds nothing, an object may still
    /// have been created since.
    base: Option<(Uid, Version)>,
}

impl LiveRead {
    /// Drops the waiting requests after the object was replaced, since none relies on the previous
    /// object's state.
    pub(super) fn forget_requests(&mut self) {
        self.wanted_by.clear();
        self.begun_for.clear();
    }

    pub(super) fn is_under_way(&self) -> bool {
        self.is_under_way
    }

    pub(super) fn is_needed(&self) -> bool {
        self.doubt.is_some()
    }
}

impl Limit {
    /// Marks the cached version as possibly stale, forcing a live read before the next write.
    pub(crate) fn doubt(&mut self, why: Doubt) {
        self.read.doubt.get_or_insert(why);
    }

    /// Like [`mark_stale`](Self::mark_stale), but does nothing if a read is in flight.
    pub(crate) fn doubt_unless_reading(&mut self, why: Doubt) {
        if !self.read.is_under_way {
            self.doubt(why);
        }
    }

    /// Requests a live read to confirm the state that this request relies on. Returns `true` if
    /// none was pending for it.
    pub(crate) fn confirm(&mut self, uid: &Uid) -> bool {
        !self.read.begun_for.contains(uid) && self.read.wanted_by.insert(uid.clone())
    }

    /// Like [`confirm`](Self::confirm), but for a decision made just now, which a read already in
    /// flight cannot confirm.
    pub(crate) fn confirm_anew(&mut self, uid: &Uid) {
        self.read.wanted_by.insert(uid.clone());
    }

    /// Starts a live read if one is needed. Returns `true` if it was started.
    pub(crate) fn begin_read(&mut self) -> bool {
        let needed = self.read.doubt.is_some() || !self.read.wanted_by.is_empty();
        if !needed || self.read.is_under_way {
            return false;
        }
        let seen = self.seen.as_ref();
        self.read = LiveRead {
            doubt: None,
            wanted_by: BTreeSet::new(),
            begun_for: std::mem::take(&mut self.read.wanted_by),
            is_under_way: true,
            base: seen.map(|seen| (seen.uid.clone(), seen.version)),
        };
        true
    }

    /// Handles the response to a live read and returns what it proves.
    pub(crate) fn read_ended(&mut self, found: Found<Box<LimitObject>>, now: Tick) -> Reading {
        self.read.is_under_way = false;
        let base = self.read.base.take();
        let asked = std::mem::take(&mut self.read.begun_for);
        let known = self.seen.as_ref().map(|seen| (&seen.uid, seen.version));
        match found {
            Found::Present(object) => {
                let older = base.is_some_and(|(_, version)| object.version < version);
                if older || self.is_contradicted_by(&object) {
                    self.read.wanted_by.extend(asked);
                    Reading::Restored(object)
                } else {
                    Reading::Present(object, asked)
                }
            }
            Found::Absent if known == base.as_ref().map(|(uid, version)| (uid, *version)) => {
                Reading::Absent(asked)
            }
            // An update arrived after the read started, so the response may refer to a previous
            // incarnation.
            Found::Absent => {
                self.doubt(Doubt::Unread);
                self.read.wanted_by.extend(asked);
                Reading::Nothing
            }
            Found::Unknown => {
                if self.seen.is_some() || self.flight.is_some() {
                    self.doubt(Doubt::Unread);
                }
                self.read.wanted_by.extend(asked);
                self.note_no_answer(now);
                Reading::Nothing
            }
        }
    }

    /// Returns `true` if `object` has the cached version number but different contents, which means
    /// that a backup was restored and the number was reused.
    fn is_contradicted_by(&self, object: &LimitObject) -> bool {
        let seen = self.seen.as_ref();
        seen.is_some_and(|seen| seen.version == object.version && seen != object)
    }

    /// Checks a listed version against the cache. If it is older or contradicts the cache, forces a
    /// live read and returns `true`.
    pub(crate) fn is_doubted_by(&mut self, object: &LimitObject) -> bool {
        let seen = self.seen.as_ref();
        let older = seen.is_some_and(|seen| object.version < seen.version);
        let doubted = older || self.is_contradicted_by(object);
        if doubted {
            self.doubt(Doubt::Listed);
        }
        doubted
    }
}
