//! The `lease` model: renewals, releases and revocations race on one claim, and the slot then
//! passes to the next holder.
//!
//! There is one slot, one claim that was granted on creation, its guard (the holder's side), and
//! two controllers that share no memory and both act as leader. The next holder uses the slot
//! immediately. A guard sends a patch in one step. The patch arrives in any later step, any number
//! of times (late duplicates), or never. The guard reads the response at any later time or never.
//! Users may revoke the claim early or delete it, and a second guard may adopt it by ID.
//!
//! Time is discrete and relative. A state stores the ticks until each deadline and since each
//! observation, so runs are unbounded in length. With equal clock rates, the controllers' expiry
//! immediately follows the guard's deadline, which is the strictest case. If a controller's clock
//! may gain one tick per lease duration, the gap is that tick. Each `seq` is stored as its rank
//! among the values still known to a process or in flight, so the number of renewals is also
//! unbounded.
//!
//! A revocation is sent and applied in one step. It is conditional on the `seq` that the controller
//! observed, so it may be as stale as that observation. A restarted leader has no state, like both
//! controllers initially. Removing a lease from a status is a compare-and-swap, which `grant`
//! covers.
//!
//! `actions` lists the enabled actions, `transitions` applies them, `properties` defines the safety
//! and reachability properties, and `configurations` lists the instances to check.

mod actions;
mod configurations;
mod properties;
mod transitions;

pub(crate) use configurations::configurations;

use stateright::{Model, Property};

/// Wall clock error in ticks, for the variant that trusts wall clocks.
const SKEW: Ticks = 1;
/// Guards: the one that created the claim, and the one that may adopt it or is a copy.
const GUARDS: usize = 2;
/// Controllers.
const CONTROLLERS: usize = 2;

type Ticks = u8;
/// The rank of a `seq` among the numbers that still matter.
type Seq = u8;

/// Injected bugs. A configuration has at most one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Bug {
    /// The slot is freed when the lease expires, without revoking the claim.
    FreedDirectly,
    /// Expiry is computed from the wall-clock time in the renewal.
    WallClock,
    /// The deadline is measured from the response to a renewal.
    DeadlineFromResponse,
    /// A renewal succeeds regardless of the claim's phase.
    RenewsARevokedClaim,
    /// The API server accepts a `seq` lower than the previous one.
    SeqDecreases,
    /// A renewal that got no response is retried with the same `seq`.
    SameSeqAgain,
    /// The revocation does not test the `seq` that the controller observed.
    RevokeWithoutSeqTest,
    /// The guard's deadline is as late as the controllers' expiry.
    NoGap,
    /// The guard uses the slot until its release is acknowledged.
    HoldsUntilReleaseAcknowledged,
    /// A forced revocation frees the slot immediately.
    ForcedRevocationFreesImmediately,
    /// The slot of a deleted claim is freed immediately.
    DeletedClaimFreesImmediately,
    /// The slot of a deleted claim is freed when the last renewal that a controller observed has expired.
    DeletedClaimFreesByLastObservation,
    /// The adopting guard releases the claim before the previous guard has stopped using the slot.
    AdopterReleasesTooEarly,
    /// No lock delay after an expiry.
    NoLockDelay,
    /// No lock delay after a claim was deleted.
    NoLockDelayAfterVanishing,
    /// The adopting guard uses the slot as soon as the swap is acknowledged.
    AdopterHoldsImmediately,
    /// The swap leaves `seq` as it is.
    SwapWithoutNewSeq,
    /// The swap does not test the `seq` that it was computed from.
    SwapWithoutSeqTest,
    /// The swap does not test that `release` is unset.
    SwapWithoutReleaseTest,
    /// A release does not test the session.
    ReleaseWithoutSessionTest,
    /// A renewal does not test the session.
    RenewWithoutSessionTest,
    /// Two copies of a guard give their renewals the same numbers.
    CopiesUseSameSeq,
    /// A renewal does not test the last `seq` that its guard knows.
    CopyRenewsWithoutSeqTest,
    /// A release does not test the last `seq` that its guard knows.
    CopyReleasesWithoutSeqTest,
}

/// Events that a configuration enables in addition to renewals and expiry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Event {
    /// The guard releases.
    Release,
    /// A user revokes the claim before it expires.
    Force,
    /// A user deletes the claim.
    Vanish,
    /// A holder's message may arrive after the holder has stopped using the slot.
    Linger,
    /// Each controller's clock gains one tick per lease duration.
    Drift,
    /// A second guard adopts the claim.
    Adopt,
    /// The second guard adopts the claim only when it knows that the first guard's process has exited.
    Dies,
    /// The machine of the first guard is copied. The second guard is the one in the copy.
    Copy,
}

/// The model with its bounds and rules.
#[derive(Clone, Debug)]
struct Renewal {
    events: &'static [Event],
    /// How many ticks a guard considers its lease valid, measured from when it sent the acknowledged request.
    hold: Ticks,
    /// Maximum number of patches of guards that are in flight at the same time, late duplicates included.
    in_flight_max: usize,
    bug: Option<Bug>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
enum Phase {
    Granted,
    /// Revoked after an expiry.
    Revoked,
    /// Revoked by force before it expired. The status records that.
    RevokedByForce,
    /// Deleted.
    Gone,
}

/// The claim that renewals and revocations modify.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Claim {
    phase: Phase,
    seq: Seq,
    /// The guard whose session the claim has.
    session: usize,
    /// `spec.release`. The phase Released follows from it, so the model has no such phase.
    released: bool,
    /// Ticks since the timestamp in its last renewal. Tracked only in the variant that trusts that timestamp.
    age: Ticks,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
enum GuardPhase {
    /// The guard has not accessed the claim yet.
    Idle,
    /// The guard is in a copy of a machine that is not running yet. Its clock is stopped.
    Saved,
    /// The guard has read the claim, to adopt it.
    Read(Seq),
    /// The guard adopted the claim this many ticks ago. The previous guard may still be using the slot.
    Waiting(Ticks),
    /// The guard considers its lease valid until its deadline.
    Holding,
    /// The guard lost or released the claim. If `alone`, no other guard can still be using the slot.
    Over { alone: bool },
}

/// The holder's side of the claim, in one process.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Guard {
    phase: GuardPhase,
    /// Ticks to its deadline.
    left: Ticks,
    /// The last `seq` of the claim that it knows to be its own. Tracked only if machines are copied.
    known: Option<Seq>,
}

impl Guard {
    fn considers_valid(self) -> bool {
        self.phase == GuardPhase::Holding && self.left > 0
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
enum Content {
    /// Tests UID and session. Writes a new `seq`.
    Renew,
    /// Tests the UID, the previous guard's session, this `seq`, and that `release` is unset. Writes its own session and
    /// a new `seq`.
    Swap(Seq),
    /// Tests UID and session. Writes `release`.
    Release,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
enum Response {
    /// The patch has not arrived.
    None,
    /// The patch was applied to a granted claim.
    Applied,
    /// The patch was rejected: the claim has another session or is no longer granted.
    Rejected,
    /// The guard has read the response, or is not waiting for it.
    Read,
}

/// A guard's in-flight patch. It stays in flight after its response, because it may arrive again.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
struct Patch {
    guard: usize,
    content: Content,
    seq: Seq,
    /// The last `seq` that the guard knew, which the patch tests where machines are copied.
    after: Option<Seq>,
    /// Ticks since it was sent, tracked while its response can matter.
    age: Ticks,
    response: Response,
}

/// A controller's view of the claim.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default)]
struct Controller {
    observed: Option<(Phase, Seq)>,
    /// Ticks since the controller observed that, by its own clock.
    elapsed: Ticks,
    /// Its clock has gained a tick since then.
    gained: bool,
}

/// The complete state of the model.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct State {
    claim: Claim,
    guards: [Guard; GUARDS],
    /// Sorted.
    in_flight: Vec<Patch>,
    /// Sorted, because controllers are symmetric.
    controllers: [Controller; CONTROLLERS],
    /// Ticks until everything that a holder has sent has certainly arrived.
    effect: Ticks,
    /// Ticks until a copied machine has run for one lease duration.
    copy_grace: Ticks,
    /// The next holder has the slot, and uses it.
    passed_on: bool,
}

/// One step. The number identifies the guard or controller that acts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    /// Time passes; one controller's clock may gain a tick.
    Tick(Option<usize>),
    /// A guard sends a renewal.
    Renew(usize),
    /// Injected bug: a guard resends its last renewal.
    RenewAgain(usize),
    /// A guard stops using the slot and sends the release.
    Release(usize),
    /// A guard sends a message to the protected resource.
    Effect(usize),
    /// The first guard's process exits.
    Die,
    /// The second guard reads the claim by ID.
    Read,
    /// The second guard sends the swap.
    Swap,
    /// The machine of the first guard is copied.
    Copy,
    /// The copy starts running.
    Wake,
    /// A guard reads the claim, and finds its own `seq` or that of a copy.
    Reread(usize),
    /// A patch arrives, for the first time or again.
    Arrive(Patch),
    /// The guard reads the response.
    ReadResponse(Patch),
    /// A patch never arrives, or never arrives again, and its response is lost.
    Lose(Patch),
    /// A controller observes the claim or its deletion.
    Observe(usize),
    /// A controller revokes the claim.
    Revoke(usize),
    /// A user revokes the claim by force.
    Force,
    /// A user deletes the claim.
    Delete,
    /// A controller frees the slot, and the next holder gets it.
    PassOn(usize),
}

impl Renewal {
    fn is(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    fn has(&self, event: Event) -> bool {
        self.events.contains(&event)
    }

    /// Ticks after which a `seq` expires if it stays the same.
    fn expiry(&self) -> Ticks {
        self.hold + Ticks::from(self.has(Event::Drift) && !self.is(Bug::NoGap))
    }

    /// Ticks that a slot stays empty after an expiry.
    fn lock_delay(&self) -> Ticks {
        if self.has(Event::Linger) && !self.is(Bug::NoLockDelay) {
            self.linger()
        } else {
            0
        }
    }

    /// Maximum ticks for a holder's message to reach the protected resource.
    fn linger(&self) -> Ticks {
        self.hold + 1
    }
}

impl State {
    /// Returns the claim as a controller would observe it now. The `seq` matters only while the claim is granted.
    fn observation(&self) -> (Phase, Seq) {
        match self.claim.phase {
            Phase::Granted => (Phase::Granted, self.claim.seq),
            phase => (phase, 0),
        }
    }

    /// Counts the guards that consider their lease valid. Two copies of a guard cannot initially detect each other, so
    /// for one lease duration this excludes guards that will have stopped by its end.
    fn valid_guards(&self) -> usize {
        let counts = |guard: &&Guard| guard.considers_valid() && guard.left > self.copy_grace;
        self.guards.iter().filter(counts).count()
    }
}

impl Model for Renewal {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let holding = Guard {
            phase: GuardPhase::Holding,
            left: self.hold,
            known: self.has(Event::Copy).then_some(0),
        };

        let idle = Guard {
            phase: GuardPhase::Idle,
            left: 0,
            known: None,
        };
        vec![State {
            claim: Claim {
                phase: Phase::Granted,
                seq: 0,
                session: 0,
                released: false,
                age: 0,
            },
            guards: [holding, idle],
            in_flight: Vec::new(),
            controllers: [Controller::default(); CONTROLLERS],
            effect: 0,
            copy_grace: 0,
            passed_on: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        self.time_actions(state, actions);
        self.guard_actions(state, actions);
        self.network_actions(state, actions);
        if !state.passed_on {
            self.user_actions(state, actions);
            self.controller_actions(state, actions);
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        self.act(&mut next, action)?;
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = self.always_properties();
        self.sometimes_properties(&mut properties);
        properties
    }
}
