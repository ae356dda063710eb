//! The `reuse` model: clients reuse a claim for successive tasks until the controller recalls it.
//!
//! There is one slot and two clients. Each client has two tasks that always have more work, and one
//! claim at a time. The controller takes the slot for a claim, grants the claim, recalls it when
//! the other client is waiting, and frees the slot. Grants, recalls and releases are delivered
//! after an arbitrary delay.
//!
//! A client may exit without releasing. Another process on the same host then detects the exit and
//! releases the claim. To a remote observer, a paused client is indistinguishable from a dead one,
//! but it resumes later: any amount of time may pass between two steps.
//!
//! A reused claim is held like any other, so `lease` covers renewals, expiry and competing leaders.

use stateright::{Model, Property};

use crate::check::{Configuration, Searched, Size, words};
use crate::properties::RUN;

const SERVES_AGAIN: &str = "a claim serves one task after the other";
const PASSES_ON: &str = "a program that has more to do gives the slot to the other one";

/// Number of a program, and of its claim.
type Program = usize;
const PROGRAMS: [Program; 2] = [0, 1];
const TASKS: u8 = 2;

/// Wrong rules. A configuration has at most one of them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Wrong {
    /// The controller frees the slot as soon as it has asked for it.
    FreesWhenAsked,
    /// A program releases a claim as soon as it is asked, while a task still uses the claim.
    ReleasesInUse,
    /// A program goes on using a claim until its release is acknowledged.
    UsesWhatIsReleased,
    /// A program gives a claim to a second task, while the first task uses it.
    LendsTwice,
    /// The claim of a program that is silent and does not use it is released, as if the program had ended.
    SilenceIsEnd,
}

#[derive(Clone, Debug)]
struct Reuse {
    wrong: Option<Wrong>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
enum Claim {
    #[default]
    None,
    Pending,
    Granted {
        recalled: bool,
    },
    Released,
}

/// What a program knows and does.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct Side {
    /// The program has seen the grant.
    holds: bool,
    /// It has heard that the slot is asked for.
    heard: bool,
    /// Its release is on its way.
    releases: bool,
    /// It has ended without a release. After the end of its claim, it is started again.
    dead: bool,
    /// Tasks that use the claim now.
    inside: u8,
    /// Whether a task has used this claim before, and whether a second one has.
    served: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct State {
    /// The program whose claim has the lease in the limit's status.
    lease: Option<Program>,
    claims: [Claim; 2],
    sides: [Side; 2],
    passed_on: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    /// A program creates a claim.
    Ask(Program),
    /// The controller writes the lease of the claim.
    Take(Program),
    /// The controller grants the claim.
    OpenGate(Program),
    /// The program sees the grant.
    SeeGrant(Program),
    /// A task begins to use the claim.
    Begin(Program),
    /// A task ends.
    End(Program),
    /// The controller asks for the slot.
    Recall(Program),
    /// The program hears that the controller asks for the slot.
    Hear(Program),
    /// The program sends the release.
    Release(Program),
    /// The release arrives.
    ReleaseArrives(Program),
    /// The program ends, with all of its tasks.
    Die(Program),
    /// Another process of its machine releases its claim.
    ReleaseForIt(Program),
    /// The controller removes the lease.
    Free(Program),
}

impl Reuse {
    fn is(&self, wrong: Wrong) -> bool {
        self.wrong == Some(wrong)
    }

    fn may(&self, state: &State, action: Action) -> bool {
        let (Action::Ask(program)
        | Action::Take(program)
        | Action::OpenGate(program)
        | Action::SeeGrant(program)
        | Action::Begin(program)
        | Action::End(program)
        | Action::Recall(program)
        | Action::Hear(program)
        | Action::Release(program)
        | Action::ReleaseArrives(program)
        | Action::Die(program)
        | Action::ReleaseForIt(program)
        | Action::Free(program)) = action;
        let (claim, side) = (state.claims[program], state.sides[program]);
        let other_waits = state.claims[1 - program] == Claim::Pending;
        let is_recalled = claim == Claim::Granted { recalled: true };
        let is_granted = matches!(claim, Claim::Granted { .. });
        match action {
            Action::Ask(_) => claim == Claim::None,
            Action::Take(_) => claim == Claim::Pending && state.lease.is_none(),
            Action::OpenGate(_) => claim == Claim::Pending && state.lease == Some(program),
            Action::SeeGrant(_) => is_granted && !side.holds && !side.dead,
            Action::Begin(_) => {
                let is_free = side.inside == 0 || self.is(Wrong::LendsTwice);
                let goes = side.releases && !self.is(Wrong::UsesWhatIsReleased);
                let may_use = side.holds && !side.dead && !goes && !side.heard;
                may_use && is_free && side.inside < TASKS
            }
            Action::End(_) => side.inside > 0,
            Action::Recall(_) => claim == Claim::Granted { recalled: false } && other_waits,
            Action::Hear(_) => is_recalled && side.holds && !side.heard && !side.dead,
            // A program may release its claim without being asked, when it has no use for it at the moment.
            Action::Release(_) => {
                let is_idle = side.inside == 0 || self.is(Wrong::ReleasesInUse);
                side.holds && !side.releases && !side.dead && is_idle
            }
            Action::ReleaseArrives(_) => side.releases && claim != Claim::Released,
            Action::Die(_) => side.holds && !side.dead,
            Action::ReleaseForIt(_) => {
                let is_silent = side.inside == 0 && self.is(Wrong::SilenceIsEnd);
                is_granted && (side.dead || is_silent)
            }
            Action::Free(_) => {
                let asked = is_recalled && self.is(Wrong::FreesWhenAsked);
                state.lease == Some(program) && (claim == Claim::Released || asked)
            }
        }
    }
}

impl Model for Reuse {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let all = PROGRAMS.into_iter().flat_map(|it| {
            [
                Action::Ask(it),
                Action::Take(it),
                Action::OpenGate(it),
                Action::SeeGrant(it),
                Action::Begin(it),
                Action::End(it),
                Action::Recall(it),
                Action::Hear(it),
                Action::Release(it),
                Action::ReleaseArrives(it),
                Action::Die(it),
                Action::ReleaseForIt(it),
                Action::Free(it),
            ]
        });
        actions.extend(all.filter(|action| self.may(state, *action)));
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = *last;
        match action {
            Action::Ask(it) => state.claims[it] = Claim::Pending,
            Action::Take(it) => state.lease = Some(it),
            Action::OpenGate(it) => state.claims[it] = Claim::Granted { recalled: false },
            Action::SeeGrant(it) => state.sides[it].holds = true,
            Action::Begin(it) => {
                let side = &mut state.sides[it];
                side.inside += 1;
                side.served = (side.served + 1).min(2);
            }
            Action::End(it) => state.sides[it].inside -= 1,
            Action::Recall(it) => state.claims[it] = Claim::Granted { recalled: true },
            Action::Hear(it) => state.sides[it].heard = true,
            Action::Release(it) => state.sides[it].releases = true,
            Action::ReleaseArrives(it) => {
                state.passed_on |= state.sides[it].heard;
                state.claims[it] = Claim::Released;
            }
            Action::Die(it) => (state.sides[it].dead, state.sides[it].inside) = (true, 0),
            Action::ReleaseForIt(it) => state.claims[it] = Claim::Released,
            Action::Free(it) => {
                state.lease = None;
                // The claim is deleted. A task that uses it goes on, and so does a program that did not release it.
                state.claims[it] = Claim::None;
                let side = state.sides[it];
                state.sides[it] = Side {
                    inside: side.inside,
                    holds: side.holds && !side.releases && !side.dead,
                    ..Side::default()
                };
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(RUN, |_, state: &State| {
                state.sides.iter().map(|side| side.inside).sum::<u8>() <= 1
            }),
            Property::sometimes(SERVES_AGAIN, |_, state: &State| {
                state.sides.iter().any(|side| side.served > 1)
            }),
            Property::sometimes(PASSES_ON, |_, state: &State| {
                state.passed_on && state.sides.iter().any(|side| side.inside > 0)
            }),
        ]
    }
}

pub(crate) fn configurations() -> Vec<Configuration> {
    let breaks = |wrong, steps| {
        let model = Reuse { wrong: Some(wrong) };
        model.breaks(&words(wrong), RUN, steps)
    };
    vec![
        Reuse { wrong: None }.holds("two programs", Size::Small),
        breaks(Wrong::FreesWhenAsked, 12),
        breaks(Wrong::ReleasesInUse, 13),
        breaks(Wrong::UsesWhatIsReleased, 13),
        breaks(Wrong::LendsTwice, 6),
        breaks(Wrong::SilenceIsEnd, 12),
    ]
}
