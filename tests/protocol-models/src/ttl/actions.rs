//! Enabled actions of the `ttl` model: local decisions by the holder and the controller, and
//! delivery of in-flight messages.

use super::{
    Action, Bug, Claim, Controller, EXPIRY, GuardPhase, LAPSE, OBSERVED_WAITING, OpenGate,
    Response, SKEW, State, Timer, Ttl,
};

impl Ttl {
    /// Returns `true` if the controller has observed the claim waiting for so long that its grant may lapse.
    pub(super) fn long(&self, state: &State) -> bool {
        let waiting = if self.is(Bug::WaitingByTimestamp) {
            state.stamp + SKEW
        } else {
            state.controller.waiting.unwrap_or_default()
        };
        waiting > OBSERVED_WAITING
    }

    pub(super) fn guard_actions(&self, state: &State, actions: &mut Vec<Action>) {
        let guard = state.guard;
        let from_response = self.is(Bug::WaitedFromResponse) || self.is(Bug::DeadlineFromResponse);
        if from_response && guard.since_response.is_none() && state.claim != Claim::Absent {
            actions.push(Action::CreateResponse);
        }

        if guard.phase == GuardPhase::Waiting && state.claim == Claim::Pending && !guard.adopted {
            actions.push(Action::Adopt);
        }
        let again = self.is(Bug::DeadlineFromSecondCreate) && !guard.adopted;
        if again && guard.phase == GuardPhase::Waiting && state.claim != Claim::Absent {
            actions.push(Action::CreateAgain);
        }

        let may_count = !from_response || guard.since_response.is_some();
        if guard.phase == GuardPhase::Waiting && state.claim.is_granted() && may_count {
            actions.push(Action::ObserveGranted);
        }

        let renews = match guard.phase {
            GuardPhase::Confirming => true,
            GuardPhase::Holding { .. } => guard.left > 0,
            GuardPhase::Waiting | GuardPhase::Over => false,
        };
        match state.renewal {
            None if renews => actions.push(Action::Renew),
            None => {}
            Some((_, Response::None)) => {
                actions.extend([Action::RenewalArrives, Action::RenewalLost]);
            }
            Some(_) => actions.extend([Action::RenewalResponse, Action::RenewalLost]),
        }
    }

    pub(super) fn controller_actions(&self, state: &State, actions: &mut Vec<Action>) {
        let Controller {
            waiting,
            open_gate,
            timer,
        } = state.controller;
        actions.push(Action::TakeOver);
        if state.claim == Claim::Pending {
            actions.push(Action::OpenGateOfAnother);
            if waiting.is_none() {
                actions.push(Action::ObserveWaiting);
            }
        }

        match open_gate {
            // The controller's watch may lag: a claim that is Pending in its cache may already be granted.
            OpenGate::None if waiting.is_some() && timer.is_none() => {
                actions.push(Action::SendOpenGate);
            }
            OpenGate::None => {}
            OpenGate::Sent { .. } => actions.push(Action::OpenGateArrives),
            OpenGate::Applied { .. } => actions.push(Action::OpenGateResponse),
        }

        if state.claim.is_granted() {
            if timer.is_none_or(|timer| !timer.current) {
                actions.push(Action::Watch);
            }
            let due = |timer: Timer| {
                let after = if timer.lapses { LAPSE } else { EXPIRY };
                timer.current && timer.elapsed >= after
            };
            if timer.is_some_and(due) {
                actions.push(Action::Revoke);
            }
        }

        if matches!(state.claim, Claim::Revoked { .. }) {
            actions.push(Action::PassOn);
        }
    }
}
