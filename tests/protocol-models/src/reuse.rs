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

use crate::check::{Checkable, Configuration, Size, bug_name};
use crate::properties::RUN;

const SERVES_AGAIN: &str = "a claim serves one task after the other";
const PASSES_ON: &str = "a busy client passes the slot to the other client";

/// Index of a client and of its claim.
type Client = usize;
const CLIENTS: [Client; 2] = [0, 1];
const TASKS: u8 = 2;

/// Injected bugs. A configuration has at most one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Bug {
    /// The controller frees the slot as soon as it has recalled it.
    FreesOnRecall,
    /// A client releases a recalled claim while a task is still using it.
    ReleasesInUse,
    /// A client keeps using a claim until its release is acknowledged.
    UsesReleasedClaim,
    /// A client lends a claim to a second task while the first is using it.
    LendsTwice,
    /// The idle claim of an unresponsive client is released, as if the client had exited.
    SilenceMeansExit,
}

#[derive(Clone, Debug)]
struct Reuse {
    bug: Option<Bug>,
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

/// A client's local state.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct ClientState {
    /// The client has observed the grant.
    holds: bool,
    /// It has observed the recall.
    observed_recall: bool,
    /// Its release is in flight.
    releases: bool,
    /// It has exited without releasing. It restarts once its claim is deleted.
    dead: bool,
    /// Tasks that use the claim now.
    active: u8,
    /// Whether a task has used this claim before, and whether a second one has.
    served: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct State {
    /// The client whose claim has the lease in the limit's status.
    lease: Option<Client>,
    claims: [Claim; 2],
    clients: [ClientState; 2],
    passed_on: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    /// A client creates a claim.
    Create(Client),
    /// The controller writes the lease of the claim.
    Take(Client),
    /// The controller grants the claim.
    OpenGate(Client),
    /// The client observes the grant.
    ObserveGrant(Client),
    /// A task starts using the claim.
    Start(Client),
    /// A task finishes.
    Finish(Client),
    /// The controller recalls the slot.
    Recall(Client),
    /// The client observes the recall.
    ObserveRecall(Client),
    /// The client sends the release.
    Release(Client),
    /// The release arrives.
    ReleaseArrives(Client),
    /// The client exits, with all its tasks.
    Die(Client),
    /// Another process on the same host releases its claim.
    ReleaseOrphan(Client),
    /// The controller removes the lease.
    Free(Client),
}

impl Reuse {
    fn is(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    fn may(&self, state: &State, action: Action) -> bool {
        let (Action::Create(client)
        | Action::Take(client)
        | Action::OpenGate(client)
        | Action::ObserveGrant(client)
        | Action::Start(client)
        | Action::Finish(client)
        | Action::Recall(client)
        | Action::ObserveRecall(client)
        | Action::Release(client)
        | Action::ReleaseArrives(client)
        | Action::Die(client)
        | Action::ReleaseOrphan(client)
        | Action::Free(client)) = action;
        let claim = state.claims[client];
        let local = state.clients[client];
        let other_waits = state.claims[1 - client] == Claim::Pending;
        let is_recalled = claim == Claim::Granted { recalled: true };
        let is_granted = matches!(claim, Claim::Granted { .. });

        match action {
            Action::Create(_) => claim == Claim::None,
            Action::Take(_) => claim == Claim::Pending && state.lease.is_none(),
            Action::OpenGate(_) => claim == Claim::Pending && state.lease == Some(client),
            Action::ObserveGrant(_) => is_granted && !local.holds && !local.dead,
            Action::Start(_) => {
                let is_free = local.active == 0 || self.is(Bug::LendsTwice);
                let is_releasing = local.releases && !self.is(Bug::UsesReleasedClaim);
                let may_use = local.holds && !local.dead && !is_releasing && !local.observed_recall;
                may_use && is_free && local.active < TASKS
            }
            Action::Finish(_) => local.active > 0,
            Action::Recall(_) => claim == Claim::Granted { recalled: false } && other_waits,
            Action::ObserveRecall(_) => {
                is_recalled && local.holds && !local.observed_recall && !local.dead
            }
            // A client may release an idle claim without a recall.
            Action::Release(_) => {
                let is_idle = local.active == 0 || self.is(Bug::ReleasesInUse);
                local.holds && !local.releases && !local.dead && is_idle
            }
            Action::ReleaseArrives(_) => local.releases && claim != Claim::Released,
            Action::Die(_) => local.holds && !local.dead,
            Action::ReleaseOrphan(_) => {
                let is_silent = local.active == 0 && self.is(Bug::SilenceMeansExit);
                is_granted && (local.dead || is_silent)
            }
            Action::Free(_) => {
                let frees_early = is_recalled && self.is(Bug::FreesOnRecall);
                state.lease == Some(client) && (claim == Claim::Released || frees_early)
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
        let all = CLIENTS.into_iter().flat_map(|client| {
            [
                Action::Create(client),
                Action::Take(client),
                Action::OpenGate(client),
                Action::ObserveGrant(client),
                Action::Start(client),
                Action::Finish(client),
                Action::Recall(client),
                Action::ObserveRecall(client),
                Action::Release(client),
                Action::ReleaseArrives(client),
                Action::Die(client),
                Action::ReleaseOrphan(client),
                Action::Free(client),
            ]
        });
        actions.extend(all.filter(|action| self.may(state, *action)));
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = *last;
        match action {
            Action::Create(it) => state.claims[it] = Claim::Pending,
            Action::Take(it) => state.lease = Some(it),
            Action::OpenGate(it) => state.claims[it] = Claim::Granted { recalled: false },
            Action::ObserveGrant(it) => state.clients[it].holds = true,
            Action::Start(it) => {
                let local = &mut state.clients[it];
                local.active += 1;
                local.served = (local.served + 1).min(2);
            }
            Action::Finish(it) => state.clients[it].active -= 1,
            Action::Recall(it) => state.claims[it] = Claim::Granted { recalled: true },
            Action::ObserveRecall(it) => state.clients[it].observed_recall = true,
            Action::Release(it) => state.clients[it].releases = true,
            Action::ReleaseArrives(it) => {
                state.passed_on |= state.clients[it].observed_recall;
                state.claims[it] = Claim::Released;
            }
            Action::Die(it) => (state.clients[it].dead, state.clients[it].active) = (true, 0),
            Action::ReleaseOrphan(it) => state.claims[it] = Claim::Released,
            Action::Free(it) => {
                state.lease = None;
                // The claim is deleted. A task that is using it keeps running, and so does a client that did not release it.
                state.claims[it] = Claim::None;
                let local = state.clients[it];
                state.clients[it] = ClientState {
                    active: local.active,
                    holds: local.holds && !local.releases && !local.dead,
                    ..ClientState::default()
                };
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(RUN, |_, state: &State| {
                state.clients.iter().map(|local| local.active).sum::<u8>() <= 1
            }),
            Property::sometimes(SERVES_AGAIN, |_, state: &State| {
                state.clients.iter().any(|local| local.served > 1)
            }),
            Property::sometimes(PASSES_ON, |_, state: &State| {
                state.passed_on && state.clients.iter().any(|local| local.active > 0)
            }),
        ]
    }
}

pub(crate) fn configurations() -> Vec<Configuration> {
    let breaks = |bug, steps| {
        let model = Reuse { bug: Some(bug) };
        model.breaks(&bug_name(bug), RUN, steps)
    };
    vec![
        Reuse { bug: None }.holds("two clients", Size::Small),
        breaks(Bug::FreesOnRecall, 12),
        breaks(Bug::ReleasesInUse, 13),
        breaks(Bug::UsesReleasedClaim, 13),
        breaks(Bug::LendsTwice, 6),
        breaks(Bug::SilenceMeansExit, 12),
    ]
}
