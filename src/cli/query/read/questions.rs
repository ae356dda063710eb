//! The questions that views put to a [`Snapshot`], each with one method.
//!
//! Commands, `sluice top` and the web page only format these results, so they cannot disagree.
//! [`basis`](super::basis) has the cause of a wait. Tested in `live/views_tests.rs` and
//! `tests/it/cli/views`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::basis::Wait;
use super::family::worker_key;
use super::snapshot::{LimitLookup, Snapshot, Unread};
use crate::cli::query::model::leases;
use crate::cli::query::model::request::{RequestInfo, Statement};
use crate::ledger::{
    Amount, BlockingServices, LimitKey, LimitKind, LimitObject, Mode, Name, OldPods, Overtaking,
    Reason, RequestView, StatusReader, Uid, Uncounted, Waiter, WorkloadCapacity,
};

/// The usage of a limit or lock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Usage {
    /// A family has the sums over its workers.
    Known {
        /// The slots that are held or not refilled yet, or the holders of a lock.
        in_use: u64,
        /// The slots that are used outside Sluice.
        external: u64,
        /// `None` for a lock or an invalid spec.
        slots: Option<u64>,
    },
    /// It does not exist, according to a list or to the controller.
    Missing,
    Unread(Unread),
}

/// The waiting requests. Each appears exactly once.
#[derive(Default)]
pub(crate) struct Waits {
    /// The requests that each limit or lock blocks, as its `status.waiting` counts them. One that the dry
    /// run would grant is waiting too, and counts for its first limit.
    pub(crate) by_limit: BTreeMap<LimitKey, Vec<Arc<RequestInfo>>>,
    /// The requests that are in no queue, or whose blocking limit is unknown.
    pub(crate) unqueued: Vec<Arc<RequestInfo>>,
    /// The keys of `by_limit` that are the cause of a wait.
    pub(crate) blocking: BTreeSet<LimitKey>,
}

impl Snapshot {
    /// Returns the amount that a waiting request takes from each limit and lock, as far as it is resolved.
    pub(crate) fn demand(&self, uid: &Uid) -> Vec<(LimitKey, Amount)> {
        self.ledger.demand(uid)
    }

    /// Returns the requests that name a limit or one of its workers, in grant order. They have no
    /// position in a queue that is only partly read.
    pub(crate) fn waiters(&self, key: &LimitKey) -> Vec<Waiter> {
        let mut waiters = self.ledger.waiters(key);
        for waiter in &mut waiters {
            if self.is_partly_read(&waiter.limit) {
                waiter.position = None;
            }
        }
        waiters
    }

    /// Returns the position of a request in the queue of a limit or lock, starting at 1.
    pub(crate) fn position(&self, uid: &Uid, key: &LimitKey) -> Option<usize> {
        self.waiters(key)
            .into_iter()
            .find(|waiter| waiter.uid == *uid)?
            .position
    }

    /// Iterates over the requests that the ledger does not grant, with the limit in each one's cause.
    pub(crate) fn waiting_requests(
        &self,
    ) -> impl Iterator<Item = (&RequestView, Option<LimitKey>)> {
        self.ledger.waiting_requests()
    }

    /// Assigns each request whose gate is closed to a limit or lock.
    pub(crate) fn waits(&self) -> Waits {
        let mut waits = Waits::default();
        for request in self
            .requests
            .values()
            .filter(|request| request.is_waiting())
        {
            let uid = &request.view.uid;
            let wait = self.wait(uid);
            let blocking = self.queue_of(uid, &wait);
            waits.blocking.extend(blocking.clone());

            let requests = match blocking.or_else(|| self.first_free_limit(uid, &wait)) {
                Some(key) => waits.by_limit.entry(key).or_default(),
                None => &mut waits.unqueued,
            };
            requests.push(Arc::clone(request));
        }
        waits
    }

    /// Returns the first limit or lock of a request that the dry run would grant.
    fn first_free_limit(&self, uid: &Uid, wait: &Wait<'_>) -> Option<LimitKey> {
        if wait.gap.is_some() || self.cause(uid).is_some() {
            return None;
        }
        let mut keys = self.demand(uid).into_iter().map(|(key, _)| key);
        keys.find(|key| self.limits.contains_key(key))
    }

    /// Returns the limit or lock that counts a blocked request. A family counts for a worker whose limit
    /// was not read, or that has neither a limit nor a pause.
    pub(crate) fn queue_of(&self, uid: &Uid, wait: &Wait<'_>) -> Option<LimitKey> {
        let reason = wait.reason;
        let key = wait
            .limit
            .clone()
            .filter(|_| reason != Reason::NamespaceNotAllowed)?;
        let family = || self.family_of(&key).map(|family| family.key.clone());
        let counting = match self.limit(&key) {
            LimitLookup::Read(_) if reason == Reason::NameTaken => family(),
            LimitLookup::Read(_) => None,
            LimitLookup::Absent if self.worker_pause(&key).is_some() => None,
            LimitLookup::Absent => family(),
            LimitLookup::Unread(_) => self.named_as(uid, &key),
        };
        Some(counting.unwrap_or(key))
    }

    /// Returns the number of waiting requests in a limit's status, if some of them may not have been
    /// listed. Otherwise the status only lags behind the requests, so this returns 0.
    pub(crate) fn reported_waiting(&self, key: &LimitKey) -> usize {
        let status = self.limits.get(key).and_then(|limit| limit.status.read());
        let status = status.filter(|_| self.may_have_hidden_requests(key));
        status.map_or(0, |status| usize::try_from(status.waiting).unwrap_or(0))
    }

    /// Returns the keys of a family's workers that have a limit, or are paused individually.
    pub(crate) fn worker_keys(&self, family: &LimitKey) -> BTreeSet<LimitKey> {
        let spec = self.limits.get(family).and_then(|limit| limit.spec.read());
        let section = spec.and_then(|spec| spec.family.as_ref());
        let paused = section
            .into_iter()
            .flat_map(|section| section.paused.keys());
        let idle = paused
            .map(|worker| worker_key(family, worker))
            .filter(|key| !self.limits.contains_key(key));
        let existing = self.workers(family).map(|worker| worker.key.clone());
        existing.chain(idle).collect()
    }

    /// Returns the controller's latest statement about a request that an unread limit or lock blocks.
    /// One about the limit's state takes precedence over one about a single request.
    pub(crate) fn statement_about(&self, key: &LimitKey) -> Option<&Statement> {
        let of_waiter = |waiter: Waiter| {
            let wait = self.wait(&waiter.uid);
            let is_blocked = self.named_as(&waiter.uid, &wait.limit?)? == *key;
            wait.statement.filter(|_| is_blocked)
        };
        let rank = |statement: &&Statement| {
            let is_about_request = matches!(
                statement.reason,
                Reason::ExceedsLimit
                    | Reason::NoDecay
                    | Reason::PodsOnly
                    | Reason::SlotTimeout
                    | Reason::WorkerUnknown
            );
            (!is_about_request, statement.time)
        };

        let waiters = self.ledger.waiters(key).into_iter();
        waiters.filter_map(of_waiter).max_by_key(rank)
    }

    /// Returns the usage of a limit or lock. A worker without a limit is idle, not missing.
    pub(crate) fn usage(&self, key: &LimitKey) -> Usage {
        match self.limit(key) {
            LimitLookup::Read(limit) => self.usage_of(limit),
            LimitLookup::Absent => self.usage_of_idle_worker(key).unwrap_or(Usage::Missing),
            LimitLookup::Unread(why) => match self.statement_about(key) {
                Some(statement) if statement.reason == Reason::LimitNotFound => Usage::Missing,
                Some(_) | None => Usage::Unread(why),
            },
        }
    }

    fn usage_of(&self, limit: &LimitObject) -> Usage {
        let is_family = limit.is_family();
        let parts: Vec<&LimitObject> = if is_family {
            self.workers(&limit.key).collect()
        } else {
            vec![limit]
        };
        let sum = |of: fn(&LimitObject) -> u64| {
            parts.iter().copied().map(of).fold(0, u64::saturating_add)
        };

        let has_slots = limit.key.kind == LimitKind::Limit && limit.spec.read().is_some();
        Usage::Known {
            in_use: sum(leases::used),
            external: sum(leases::external),
            slots: has_slots.then(|| sum(|part| part.spec.read().map_or(0, |spec| spec.capacity))),
        }
    }

    fn usage_of_idle_worker(&self, key: &LimitKey) -> Option<Usage> {
        let (_, worker) = key.parent()?;
        let family = self.family_of(key)?.spec.read()?;
        Some(Usage::Known {
            in_use: 0,
            external: 0,
            slots: Some(family.for_worker(&worker).capacity),
        })
    }

    /// Returns the reason, which may be empty, if a worker is paused individually.
    fn worker_pause(&self, key: &LimitKey) -> Option<&str> {
        let family = self.family_of(key)?.spec.read()?;
        Some(family.worker_pause(&key.parent()?.1)?)
    }

    /// Returns the reason, which may be empty, if a limit, lock or worker is paused. A worker need not
    /// have a limit.
    pub(crate) fn pause_reason(&self, key: &LimitKey) -> Option<&str> {
        let own = self.limits.get(key);
        let is_worker = own.is_none_or(|limit| limit.owner.is_some());
        let family = if is_worker { self.family_of(key) } else { None };
        let spec = family.or(own)?.spec.read()?;

        match family.and_then(|_| self.worker_pause(key)) {
            Some(reason) => Some(reason),
            None => (spec.mode == Mode::Paused)
                .then(|| spec.pause_reason.as_deref().unwrap_or_default()),
        }
    }

    /// Returns a reader of computed statuses, which apply only if [`Self::wait`] selects them.
    pub(crate) fn status_reader(&self) -> StatusReader<'_> {
        self.ledger.status_reader()
    }

    /// Returns which later requests can overtake a waiting one, and until when.
    pub(crate) fn overtaking(&self, uid: &Uid) -> Option<Overtaking> {
        self.ledger.overtaking(uid)
    }

    /// Like [`Self::overtaking`], but for one of the request's limits.
    pub(crate) fn overtaking_in(&self, uid: &Uid, key: &LimitKey) -> Option<Overtaking> {
        self.ledger.overtaking_in(uid, key)
    }

    /// Describes whether later requests can start before a waiting one, if that is notable.
    pub(crate) fn overtaking_rule(&self, uid: &Uid) -> Option<String> {
        self.ledger.overtaking_rule(uid)
    }

    /// Returns the old pods of a waiting pod's own workload, if they hold the slots that it needs.
    pub(crate) fn old_pods(&self, uid: &Uid) -> Option<OldPods> {
        self.ledger.old_pods(uid)
    }

    /// Returns the long-running workloads that leave too few slots for a waiting request.
    pub(crate) fn blocking_services(&self, uid: &Uid) -> Option<BlockingServices> {
        self.ledger.blocking_services(uid)
    }

    /// Returns the long-running workloads that hold a limit, apart from the pod's own.
    pub(crate) fn other_services(&self, uid: &Uid, key: &LimitKey) -> Option<BlockingServices> {
        self.ledger.other_services(uid, key)
    }

    /// Returns how much of a limit a pod's workload can get once all finite work has finished.
    pub(crate) fn workload_capacity(&self, uid: &Uid, key: &LimitKey) -> Option<WorkloadCapacity> {
        self.ledger.workload_capacity(uid, key)
    }

    /// Returns whether a limit or lock that was read admits requests from a namespace.
    pub(crate) fn serves(&self, key: &LimitKey, namespace: &Name) -> bool {
        self.ledger.serves(key, namespace)
    }

    /// Returns a hint about what a request in `namespace` meant by a missing limit or lock.
    pub(crate) fn suggestion(&self, missing: &LimitKey, namespace: &Name) -> Option<String> {
        self.ledger.suggestion(missing, namespace)
    }

    /// Returns where a running pod without a lease will be counted.
    pub(crate) fn uncounted(&self, uid: &Uid) -> Uncounted {
        self.ledger.uncounted(uid).unwrap_or_default()
    }
}
