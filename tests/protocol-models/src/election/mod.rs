//! The `election` model: leaders acquire terms through a Lease and write their epoch into every
//! status.
//!
//! Time is not modelled, so the results hold for any clock. Any candidate may take over the Lease
//! at any moment, as if it had expired, and a controller learns that it was deposed only when a
//! write is rejected. That includes a leader that continues its term after a gap of any length. The
//! Lease may be deleted.
//!
//! Epochs follow docs/internals/design.md 3: a new epoch is one more than the highest epoch in the
//! Lease and all statuses, and is written to the Lease by compare-and-swap. A leader whose write is
//! rejected rereads the Lease, then raises its epoch or exits. A process is the leader at most
//! once, so a term number also identifies its leader.
//!
//! The API server rejects a status with a lower epoch, or with the same epoch and a different
//! leader. Compare-and-swap alone would let a deposed leader write as soon as it reread the status.

mod configurations;

pub(crate) use configurations::configurations;

use stateright::{Model, Property};

const DEPOSED: &str = "epochs: no write of a deposed leader after its successor's";
const ONE_WRITER: &str = "epochs: an epoch of a status has one writer";
const RAISES_OWN: &str = "epochs: only the holder of the Lease raises its epoch";
const NOT_STUCK: &str = "epochs: the holder of the Lease is not rejected forever";
const RAISED: &str = "a leader whose write was rejected raises its epoch and writes";
const REJECTED: &str = "a deposed leader's write is rejected";
const EVERYWHERE: &str = "a second leader has written every status";
const WITHOUT_LEASE: &str = "a controller becomes the leader after the Lease was deleted";

const LIMITS: usize = 2;

type Limit = usize;
type Term = u8;
type Epoch = u8;

/// Injected bugs. A configuration has at most one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Bug {
    /// The API server compares no epochs.
    NoEpochRule,
    /// The API server accepts an equal epoch of another leader.
    EqualEpochPasses,
    /// Statuses are written without the new epoch.
    EpochNotWritten,
    /// The epoch is raised without compare-and-swap on the Lease that was read.
    RaiseUnconditionally,
    /// The epoch is raised without checking who holds the Lease.
    RaiseThoughDeposed,
    /// Only the Lease counts epochs (as it counts `leaseTransitions`), and they are never raised.
    EpochOfLeaseAlone,
}

/// The model with its bounds and rules.
#[derive(Clone, Debug)]
struct Election {
    candidates: usize,
    terms_max: Term,
    epochs_max: Epoch,
    deletions: u8,
    /// A new epoch is also above the server's clock, as tokens are.
    clock_floor: bool,
    /// The model checks that a deposed leader never writes after its successor. The rule of docs/internals/design.md 3
    /// guarantees that only as long as the Lease is not deleted.
    checks_deposed: bool,
    bug: Option<Bug>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
struct Lease {
    leader: Term,
    epoch: Epoch,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct Status {
    epoch: Epoch,
    leader: Term,
    /// The leader that really wrote the status last. The real object does not contain this.
    writer: Term,
}

/// The term and epoch in which a process considers itself the leader.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
struct Leadership {
    term: Term,
    epoch: Epoch,
    raised: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
enum Candidate {
    Following,
    /// Has read the Lease. If it is already the leader, it did so to raise its epoch.
    HasRead {
        lease_epoch: Epoch,
        leadership: Option<Leadership>,
    },
    /// Its write of the Lease is in flight.
    Acquiring {
        epoch: Epoch,
        leadership: Option<Leadership>,
    },
    /// Considers itself the leader. At most one of its status writes is in flight.
    Leading {
        leadership: Leadership,
        sending: Option<Limit>,
    },
    /// A write was rejected because of its epoch. The leader writes nothing until it has read the Lease.
    Rejected(Leadership),
    /// Holds the Lease, but its writes are still rejected.
    Stuck,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct State {
    lease: Option<Lease>,
    limits: [Status; LIMITS],
    /// Sorted, because candidates are symmetric.
    candidates: Vec<Candidate>,
    terms: Term,
    deletions: u8,
    /// The highest epoch ever used. The clock is above it.
    highest: Epoch,
    deposed_raised: bool,
    deposed_wrote: bool,
    two_wrote: bool,
    raised_wrote: bool,
}

/// One step. The first number identifies the candidate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    /// Reads the Lease.
    ReadLease(usize),
    /// Lists all statuses, and sends a Lease write with the next epoch.
    List(usize),
    /// The write of the Lease arrives.
    Acquire(usize),
    /// Reads a status and sends an update.
    Send(usize, Limit),
    /// The write of the status arrives.
    Arrive(usize),
    /// Exits.
    Exit(usize),
    /// A user deletes the Lease.
    DeleteLease,
}

impl Election {
    fn is(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    fn read_lease(&self, state: &mut State, at: usize) -> Option<()> {
        let lease_epoch = state.lease.map_or(0, |lease| lease.epoch);
        state.candidates[at] = match state.candidates[at] {
            Candidate::Following => Candidate::HasRead {
                lease_epoch,
                leadership: None,
            },
            Candidate::Rejected(leadership) => {
                let mine = state
                    .lease
                    .is_some_and(|lease| lease.leader == leadership.term);
                if mine && self.is(Bug::EpochOfLeaseAlone) {
                    Candidate::Stuck
                } else if !mine && !self.is(Bug::RaiseThoughDeposed) {
                    Candidate::Following
                } else {
                    Candidate::HasRead {
                        lease_epoch,
                        leadership: Some(leadership),
                    }
                }
            }
            _ => return None,
        };
        Some(())
    }

    fn list(&self, state: &mut State, at: usize) -> Option<()> {
        let Candidate::HasRead {
            lease_epoch,
            leadership,
        } = state.candidates[at]
        else {
            return None;
        };
        let seen = if self.is(Bug::EpochOfLeaseAlone) {
            0
        } else {
            state.limits.iter().map(|status| status.epoch).max()?
        };
        let clock = if self.clock_floor { state.highest } else { 0 };
        let epoch = lease_epoch.max(seen).max(clock) + 1;
        state.candidates[at] = Candidate::Acquiring { epoch, leadership };
        (epoch <= self.epochs_max).then_some(())
    }

    fn acquire(&self, state: &mut State, at: usize) -> Option<()> {
        let Candidate::Acquiring { epoch, leadership } = state.candidates[at] else {
            return None;
        };
        let before = state.lease.map(|lease| lease.leader);
        state.deposed_raised |=
            leadership.is_some_and(|leadership| before != Some(leadership.term));
        if self.clock_floor {
            state.highest = state.highest.max(epoch);
        }

        let leadership = match leadership {
            Some(leadership) => Leadership {
                epoch,
                raised: true,
                ..leadership
            },
            None => {
                state.terms += 1;
                Leadership {
                    term: state.terms,
                    epoch,
                    raised: false,
                }
            }
        };
        let sending = None;
        state.candidates[at] = Candidate::Leading {
            leadership,
            sending,
        };
        state.lease = Some(Lease {
            leader: leadership.term,
            epoch,
        });
        self.lease_changed(state);
        (state.terms <= self.terms_max).then_some(())
    }

    /// Invalidates pending Lease writes: candidates that read the previous version can no longer write it.
    fn lease_changed(&self, state: &mut State) {
        for candidate in &mut state.candidates {
            let leadership = match candidate {
                Candidate::HasRead { leadership, .. } | Candidate::Acquiring { leadership, .. } => {
                    *leadership
                }
                _ => continue,
            };
            match leadership {
                None => *candidate = Candidate::Following,
                Some(_) if self.is(Bug::RaiseUnconditionally) => {}
                Some(leadership) => *candidate = Candidate::Rejected(leadership),
            }
        }
    }

    fn arrive(&self, state: &mut State, at: usize) -> Option<()> {
        let Candidate::Leading {
            leadership,
            sending: Some(limit),
        } = state.candidates[at]
        else {
            return None;
        };

        let status = &mut state.limits[limit];
        let (epoch, leader) = if self.is(Bug::EpochNotWritten) {
            (status.epoch, status.leader)
        } else {
            (leadership.epoch, leadership.term)
        };
        let same = epoch == status.epoch && leader != status.leader;
        let back = epoch < status.epoch || same && !self.is(Bug::EqualEpochPasses);
        if back && !self.is(Bug::NoEpochRule) {
            state.candidates[at] = Candidate::Rejected(leadership);
            return Some(());
        }

        state.deposed_wrote |= leadership.term < status.writer;
        state.two_wrote |= same;
        state.raised_wrote |= leadership.raised;
        *status = Status {
            epoch,
            leader,
            writer: leadership.term,
        };

        for candidate in &mut state.candidates {
            // The version has changed, so a write in flight is a conflict. Its sender may read the status again.
            if let Candidate::Leading { sending, .. } = candidate
                && *sending == Some(limit)
            {
                *sending = None;
            }
        }
        Some(())
    }

    fn act(&self, state: &mut State, action: Action) -> Option<()> {
        match action {
            Action::ReadLease(at) => self.read_lease(state, at)?,
            Action::List(at) => self.list(state, at)?,
            Action::Acquire(at) => self.acquire(state, at)?,
            Action::Send(at, limit) => match &mut state.candidates[at] {
                Candidate::Leading { sending, .. } => *sending = Some(limit),
                _ => return None,
            },
            Action::Arrive(at) => self.arrive(state, at)?,
            Action::Exit(at) => state.candidates[at] = Candidate::Following,
            Action::DeleteLease => {
                state.lease = None;
                state.deletions += 1;
                self.lease_changed(state);
            }
        }
        state.candidates.sort();
        Some(())
    }
}

impl Model for Election {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            lease: None,
            limits: [Status::default(); LIMITS],
            candidates: vec![Candidate::Following; self.candidates],
            terms: 0,
            deletions: 0,
            highest: 0,
            deposed_raised: false,
            deposed_wrote: false,
            two_wrote: false,
            raised_wrote: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for (at, candidate) in state.candidates.iter().enumerate() {
            match candidate {
                Candidate::Following => actions.push(Action::ReadLease(at)),
                Candidate::HasRead { .. } => actions.extend([Action::List(at), Action::Exit(at)]),
                Candidate::Acquiring { .. } => {
                    actions.extend([Action::Acquire(at), Action::Exit(at)])
                }
                Candidate::Leading {
                    sending: Some(_), ..
                } => actions.extend([Action::Arrive(at), Action::Exit(at)]),
                Candidate::Leading { sending: None, .. } => {
                    actions.extend((0..LIMITS).map(|limit| Action::Send(at, limit)));
                    actions.push(Action::Exit(at));
                }
                Candidate::Rejected(_) => actions.push(Action::ReadLease(at)),
                Candidate::Stuck => {}
            }
        }

        if state.lease.is_some() && state.deletions < self.deletions {
            actions.push(Action::DeleteLease);
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        self.act(&mut next, action)?;
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::always(ONE_WRITER, |_, state: &State| !state.two_wrote),
            Property::always(RAISES_OWN, |_, state: &State| !state.deposed_raised),
            Property::always(NOT_STUCK, |_, state: &State| {
                !state.candidates.contains(&Candidate::Stuck)
            }),
            Property::sometimes(REJECTED, |_, state: &State| {
                let deposed = |candidate: &Candidate| {
                    let lease = state.lease.map(|lease| lease.leader);
                    matches!(candidate, Candidate::Rejected(leadership) if lease.is_some_and(|leader| leader > leadership.term))
                };
                state.candidates.iter().any(deposed)
            }),
            Property::sometimes(EVERYWHERE, |_, state: &State| {
                state.limits.iter().all(|status| status.writer > 1)
            }),
        ];
        if self.checks_deposed {
            properties.push(Property::always(DEPOSED, |_, state: &State| {
                !state.deposed_wrote
            }));
        }

        if self.deletions > 0 {
            properties.push(Property::sometimes(WITHOUT_LEASE, |_, state: &State| {
                let written = |status: &Status| status.epoch > 0;
                state.deletions > 0 && state.lease.is_some() && state.limits.iter().any(written)
            }));
        }

        if self.deletions > 0 && !self.clock_floor {
            properties.push(Property::sometimes(RAISED, |_, state: &State| {
                state.raised_wrote
            }));
        }
        properties
    }
}
