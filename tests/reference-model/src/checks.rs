//! The three checks: nothing starts that the manual forbids, every holder is counted in full and
//! nowhere else, and nothing waits that the manual lets start.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::holder::Holder;
use crate::manifests::{Demand, Limit};
use crate::model::Model;
use crate::request::{Amount, Key, Request};
use crate::verdict::{Estimate, Verdict};

/// The state of a request that is no longer waiting, as its user observes it.
#[derive(Clone, Debug)]
pub enum State {
    /// The pod's gate is open, the Job is resumed, or the claim is granted.
    Started {
        /// The slot names that it received from each limit.
        names: BTreeMap<Key, Vec<String>>,
        /// Whether the pod is Ready.
        is_ready: bool,
    },
    /// The claim is denied.
    Denied,
}

/// The status of a limit or lock. It is checked, and never used to derive an expectation.
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// The amount of each holder, by its name.
    pub holders: BTreeMap<String, Amount>,
    /// The value of `status.inUse`.
    pub in_use: u64,
}

/// The statement of the manual that a cluster violates.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Rule {
    /// A request started although it must wait.
    ForbiddenStart,
    /// A holder's names are not distinct, free, in service and unpaused, or not one for each slot.
    WrongNames,
    /// A limit does not count a holder in full.
    Undercounted,
    /// A limit counts slots that nobody holds there.
    Overcounted,
    /// A family's total is not the sum over its holders.
    WrongTotal,
    /// A request is waiting, or was denied, although it can start.
    NeedlessWait,
}

/// A difference between the manual and a cluster.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The violated rule.
    pub rule: Rule,
    detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:?}: {}", self.rule, self.detail)
    }
}

fn violation(rule: Rule, detail: String) -> Violation {
    Violation { rule, detail }
}

impl Model {
    /// Records the requests that are no longer waiting, and checks each new start and denial.
    pub fn observe(&mut self, states: &BTreeMap<String, State>) -> Vec<Violation> {
        // A Ready pod may have released the slots that another pod has taken since.
        let is_ready = |state: &State| matches!(state, State::Started { is_ready: true, .. });
        let mut states: Vec<_> = states.iter().collect();
        states.sort_by_key(|(_, state)| !is_ready(state));
        for (name, state) in &states {
            if let Some(holder) = self.holders.get_mut(*name) {
                holder.is_ready |= is_ready(state);
            }
        }
        self.advance(0);
        self.admit_workers();

        let mut violations = Vec::new();
        for (name, state) in states {
            let Some(request) = self.waiting.remove(name) else {
                continue;
            };
            match state {
                State::Started { names, is_ready } => {
                    violations.extend(self.check_start(&request, names));
                    self.start(request, names, *is_ready);
                }
                State::Denied => violations.extend(self.check_denial(&request)),
            }
        }
        violations
    }

    fn check_start(
        &self,
        request: &Request,
        names: &BTreeMap<Key, Vec<String>>,
    ) -> Option<Violation> {
        let name = &request.name;
        if let Verdict::Full(why) | Verdict::Blocked(why) = self.verdict(request, Estimate::AtLeast)
        {
            let detail = format!("{name} started although {why}");
            return Some(violation(Rule::ForbiddenStart, detail));
        }

        let demands = self.manifests.resolve(request).demands;
        self.enforced(&demands).find_map(|(demand, limit)| {
            let names = names.get(&demand.key).map_or(&[][..], Vec::as_slice);
            let detail = || format!("{name} received {names:?} from {}", demand.key);
            let is_valid = self.are_names_valid(names, demand, limit);
            (!is_valid).then(|| violation(Rule::WrongNames, detail()))
        })
    }

    /// "Each granted slot has a unique name", and "a paused name is not granted again"
    /// (workers.md).
    fn are_names_valid(&self, names: &[String], demand: &Demand, limit: Limit<'_>) -> bool {
        if !limit.has("slotNames") {
            return names.is_empty();
        }
        let mut free: BTreeSet<&str> = limit.names_in_service().collect();
        free.retain(|name| !limit.is_name_paused(name));
        for (_, count) in self.counts(&demand.key, Estimate::AtLeast) {
            free.retain(|name| !count.names.iter().any(|held| held == name));
        }
        names.len() as u64 == demand.slots && names.iter().all(|name| free.remove(name.as_str()))
    }

    fn check_denial(&self, request: &Request) -> Option<Violation> {
        if let Verdict::Blocked(_) = self.verdict(request, Estimate::AtLeast) {
            return None;
        }
        let detail = format!("{} was denied", request.name);
        Some(violation(Rule::NeedlessWait, detail))
    }

    fn start(&mut self, request: Request, names: &BTreeMap<Key, Vec<String>>, is_ready: bool) {
        let demands = self.manifests.resolve(&request).demands;
        let takes = self.enforced(&demands).filter(|(demand, _)| demand.is_rate);
        let takes: Vec<Demand> = takes.map(|(demand, _)| demand.clone()).collect();
        for take in takes {
            let bucket = self.buckets.entry(take.key).or_default();
            bucket.consume(take.slots, true);
        }

        let held = demands.into_iter().filter(|demand| !demand.is_rate);
        let name = request.name.clone();
        let mut holder = Holder::new(request, held.collect(), names.clone(), self.clock.now);
        holder.is_ready = is_ready;
        holder.recount(&self.manifests, self.clock);
        self.holders.insert(name, holder);
    }

    /// Checks a cluster whose controller has nothing left to do, given the statuses of all its limits
    /// and locks.
    pub fn check_at_rest(&self, statuses: &BTreeMap<Key, Status>) -> Vec<Violation> {
        let mut violations = self.check_holders(statuses);
        for (key, status) in statuses {
            violations.extend(self.check_leases(key, status));
            violations.extend(self.check_total(key, status));
        }
        violations.extend(self.waiting.values().filter_map(|it| self.check_wait(it)));
        violations
    }

    /// Checks that every holder is counted in full.
    fn check_holders(&self, statuses: &BTreeMap<Key, Status>) -> Vec<Violation> {
        let mut violations = Vec::new();
        for (name, holder) in &self.holders {
            for (key, count) in &holder.counts {
                let amount = statuses.get(key).and_then(|it| it.holders.get(name));
                let slots = amount.map_or(0, |amount| amount.slots());
                if count.is_required && slots < count.slots {
                    let detail = format!("{key} counts {slots} of {name}'s {} slots", count.slots);
                    violations.push(violation(Rule::Undercounted, detail));
                }
            }
        }
        violations
    }

    /// Checks that a limit counts nothing else.
    fn check_leases(&self, key: &str, status: &Status) -> Vec<Violation> {
        let mut violations = Vec::new();
        for (name, amount) in &status.holders {
            let count = self.holders.get(name).and_then(|it| it.counts.get(key));
            let slots = count.map_or(0, |count| count.slots);
            if amount.slots() > slots {
                let detail = format!("{key} counts {amount:?} for {name}, which holds {slots}");
                violations.push(violation(Rule::Overcounted, detail));
            }
        }
        violations
    }

    /// A family's `IN-USE` is a total in which "each holder counts once" (workers.md).
    fn check_total(&self, family: &str, status: &Status) -> Option<Violation> {
        self.manifests.pod_label(family)?;
        let is_member = |key: &str| key == family || self.is_worker_of(key, family);
        let mut total = 0..=0;
        for holder in self.holders.values() {
            let granted = holder.granted.iter();
            let granted = granted.filter(|it| it.manifest == family || is_member(&it.key));
            let granted: u64 = granted.map(|demand| demand.slots).sum();
            let counts = holder.counts.iter().filter(|(key, _)| is_member(key));
            let required = counts.filter(|(_, count)| count.is_required);
            let required: u64 = required.map(|(_, count)| count.slots).sum();
            total = total.start() + required.min(granted)..=total.end() + granted;
        }

        let detail = || format!("{family} has {} in use, not {total:?}", status.in_use);
        (!total.contains(&status.in_use)).then(|| violation(Rule::WrongTotal, detail()))
    }

    /// Checks that a request that fits is waiting only because "a blocked request reserves free
    /// slots" (queueing.md), in its own queues or in those of the requests ahead of it.
    fn check_wait(&self, request: &Request) -> Option<Violation> {
        if self.verdict(request, Estimate::AtMost) != Verdict::Starts {
            return None;
        }

        let is_queued =
            |it: &&Request| !matches!(self.verdict(it, Estimate::AtLeast), Verdict::Blocked(_));
        let mut others: Vec<&Request> = self.waiting.values().filter(is_queued).collect();
        let mut queues = self.queues(request);
        while let Some(at) = others
            .iter()
            .position(|it| !self.queues(it).is_disjoint(&queues))
        {
            let other = others.swap_remove(at);
            if self.verdict(other, Estimate::AtMost) != Verdict::Starts {
                return None;
            }
            queues.extend(self.queues(other));
        }

        let detail = format!("{} fits, but is waiting", request.name);
        Some(violation(Rule::NeedlessWait, detail))
    }

    fn queues(&self, request: &Request) -> BTreeSet<Key> {
        let demands = self.manifests.resolve(request).demands;
        let enforced = self.enforced(&demands);
        enforced.map(|(demand, _)| demand.key.clone()).collect()
    }
}
