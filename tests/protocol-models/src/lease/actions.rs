//! Enabled actions of the `lease` model: local decisions by guards and controllers, delivery of
//! in-flight patches, and user actions.

use super::{
    Action, Bug, CONTROLLERS, Content, Event, GuardPhase, Patch, Phase, Renewal, Response, SKEW,
    State,
};

impl Renewal {
    pub(super) fn time_actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.push(Action::Tick(None));
        if self.has(Event::Drift) {
            let steady = (0..CONTROLLERS).filter(|at| !state.controllers[*at].gained);
            actions.extend(steady.map(|at| Action::Tick(Some(at))));
        }
    }

    pub(super) fn guard_actions(&self, state: &State, actions: &mut Vec<Action>) {
        let may_send = state.in_flight.len() < self.in_flight_max;
        for (at, guard) in state.guards.iter().enumerate() {
            let keeps = matches!(guard.phase, GuardPhase::Holding | GuardPhase::Waiting(_))
                && guard.left > 0;
            // The response to its swap was lost, but the guard reads the claim and finds its own session.
            let found = at > 0 && guard.left == 0 && self.is_adopted_unknown(state);
            if may_send && (keeps || found) {
                actions.push(Action::Renew(at));
            }

            let is_own_renewal = |it: &Patch| it.guard == at && it.content == Content::Renew;
            if self.is(Bug::SameSeqAgain) && may_send && keeps && state.has_patch(is_own_renewal) {
                actions.push(Action::RenewAgain(at));
            }

            if guard.considers_valid() && self.has(Event::Copy) {
                actions.push(Action::Reread(at));
            }
            if guard.considers_valid() && self.has(Event::Linger) {
                actions.push(Action::Effect(at));
            }

            // A holder that has lost the claim releases it too, once its work has stopped.
            let knew = match guard.phase {
                GuardPhase::Holding | GuardPhase::Over { alone: true } => true,
                GuardPhase::Waiting(_) => self.is(Bug::AdopterReleasesTooEarly),
                GuardPhase::Idle
                | GuardPhase::Saved
                | GuardPhase::Read(_)
                | GuardPhase::Over { alone: false } => false,
            };
            let due = knew && state.effect == 0 && !state.claim.released;
            if self.has(Event::Release) && may_send && due {
                actions.push(Action::Release(at));
            }
        }

        match state.guards[1].phase {
            GuardPhase::Idle if self.has(Event::Copy) && state.guards[0].considers_valid() => {
                actions.push(Action::Copy);
            }
            GuardPhase::Saved => actions.push(Action::Wake),
            _ => {}
        }

        if self.has(Event::Adopt) {
            let dies = self.has(Event::Dies);
            let dead = matches!(state.guards[0].phase, GuardPhase::Over { .. });
            let free =
                state.claim.phase == Phase::Granted && !state.claim.released && (dead || !dies);
            if dies && !dead {
                actions.push(Action::Die);
            }
            match state.guards[1].phase {
                GuardPhase::Idle if free && state.claim.session == 0 => actions.push(Action::Read),
                GuardPhase::Read(_) if may_send => actions.push(Action::Swap),
                _ => {}
            }
        }
    }

    /// Returns `true` if the second guard's swap was applied but the guard has not read the response.
    fn is_adopted_unknown(&self, state: &State) -> bool {
        state.claim.session == 1
            && state.claim.phase == Phase::Granted
            && state.guards[1].phase == GuardPhase::Idle
    }

    pub(super) fn network_actions(&self, state: &State, actions: &mut Vec<Action>) {
        for patch in &state.in_flight {
            actions.push(Action::Arrive(*patch));
            actions.push(Action::Lose(*patch));
            if matches!(patch.response, Response::Applied | Response::Rejected) {
                actions.push(Action::ReadResponse(*patch));
            }
        }
    }

    pub(super) fn user_actions(&self, state: &State, actions: &mut Vec<Action>) {
        if self.has(Event::Force) && state.claim.phase == Phase::Granted {
            actions.push(Action::Force);
        }
        if self.has(Event::Vanish) && state.claim.phase != Phase::Gone {
            actions.push(Action::Delete);
        }
    }

    pub(super) fn controller_actions(&self, state: &State, actions: &mut Vec<Action>) {
        for at in 0..CONTROLLERS {
            // Controllers are symmetric, so only one of those with the same state acts.
            if at > 0 && state.controllers[at] == state.controllers[at - 1] {
                continue;
            }
            if state.controllers[at].observed != Some(state.observation()) {
                actions.push(Action::Observe(at));
            }
            if state.claim.phase == Phase::Granted && self.may_revoke(state, at) {
                actions.push(Action::Revoke(at));
            }
            if self.may_pass_on(state, at) {
                actions.push(Action::PassOn(at));
            }
        }
    }

    /// Returns `true` if the `seq` that the controller observed has expired and is still current. The write tests that.
    fn may_revoke(&self, state: &State, at: usize) -> bool {
        let controller = state.controllers[at];
        let Some((Phase::Granted, seq)) = controller.observed else {
            return false;
        };
        let expired = if self.is(Bug::WallClock) {
            state.claim.age + SKEW >= self.expiry()
        } else {
            controller.elapsed >= self.expiry()
        };
        expired && (seq == state.claim.seq || self.is(Bug::RevokeWithoutSeqTest))
    }

    fn may_pass_on(&self, state: &State, at: usize) -> bool {
        let controller = state.controllers[at];
        if state.claim.released && state.claim.phase != Phase::Gone {
            return true;
        }
        let after = match controller.observed {
            None => return false,
            Some((Phase::Granted, _)) if self.is(Bug::FreedDirectly) => self.expiry(),
            Some((Phase::Granted, _)) => return false,
            Some((Phase::Revoked, _)) => self.lock_delay(),
            Some((Phase::RevokedByForce, _)) if self.is(Bug::ForcedRevocationFreesImmediately) => 0,
            Some((Phase::Gone, _)) if self.is(Bug::DeletedClaimFreesImmediately) => 0,
            Some((Phase::Gone, _)) if self.is(Bug::NoLockDelayAfterVanishing) => self.expiry(),
            Some((Phase::RevokedByForce | Phase::Gone, _)) => self.expiry() + self.lock_delay(),
        };
        controller.elapsed >= after
    }
}
