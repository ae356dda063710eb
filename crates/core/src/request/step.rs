//! What is to be done about a request: the recovery table of docs/internals/design.md 5.1, as one `match`.
//!
//! What is done depends only on the present state: whether the holder has ended, whether its gate is open, which
//! leases are durable, and what is under way. So a new leader, a lost answer and the normal case all take the same
//! path.

use super::abort::Why;
use super::{Action, Actions, Ground, Phase, Release, Request};
use crate::data::{Attempt, End, LimitKey};
use crate::messages::Cause;
use crate::queue::{Context, Place, ShapeId};

/// The situation of a request. If several apply, `find` returns the first that it checks.
#[derive(Debug)]
enum Situation {
    /// It has ended, or is gone.
    Ended(End),
    /// Only its leases are known, not its pod or claim.
    LeaseAlone,
    /// A Job that is gone, whose pods may still run.
    PodsLeft,
    /// Its gate is open: it may run, and holds its slots.
    Running(End),
    /// Its gate is closed again. Only a restored backup shows that.
    GatedAgain,
    /// Its attempt is being raised.
    AbortUnderWay,
    /// Its grant is under way.
    GrantUnderWay,
    /// It has a lease of a higher attempt than its own.
    NewerLease,
    /// A new claim that may be refused, once a live read of this limit has confirmed why.
    Unconfirmed(LimitKey),
    /// It gets nothing: it is refused on arrival, its timeout has passed, or a newer request has replaced it.
    GivesUp(Why),
    /// It has some or all leases of its current attempt, and there is room for the rest.
    Resumable(ShapeId),
    /// It has leases of its current attempt, but its grant cannot be finished.
    Unresumable(Why),
    /// It has no lease of its current attempt, and this is its place in the queues.
    NoLease(Place),
    /// It has no such lease, and what it asks for cannot be determined.
    NoShape,
}

impl Request {
    /// Looks at the request in its current state, and takes the step that the table gives for its situation.
    pub(crate) fn review(&mut self, context: &Context, actions: &mut Actions) {
        let found = self.find(context);
        if !matches!(found, Situation::Ended(_)) && !self.view.is_gate_open() {
            // Holders can never be told of leases of older attempts.
            self.remove_older_leases(context, actions);
            // If a restored backup shows its gate again, it does not run, and no slots are kept for it.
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
        // A grant that an earlier leader began is finished first, if that is possible.
        if !gives_up && !is_current && !self.view.deleting && self.is_outdated(context) {
            return Situation::GivesUp(Why::Denied(Cause::Superseded));
        }
        match (self.place.shape(), is_current, cause) {
            (Some(id), true, None) if self.fits(id, context) => Situation::Resumable(id),
            (Some(_), true, _) => Situation::Unresumable(Why::LostFit),
            (None, true, _) => Situation::Unresumable(Why::Edited),
            (None, false, _) => Situation::NoShape,
            (Some(id), false, Some(cause)) => Situation::NoLease(Place::Ineligible(id, cause)),
            // Leases of older attempts are being removed; it waits for that.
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

    /// An open gate is never closed again; only a restored backup can show that.
    fn wait_again(&mut self, actions: &mut Actions) {
        self.phase = Phase::Waiting;
        actions.push(Action::Again);
    }

    /// Why the request itself can be granted nothing now, whatever its limits say.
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

    /// A request that the watch does not show is labelled again, and read from time to time.
    fn look_if_unwatched(&mut self, context: &Context, actions: &mut Actions) {
        let is_there = self.presence.may_exist();
        if self.is_unwatched() && !self.is_unresolved() && is_there && !self.is_being_deleted() {
            self.want_read(context, actions);
            self.relabel(context, actions);
        }
    }
}
