//! Safety and reachability properties of the `lease` model.

use stateright::Property;

use super::{Also, Answer, Content, Controller, Patch, Phase, Renewal, Stage, State, Ticks};
use crate::properties::BELIEVES;

pub(super) const NO_EFFECT: &str =
    "lock delay: what a former holder sent has arrived before the next one begins";
pub(super) const ONE_GUARD: &str = "adoption: one guard of a claim uses the slot at a time";

const PASSED_ON: &str = "the slot is passed on after an expiry";
const OUTLIVES: &str = "a controller that would revoke finds a renewal that it had not seen";
const TOLD_LATE: &str = "a guard is refused after its claim was revoked";
const OVERTAKEN: &str = "a try is overtaken by a later one";
const RELEASED: &str = "the slot is passed on after a release";
const RELEASED_REVOKED: &str = "a release frees a claim that was revoked before its time";
const FORCED: &str = "the slot is passed on after a revoke before its time";
const VANISHED: &str = "the slot is passed on after the claim vanished";
const LINGERS: &str = "a claim is revoked while something sent by its holder is on its way";
const ADOPTED: &str = "a guard that adopted the claim believes";
const WAITS: &str = "a guard that adopted the claim waits while the former one believes";
const TWO_COPIES: &str = "two copies of a guard believe at the same time";
const COPY_LEARNS: &str = "a copy learns that the other one has the claim";
const RENEWED_BY_BOTH: &str = "a swap is refused, for the former guard has renewed";

impl State {
    fn passed_on_after(&self, phase: Phase) -> bool {
        self.passed_on && self.claim.phase == phase && !self.claim.released
    }

    /// Whether only a renewal that some controller has not seen
    /// keeps it from revoking the claim of a guard that believes.
    fn outlives(&self, expiry: Ticks) -> bool {
        let late = |it: &Controller| {
            let old = matches!(it.seen, Some((Phase::Granted, seq)) if seq < self.claim.seq);
            old && it.elapsed >= expiry
        };
        let granted = self.claim.phase == Phase::Granted;
        granted && self.believers() > 0 && self.controllers.iter().any(late)
    }

    pub(super) fn has_patch(&self, is: impl Fn(&Patch) -> bool) -> bool {
        self.wire.iter().any(is)
    }
}

impl Renewal {
    pub(super) fn always_properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(BELIEVES, |_, state: &State| {
                !state.passed_on || state.believers() == 0
            }),
            Property::always(NO_EFFECT, |_, state: &State| {
                !state.passed_on || state.effect == 0
            }),
            Property::always(ONE_GUARD, |_, state: &State| state.believers() < 2),
        ]
    }

    /// Adds what must be reached, for all that may happen in this configuration.
    pub(super) fn sometimes_properties(&self, properties: &mut Vec<Property<Self>>) {
        let mut reaches = |may_happen, name, is_so: fn(&Self, &State) -> bool| {
            if may_happen {
                properties.push(Property::sometimes(name, is_so));
            }
        };
        reaches(true, PASSED_ON, |_, state| {
            state.passed_on_after(Phase::Revoked)
        });
        reaches(true, OUTLIVES, |it, state| state.outlives(it.expiry()));
        reaches(true, TOLD_LATE, |_, state| {
            state.has_patch(|it| it.answer == Answer::Refused)
        });
        reaches(self.in_flight > 1, OVERTAKEN, |_, state| {
            let is_old = |it: &Patch| it.answer == Answer::None && it.seq < state.claim.seq;
            state.has_patch(|it| it.content == Content::Renew && is_old(it))
        });
        let (releases, forces) = (self.has(Also::Release), self.has(Also::Force));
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
        reaches(self.has(Also::Vanish), VANISHED, |_, state| {
            state.passed_on_after(Phase::Gone)
        });
        reaches(self.has(Also::Linger), LINGERS, |_, state| {
            state.claim.phase == Phase::Revoked && state.effect > 0
        });
        let copies = self.has(Also::Copy);
        reaches(copies, TWO_COPIES, |_, state| {
            state.guards.iter().all(|guard| guard.believes())
        });
        reaches(copies, COPY_LEARNS, |_, state| {
            let one = |over: usize| {
                let told = state.guards[over].stage == Stage::Over { alone: false };
                told && state.guards[1 - over].believes()
            };
            one(0) || one(1)
        });
        let adopts = self.has(Also::Adopt);
        let waits = adopts && !self.has(Also::Dies);
        reaches(adopts, ADOPTED, |_, state| state.guards[1].believes());
        reaches(waits, WAITS, |_, state| {
            let waits = matches!(state.guards[1].stage, Stage::Waiting(_));
            waits && state.guards[0].believes()
        });
        reaches(waits, RENEWED_BY_BOTH, |_, state| {
            let swap = |it: &Patch| matches!(it.content, Content::Swap(_));
            let refused = |it: &Patch| swap(it) && it.answer == Answer::Refused;
            state.claim.session == 0 && state.guards[0].believes() && state.has_patch(refused)
        });
    }
}
