//! Tracks whether the pod, claim or Job behind a request still exists.
//!
//! Two sources of evidence are tracked independently, because either can run ahead of the other:
//!
//! - The watch. An object also leaves the watch when it loses our label, so absence from the watch
//!   proves nothing. The watch only determines whether the last observed version is final.
//! - Direct API responses: live reads, lists of a Job's pods, and our own claim deletions. Only
//!   these prove that the object is gone (docs/internals/design.md 5.3).
//!
//! No transition leaves [`Existence::Gone`]. The request starts over with a new [`Presence`] when
//! its object is first observed, or restored from a backup.

use super::termination::DeletionEvidence;
use crate::data::Version;

/// The evidence for the existence of a request's object.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Presence {
    /// `None` if the request is lease-only: its object has never been observed.
    observed: Option<Observed>,
    existence: Existence,
}

/// The state of an object that has been observed at least once.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Observed {
    watch: WatchState,
    /// The version at which the watch last lost the object. A list response can arrive late, so
    /// only a later version proves that the watch covers the object again.
    lost_at: Version,
    /// A live read found the object, and none of its leases has been removed or reduced since.
    confirmed_alive: bool,
}

/// Whether the watch covers an object.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum WatchState {
    /// The watch delivers changes to the object.
    Watched,
    /// Only a recount's list has delivered the object. The watch may have delivered its deletion
    /// before that.
    Listed,
    /// The object may have changed since it was last observed.
    Unwatched,
    /// The watch delivered a DELETED event for the latest known version. If the object is gone,
    /// that version is its final state.
    Deleted,
}

/// What direct API responses have proven.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Existence {
    /// Nothing proves that the object is gone.
    Assumed,
    /// The object is a Job that is gone, but its pods may still be running.
    PodsMayRemain,
    /// The object is gone, and so are its pods if it was a Job.
    Gone(DeletionEvidence),
}

impl Presence {
    /// Returns the state of an object that has just been observed for the first time.
    pub(super) fn watched() -> Self {
        Self {
            observed: Some(Observed {
                watch: WatchState::Watched,
                lost_at: Version(0),
                confirmed_alive: false,
            }),
            existence: Existence::Assumed,
        }
    }

    /// Returns the state of a holder that is known only from its leases.
    ///
    /// Transitions that presuppose an observed object have no effect on this state.
    pub(super) fn lease_only() -> Self {
        Self {
            observed: None,
            existence: Existence::Assumed,
        }
    }

    /// Returns `true` if the object has never been observed.
    pub(super) fn is_lease_only(&self) -> bool {
        self.observed.is_none()
    }

    /// Returns `true` if the watch does not cover the object.
    pub(super) fn is_unwatched(&self) -> bool {
        self.watch() != WatchState::Watched
    }

    /// Returns `true` if a live read found the object after its leases last shrank.
    pub(super) fn is_confirmed_alive(&self) -> bool {
        self.observed
            .as_ref()
            .is_some_and(|observed| observed.confirmed_alive)
    }

    /// Returns `true` for a deleted Job whose pods may still be running.
    pub(super) fn pods_may_remain(&self) -> bool {
        self.existence == Existence::PodsMayRemain
    }

    /// Returns `true` unless the object itself is proven to be deleted.
    pub(super) fn may_exist(&self) -> bool {
        self.existence == Existence::Assumed
    }

    /// Returns `true` if the object, and for a Job every pod, is proven to be gone.
    pub(super) fn is_gone(&self) -> bool {
        self.gone().is_some()
    }

    /// Returns how the deletion was detected, if the object [is gone](Self::is_gone).
    pub(super) fn gone(&self) -> Option<DeletionEvidence> {
        match self.existence {
            Existence::Gone(evidence) => Some(evidence),
            Existence::Assumed | Existence::PodsMayRemain => None,
        }
    }

    fn watch(&self) -> WatchState {
        self.observed
            .as_ref()
            .map_or(WatchState::Unwatched, |observed| observed.watch)
    }

    /// Records that this version of the object was observed.
    pub(super) fn on_version(&mut self, version: Version) {
        if let Some(observed) = &mut self.observed
            && version > observed.lost_at
        {
            observed.watch = WatchState::Watched;
        }
    }

    /// Records that a list, and not the watch, has delivered the object.
    pub(super) fn mark_listed(&mut self) {
        if let Some(observed) = &mut self.observed {
            observed.watch = WatchState::Listed;
        }
    }

    /// Returns `true` if nothing has been observed since [`mark_listed`](Self::mark_listed).
    pub(super) fn is_only_listed(&self) -> bool {
        self.watch() == WatchState::Listed
    }

    /// Records a DELETED event that carried version `last`, while `known` was the latest version.
    pub(super) fn on_deleted_event(&mut self, last: Version, known: Version) {
        if let Some(observed) = &mut self.observed {
            // If a patch response carried a later version, the object had only left the watch's
            // label selector, and may have changed since.
            observed.watch = if last >= known {
                WatchState::Deleted
            } else {
                WatchState::Unwatched
            };
            observed.lost_at = known;
        }
    }

    /// Records that a relist omitted the object, while `known` was the latest version. Returns
    /// `false`, and changes nothing, if the object was never observed or is already gone.
    pub(super) fn on_missing_from_list(&mut self, known: Version) -> bool {
        let is_gone = self.is_gone();
        let Some(observed) = self.observed.as_mut() else {
            return false;
        };
        if is_gone {
            return false;
        }
        observed.lost_at = known;
        if observed.watch != WatchState::Deleted {
            observed.watch = WatchState::Unwatched;
        }
        true
    }

    /// Records that a live read found the object. The caller determines `was_unwatched` before it
    /// observes the version that was read, which is no evidence about the watch.
    pub(super) fn on_found(&mut self, was_unwatched: bool) {
        if let Some(observed) = &mut self.observed {
            observed.watch = if was_unwatched {
                WatchState::Unwatched
            } else {
                WatchState::Watched
            };
            observed.confirmed_alive = true;
        }
        if self.pods_may_remain() {
            self.existence = Existence::Assumed;
        }
    }

    /// Records that a live read did not find the object. `may_leave_pods` decides whether pods can
    /// outlive an object whose deletion was detected this way.
    pub(super) fn on_not_found(&mut self, may_leave_pods: impl FnOnce(DeletionEvidence) -> bool) {
        let evidence = match self.watch() {
            WatchState::Deleted => DeletionEvidence::Watched,
            WatchState::Watched | WatchState::Listed | WatchState::Unwatched => {
                DeletionEvidence::Missed
            }
        };
        if !may_leave_pods(evidence) {
            self.mark_gone(evidence);
        } else if self.may_exist() {
            self.existence = Existence::PodsMayRemain;
        }
    }

    /// Records whether a list of a Job's pods contained one that may still be running.
    pub(super) fn on_pods_listed(&mut self, any_running: bool) {
        if !any_running && self.pods_may_remain() {
            self.mark_gone(DeletionEvidence::Missed);
        }
        if let Some(observed) = &mut self.observed {
            observed.confirmed_alive |= any_running;
        }
    }

    /// Records that the object is gone. If that was already proven, the earlier evidence stays.
    pub(super) fn mark_gone(&mut self, evidence: DeletionEvidence) {
        if !self.is_gone() {
            self.existence = Existence::Gone(evidence);
        }
    }

    /// Discards the confirmation that the holder is running.
    pub(super) fn invalidate_alive(&mut self) {
        if let Some(observed) = &mut self.observed {
            observed.confirmed_alive = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the evidence that results if a live read of a pod now finds nothing.
    fn evidence_after_not_found(mut presence: Presence) -> Option<DeletionEvidence> {
        presence.on_not_found(|_| false);
        presence.gone()
    }

    /// Returns an object for which the watch delivered a DELETED event at version 5.
    fn deleted_event() -> Presence {
        let mut presence = Presence::watched();
        presence.on_deleted_event(Version(5), Version(5));
        presence
    }

    #[test]
    fn absence_from_the_watch_does_not_prove_deletion() {
        let mut missing = Presence::watched();
        assert!(missing.on_missing_from_list(Version(5)));
        for presence in [missing, deleted_event(), Presence::lease_only()] {
            assert!(presence.is_unwatched(), "{presence:?}");
            assert!(presence.may_exist() && !presence.is_gone(), "{presence:?}");
        }
    }

    #[test]
    fn last_version_is_final_only_if_the_deleted_event_carried_it() {
        assert_eq!(
            evidence_after_not_found(deleted_event()),
            Some(DeletionEvidence::Watched)
        );

        let mut overtaken = Presence::watched();
        overtaken.on_deleted_event(Version(5), Version(6));
        let mut missing = Presence::watched();
        missing.on_missing_from_list(Version(5));
        for presence in [
            overtaken,
            missing,
            Presence::watched(),
            Presence::lease_only(),
        ] {
            assert_eq!(
                evidence_after_not_found(presence),
                Some(DeletionEvidence::Missed)
            );
        }
    }

    #[test]
    fn relist_does_not_discard_a_deleted_event() {
        let mut presence = deleted_event();
        assert!(presence.on_missing_from_list(Version(5)));
        assert_eq!(
            evidence_after_not_found(presence),
            Some(DeletionEvidence::Watched)
        );
    }

    #[test]
    fn only_a_later_version_restores_the_watch() {
        let mut presence = deleted_event();
        presence.on_version(Version(5));
        assert!(presence.is_unwatched());
        presence.on_version(Version(6));
        assert!(!presence.is_unwatched());
        assert_eq!(
            evidence_after_not_found(presence),
            Some(DeletionEvidence::Missed)
        );
    }

    #[test]
    fn live_read_refutes_a_deleted_event_but_does_not_restore_the_watch() {
        let mut presence = deleted_event();
        let was_unwatched = presence.is_unwatched();
        presence.on_version(Version(6));
        presence.on_found(was_unwatched);
        presence.on_version(Version(5));
        assert!(presence.is_unwatched());
        assert_eq!(
            evidence_after_not_found(presence),
            Some(DeletionEvidence::Missed)
        );
    }

    #[test]
    fn gone_is_terminal() {
        let mut presence = Presence::watched();
        presence.on_not_found(|_| false);
        assert!(!presence.on_missing_from_list(Version(5)));
        assert!(!presence.is_unwatched());
        presence.on_deleted_event(Version(5), Version(5));
        presence.on_not_found(|_| false);
        presence.on_not_found(|_| true);
        presence.mark_gone(DeletionEvidence::Watched);
        presence.on_version(Version(6));
        presence.on_found(false);
        assert_eq!(presence.gone(), Some(DeletionEvidence::Missed));
    }

    #[test]
    fn job_is_gone_only_when_its_pods_are() {
        let mut presence = deleted_event();
        presence.on_pods_listed(false);
        assert!(presence.may_exist());
        presence.on_not_found(|_| true);
        presence.on_pods_listed(true);
        assert!(presence.pods_may_remain() && presence.is_confirmed_alive());
        assert!(!presence.may_exist() && !presence.is_gone());

        let mut found_again = presence.clone();
        found_again.on_found(true);
        found_again.on_pods_listed(false);
        assert!(found_again.may_exist());

        presence.on_pods_listed(false);
        assert_eq!(presence.gone(), Some(DeletionEvidence::Missed));
        assert!(!presence.pods_may_remain());
    }

    #[test]
    fn only_a_live_read_confirms_that_a_holder_is_alive() {
        let mut presence = Presence::watched();
        presence.on_version(Version(5));
        assert!(!presence.is_confirmed_alive());
        presence.on_found(false);
        assert!(presence.is_confirmed_alive());
        presence.invalidate_alive();
        assert!(!presence.is_confirmed_alive());
    }

    #[test]
    fn lease_only_holder_is_neither_watched_nor_confirmed_alive() {
        let mut presence = Presence::lease_only();
        assert!(!presence.on_missing_from_list(Version(5)));
        presence.on_version(Version(6));
        presence.on_pods_listed(true);
        assert_eq!(presence, Presence::lease_only());
    }
}
