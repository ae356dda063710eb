//! State transitions of the `ttl` model: the effect of each action on the claim, its holder and the
//! controller.

use super::{
    Action, Bug, Claim, Controller, EXPIRY, GuardPhase, HOLD, NEW_CONTROLLER, OBSERVED_WAITING,
    OpenGate, RENEW_FIRST, Response, State, Ticks, Timer, Ttl,
};

impl Ttl {
    fn tick(&self, state: &mut State) {
        let guard = &mut state.guard;
        if guard.phase == GuardPhase::Waiting {
            guard.waited = HOLD.min(guard.waited + 1);
            guard.since_response = guard.since_response.map(|it| HOLD.min(it + 1));
        }
        guard.left = guard.left.saturating_sub(1);
        if guard.left == 0 && matches!(guard.phase, GuardPhase::Holding { .. }) {
            guard.phase = GuardPhase::Over;
        }
        if let Some((age, Response::None | Response::Applied)) = &mut state.renewal {
            *age = HOLD.min(*age + 1);
        }
        if self.is(Bug::WaitingByTimestamp) && state.claim == Claim::Pending {
            state.stamp = OBSERVED_WAITING.min(state.stamp + 1);
        }
        Self::tick_controller(&mut state.controller);
    }

    fn tick_controller(controller: &mut Controller) {
        let longer = |it: Ticks| (OBSERVED_WAITING + 1).min(it + 1);
        controller.waiting = controller.waiting.map(longer);
        if let Some(timer) = &mut controller.timer {
            timer.elapsed = EXPIRY.min(timer.elapsed + 1);
        }
    }

    /// The holder observes Granted. It either uses the claim, or renews first.
    fn observe_granted(&self, state: &mut State) {
        let guard = &mut state.guard;
        let waited = if self.is(Bug::WaitedFromResponse) {
            guard.since_response.unwrap_or_default()
        } else {
            guard.waited
        };

        let limit = if self.is(Bug::NoGap) {
            OBSERVED_WAITING
        } else {
            RENEW_FIRST
        };

        let passed = match self.bug {
            Some(Bug::DeadlineFromObservation) => 0,
            Some(Bug::DeadlineFromResponse) => guard.since_response.unwrap_or_default(),
            _ => guard.waited,
        };

        let unknown = guard.adopted && !self.is(Bug::WaitedFromSwap);
        let first = (waited > limit || unknown) && !self.is(Bug::NoRenewFirst);
        guard.left = if first { 0 } else { HOLD - passed };
        guard.phase = match (first, guard.left) {
            (true, _) => GuardPhase::Confirming,
            (false, 0) => GuardPhase::Over,
            (false, _) => GuardPhase::Holding { renewed: false },
        };
        guard.waited = 0;
        guard.since_response = None;
    }

    fn read_renewal_response(&self, state: &mut State) -> Option<()> {
        let (age, response) = state.renewal.take()?;
        let guard = &mut state.guard;
        let left = HOLD - age;
        let waits = matches!(
            guard.phase,
            GuardPhase::Confirming | GuardPhase::Holding { .. }
        );

        match response {
            Response::Applied if waits && left > 0 => {
                guard.left = guard.left.max(left);
                guard.phase = GuardPhase::Holding { renewed: true };
            }
            Response::Rejected if waits => {
                guard.left = 0;
                guard.phase = GuardPhase::Over;
            }
            _ => {}
        }
        Some(())
    }

    fn renewal_arrives(state: &mut State) -> Option<()> {
        let (age, _) = state.renewal?;
        state.renewal = match state.claim {
            Claim::Granted { .. } => {
                state.claim = Claim::Granted { renewed: true };
                if let Some(timer) = &mut state.controller.timer {
                    timer.current = false;
                }
                Some((age, Response::Applied))
            }
            _ => Some((0, Response::Rejected)),
        };
        Some(())
    }

    /// The controller reads the response to its patch, which contains the claim as it was then.
    fn read_open_gate_response(&self, state: &mut State) -> Option<()> {
        let OpenGate::Applied { long } = state.controller.open_gate else {
            return None;
        };
        let later = self.is(Bug::WaitingUntilOpened) && self.long(state);
        state.controller = Controller {
            timer: Some(Timer {
                elapsed: 0,
                current: state.claim == Claim::Granted { renewed: false },
                lapses: long || later,
            }),
            ..NEW_CONTROLLER
        };
        Some(())
    }

    /// The watch delivers Granted or a new `seq`.
    fn watch(&self, state: &mut State) {
        let first = state.controller.timer.is_none();
        let lapses = self.is(Bug::LapsesByWatch) && first && self.long(state);
        let controller = &mut state.controller;
        controller.timer = Some(Timer {
            elapsed: 0,
            current: true,
            lapses,
        });
        if controller.open_gate == OpenGate::None {
            controller.waiting = None;
        }
    }

    fn send_open_gate(&self, state: &mut State) {
        let long = self.long(state);
        state.controller.open_gate = OpenGate::Sent { long };
        if !self.is(Bug::WaitingUntilOpened) {
            state.controller.waiting = None;
        }
    }

    pub(super) fn act(&self, state: &mut State, action: Action) -> Option<()> {
        match action {
            Action::Tick => self.tick(state),
            Action::Gain => {
                state.gained = true;
                Self::tick_controller(&mut state.controller);
            }
            Action::Create => state.claim = Claim::Pending,
            Action::Adopt => {
                state.guard.adopted = true;
                state.guard.waited = 0;
            }
            Action::CreateAgain => state.guard.waited = 0,
            Action::CreateResponse => state.guard.since_response = Some(0),
            Action::ObserveGranted => self.observe_granted(state),
            Action::Renew => {
                state.renewal = Some((0, Response::None));
                if self.is(Bug::HandedOverUnacknowledged) {
                    state.guard.phase = GuardPhase::Holding { renewed: true };
                    state.guard.left = HOLD;
                }
            }
            Action::RenewalArrives => Self::renewal_arrives(state)?,
            Action::RenewalResponse => self.read_renewal_response(state)?,
            Action::RenewalLost => state.renewal = None,
            Action::ObserveWaiting => state.controller.waiting = Some(0),
            Action::SendOpenGate => self.send_open_gate(state),
            Action::OpenGateArrives => self.open_gate_arrives(state)?,
            Action::OpenGateResponse => self.read_open_gate_response(state)?,
            Action::OpenGateOfAnother => state.claim = Claim::Granted { renewed: false },
            Action::Watch => self.watch(state),
            Action::TakeOver => state.controller = NEW_CONTROLLER,
            Action::Revoke => {
                let lapsed = state.controller.timer?.lapses;
                state.claim = Claim::Revoked { lapsed };
                state.controller = NEW_CONTROLLER;
            }
            Action::PassOn => state.passed_on = true,
        }
        Some(())
    }

    fn open_gate_arrives(&self, state: &mut State) -> Option<()> {
        let OpenGate::Sent { long } = state.controller.open_gate else {
            return None;
        };
        state.controller.open_gate = match state.claim {
            Claim::Pending => {
                state.claim = Claim::Granted { renewed: false };
                OpenGate::Applied { long }
            }
            _ => OpenGate::None,
        };
        Some(())
    }
}
