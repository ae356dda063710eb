//! Takes in what the API server shows of a request: new versions, live reads, and answers to patches.
//!
//! After a patch that was refused or not answered, the pod is read: the version read shows whether the patch was
//! applied. Absence from a watch proves nothing. Only a live read shows that a pod is gone, or that a restored backup
//! has taken it back to an older version.

use super::job::may_leave_pods;
use super::sending::Sent;
use super::{Action, Actions, Phase, Request};
use crate::data::bounds::{BACKOFF_MIN, RECHECK_EVERY, REFUSALS_BEFORE_EVENT};
use crate::data::{
    Effect, Name, PatchKind, PatchOutcome, RequestAction, RequestView, Tick, Version,
};
use crate::messages::Notice;
use crate::queue::Context;

impl Request {
    /// Takes in a version that was shown. Returns whether it is new.
    pub(crate) fn see(&mut self, view: Box<RequestView>, now: Tick) -> bool {
        if self.is_unresolved() {
            let held = std::mem::take(&mut self.held);
            *self = Self {
                held,
                ..Self::new(view, now)
            };
            return true;
        }
        self.presence.on_version(view.version);
        let is_newer = view.version > self.view.version;
        if is_newer {
            self.view = view;
        }
        is_newer
    }

    /// The list of a watch shows this version. If it is older than the known version, or contradicts it, either a
    /// backup was restored, or the answer to a patch came before the list. A live read shows which.
    pub(crate) fn is_doubted_by(&mut self, view: &RequestView, now: Tick) -> bool {
        let older = view.version < self.view.version;
        let other = view.version == self.view.version && *view != *self.view;
        let doubted = !self.is_unresolved() && (older || other);
        if doubted {
            self.live_read.schedule(now);
        }
        doubted
    }

    /// The list that showed it may be older than what the watch has shown since, so it may be gone already. It counts
    /// as unwatched until the watch shows it or a live read finds it.
    pub(crate) fn doubt_listed(&mut self, now: Tick) {
        self.presence.mark_unwatched();
        self.live_read.schedule(now.after(RECHECK_EVERY));
    }

    /// The watch no longer shows it. `last` is the last version that the watch has shown.
    pub(crate) fn vanish(&mut self, last: Version, now: Tick) {
        self.presence.on_deleted_event(last, self.view.version);
        self.live_read.schedule(now);
    }

    /// It was missing when the watch listed again. Returns whether that is new.
    pub(crate) fn miss(&mut self, now: Tick) -> bool {
        let is_news = self.presence.on_missing_from_list(self.view.version);
        if is_news {
            self.live_read.schedule(now);
        }
        is_news
    }

    /// Notes that this node is out of service. Returns whether that concerns the request.
    pub(crate) fn note_node_out(&mut self, node: &Name) -> bool {
        let concerns = self.view.node.as_ref() == Some(node);
        self.node_out |= concerns;
        concerns
    }

    /// Asks for a live read, not before its pause is over.
    pub(super) fn want_read(&self, context: &Context, actions: &mut Actions) {
        if !self.presence.pods_may_remain() && self.live_read.poll_ready(context.now.tick, actions)
        {
            actions.push(Action::Read);
        }
    }

    /// Asks for a live read, for the router.
    pub(crate) fn read_soon(&self, context: &Context, actions: &mut Actions) {
        if self.presence.pods_may_remain() {
            actions.push(Action::Read);
        } else {
            self.want_read(context, actions);
        }
    }

    /// Begins a live read, unless one is under way.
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

    /// The live read was not answered.
    pub(crate) fn read_failed(&mut self, now: Tick) {
        self.live_read.fail(&self.view.uid, now);
    }

    /// The live read has proved that it is gone.
    pub(crate) fn is_not_there(&mut self) {
        self.live_read.finish();
        self.presence
            .on_not_found(|evidence| may_leave_pods(&self.view, evidence));
    }

    /// The live read has found it. Returns whether the version is older than the one known when the read began. This
    /// happens only after a backup was restored, and then the older version is the true one.
    pub(crate) fn is_there(&mut self, view: &RequestView, now: Tick) -> bool {
        self.live_read.finish_and_schedule(now.after(RECHECK_EVERY));
        view.version < self.read_base
    }

    /// The watch does not show it.
    pub(crate) fn is_unwatched(&self) -> bool {
        self.presence.is_unwatched()
    }

    /// The live read has found it in this version, which was taken in already. `unwatched`: the watch does not show
    /// it.
    pub(crate) fn found_alive(
        &mut self,
        view: Box<RequestView>,
        unwatched: bool,
        now: Tick,
        actions: &mut Actions,
    ) {
        if let Phase::Aborting(abort) = &mut self.phase {
            abort.unread = false;
            // Raising the attempt has failed several times, and the pod is unchanged. One event says so.
            if abort.sending.tries == REFUSALS_BEFORE_EVENT {
                let message = abort.sending.message.as_deref().unwrap_or_default();
                actions.push(Action::Tell(Notice::AbortRefused(message.to_owned())));
            }
        }
        // When an object leaves the selection of a watch, the watch shows its old state with the new version. So if
        // the versions are the same, the live read is right.
        if view.version == self.view.version {
            self.view = view;
        }
        self.presence.on_found(unwatched);
        self.settle_refused_revoke(now);
        // A doubtful patch is settled: if it had been applied, the version read would show it.
        let uid = self.view.uid.clone();
        if let Some(sending) = self.sending_mut()
            && sending.state == Sent::Doubtful
        {
            sending.try_again(&uid, now);
        }
    }

    /// Sends a patch that is not part of the grant. Only one such patch is under way at a time.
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

    /// Restores the label by which the watch selects objects.
    pub(super) fn relabel(&mut self, context: &Context, actions: &mut Actions) {
        if !self.view.managed {
            let labelled = !self.view.labels.is_empty();
            self.side_patch(RequestAction::Label { labelled }, context, actions);
        }
    }

    /// A patch of it was answered.
    pub(crate) fn patched(
        &mut self,
        patch: PatchKind,
        outcome: PatchOutcome,
        context: &Context,
        actions: &mut Actions,
    ) {
        match patch {
            PatchKind::OpenGate | PatchKind::RaiseAttempt => {
                self.grant_patched(outcome, context, actions)
            }
            PatchKind::Revoke => {
                self.note_revoke_answered(&outcome, context, actions);
                self.side_patched(outcome, context, actions);
            }
            // Only people read it: nothing depends on whether it arrives.
            PatchKind::Explain => {
                self.side_patch = false;
                if let PatchOutcome::Applied(view) = outcome {
                    self.take_answer(view);
                }
            }
            PatchKind::Fail => {
                self.note_fail_answered(&outcome, context, actions);
                self.side_patched(outcome, context, actions);
            }
            PatchKind::StripFinalizer
            | PatchKind::Label
            | PatchKind::Recall
            | PatchKind::Finish => {
                self.side_patched(outcome, context, actions);
            }
        }
    }

    fn grant_patched(&mut self, outcome: PatchOutcome, context: &Context, actions: &mut Actions) {
        let refused = matches!(outcome, PatchOutcome::Refused(_));
        let message = match outcome {
            PatchOutcome::Applied(view) => {
                if let Some(claim) = &view.claim {
                    self.note_open_gate_answered(claim);
                }
                self.take_answer(view);
                return;
            }
            PatchOutcome::Refused(message) => {
                // Other requests of its namespace whose attempts have to be raised need not wait for the next try.
                actions.push(Action::FreeRecount);
                Some(message)
            }
            PatchOutcome::Busy => {
                // Nothing was done, so there is nothing to read.
                if let Some(sending) = self.sending_mut() {
                    sending.state = Sent::Due(context.now.tick.after(BACKOFF_MIN));
                }
                return;
            }
            PatchOutcome::Gone => None,
            PatchOutcome::Unknown => Some("the API server did not answer in time".to_owned()),
        };
        let Some(sending) = self.sending_mut() else {
            return;
        };
        if let Some(message) = message {
            sending.message = Some(message.into());
        }
        sending.refused = refused;
        sending.state = Sent::Doubtful;
        self.live_read.schedule(context.now.tick);
    }

    /// Takes in the version from the answer to a patch. That does not change whether the watch shows the object.
    fn take_answer(&mut self, view: Box<RequestView>) {
        if view.version > self.view.version {
            self.view = view;
        }
    }

    fn side_patched(&mut self, outcome: PatchOutcome, context: &Context, actions: &mut Actions) {
        let now = context.now.tick;
        self.side_patch = false;
        self.side_patch_after = now.after(RECHECK_EVERY);
        match outcome {
            PatchOutcome::Applied(view) => {
                self.side_patch_after = now;
                self.take_answer(view);
            }
            PatchOutcome::Gone => self.want_read(context, actions),
            PatchOutcome::Busy => self.side_patch_after = now.after(BACKOFF_MIN),
            PatchOutcome::Refused(_) | PatchOutcome::Unknown => {}
        }
    }
}
