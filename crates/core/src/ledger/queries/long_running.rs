//! Finds the long-running workloads whose pods leave too few slots for a waiting request.

use std::collections::{BTreeMap, BTreeSet};

use crate::data::bounds::AHEAD_COUNTED_MAX;
use crate::data::{BlockingPods, LimitKey, Name, RequestView, Shortage, SlotCount, Uid};
use crate::ledger::Ledger;
use crate::limit::Limit;
use crate::messages::{BlockingServices, LongRunningWorkload, OldPods};
use crate::queue::{Shape, long_running_owner, template_of};

/// The long-running workloads that hold each queried limit.
pub(super) type WorkloadCache = BTreeMap<LimitKey, BTreeSet<LongRunningWorkload>>;

/// The slots of a limit that a long-running workload can use once all other work has finished.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WorkloadCapacity {
    /// The slots that its waiting pod would hold.
    pub requested: SlotCount,
    /// The slots that its pods hold.
    pub held: SlotCount,
    /// The most slots that its namespace can hold.
    pub total: SlotCount,
    /// The capacity that other long-running workloads, outside usage and paused names leave.
    pub in_limit: SlotCount,
    /// The part of its namespace's share that other long-running workloads leave.
    pub in_namespace: SlotCount,
    /// The holders that belong to any long-running workload.
    pub holders: Vec<Uid>,
}

impl WorkloadCapacity {
    /// Returns the most slots that the workload can hold.
    pub fn available(&self) -> SlotCount {
        self.in_limit.min(self.in_namespace)
    }

    /// Returns `true` if the waiting pod does not fit beside the other pods of its workload.
    pub fn is_exhausted(&self) -> bool {
        self.held > 0 && self.held.saturating_add(self.requested) > self.available()
    }

    /// Returns what leaves too few slots for the waiting pod, provided that it does not fit now.
    pub fn shortage(&self) -> Shortage {
        if !self.is_exhausted() {
            Shortage::Temporary
        } else if self.held.saturating_add(self.requested) > self.total {
            Shortage::Own
        } else {
            Shortage::LongRunning
        }
    }
}

impl Ledger {
    /// Returns the long-running workloads beside which a waiting request cannot fit, if there are any.
    ///
    /// A pod that waits for its own long-running workload is a standby replica or part of a rollout, and is not
    /// reported.
    pub fn blocking_services(&self, uid: &Uid) -> Option<BlockingServices> {
        self.find_blocking_services(uid, &mut WorkloadCache::new())
    }

    pub(super) fn find_blocking_services(
        &self,
        uid: &Uid,
        cache: &mut WorkloadCache,
    ) -> Option<BlockingServices> {
        let state = self.requests.get(uid)?.queue_state();
        let shape = self.context.queues.shape(state.queued_in()?)?;
        let (key, amount) = shape
            .demand
            .iter()
            .find(|(key, _)| self.context.is_held_by_long_running(shape, key))?;
        let limit = self.context.limits.get(key)?;
        let workloads = cache
            .entry(key.clone())
            .or_insert_with(|| self.long_running_in(limit));

        let namespace = &shape.namespace;
        let is_own = shape.workload.as_ref().is_some_and(|own| {
            local_from(workloads, namespace, own.clone())
                .next()
                .is_some_and(|workload| workload.name == *own)
        });
        if is_own || workloads.is_empty() || self.context.obstacle(shape, None).is_some() {
            return None;
        }

        // If the namespace's share blocks the request, other namespaces are irrelevant.
        if limit.share_left(namespace) < amount.held() {
            let local: Vec<_> = local_from(workloads, namespace, "".into()).collect();
            if !local.is_empty() {
                return Some(BlockingServices::new(key.clone(), local.into_iter()));
            }
        }
        Some(BlockingServices::new(key.clone(), workloads.iter()))
    }

    /// Returns the long-running workloads that hold a limit, other than that of a pod.
    pub fn other_services(&self, uid: &Uid, key: &LimitKey) -> Option<BlockingServices> {
        let own = workload_of(self.requests.get(uid)?.view())?;
        let mut others = self.long_running_in(self.context.limits.get(key)?);
        others.remove(&own);
        (!others.is_empty()).then(|| BlockingServices::new(key.clone(), others.iter()))
    }

    /// Returns the sentence about old pods or long-running workloads for a waiting request's event.
    pub(in crate::ledger) fn workload_notice(&self, uid: &Uid) -> Option<String> {
        self.old_pods(uid)
            .map(|old_pods| old_pods.notice())
            .or_else(|| Some(self.blocking_services(uid)?.notice()))
    }

    /// Returns the old pods of a waiting pod's own workload, if it does not fit into a limit that they
    /// hold. An old pod was created earlier, from another template.
    pub fn old_pods(&self, uid: &Uid) -> Option<OldPods> {
        let request = self.requests.get(uid)?;
        let pod = request.view();
        let own = long_running_owner(pod)?;
        let shape = self
            .context
            .queues
            .shape(request.queue_state().queued_in()?)?;
        if self.context.obstacle(shape, None).is_some() {
            return None;
        }

        let is_old_pod = |holder: &RequestView| {
            holder.namespace == pod.namespace
                && holder.owner == pod.owner
                && holder.arrival <= pod.arrival
                && template_of(holder) != template_of(pod)
        };
        let is_held_by_old_pod = |limit: &Limit| {
            limit
                .retained()
                .filter_map(|(holder, _)| self.requests.get(holder))
                .any(|holder| is_old_pod(holder.view()))
        };
        let held = shape.demand.iter().filter(|(key, amount)| {
            self.context.limits.get(key).is_some_and(|limit| {
                // Old pods leave a startup limit when they are ready, and a rate limit refills.
                let lasts = !limit.is_startup_limit() && !amount.is_rate();
                let free = limit.free_for(&pod.namespace, self.context.now.tick);
                lasts && free < amount.slots() && is_held_by_old_pod(limit)
            })
        });
        let (shortage, key) = held
            .filter_map(|(key, _)| Some((self.workload_capacity(uid, key)?.shortage(), key)))
            .min()?;

        let mut old_pods = OldPods::new(BlockingPods {
            workload: own.clone(),
            limit: key.clone(),
            shortage,
        })?;
        old_pods.is_behind_other_workload = self.is_behind_other_workload(uid, shape, key);
        Some(old_pods)
    }

    /// Returns `true` if a request that could get the slots of a pod's workload precedes that pod.
    fn is_behind_other_workload(&self, uid: &Uid, own: &Shape, key: &LimitKey) -> bool {
        let is_competitor = |other: &Shape| {
            if other.namespace == own.namespace {
                other.workload != own.workload
            } else {
                self.context.share_exhausted(other).is_none()
            }
        };
        self.context
            .in_grant_order(key)
            .take(AHEAD_COUNTED_MAX)
            .take_while(|(sort_key, _)| sort_key.uid() != uid)
            .any(|(_, other)| is_competitor(other))
    }

    /// Returns how much of a limit the long-running workload of a waiting pod can use.
    pub fn workload_capacity(&self, uid: &Uid, key: &LimitKey) -> Option<WorkloadCapacity> {
        let state = self.requests.get(uid)?.queue_state();
        let shape = self.context.queues.shape(state.queued_in()?)?;
        let own = shape.workload.as_ref()?;
        let limit = self.context.limits.get(key)?;
        // Ready pods hold no slots of a startup limit, so every replica gets its turn.
        if limit.is_startup_limit() {
            return None;
        }

        let external_usage = limit.external_usage().map_or(0, |usage| usage.slots);
        let unusable = external_usage.saturating_add(limit.blocked_by_names());
        let share = limit.share(&shape.namespace).unwrap_or(SlotCount::MAX);
        let mut capacity = WorkloadCapacity {
            requested: shape.demand.get(key)?.held(),
            held: 0,
            total: limit.capacity().min(share),
            in_limit: limit.capacity().saturating_sub(unusable),
            in_namespace: share,
            holders: Vec::new(),
        };
        for lease in limit.status()?.entries() {
            let holder = self.requests.get(&lease.uid);
            let Some(owner) = holder.and_then(|holder| long_running_owner(holder.view())) else {
                continue;
            };
            capacity.holders.push(lease.uid.clone());

            let slots = lease.amount.held();
            let is_local = lease.namespace == shape.namespace;
            if is_local && owner.name == *own {
                capacity.held = capacity.held.saturating_add(slots);
                continue;
            }
            capacity.in_limit = capacity.in_limit.saturating_sub(slots);
            if is_local {
                capacity.in_namespace = capacity.in_namespace.saturating_sub(slots);
            }
        }
        Some(capacity)
    }

    /// Returns the long-running workloads that hold a limit.
    fn long_running_in(&self, limit: &Limit) -> BTreeSet<LongRunningWorkload> {
        limit
            .retained()
            .filter_map(|(uid, _)| workload_of(self.requests.get(uid)?.view()))
            .collect()
    }
}

/// Returns the long-running workload of a pod.
fn workload_of(pod: &RequestView) -> Option<LongRunningWorkload> {
    let owner = long_running_owner(pod)?;
    Some(LongRunningWorkload {
        namespace: pod.namespace.clone(),
        name: owner.name.clone(),
        kind: owner.kind.clone(),
    })
}

/// Iterates over the workloads of a namespace, starting at the name `first`.
fn local_from<'a>(
    workloads: &'a BTreeSet<LongRunningWorkload>,
    namespace: &'a Name,
    first: Name,
) -> impl Iterator<Item = &'a LongRunningWorkload> {
    let start = LongRunningWorkload {
        namespace: namespace.clone(),
        name: first,
        kind: "".into(),
    };
    workloads
        .range(start..)
        .take_while(move |workload| workload.namespace == *namespace)
}
