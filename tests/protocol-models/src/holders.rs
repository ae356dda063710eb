//! The `holders` model: two processes of one lock holder share the renewal of its claim.
//!
//! The first process has created the claim, which is granted. The second may join at any time. A
//! process reads the claim's `seq` and sends a renewal that is conditional on it. The renewal
//! arrives at any later time, and its response may be lost. Either process may be killed or exit.
//! Time is discrete, and all clocks have the same rate.

use stateright::{Model, Property};

use crate::check::{Checkable, Configuration, Size, bug_name};
use crate::properties::RUN;

const OUTLIVES: &str = "the second process holds the lock after the first has exited";

/// The lease duration, in ticks.
const LEASE: u8 = 2;
const PROCESSES: [usize; 2] = [0, 1];

/// Injected bugs. A configuration has at most one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Bug {
    /// A process that finds the claim granted holds the lock without renewing it.
    JoinsWithoutRenewal,
    /// The creator's release at exit is not conditional on `seq`.
    ExitReleasesUnconditionally,
    /// A process that has joined releases the claim when it exits.
    JoinerReleasesAtExit,
}

#[derive(Clone, Debug)]
struct Holders {
    bug: Option<Bug>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct Process {
    has_exited: bool,
    /// Whether it has observed that another process renews the claim too.
    is_shared: bool,
    /// Ticks for which it considers its lease valid.
    valid: u8,
    /// Whether the `seq` that it observed last is the claim's.
    is_current: bool,
    /// For a renewal in flight, the ticks for which it would make the lease valid.
    renewal: Option<u8>,
    /// Whether its release is in flight.
    is_releasing: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct State {
    processes: [Process; 2],
    /// Ticks until the controller frees the lock. At 0, another holder has it.
    granted: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    Tick,
    /// A process reads the granted claim.
    Read(usize),
    /// A process sends a renewal.
    Renew(usize),
    /// A renewal arrives, and its sender receives the response if the flag is set.
    RenewalArrives(usize, bool),
    /// A process exits, and sends a release if it considers itself the only holder.
    Exit(usize),
    ReleaseArrives(usize),
}

impl Holders {
    fn is(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    fn may(state: &State, action: Action) -> bool {
        let is_idle =
            |it: usize| !state.processes[it].has_exited && state.processes[it].renewal.is_none();
        match action {
            Action::Tick => true,
            Action::Read(it) => is_idle(it) && state.granted > 0 && !state.processes[it].is_current,
            Action::Renew(it) => is_idle(it) && state.processes[it].is_current,
            Action::RenewalArrives(it, _) => state.processes[it].renewal.is_some(),
            Action::Exit(it) => !state.processes[it].has_exited,
            Action::ReleaseArrives(it) => state.processes[it].is_releasing,
        }
    }
}

impl Model for Holders {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let creator = Process {
            valid: LEASE,
            is_current: true,
            ..Process::default()
        };
        let joiner = Process {
            is_shared: true,
            ..Process::default()
        };
        vec![State {
            processes: [creator, joiner],
            granted: LEASE,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let each = PROCESSES.into_iter().flat_map(|process| {
            [
                Action::Read(process),
                Action::Renew(process),
                Action::RenewalArrives(process, true),
                Action::RenewalArrives(process, false),
                Action::Exit(process),
                Action::ReleaseArrives(process),
            ]
        });
        actions.extend(
            each.chain([Action::Tick])
                .filter(|it| Self::may(state, *it)),
        );
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = *last;
        match action {
            Action::Tick => {
                state.granted = state.granted.saturating_sub(1);
                for process in &mut state.processes {
                    process.valid = process.valid.saturating_sub(1);
                    process.renewal = process.renewal.map(|it| it.saturating_sub(1));
                }
            }
            Action::Read(it) => {
                let process = &mut state.processes[it];
                (process.is_current, process.is_shared) = (true, true);
                if self.is(Bug::JoinsWithoutRenewal) {
                    process.valid = LEASE;
                }
            }
            Action::Renew(it) => state.processes[it].renewal = Some(LEASE),
            Action::RenewalArrives(it, is_acknowledged) => {
                let valid = state.processes[it].renewal.take()?;
                if state.granted > 0 && state.processes[it].is_current {
                    state.granted = LEASE;
                    state.processes[1 - it].is_current = false;
                    let process = &mut state.processes[it];
                    process.is_current = is_acknowledged && !process.has_exited;
                    if process.is_current {
                        process.valid = valid;
                    }
                }
            }
            Action::Exit(it) => {
                let process = &mut state.processes[it];
                process.is_releasing = !process.is_shared || self.is(Bug::JoinerReleasesAtExit);
                (process.has_exited, process.valid) = (true, 0);
            }
            Action::ReleaseArrives(it) => {
                state.processes[it].is_releasing = false;
                if state.processes[it].is_current || self.is(Bug::ExitReleasesUnconditionally) {
                    state.granted = 0;
                }
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(RUN, |_, state: &State| {
                state.granted > 0 || state.processes.iter().all(|it| it.valid == 0)
            }),
            Property::sometimes(OUTLIVES, |_, state: &State| {
                let [first, second] = state.processes;
                first.has_exited && !first.is_releasing && second.valid > 0
            }),
        ]
    }
}

/// All configurations of this model.
pub(crate) fn configurations() -> Vec<Configuration> {
    let breaks = |bug, steps| Holders { bug: Some(bug) }.breaks(&bug_name(bug), RUN, steps);
    vec![
        Holders { bug: None }.holds("two processes", Size::Small),
        breaks(Bug::JoinsWithoutRenewal, 3),
        breaks(Bug::ExitReleasesUnconditionally, 5),
        breaks(Bug::JoinerReleasesAtExit, 3),
    ]
}
