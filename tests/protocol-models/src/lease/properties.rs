//! Safety and reachability properties of the `lease` model.

use stateright::Property;

use super::{
    Content, Controller, Event, GuardPhase, Patch, Phase, Renewal, Response, State, Ticks,
};
use crate::properties::EXCLUSIVE;

pub(super) const NO_EFFECT: &str =
    "lock delay: a previous holder's messages arrive before the next holder starts";
pub(super) const ONE_GUARD: &str = "adoption: one guard of a claim uses the slot at a time";

const PASSED_ON: &str = "the slot is passed on after an expiry";
const OUTLIVES: &str = "a controller that would revoke finds a renewal that it had not observed";
const REJECTED_LATE: &str = "a guard's patch is rejected after its claim was revoked";
const OVERTAKEN: &str = "a renewal is overtaken by a later one";
const RELEASED: &str = "the slot is passed on after a release";
const RELEASED_REVOKED: &str = "a release frees a claim that was revoked by force";
const FORCED: &str = "the slot is passed on after a forced revocation";
const VANISHED: &str = "the slot is passed on after the claim vanished";
const LINGERS: &str = "a claim is revoked while a message from its holder is in flight";
const ADOPTED: &str = "a guard that adopted the claim uses the slot";
const WAITS: &str = "a guard that adopted the claim waits while the previous guard uses the slot";
const TWO_COPIES: &str = "two copies of a guard use the slot concurrently";
const COPY_LEARNS: &str = "a copy learns that the other one has the claim";
const RENEWED_BY_BOTH: &str = "a swap is rejected because the previous guard has renewed";

impl State {
    fn passed_on_after(&self, phase: Phase) -> bool {
        self.passed_on && self.claim.phase == phase && !self.claim.released
    }

    /// Returns `true` if only an unobserved renewal prevents some controller from revoking a claim that is in use.
    fn outlives(&self, expiry: Ticks) -> bool {
        let late = |controller: &Controller| {
            let old =
                matches!(controller.observed, Some((Phase::Granted, seq)) if seq < self.claim.seq);
            old && controller.elapsed >= expiry
        };
        let granted = self.claim.phase == Phase::Granted;
        granted && self.valid_guards() > 0 && self.controllers.iter().any(late)
    }

    pub(super) fn has_patch(&self, is: impl Fn(&Patch) -> bool) -> bool {
        self.in_flight.iter().any(is)
    }
}

impl Renewal {
    pub(super) fn always_properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(EXCLUSIVE, |_, state: &State| {
                !state.passed_on || state.valid_guards() == 0
            }),
            Property::always(NO_EFFECT, |_, state: &State| {
                !state.passed_on || state.effect == 0
            }),
            Property::always(ONE_GUARD, |_, state: &State| state.valid_guards() < 2),
        ]
    }

    /// Adds the reachability properties for the events that this configuration enables.
    pub(super) fn sometimes_properties(&self, properties: &mut Vec<Property<Self>>) {
        let mut reaches = |may_happen, name, condition: fn(&Self, &State) -> bool| {
            if may_happen {
                properties.push(Property::sometimes(name, condition));
            }
        };
        reaches(true, PASSED_ON, |_, state| {
            state.passed_on_after(Phase::Revoked)
        });
        reaches(true, OUTLIVES, |it, state| state.outlives(it.expiry()));
        reaches(true, REJECTED_LATE, |_, state| {
            state.has_patch(|it| it.response == Response::Rejected)
        });
        reaches(self.in_flight_max > 1, OVERTAKEN, |_, state| {
            let is_old = |it: &Patch| it.response == Response::None && it.seq < state.claim.seq;
            state.has_patch(|it| it.content == Content::Renew && is_old(it))
        });

        let releases = self.has(Event::Release);
        let forces = self.has(Event::Force);
        reaches(releases, RELEASED, |_, state| {
            state.passed_on && state.claim.released && state.claim.phase == Phase::Granted
        });
        reaches(forces, FORCED, |_, state| {
            state.passed_on_after(Phase::RevokedByForce)
        });
        reaches(releases && forces, RELEASED_REVOKED, |_, state| {
            let forced = state.claim.phase == Phase::RevokedByForce;
            state.passed_on && state.claim.released && forced
        });
        reaches(self.has(Event::Vanish), VANISHED, |_, state| {
            state.passed_on_after(Phase::Gone)
        });
        reaches(self.has(Event::Linger), LINGERS, |_, state| {
            state.claim.phase == Phase::Revoked && state.effect > 0
        });

        let copies = self.has(Event::Copy);
        reaches(copies, TWO_COPIES, |_, state| {
            state.guards.iter().all(|guard| guard.considers_valid())
        });
        reaches(copies, COPY_LEARNS, |_, state| {
            let one = |over: usize| {
                let has_lost = state.guards[over].phase == GuardPhase::Over { alone: false };
                has_lost && state.guards[1 - over].considers_valid()
            };
            one(0) || one(1)
        });

        let adopts = self.has(Event::Adopt);
        let waits = adopts && !self.has(Event::Dies);
        reaches(adopts, ADOPTED, |_, state| {
            state.guards[1].considers_valid()
        });
        reaches(waits, WAITS, |_, state| {
            let waits = matches!(state.guards[1].phase, GuardPhase::Waiting(_));
            waits && state.guards[0].considers_valid()
        });
        reaches(waits, RENEWED_BY_BOTH, |_, state| {
            let swap = |it: &Patch| matches!(it.content, Content::Swap(_));
            let rejected = |it: &Patch| swap(it) && it.response == Response::Rejected;
            state.claim.session == 0
                && state.guards[0].considers_valid()
                && state.has_patch(rejected)
        });
    }
}
