//! Whether the manual lets a request start, regardless of its position in the queue.

use std::collections::BTreeSet;

use crate::action::Disruption;
use crate::holder::{Count, Holder};
use crate::manifests::{Demand, Limit, parent};
use crate::model::Model;
use crate::request::{Key, Kind, Request};

/// How to count the usage that the manual leaves open. A request must not start if it does not fit
/// beside the least usage, and must start if it fits beside the most.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Estimate {
    AtLeast,
    AtMost,
}

/// The outcome for a request. The worst outcome among its limits applies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Verdict {
    Starts,
    /// It waits for capacity, and may reserve slots meanwhile.
    Full(&'static str),
    /// It waits for anything else, and "can be overtaken by any request" (queueing.md).
    Blocked(&'static str),
}

impl Model {
    /// "Grants are all-or-nothing."
    pub(crate) fn verdict(&self, request: &Request, estimate: Estimate) -> Verdict {
        if estimate == Estimate::AtMost && self.released_while_gated.contains(&request.name) {
            return Verdict::Blocked("it was released before it started");
        }

        let resolution = self.manifests.resolve(request);
        let mut verdict = resolution.problem.map_or(Verdict::Starts, Verdict::Blocked);
        for (demand, limit) in self.enforced(&resolution.demands) {
            let worst = match self.obstacle(request, demand, limit, estimate) {
                Some(obstacle) => Verdict::Blocked(obstacle),
                None => self.capacity(request, demand, limit, estimate),
            };
            verdict = verdict.max(worst);
        }
        verdict
    }

    /// Returns the demands that a limit enforces: "with `spec.mode: Disabled`, pods start
    /// immediately".
    pub(crate) fn enforced<'a>(
        &'a self,
        demands: &'a [Demand],
    ) -> impl Iterator<Item = (&'a Demand, Limit<'a>)> {
        let limit_of = |demand: &'a Demand| Some((demand, self.manifests.limit(&demand.key)?));
        let limits = demands.iter().filter_map(limit_of);
        limits.filter(|(_, limit)| !limit.is_disabled())
    }

    /// Returns the waiting requests that may start at any time, because only their order stops them.
    pub fn undecided(&self) -> impl Iterator<Item = &str> {
        let may_start = |it: &&Request| self.verdict(it, Estimate::AtLeast) == Verdict::Starts;
        self.waiting.values().filter(may_start).map(|it| &*it.name)
    }

    fn obstacle(
        &self,
        request: &Request,
        demand: &Demand,
        limit: Limit<'_>,
        estimate: Estimate,
    ) -> Option<&'static str> {
        let is_for_pods = limit.spec["releasePolicy"] == "Confirmed"
            || limit.has("slotNames")
            || limit.has("startup");
        let paused = limit
            .names_in_service()
            .filter(|it| limit.is_name_paused(it));
        let is_unnamed =
            |count: &Count| !count.is_required || count.names.len() as u64 != count.slots;
        let mut counts = self.counts(&demand.key, estimate);

        if limit.is_paused() {
            Some("the limit is paused")
        } else if matches!(&self.disruption, Some(Disruption::Quarantine(key)) if *key == demand.manifest)
        {
            Some("the limit is quarantined")
        } else if demand.is_rate && !limit.has("decay") {
            Some("the limit has no decay")
        } else if request.kind == Kind::Job && !demand.is_rate && is_for_pods {
            Some("the limit serves no whole Job")
        } else if demand.slots + paused.count() as u64 > limit.slots {
            Some("the request exceeds the limit")
        } else if !demand.is_rate && demand.slots > namespace_max(limit, request) {
            Some("the request exceeds the namespace's share")
        } else if limit.has("slotNames") && counts.any(|(_, count)| is_unnamed(count)) {
            Some("a holder has no names")
        } else {
            None
        }
    }

    fn capacity(
        &self,
        request: &Request,
        demand: &Demand,
        limit: Limit<'_>,
        estimate: Estimate,
    ) -> Verdict {
        let mut used = 0;
        let mut used_by_namespace = 0;
        let mut held_names = Vec::new();
        for (holder, count) in self.counts(&demand.key, estimate) {
            used += count.slots;
            if holder.request.namespace == request.namespace {
                used_by_namespace += count.slots;
            }
            held_names.extend(count.names.iter().map(String::as_str));
        }

        let is_withheld = |name: &&str| limit.is_name_paused(name) && !held_names.contains(name);
        used += limit.names_in_service().filter(is_withheld).count() as u64;
        if limit.has("decay") {
            used += self.consumed(&demand.key, estimate);
        } else if !limit.has("slotNames") {
            used += self.reports.get(&demand.key).unwrap_or(&0);
        }

        if used + demand.slots > limit.slots {
            Verdict::Full("the limit is full")
        } else if !demand.is_rate
            && used_by_namespace + demand.slots > namespace_max(limit, request)
        {
            Verdict::Full("the namespace's share is full")
        } else if limit.worker.is_some() && !self.is_worker_admitted(demand, estimate) {
            Verdict::Full("the family has too many workers")
        } else {
            Verdict::Starts
        }
    }

    /// Returns the holders that count in a limit.
    pub(crate) fn counts<'a>(
        &'a self,
        key: &'a str,
        estimate: Estimate,
    ) -> impl Iterator<Item = (&'a Holder, &'a Count)> {
        let holders = self.holders.values();
        let counts = holders.filter_map(move |holder| Some((holder, holder.counts.get(key)?)));
        counts.filter(move |(_, count)| count.is_required || estimate == Estimate::AtMost)
    }

    fn consumed(&self, key: &str, estimate: Estimate) -> u64 {
        let bucket = self.buckets.get(key);
        bucket.map_or(0, |bucket| bucket.consumed(estimate))
    }

    /// "`maxWorkers` bounds the active workers", but "a busy worker always has a limit" (workers.md).
    fn is_worker_admitted(&self, demand: &Demand, estimate: Estimate) -> bool {
        if estimate == Estimate::AtLeast {
            return self.admitted.contains(&demand.key);
        }
        let busy = self.busy_workers(&demand.manifest, Estimate::AtLeast);
        busy.contains(&demand.key)
            || self.active_workers(&demand.manifest) <= self.workers_max(&demand.manifest)
    }

    /// Records the workers that may get a limit now: those with a holder, and those with a request
    /// unless their family is full.
    pub(crate) fn admit_workers(&mut self) {
        for holder in self.holders.values() {
            self.admitted.extend(holder.counts.keys().cloned());
        }
        for demand in self.waiting_demands() {
            let busy = self.busy_workers(&demand.manifest, Estimate::AtLeast);
            if busy.len() < self.workers_max(&demand.manifest) {
                self.admitted.insert(demand.key);
            }
        }
    }

    fn workers_max(&self, family: &str) -> usize {
        let spec = self.manifests.spec(family);
        let max = spec.and_then(|spec| spec["perWorker"]["maxWorkers"].as_u64());
        max.unwrap_or(0) as usize
    }

    fn busy_workers(&self, family: &str, estimate: Estimate) -> BTreeSet<Key> {
        let keys = self.holders.values().flat_map(|it| it.counts.keys());
        let workers = keys.filter(|key| self.is_worker_of(key, family));
        let busy = workers.filter(|key| self.counts(key, estimate).next().is_some());
        busy.cloned().collect()
    }

    /// Counts the workers "with a holder or a waiting request", and those whose limit "is scaled",
    /// "has a usage report" or "has a rate that has not refilled" (workers.md).
    fn active_workers(&self, family: &str) -> usize {
        let mut active = self.busy_workers(family, Estimate::AtMost);
        active.extend(self.waiting_demands().into_iter().map(|demand| demand.key));
        active.extend(self.manifests.scaled_workers().cloned());
        active.extend(self.reports.keys().cloned());
        let is_refilling = |key: &&Key| self.consumed(key, Estimate::AtMost) > 0;
        active.extend(self.buckets.keys().filter(is_refilling).cloned());

        active.retain(|key| self.is_worker_of(key, family));
        active.len()
    }

    /// Returns the demands of the waiting requests. Those that need a paused worker occupy none of
    /// `maxWorkers`, so they are omitted.
    fn waiting_demands(&self) -> Vec<Demand> {
        let is_paused = |demand: &Demand| {
            self.manifests
                .limit(&demand.key)
                .is_some_and(Limit::is_paused_worker)
        };
        self.waiting
            .values()
            .map(|request| self.manifests.resolve(request).demands)
            .filter(|demands| !demands.iter().any(is_paused))
            .flatten()
            .collect()
    }

    pub(crate) fn is_worker_of(&self, key: &str, family: &str) -> bool {
        parent(key) == Some(family) && self.manifests.spec(key).is_none()
    }
}

/// "`maxSlotsPerNamespace` caps each namespace", and "`maxSlots` replaces it for one namespace"
/// (teams.md). A weight only changes the order, so it has no effect here.
fn namespace_max(limit: Limit<'_>, request: &Request) -> u64 {
    let own = limit.spec["namespaceShares"][request.namespace.name()]["maxSlots"].as_u64();
    own.or(limit.spec["maxSlotsPerNamespace"].as_u64())
        .unwrap_or(u64::MAX)
}
