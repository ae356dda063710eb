//! The `names` model: two processes create claims and encounter name conflicts.
//!
//! Each process requests an exclusive lock. It creates a claim, and the response may be lost. If a
//! claim with that name exists, the process must decide whether its own request created it. A
//! process may also give up, and may find orphaned claims from its session.
//!
//! The two processes may share a name, session and request in any combination, because a forked
//! child inherits its parent's session and users choose names. One case is excluded because the
//! processes are indistinguishable: all three are equal and responses are lost. Names generated
//! from kernel randomness rule this out, unless a machine is cloned while a create is in flight.
//! `lease` covers that case.
//!
//! A claim stays granted until it is released. `lease` also covers time and renewals.

use stateright::{Model, Property};

use crate::check::{Checkable, Configuration, Size, bug_name};
use crate::properties::{RUN, STAYS};

const FOUND: &str = "a process finds the claim that it created although the response was lost";
const TAKEN: &str = "a process finds that its name is taken";
const CLEANED_UP: &str = "a process releases a claim that it had given up";

/// Number of a process, of a name, or of a lock.
type Number = usize;
const BOTH: [Number; 2] = [0, 1];

/// Injected bugs. A configuration has at most one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Bug {
    /// A process treats any existing claim with its session as its own.
    SessionIsProof,
    /// A process accepts an existing claim that requests a different lock.
    RequestIsIgnored,
    /// A process releases every claim with its session that it does not track.
    StraysAreReleased,
    /// Names and sessions come from the clock, and two processes may read the same time.
    NamesFromTheClock,
}

#[derive(Clone, Debug)]
struct Names {
    bug: Option<Bug>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Claim {
    session: Number,
    lock: Number,
    granted: bool,
    released: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum ProcessPhase {
    /// The process has no claim yet.
    Creating,
    /// Its create was rejected because the name is taken.
    Exists,
    /// It has a claim, and waits for the grant.
    Waiting,
    /// It is working under the lock that it requested.
    Working,
    /// It has released its claim, or has given up.
    Done,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Process {
    name: Number,
    session: Number,
    lock: Number,
    phase: ProcessPhase,
    /// One of its creates got no response.
    lost_response: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct State {
    processes: [Process; 2],
    /// The claim of each name.
    claims: [Option<Claim>; 2],
    /// Whether responses to creates may be lost.
    lossy: bool,
    found: bool,
    cleaned_up: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    /// A create arrives, and its response is delivered.
    Create(Number),
    /// A create arrives, and its response is lost.
    CreateLosingResponse(Number),
    /// The process reads the claim that has its name, and decides whose it is.
    Read(Number),
    /// A controller grants the claim of this name.
    Grant(Number),
    /// The process observes its grant and starts working.
    Start(Number),
    /// The process stops working, and releases its claim.
    Release(Number),
    /// The process stops waiting for a response.
    GiveUp(Number),
    /// The process observes an untracked claim with this name and its own session, and releases it.
    CleanUp(Number, Number),
    /// A controller deletes the released claim of this name.
    Delete(Number),
}

impl State {
    fn working(&self) -> impl Iterator<Item = &Process> {
        let processes = self.processes.iter();
        processes.filter(|it| it.phase == ProcessPhase::Working)
    }

    /// Whether a granted claim holds this lock.
    fn is_held(&self, lock: Number) -> bool {
        let mut claims = self.claims.iter().flatten();
        claims.any(|claim| claim.granted && claim.lock == lock)
    }

    /// Creates the claim of a process. Returns whether its name was free.
    fn create(&mut self, at: Number) -> bool {
        let Process {
            name,
            session,
            lock,
            ..
        } = self.processes[at];
        let is_free = self.claims[name].is_none();
        self.claims[name].get_or_insert(Claim {
            session,
            lock,
            granted: false,
            released: false,
        });
        is_free
    }
}

impl Names {
    fn is(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    /// Returns `true` if the process treats the claim with its name as its own.
    fn is_own(&self, process: &Process, claim: Claim) -> bool {
        let same_request = claim.lock == process.lock || self.is(Bug::RequestIsIgnored);
        let created_it = process.lost_response && same_request || self.is(Bug::SessionIsProof);
        claim.session == process.session && !claim.released && created_it
    }

    fn may(&self, state: &State, action: Action) -> bool {
        match action {
            Action::Create(at) => state.processes[at].phase == ProcessPhase::Creating,
            Action::CreateLosingResponse(at) => {
                state.lossy && state.processes[at].phase == ProcessPhase::Creating
            }
            Action::Read(at) => state.processes[at].phase == ProcessPhase::Exists,
            Action::Grant(name) => {
                let claim = state.claims[name];
                claim.is_some_and(|it| !it.granted && !it.released && !state.is_held(it.lock))
            }
            Action::Start(at) => {
                let process = state.processes[at];
                let claim = state.claims[process.name];
                process.phase == ProcessPhase::Waiting && claim.is_some_and(|it| it.granted)
            }
            Action::Release(at) => state.processes[at].phase == ProcessPhase::Working,
            Action::GiveUp(at) => {
                let process = state.processes[at];
                process.phase == ProcessPhase::Creating && process.lost_response
            }
            Action::CleanUp(at, name) => {
                let process = state.processes[at];
                let tracks = process.name == name && process.phase != ProcessPhase::Done;
                let claim = state.claims[name].filter(|it| it.session == process.session);
                !tracks
                    && claim.is_some_and(|claim| {
                        let gave_up = process.name == name && self.is_own(&process, claim);
                        gave_up || self.is(Bug::StraysAreReleased) && !claim.released
                    })
            }
            Action::Delete(name) => state.claims[name].is_some_and(|it| it.released),
        }
    }
}

impl Model for Names {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let process = |name, session, lock| Process {
            name,
            session,
            lock,
            phase: ProcessPhase::Creating,
            lost_response: false,
        };
        let all = (0..16_usize).map(|bits| [1, 2, 4, 8].map(|bit| usize::from(bits & bit > 0)));
        let all = all.filter(|[name, session, lock, lossy]| {
            let identical = name + session + lock == 0;
            !identical || *lossy == 0 || self.is(Bug::NamesFromTheClock)
        });
        let state = |[name, session, lock, lossy]: [usize; 4]| State {
            processes: [process(0, 0, 0), process(name, session, lock)],
            claims: [None; 2],
            lossy: lossy > 0,
            found: false,
            cleaned_up: false,
        };
        all.map(state).collect()
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let all = BOTH.into_iter().flat_map(|process| {
            [
                Action::Create(process),
                Action::CreateLosingResponse(process),
                Action::Read(process),
                Action::Grant(process),
                Action::Start(process),
                Action::Release(process),
                Action::GiveUp(process),
                Action::CleanUp(process, 0),
                Action::CleanUp(process, 1),
                Action::Delete(process),
            ]
        });
        actions.extend(all.filter(|action| self.may(state, *action)));
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = *last;
        match action {
            Action::Create(at) => {
                let is_free = state.create(at);
                state.processes[at].phase = if is_free {
                    ProcessPhase::Waiting
                } else {
                    ProcessPhase::Exists
                };
            }
            Action::CreateLosingResponse(at) => {
                state.create(at);
                state.processes[at].lost_response = true;
            }
            Action::Read(at) => {
                let process = &mut state.processes[at];
                let claim = state.claims[process.name];
                let is_own = claim.is_some_and(|claim| self.is_own(process, claim));
                process.phase = if is_own {
                    ProcessPhase::Waiting
                } else {
                    ProcessPhase::Done
                };
                state.found |= is_own;
            }
            Action::Grant(name) => {
                let claim = state.claims[name].as_mut()?;
                claim.granted = true;
            }
            Action::Start(at) => state.processes[at].phase = ProcessPhase::Working,
            Action::Release(at) => {
                state.processes[at].phase = ProcessPhase::Done;
                let claim = state.claims[state.processes[at].name].as_mut()?;
                claim.released = true;
            }
            Action::GiveUp(at) => state.processes[at].phase = ProcessPhase::Done,
            Action::CleanUp(_, name) => {
                let claim = state.claims[name].as_mut()?;
                claim.released = true;
                state.cleaned_up = true;
            }
            Action::Delete(name) => state.claims[name] = None,
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(RUN, |_, state: &State| {
                let mut working = state.working();
                let first = working.next().map(|it| it.lock);
                working.all(|it| Some(it.lock) != first)
            }),
            Property::always(STAYS, |_, state: &State| {
                let mut working = state.working();
                working.all(|it| state.is_held(it.lock))
            }),
            Property::sometimes(FOUND, |_, state: &State| state.found),
            Property::sometimes(CLEANED_UP, |_, state: &State| state.cleaned_up),
            Property::sometimes(TAKEN, |_, state: &State| {
                let mut processes = state.processes.iter();
                processes.any(|it| it.phase == ProcessPhase::Exists && !it.lost_response)
            }),
        ]
    }
}

pub(crate) fn configurations() -> Vec<Configuration> {
    let breaks = |bug, property, steps| {
        let model = Names { bug: Some(bug) };
        model.breaks(&bug_name(bug), property, steps)
    };
    vec![
        Names { bug: None }.holds("two processes", Size::Small),
        breaks(Bug::SessionIsProof, RUN, 6),
        breaks(Bug::RequestIsIgnored, STAYS, 6),
        breaks(Bug::StraysAreReleased, STAYS, 5),
        breaks(Bug::NamesFromTheClock, RUN, 7),
    ]
}
