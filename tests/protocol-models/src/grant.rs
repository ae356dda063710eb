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

use crate::check::{Checkable, Configuration, Size, bug_name};
use crate::cluster::{Bug, ClusterState, PLANS, Plan, Rules, Scope, Step};
use crate::leases::{Attempt, Set};
use crate::properties::{ALL_END, FITS, ONE_EACH, RUN, RUNS_AFTER_ABORT, STAYS};

/// Two leaders execute the same plan.
const SAME_PLAN: &str = "two leaders complete the same set";

/// The model with its bounds and rules. If leaders may complete each other's grants, some state must have two doing so.
#[derive(Clone, Debug)]
pub(crate) struct Grant {
    pub(crate) scope: Scope,
    pub(crate) rules: Rules,
}

impl Grant {
    /// Returns `true` if all plans are for one request and have observed different leases.
    fn two_complete_one(cluster: &ClusterState) -> bool {
        let plans: Vec<&Plan> = cluster.plans.iter().flatten().collect();
        let halves = |two: &[&Plan]| match two {
            [one, other] => one.request == other.request && one.durable != other.durable,
            _ => false,
        };
        plans.len() == PLANS && plans.windows(2).all(halves)
    }
}

impl Model for Grant {
    type State = ClusterState;
    type Action = Step;

    fn init_states(&self) -> Vec<ClusterState> {
        vec![ClusterState::new(&self.scope)]
    }

    fn actions(&self, cluster: &ClusterState, steps: &mut Vec<Step>) {
        cluster.steps(&self.scope, self.rules, steps);
    }

    fn next_state(&self, cluster: &ClusterState, step: Step) -> Option<ClusterState> {
        let mut next = cluster.clone();
        next.step(&self.scope, self.rules, step)?;
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::always(FITS, |model: &Self, cluster: &ClusterState| {
                cluster.fits(&model.scope)
            }),
            Property::always(ONE_EACH, |_, cluster: &ClusterState| {
                cluster.one_lease_each()
            }),
            Property::always(STAYS, |model: &Self, cluster: &ClusterState| {
                cluster.leases_stay(&model.scope)
            }),
            Property::always(RUN, |model: &Self, cluster: &ClusterState| {
                cluster.running_fit(&model.scope)
            }),
            Property::sometimes(ALL_END, |_, cluster: &ClusterState| cluster.all_ended()),
            Property::sometimes(RUNS_AFTER_ABORT, |_, cluster: &ClusterState| {
                cluster.ran_after_abort()
            }),
        ];
        if self.rules.completes {
            let same = |_: &Self, cluster: &ClusterState| Self::two_complete_one(cluster);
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

/// Returns a scope with one-slot limits and these bounds on attempts and in-flight writes.
pub(crate) fn scope(wants: [Set; 3], last_attempt: Attempt, in_flight_max: usize) -> Scope {
    Scope {
        wants,
        slots: 1,
        last_attempt,
        in_flight_max,
    }
}

/// All configurations of this model.
pub(crate) fn configurations() -> Vec<Configuration> {
    let model = |wants, last_attempt, in_flight_max| Grant {
        scope: scope(wants, last_attempt, in_flight_max),
        rules: Rules::default(),
    };

    let two = two_requests();
    let breaks = |bug, property, steps| {
        let mut model = model(two, 2, 3);
        model.rules.bug = Some(bug);
        model.breaks(&bug_name(bug), property, steps)
    };
    vec![
        model(two, 1, 2).holds("two requests", Size::Small),
        model(two, 2, 3).holds("two requests, three writes in flight", Size::Large),
        model(three_requests(), 1, 2).holds("three requests", Size::Large),
        breaks(Bug::RollbackWithoutRaise, RUN, 15),
        breaks(Bug::GarbageBeforeRaiseDurable, RUN, 15),
        breaks(Bug::OpenGateWithoutAttemptTest, RUN, 16),
        breaks(Bug::OpenGateBeforeLastLease, STAYS, 3),
        breaks(Bug::RaiseWithoutGateTest, RUN, 16),
        breaks(Bug::StatusWithoutVersion, RUN, 14),
        breaks(Bug::CapacityNotRechecked, FITS, 6),
        breaks(Bug::AbsenceIsEvidence, RUN, 14),
    ]
}
