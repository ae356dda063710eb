//! When the slots of a dead holder are free, and what is left to do then.
//!
//! The end of a holder is confirmed before its slots are free: its lease leaves a status only on stable evidence
//! (docs/internals/design.md 5.2, 5.3). If the end is proven, the slots are free immediately. If it is only presumed,
//! they are free after the limit's settling time. A limit may ask for proof instead: the node is out of service, or
//! an operator releases the slots. A watch's DELETED event alone decides nothing here: a live read has to show that
//! the pod is gone.
//!
//! The same applies to holders of which only the lease is known, because their pods or claims ended while no
//! controller ran. The status says from time to time how much of the settling time is left (`lingerSeconds`). So the
//! next controller continues from there, and slots become free even if no controller runs for the whole settling
//! time.

use std::sync::Arc;

use super::end::{Gone, judge};
use super::linger::Linger;
use super::{Action, Actions, Ground, Phase, Release, Request};
use crate::data::bounds::{NODE_CHECK_EVERY, NOTICE_AFTER, RECHECK_EVERY, REFUSED_SETTLE};
use crate::data::{
    Containers, End, Lease, LimitKey, ReleasePolicy, RequestAction, RequestText, Span, Tick,
};
use crate::limit::Limit;
use crate::messages::Notice;
use crate::queue::{Context, Place};

/// When the slots of a lease are free.
enum Free {
    Now(Ground),
    At(Tick),
    /// Time does not free them, only proof or an operator.
    OnProof,
}

impl Request {
    /// When the slots that it has of this limit are free, now that it has ended.
    fn when_free(&self, end: End, limit: &Limit, lease: &Lease, now: Tick) -> Free {
        let is_rate = lease.amount.is_rate();
        match end {
            _ if is_rate => Free::Now(Ground::Rate),
            _ if limit.is_released(self.uid()) => Free::Now(Ground::Forced),
            End::Live => Free::OnProof,
            End::Confirmed => Free::Now(Ground::Confirmed),
            End::Presumed if self.node_out || self.vanished_ended(lease) => {
                Free::Now(Ground::Confirmed)
            }
            End::Presumed => match self.settles_at(limit) {
                None => Free::OnProof,
                Some(at) if at > now => Free::At(at),
                // The kubelet refused the pod, or no pod of the Job was found any more.
                Some(_) if self.was_refused() || self.is_job() => Free::Now(Ground::Confirmed),
                Some(_) => Free::Now(Ground::Presumed),
            },
        }
    }

    /// Whether the pod was already gone when this process looked, and our finalizer had kept it until its end was
    /// confirmed.
    fn vanished_ended(&self, lease: &Lease) -> bool {
        !self.is_claim()
            && Linger::of(lease) == Linger::VanishesTerminated
            && self.presence.gone() == Some(Gone::Missed)
    }

    /// When its presumed end has lasted for the settling time of this limit. `None`: time frees nothing there, only
    /// proof.
    pub(super) fn settles_at(&self, limit: &Limit) -> Option<Tick> {
        // The time that was left when this process first looked counts, because the value in the status keeps
        // falling.
        if self.is_unresolved()
            && let Some(at) = limit.settles_at(self.uid())
        {
            return Some(at);
        }
        let lease = limit.lease(self.uid());
        let written = lease.and_then(|lease| lease.linger);
        // The time in its lease counts only if nothing else is known of the holder.
        let left = written.filter(|_| self.is_unresolved());
        let policy = limit.spec().map(|spec| spec.release);
        let settle = match (&self.view.claim, policy) {
            (Some(claim), _) if !self.is_unresolved() || left.is_some() => {
                self.claim_settle(claim, limit, written)
            }
            (_, Some(ReleasePolicy::Presumed { settle })) => {
                let shorter = left.into_iter().chain(self.refused_settle());
                shorter.fold(settle, Span::min)
            }
            (_, Some(ReleasePolicy::Confirmed)) => self.refused_settle()?,
            (_, None) => return None,
        };
        Some(self.presumed_since?.after(settle))
    }

    /// The kubelet refused the pod, most likely before any container ran.
    fn was_refused(&self) -> bool {
        self.view.progress.containers == Containers::Refused
    }

    fn refused_settle(&self) -> Option<Span> {
        self.was_refused().then_some(REFUSED_SETTLE)
    }

    /// Whether a lease that is removed was used: its holder was told of it, or may have been.
    fn has_used(&self, lease: &Lease) -> bool {
        if self.is_unresolved() {
            return true;
        }
        if let Some(granted) = &self.view.granted {
            return lease.attempt >= granted.attempt;
        }
        let is_void = self.view.attempt.is_some_and(|it| lease.attempt < it);
        let never_told = !self.view.is_gate_open() && self.presence.gone() == Some(Gone::Watched);
        !is_void && !never_told
    }

    /// Its durable leases, with their limits.
    pub(super) fn leases<'a>(
        &'a self,
        context: &'a Context,
    ) -> impl Iterator<Item = (&'a LimitKey, &'a Limit, &'a Lease)> {
        self.held.iter().filter_map(|key| {
            let limit = context.limits.get(key)?;
            Some((key, limit, limit.lease(self.uid())?))
        })
    }

    fn give_back(&self, key: &LimitKey, lease: &Lease, ground: Ground) -> Action {
        let used = self.has_used(lease);
        Action::GiveBack(key.clone(), Release { ground, used })
    }

    /// The request is gone or has ended: its grant is cancelled, and its slots are freed.
    pub(super) fn end(&mut self, end: End, context: &Context, actions: &mut Actions) {
        self.cancel_queued(actions);
        self.stop_waiting(actions);
        self.phase = Phase::Held;
        self.free_slots(end, context, actions);
    }

    /// The gate is open, so the pod holds its slots, even if another controller or a person opened it.
    pub(super) fn hold(&mut self, end: End, context: &Context, actions: &mut Actions) {
        let is_told_now = matches!(self.phase, Phase::OpeningGate(..));
        if let Some(plan) = self.plan() {
            // Another controller may have opened the gate while leases were still being written.
            let queued = |key: &&LimitKey| {
                let limit = context.limits.get(key);
                limit.is_some_and(|it| it.has_queued(self.uid()) || it.may_write(self.uid()))
            };
            for key in plan.items.keys().filter(queued) {
                actions.push(Action::Void(key.clone()));
            }
        }
        self.stop_waiting(actions);
        self.phase = Phase::Held;
        if end == End::Live {
            self.held_since.get_or_insert(context.now.tick);
        }
        if is_told_now {
            self.note_grant(context, actions);
        }
        self.note_late_edit(actions);
        self.note_suspension(actions);
        self.note_lack_of_pods(context, actions);
        if end != End::Live {
            self.name_held(context, actions);
            self.free_slots(end, context, actions);
            return;
        }
        // Nothing holds what was taken for a rate. The request was told of it, so it counts as used.
        let leases = self.leases(context);
        let rates = leases.filter(|(_, _, lease)| lease.amount.is_rate());
        actions.extend(rates.map(|(key, _, lease)| self.give_back(key, lease, Ground::Rate)));
        if self.is_claim() {
            // Even if an operator frees its slots, the holder of a claim is told first.
            self.check_lease(context, actions);
            self.shrink_leases(context, actions);
        } else {
            self.free_if_released(context, actions);
        }
        self.adopt_if_uncounted(context, actions);
    }

    /// It leaves its queue.
    pub(super) fn stop_waiting(&mut self, actions: &mut Actions) {
        if matches!(self.phase, Phase::Held) {
            return;
        }
        actions.push(Action::FreeRecount);
        if self.place != Place::NotWaiting {
            actions.push(Action::Move(Place::NotWaiting));
        }
        self.resolved_from = None;
    }

    /// Frees what an ended request has, as far as each limit's policy allows now.
    fn free_slots(&mut self, end: End, context: &Context, actions: &mut Actions) {
        let now = context.now.tick;
        self.give_up_all_doubtful(context, actions);
        if end == End::Presumed {
            self.presumed_since.get_or_insert(now);
        }
        let (mut needs_proof, mut settles) = (false, false);
        for (key, limit, lease) in self.leases(context) {
            match self.when_free(end, limit, lease, now) {
                Free::Now(ground) => actions.push(self.give_back(key, lease, ground)),
                Free::At(at) if self.is_unresolved() => {
                    actions.push(Action::WakeAt(at));
                    actions.push(Action::SettleUntil(key.clone(), at));
                }
                Free::At(_) => settles = true,
                Free::OnProof => needs_proof = true,
            }
        }
        if needs_proof || settles {
            let limits = self.leases(context).map(|(_, limit, _)| limit);
            let soonest = limits.filter_map(|limit| self.settles_at(limit)).min();
            actions.extend(soonest.filter(|at| *at > now).map(Action::WakeAt));
        }
        if needs_proof
            && !self.node_out
            && let Some(node) = &self.view.node
        {
            actions.push(Action::WakeAt(now.after(NODE_CHECK_EVERY)));
            actions.push(Action::ReadNode(node.clone()));
        }
        self.finish(context, actions);
    }

    /// Frees the slots that an operator has released, whatever the pod's state is, and even if no pod is known.
    pub(super) fn free_if_released(&self, context: &Context, actions: &mut Actions) {
        let leases = self.leases(context);
        let released = leases.filter(|(_, limit, _)| limit.is_released(self.uid()));
        actions.extend(released.map(|(key, _, lease)| self.give_back(key, lease, Ground::Forced)));
    }

    /// Only its lease is known: a live read says whether its pod or claim is gone.
    pub(super) fn look_for_holder(&self, context: &Context, actions: &mut Actions) {
        // The holder of a claim is told before its slots are freed. The live read shows whether the claim still
        // exists, so that this can be written on it.
        if !self.is_claim() {
            self.free_if_released(context, actions);
        }
        self.want_read(context, actions);
    }

    /// If it holds nothing any more, removes our finalizer and forgets the request.
    fn finish(&mut self, context: &Context, actions: &mut Actions) {
        if !self.held.is_empty() || self.may_get_lease(context) {
            return;
        }
        if !self.presence.is_gone() && self.is_claim() {
            self.finish_claim(context, actions);
            return;
        }
        if let Some(at) = self.believed_until(context) {
            actions.push(Action::WakeAt(at));
            return;
        }
        if !self.presence.is_gone() {
            // All its slots were freed, on proof or by an operator, so no more proof is needed.
            let end = judge(&self.view, None);
            if self.view.finalizer {
                let wanted = end == End::Presumed && self.may_ask_for_proof(context);
                if end != End::Live && !wanted && !self.lags_behind_record(context, actions) {
                    let finalizers = Arc::clone(&self.view.finalizers);
                    self.side_patch(
                        RequestAction::StripFinalizer { finalizers },
                        context,
                        actions,
                    );
                }
                return;
            }
            if end == End::Live || self.is_unwatched() {
                return;
            }
        }
        actions.push(Action::Forget);
    }

    /// Whether a status write under way may still create a lease for it.
    pub(super) fn may_get_lease(&self, context: &Context) -> bool {
        let keys = self.named.iter().chain(&self.held);
        let mut limits = keys.filter_map(|key| context.limits.get(key));
        limits.any(|limit| limit.may_write(self.uid()))
    }

    /// Whether a limit in its record may still have to count this holder: the limit is new and is being recounted, or
    /// it was deleted and may be created again. A pod that is being deleted does not wait for a deleted limit.
    fn may_ask_for_proof(&self, context: &Context) -> bool {
        let granted = self.view.granted.iter();
        let leases = granted.flat_map(|it| it.leases.iter());
        let mut held = leases.filter(|it| !it.amount.is_rate());
        held.any(|lease| match context.limits.existing(&lease.limit) {
            Some(limit) => {
                !limit.is_disabled() && !limit.is_counted() && !limit.is_released(self.uid())
            }
            None => !self.view.deleting,
        })
    }

    /// Whether the known version of a limit may be older than the lease that the record names. If so, a missing lease
    /// proves nothing, and the finalizer, which preserves the proof of the end, stays until the limit was read. A
    /// status is new enough if its `last_token` has reached the token of the lease.
    fn lags_behind_record(&self, context: &Context, actions: &mut Actions) -> bool {
        let mut lags = false;
        let granted = self.view.granted.iter();
        for lease in granted.flat_map(|granted| granted.leases.iter()) {
            let token = lease.token.believed(context.latest);
            let Some(limit) = context.limits.get(&lease.limit) else {
                continue;
            };
            let same = limit.object().is_some_and(|it| it.uid == lease.limit_uid);
            if same && limit.status().is_none_or(|it| it.last_token < token) {
                actions.push(Action::Doubt(lease.limit.clone()));
                lags = true;
            }
        }
        if lags {
            actions.push(Action::WakeAt(context.now.tick.after(RECHECK_EVERY)));
        }
        lags
    }

    /// Its gate was opened just now: counts the grant, and reports it in an event if an earlier event said that it
    /// waits.
    fn note_grant(&self, context: &Context, actions: &mut Actions) {
        let waited = context.now.server.since(self.view.arrival);
        actions.push(Action::Granted(waited));
        let seen_for = context.now.tick.since(self.first_seen);
        if seen_for >= NOTICE_AFTER && self.told.is_some() {
            let news = Notice::Granted(self.view.kind(), waited.0 / 1000);
            actions.push(Action::Tell(news));
        }
    }

    /// An edit after the grant changes nothing; an event says so.
    fn note_late_edit(&mut self, actions: &mut Actions) {
        let text = match self.view.text.attempt {
            None => Arc::clone(&self.view.text),
            Some(_) => Arc::new(RequestText {
                attempt: None,
                ..(*self.view.text).clone()
            }),
        };
        let settled = self.settled_text.replace(Arc::clone(&text));
        if settled.is_some_and(|settled| settled != text) {
            actions.push(Action::Tell(Notice::EditedTooLate));
        }
    }

    /// Notes that it holds nothing any more. Returns for how long this process has seen it holding.
    pub(crate) fn stop_holding(&mut self, now: Tick) -> Option<Span> {
        self.held_since.take().map(|since| now.since(since))
    }
}

#[cfg(test)]
#[path = "holder_tests.rs"]
mod tests;
