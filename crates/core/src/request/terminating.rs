//! `terminatingTimeoutSeconds`: releases a pod that stays terminating, as on a lost node
//! (docs/internals/design.md 5.3).
//!
//! The wait starts when this process observes the deletion, so a restart can only prolong it.
//! Tested in `ledger/tests/terminating.rs` and the simulation.
//!
//! The release leaves no record but the missing lease, so such a limit adopts a terminating pod
//! only in a recount, and then waits again. Whole Jobs are excluded, because the controller does
//! not watch their pods.

use super::{Action, Actions, Release, ReleaseReason, Request};
use crate::data::{End, HolderKind, Tick};
use crate::limit::Limit;
use crate::queue::Context;

impl Request {
    /// Returns `true` for a pod that is being deleted, and may be running on its node.
    pub(crate) fn is_terminating_pod(&self) -> bool {
        self.view.deleting
            && self.view.kind() == HolderKind::Pod
            && self.view.node.is_some()
            && self.termination() == End::Live
    }

    /// Returns when `limit` presumes that this terminating pod is dead.
    fn presumed_dead_at(&self, limit: &Limit) -> Option<Tick> {
        let timeout = limit.spec()?.terminating_timeout?;
        let grace_end = self.grace_end_of(self.uid())?;
        if !self.is_terminating_pod() {
            return None;
        }
        Some(grace_end.after(timeout))
    }

    /// Releases the leases of a pod that has been terminating for too long.
    pub(super) fn free_if_overdue(&self, context: &Context, actions: &mut Actions) {
        if !self.is_terminating_pod() {
            return;
        }
        let now = context.now.tick;
        let release = Release {
            reason: ReleaseReason::Presumed,
            used: true,
        };
        for (key, limit, _) in self.leases(context) {
            match self.presumed_dead_at(limit) {
                Some(at) if at <= now => actions.push(Action::Release(key.clone(), release)),
                Some(at) => actions.push(Action::WakeAt(at)),
                None => {}
            }
        }
    }

    /// Returns `true` if `limit` must not adopt this pod, because it is presumed dead.
    ///
    /// Nothing records that an earlier leader released the pod, except that its lease is missing from
    /// a counted limit. Only a recount therefore adopts a terminating pod, and then waits for it.
    pub(super) fn is_presumed_dead(&self, limit: &Limit, now: Tick) -> bool {
        let has_timeout = limit
            .spec()
            .is_some_and(|spec| spec.terminating_timeout.is_some());
        let was_released = limit.is_counted() && limit.lease(self.uid()).is_none();
        (has_timeout && self.is_terminating_pod() && was_released)
            || self.presumed_dead_at(limit).is_some_and(|at| at <= now)
    }
}
