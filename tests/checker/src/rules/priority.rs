//! Invariant 17: a limit grants nothing to a lower priority while a request is waiting for that
//! limit alone.
//!
//! A controller decides from its caches, so a grant is reported only if the controller must have
//! known both the waiting request and the limit's current spec. There are two kinds of proof:
//!
//! - **Watch order.** The leader wrote this spec's status before the waiting request's last change,
//!   and the grantee was created later still, in the same watch: same kind and namespace. A
//!   controller that knows the grantee then knows the rest, however far it lags.
//! - **Bounded lag**, if a test declares it: both are older than the bound.
//!
//! The rule skips the documented exceptions (a waiting request that names several limits or cannot fit
//! beside long-running workloads, namespace shares, replacement pods of long-running workloads) and the cases that object versions cannot decide: Jobs,
//! whose priority comes from a `PriorityClass`; rates; workers; requests that may be timing out;
//! and grants that have already started in another limit.

use std::collections::BTreeMap;

use super::Rule;
use crate::change::{Change, HolderChange, LimitChange};
use crate::checker::Report;
use crate::claim::Phase;
use crate::cluster_state::ClusterState;
use crate::limit::{Limit, Status};
use crate::pod::Pod;
use crate::request::{Amount, Entry};
use crate::version::{Kind, ObjectRef};
use crate::violation::Invariant;
use crate::waiters::only_amount;

/// The label by which a controller watches pods.
const MANAGED: &str = "sluice.dev/managed";
/// Labels that mark the pods of a Deployment, StatefulSet or DaemonSet.
const LONG_RUNNING_LABELS: [&str; 3] = [
    "pod-template-hash",
    "controller-revision-hash",
    "statefulset.kubernetes.io/pod-name",
];

/// The position of a write in the history.
#[derive(Clone, Copy)]
struct Moment {
    revision: i64,
    at_ms: i64,
}

/// A pod or claim whose gate is closed.
struct Request {
    object_ref: ObjectRef,
    created: Moment,
    changed: Moment,
    priority: i64,
    /// A stale cache may have any of its earlier priorities.
    highest_priority: i64,
    /// Whether it must reserve against lower priorities, as far as the object itself shows.
    reserves: bool,
    /// Whether it may be a replacement pod, which bypasses reservations.
    may_replace: bool,
}

/// Checks each new lease against the requests that are waiting.
#[derive(Default)]
pub(super) struct Priority {
    requests: BTreeMap<String, Request>,
    /// For each limit, the first of the latest status writes that have the same leader and spec,
    /// and only grant and release.
    steady_since: BTreeMap<ObjectRef, Moment>,
}

impl Rule for Priority {
    fn check(&mut self, cluster: &ClusterState, change: &Change, report: &mut Report<'_>) {
        let now = Moment {
            revision: report.revision,
            at_ms: cluster.now,
        };

        match change {
            Change::Pod(change) => {
                let is_waiting = |pod: &&Pod| pod.gated && change.object_ref.kind == Kind::Pod;
                let pod = change.new.as_deref().filter(is_waiting);
                let request = pod.map(|pod| Request {
                    reserves: !pod.has_timeout
                        && pod.labels.contains_key(MANAGED)
                        && pod.rates.as_ref().is_ok_and(Vec::is_empty),
                    may_replace: is_long_running(pod),
                    ..Request::new(&change.object_ref, pod.priority, now)
                });
                self.record(change, request);
            }
            Change::Claim(change) => {
                let claim = change
                    .new
                    .as_deref()
                    .filter(|it| it.phase == Phase::Pending);
                let request = claim.map(|claim| Request {
                    reserves: !claim.has_timeout && !claim.rate,
                    ..Request::new(&change.object_ref, claim.priority, now)
                });
                self.record(change, request);
            }
            Change::Limit(change) => {
                self.record_limit(change, now);
                for entry in &change.fresh {
                    if let Some(message) = self.overtaken(cluster, change, entry, report) {
                        report.add(Invariant::Priority, &change.object_ref, message);
                    }
                }
            }
            Change::Node => {}
        }
    }
}

impl Request {
    fn new(object_ref: &ObjectRef, priority: i64, now: Moment) -> Self {
        Self {
            object_ref: object_ref.clone(),
            created: now,
            changed: now,
            priority,
            highest_priority: priority,
            reserves: false,
            may_replace: false,
        }
    }

    fn shares_watch_with(&self, other: &Self) -> bool {
        self.object_ref.kind == other.object_ref.kind
            && self.object_ref.namespace == other.object_ref.namespace
    }
}

impl Priority {
    /// Records a version of a pod or claim. `request` is `None` if it is no longer waiting.
    fn record<T: PartialEq>(&mut self, change: &HolderChange<T>, request: Option<Request>) {
        let known = self.requests.remove(&change.uid);
        let Some(mut request) = request else { return };
        if let Some(known) = known {
            request.created = known.created;
            request.highest_priority = known.highest_priority.max(request.priority);
            request.may_replace |= known.may_replace;
            if change.old == change.new {
                request.changed = known.changed;
            }
        }
        self.requests.insert(change.uid.clone(), request);
    }

    fn record_limit(&mut self, change: &LimitChange, now: Moment) {
        let known = self.steady_since.remove(&change.object_ref);
        let (Some(old), Some(new)) = (change.old.as_deref(), change.new.as_deref()) else {
            return;
        };

        let before = &old.status;
        let after = &new.status;
        if !after.fenced || spec(old) != spec(new) {
            return;
        }

        let since = if before.batch == after.batch {
            // A user's write: the leader may not know of an edited status.
            if before == after { known } else { None }
        } else {
            // An adoption can displace a grant that was already decided.
            let is_adopted =
                |it: &Entry| !change.fresh.contains(it) && before.entry(&it.uid).is_none();
            let is_same_leader = (before.epoch, &before.leader) == (after.epoch, &after.leader);
            let is_steady = is_same_leader && !after.entries().any(is_adopted);
            if is_steady {
                known.or(Some(now))
            } else {
                Some(now)
            }
        };
        self.steady_since
            .extend(since.map(|it| (change.object_ref.clone(), it)));
    }

    /// Reports a request of higher priority that the controller ignored when it granted `entry`.
    fn overtaken(
        &self,
        cluster: &ClusterState,
        change: &LimitChange,
        entry: &Entry,
        report: &Report<'_>,
    ) -> Option<String> {
        let object_ref = &change.object_ref;
        let limit = change.new.as_deref()?;
        let has_shares = limit.namespace_max.is_some() || !limit.max_by_namespace.is_empty();
        let is_plain = limit.decay.is_none() && !has_shares && limit.owners.is_empty();
        if !is_plain {
            return None;
        }

        let steady = self.steady_since.get(object_ref)?;
        let grantee = self.requests.get(&entry.uid).filter(|it| !it.may_replace)?;
        let assumptions = report.assumptions();
        let is_known = |waiting: &Request| {
            let changed = waiting.changed.revision;
            let by_order = !assumptions.has_watch_gaps()
                && waiting.shares_watch_with(grantee)
                && steady.revision.max(cluster.watch_gap) < changed
                && changed < grantee.created.revision;
            let age = cluster.now
                - waiting.changed.at_ms.max(steady.at_ms)
                - assumptions.uncertainty_ms();
            by_order || assumptions.lag_max_ms().is_some_and(|lag| age > lag)
        };
        let held = &cluster.incarnation(object_ref, &limit.uid)?.held;
        let (_, waiting) = self.requests.iter().find(|(uid, waiting)| {
            waiting.priority > grantee.highest_priority
                && waiting.reserves
                && is_known(waiting)
                && !held.contains_key(*uid)
                && !cluster.exempt_holders.contains(*uid)
                && only_amount(cluster, uid, object_ref)
                    .is_some_and(|it| fits_beside_long_running(cluster, change, it))
        })?;
        (!has_lease_elsewhere(cluster, object_ref, &entry.uid)).then(|| {
            format!(
                "{} of priority {} was granted while {} of priority {} is waiting",
                grantee.object_ref, grantee.priority, waiting.object_ref, waiting.priority
            )
        })
    }
}

fn is_long_running(pod: &Pod) -> bool {
    match pod.owner_kind.as_deref() {
        None | Some("Job") => false,
        Some("ReplicaSet" | "StatefulSet" | "DaemonSet") => true,
        Some(_) => LONG_RUNNING_LABELS
            .iter()
            .any(|it| pod.labels.contains_key(*it)),
    }
}

/// Returns `false` if the pods of long-running workloads leave less than `amount` of a limit, before or after a write.
fn fits_beside_long_running(cluster: &ClusterState, change: &LimitChange, amount: Amount) -> bool {
    let Amount::Slots(requested) = amount else {
        return true;
    };
    let of_long_running = |entry: &&Entry| {
        cluster
            .pods
            .get(&entry.uid)
            .is_some_and(|it| is_long_running(&it.last))
    };
    change.old.iter().chain(&change.new).all(|limit| {
        let workloads = limit.status.entries().filter(of_long_running);
        let needed = workloads.fold(requested, |sum, it| sum.saturating_add(it.amount.slots()));
        needed <= limit.slots || limit.startup_seconds.is_some()
    })
}

/// Returns a limit without its status.
fn spec(limit: &Limit) -> Limit {
    Limit {
        status: Status::default(),
        ..limit.clone()
    }
}

fn has_lease_elsewhere(cluster: &ClusterState, object_ref: &ObjectRef, uid: &str) -> bool {
    let others = cluster
        .limits
        .iter()
        .filter(|(other, _)| *other != object_ref);
    let mut limits = others.filter_map(|(_, at)| at.current.as_ref());
    limits.any(|limit| limit.status.entry(uid).is_some())
}
