//! Explains a pod that does not fit beside the other pods of its own Deployment or StatefulSet.
//!
//! Such a pod is a standby, or it blocks an update or a scale-down. The explanation has only facts and
//! a link, because no change is safe in every case. If the user cannot read the limit, the pod's event
//! supplies the shortage. `tests/it/cli/why/rollouts.rs` follows the manual's remedies on a control plane.

use std::sync::Arc;

use kube::Client;
use kube::api::ListParams;

use super::occupancy;
use super::progress::{Progress, WorkloadState};
use super::template::read_workload;
use crate::api::names;
use crate::cli::objects::list_as;
use crate::cli::output::format;
use crate::cli::query::model::diagnosis::Diagnosis;
use crate::cli::query::model::request::{RequestInfo, Statement};
use crate::cli::query::model::workload::{DEPLOYMENT, STATEFUL_SET, Workload};
use crate::cli::query::read::requests;
use crate::cli::query::read::snapshot::Snapshot;
use crate::controller::translate::MetaOnly;
use crate::ledger::{
    Amount, Cause, HolderKind, LimitKey, Shortage, Span, WorkloadCapacity, manual,
};

/// The time after which a new pod is no longer expected to replace an old one. It is the default of
/// `progressDeadlineSeconds`.
pub(super) const READY_WITHIN: Span = Span::seconds(600);

/// An update or a scale-down that is waiting for its own pod.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct StuckRollout {
    /// Whether the workload's own pods leave too few slots. Otherwise it finishes once another
    /// workload releases slots, or outside usage falls.
    pub(crate) is_deadlocked: bool,
    /// A phrase such as `the rollout of Deployment ns/web`.
    change: String,
    /// The limits and locks of which it cannot get enough.
    pub(crate) limits: Vec<LimitKey>,
}

impl StuckRollout {
    /// Returns `deadlocked` or `blocked`.
    pub(crate) fn state(&self) -> &'static str {
        if self.is_deadlocked {
            "deadlocked"
        } else {
            "blocked"
        }
    }

    /// Returns a clause such as `the rollout of Deployment ns/web is deadlocked`.
    pub(crate) fn headline(&self) -> String {
        format!("{} is {}", self.change, self.state())
    }
}

/// A change that continues only once the waiting pod is ready.
#[derive(Clone, Copy)]
struct Blockage {
    change: &'static str,
    cause: &'static str,
    /// The section of the manual.
    section: &'static str,
}

impl Blockage {
    const ROLLOUT: Self = Self {
        change: "rollout",
        cause: "keeps its old pods until a new one is ready, because maxUnavailable lets no \
                further pod stop",
        section: "workloads.md#deployments-rolling-updates-can-deadlock",
    };
    const UPDATE: Self = Self {
        change: "update",
        cause: "updates no running pod until this one is ready, because its updateStrategy lets \
                no further pod stop",
        section: "workloads.md#statefulsets",
    };
    const SCALE_DOWN: Self = Self {
        change: "scale-down",
        cause: "removes no pod until this one is ready, because its podManagementPolicy is \
                OrderedReady",
        section: "workloads.md#statefulsets",
    };
}

/// The effect of a workload's progress on its waiting pod.
enum Effect {
    Stuck(Blockage),
    /// The workload is up to date, so the pod is a standby.
    Standby,
    Unfinished,
}

/// A pod that is waiting for slots that its own workload holds.
pub(super) struct OwnWait<'a> {
    pub(super) pod: &'a RequestInfo,
    pub(super) workload: &'a Workload,
    snapshot: &'a Snapshot,
    /// The limits and locks into which the pod does not fit, even once all finite work has finished.
    shortages: Vec<(LimitKey, Shortage)>,
    /// The pods of long-running workloads that hold the first of these, as far as they are readable.
    holders: Vec<&'a RequestInfo>,
    /// The event that reports the shortage, if the user cannot read the limit.
    event: Option<&'a Statement>,
}

impl<'a> OwnWait<'a> {
    /// Returns `None` for an ordinary wait. Needs no API request.
    pub(super) fn of(pod: &'a RequestInfo, snapshot: &'a Snapshot) -> Option<Self> {
        let workload = pod
            .workload
            .as_ref()
            .filter(|workload| matches!(workload.kind, DEPLOYMENT | STATEFUL_SET))?;
        let mut wait = Self {
            pod,
            workload,
            snapshot,
            shortages: Vec::new(),
            holders: Vec::new(),
            event: None,
        };
        match snapshot.cause(&pod.view.uid) {
            Some(Cause::NoRoom(_) | Cause::NamespaceFull(_)) => wait.compute_shortages(),
            Some(_) => return None,
            None => wait.record_event(snapshot.wait(&pod.view.uid).statement?),
        }

        let is_releasing = wait.own_holders().any(|holder| holder.view.deleting);
        (!wait.shortages.is_empty() && !is_releasing).then_some(wait)
    }

    fn compute_shortages(&mut self) {
        let uid = &self.pod.view.uid;
        let snapshot = self.snapshot;
        for (key, _) in snapshot.demand(uid) {
            let capacity = snapshot.workload_capacity(uid, &key);
            let Some(capacity) = capacity.filter(WorkloadCapacity::is_exhausted) else {
                continue;
            };
            if self.shortages.is_empty() {
                let holders = capacity.holders.iter();
                self.holders
                    .extend(holders.filter_map(|uid| snapshot.requests.get(uid).map(Arc::as_ref)));
            }
            self.shortages.push((key, capacity.shortage()));
        }
    }

    /// Records the shortage that an event reports, unless it may end unaided.
    fn record_event(&mut self, event: &'a Statement) {
        let is_overdue = self.snapshot.now.since(self.pod.view.arrival) >= READY_WITHIN;
        let old_pods = event.old_pods.iter().filter(|pods| match pods.shortage {
            Shortage::Own => true,
            // The other workload, which is not visible, may be rolling out with the spare slot.
            Shortage::LongRunning => self.workload.kind == DEPLOYMENT && is_overdue,
            Shortage::Temporary => false,
        });
        self.shortages = old_pods
            .map(|pods| (pods.limit.clone(), pods.shortage))
            .collect();
        let pods = self.snapshot.requests.values().map(Arc::as_ref);
        self.holders = pods
            .filter(|pod| self.is_own(pod) && pod.view.is_gate_open())
            .collect();
        self.event = Some(event);
    }

    pub(super) fn holders(&self) -> impl Iterator<Item = &'a RequestInfo> {
        self.holders.iter().copied()
    }

    pub(super) fn own_holders(&self) -> impl Iterator<Item = &'a RequestInfo> {
        self.holders().filter(|holder| self.is_own(holder))
    }

    fn is_own(&self, other: &RequestInfo) -> bool {
        other.view.namespace == self.pod.view.namespace && other.workload == self.pod.workload
    }

    /// Reads the workload, and explains the wait. Returns `None` if its status is not available.
    pub(super) async fn diagnose(
        &self,
        client: &Client,
    ) -> Option<(Option<StuckRollout>, Diagnosis)> {
        let view = &self.pod.view;
        let (key, _) = self.shortages.first()?;
        let object = read_workload(client, self.workload, &view.namespace).await?;
        let state = WorkloadState::of(object)?;

        let pods = self.snapshot.requests.values();
        let waiting = count(pods.filter(|pod| self.is_own(pod) && pod.phase == "Gated"));
        let holding = count(self.own_holders());
        // The status was read later than the pods, so it can lack one that they show as a holder.
        let started = state.pods.saturating_sub(waiting).max(holding);
        let progress = state.progress(self.workload.kind, started, waiting);

        let (stuck, mut diagnosis) = self.describe(self.effect(progress), state.desired);
        if self.event.is_some() {
            // The event can be minutes old, so the pods must show that nothing is about to change.
            let is_stuck =
                stuck.is_some() && holding > 0 && !self.has_terminating_pod(client).await?;
            return is_stuck.then_some((stuck, diagnosis));
        }

        let facts = &mut diagnosis.facts;
        if progress == Progress::KeepsOldPods && started > holding {
            let pods = format::counted(started.saturating_sub(holding), "old pod");
            facts.push(format!("it runs {pods} uncounted by {key}"));
        }
        facts.extend(self.full_limits());
        if !self.is_certain() {
            let others = self.snapshot.other_services(&view.uid, key);
            facts.extend(others.map(|others| format!("it waits {}", others.until_released())));
        }
        if let Some(old_pods) = self.snapshot.old_pods(&view.uid)
            && let Some(competitor) = old_pods.competitor()
        {
            facts.push(competitor.to_owned());
            diagnosis.link.get_or_insert(old_pods.link());
        }
        Some((stuck, diagnosis))
    }

    /// Returns what the event reports, with its age.
    pub(super) fn evidence(&self) -> Option<String> {
        let age = self.event?.age(self.snapshot.now);
        let (key, _) = self.shortages.first()?;
        Some(format!("its old pods hold {key}{age}"))
    }

    /// Returns whether a pod of the workload is about to release its slots, or `None` if the list
    /// fails. Neither the snapshot nor the workload's status has such pods.
    async fn has_terminating_pod(&self, client: &Client) -> Option<bool> {
        let namespace = self.pod.view.namespace.as_str();
        let params = ListParams::default()
            .labels(&format!("{}={}", names::MANAGED, names::MANAGED_VALUE))
            .fields("status.phase!=Succeeded,status.phase!=Failed");

        let mut is_found = false;
        let visit = |MetaOnly { metadata }| {
            is_found |= metadata.deletion_timestamp.is_some() && self.workload.owns(&metadata);
        };
        let api = requests::api(client, HolderKind::Pod, Some(namespace));
        list_as(&api, "pods", params, visit).await.ok()?;
        Some(is_found)
    }

    /// Explains the wait of a rollout whose slots are about to be released.
    pub(super) fn diagnose_turn(&self) -> Diagnosis {
        let Workload { kind, name } = self.workload;
        let mut diagnosis = Diagnosis::of_fact(format!(
            "the rollout of {kind} {}/{name} is waiting for slots that another rollout or a \
             terminating pod is expected to release",
            self.pod.view.namespace
        ));
        diagnosis.facts.extend(self.full_limits());
        diagnosis
    }

    /// Returns whether the pod would not fit even if its workload were the only user of its limits.
    fn is_certain(&self) -> bool {
        self.shortages
            .iter()
            .any(|(_, shortage)| *shortage == Shortage::Own)
    }

    fn effect(&self, progress: Progress) -> Effect {
        match progress {
            Progress::KeepsOldPods => Effect::Stuck(Blockage::ROLLOUT),
            Progress::UpdateBlocked => Effect::Stuck(Blockage::UPDATE),
            Progress::KeepsSurplus { from } if self.waits_for_surplus_pod(from) => {
                Effect::Stuck(Blockage::SCALE_DOWN)
            }
            Progress::Settled => Effect::Standby,
            Progress::Unfinished | Progress::KeepsSurplus { .. } => Effect::Unfinished,
        }
    }

    /// Describes the progress of a workload that has this many `replicas`.
    fn describe(&self, effect: Effect, replicas: u64) -> (Option<StuckRollout>, Diagnosis) {
        let Workload { kind, name } = self.workload;
        let subject = format!("{kind} {}/{name}", self.pod.view.namespace);
        let too_few_slots = match self.replicas_that_fit() {
            0 => Some(format!("{subject} has capacity for none of its replicas")),
            fitting if fitting < replicas => Some(format!(
                "{subject} has capacity for only {fitting} of its replicas"
            )),
            _ => None,
        };

        match effect {
            Effect::Stuck(blockage) => {
                let stuck = StuckRollout {
                    is_deadlocked: self.is_certain(),
                    change: format!("the {} of {subject}", blockage.change),
                    limits: self.shortages.iter().map(|(key, _)| key.clone()).collect(),
                };
                let fact = format!("{}: it {}", stuck.headline(), blockage.cause);
                let diagnosis = Diagnosis {
                    facts: too_few_slots.into_iter().chain([fact]).collect(),
                    options: Vec::new(),
                    link: Some(manual(blockage.section)),
                };
                (Some(stuck), diagnosis)
            }
            Effect::Standby if self.is_certain() => {
                let diagnosis = Diagnosis {
                    facts: Vec::from_iter(too_few_slots),
                    options: Vec::new(),
                    link: Some(manual("workloads.md#more-replicas-than-slots")),
                };
                (None, diagnosis)
            }
            Effect::Standby => (None, Diagnosis::default()),
            Effect::Unfinished => {
                let fact = format!("{subject} has not finished an update or a scale-down");
                (None, Diagnosis::of_fact(fact))
            }
        }
    }

    /// Returns how many pods like the waiting one fit beside other long-running workloads.
    fn replicas_that_fit(&self) -> u64 {
        let uid = &self.pod.view.uid;
        let per_limit = self
            .snapshot
            .demand(uid)
            .into_iter()
            .filter_map(|(key, _)| {
                let capacity = self.snapshot.workload_capacity(uid, &key)?;
                capacity.available().checked_div(capacity.requested)
            });
        per_limit.min().unwrap_or(u64::MAX)
    }

    /// Returns whether a scale-down must remove a holder, but not the waiting pod.
    fn waits_for_surplus_pod(&self, first_ordinal: u64) -> bool {
        let ordinal = |pod: &RequestInfo| pod.view.name.as_str().rsplit('-').next()?.parse().ok();
        let is_surplus = |pod| ordinal(pod) >= Some(first_ordinal);
        self.own_holders().any(is_surplus) && !is_surplus(self.pod)
    }

    /// Describes each limit and lock that has too few free slots for the pod.
    fn full_limits(&self) -> Vec<String> {
        let demand = self.snapshot.demand(&self.pod.view.uid);
        let blocking = self.snapshot.wait(&self.pod.view.uid).limit;
        let describe = |(key, amount): (LimitKey, Amount)| {
            let limit = self.snapshot.limits.get(&key)?;
            let needed = limit.status.read()?.slots().saturating_add(amount.slots());
            let is_full = blocking.as_ref() == Some(&key)
                || needed > limit.spec.read()?.capacity
                || self.shortages.iter().any(|(short, _)| *short == key);
            is_full.then(|| occupancy::describe(limit, self.pod, self.snapshot))
        };
        demand.into_iter().filter_map(describe).collect()
    }
}

fn count<T>(items: impl Iterator<Item = T>) -> u64 {
    u64::try_from(items.count()).unwrap_or(u64::MAX)
}
