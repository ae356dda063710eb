//! The `ttl` model: the first lease deadline of a claim that may have waited for its slot.
//!
//! A tick is one tenth of the lease duration. The holder sends the create and waits without
//! renewing. A controller observes the waiting claim and sends the grant patch, or another
//! controller's patch arrives. The holder observes Granted at any later time.
//!
//! If the claim waited more than 0.4 durations, measured by the holder from sending the create, the
//! holder renews first and uses the claim once the renewal is acknowledged. If a controller
//! observed it waiting more than 0.5 durations before sending the patch, the grant lapses early
//! unless it is renewed. This limits the cost of a client that died while waiting. A guard that
//! adopts a waiting claim by ID always renews first, because it cannot know how long the controller
//! observed the claim waiting.
//!
//! Creates, grants, renewals and their responses arrive at any later time or never. Another leader
//! may take over at any time, with no prior state. The controller's clock gains one tick on the
//! holder's clock, once. `lease` covers races between renewals, releases and revocations. Here at
//! most one renewal is in flight, and a state records only whether the controller has observed the
//! latest `seq`.
//!
//! `actions` lists the enabled actions, `transitions` applies them, and `configurations` lists the
//! variants to check.

mod actions;
mod configurations;
mod transitions;

pub(crate) use configurations::configurations;

use stateright::{Model, Property};

use crate::properties::BELIEVES;

const AT_ONCE: &str = "a claim that waited shortly is handed over without a renewal";
const RENEWED_FIRST: &str = "a claim that waited is handed over after a renewal";
const LAPSED: &str = "a grant to a waiter that died lapses";
const ADOPTED: &str = "a claim that was adopted while it waited is handed over";
const EXPIRED: &str = "a grant expires after its full duration";
const STALE: &str = "a watch still shows a claim waiting that is held";

/// 0.9 of the duration: how long a holder believes after it sent the request that was acknowledged.
const HOLD: Ticks = 9;
/// 1.05 of the duration, rounded up to a whole tick.
const EXPIRY: Ticks = 11;
/// 0.4 of the duration: a holder that waited longer renews first.
const RENEW_FIRST: Ticks = 4;
/// 0.5 of the duration: a grant may lapse if its claim was seen waiting for longer.
const SEEN_WAITING: Ticks = 5;
/// The shortest possible time, which stands for 15 s of a long duration.
const LAPSE: Ticks = 1;
/// How many ticks too old a creationTimestamp may look to a process with a wrong clock.
const SKEW: Ticks = 2;

type Ticks = u8;

/// Wrong rules. A configuration has at most one of them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Wrong {
    /// The first deadline counts from when the holder saw Granted.
    DeadlineFromSight,
    /// The first deadline counts from the answer to the create.
    DeadlineFromAnswer,
    /// The first deadline counts from a second create, which was sent because the first one was not answered.
    DeadlineFromSecondCreate,
    /// The holder never renews first.
    NoRenewFirst,
    /// A holder that waited uses the claim as soon as it has sent its first renewal.
    HandedOverUnanswered,
    /// Holder and controller use the same limit for the waiting, 0.5 of the duration.
    NoGap,
    /// The holder counts its waiting from the answer to the create.
    WaitedFromAnswer,
    /// The controller counts the waiting up to the answer to its patch.
    WaitingUntilOpened,
    /// The controller lets a grant lapse that it knows only from its watch.
    LapsesByWatch,
    /// The controller counts the waiting from the claim's creationTimestamp.
    WaitingByStamp,
    /// A guard that adopts a waiting claim counts the waiting from when it sent the swap.
    WaitedFromSwap,
}

/// The model and its rules.
#[derive(Clone, Debug)]
struct Ttl {
    wrong: Option<Wrong>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Claim {
    /// The create has not arrived.
    Unborn,
    Pending,
    Granted {
        /// Whether a renewal was applied.
        renewed: bool,
    },
    Revoked {
        lapsed: bool,
    },
}

impl Claim {
    fn is_granted(self) -> bool {
        matches!(self, Claim::Granted { .. })
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Stage {
    /// The holder has not seen Granted yet.
    Waiting,
    /// The holder has seen Granted, and must renew first.
    Confirming,
    /// The holder believes until its deadline.
    Holding {
        renewed: bool,
    },
    Over,
}

/// The holder's side.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Guard {
    stage: Stage,
    /// Ticks since it sent the create or the swap, as long as it waits.
    waited: Ticks,
    /// Whether it adopted the claim while the claim waited.
    adopted: bool,
    /// Ticks since the create was answered. Kept only in variants that count from the answer.
    answered: Option<Ticks>,
    /// Ticks to its deadline.
    left: Ticks,
}

/// The patch that grants the claim, if the claim is still Pending.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum OpenGate {
    None,
    /// On its way. `long`: when the patch was sent, the claim had waited for long.
    Sent {
        long: bool,
    },
    /// Applied, but the controller has not read the answer.
    Applied {
        long: bool,
    },
}

/// The lease of a grant, as a controller counts it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Timer {
    elapsed: Ticks,
    /// Whether no renewal was applied since the controller saw the claim.
    current: bool,
    /// Whether the grant may lapse early.
    lapses: bool,
}

/// What the controller remembers.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Controller {
    /// Ticks since it first saw the claim wait.
    waiting: Option<Ticks>,
    open_gate: OpenGate,
    timer: Option<Timer>,
}

/// The renewal in flight.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Answer {
    None,
    Applied,
    Refused,
}

/// Everything there is.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct State {
    claim: Claim,
    /// Ticks since the create arrived. Kept only in the variant that reads the creationTimestamp.
    stamp: Ticks,
    guard: Guard,
    controller: Controller,
    /// Ticks since the renewal was sent, and its answer.
    renewal: Option<(Ticks, Answer)>,
    /// The controller's clock has gained its tick.
    gained: bool,
    passed_on: bool,
}

/// One step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    /// Time passes.
    Tick,
    /// Time passes for the controller alone.
    Gain,
    /// The create arrives.
    Create,
    /// The holder reads the answer to the create.
    CreateAnswered,
    /// Wrong on purpose: the holder sends the create again, finds its own claim, and forgets how long it has waited.
    CreateAgain,
    /// A second guard has read the waiting claim by its id, and sends the swap, which is applied. The former guard sees
    /// Granted with another session, and never believes.
    Adopt,
    /// The holder sees Granted.
    SeeGranted,
    /// The holder sends a renewal.
    Renew,
    /// The renewal arrives.
    RenewalArrives,
    /// The holder reads the answer.
    RenewalAnswered,
    /// The renewal or its answer is lost.
    RenewalLost,
    /// The controller sees the claim wait.
    LookWaiting,
    /// The controller sends the patch that grants the claim. The leases are durable.
    SendOpenGate,
    /// The patch that grants the claim arrives.
    OpenGateArrives,
    /// The controller reads the answer to that patch.
    OpenGateAnswered,
    /// The patch of another controller grants the claim.
    OpenGateOfAnother,
    /// The controller sees Granted, or a renewal, by its watch.
    Watch,
    /// Another controller leads now, and knows nothing.
    TakeOver,
    /// The controller revokes the claim.
    Revoke,
    /// The slot is freed, and the next holder has it.
    PassOn,
}

const KNOWS_NOTHING: Controller = Controller {
    waiting: None,
    open_gate: OpenGate::None,
    timer: None,
};

impl Ttl {
    fn is(&self, wrong: Wrong) -> bool {
        self.wrong == Some(wrong)
    }
}

impl State {
    /// Whether the holder believes, after a renewal or without one.
    fn handed_over(&self, after_renewal: bool) -> bool {
        let stage = self.guard.stage;
        matches!(stage, Stage::Holding { renewed } if renewed == after_renewal)
    }

    /// Whether the slot is passed on, after a lapse or after an expiry.
    fn passed_on_after(&self, lapse: bool) -> bool {
        let revoked = matches!(self.claim, Claim::Revoked { lapsed } if lapsed == lapse);
        self.passed_on && revoked
    }
}

impl Model for Ttl {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            claim: Claim::Unborn,
            stamp: 0,
            guard: Guard {
                stage: Stage::Waiting,
                waited: 0,
                adopted: false,
                answered: None,
                left: 0,
            },
            controller: KNOWS_NOTHING,
            renewal: None,
            gained: false,
            passed_on: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.push(Action::Tick);
        if !state.gained {
            actions.push(Action::Gain);
        }
        if state.claim == Claim::Unborn {
            actions.push(Action::Create);
        }
        self.guard_actions(state, actions);
        if !state.passed_on {
            self.controller_actions(state, actions);
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        self.act(&mut next, action)?;
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(BELIEVES, |_, state: &State| {
                let believes = matches!(state.guard.stage, Stage::Holding { .. });
                !state.passed_on || !believes || state.guard.left == 0
            }),
            Property::sometimes(AT_ONCE, |_, state: &State| state.handed_over(false)),
            Property::sometimes(RENEWED_FIRST, |_, state: &State| state.handed_over(true)),
            Property::sometimes(LAPSED, |_, state: &State| state.passed_on_after(true)),
            Property::sometimes(EXPIRED, |_, state: &State| state.passed_on_after(false)),
            Property::sometimes(ADOPTED, |_, state: &State| {
                state.guard.adopted && state.handed_over(true)
            }),
            Property::sometimes(STALE, |it: &Self, state: &State| {
                let waits = state.controller.waiting.is_some() && it.long(state);
                waits && state.handed_over(false)
            }),
        ]
    }
}
