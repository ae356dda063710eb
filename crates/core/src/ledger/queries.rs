//! Read-only queries: which limits exist, which requests are waiting, in what order, and why.
//!
//! The CLI loads the objects it has read into a ledger and queries it. It therefore reports the
//! same order and causes as the controller, without duplicating any rules. Tested through the CLI
//! (`src/cli/query`).

mod long_running;
mod results;
mod status_reader;

use std::collections::BTreeMap;

use super::Ledger;
use crate::data::{
    Admits, Amount, End, LimitKey, LimitObject, LimitState, Micros, Mode, Name, NamedSlot,
    RequestView, SlotCount, Uid,
};
use crate::messages::{Cause, Overtaking, Protection, Reason, RequestStatus, request_name};
use crate::queue::{QueueState, ShapeId, SortKey};
use crate::request::{PhaseKind, Request, Uncounted};
pub use long_running::WorkloadCapacity;
pub use results::{
    BlockedRequests, LimitSummary, ModeSummary, RequestState, StuckHolders, Wait, Waiter,
};
pub use status_reader::StatusReader;

impl Ledger {
    /// Returns a summary of every existing limit and lock, in key order.
    pub fn limits(&self) -> impl Iterator<Item = LimitSummary> + '_ {
        let is_reused = move |uid: &Uid| {
            self.requests
                .get(uid)
                .is_none_or(|request| request.view().reuse().is_some())
        };
        let existing = self
            .context
            .limits
            .iter()
            .filter(|(_, limit)| limit.exists());
        existing.map(move |(key, limit)| {
            let status = limit.status();
            LimitSummary {
                key: key.clone(),
                capacity: limit.capacity(),
                per_worker: limit.spec().is_some_and(|spec| spec.family.is_some()),
                in_use: limit.in_use(self.context.now.tick),
                external_usage: limit.external_usage(),
                kept: status.map_or(0, |status| status.pooled(is_reused)),
                oldest_grant: status
                    .and_then(|status| status.entries().map(|lease| lease.granted_at).min()),
                waiting: self.waiting_in_summary(key),
                fenced: status.is_some_and(|status| status.fenced),
                quarantined: limit.quarantine().is_some(),
            }
        })
    }

    /// Returns the number of requests that a limit blocks. A family includes its workers that have no
    /// limit, and so no summary.
    fn waiting_in_summary(&self, key: &LimitKey) -> usize {
        let queues = &self.context.queues;
        if self.context.limits.family(key).is_none() {
            return queues.waiting(key);
        }
        let missing = self
            .context
            .limits
            .workers(key)
            .filter(|(_, worker)| !worker.exists());
        missing
            .map(|(worker, _)| queues.waiting(worker))
            .fold(queues.waiting(key), usize::saturating_add)
    }

    /// Returns the state of each slot name of a limit, as [`crate::LimitSpec::named_slots`] does.
    /// The result is empty if the limit is unnamed, unknown or invalid.
    pub fn named_slots(&self, key: &LimitKey) -> Vec<NamedSlot> {
        self.context
            .limits
            .get(key)
            .and_then(|limit| limit.spec().zip(limit.status()))
            .map_or_else(Vec::new, |(spec, status)| spec.named_slots(status))
    }

    /// Returns every waiting request with its cause, including requests blocked only by those ahead
    /// of them.
    fn causes(&self) -> impl Iterator<Item = (&Request, Cause)> {
        // Cache causes by shape: requests of one shape share a cause, and there are far fewer
        // shapes than requests.
        let mut by_shape: BTreeMap<ShapeId, Option<Cause>> = BTreeMap::new();
        self.requests.values().filter_map(move |request| {
            let cause = match request.queue_state() {
                QueueState::NotWaiting | QueueState::Granting(_) => return None,
                QueueState::Unresolvable(cause) | QueueState::Ineligible(_, cause) => cause.clone(),
                QueueState::Queued(id, _) => by_shape
                    .entry(*id)
                    .or_insert_with(|| self.context.queue_cause(*id))
                    .clone()?,
            };
            Some((&**request, cause))
        })
    }

    /// Returns every waiting request, whether or not it is queued, with the limit or lock that its
    /// cause refers to. That limit may not exist.
    pub fn waiting_requests(&self) -> impl Iterator<Item = (&RequestView, Option<LimitKey>)> {
        self.causes()
            .map(|(request, cause)| (request.view(), cause.limit().cloned()))
    }

    /// Returns the number of waiting requests per [`Cause::reason`].
    ///
    /// A request blocked only by those ahead of it counts as waiting for slots.
    pub fn waiting_by_reason(&self) -> BTreeMap<&'static str, usize> {
        let mut reasons = BTreeMap::new();
        for (_, cause) in self.causes() {
            let is_next = matches!(cause, Cause::Reserved(_));
            let reason = if is_next {
                Reason::WaitingForSlots.as_str()
            } else {
                cause.reason()
            };
            let count: &mut usize = reasons.entry(reason).or_default();
            *count = count.saturating_add(1);
        }
        reasons
    }

    /// Returns the requests that cannot start until a user or administrator acts, grouped by namespace
    /// and cause.
    pub fn requests_needing_action(&self) -> Vec<BlockedRequests> {
        let mut groups: BTreeMap<(&Name, &'static str, Option<LimitKey>), BlockedRequests> =
            BTreeMap::new();
        for (request, cause) in self.causes().filter(|(_, cause)| cause.needs_attention()) {
            let view = request.view();
            let reason =
                if request.phase_kind() == PhaseKind::Aborting && !request.held().is_empty() {
                    Reason::AbortRefused.as_str()
                } else {
                    cause.reason()
                };
            let limit = cause.limit().cloned();
            groups
                .entry((&view.namespace, reason, limit.clone()))
                .or_insert_with(|| BlockedRequests::of(view, reason, limit))
                .add(view);
        }
        groups.into_values().collect()
    }

    /// Returns a summary of the requests blocked by each limit or lock.
    ///
    /// A queued request counts only for the limit in its cause, not for others that it names.
    /// A request that has no worker's limit counts for the family. Other requests that are not queued
    /// are excluded.
    pub fn waits(&self) -> BTreeMap<LimitKey, Wait> {
        let mut waits: BTreeMap<LimitKey, Wait> = BTreeMap::new();
        let mut add = |key: LimitKey, requests: usize, since: Micros, slots: SlotCount| {
            let wait = waits.entry(key).or_insert(Wait {
                requests: 0,
                since,
                slots: 0,
            });
            wait.requests = wait.requests.saturating_add(requests);
            wait.since = wait.since.min(since);
            wait.slots = wait.slots.saturating_add(slots);
        };

        for request in self.requests.values() {
            if let Some(family) = request.queue_state().family_without_worker() {
                add(family, 1, request.view().arrival, 0);
            }
        }
        for (id, shape, requests, since) in self.context.queues.all() {
            let cause = self.context.queue_cause(id);
            let Some(key) = cause.as_ref().and_then(Cause::limit) else {
                continue;
            };

            let is_capacity = matches!(
                cause,
                Some(Cause::NoRoom(_) | Cause::Reserved(_) | Cause::ExceedsLimit(_))
            );
            let each = match shape.demand.get(key) {
                Some(amount @ (Amount::Slots(_) | Amount::Rate(_))) if is_capacity => {
                    amount.slots()
                }
                _ => 0,
            };
            let slots =
                each.saturating_mul(SlotCount::try_from(requests).unwrap_or(SlotCount::MAX));
            let limits = &self.context.limits;
            let key = match limits.parent_family(key) {
                Some((family, _)) if limits.existing(key).is_none() => family,
                Some(_) | None => key.clone(),
            };
            add(key, requests, since, slots);
        }
        waits
    }

    /// Returns how many slots a limit would need in addition to its capacity to grant the requests
    /// in `wait` immediately. This is 0 if none of them is blocked by capacity.
    pub fn missing_slots(&self, key: &LimitKey, wait: &Wait) -> SlotCount {
        match self.context.limits.get(key) {
            Some(limit) if wait.slots > 0 => limit.missing(wait.slots, self.context.now.tick),
            Some(_) | None => 0,
        }
    }

    /// Returns the mode of every valid limit, lock and family, and of every worker whose individual
    /// pause is acknowledged, even if it has no limit. Other workers have the mode of their family.
    pub fn modes(&self) -> impl Iterator<Item = ModeSummary> + '_ {
        let limits = self.context.limits.iter();
        let standalone = limits.filter(|(_, limit)| !limit.is_worker_limit());
        standalone.flat_map(|(key, limit)| {
            let own = limit.mode().map(|mode| ModeSummary {
                key: key.clone(),
                mode,
                since: limit.object().and_then(LimitObject::mode_since),
            });
            let workers = limit
                .status()
                .into_iter()
                .flat_map(|status| status.paused_workers.iter())
                .map(move |(worker, since)| (key.child(worker), *since))
                // A user's limit with the same key has a separate mode.
                .filter(|(key, _)| !self.context.limits.is_user_limit(key))
                .map(|(key, since)| ModeSummary {
                    key,
                    mode: Mode::Paused,
                    since: Some(since),
                });
            own.into_iter().chain(workers)
        })
    }

    /// Returns the usage per namespace of each limit or lock that admits several namespaces: slots
    /// for a limit, holders for a lock.
    pub fn held_by_namespace(&self) -> BTreeMap<LimitKey, BTreeMap<Name, SlotCount>> {
        let shared = self
            .context
            .limits
            .iter()
            .filter(|(_, limit)| limit.spec().is_some_and(|spec| spec.admits != Admits::Same));
        let held = shared.map(|(key, limit)| {
            let mut by_namespace: BTreeMap<Name, SlotCount> = BTreeMap::new();
            for lease in limit.status().into_iter().flat_map(LimitState::entries) {
                let slots = match lease.amount {
                    Amount::Slots(_) | Amount::Rate(_) => lease.amount.slots(),
                    Amount::Shared | Amount::Exclusive => 1,
                };
                let sum = by_namespace.entry(lease.namespace.clone()).or_default();
                *sum = sum.saturating_add(slots);
            }
            (key.clone(), by_namespace)
        });
        held.collect()
    }

    /// Returns `true` if one of the release's admission policies is known to be missing, so pods
    /// may start without slots.
    pub fn is_unguarded(&self) -> bool {
        self.guards_missing
            .as_deref()
            .is_some_and(|missing| !missing.is_empty())
    }

    /// Returns the state of a request, or `None` if it is not tracked.
    pub fn request_state(&self, uid: &Uid) -> Option<RequestState> {
        let request = self
            .requests
            .get(uid)
            .filter(|request| !request.is_lease_only())?;
        Some(self.state_of(request))
    }

    fn state_of(&self, request: &Request) -> RequestState {
        match request.phase_kind() {
            PhaseKind::Waiting => {
                RequestState::Waiting(self.context.wait_cause(request.queue_state()))
            }
            PhaseKind::Granting => RequestState::Granting,
            PhaseKind::Aborting => RequestState::Aborting,
            PhaseKind::Held => RequestState::Held,
        }
    }

    /// Returns the number of tracked requests, including holders known only through a lease.
    pub fn requests_len(&self) -> usize {
        self.requests.len()
    }

    /// Returns the requests waiting for a limit or one of its worker limits.
    ///
    /// Queued requests come first, in grant order, followed by the others.
    pub fn waiters(&self, key: &LimitKey) -> Vec<Waiter> {
        let Some(limit) = self.context.limits.get(key) else {
            return Vec::new();
        };
        let workers = self.context.limits.workers(key).map(|(key, _)| key);
        let sort_keys: BTreeMap<Uid, SortKey> = std::iter::once(key)
            .chain(workers)
            .flat_map(|key| self.context.in_grant_order(key))
            .map(|(sort_key, _)| (sort_key.uid().clone(), sort_key))
            .collect();

        // A request that is being granted has left its queue, so it is sorted by rank alone.
        let sort_key = |request: &Request| {
            sort_keys
                .get(&request.view().uid)
                .cloned()
                .unwrap_or_else(|| SortKey::unqueued(request.rank()))
        };
        let mut waiting: Vec<(bool, SortKey, &Request)> = limit
            .named_by()
            .iter()
            .filter_map(|uid| self.requests.get(uid))
            .filter(|request| !request.view().is_gate_open() && request.termination() == End::Live)
            .map(|request| (!self.in_queue(request), sort_key(request), &**request))
            .collect();
        waiting.sort_by(|left, right| (left.0, &left.1).cmp(&(right.0, &right.1)));
        let mut counted: BTreeMap<LimitKey, usize> = BTreeMap::new();
        let waiters = waiting.into_iter().map(|(is_unqueued, _, request)| {
            let (served_by, amount) = self.resolve_mention(request, key);
            let position = (!is_unqueued).then(|| {
                let count = counted.entry(served_by.clone()).or_default();
                *count = count.saturating_add(1);
                *count
            });
            let view = request.view();
            Waiter {
                kind: view.kind(),
                uid: view.uid.clone(),
                namespace: view.namespace.clone(),
                name: view.name.clone(),
                priority: view.priority,
                arrival: view.arrival,
                limit: served_by,
                amount,
                position,
                state: self.state_of(request),
            }
        });
        waiters.collect()
    }

    /// Returns the amount that a request takes from each limit and lock, as far as it is resolved.
    pub fn demand(&self, uid: &Uid) -> Vec<(LimitKey, Amount)> {
        self.requests
            .get(uid)
            .map_or_else(Vec::new, |request| self.demand_of(request))
    }

    fn demand_of(&self, request: &Request) -> Vec<(LimitKey, Amount)> {
        request
            .queue_state()
            .shape()
            .and_then(|id| self.context.queues.shape(id))
            .into_iter()
            .flat_map(|shape| &shape.demand)
            .map(|(key, amount)| (key.clone(), *amount))
            .collect()
    }

    /// Returns the arrival time of a request.
    pub fn arrival(&self, uid: &Uid) -> Option<Micros> {
        self.requests.get(uid).map(|request| request.view().arrival)
    }

    /// Returns the limits and locks that a request names, before resolution.
    pub fn names(&self, uid: &Uid) -> Vec<LimitKey> {
        let parsed = self.requests.get(uid).map(|request| &request.view().parsed);
        let Some(Ok(wants)) = parsed else {
            return Vec::new();
        };
        wants
            .mentions
            .iter()
            .map(|mention| mention.limit.clone())
            .collect()
    }

    /// Returns the user-facing status of a request, or `None` if it is not tracked. Events and
    /// claim statuses report the same text, except for [`blocking_services`](Self::blocking_services).
    ///
    /// `knows_all` returns whether this ledger tracks all requests for a limit. The message
    /// includes the queue position only if it does.
    pub fn request_status(
        &self,
        uid: &Uid,
        knows_all: impl Fn(&LimitKey) -> bool,
    ) -> Option<RequestStatus> {
        self.status_reader().status(uid, knows_all)
    }

    /// Returns which later requests can overtake a waiting request and until when, or `None` if none
    /// can. Replacement pods of a long-running workload, which bypass every reservation, are not reported.
    pub fn overtaking(&self, uid: &Uid) -> Option<Overtaking> {
        let request = self.requests.get(uid)?;
        self.context.protection(request.queue_state())?.overtaking()
    }

    /// Describes whether later requests can start before a waiting one, if that is notable.
    pub fn overtaking_rule(&self, uid: &Uid) -> Option<String> {
        let request = self.requests.get(uid)?;
        let protection = self.context.protection(request.queue_state())?;
        if let Protection::BesideLongRunning(overtaking) = &protection {
            let limit = self.context.limits.get(&overtaking.limit)?;
            if limit.free(self.context.now.tick) == 0 {
                return None;
            }
        }
        Some(protection.to_string())
    }

    /// Like [`Self::overtaking`], but for one of the request's limits.
    pub fn overtaking_in(&self, uid: &Uid, limit: &LimitKey) -> Option<Overtaking> {
        let request = self.requests.get(uid)?;
        self.context.overtaking_of(request.queue_state(), limit)
    }

    /// Returns the current number of requests ahead of a queued request, in the queue of the limit
    /// that blocks it.
    pub fn ahead(&self, uid: &Uid) -> Option<u32> {
        let request = self.requests.get(uid)?;
        let state = request.queue_state();
        let cause = self.context.wait_cause(state)?;
        self.context.explain(state, request.view(), &cause).ahead
    }

    /// Describes the request whose reservation blocks this one. Requests in other namespaces are
    /// not named.
    pub(super) fn reserver(&self, request: &Request, cause: &Cause) -> Option<String> {
        let Cause::Reserved(key) = cause else {
            return None;
        };
        let (sort_key, shape) = self.context.first_reserver(key)?;
        let first = self.requests.get(sort_key.uid())?.view();
        if first.uid == request.view().uid {
            return None;
        }
        if first.namespace != request.view().namespace {
            return Some("a request in another namespace".to_owned());
        }

        let name = request_name(first);
        Some(match shape.demand.get(key) {
            Some(Amount::Slots(slots) | Amount::Rate(slots)) => {
                format!("{name}, which requested {slots}")
            }
            Some(Amount::Shared | Amount::Exclusive) | None => name,
        })
    }

    /// Returns the hint about what a request in `namespace` meant by a missing limit or lock. It
    /// replaces the advice to create that.
    pub fn suggestion(&self, missing: &LimitKey, namespace: &Name) -> Option<String> {
        self.context.suggestion(missing, namespace)
    }

    /// Returns `true` if a limit or lock admits requests from this namespace.
    pub fn serves(&self, limit: &LimitKey, namespace: &Name) -> bool {
        self.context.serves(limit, namespace)
    }

    /// Returns where a running holder that no limit lists will be counted. Such a holder bypassed
    /// admission or had its gate removed manually.
    pub fn uncounted(&self, uid: &Uid) -> Option<Uncounted> {
        Some(self.requests.get(uid)?.uncounted(&self.context))
    }

    /// Returns `true` if the request has a queue position, and can be granted as soon as capacity
    /// is available.
    fn in_queue(&self, request: &Request) -> bool {
        match request.queue_state() {
            QueueState::Queued(id, _) => self
                .context
                .queues
                .shape(*id)
                .is_some_and(|shape| self.context.has_position(shape)),
            QueueState::Granting(_) => true,
            QueueState::NotWaiting | QueueState::Unresolvable(_) | QueueState::Ineligible(..) => {
                false
            }
        }
    }

    /// Returns the limit that a request's mention of `named` resolves to, and the amount.
    fn resolve_mention(&self, request: &Request, named: &LimitKey) -> (LimitKey, Option<Amount>) {
        let resolved = self.demand_of(request).into_iter().find(|(key, _)| {
            key == named || key.parent().is_some_and(|(family, _)| family == *named)
        });
        if let Some((key, amount)) = resolved {
            return (key, Some(amount));
        }
        let Ok(wants) = &request.view().parsed else {
            return (named.clone(), None);
        };
        let amount = wants
            .mentions
            .iter()
            .filter(|mention| mention.limit == *named)
            .map(|mention| mention.amount)
            .reduce(|sum, more| sum.merge(more).unwrap_or(sum));
        (named.clone(), amount)
    }
}
