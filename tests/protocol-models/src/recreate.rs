//! The `recreate` model: a limit is deleted and re-created while leaders grant its slots and pods
//! hold them.
//!
//! The new incarnation starts with no holders, so a leader recounts before granting
//! (docs/internals/design.md 5.4). It lists the requests, increments the attempt of every gated
//! request that names the limit, and counts all running pods. The list, each increment and the
//! final write are separate steps. Two leaders may recount concurrently, and may crash. Patches
//! sent during the previous incarnation may open gates at any time. Limit 0 is the one re-created;
//! everything else is as in `resume`.

use std::borrow::Cow;

use stateright::{Model, Property};

use crate::check::{Checkable, Configuration, Size, bug_name};
use crate::cluster::{Bug, ClusterState, Phase, REQUESTS, Rules, Scope, Status, Step, Write};
use crate::grant::{scope, three_requests, two_requests};
use crate::leases::{Attempt, Leases, Request, Set};
use crate::properties::{ALL_END, FITS, ONE_EACH, RUN, RUNS_AFTER_ABORT, STAYS};

const ADOPTS: &str = "a running holder is adopted";
const GRANTS_AGAIN: &str = "the new incarnation grants";
const RAISE_TOO_LATE: &str = "a listed request is opened before its raise";

/// The limit that is re-created.
const RECREATED: usize = 0;
/// Maximum number of leaders that recount at the same time.
const FENCES: usize = 2;

/// Injected bugs in the recount. A configuration has at most one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RecountBug {
    /// A new incarnation grants immediately.
    NoRecount,
    /// The recount counts running pods and raises no attempt, as if all patches from a paused controller had timed out.
    RecountByWaiting,
    /// The recount counts the running pods as soon as the patches that raise attempts are sent.
    CountsWhenRaisesAreSent,
    /// The recount counts the pods that ran when it made its list, and not those that started since.
    HoldersAsListed,
    /// Leaders grant without checking `fenced`.
    GrantsEarly,
    /// The recount raises only the attempts of requests in the last state of the previous incarnation, although that
    /// incarnation had not finished its own recount.
    NarrowAfterUnfinished,
}

/// The model with its bounds and rules.
#[derive(Clone, Debug)]
struct Recreate {
    scope: Scope,
    rules: Rules,
    recount_bug: Option<RecountBug>,
    recreations: u8,
    /// If the last state of the previous incarnation was observed, only attempts with a lease in it are raised.
    narrow: bool,
}

/// One leader's recount, in its memory: the attempts that it listed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
struct Recount {
    listed: [Option<Attempt>; REQUESTS],
    holders: Leases,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct State {
    cluster: ClusterState,
    recreated: u8,
    /// The last state of the previous incarnation, if it was observed and fenced.
    previous: Option<Leases>,
    recounts: [Option<Recount>; FENCES],
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    /// A step shared with the `grant` and `resume` models.
    Step(Step),
    /// A user deletes and re-creates the limit.
    Recreate,
    /// A leader makes a consistent list of all requests.
    List(usize),
    /// The leader sends the patch that raises the attempt of a listed request.
    SendRaise(usize, Request),
    /// The leader observes that no listed attempt can still open a gate, and sends the write that counts the running pods.
    Adopt(usize),
    /// The leader crashes.
    ForgetRecount(usize),
}

impl Recreate {
    fn is(&self, bug: RecountBug) -> bool {
        self.recount_bug == Some(bug)
    }

    /// Returns the cluster state as granting leaders observe it.
    fn observed<'a>(&self, state: &'a State) -> Cow<'a, ClusterState> {
        let mut cluster = Cow::Borrowed(&state.cluster);
        if self.is(RecountBug::GrantsEarly) && !cluster.limits[RECREATED].fenced {
            cluster.to_mut().limits[RECREATED].fenced = true;
        }
        cluster
    }

    fn list(&self, state: &State) -> Recount {
        let mut listed = [None; REQUESTS];
        for request in state.cluster.gated() {
            let attempt = state.cluster.pods[request].attempt;
            let may_have_lease = state.previous.is_none_or(|previous| {
                previous
                    .iter()
                    .any(|lease| lease.request == request && lease.attempt >= attempt)
            });
            if may_have_lease
                && self.scope.wants[request].has(RECREATED)
                && !self.is(RecountBug::RecountByWaiting)
            {
                listed[request] = Some(attempt);
            }
        }

        let holders = if self.is(RecountBug::HoldersAsListed) {
            state.cluster.running(&self.scope, RECREATED).collect()
        } else {
            Leases::default()
        };
        Recount { listed, holders }
    }

    /// Whether the listed attempt can still open the gate.
    fn is_unfenced(&self, state: &State, request: Request, listed: Attempt) -> bool {
        let pod = state.cluster.pods[request];
        let from = listed;
        let raise = |from| Write::Raise { request, from };
        let sent = self.is(RecountBug::CountsWhenRaisesAreSent)
            && state.cluster.in_flight.contains(&raise(from));
        pod.phase == Phase::Gated && pod.attempt == listed && !sent
    }

    fn left(&self, state: &State, recount: Recount) -> Set {
        let unfenced = |request: &Request| {
            recount.listed[*request].is_some_and(|listed| self.is_unfenced(state, *request, listed))
        };
        (0..REQUESTS).filter(unfenced).collect()
    }

    fn recount_actions(&self, state: &State, actions: &mut Vec<Action>) {
        let may_send = state.cluster.in_flight.len() < self.scope.in_flight_max;
        for (at, recount) in state.recounts.iter().enumerate() {
            let Some(recount) = recount else {
                let first = at == 0 || state.recounts[at - 1].is_some();
                if first && !state.cluster.limits[RECREATED].fenced {
                    actions.push(Action::List(at));
                }
                continue;
            };
            let left = self.left(state, *recount);
            if may_send {
                for request in left.iter() {
                    if state.cluster.pods[request].attempt < self.scope.last_attempt {
                        actions.push(Action::SendRaise(at, request));
                    }
                }
                if left.is_empty() {
                    actions.push(Action::Adopt(at));
                }
            }
            actions.push(Action::ForgetRecount(at));
        }
    }

    fn recreate(&self, state: &mut State) {
        let status = &mut state.cluster.limits[RECREATED];
        let observed = self.narrow && (status.fenced || self.is(RecountBug::NarrowAfterUnfinished));
        state.previous = observed.then_some(status.leases);
        *status = Status {
            leases: Leases::default(),
            fenced: self.is(RecountBug::NoRecount),
        };
        state.recreated += 1;
        state.recounts = [None; FENCES];
        state.cluster.version_changed(RECREATED);
    }

    fn act(&self, state: &mut State, action: Action) -> Option<()> {
        match action {
            Action::Step(step) => {
                let unfenced = !state.cluster.limits[RECREATED].fenced;
                if let Cow::Owned(cluster) = self.observed(state) {
                    state.cluster = cluster;
                }
                state.cluster.step(&self.scope, self.rules, step)?;
                if unfenced
                    && !matches!(
                        step,
                        Step::Arrive(Write::Status {
                            limit: RECREATED,
                            ..
                        })
                    )
                {
                    state.cluster.limits[RECREATED].fenced = false;
                }
                if state.cluster.limits[RECREATED].fenced {
                    state.recounts = [None; FENCES];
                    state.previous = None;
                }
            }
            Action::Recreate => self.recreate(state),
            Action::List(at) => state.recounts[at] = Some(self.list(state)),
            Action::SendRaise(at, request) => {
                let from = state.recounts[at]?.listed[request]?;
                state.cluster.send(Write::Raise { request, from })?;
            }
            Action::Adopt(at) => {
                let recount = state.recounts[at]?;
                let leases = if self.is(RecountBug::HoldersAsListed) {
                    recount.holders
                } else {
                    state.cluster.running(&self.scope, RECREATED).collect()
                };
                state.cluster.send(Write::Status {
                    limit: RECREATED,
                    leases,
                    fenced: true,
                })?;
            }
            Action::ForgetRecount(at) => state.recounts[at] = None,
        }
        state.recounts.sort();
        Some(())
    }
}

impl Model for Recreate {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            cluster: ClusterState::new(&self.scope),
            recreated: 0,
            previous: None,
            recounts: [None; FENCES],
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let mut steps = Vec::new();
        self.observed(state)
            .steps(&self.scope, self.rules, &mut steps);
        actions.extend(steps.into_iter().map(Action::Step));
        if state.recreated < self.recreations {
            actions.push(Action::Recreate);
        }
        self.recount_actions(state, actions);
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        self.act(&mut next, action)?;
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(FITS, |model: &Self, state: &State| {
                state.cluster.fits(&model.scope)
            }),
            Property::always(ONE_EACH, |_, state: &State| state.cluster.one_lease_each()),
            Property::always(STAYS, |model: &Self, state: &State| {
                state.cluster.leases_stay(&model.scope)
            }),
            Property::always(RUN, |model: &Self, state: &State| {
                state.cluster.running_fit(&model.scope)
            }),
            Property::sometimes(ALL_END, |_, state: &State| {
                state.recreated > 0 && state.cluster.all_ended()
            }),
            Property::sometimes(RUNS_AFTER_ABORT, |_, state: &State| {
                state.cluster.ran_after_abort()
            }),
            Property::sometimes(ADOPTS, |_, state: &State| {
                let adoption = |write: &Write| matches!(write, Write::Status { limit: RECREATED, leases, .. } if leases.len() > 0);
                !state.cluster.limits[RECREATED].fenced
                    && state.cluster.in_flight.iter().any(adoption)
            }),
            Property::sometimes(GRANTS_AGAIN, |_, state: &State| {
                let mut gated = state.cluster.gated();
                let status = state.cluster.limits[RECREATED];
                state.recreated > 0
                    && status.fenced
                    && gated.any(|request| status.leases.has_any_of(request))
            }),
            Property::sometimes(RAISE_TOO_LATE, |_, state: &State| {
                let mut recounts = state.recounts.iter().flatten();
                recounts.any(|recount| {
                    (0..REQUESTS).any(|request| {
                        let runs = Phase::Running(recount.listed[request].unwrap_or(Attempt::MAX));
                        state.cluster.pods[request].phase == runs
                    })
                })
            }),
        ]
    }
}

/// All configurations of this model.
pub(crate) fn configurations() -> Vec<Configuration> {
    let model = |wants, last_attempt, recreations| Recreate {
        scope: scope(wants, last_attempt, 2),
        rules: Rules {
            completes: true,
            bug: None,
        },
        recount_bug: None,
        recreations,
        narrow: false,
    };
    let two = two_requests();
    let mut narrow = model(two, 2, 2);
    narrow.narrow = true;

    let breaks = |mut model: Recreate, bug, steps| {
        model.recount_bug = Some(bug);
        model.breaks(&bug_name(bug), RUN, steps)
    };
    let once = || model(two, 2, 1);
    let mut without_gate_test = once();
    without_gate_test.rules.bug = Some(Bug::RaiseWithoutGateTest);
    vec![
        model(two, 1, 1).holds("once", Size::Small),
        model(two, 2, 2).holds("twice", Size::Large),
        narrow.clone().holds("twice, narrow recount", Size::Large),
        model(three_requests(), 1, 1).holds("three requests", Size::Large),
        breaks(once(), RecountBug::NoRecount, 15),
        breaks(once(), RecountBug::RecountByWaiting, 18),
        breaks(once(), RecountBug::CountsWhenRaisesAreSent, 21),
        breaks(once(), RecountBug::HoldersAsListed, 20),
        breaks(once(), RecountBug::GrantsEarly, 15),
        breaks(narrow, RecountBug::NarrowAfterUnfinished, 19),
        without_gate_test.breaks("raise without gate test", RUN, 16),
    ]
}
