//! Decides which observation of a limit or lock is current (docs/internals/design.md, section 5.7).
//!
//! The watch, lists and responses overtake each other. [`Observed`] orders them by these rules:
//!
//! 1. The higher version wins, also across incarnations. A deletion retains the last version.
//! 2. A 404 has neither a UID nor a version. It deletes only the version that was cached when its
//!    request started, which a [`Ticket`] records.
//! 3. Only a live read can return to an older version or to a deleted UID. Any other observation
//!    that contradicts the cache causes such a read.
//! 4. A creation or deletion is unwatched until the watch reports it too. Meanwhile, the watch may
//!    still deliver earlier versions, so the deletion must be remembered.

use crate::data::{LimitObject, Tick, Uid, Version};

/// The API server's report about one name.
#[derive(Debug)]
pub(crate) enum Observation {
    /// The watch delivered this version.
    Event(LimitObject),
    /// The watch delivered this deletion.
    DeletionEvent(Revision),
    /// The watch restarted with a list that contains this version.
    Listed(LimitObject),
    /// An audit confirmed that the watch has an object of this name.
    Audited,
    /// A list or an audit has no object of this name.
    Omitted,
    /// A write returned this version.
    Written(LimitObject),
    /// A live read returned this version.
    Read(Ticket, LimitObject),
    /// A live read found no object, or a deletion succeeded.
    Absent(Ticket),
}

/// The consequence of an [`Observation`].
#[derive(Debug)]
#[must_use]
pub(crate) enum Verdict {
    /// The cache is at least as new.
    Ignore,
    /// The object was created, updated or replaced.
    Update(AcceptedVersion),
    /// The cached object was deleted.
    Delete(AcceptedDeletion),
    /// A backup was restored, which counts as a deletion followed by a creation.
    Restore(AcceptedDeletion, AcceptedVersion),
    /// The observation contradicts the cache, and a live read must decide.
    ReadAgain,
}

/// One version of one incarnation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Revision {
    uid: Uid,
    version: Version,
}

impl Revision {
    pub(crate) fn of(object: &LimitObject) -> Self {
        Self {
            uid: object.uid.clone(),
            version: object.version,
        }
    }
}

/// An accepted version, for [`Observed::update`].
#[derive(Debug)]
pub(crate) struct AcceptedVersion {
    object: LimitObject,
    unwatched_since: Option<Tick>,
}

impl AcceptedVersion {
    pub(crate) fn object(&self) -> &LimitObject {
        &self.object
    }
}

/// An accepted deletion, for [`Observed::delete`].
#[derive(Debug)]
pub(crate) struct AcceptedDeletion {
    last: Revision,
    unwatched_since: Option<Tick>,
}

/// The state of the cache when a request started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Ticket {
    changes: u64,
    version: Option<Version>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[allow(clippy::large_enum_variant)]
enum State {
    #[default]
    Unknown,
    Present(LimitObject),
    Deleted {
        last: Revision,
        /// Whether a list or an audit has omitted the name since.
        was_omitted: bool,
    },
}

/// The current object of one name, or its deletion.
///
/// Applying a [`Verdict`] is a separate step, so that the limit can compare both versions first.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Observed {
    state: State,
    /// The number of accepted versions and deletions.
    changes: u64,
    /// When a response reported the creation or deletion, if the watch has not reported it yet.
    unwatched_since: Option<Tick>,
}

impl Observed {
    /// Returns the current object.
    pub(super) fn object(&self) -> Option<&LimitObject> {
        match &self.state {
            State::Present(object) => Some(object),
            State::Unknown | State::Deleted { .. } => None,
        }
    }

    /// Returns when a response reported the creation or deletion, if the watch has not yet.
    pub(super) fn unwatched_since(&self) -> Option<Tick> {
        self.unwatched_since
    }

    /// Returns `true` if there is no object, and the watch cannot deliver a deleted one. A request
    /// in flight still needs this state for its ticket.
    pub(super) fn can_forget(&self) -> bool {
        self.object().is_none() && self.unwatched_since.is_none()
    }

    /// Returns the ticket for a live read or a deletion that starts now.
    pub(super) fn ticket(&self) -> Ticket {
        let version = match &self.state {
            State::Unknown => None,
            State::Present(object) => Some(object.version),
            State::Deleted { last, .. } => Some(last.version),
        };
        Ticket {
            changes: self.changes,
            version,
        }
    }

    /// Returns `true` if `object` is known to be newer than the cache.
    pub(super) fn is_newer(&self, object: &LimitObject) -> bool {
        match &self.state {
            State::Unknown => true,
            State::Present(cached) => object.version > cached.version,
            // A 404 does not reveal how many versions preceded the deletion.
            State::Deleted { last, .. } => object.uid != last.uid && object.version > last.version,
        }
    }

    /// Compares an observation with the cache, and records whether the watch has caught up.
    pub(super) fn observe(&mut self, observation: Observation, now: Tick) -> Verdict {
        match observation {
            Observation::Event(object) => {
                self.mark_watched(&object);
                self.evaluate_version(object, None)
            }
            Observation::DeletionEvent(last) => self.evaluate_deletion_event(last),
            Observation::Listed(object) => self.evaluate_listed(object),
            Observation::Audited if self.object().is_some() => Verdict::Ignore,
            Observation::Audited => Verdict::ReadAgain,
            Observation::Omitted => self.evaluate_omission(),
            Observation::Written(object) => self.evaluate_version(object, Some(now)),
            Observation::Read(ticket, object) => self.evaluate_read(ticket, object, now),
            Observation::Absent(ticket) => self.evaluate_absence(ticket, now),
        }
    }

    /// Stores an accepted version.
    pub(super) fn update(&mut self, accepted: AcceptedVersion) {
        self.state = State::Present(accepted.object);
        self.unwatched_since = accepted.unwatched_since;
        self.changes = self.changes.wrapping_add(1);
    }

    /// Stores an accepted deletion.
    pub(super) fn delete(&mut self, deletion: AcceptedDeletion) {
        self.state = State::Deleted {
            last: deletion.last,
            was_omitted: false,
        };
        self.unwatched_since = deletion.unwatched_since;
        self.changes = self.changes.wrapping_add(1);
    }

    fn is_cached(&self, uid: &Uid) -> bool {
        self.object().is_some_and(|cached| cached.uid == *uid)
    }

    fn mark_watched(&mut self, object: &LimitObject) {
        if self.is_cached(&object.uid) {
            self.unwatched_since = None;
        }
    }

    /// Accepts a version. `responded_at` is `None` if the watch delivered it.
    fn accept(&self, object: LimitObject, responded_at: Option<Tick>) -> Verdict {
        let unwatched_since = if self.is_cached(&object.uid) {
            self.unwatched_since
        } else {
            responded_at
        };
        Verdict::Update(AcceptedVersion {
            object,
            unwatched_since,
        })
    }

    /// Evaluates a version that may have been delayed for any length of time.
    fn evaluate_version(&self, object: LimitObject, responded_at: Option<Tick>) -> Verdict {
        if self.is_newer(&object) {
            return self.accept(object, responded_at);
        }
        let State::Deleted { last, .. } = &self.state else {
            return Verdict::Ignore;
        };
        if object.uid == last.uid && object.version <= last.version {
            return Verdict::Ignore;
        }

        // The version may predate the deletion. But a finalizer may also have retained the object,
        // the 404 may have been wrong, or a restored server may be reusing versions.
        Verdict::ReadAgain
    }

    fn evaluate_deletion_event(&mut self, mut last: Revision) -> Verdict {
        let known = self.ticket().version;
        let is_later = Some(last.version) > known;
        last.version = last.version.max(known.unwrap_or(last.version));
        let deletion = AcceptedDeletion {
            last,
            unwatched_since: None,
        };

        match &self.state {
            State::Present(cached) if cached.uid == deletion.last.uid => Verdict::Delete(deletion),
            // The watch has lost the deletion of the cached object.
            State::Present(_) if is_later => Verdict::ReadAgain,
            State::Present(_) => Verdict::Ignore,
            State::Deleted { last, .. } if last.uid != deletion.last.uid && !is_later => {
                Verdict::Ignore
            }
            State::Unknown | State::Deleted { .. } => {
                self.delete(deletion);
                Verdict::Ignore
            }
        }
    }

    fn evaluate_listed(&mut self, object: LimitObject) -> Verdict {
        self.mark_watched(&object);
        if self.is_newer(&object) {
            return self.accept(object, None);
        }
        if self.object() == Some(&object) {
            return Verdict::Ignore;
        }

        // Either a response has overtaken the list, or a backup was restored.
        Verdict::ReadAgain
    }

    fn evaluate_omission(&mut self) -> Verdict {
        match &mut self.state {
            State::Unknown => Verdict::Ignore,
            // The list may be older than the object.
            State::Present(_) => Verdict::ReadAgain,
            State::Deleted { was_omitted, .. } => {
                // So may the first list after a deletion, but the second one started later.
                if *was_omitted {
                    self.unwatched_since = None;
                }
                *was_omitted = true;
                Verdict::Ignore
            }
        }
    }

    fn evaluate_read(&self, ticket: Ticket, object: LimitObject, now: Tick) -> Verdict {
        let is_unchanged = ticket.changes == self.changes;
        let is_rolled_back = ticket.version.is_some_and(|known| object.version < known);
        match &self.state {
            State::Present(_) if is_rolled_back => restore(object, now),
            // A restored server has reused the version.
            State::Present(cached) if cached.version == object.version && *cached != object => {
                restore(object, now)
            }
            _ if self.is_newer(&object) => self.accept(object, Some(now)),
            State::Unknown | State::Present(_) => Verdict::Ignore,
            // The response may predate the deletion.
            State::Deleted { .. } if !is_unchanged => Verdict::ReadAgain,
            State::Deleted { .. } if is_rolled_back => restore(object, now),
            State::Deleted { .. } => self.accept(object, Some(now)),
        }
    }

    fn evaluate_absence(&self, ticket: Ticket, now: Tick) -> Verdict {
        let Some(cached) = self.object() else {
            return Verdict::Ignore;
        };
        if ticket.changes != self.changes {
            return Verdict::ReadAgain;
        }
        Verdict::Delete(AcceptedDeletion {
            last: Revision::of(cached),
            unwatched_since: Some(now),
        })
    }
}

fn restore(object: LimitObject, now: Tick) -> Verdict {
    let deletion = AcceptedDeletion {
        last: Revision::of(&object),
        unwatched_since: Some(now),
    };
    let accepted = AcceptedVersion {
        object,
        unwatched_since: Some(now),
    };
    Verdict::Restore(deletion, accepted)
}

#[cfg(test)]
mod tests;
