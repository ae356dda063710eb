//! State shared by the `grant`, `resume` and `recreate` models: statuses, requests, leader plans,
//! in-flight writes and API server behaviour. Leader behaviour is in `leader`.
//!
//! Any number of leaders act, and up to two execute a plan concurrently. No controller ever learns
//! that another is the leader. A write is decided and sent in one step. It arrives in any later
//! step, even after its sender has forgotten it, or never.
//!
//! `resourceVersion` is abstracted to one fact: an in-flight status write was computed from the
//! current version. Once another write to that status is applied, the server would always reject
//! the older write, so it is dropped. This keeps the state space small without bounding the total
//! number of writes. Only attempts and concurrent in-flight writes are bounded.
//!
//! Responses are not separate messages. A leader learns that its lease is durable by observing it
//! in a response or a read, and may act on that at any later time.

use crate::leases::{Attempt, Lease, Leases, Limit, Request, Set};

/// Number of limits in these models.
pub(crate) const LIMITS: usize = 2;
/// Maximum number of requests in these models.
pub(crate) const REQUESTS: usize = 3;
/// Maximum number of leaders that execute a plan concurrently.
pub(crate) const PLANS: usize = 2;

/// The bounds of one configuration.
#[derive(Clone, Debug)]
pub(crate) struct Scope {
    /// Which limits each request names.
    pub(crate) wants: [Set; REQUESTS],
    /// Slots of every limit.
    pub(crate) slots: usize,
    /// No attempt is raised above this one.
    pub(crate) last_attempt: Attempt,
    /// Maximum number of writes in flight at the same time.
    pub(crate) in_flight_max: usize,
}

/// The lifecycle phase of a request.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub(crate) enum Phase {
    /// It has its gate.
    Gated,
    /// Its gate opened with the leases of this attempt.
    Running(Attempt),
    /// It has provably terminated.
    Ended,
}

/// The protocol's view of a pod.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub(crate) struct Pod {
    /// The attempt in its annotation.
    pub(crate) attempt: Attempt,
    /// Its lifecycle phase.
    pub(crate) phase: Phase,
}

/// A leader's plan to grant one request, in its memory.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub(crate) struct Plan {
    /// The request to grant.
    pub(crate) request: Request,
    /// The attempt that the plan was made for.
    pub(crate) attempt: Attempt,
    /// The limits in which the leader observed its lease durable.
    pub(crate) durable: Set,
}

/// An in-flight write to the API server.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub(crate) enum Write {
    /// PUT of a limit's status, at the version that it was computed from.
    Status {
        /// The limit that has this status.
        limit: Limit,
        /// All leases of the new status.
        leases: Leases,
        /// The mark that this incarnation has finished its recount.
        fenced: bool,
    },
    /// Tests attempt and gate, and removes the gate.
    OpenGate {
        /// The request that has the gate.
        request: Request,
        /// The attempt that is tested.
        attempt: Attempt,
    },
    /// Tests attempt and gate, and raises the attempt by one.
    Raise {
        /// The request that has the attempt.
        request: Request,
        /// The attempt that is tested.
        from: Attempt,
    },
}

/// The durable state of one limit.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub(crate) struct Status {
    /// The leases in it.
    pub(crate) leases: Leases,
    /// Grants are allowed.
    pub(crate) fenced: bool,
}

/// The complete state of the model.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ClusterState {
    /// The limits' statuses.
    pub(crate) limits: [Status; LIMITS],
    /// The pods.
    pub(crate) pods: [Pod; REQUESTS],
    /// The leaders' current plans. Sorted, because leaders are symmetric.
    pub(crate) plans: [Option<Plan>; PLANS],
    /// In-flight writes. Sorted and deduplicated, because sending the same write twice has no additional effect.
    pub(crate) in_flight: Vec<Write>,
}

/// One step that the three models share.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    /// A leader finds capacity for a request and decides to grant it.
    Plan(usize, Request),
    /// A leader sends the status of a limit with its lease added.
    Take(usize, Limit),
    /// A leader observes that its lease is durable.
    ObserveDurable(usize, Limit),
    /// A leader has observed all leases, and sends the patch that opens the gate.
    OpenGate(usize),
    /// A leader crashes, or forgets its plan for another reason.
    Forget(usize),
    /// Injected bug: a leader continues under the raised attempt with its earlier observations.
    Continue(usize),
    /// Some leader decides to abort, and sends the patch that raises the attempt.
    Abort(Request),
    /// Some leader sends the status without the leases that are garbage.
    Collect(Limit),
    /// A write arrives.
    Arrive(Write),
    /// A write never arrives.
    Lose(Write),
    /// A pod terminates.
    End(Request),
}

/// Injected bugs. A configuration has at most one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Bug {
    /// An abort removes the leases of a half-done grant, and does not raise the attempt.
    RollbackWithoutRaise,
    /// Leases are garbage as soon as the patch that raises the attempt is sent.
    GarbageBeforeRaiseDurable,
    /// The patch that opens the gate tests only the gate.
    OpenGateWithoutAttemptTest,
    /// The patch that opens the gate is sent when one lease is still in flight.
    OpenGateBeforeLastLease,
    /// The patch that raises the attempt tests only the attempt. A raised attempt then proves that the gate is there.
    RaiseWithoutGateTest,
    /// A status is written over any version (or again with the new version after a conflict).
    StatusWithoutVersion,
    /// A leader checks the capacity once, and not again when it computes the write.
    CapacityNotRechecked,
    /// A pod that is missing from a cache counts as terminated.
    AbsenceIsEvidence,
    /// A lease of an older attempt counts as the plan's own.
    VoidLeaseCounts,
    /// Leases that a leader observed durable still count for it when the attempt is raised.
    ObservationOutlivesRaise,
}

/// The rules that are in force.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rules {
    /// A leader that finds some of the leases completes the set if the rest fits.
    pub(crate) completes: bool,
    /// The injected bug, if any.
    pub(crate) bug: Option<Bug>,
}

impl Rules {
    /// Returns `true` if this bug is injected.
    pub(crate) fn is(self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }
}

impl ClusterState {
    /// Creates a state in which nothing is held.
    pub(crate) fn new(scope: &Scope) -> ClusterState {
        let pod = |wants: Set| Pod {
            attempt: 0,
            phase: if wants.is_empty() {
                Phase::Ended
            } else {
                Phase::Gated
            },
        };
        let status = Status {
            leases: Leases::default(),
            fenced: true,
        };
        ClusterState {
            limits: [status; LIMITS],
            pods: scope.wants.map(pod),
            plans: [None; PLANS],
            in_flight: Vec::new(),
        }
    }

    /// Requests that are gated.
    pub(crate) fn gated(&self) -> impl Iterator<Item = Request> {
        (0..REQUESTS).filter(|request| self.pods[*request].phase == Phase::Gated)
    }

    /// The running requests that name the limit, as the leases that they must have there.
    pub(crate) fn running(&self, scope: &Scope, limit: Limit) -> impl Iterator<Item = Lease> {
        let naming = (0..REQUESTS).filter(move |request| scope.wants[*request].has(limit));
        naming.filter_map(|request| match self.pods[request].phase {
            Phase::Running(attempt) => Some(Lease { request, attempt }),
            Phase::Gated | Phase::Ended => None,
        })
    }

    /// The limits that hold a lease of the request's current attempt.
    pub(crate) fn current_leases(&self, request: Request) -> Set {
        let attempt = self.pods[request].attempt;
        let lease = Lease { request, attempt };
        let limits = (0..LIMITS).filter(|limit| self.limits[*limit].leases.has(lease));
        limits.collect()
    }

    /// Sends a limit's status with these leases.
    pub(crate) fn send_status(&mut self, limit: Limit, leases: Leases) -> Option<()> {
        self.send(Write::Status {
            limit,
            leases,
            fenced: self.limits[limit].fenced,
        })
    }

    /// Sends a write. `None` if the same write is already in flight.
    pub(crate) fn send(&mut self, write: Write) -> Option<()> {
        let at = self.in_flight.binary_search(&write).err()?;
        self.in_flight.insert(at, write);
        Some(())
    }

    /// Drops the writes that were computed from the previous version of this status. They can no longer be applied.
    pub(crate) fn version_changed(&mut self, limit: Limit) {
        self.in_flight
            .retain(|write| !matches!(write, Write::Status { limit: of, .. } if *of == limit));
    }

    /// Applies a write as the API server would.
    pub(crate) fn arrive(&mut self, rules: Rules, write: Write) {
        match write {
            Write::Status {
                limit,
                leases,
                fenced,
            } => {
                self.limits[limit] = Status { leases, fenced };
                if !rules.is(Bug::StatusWithoutVersion) {
                    self.version_changed(limit);
                }
            }
            Write::OpenGate { request, attempt } => {
                let pod = &mut self.pods[request];
                let tested = pod.attempt == attempt || rules.is(Bug::OpenGateWithoutAttemptTest);
                if tested && pod.phase == Phase::Gated {
                    pod.phase = Phase::Running(attempt);
                }
            }
            Write::Raise { request, from } => {
                let pod = &mut self.pods[request];
                let gate = match pod.phase {
                    Phase::Gated => true,
                    Phase::Running(_) => rules.is(Bug::RaiseWithoutGateTest),
                    Phase::Ended => false,
                };
                if gate && pod.attempt == from {
                    pod.attempt = from + 1;
                }
            }
        }
    }

    /// Invariant 1: the leases fit.
    pub(crate) fn fits(&self, scope: &Scope) -> bool {
        self.limits
            .iter()
            .all(|status| status.leases.len() <= scope.slots)
    }

    /// Invariant 2: at most one lease for each limit and holder.
    pub(crate) fn one_lease_each(&self) -> bool {
        self.limits
            .iter()
            .all(|status| status.leases.one_for_each())
    }

    /// Invariants 3 and 4: each running pod has the leases with which its gate opened, in every limit that grants.
    pub(crate) fn leases_stay(&self, scope: &Scope) -> bool {
        (0..LIMITS)
            .filter(|limit| self.limits[*limit].fenced)
            .all(|limit| {
                self.running(scope, limit)
                    .all(|lease| self.limits[limit].leases.has(lease))
            })
    }

    /// The purpose of all rules: the running requests fit the slots.
    pub(crate) fn running_fit(&self, scope: &Scope) -> bool {
        (0..LIMITS).all(|limit| self.running(scope, limit).count() <= scope.slots)
    }

    /// Returns `true` if all requests have run and terminated.
    pub(crate) fn all_ended(&self) -> bool {
        self.pods.iter().all(|pod| pod.phase == Phase::Ended)
    }

    /// Whether a pod runs whose attempt was raised before.
    pub(crate) fn ran_after_abort(&self) -> bool {
        let after = |pod: &Pod| matches!(pod.phase, Phase::Running(attempt) if attempt > 0);
        self.pods.iter().any(after)
    }
}
