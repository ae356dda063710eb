//! Level-triggered reconciliation of a request: the recovery table of docs/internals/design.md 5.1,
//! as one `match`.
//!
//! The next step depends only on the current state: whether the holder has terminated, whether its
//! gate is open, which leases are durable, and which operations are in progress. A leader change, a
//! lost response and the normal case therefore all take the same path.

use super::abort::Why;
use super::{Action, Actions, Ground, Phase, Release, Request};
use crate::data::{Attempt, End, LimitKey};
use crate::messages::Cause;
use crate::queue::{Context, Place, ShapeId};

/// A row of the recovery table. If several apply, `situation` returns the first that it checks.
#[derive(Debug)]
enum Situation {
    /// The request has terminated or is gone.
    Ended(End),
    /// The request is known only from its leases.
    LeaseAlone,
    /// The request is a deleted Job whose pods may still be running.
    PodsLeft,
    /// The gate is open, so the request may be running and holds its slots.
    Running(End),
    /// The gate is closed again, which only happens after a restore from backup.
    GatedAgain,
    /// The attempt is being raised.
    AbortUnderWay,
    /// The grant is in progress.
    GrantUnderWay,
    /// The request has a lease with a higher attempt than its own.
    NewerLease,
    /// A new claim will be denied if a live read of this limit confirms the cause.
    Unconfirmed(LimitKey),
    /// The request must stop waiting: it was denied on arrival, timed out or was superseded.
    GivesUp(Why),
    /// The request has some or all leases of its current attempt, and there is capacity for the
    /// rest.
    Resumable(ShapeId),
    /// The request has leases of its current attempt, but the grant cannot be completed.
    Unresumable(Why),
    /// The request has no lease of its current attempt, and belongs in this queue state.
    NoLease(Place),
    /// The request has no lease of its current attempt, and its shape cannot be determined.
    NoShape,
}

impl Request {
    /// Takes the step that the recovery table specifies for the request's current state.
    pub(crate) fn review(&mut self, context: &Context, actions: &mut Actions) {
        let found = self.find(context);
        if !matches!(found, Situation::Ended(_)) && !self.view.is_gate_open() {
            // Leases of older attempts can never be granted.
            self.remove_older_leases(context, actions);
            // A request whose gate was restored from backup is not running, so it needs no
            // tentative leases.
            self.give_up_all_doubtful(context, actions);
        }
        match found {
            Situation::Ended(end) => self.end(end, context, actions),
            Situation::LeaseAlone => self.look_for_holder(context, actions),
            Situation::PodsLeft => self.wait_for_pods(context, actions),
            Situation::Running(end) => self.hold(end, context, actions),
            Situation::GatedAgain => self.wait_again(actions),
            Situation::AbortUnderWay => self.go_on_aborting(context, actions),
            Situation::GrantUnderWay => self.go_on_granting(context, actions),
            Situation::NewerLease => self.abort(Why::LostFit, context, actions),
            Situation::Unconfirmed(limit) => actions.push(Action::StillConfirm(limit)),
            Situation::GivesUp(why) => self.stop(why, context, actions),
            Situation::Resumable(shape) => {
                self.resume(shape, context, actions);
                self.mind_the_time(context, actions);
            }
            Situation::Unresumable(why) => {
                self.stop(why, context, actions);
                self.mind_the_time(context, actions);
            }
            Situation::NoLease(place) => {
                actions.push(Action::Move(place));
                self.mind_the_time(context, actions);
            }
            Situation::NoShape => self.mind_the_time(context, actions),
        }
        self.look_if_unwatched(context, actions);
    }

    fn find(&mut self, context: &Context) -> Situation {
        let end = self.end_seen();
        if self.presence.pods_may_remain() {
            return Situation::PodsLeft;
        }
        if self.is_unresolved() && !self.presence.is_gone() {
            return Situation::LeaseAlone;
        }
        if self.presence.is_gone() || end == End::Confirmed {
            return Situation::Ended(end);
        }
        if self.view.is_gate_open() {
            return Situation::Running(end);
        }
        match &self.phase {
            Phase::Held => return Situation::GatedAgain,
            Phase::Aborting(_) => return Situation::AbortUnderWay,
            Phase::Acquiring(_) | Phase::OpeningGate(..) => return Situation::GrantUnderWay,
            Phase::Waiting => {}
        }
        let newest = self.attempts(context).map(|(_, attempt)| attempt).max();
        if newest.is_some() && self.view.attempt.is_some() && newest > self.view.attempt {
            return Situation::NewerLease;
        }
        if let Some(found) = self.refusal_on_arrival(context) {
            return found.map_or_else(Situation::Unconfirmed, |cause| {
                Situation::GivesUp(Why::Denied(cause))
            });
        }
        let cause = self.own_cause(context);
        let gives_up = self.view.attempt == Some(Attempt::TimedOut);
        if !gives_up && self.timed_out(context) {
            return Situation::GivesUp(Why::TimedOut);
        }
        let is_current = newest.is_some() && newest >= self.view.attempt;
        // If possible, complete a grant that an earlier leader started instead of superseding it.
        if !gives_up && !is_current && !self.view.deleting && self.is_outdated(context) {
            return Situation::GivesUp(Why::Denied(Cause::Superseded));
        }
        match (self.place.shape(), is_current, cause) {
            (Some(id), true, None) if self.fits(id, context) => Situation::Resumable(id),
            (Some(_), true, _) => Situation::Unresumable(Why::LostFit),
            (None, true, _) => Situation::Unresumable(Why::Edited),
            (None, false, _) => Situation::NoShape,
            (Some(id), false, Some(cause)) => Situation::NoLease(Place::Ineligible(id, cause)),
            // Wait until the leases of older attempts have been removed.
            (Some(id), false, None) if newest.is_some() => {
                Situation::NoLease(Place::Ineligible(id, Cause::Unsettled))
            }
            (Some(id), false, None) => Situation::NoLease(Place::Queued(id, self.rank())),
        }
    }

    fn remove_older_leases(&self, context: &Context, actions: &mut Actions) {
        let Some(attempt) = self.view.attempt else {
            return;
        };
        let older = self.attempts(context).filter(|(_, of)| *of < attempt);
        let void = Release {
            ground: Ground::Void,
            used: false,
        };
        actions.extend(older.map(|(key, _)| Action::GiveBack(key.clone(), void)));
    }

    /// Resumes waiting after a restore from backup, the only way that an open gate closes again.
    fn wait_again(&mut self, actions: &mut Actions) {
        self.phase = Phase::Waiting;
        actions.push(Action::Again);
    }

    /// Returns why the request is ineligible regardless of its limits, if it is.
    fn own_cause(&self, context: &Context) -> Option<Cause> {
        if self.view.deleting {
            return Some(Cause::RequestDeleting);
        }
        if self.view.attempt == Some(Attempt::TimedOut) {
            return Some(self.why_given_up(context));
        }
        if let Some((until, cause)) = &self.retry_after
            && *until > context.now.tick
        {
            return Some(cause.clone());
        }
        if self.view.gates.others {
            return Some(Cause::ForeignGate);
        }
        self.lacks_proof(context)
    }

    /// Polls a request that the watch does not cover, and restores its label.
    fn look_if_unwatched(&mut self, context: &Context, actions: &mut Actions) {
        let is_there = self.presence.may_exist();
        if self.is_unwatched() && !self.is_unresolved() && is_there && !self.is_being_deleted() {
            self.want_read(context, actions);
            self.relabel(context, actions);
        }
    }
}
