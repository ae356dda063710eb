//! The `copies` model: a client shares one claim among several tasks and releases the slots it does
//! not need.
//!
//! There are two slots. The client initially holds both, and its tasks start and finish. Other
//! requests need one slot at a time. Each renewal reports how many slots the client retains, and
//! arrives at any later time, possibly more than once. Two controllers observe the claim at any
//! time and shrink its lease. They also recall slots, which the client observes at any later time.

use stateright::{Model, Property};

use crate::check::{Checkable, Configuration, Size, bug_name};
use crate::properties::RUN;

const PASSES_ON: &str = "a task keeps running while others use the slots that its client released";

const SLOTS: u8 = 2;
const CONTROLLERS: [usize; 2] = [0, 1];

/// Injected bugs. A configuration has at most one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Bug {
    /// The client reports that it retains fewer slots while tasks still use them.
    ReleasesInUse,
    /// The controller shrinks the lease as soon as it recalls slots, without waiting for the client.
    FreesOnRecall,
    /// A claim may grow again: the client reacquires free slots.
    ClaimGrows,
}

#[derive(Clone, Debug)]
struct Copies {
    bug: Option<Bug>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct State {
    /// Number of the client's tasks that are using a slot.
    active: u8,
    /// Number of slots that the client retains, by its own count.
    retained: u8,
    /// For each number of slots, whether a renewal that reports it is in flight or may arrive again.
    sent: [bool; SLOTS as usize],
    /// Number of retained slots according to the claim.
    claim: u8,
    /// How many slots the claim allows the client to retain, and the last such value that the client observed.
    allowed: u8,
    observed_allowed: u8,
    /// The value of `claim` that each controller last observed.
    observed: [u8; 2],
    /// The lease in the limit's status.
    lease: u8,
    /// Slots that other requests hold and use.
    others: u8,
    passed_on: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    /// One of the client's tasks starts.
    Start,
    /// One of the client's tasks finishes.
    Finish,
    /// The client releases one slot, and sends a renewal that reports it.
    ReleaseOne,
    /// A renewal that reports this number arrives.
    Arrives(u8),
    /// The controller recalls a slot, because another request is waiting.
    Recall,
    /// The client observes a recall.
    ObserveRecall,
    /// A controller observes the claim.
    Observe(usize),
    /// A controller reduces the lease.
    Shrink(usize),
    /// Another request takes a slot, and uses it.
    Take,
    /// Another request releases its slot.
    OtherReleases,
    /// Injected bug: the client reacquires a free slot.
    Grow,
}

impl Copies {
    fn is(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    /// The size to which a controller reduces the lease.
    fn wanted(&self, state: &State, controller: usize) -> u8 {
        if self.is(Bug::FreesOnRecall) {
            state.observed[controller].min(state.allowed)
        } else {
            state.observed[controller]
        }
    }

    fn may(&self, state: &State, action: Action) -> bool {
        match action {
            Action::Start => state.active < state.retained.min(state.observed_allowed),
            Action::Finish => state.active > 0,
            Action::ReleaseOne => {
                let is_idle = state.active < state.retained || self.is(Bug::ReleasesInUse);
                // The last slot is freed by releasing the claim, which `reuse` covers.
                state.retained > 1 && is_idle
            }
            Action::Arrives(copies) => {
                let decreases = copies < state.claim || self.is(Bug::ClaimGrows);
                state.sent[usize::from(copies - 1)] && decreases && copies != state.claim
            }
            Action::Recall => state.allowed > 0,
            Action::ObserveRecall => state.observed_allowed > state.allowed,
            Action::Observe(it) => state.observed[it] != state.claim,
            Action::Shrink(it) => self.wanted(state, it) < state.lease,
            Action::Take => state.lease + state.others < SLOTS,
            Action::OtherReleases => state.others > 0,
            Action::Grow => {
                let is_free = state.lease + state.others < SLOTS;
                self.is(Bug::ClaimGrows) && is_free && state.retained == state.lease
            }
        }
    }
}

impl Model for Copies {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            active: 0,
            retained: SLOTS,
            sent: [false; SLOTS as usize],
            claim: SLOTS,
            allowed: SLOTS,
            observed_allowed: SLOTS,
            observed: [SLOTS; 2],
            lease: SLOTS,
            others: 0,
            passed_on: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let plain = [
            Action::Start,
            Action::Finish,
            Action::ReleaseOne,
            Action::Recall,
            Action::ObserveRecall,
            Action::Take,
            Action::OtherReleases,
            Action::Grow,
        ];
        let arrives = (1..=SLOTS).map(Action::Arrives);
        let controllers = CONTROLLERS
            .into_iter()
            .flat_map(|it| [Action::Observe(it), Action::Shrink(it)]);
        let all = plain.into_iter().chain(arrives).chain(controllers);
        actions.extend(all.filter(|action| self.may(state, *action)));
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = *last;
        match action {
            Action::Start => state.active += 1,
            Action::Finish => state.active -= 1,
            Action::ReleaseOne => {
                state.retained -= 1;
                state.sent[usize::from(state.retained - 1)] = true;
            }
            Action::Arrives(copies) => state.claim = copies,
            Action::Recall => state.allowed -= 1,
            Action::ObserveRecall => state.observed_allowed = state.allowed,
            Action::Observe(it) => state.observed[it] = state.claim,
            Action::Shrink(it) => state.lease = self.wanted(last, it),
            Action::Take => state.others += 1,
            Action::OtherReleases => state.others -= 1,
            Action::Grow => {
                state.retained += 1;
                state.lease += 1;
                state.claim = state.retained;
            }
        }
        state.passed_on |= state.others > 0 && state.active > 0;
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(RUN, |_, state: &State| state.active + state.others <= SLOTS),
            Property::sometimes(PASSES_ON, |_, state: &State| state.passed_on),
        ]
    }
}

pub(crate) fn configurations() -> Vec<Configuration> {
    let breaks = |bug, steps| {
        let model = Copies { bug: Some(bug) };
        model.breaks(&bug_name(bug), RUN, steps)
    };
    vec![
        Copies { bug: None }.holds("two tasks", Size::Small),
        breaks(Bug::ReleasesInUse, 7),
        breaks(Bug::FreesOnRecall, 5),
        breaks(Bug::ClaimGrows, 9),
    ]
}
