//! Updates a request from watch events, live reads and patch responses.
//!
//! After a patch is rejected or times out, a live read determines whether it was applied. Absence
//! from a watch proves nothing: only a live read can prove that an object is gone, or that a
//! restore from backup has rolled it back.

use super::job::may_leave_pods;
use super::patch_retry::PatchState;
use super::startup::is_ready;
use super::{Action, Actions, Phase, Request};
use crate::data::bounds::{BACKOFF_MIN, RECHECK_EVERY, REFUSALS_BEFORE_EVENT};
use crate::data::{
    Effect, Name, PatchKind, PatchOutcome, RequestAction, RequestView, Tick, Version,
};
use crate::messages::EventMessage;
use crate::queue::Context;

/// The state of a request when a live read returned, which [`Request::apply_live_read`] needs.
///
/// [`Request::observe`] treats every version as evidence that the watch covers the object, but the
/// version from a read is none.
#[derive(Debug)]
#[must_use]
pub(crate) struct ReadToken {
    stays_unwatched: bool,
}

impl Request {
    /// Records an observed version. Returns `true` if it is newer than the known one.
    pub(crate) fn observe(&mut self, view: Box<RequestView>, now: Tick) -> bool {
        if self.is_lease_only() {
            let held = std::mem::take(&mut self.held);
            *self = Self {
                held,
                footprint: self.footprint,
                ..Self::new(view, now)
            };
            return true;
        }

        // The read was delayed only in favour of the watch, and an adoption may be waiting for it.
        if self.presence.is_only_listed() {
            self.live_read.schedule(now);
        }

        self.presence.on_version(view.version);
        let is_newer = view.version > self.view.version;
        if is_newer {
            self.replace_view(view, now);
        }
        is_newer
    }

    /// Replaces the latest version. Several versions can arrive between two reconciles.
    fn replace_view(&mut self, view: Box<RequestView>, now: Tick) {
        self.was_ready |= is_ready(&self.view);
        if view.end() != self.view.end() {
            self.job.on_ended();
        }
        self.view = view;
        self.observe_own_grace(now);
    }

    /// Returns `true` if a relisted version is older than the known one, or has other contents.
    pub(crate) fn is_contradicted_by(&self, view: &RequestView) -> bool {
        let is_older = view.version < self.view.version;
        let differs = view.version == self.view.version && *view != *self.view;
        !self.is_lease_only() && (is_older || differs)
    }

    /// Starts a live read after a relist [contradicted](Self::is_contradicted_by) the known version.
    /// Either a backup was restored or a patch response overtook the list, and only that read can
    /// tell which.
    pub(crate) fn on_contradicted(&mut self, context: &Context, actions: &mut Actions) {
        self.live_read.schedule(context.now.tick);
        self.read_soon(context, actions);
    }

    /// Schedules a live read of a request that was discovered by a list, unless the watch delivers
    /// it first. The list may be older than the watch, so the object may already be gone.
    pub(crate) fn on_discovered_by_list(&mut self, now: Tick) {
        self.presence.mark_listed();
        self.live_read.schedule(now.after(RECHECK_EVERY));
    }

    /// Schedules one live read at `at`, because a list suggests that the watch has missed an event.
    /// Returns `false` if the request is already being polled, or is gone.
    pub(crate) fn schedule_presence_read(&mut self, at: Tick) -> bool {
        if self.is_unwatched() || !self.presence.may_exist() {
            return false;
        }
        self.presence.mark_listed();
        self.live_read.schedule(at);
        true
    }

    /// Handles the request leaving the watch. `last` is the last version that the watch delivered.
    pub(crate) fn on_left_watch(&mut self, last: Version, now: Tick) {
        self.presence.on_deleted_event(last, self.view.version);
        self.live_read.schedule(now);
    }

    /// Handles the request's absence from a relist. Returns `true` if it needs to be reconciled.
    pub(crate) fn on_missing_from_list(&mut self, now: Tick) -> bool {
        // A relist selects by label, so it is no evidence about an object that a sweep found.
        if self.presence.is_only_listed() && !self.view.managed {
            return false;
        }

        let changed = self.presence.on_missing_from_list(self.view.version);
        if changed {
            self.live_read.schedule(now);
        }
        changed
    }

    /// Records that a node is out of service. Returns `true` if the request has a pod on that node.
    pub(crate) fn on_node_out_of_service(&mut self, node: &Name) -> bool {
        if self.is_job() {
            return self.end_job_grace_on(node);
        }
        let is_affected = self.view.node.as_ref() == Some(node);
        self.node_out_of_service |= is_affected;
        is_affected
    }

    /// Requests a live read as soon as the schedule allows.
    pub(super) fn request_read(&self, context: &Context, actions: &mut Actions) {
        if !self.presence.pods_may_remain() && self.live_read.poll_ready(context.now.tick, actions)
        {
            actions.push(Action::Read);
        }
    }

    /// Like [`request_read`](Self::request_read), but also reads a deleted Job.
    fn read_soon(&self, context: &Context, actions: &mut Actions) {
        if self.presence.pods_may_remain() {
            actions.push(Action::Read);
        } else {
            self.request_read(context, actions);
        }
    }

    /// Starts a live read, unless one is in flight.
    pub(crate) fn begin_read(&mut self) -> Option<Effect> {
        if !self.live_read.start() {
            return None;
        }
        self.read_base = self.view.version;
        Some(Effect::ReadRequest {
            uid: self.view.uid.clone(),
            kind: self.view.kind(),
            namespace: self.view.namespace.clone(),
            name: self.view.name.clone(),
        })
    }

    /// Handles a live read that timed out or was rejected.
    pub(crate) fn on_read_failed(&mut self, now: Tick) {
        self.live_read.fail(&self.view.uid, now);
    }

    /// Handles a live read that did not find the object.
    pub(crate) fn on_read_not_found(&mut self) {
        self.live_read.finish();
        self.job.on_ended();
        self.presence
            .on_not_found(|evidence| may_leave_pods(&self.view, evidence));
    }

    /// Handles a live read that found `view`, before that version is observed.
    pub(crate) fn on_read_found(&mut self, view: &RequestView, now: Tick) -> ReadToken {
        self.live_read.finish_and_schedule(now.after(RECHECK_EVERY));
        ReadToken {
            stays_unwatched: self.stays_unwatched(view),
        }
    }

    /// Returns `true` if a live read found a version older than the one known when it started. That
    /// only happens after a restore from backup, in which case the older version is authoritative.
    pub(crate) fn is_restored_to(&self, view: &RequestView) -> bool {
        view.version < self.read_base
    }

    /// Returns `true` if the watch does not cover the object.
    pub(crate) fn is_unwatched(&self) -> bool {
        self.presence.is_unwatched()
    }

    /// Returns `true` if the watch may not cover the object even though a live read found `view`.
    ///
    /// A listed object that still has our label needs no more reads: the watch has yet to deliver
    /// its deletion.
    fn stays_unwatched(&self, view: &RequestView) -> bool {
        if self.presence.is_only_listed() {
            return !view.managed;
        }
        self.is_unwatched()
    }

    /// Applies the result of a live read, after `view` has been passed to
    /// [`observe`](Self::observe).
    pub(crate) fn apply_live_read(
        &mut self,
        view: Box<RequestView>,
        token: ReadToken,
        now: Tick,
        actions: &mut Actions,
    ) {
        if let Phase::Aborting(abort) = &mut self.phase {
            abort.needs_read = false;
            // The attempt is unchanged after several patches. Report that once.
            if abort.retry.failures == REFUSALS_BEFORE_EVENT {
                let message = abort.retry.message.as_deref().unwrap_or_default();
                actions.push(Action::Emit(EventMessage::AbortRefused(message.to_owned())));
            }
        }

        // When an object leaves a watch's selector, the event carries its old state with the new
        // version. For equal versions, the live read is therefore authoritative.
        if view.version == self.view.version {
            self.view = view;
            self.observe_own_grace(now);
        }

        self.presence.on_found(token.stays_unwatched);
        self.resolve_rejected_revocation(now);
        // The read resolves an in-doubt patch: had it been applied, this version would reflect it.
        let uid = self.view.uid.clone();
        if let Some(retry) = self.retry_mut()
            && retry.state == PatchState::InDoubt
        {
            retry.schedule_retry(&uid, now);
        }
    }

    /// Sends a patch that is not part of the grant. At most one such patch is in flight.
    pub(super) fn side_patch(
        &mut self,
        action: RequestAction,
        context: &Context,
        actions: &mut Actions,
    ) {
        if self.side_patch {
            return;
        }
        if self.side_patch_after > context.now.tick {
            actions.push(Action::WakeAt(self.side_patch_after));
            return;
        }
        self.side_patch = true;
        actions.push(Action::Patch(action));
    }

    /// Restores the label that the watch selects, if it was removed.
    pub(super) fn relabel(&mut self, context: &Context, actions: &mut Actions) {
        if !self.view.managed {
            let labelled = !self.view.labels.is_empty();
            self.side_patch(RequestAction::Label { labelled }, context, actions);
        }
    }

    /// Handles the response to a patch.
    pub(crate) fn on_patch_response(
        &mut self,
        patch: PatchKind,
        outcome: PatchOutcome,
        context: &Context,
        actions: &mut Actions,
    ) {
        match patch {
            PatchKind::OpenGate | PatchKind::RaiseAttempt => {
                self.on_grant_patch_response(outcome, context, actions)
            }
            PatchKind::Revoke => {
                self.on_revoke_response(&outcome, context, actions);
                self.on_side_patch_response(outcome, context, actions);
            }
            // The patch is informational, so its outcome does not matter.
            PatchKind::Explain => {
                self.side_patch = false;
                if let PatchOutcome::Applied(view) = outcome {
                    self.observe_response(view, context.now.tick);
                }
            }
            PatchKind::Fail => {
                self.on_fail_response(&outcome, actions);
                self.on_side_patch_response(outcome, context, actions);
            }
            PatchKind::StripFinalizer
            | PatchKind::Label
            | PatchKind::Recall
            | PatchKind::Finish => {
                self.on_side_patch_response(outcome, context, actions);
            }
        }
    }

    fn on_grant_patch_response(
        &mut self,
        outcome: PatchOutcome,
        context: &Context,
        actions: &mut Actions,
    ) {
        let rejected = matches!(outcome, PatchOutcome::Refused(_));
        let message = match outcome {
            PatchOutcome::Applied(view) => {
                if let Some(claim) = &view.claim {
                    self.on_open_gate_acked(claim);
                }
                self.observe_response(view, context.now.tick);
                return;
            }
            PatchOutcome::Refused(message) => {
                // Do not make other requests in this namespace wait for the retry before their
                // attempts are raised.
                actions.push(Action::UnblockRecount);
                Some(message)
            }
            PatchOutcome::Busy => {
                // The patch was not applied, so no read is needed.
                if let Some(retry) = self.retry_mut() {
                    retry.state = PatchState::Due(context.now.tick.after(BACKOFF_MIN));
                }
                return;
            }
            PatchOutcome::Gone => None,
            PatchOutcome::Unknown => Some("the API server did not respond in time".to_owned()),
        };

        let Some(retry) = self.retry_mut() else {
            return;
        };
        if let Some(message) = message {
            retry.message = Some(message.into());
        }

        retry.rejected = rejected;
        retry.state = PatchState::InDoubt;
        self.live_read.schedule(context.now.tick);
    }

    /// Records the version from a patch response. This is no evidence that the watch covers the
    /// object.
    fn observe_response(&mut self, view: Box<RequestView>, now: Tick) {
        if view.version > self.view.version {
            self.replace_view(view, now);
        }
    }

    fn on_side_patch_response(
        &mut self,
        outcome: PatchOutcome,
        context: &Context,
        actions: &mut Actions,
    ) {
        let now = context.now.tick;
        self.side_patch = false;
        self.side_patch_after = now.after(RECHECK_EVERY);
        match outcome {
            PatchOutcome::Applied(view) => {
                self.side_patch_after = now;
                self.observe_response(view, now);
            }
            PatchOutcome::Gone => self.request_read(context, actions),
            PatchOutcome::Busy => self.side_patch_after = now.after(BACKOFF_MIN),
            PatchOutcome::Refused(_) | PatchOutcome::Unknown => {}
        }
    }
}
