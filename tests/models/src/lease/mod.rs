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

/// How many ticks a wall clock may be wrong, in the variant that trusts one.
const SKEW: Ticks = 1;
/// Guards: the one that created the claim, and the one that may adopt it or is a copy.
const GUARDS: usize = 2;
/// Controllers.
const CONTROLLERS: usize = 2;

type Ticks = u8;
/// The rank of a `seq` among the numbers that still matter.
type Seq = u8;

/// Wrong rules. A configuration has at most one of them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Wrong {
    /// The slot is freed when the lease expires, without a revoke of the claim.
    FreedDirectly,
    /// Expiry is judged by the time of day that is written in the renewal.
    WallClock,
    /// The deadline counts from the answer to a renewal.
    DeadlineFromAnswer,
    /// A renewal succeeds whatever the phase of the claim is.
    RenewsARevokedClaim,
    /// The API server accepts a `seq` that is lower than the one before.
    SeqFalls,
    /// A renewal without an answer is sent again with the same `seq`.
    SameSeqAgain,
    /// The revoke does not test the `seq` that the controller saw.
    RevokeWithoutSeqTest,
    /// The guard's deadline is as late as the controllers' expiry.
    NoGap,
    /// The guard believes until its release is answered.
    BelievesUntilReleased,
    /// A revoke before its time frees the slot immediately.
    RevokeByForceFreesAtOnce,
    /// The slot of a deleted claim is free immediately.
    VanishedClaimFreesAtOnce,
    /// The slot of a deleted claim is free when the last renewal that a controller saw has expired.
    VanishedClaimFreesByLastSight,
    /// The guard that adopted the claim releases it before the former guard has stopped believing.
    AdopterReleasesTooEarly,
    /// No lock delay after an expiry.
    NoLockDelay,
    /// No lock delay after a claim was deleted.
    NoLockDelayAfterVanishing,
    /// The guard that adopts the claim believes as soon as the swap is acknowledged.
    AdopterBelievesAtOnce,
    /// The swap leaves `seq` as it is.
    SwapWithoutNewSeq,
    /// The swap does not test the `seq` that it was computed from.
    SwapWithoutSeqTest,
    /// The swap does not test that no release was asked for.
    SwapWithoutReleaseTest,
    /// A release does not test the session.
    ReleaseWithoutSessionTest,
    /// A renewal does not test the session.
    RenewWithoutSessionTest,
    /// Two copies of a guard give their renewals the same numbers.
    CopiesCountAlike,
    /// A renewal does not test the last `seq` that its guard knows.
    CopyRenewsWithoutSeqTest,
    /// A release does not test the last `seq` that its guard knows.
    CopyReleasesWithoutSeqTest,
}

/// Events beside renewals and expiry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Also {
    /// The guard releases.
    Release,
    /// A person revokes the claim before its time.
    Force,
    /// A person deletes the claim.
    Vanish,
    /// Something that a holder has sent may arrive after the holder has stopped believing.
    Linger,
    /// Each controller's clock gains a tick in a duration.
    Drift,
    /// A second guard adopts the claim.
    Adopt,
    /// The second guard adopts the claim only when it knows that the first guard's process has ended.
    Dies,
    /// The machine of the first guard is copied. The second guard is the one in the copy.
    Copy,
}

/// The model with its bounds and rules.
#[derive(Clone, Debug)]
struct Renewal {
    also: &'static [Also],
    /// How many ticks a guard believes, counted from when it sent the request that was acknowledged.
    hold: Ticks,
    /// Maximum number of patches of guards that are in flight at the same time, late duplicates included.
    in_flight: usize,
    wrong: Option<Wrong>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
enum Phase {
    Granted,
    /// Revoked after an expiry.
    Revoked,
    /// Revoked by force, before its time. The status says so.
    RevokedByForce,
    /// Deleted.
    Gone,
}

/// The claim, which renewals and revokes change.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Claim {
    phase: Phase,
    seq: Seq,
    /// The guard whose session the claim has.
    session: usize,
    /// `spec.release`. The phase Released follows from it, so the model has no such phase.
    released: bool,
    /// Ticks since the time that its last renewal carries. Kept only in the variant that trusts that time.
    age: Ticks,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
enum Stage {
    /// The guard has nothing to do with the claim yet.
    Idle,
    /// The guard is in a copy of a machine that does not run yet. Its clock stands still.
    Saved,
    /// The guard has read the claim, to adopt it.
    Read(Seq),
    /// The guard adopted the claim this many ticks ago. The former guard may still believe.
    Waiting(Ticks),
    /// The guard believes until its deadline.
    Holding,
    /// The guard lost the claim or gave it back. `alone`: no other guard can still believe.
    Over { alone: bool },
}

/// The holder's side of the claim, in one process.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Guard {
    stage: Stage,
    /// Ticks to its deadline.
    left: Ticks,
    /// The last `seq` of the claim that it knows to be its own. Kept only where machines are copied.
    known: Option<Seq>,
}

impl Guard {
    fn believes(self) -> bool {
        self.stage == Stage::Holding && self.left > 0
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
enum Content {
    /// Tests uid and session. Writes a new `seq`.
    Renew,
    /// Tests uid, the former guard's session, this `seq`, and that
    /// there is no `release`. Writes its own session and a new `seq`.
    Swap(Seq),
    /// Tests uid and session. Writes `release`.
    Release,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
enum Answer {
    /// The patch has not arrived.
    None,
    /// The patch was applied to a granted claim.
    Applied,
    /// The patch was refused: the claim has another session, or is not granted any more.
    Refused,
    /// The guard has read the answer, or does not wait for it.
    Read,
}

/// A guard's patch on its way. It stays there after its answer, because it may arrive again.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
struct Patch {
    guard: usize,
    content: Content,
    seq: Seq,
    /// The last `seq` that the guard knew, which the patch tests where machines are copied.
    after: Option<Seq>,
    /// Ticks since it was sent, as long as its answer can matter.
    age: Ticks,
    answer: Answer,
}

/// What a controller knows of the claim.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default)]
struct Controller {
    seen: Option<(Phase, Seq)>,
    /// Ticks since the controller saw that, by its own clock.
    elapsed: Ticks,
    /// Its clock has gained a tick since then.
    gained: bool,
}

/// Everything there is.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct State {
    claim: Claim,
    guards: [Guard; GUARDS],
    /// Sorted.
    wire: Vec<Patch>,
    /// Sorted, because controllers are alike.
    controllers: [Controller; CONTROLLERS],
    /// Ticks until everything that a holder has sent has certainly arrived.
    effect: Ticks,
    /// Ticks until a copied machine has run for one duration.
    doubt: Ticks,
    /// The next holder has the slot, and uses it.
    passed_on: bool,
}

/// One step. The number is that of the guard or controller that acts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    /// Time passes; one controller's clock may gain a tick.
    Tick(Option<usize>),
    /// A guard sends a renewal.
    Renew(usize),
    /// Wrong on purpose: a guard sends its last renewal again.
    RenewAgain(usize),
    /// A guard stops believing, and sends the release.
    Release(usize),
    /// A guard sends something to what it works on.
    Effect(usize),
    /// The first guard's process ends.
    Die,
    /// The second guard reads the claim by its id.
    Read,
    /// The second guard sends the swap.
    Swap,
    /// The machine of the first guard is copied.
    Copy,
    /// The copy begins to run.
    Wake,
    /// A guard reads the claim, and finds its own `seq` or that of a copy.
    Look(usize),
    /// A patch arrives, for the first time or again.
    Arrive(Patch),
    /// The guard reads the answer.
    Answer(Patch),
    /// A patch never arrives, or never again, and its answer is lost.
    Lose(Patch),
    /// A controller sees the claim, or that it is gone.
    See(usize),
    /// A controller revokes the claim.
    Revoke(usize),
    /// A person revokes the claim by force.
    Force,
    /// A person deletes the claim.
    Delete,
    /// A controller frees the slot, and the next holder gets it.
    PassOn(usize),
}

impl Renewal {
    fn is(&self, wrong: Wrong) -> bool {
        self.wrong == Some(wrong)
    }

    fn has(&self, also: Also) -> bool {
        self.also.contains(&also)
    }

    /// Ticks after which a `seq` expires if it stays the same.
    fn expiry(&self) -> Ticks {
        self.hold + Ticks::from(self.has(Also::Drift) && !self.is(Wrong::NoGap))
    }

    /// Ticks that a slot stays empty after an expiry.
    fn lock_delay(&self) -> Ticks {
        match self.has(Also::Linger) && !self.is(Wrong::NoLockDelay) {
            true => self.linger(),
            false => 0,
        }
    }

    /// The most ticks that something takes from a holder to what the holder works on.
    fn linger(&self) -> Ticks {
        self.hold + 1
    }
}

impl State {
    /// What a controller sees if it looks now. The `seq` of a claim that is not granted does not matter.
    fn sight(&self) -> (Phase, Seq) {
        match self.claim.phase {
            Phase::Granted => (Phase::Granted, self.claim.seq),
            phase => (phase, 0),
        }
    }

    /// Guards that believe. Two copies of a guard cannot know of each other at first. So for one duration, those do not
    /// count that will have stopped when it is over.
    fn believers(&self) -> usize {
        let counts = |guard: &&Guard| guard.believes() && guard.left > self.doubt;
        self.guards.iter().filter(counts).count()
    }
}

impl Model for Renewal {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let holding = Guard {
            stage: Stage::Holding,
            left: self.hold,
            known: self.has(Also::Copy).then_some(0),
        };
        let idle = Guard {
            stage: Stage::Idle,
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
            wire: Vec::new(),
            controllers: [Controller::default(); CONTROLLERS],
            effect: 0,
            doubt: 0,
            passed_on: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        self.time_actions(state, actions);
        self.guard_actions(state, actions);
        self.wire_actions(state, actions);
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
