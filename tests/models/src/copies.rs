//! The `copies` model: a client shares one claim among several tasks and releases the slots it does
//! not need.
//!
//! There are two slots. The client initially holds both, and its tasks start and finish. Other
//! requests need one slot at a time. Each renewal reports how many slots the client retains, and
//! arrives at any later time, possibly more than once. Two controllers observe the claim at any
//! time and shrink its lease. They also recall slots, which the client observes at any later time.

use stateright::{Model, Property};

use crate::check::{Configuration, Searched, Size, words};
use crate::properties::RUN;

const PASSES_ON: &str = "a task goes on while others use what the program has given back";

const SLOTS: u8 = 2;
const CONTROLLERS: [usize; 2] = [0, 1];

/// Wrong rules. A configuration has at most one of them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Wrong {
    /// The program says that it keeps fewer slots, while tasks still use them.
    GivesBackInUse,
    /// The controller reduces the lease to what it has asked for, without waiting for the program.
    FreesWhatItAsksFor,
    /// A claim may grow again: the program takes back slots that are free.
    ClaimGrows,
}

#[derive(Clone, Debug)]
struct Copies {
    wrong: Option<Wrong>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct State {
    /// Tasks of the program that hold now.
    inside: u8,
    /// How many tasks may hold, as the program counts.
    kept: u8,
    /// Renewals that are on their way, or may arrive again: for each number of slots, whether a renewal says it.
    sent: [bool; SLOTS as usize],
    /// What the claim says that the program keeps.
    claim: u8,
    /// How many slots the claim says that the program may keep, and what the program has heard of that.
    allowed: u8,
    heard: u8,
    /// What each controller has seen of the claim.
    seen: [u8; 2],
    /// The lease in the limit's status.
    lease: u8,
    /// Slots that other requests hold and use.
    others: u8,
    passed_on: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    /// A task of the program begins.
    Begin,
    /// A task of the program ends.
    End,
    /// The program keeps one slot fewer, and sends a renewal that says so.
    KeepLess,
    /// A renewal that says this number arrives.
    Arrives(u8),
    /// Another request waits: the controller asks for a slot.
    Ask,
    /// The program hears that a controller asks for a slot.
    Hear,
    /// A controller sees the claim.
    See(usize),
    /// A controller reduces the lease.
    Shrink(usize),
    /// Another request takes a slot, and uses it.
    Take,
    /// Another request ends.
    GiveBack,
    /// Wrong on purpose: the program takes back a slot that is free.
    Grow,
}

impl Copies {
    fn is(&self, wrong: Wrong) -> bool {
        self.wrong == Some(wrong)
    }

    /// The size to which a controller reduces the lease.
    fn wanted(&self, state: &State, controller: usize) -> u8 {
        match self.is(Wrong::FreesWhatItAsksFor) {
            true => state.seen[controller].min(state.allowed),
            false => state.seen[controller],
        }
    }

    fn may(&self, state: &State, action: Action) -> bool {
        match action {
            Action::Begin => state.inside < state.kept.min(state.heard),
            Action::End => state.inside > 0,
            Action::KeepLess => {
                let is_idle = state.inside < state.kept || self.is(Wrong::GivesBackInUse);
                // The program gives its last slot back by a release, which is the subject of `reuse`.
                state.kept > 1 && is_idle
            }
            Action::Arrives(copies) => {
                let falls = copies < state.claim || self.is(Wrong::ClaimGrows);
                state.sent[usize::from(copies - 1)] && falls && copies != state.claim
            }
            Action::Ask => state.allowed > 0,
            Action::Hear => state.heard > state.allowed,
            Action::See(it) => state.seen[it] != state.claim,
            Action::Shrink(it) => self.wanted(state, it) < state.lease,
            Action::Take => state.lease + state.others < SLOTS,
            Action::GiveBack => state.others > 0,
            Action::Grow => {
                let is_free = state.lease + state.others < SLOTS;
                self.is(Wrong::ClaimGrows) && is_free && state.kept == state.lease
            }
        }
    }
}

impl Model for Copies {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            inside: 0,
            kept: SLOTS,
            sent: [false; SLOTS as usize],
            claim: SLOTS,
            allowed: SLOTS,
            heard: SLOTS,
            seen: [SLOTS; 2],
            lease: SLOTS,
            others: 0,
            passed_on: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let plain = [
            Action::Begin,
            Action::End,
            Action::KeepLess,
            Action::Ask,
            Action::Hear,
            Action::Take,
            Action::GiveBack,
            Action::Grow,
        ];
        let arrives = (1..=SLOTS).map(Action::Arrives);
        let controllers = CONTROLLERS
            .into_iter()
            .flat_map(|it| [Action::See(it), Action::Shrink(it)]);
        let all = plain.into_iter().chain(arrives).chain(controllers);
        actions.extend(all.filter(|action| self.may(state, *action)));
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = *last;
        match action {
            Action::Begin => state.inside += 1,
            Action::End => state.inside -= 1,
            Action::KeepLess => {
                state.kept -= 1;
                state.sent[usize::from(state.kept - 1)] = true;
            }
            Action::Arrives(copies) => state.claim = copies,
            Action::Ask => state.allowed -= 1,
            Action::Hear => state.heard = state.allowed,
            Action::See(it) => state.seen[it] = state.claim,
            Action::Shrink(it) => state.lease = self.wanted(last, it),
            Action::Take => state.others += 1,
            Action::GiveBack => state.others -= 1,
            Action::Grow => {
                state.kept += 1;
                state.lease += 1;
                state.claim = state.kept;
            }
        }
        state.passed_on |= state.others > 0 && state.inside > 0;
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(RUN, |_, state: &State| state.inside + state.others <= SLOTS),
            Property::sometimes(PASSES_ON, |_, state: &State| state.passed_on),
        ]
    }
}

pub(crate) fn configurations() -> Vec<Configuration> {
    let breaks = |wrong, steps| {
        let model = Copies { wrong: Some(wrong) };
        model.breaks(&words(wrong), RUN, steps)
    };
    vec![
        Copies { wrong: None }.holds("two tasks", Size::Small),
        breaks(Wrong::GivesBackInUse, 7),
        breaks(Wrong::FreesWhatItAsksFor, 5),
        breaks(Wrong::ClaimGrows, 9),
    ]
}
