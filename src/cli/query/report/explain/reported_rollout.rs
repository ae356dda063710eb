//! Finds a stuck rollout from its pod's event, for a user who cannot read the limit.
//!
//! The event establishes that the pod does not fit beside the old pods. It can be minutes old, and the
//! controller does not read workloads, so the workload and its pods establish that nothing is about to
//! change. Tested in `deadlocks_tests.rs` and `tests/it/cli/views/member`.

use kube::Client;
use kube::api::ListParams;

use super::deadlocks::READY_WITHIN;
use super::progress::{Progress, WorkloadState};
use super::rollout::{Blockage, StuckRollout, count};
use super::template::read_workload;
use crate::api::names;
use crate::cli::objects::list_as;
use crate::cli::query::model::diagnosis::Diagnosis;
use crate::cli::query::model::request::{RequestInfo, Statement};
use crate::cli::query::model::workload::{DEPLOYMENT, STATEFUL_SET, Workload};
use crate::cli::query::read::requests;
use crate::cli::query::read::snapshot::Snapshot;
use crate::controller::translate::MetaOnly;
use crate::ledger::{BlockingPods, HolderKind, Shortage};

/// A pod whose latest event blames the old pods of its own workload.
pub(super) struct ReportedWait<'a> {
    pub(super) pod: &'a RequestInfo,
    workload: &'a Workload,
    old_pods: &'a BlockingPods,
    statement: &'a Statement,
    snapshot: &'a Snapshot,
}

impl<'a> ReportedWait<'a> {
    /// Returns `None` if the snapshot explains the wait itself, or the wait may end unaided. Needs no
    /// API request.
    pub(super) fn of(pod: &'a RequestInfo, snapshot: &'a Snapshot) -> Option<Self> {
        let uid = &pod.view.uid;
        let workload = pod.workload.as_ref()?;
        let statement = snapshot.wait(uid).statement;
        let statement = statement.filter(|_| snapshot.cause(uid).is_none())?;
        let old_pods = statement.old_pods.as_ref()?;

        let is_lasting = match old_pods.shortage {
            Shortage::Own => matches!(workload.kind, DEPLOYMENT | STATEFUL_SET),
            // The other workload, which is not visible, may be rolling out with the spare slot.
            Shortage::LongRunning => {
                workload.kind == DEPLOYMENT && snapshot.now.since(pod.view.arrival) >= READY_WITHIN
            }
            Shortage::Temporary => false,
        };
        is_lasting.then_some(Self {
            pod,
            workload,
            old_pods,
            statement,
            snapshot,
        })
    }

    /// Reads the workload and its pods. Returns `None` unless its update is stuck.
    pub(super) async fn diagnose(&self, client: &Client) -> Option<(StuckRollout, Diagnosis)> {
        let namespace = &self.pod.view.namespace;
        let state = WorkloadState::of(read_workload(client, self.workload, namespace).await?)?;

        let own = self.snapshot.requests.values().filter(|other| {
            other.view.namespace == *namespace && other.workload == self.pod.workload
        });
        let waiting = count(own.clone().filter(|pod| !pod.view.is_gate_open()));
        let holding = count(own.filter(|pod| pod.view.is_gate_open()));
        let started = state.pods.saturating_sub(waiting).max(holding);
        let blockage = match state.progress(self.workload.kind, started, waiting) {
            Progress::KeepsOldPods => Blockage::ROLLOUT,
            Progress::UpdateBlocked => Blockage::UPDATE,
            Progress::Settled | Progress::Unfinished | Progress::KeepsSurplus { .. } => {
                return None;
            }
        };
        if holding == 0 || self.has_terminating_pod(client).await? {
            return None;
        }

        let Workload { kind, name } = self.workload;
        Some(blockage.describe(
            &format!("{kind} {namespace}/{name}"),
            self.old_pods.shortage == Shortage::Own,
            vec![self.old_pods.limit.clone()],
        ))
    }

    /// Returns what the event reports, with its age.
    pub(super) fn evidence(&self) -> String {
        let age = self.statement.age(self.snapshot.now);
        format!("its old pods hold {}{age}", self.old_pods.limit)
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
}
