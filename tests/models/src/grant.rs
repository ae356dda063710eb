//! The `grant` model: any number of leaders grant requests that span several limits.
//!
//! It checks two rules: leases are written before the gate opens, and an abort starts by
//! incrementing the attempt. A leader writes a lease to each limit by compare-and-swap and opens
//! the gate once it has observed all of them. A partial grant is aborted with one patch that
//! increments the attempt; sending and applying that patch are separate steps. Leases become
//! garbage only after the increment. `resume` covers leaders that complete another leader's grant.
//!
//! Not modelled: edits, modes, limit re-creation, termination without proof, tokens and queue
//! order.

use stateright::{Model, Property};

use crate::check::{Configuration, Searched, Size, words};
use crate::leases::{Attempt, Set};
use crate::properties::{ALL_END, FITS, ONE_EACH, RUN, RUNS_AFTER_ABORT, STAYS};
use crate::world::{PLANS, Plan, Rules, Scope, Step, World, Wrong};

/// Two leaders carry out the same plan.
const SAME_PLAN: &str = "two leaders complete the same set";

/// The model with its bounds and rules. If leaders may complete what others began, some state must show two that do.
#[derive(Clone, Debug)]
pub(crate) struct Grant {
    pub(crate) scope: Scope,
    pub(crate) rules: Rules,
}

impl Grant {
    /// Whether all plans are for one request, and have seen different leases of it.
    fn two_complete_one(world: &World) -> bool {
        let plans: Vec<&Plan> = world.plans.iter().flatten().collect();
        let halves = |two: &[&Plan]| match two {
            [one, other] => one.request == other.request && one.durable != other.durable,
            _ => false,
        };
        plans.len() == PLANS && plans.windows(2).all(halves)
    }
}

impl Model for Grant {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        vec![World::new(&self.scope)]
    }

    fn actions(&self, world: &World, steps: &mut Vec<Step>) {
        world.steps(&self.scope, self.rules, steps);
    }

    fn next_state(&self, world: &World, step: Step) -> Option<World> {
        let mut next = world.clone();
        next.step(&self.scope, self.rules, step)?;
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::always(FITS, |it: &Self, world: &World| world.fits(&it.scope)),
            Property::always(ONE_EACH, |_, world: &World| world.one_lease_each()),
            Property::always(STAYS, |it: &Self, world: &World| {
                world.leases_stay(&it.scope)
            }),
            Property::always(RUN, |it: &Self, world: &World| {
                world.never_more_run(&it.scope)
            }),
            Property::sometimes(ALL_END, |_, world: &World| world.all_ended()),
            Property::sometimes(RUNS_AFTER_ABORT, |_, world: &World| world.ran_after_abort()),
        ];
        if self.rules.completes {
            let same = |_: &Self, world: &World| Self::two_complete_one(world);
            properties.push(Property::sometimes(SAME_PLAN, same));
        }
        properties
    }
}

/// Two requests, one of them for both limits.
pub(crate) fn two_requests() -> [Set; 3] {
    [Set::of(&[0, 1]), Set::of(&[0]), Set::of(&[])]
}

/// Three requests, two of them for both limits.
pub(crate) fn three_requests() -> [Set; 3] {
    [Set::of(&[0, 1]), Set::of(&[0, 1]), Set::of(&[0])]
}

/// A world of limits with one slot, and with these bounds for attempts and writes in flight.
pub(crate) fn scope(wants: [Set; 3], last_attempt: Attempt, in_flight: usize) -> Scope {
    Scope {
        wants,
        slots: 1,
        last_attempt,
        in_flight,
    }
}

/// All configurations of this model.
pub(crate) fn configurations() -> Vec<Configuration> {
    let model = |wants, last_attempt, in_flight| Grant {
        scope: scope(wants, last_attempt, in_flight),
        rules: Rules::default(),
    };
    let two = two_requests();
    let breaks = |wrong, property, steps| {
        let mut model = model(two, 2, 3);
        model.rules.wrong = Some(wrong);
        model.breaks(&words(wrong), property, steps)
    };
    vec![
        model(two, 1, 2).holds("two requests", Size::Small),
        model(two, 2, 3).holds("two requests, three writes in flight", Size::Large),
        model(three_requests(), 1, 2).holds("three requests", Size::Large),
        breaks(Wrong::RollbackWithoutRaise, RUN, 15),
        breaks(Wrong::GarbageBeforeRaiseDurable, RUN, 15),
        breaks(Wrong::OpenGateWithoutAttemptTest, RUN, 16),
        breaks(Wrong::OpenGateBeforeLastLease, STAYS, 3),
        breaks(Wrong::RaiseWithoutGateTest, RUN, 16),
        breaks(Wrong::StatusWithoutVersion, RUN, 14),
        breaks(Wrong::RoomNotRecomputed, FITS, 6),
        breaks(Wrong::AbsenceIsEvidence, RUN, 14),
    ]
}
