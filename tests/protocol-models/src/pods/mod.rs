//! The `pods` model: users modify pods and limits while leaders are granting.
//!
//! Users edit requests, disable and re-enable a limit, re-create a limit, forge attempts and create
//! pods late.
//!
//! This model abstracts what others model exactly: taking slots is a single compare-and-swap. A
//! patch is in flight for as long as its leader remembers the decision, and may arrive at any time.
//! Aborts, recounts, grants and removals of void leases are thus decided in one step and applied in
//! another. The rules follow docs/internals/design.md 5.1 and 5.4, with the *attempt* policy (an
//! edit increments the attempt in the same write) and the *guard* policy (no other account changes
//! the attempt).
//!
//! `actions` lists the enabled actions, `transitions` applies them, and `configurations` lists the
//! instances to check.

mod actions;
mod configurations;
mod transitions;

pub(crate) use configurations::configurations;

use stateright::{Model, Property};

use crate::leases::{Attempt, Lease, Leases, Limit, Request, Set};
use crate::properties::{ALL_END, FITS, ONE_EACH, RUN, RUNS_AFTER_ABORT, STAYS};

const LIMITS: usize = 2;
const REQUESTS: usize = 3;
const SLOTS: usize = 1;

const ADOPTS: &str = "a new incarnation counts a running holder";
const EDITED_RUNS: &str = "a request runs with its edited entries";
const PASSES_DISABLED: &str = "running pods exceed the slots because the limit was Disabled";
const COUNTED_AFTER: &str = "a pod that passed a Disabled limit is counted when it is Active again";
const LATE_RUNS: &str = "a pod that was created late runs";

/// Injected bugs. A configuration has at most one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Bug {
    /// The patch with which an abort raises the attempt does not test
    /// the gate. A raised attempt then proves that the gate is there.
    AbortWithoutGateTest,
    /// The same for the patches of a recount.
    RecountWithoutGateTest,
    /// A recount treats a pod with an entry of any attempt as counted, even if the entry is void.
    ZombieLeaseSatisfiesAdoption,
    /// The patch that opens the gate does not test the annotations that it was decided from.
    OpenGateWithoutAnnotationTest,
    /// The patch that opens the gate does not test the attempt.
    OpenGateWithoutAttemptTest,
    /// Any editor of a pod can reset its attempt.
    AttemptUnguarded,
    /// Gates open past a Disabled limit that is not marked `open`.
    DisabledUnmarked,
    /// A leader trusts a cache in which a limit is Disabled and open.
    OpenFromCache,
    /// A recount continues with the list that it made before the limit was temporarily Disabled.
    RecountOutlivesDisabled,
    /// A recount waits, and raises no attempt.
    RecountByWaiting,
    /// A new incarnation grants immediately.
    NoRecount,
    /// A recount counts no running pod.
    NoAdoption,
}

/// The number of user actions of each kind.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Budget {
    /// Edits that add limit 1 to a gated pod's request, or remove it.
    pub(crate) edits: u8,
    /// Changes of limit 0 to Disabled, or back to Active.
    pub(crate) flips: u8,
    /// How often the limit `Pods::recreated` is deleted and created again.
    pub(crate) recreations: u8,
    /// Attempts that a user sets to 0. Possible only if the attempt is unguarded.
    pub(crate) forgeries: u8,
}

impl Budget {
    const fn new(edits: u8, flips: u8, recreations: u8, forgeries: u8) -> Budget {
        Budget {
            edits,
            flips,
            recreations,
            forgeries,
        }
    }
}

impl std::ops::Add for Budget {
    type Output = Budget;

    fn add(self, more: Budget) -> Budget {
        Budget {
            edits: self.edits + more.edits,
            flips: self.flips + more.flips,
            recreations: self.recreations + more.recreations,
            forgeries: self.forgeries + more.forgeries,
        }
    }
}

/// The model with its bounds and rules.
#[derive(Clone, Debug)]
pub(crate) struct Pods {
    /// The initial request of each pod.
    pub(crate) wants: [Set; REQUESTS],
    /// Pods that are created later.
    pub(crate) late: Set,
    /// Number of leaders. None of them knows of the others.
    pub(crate) leaders: usize,
    /// No attempt is raised above this one.
    pub(crate) last_attempt: Attempt,
    /// The number of user actions of each kind.
    pub(crate) budget: Budget,
    /// Which limit is re-created.
    pub(crate) recreated: Limit,
    /// The policy *attempt* exists (a cluster with MutatingAdmissionPolicy).
    pub(crate) edits_raise: bool,
    /// The injected bug, if any.
    pub(crate) bug: Option<Bug>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
struct Status {
    disabled: bool,
    open: bool,
    fenced: bool,
    leases: Leases,
    /// Whether some cache may still have the limit as Disabled and open. Tracked only in the variant that trusts a cache.
    was_open: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
enum Phase {
    Absent,
    Gated,
    /// The gate is open, with a record of the attempt and the limits.
    Running(Attempt, Set),
    Ended,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
struct Pod {
    attempt: Attempt,
    wants: Set,
    phase: Phase,
}

/// The operation that a leader has decided on but not yet completed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
enum Leader {
    Idle,
    /// Takes slots for a request, and opens the gate when every limit is ready.
    Granting {
        request: Request,
        attempt: Attempt,
        wants: Set,
        ready: Set,
    },
    /// The patch with which an abort raises the attempt is in flight.
    Aborting {
        request: Request,
        from: Attempt,
    },
    /// The patches with which a recount raises the listed attempts are in flight.
    Recounting {
        limit: Limit,
        listed: [Option<Attempt>; REQUESTS],
    },
    /// The removal of a void lease is in flight.
    Removing {
        limit: Limit,
        lease: Lease,
    },
}

/// The complete state of the model.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct State {
    limits: [Status; LIMITS],
    pods: [Pod; REQUESTS],
    leaders: Vec<Leader>,
    left: Budget,
    /// Whether a gate opened and left an enforcing limit with more running pods than slots.
    overrun: bool,
}

/// One step. The first number identifies the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Action {
    /// A leader decides to grant a request.
    Plan(usize, Request),
    /// A leader writes its lease into an Active limit, or observes that the lease is there.
    Take(usize, Limit),
    /// A leader marks a Disabled limit `open`, and observes the mark.
    PassDisabled(usize, Limit),
    /// Injected bug: a leader trusts a cache in which the limit is Disabled and open.
    PassByCache(usize, Limit),
    /// The patch that opens the gate arrives.
    OpenGate(usize),
    /// A leader decides to abort a grant.
    DecideAbort(usize, Request),
    /// The patch that raises the attempt for an abort arrives.
    Abort(usize),
    /// A leader lists the requests whose attempts the recount of a limit has to raise.
    List(usize, Limit),
    /// One of the patches of a recount arrives, and raises an attempt.
    RecountRaise(usize, Request),
    /// All listed attempts are void, so the leader counts the running pods and marks the limit fenced.
    Adopt(usize),
    /// A leader decides that a lease is void.
    DecideRemove(usize, Limit, Lease),
    /// The removal of a void lease arrives.
    Remove(usize),
    /// A leader crashes.
    Forget(usize),
    /// Any leader removes the lease of a terminated pod.
    Release(Limit, Lease),
    /// A pod terminates.
    End(Request),
    /// A pod is created.
    Create(Request),
    /// A user edits a gated pod's request.
    Edit(Request),
    /// A user sets an attempt to 0.
    Forge(Request),
    /// Limit 0 is made Disabled, or Active.
    Flip,
    /// The limit is deleted and created again.
    Recreate,
}

impl Pods {
    fn is(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    /// Returns `true` if the running pods fit the slots. Only pods that a Disabled limit admitted may exceed them.
    fn running_fit(&self, state: &State) -> bool {
        let fit = |limit: Limit| state.running(limit).count() <= SLOTS;
        !state.overrun && (self.budget.flips > 0 || (0..LIMITS).all(fit))
    }
}

impl State {
    /// Aborts all recounts of this limit. They must restart, because their lists are no longer valid.
    fn restart_recounts(&mut self, limit: Limit) {
        let recounts = |leader: &Leader| matches!(leader, Leader::Recounting { limit: of, .. } if *of == limit);
        for leader in self.leaders.iter_mut().filter(|it| recounts(it)) {
            *leader = Leader::Idle;
        }
    }

    /// The leases of a limit that its running holders have, by their records.
    fn running(&self, limit: Limit) -> impl Iterator<Item = Lease> {
        let pods = self.pods.iter().enumerate();
        pods.filter_map(move |(request, pod)| match pod.phase {
            Phase::Running(attempt, wants) if wants.has(limit) => Some(Lease { request, attempt }),
            _ => None,
        })
    }

    /// Whether every limit that grants counts its running pods.
    fn leases_stay(&self) -> bool {
        (0..LIMITS).all(|limit| {
            let status = self.limits[limit];
            let counts = status.fenced && !status.disabled;
            !counts || self.running(limit).all(|lease| status.leases.has(lease))
        })
    }
}

impl Model for Pods {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let status = Status {
            disabled: false,
            open: false,
            fenced: true,
            leases: Leases::default(),
            was_open: false,
        };

        let pod = |request: Request| Pod {
            attempt: 0,
            wants: self.wants[request],
            phase: match (self.wants[request].is_empty(), self.late.has(request)) {
                (true, _) => Phase::Ended,
                (_, true) => Phase::Absent,
                (_, false) => Phase::Gated,
            },
        };
        vec![State {
            limits: [status; LIMITS],
            pods: [pod(0), pod(1), pod(2)],
            leaders: vec![Leader::Idle; self.leaders],
            left: self.budget,
            overrun: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for at in 0..state.leaders.len() {
            self.leader_actions(state, at, actions);
        }
        for (limit, status) in state.limits.iter().enumerate() {
            let ended = |lease: &Lease| state.pods[lease.request].phase == Phase::Ended;
            let leases = status.leases.iter().filter(ended);
            actions.extend(leases.map(|lease| Action::Release(limit, lease)));
        }
        self.user_actions(state, actions);
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        self.act(&mut next, action)?;
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::always(FITS, |model: &Self, state: &State| {
                let fits = |status: &Status| status.leases.len() <= SLOTS;
                model.budget.flips > 0 || state.limits.iter().all(fits)
            }),
            Property::always(ONE_EACH, |_, state: &State| {
                let one = |status: &Status| status.leases.one_for_each();
                state.limits.iter().all(one)
            }),
            Property::always(STAYS, |_, state: &State| state.leases_stay()),
            Property::always(RUN, |it: &Self, state: &State| it.running_fit(state)),
            Property::sometimes(ALL_END, |_, state: &State| {
                state.pods.iter().all(|pod| pod.phase == Phase::Ended)
            }),
            Property::sometimes(RUNS_AFTER_ABORT, |_, state: &State| {
                let after =
                    |pod: &Pod| matches!(pod.phase, Phase::Running(attempt, _) if attempt > 0);
                state.pods.iter().any(after)
            }),
        ];
        self.reached_properties(&mut properties);
        properties
    }
}

impl Pods {
    /// Adds the reachability properties for the user actions that this configuration enables.
    fn reached_properties(&self, properties: &mut Vec<Property<Self>>) {
        let mut reaches = |may_happen, name, condition: fn(&Self, &State) -> bool| {
            if may_happen {
                properties.push(Property::sometimes(name, condition));
            }
        };
        reaches(self.budget.recreations > 0, ADOPTS, |it, state| {
            let status = state.limits[it.recreated];
            let mut running = state.running(it.recreated);
            let counts = state.left.recreations == 0 && status.fenced;
            counts && running.any(|lease| status.leases.has(lease))
        });
        reaches(self.budget.edits > 0, EDITED_RUNS, |it, state| {
            let edited = |(pod, first): (&Pod, &Set)| matches!(pod.phase, Phase::Running(_, wants) if wants != *first);
            state.pods.iter().zip(&it.wants).any(edited)
        });
        reaches(self.budget.flips > 0, PASSES_DISABLED, |_, state| {
            state.running(0).count() > SLOTS
        });
        reaches(self.budget.flips > 1, COUNTED_AFTER, |_, state| {
            let status = state.limits[0];
            status.fenced && !status.disabled && status.leases.len() > SLOTS
        });
        reaches(!self.late.is_empty(), LATE_RUNS, |it, state| {
            let runs = |pod: usize| matches!(state.pods[pod].phase, Phase::Running(..));
            it.late.iter().any(runs)
        });
    }
}
