//! Leader transitions for the `grant`, `resume` and `recreate` models, following the recovery table
//! in docs/internals/design.md 5.1. The server side is in `cluster`.

use crate::cluster::{Bug, ClusterState, LIMITS, Phase, Plan, REQUESTS, Rules, Scope, Step, Write};
use crate::leases::{Lease, Leases, Limit, Request, Set};

impl ClusterState {
    /// Returns `true` if no controller can act on this lease any longer.
    fn is_garbage(&self, rules: Rules, lease: Lease) -> bool {
        let pod = self.pods[lease.request];
        let request = lease.request;
        let from = lease.attempt;
        match pod.phase {
            Phase::Ended => true,
            Phase::Gated => {
                lease.attempt < pod.attempt
                    || rules.is(Bug::GarbageBeforeRaiseDurable)
                        && self.in_flight.contains(&Write::Raise { request, from })
            }
            Phase::Running(_) => {
                rules.is(Bug::AbsenceIsEvidence)
                    || rules.is(Bug::RaiseWithoutGateTest) && lease.attempt < pod.attempt
            }
        }
    }

    /// The leases of a limit that are not garbage.
    pub(crate) fn without_garbage(&self, scope: &Scope, rules: Rules, limit: Limit) -> Leases {
        let mut leases = self.limits[limit].leases;
        for lease in leases.iter() {
            let rolled_back = rules.is(Bug::RollbackWithoutRaise)
                && self.pods[lease.request].phase == Phase::Gated
                && self.current_leases(lease.request) != scope.wants[lease.request];
            if rolled_back || self.is_garbage(rules, lease) {
                leases.remove(lease);
            }
        }
        leases
    }

    /// If a leader may plan to grant this gated request, returns the limits in which it has a durable lease.
    fn may_plan(&self, scope: &Scope, rules: Rules, request: Request) -> Option<Set> {
        let wants = scope.wants[request];
        let durable = self.current_leases(request);
        let known = if rules.completes {
            true
        } else {
            durable.is_empty() || durable == wants
        };
        let fits = wants.iter().all(|limit| {
            let leases = self.without_garbage(scope, rules, limit);
            let status = self.limits[limit];
            durable.has(limit)
                || status.fenced && leases.len() < scope.slots && !status.leases.has_any_of(request)
                || rules.is(Bug::VoidLeaseCounts) && status.leases.has_any_of(request)
        });
        (known && fits).then_some(durable)
    }

    fn observes_durable(&self, rules: Rules, plan: Plan, limit: Limit) -> bool {
        let leases = self.limits[limit].leases;
        let lease = Lease {
            request: plan.request,
            attempt: plan.attempt,
        };
        leases.has(lease) || rules.is(Bug::VoidLeaseCounts) && leases.has_any_of(plan.request)
    }

    /// The leases of a limit with the plan's lease added, if it fits.
    fn taken(&self, scope: &Scope, rules: Rules, plan: Plan, limit: Limit) -> Option<Leases> {
        let mut leases = self.without_garbage(scope, rules, limit);
        let fits = leases.len() < scope.slots || rules.is(Bug::CapacityNotRechecked);
        if !fits || !self.limits[limit].fenced || leases.has_any_of(plan.request) {
            return None;
        }
        leases.insert(Lease {
            request: plan.request,
            attempt: plan.attempt,
        });
        Some(leases)
    }

    /// Appends all enabled steps.
    pub(crate) fn steps(&self, scope: &Scope, rules: Rules, steps: &mut Vec<Step>) {
        let may_send = self.in_flight.len() < scope.in_flight_max;
        for (at, plan) in self.plans.iter().enumerate() {
            match plan {
                // Leaders are symmetric, so only the first idle one starts a plan.
                None if at > 0 && self.plans[at - 1].is_none() => {}
                None => steps.extend(
                    self.gated()
                        .filter(|request| self.may_plan(scope, rules, *request).is_some())
                        .map(|request| Step::Plan(at, request)),
                ),
                Some(plan) => self.plan_steps(scope, rules, at, *plan, steps),
            }
        }

        if may_send {
            for request in self.gated() {
                let some = !self.current_leases(request).is_empty();
                if some && self.pods[request].attempt < scope.last_attempt {
                    steps.push(Step::Abort(request));
                }
            }
            let garbage = |limit: &Limit| {
                self.without_garbage(scope, rules, *limit) != self.limits[*limit].leases
            };
            steps.extend((0..LIMITS).filter(garbage).map(Step::Collect));
        }

        for write in &self.in_flight {
            steps.push(Step::Arrive(*write));
            steps.push(Step::Lose(*write));
        }
        let runs = |request: &Request| matches!(self.pods[*request].phase, Phase::Running(_));
        steps.extend((0..REQUESTS).filter(runs).map(Step::End));
    }

    fn plan_steps(
        &self,
        scope: &Scope,
        rules: Rules,
        at: usize,
        plan: Plan,
        steps: &mut Vec<Step>,
    ) {
        let wants = scope.wants[plan.request];
        let may_send = self.in_flight.len() < scope.in_flight_max;
        for limit in wants.iter().filter(|limit| !plan.durable.has(*limit)) {
            if self.observes_durable(rules, plan, limit) {
                steps.push(Step::ObserveDurable(at, limit));
            } else if may_send && self.taken(scope, rules, plan, limit).is_some() {
                steps.push(Step::Take(at, limit));
            }
        }

        let missing = wants.len() - plan.durable.len();
        let enough = missing == 0 || missing == 1 && rules.is(Bug::OpenGateBeforeLastLease);
        if enough && may_send {
            steps.push(Step::OpenGate(at));
        }

        let raised = self.pods[plan.request].attempt > plan.attempt;
        if rules.is(Bug::ObservationOutlivesRaise) && raised {
            steps.push(Step::Continue(at));
        }
        steps.push(Step::Forget(at));
    }

    /// Applies one step. Returns `None` if nothing changed.
    pub(crate) fn step(&mut self, scope: &Scope, rules: Rules, step: Step) -> Option<()> {
        match step {
            Step::Plan(at, request) => {
                self.plans[at] = Some(Plan {
                    request,
                    attempt: self.pods[request].attempt,
                    durable: self.may_plan(scope, rules, request)?,
                });
            }
            Step::Take(at, limit) => {
                let leases = self.taken(scope, rules, self.plans[at]?, limit)?;
                self.send_status(limit, leases)?;
            }
            Step::ObserveDurable(at, limit) => {
                let plan = self.plans[at].as_mut()?;
                plan.durable = plan.durable.with(limit);
            }
            Step::OpenGate(at) => {
                let plan = self.plans[at].take()?;
                let request = plan.request;
                let attempt = plan.attempt;
                self.send(Write::OpenGate { request, attempt })?;
            }
            Step::Forget(at) => self.plans[at] = None,
            Step::Continue(at) => {
                let plan = self.plans[at].as_mut()?;
                plan.attempt = self.pods[plan.request].attempt;
            }
            Step::Abort(request) => {
                let from = self.pods[request].attempt;
                self.send(Write::Raise { request, from })?;
            }
            Step::Collect(limit) => {
                self.send_status(limit, self.without_garbage(scope, rules, limit))?;
            }
            Step::Arrive(write) => {
                self.in_flight.retain(|other| *other != write);
                self.arrive(rules, write);
            }
            Step::Lose(write) => self.in_flight.retain(|other| *other != write),
            Step::End(request) => self.pods[request].phase = Phase::Ended,
        }
        self.plans.sort();
        Some(())
    }
}
