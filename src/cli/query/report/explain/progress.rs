//! The progress of a Deployment or StatefulSet, according to its own spec and status.
//!
//! The holders of a limit do not reveal it: old pods without a request hold nothing, and the pods of
//! a scaled-down workload look like any others.

use kube::api::DynamicObject;
use serde_json::Value;

use crate::cli::query::model::workload::DEPLOYMENT;

/// What a workload does if its waiting pods receive no slots.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Progress {
    /// Its pods are up to date, and it has no surplus ones.
    Settled,
    /// An update or a scale-down is unfinished, but may continue.
    Unfinished,
    /// The Deployment stops no further old pod.
    KeepsOldPods,
    /// The StatefulSet updates no further pod.
    UpdateBlocked,
    /// The StatefulSet removes no surplus pod, which has this ordinal or a higher one.
    KeepsSurplus { from: u64 },
}

/// The counts of a workload whose status describes its current spec.
#[derive(Clone, Debug)]
pub(super) struct WorkloadState {
    object: DynamicObject,
    /// `spec.replicas`.
    pub(super) desired: u64,
    /// The pods that exist, including waiting ones.
    pub(super) pods: u64,
    /// The pods of the current template.
    updated: u64,
}

impl WorkloadState {
    /// Returns `None` if the workload's controller has not observed the latest edit.
    pub(super) fn of(object: DynamicObject) -> Option<Self> {
        let status = &object.data["status"];
        if status["observedGeneration"].as_i64() < object.metadata.generation {
            return None;
        }
        Some(Self {
            desired: object.data["spec"]["replicas"].as_u64().unwrap_or(1),
            pods: status["replicas"].as_u64().unwrap_or(0),
            updated: status["updatedReplicas"].as_u64().unwrap_or(0),
            object,
        })
    }

    /// Returns the progress of a workload that has `started` pods, and others that are `waiting`.
    pub(super) fn progress(&self, kind: &str, started: u64, waiting: u64) -> Progress {
        match kind {
            DEPLOYMENT => self.of_deployment(started),
            _ => self.of_stateful_set(waiting),
        }
    }

    fn of_deployment(&self, started: u64) -> Progress {
        let has_old_pods = self.pods > self.updated;
        // A Deployment stops an old pod only while more than the minimum number are available.
        if has_old_pods && self.updated > 0 && started <= self.min_available() {
            Progress::KeepsOldPods
        } else if has_old_pods || self.pods > self.desired {
            Progress::Unfinished
        } else {
            Progress::Settled
        }
    }

    fn of_stateful_set(&self, waiting: u64) -> Progress {
        let spec = &self.object.data["spec"];
        if self.pods > self.desired {
            if spec["podManagementPolicy"] == "Parallel" {
                return Progress::Unfinished;
            }
            let start = spec["ordinals"]["start"].as_u64().unwrap_or(0);
            let from = start.saturating_add(self.desired);
            return Progress::KeepsSurplus { from };
        }

        let strategy = &spec["updateStrategy"];
        let rolling = &strategy["rollingUpdate"];
        let partition = rolling["partition"].as_u64().unwrap_or(0);
        let unavailable = self.pod_count(&rolling["maxUnavailable"], "1", round_down);
        if self.pods <= self.updated.saturating_add(partition) {
            Progress::Settled
        } else if strategy["type"] != "OnDelete" && waiting >= unavailable.max(1) {
            Progress::UpdateBlocked
        } else {
            Progress::Unfinished
        }
    }

    /// Returns the number of pods that a Deployment keeps available during an update.
    fn min_available(&self) -> u64 {
        let strategy = &self.object.data["spec"]["strategy"];
        if strategy["type"] == "Recreate" {
            return 0;
        }
        let rolling = &strategy["rollingUpdate"];
        let surge = self.pod_count(&rolling["maxSurge"], "25%", u64::div_ceil);
        let unavailable = self.pod_count(&rolling["maxUnavailable"], "25%", round_down);
        // As in Kubernetes: without surge, at least one pod may be unavailable.
        self.desired
            .saturating_sub(unavailable.max(u64::from(surge == 0)))
    }

    /// Resolves a pod count or a percentage of the replicas.
    fn pod_count(&self, value: &Value, default: &str, divide: fn(u64, u64) -> u64) -> u64 {
        let text = value.as_str().unwrap_or(default);
        let number = text.trim_end_matches('%').parse().unwrap_or(0);
        match value.as_u64() {
            Some(count) => count,
            None if text.ends_with('%') => divide(self.desired.saturating_mul(number), 100),
            None => number,
        }
    }
}

fn round_down(dividend: u64, divisor: u64) -> u64 {
    dividend.checked_div(divisor).unwrap_or(0)
}
