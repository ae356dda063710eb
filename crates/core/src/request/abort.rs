//! Takes back a grant, and ends a request that gives up: *abort first* (docs/internals/design.md 5.1).
//!
//! The controller raises the attempt with a patch that tests the uid, the old attempt and that the gate is still
//! there. Only when that patch is durable may leases of older attempts be removed. Before it is sent, live reads of
//! the request and of its limits show that no controller of a higher epoch is at work, because the caches of a
//! deposed leader may be old. When the timeout of a request has passed, its attempt is raised to the last one, and
//! then the request is failed.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::sending::{Sending, Sent};
use super::{Action, Actions, Phase, Request};
use crate::data::bounds::{OPEN_GATE_REFUSED_PARK, RECOUNT_PATIENCE};
use crate::data::{Attempt, ClaimAction, ClaimPhase, LimitKey, RequestAction, Tick};
use crate::messages::Cause;
use crate::queue::{Context, Place};

/// An attempt being raised.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Abort {
    from: Attempt,
    to: Attempt,
    why: Why,
    /// What is written on a claim that gets nothing.
    message: Arc<str>,
    pub(super) sending: Sending,
    /// A live read of the request has to confirm its state before the patch is sent.
    pub(super) unread: bool,
    /// Limits that have to be read live before the patch is sent, to show that no controller of a higher epoch has
    /// written them.
    pub(super) unconfirmed: BTreeSet<LimitKey>,
}

/// Why an attempt is raised.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Why {
    /// The request's annotations or labels changed.
    Edited,
    /// It is being deleted.
    Deleting,
    /// What it had been given no longer fits, or is gone.
    LostFit,
    /// A limit that it names is recounted.
    Recount,
    /// Its timeout has passed.
    TimedOut,
    /// The API server refuses the patch that opens its gate.
    OpeningRefused,
    /// It is refused for this cause, on arrival or because a newer request has replaced it.
    Denied(Cause),
}

impl Request {
    /// Ends a grant or a wait, for this reason.
    pub(super) fn stop(&mut self, why: Why, context: &Context, actions: &mut Actions) {
        self.cancel_queued(actions);
        let has_current = |(_, of): (&LimitKey, Attempt)| Some(of) >= self.view.attempt;
        let planned = self.plan().into_iter().flat_map(|plan| plan.items.keys());
        let mut limits = planned
            .chain(&self.held)
            .filter_map(|key| context.limits.get(key));
        let may_be_durable = self.attempts(context).any(has_current)
            || limits.any(|limit| limit.may_write(self.uid()))
            || matches!(self.phase, Phase::OpeningGate(..));
        let gives_up = matches!(why, Why::TimedOut | Why::Recount | Why::Denied(_));
        if may_be_durable || gives_up {
            self.abort(why, context, actions);
        } else {
            self.phase = Phase::Waiting;
            actions.push(Action::Again);
        }
    }

    /// A limit that it names is recounted: no grant that began before may be finished.
    pub(crate) fn stop_for_recount(&mut self, context: &Context, actions: &mut Actions) {
        self.stop(Why::Recount, context, actions);
    }

    /// Raises the attempt. That makes every older lease void, and every older patch that opens the gate.
    pub(super) fn abort(&mut self, why: Why, context: &Context, actions: &mut Actions) {
        let now = context.now.tick;
        let Some(from) = self.view.attempt else {
            return;
        };
        let leases = self.attempts(context).map(|(_, attempt)| attempt);
        let above = leases.fold(from, Attempt::max);
        let to = match why {
            Why::TimedOut | Why::Denied(_) => Attempt::TimedOut,
            // No attempt is above the last one. A lease of the last attempt belongs to a pod that had given up, and
            // whose gate was then removed by hand. If a restored backup shows the gate again, the pod gives up again.
            // With any lower attempt, the lease would stay above it, and its attempt would be raised again without
            // end.
            Why::Edited | Why::Deleting | Why::LostFit | Why::Recount | Why::OpeningRefused => {
                above.next().unwrap_or(Attempt::TimedOut)
            }
        };
        if to <= from {
            return;
        }
        // The message is composed now, because the request has no cause of its own to wait while its attempt is
        // raised. It is written only on a claim that gives up for good.
        let message = if let Why::Denied(cause) = &why {
            context.explain(&self.place, &self.view.namespace, cause)
        } else if self.is_claim() && to == Attempt::TimedOut {
            self.explain_timeout(context)
        } else {
            String::new().into()
        };
        self.claim.ahead = message.ahead;
        let refusal = self
            .sending_mut()
            .and_then(|sending| sending.message.take());
        // A recount begins with a write of our own epoch and a consistent list: that is proof enough.
        let is_proven = why == Why::Recount;
        self.phase = Phase::Aborting(Abort {
            from,
            to,
            why,
            message: message.text.into(),
            sending: Sending {
                message: refusal,
                ..Sending::new(now)
            },
            unread: !is_proven,
            unconfirmed: match is_proven {
                true => BTreeSet::new(),
                false => self.written_by_rivals(context),
            },
        });
        self.live_read.schedule(now);
        if let Some(id) = self.place.shape() {
            actions.push(Action::Move(Place::Ineligible(id, Cause::Unsettled)));
        }
        self.send_abort(context, actions);
    }

    /// Limits that a newer leader would have written if it had granted anything to this request.
    fn written_by_rivals(&self, context: &Context) -> BTreeSet<LimitKey> {
        let exists = |key: &&LimitKey| context.limits.existing(key).is_some();
        let keys = self.named.iter().chain(&self.held);
        keys.filter(exists).cloned().collect()
    }

    /// Its attempt is being raised: takes the next step of that.
    pub(super) fn go_on_aborting(&mut self, context: &Context, actions: &mut Actions) {
        let Phase::Aborting(abort) = &self.phase else {
            return;
        };
        if self.view.attempt != Some(abort.from) {
            self.abort_done(context, actions);
            return;
        }
        // The attempt cannot be raised, although the API server answers. The request says why, and only an operator
        // can free its slots.
        if let Some(id) = self.place.shape()
            && abort
                .sending
                .has_failed_for(RECOUNT_PATIENCE, context.now.tick)
        {
            let message = abort.sending.message.clone().unwrap_or_default();
            let cause = Cause::RevealRefused(message);
            actions.push(Action::Move(Place::Ineligible(id, cause)));
            self.free_if_released(context, actions);
        }
        self.send_abort(context, actions);
    }

    /// Asks for the live reads that are missing, then for the patch.
    fn send_abort(&mut self, context: &Context, actions: &mut Actions) {
        let now = context.now.tick;
        let Phase::Aborting(abort) = &mut self.phase else {
            return;
        };
        abort
            .unconfirmed
            .retain(|key| context.limits.existing(key).is_some());
        actions.extend(abort.unconfirmed.iter().cloned().map(Action::StillConfirm));
        if abort.unread {
            self.want_read(context, actions);
            return;
        }
        let Some(gate) = self
            .view
            .gates
            .ours
            .filter(|_| abort.unconfirmed.is_empty())
        else {
            return;
        };
        match abort.sending.state {
            Sent::Flying => {}
            Sent::Doubtful => self.want_read(context, actions),
            Sent::Due(at) if at > now => actions.push(Action::WakeAt(at)),
            Sent::Due(_) => {
                abort.sending.state = Sent::Flying;
                let action = match &self.view.claim {
                    Some(_) => RequestAction::Claim(abort.for_claim()),
                    None => RequestAction::RaiseAttempt {
                        from: self.view.text.attempt.clone(),
                        gate,
                        to: abort.to,
                    },
                };
                actions.push(Action::Patch(action));
            }
        }
    }

    /// The attempt was raised, by us or by another writer.
    ///
    /// If this patch failed at first too, then what stopped both has ended, such as the outage of a webhook. Then the request
    /// may be granted again at once.
    fn abort_done(&mut self, context: &Context, actions: &mut Actions) {
        actions.push(Action::Aborted);
        if let Phase::Aborting(abort) = &mut self.phase
            && abort.why == Why::OpeningRefused
            && abort.sending.failing_since.is_none()
        {
            let until = context.now.tick.after(OPEN_GATE_REFUSED_PARK);
            let message = abort.sending.message.take().unwrap_or_default();
            self.retry_after = Some((until, Cause::RevealRefused(message)));
            actions.push(Action::WakeAt(until));
        }
        self.phase = Phase::Waiting;
        actions.push(Action::Again);
    }

    /// Whether raising its attempt has failed for so long that nothing should wait for it. `None`: its attempt is not
    /// being raised.
    pub(crate) fn abort_fails(&self, now: Tick) -> Option<bool> {
        match &self.phase {
            Phase::Aborting(abort) => Some(abort.sending.has_failed_for(RECOUNT_PATIENCE, now)),
            Phase::Waiting | Phase::Acquiring(_) | Phase::OpeningGate(..) | Phase::Held => None,
        }
    }
}

impl Abort {
    /// Raises the attempt of a claim. With the last attempt the claim says that it gets nothing.
    fn for_claim(&self) -> ClaimAction {
        let from = self.from;
        if self.to != Attempt::TimedOut {
            return ClaimAction::RaiseAttempt { from, to: self.to };
        }
        let (phase, reason) = match &self.why {
            Why::Denied(cause) => (ClaimPhase::Denied, cause.reason()),
            Why::Edited
            | Why::Deleting
            | Why::LostFit
            | Why::Recount
            | Why::TimedOut
            | Why::OpeningRefused => (ClaimPhase::TimedOut, Cause::TimedOut.reason()),
        };
        ClaimAction::Refuse {
            from,
            phase,
            reason,
            message: Arc::clone(&self.message),
        }
    }
}
