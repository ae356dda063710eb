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

use crate::check::{Configuration, Searched, Size, words};
use crate::properties::{RUN, STAYS};

const FOUND: &str = "a process finds the claim that its create without an answer has made";
const TAKEN: &str = "a process finds that its name is taken";
const TIDIED: &str = "a process releases a claim that it had given up";

/// Number of a process, of a name, or of a lock.
type Number = usize;
const BOTH: [Number; 2] = [0, 1];

/// Wrong rules. A configuration has at most one of them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Wrong {
    /// A claim that exists with the session of the process counts as its own.
    SessionIsProof,
    /// A claim that exists may ask for another lock.
    WishIsIgnored,
    /// A process releases each claim of its session that it does not follow.
    StraysAreReleased,
    /// Names and sessions come from the clock, and two processes may read the same time.
    NamesFromTheClock,
}

#[derive(Clone, Debug)]
struct Names {
    wrong: Option<Wrong>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Claim {
    session: Number,
    lock: Number,
    granted: bool,
    released: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Stage {
    /// The process has no claim yet.
    Asks,
    /// Its create was answered: the name is taken.
    Exists,
    /// It has a claim, and waits for the grant.
    Waits,
    /// It works under the lock that it wants.
    Works,
    /// It has released its claim, or has given up.
    Over,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Process {
    name: Number,
    session: Number,
    lock: Number,
    stage: Stage,
    /// One of its creates got no answer.
    unanswered: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct State {
    processes: [Process; 2],
    /// The claim of each name.
    claims: [Option<Claim>; 2],
    /// Answers to creates may be lost.
    lossy: bool,
    found: bool,
    tidied: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    /// A create arrives, and is answered.
    Create(Number),
    /// A create arrives, and its answer is lost.
    CreateUnanswered(Number),
    /// The process reads the claim that has its name, and decides whose it is.
    Read(Number),
    /// A controller grants the claim of this name.
    Grant(Number),
    /// The process sees its grant, and begins to work.
    Begin(Number),
    /// The process stops working, and releases its claim.
    Release(Number),
    /// The process stops waiting for an answer.
    GiveUp(Number),
    /// The process sees the claim of this name, which has its session and which it does not follow, and releases it.
    Tidy(Number, Number),
    /// A controller deletes the released claim of this name.
    Delete(Number),
}

impl State {
    fn working(&self) -> impl Iterator<Item = &Process> {
        let processes = self.processes.iter();
        processes.filter(|it| it.stage == Stage::Works)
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
    fn is(&self, wrong: Wrong) -> bool {
        self.wrong == Some(wrong)
    }

    /// Whether the process takes the claim of its name for its own.
    fn is_own(&self, process: &Process, claim: Claim) -> bool {
        let asks_for_it = claim.lock == process.lock || self.is(Wrong::WishIsIgnored);
        let made_it = process.unanswered && asks_for_it || self.is(Wrong::SessionIsProof);
        claim.session == process.session && !claim.released && made_it
    }

    fn may(&self, state: &State, action: Action) -> bool {
        match action {
            Action::Create(at) => state.processes[at].stage == Stage::Asks,
            Action::CreateUnanswered(at) => state.lossy && state.processes[at].stage == Stage::Asks,
            Action::Read(at) => state.processes[at].stage == Stage::Exists,
            Action::Grant(name) => {
                let claim = state.claims[name];
                claim.is_some_and(|it| !it.granted && !it.released && !state.is_held(it.lock))
            }
            Action::Begin(at) => {
                let process = state.processes[at];
                let claim = state.claims[process.name];
                process.stage == Stage::Waits && claim.is_some_and(|it| it.granted)
            }
            Action::Release(at) => state.processes[at].stage == Stage::Works,
            Action::GiveUp(at) => {
                let process = state.processes[at];
                process.stage == Stage::Asks && process.unanswered
            }
            Action::Tidy(at, name) => {
                let process = state.processes[at];
                let follows = process.name == name && process.stage != Stage::Over;
                let claim = state.claims[name].filter(|it| it.session == process.session);
                claim.filter(|_| !follows).is_some_and(|claim| {
                    let gave_up = process.name == name && self.is_own(&process, claim);
                    gave_up || self.is(Wrong::StraysAreReleased) && !claim.released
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
            stage: Stage::Asks,
            unanswered: false,
        };
        let all = (0..16_usize).map(|bits| [1, 2, 4, 8].map(|bit| usize::from(bits & bit > 0)));
        let all = all.filter(|[name, session, lock, lossy]| {
            let alike = name + session + lock == 0;
            !alike || *lossy == 0 || self.is(Wrong::NamesFromTheClock)
        });
        let state = |[name, session, lock, lossy]: [usize; 4]| State {
            processes: [process(0, 0, 0), process(name, session, lock)],
            claims: [None; 2],
            lossy: lossy > 0,
            found: false,
            tidied: false,
        };
        all.map(state).collect()
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let all = BOTH.into_iter().flat_map(|it| {
            [
                Action::Create(it),
                Action::CreateUnanswered(it),
                Action::Read(it),
                Action::Grant(it),
                Action::Begin(it),
                Action::Release(it),
                Action::GiveUp(it),
                Action::Tidy(it, 0),
                Action::Tidy(it, 1),
                Action::Delete(it),
            ]
        });
        actions.extend(all.filter(|action| self.may(state, *action)));
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = *last;
        match action {
            Action::Create(at) => {
                let is_free = state.create(at);
                state.processes[at].stage = if is_free { Stage::Waits } else { Stage::Exists };
            }
            Action::CreateUnanswered(at) => {
                state.create(at);
                state.processes[at].unanswered = true;
            }
            Action::Read(at) => {
                let process = &mut state.processes[at];
                let claim = state.claims[process.name];
                let is_own = claim.is_some_and(|claim| self.is_own(process, claim));
                process.stage = if is_own { Stage::Waits } else { Stage::Over };
                state.found |= is_own;
            }
            Action::Grant(name) => {
                let claim = state.claims[name].as_mut()?;
                claim.granted = true;
            }
            Action::Begin(at) => state.processes[at].stage = Stage::Works,
            Action::Release(at) => {
                state.processes[at].stage = Stage::Over;
                let claim = state.claims[state.processes[at].name].as_mut()?;
                claim.released = true;
            }
            Action::GiveUp(at) => state.processes[at].stage = Stage::Over,
            Action::Tidy(_, name) => {
                let claim = state.claims[name].as_mut()?;
                claim.released = true;
                state.tidied = true;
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
            Property::sometimes(TIDIED, |_, state: &State| state.tidied),
            Property::sometimes(TAKEN, |_, state: &State| {
                let mut processes = state.processes.iter();
                processes.any(|it| it.stage == Stage::Exists && !it.unanswered)
            }),
        ]
    }
}

pub(crate) fn configurations() -> Vec<Configuration> {
    let breaks = |wrong, property, steps| {
        let model = Names { wrong: Some(wrong) };
        model.breaks(&words(wrong), property, steps)
    };
    vec![
        Names { wrong: None }.holds("two processes", Size::Small),
        breaks(Wrong::SessionIsProof, RUN, 6),
        breaks(Wrong::WishIsIgnored, STAYS, 6),
        breaks(Wrong::StraysAreReleased, STAYS, 5),
        breaks(Wrong::NamesFromTheClock, RUN, 7),
    ]
}
