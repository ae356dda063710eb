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

use crate::properties::EXCLUSIVE;

const WITHOUT_RENEWAL: &str = "a claim that waited briefly is handed over without a renewal";
const RENEWED_FIRST: &str = "a claim that waited is handed over after a renewal";
const LAPSED: &str = "a grant to a waiter that died lapses";
const ADOPTED: &str = "a claim that was adopted while it waited is handed over";
const EXPIRED: &str = "a grant expires after its full duration";
const STALE: &str = "a held claim is still Pending in a controller's cache";

/// 0.9 of the duration: how long a holder considers its lease valid after sending the acknowledged request.
const HOLD: Ticks = 9;
/// 1.05 of the duration, rounded up to a whole tick.
const EXPIRY: Ticks = 11;
/// 0.4 of the duration: a holder that waited longer renews first.
const RENEW_FIRST: Ticks = 4;
/// 0.5 of the duration: a grant may lapse if its claim was observed waiting for longer.
const OBSERVED_WAITING: Ticks = 5;
/// The shortest possible time, which represents 15 s of a long duration.
const LAPSE: Ticks = 1;
/// How many ticks older a creationTimestamp may appear to a process with a skewed clock.
const SKEW: Ticks = 2;

type Ticks = u8;

/// Injected bugs. A configuration has at most one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Bug {
    /// The first deadline is measured from when the holder observed Granted.
    DeadlineFromObservation,
    /// The first deadline is measured from the response to the create.
    DeadlineFromResponse,
    /// The first deadline is measured from a second create, sent because the first got no response.
    DeadlineFromSecondCreate,
    /// The holder never renews first.
    NoRenewFirst,
    /// A holder that waited uses the claim as soon as it has sent its first renewal.
    HandedOverUnacknowledged,
    /// Holder and controller use the same threshold for the wait, 0.5 of the duration.
    NoGap,
    /// The holder measures its wait from the response to the create.
    WaitedFromResponse,
    /// The controller measures the wait up to the response to its patch.
    WaitingUntilOpened,
    /// The controller lets a grant lapse that it knows only from its watch.
    LapsesByWatch,
    /// The controller measures the wait from the claim's creationTimestamp.
    WaitingByTimestamp,
    /// A guard that adopts a waiting claim measures the wait from when it sent the swap.
    WaitedFromSwap,
}

/// The model and its rules.
#[derive(Clone, Debug)]
struct Ttl {
    bug: Option<Bug>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Claim {
    /// The create has not arrived.
    Absent,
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
enum GuardPhase {
    /// The holder has not observed Granted yet.
    Waiting,
    /// The holder has observed Granted, and must renew first.
    Confirming,
    /// The holder considers its lease valid until its deadline.
    Holding {
        renewed: bool,
    },
    Over,
}

/// The holder's side.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Guard {
    phase: GuardPhase,
    /// Ticks since it sent the create or the swap, as long as it waits.
    waited: Ticks,
    /// Whether it adopted the claim while the claim waited.
    adopted: bool,
    /// Ticks since the response to the create. Tracked only in variants that measure from the response.
    since_response: Option<Ticks>,
    /// Ticks to its deadline.
    left: Ticks,
}

/// The patch that grants the claim, if the claim is still Pending.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum OpenGate {
    None,
    /// In flight. `long` is set if the claim had waited a long time when the patch was sent.
    Sent {
        long: bool,
    },
    /// Applied, but the controller has not read the response.
    Applied {
        long: bool,
    },
}

/// A controller's timer for the lease of a grant.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Timer {
    elapsed: Ticks,
    /// Whether no renewal was applied since the controller observed the claim.
    current: bool,
    /// Whether the grant may lapse early.
    lapses: bool,
}

/// The controller's in-memory state.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Controller {
    /// Ticks since it first observed the claim wait.
    waiting: Option<Ticks>,
    open_gate: OpenGate,
    timer: Option<Timer>,
}

/// The response to the in-flight renewal.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Response {
    None,
    Applied,
    Rejected,
}

/// The complete state of the model.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct State {
    claim: Claim,
    /// Ticks since the create arrived. Tracked only in the variant that reads the creationTimestamp.
    stamp: Ticks,
    guard: Guard,
    controller: Controller,
    /// Ticks since the renewal was sent, and its response.
    renewal: Option<(Ticks, Response)>,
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
    /// The holder reads the response to the create.
    CreateResponse,
    /// Injected bug: the holder resends the create, finds its own claim, and forgets how long it has waited.
    CreateAgain,
    /// A second guard has read the waiting claim by ID and sends the swap, which is applied. The previous guard
    /// observes Granted with another session, and never uses the slot.
    Adopt,
    /// The holder observes Granted.
    ObserveGranted,
    /// The holder sends a renewal.
    Renew,
    /// The renewal arrives.
    RenewalArrives,
    /// The holder reads the response.
    RenewalResponse,
    /// The renewal or its response is lost.
    RenewalLost,
    /// The controller observes the waiting claim.
    ObserveWaiting,
    /// The controller sends the patch that grants the claim. The leases are durable.
    SendOpenGate,
    /// The patch that grants the claim arrives.
    OpenGateArrives,
    /// The controller reads the response to that patch.
    OpenGateResponse,
    /// The patch of another controller grants the claim.
    OpenGateOfAnother,
    /// The controller's watch delivers Granted or a renewal.
    Watch,
    /// Another controller becomes the leader, with no prior state.
    TakeOver,
    /// The controller revokes the claim.
    Revoke,
    /// The slot is freed, and the next holder has it.
    PassOn,
}

const NEW_CONTROLLER: Controller = Controller {
    waiting: None,
    open_gate: OpenGate::None,
    timer: None,
};

impl Ttl {
    fn is(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }
}

impl State {
    /// Returns `true` if the holder is using the slot, with or without a prior renewal.
    fn handed_over(&self, after_renewal: bool) -> bool {
        let phase = self.guard.phase;
        matches!(phase, GuardPhase::Holding { renewed } if renewed == after_renewal)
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
            claim: Claim::Absent,
            stamp: 0,
            guard: Guard {
                phase: GuardPhase::Waiting,
                waited: 0,
                adopted: false,
                since_response: None,
                left: 0,
            },
            controller: NEW_CONTROLLER,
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
        if state.claim == Claim::Absent {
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
            Property::always(EXCLUSIVE, |_, state: &State| {
                let is_holding = matches!(state.guard.phase, GuardPhase::Holding { .. });
                !state.passed_on || !is_holding || state.guard.left == 0
            }),
            Property::sometimes(WITHOUT_RENEWAL, |_, state: &State| state.handed_over(false)),
            Property::sometimes(RENEWED_FIRST, |_, state: &State| state.handed_over(true)),
            Property::sometimes(LAPSED, |_, state: &State| state.passed_on_after(true)),
            Property::sometimes(EXPIRED, |_, state: &State| state.passed_on_after(false)),
            Property::sometimes(ADOPTED, |_, state: &State| {
                state.guard.adopted && state.handed_over(true)
            }),
            Property::sometimes(STALE, |model: &Self, state: &State| {
                let waits = state.controller.waiting.is_some() && model.long(state);
                waits && state.handed_over(false)
            }),
        ]
    }
}
