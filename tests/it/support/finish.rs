//! Scenario teardown: terminates everything that is still running, then verifies the invariants
//! against the etcd history.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use futures::future::join_all;
use futures::{StreamExt as _, stream};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use serde_json::json;
use sluice_checker::{
    History, HolderInterval, Violation, check, check_holder_intervals, check_quiescent,
};
use sluice_testenv::RUN_FOR;
use sluice_testenv::history::Recording;

use super::fixture::{Fixture, TestNamespace};
use super::pod::PodFacts as _;
use super::{POLL_MILLIS, TIMEOUT_SECONDS};

/// The number of pods or claims that are terminated concurrently.
pub(super) const TEARDOWN_CONCURRENCY: usize = 16;
/// The maximum number of violations in a failure message.
const MAX_VIOLATIONS: usize = 12;
/// The maximum number of object transcripts in a failure message.
const MAX_TRANSCRIPTS: usize = 3;

impl Fixture {
    /// Waits until no request is waiting for free slots, terminates everything, waits until nothing is held, and verifies from
    /// the history that no invariant was ever violated.
    pub(crate) async fn finish(self) {
        self.finish_with(&[]).await;
    }

    /// Like [`Fixture::finish`], but also verifies that these holder intervals are consistent with the history.
    pub(crate) async fn finish_with(self, intervals: &[HolderInterval]) {
        self.wait_for_quiescence().await;
        for namespace in self.namespaces() {
            namespace.delete_workloads().await;
        }

        self.wait_for("all pods, claims and leases to finish", async || {
            // On a saturated server, visiting dozens of namespaces in turn outlasts the deadline.
            let namespaces = self.namespaces();
            let is_busy = namespaces.iter().map(async |namespace| {
                let has_claims = namespace.release_claims().await;
                namespace.stop_pods().await || has_claims || namespace.is_held().await
            });
            !join_all(is_busy).await.contains(&true)
        })
        .await;

        let history = self.wait_for_quiescence().await;
        let mut violations = check(&history, &self.shared.assumptions.borrow());
        if !intervals.is_empty() {
            let assumptions = self.shared.assumptions.borrow();
            violations.extend(check_holder_intervals(&history, intervals, &assumptions));
        }

        if !violations.is_empty() {
            self.fail(&report(&violations, &history));
        }
    }

    /// Reads the history of the fixture's namespaces from etcd.
    pub(crate) async fn get_history(&self) -> History {
        let mut recording = self.recording();
        recording.catch_up().await.unwrap();
        self.save_recording(&recording);
        recording.into_history()
    }

    /// Waits until no terminated holder is counted, every live holder is counted, and no request is waiting for free slots.
    /// Returns the history up to that state.
    pub(crate) async fn wait_for_quiescence(&self) -> History {
        let deadline = Instant::now() + Duration::from_secs(TIMEOUT_SECONDS);
        let mut recording = self.recording();
        let mut checked = None;
        loop {
            recording.catch_up().await.unwrap();
            let progress = Some(recording.progress());
            if std::mem::replace(&mut checked, progress) != progress {
                let history = recording.clone().into_history();
                let violations = check_quiescent(&history, &self.shared.assumptions.borrow());
                if violations.is_empty() {
                    self.save_recording(&recording);
                    return history;
                }
                if Instant::now() > deadline {
                    let report = report(&violations, &history);
                    self.fail(&format!("timed out waiting for quiescence:\n{report}"));
                }
            }
            tokio::time::sleep(Duration::from_millis(POLL_MILLIS)).await;
        }
    }

    fn recording(&self) -> Recording {
        let saved = self.shared.recording.borrow().clone();
        saved.unwrap_or_else(|| Recording::new(&self.plane().etcd_url(), self.scope()))
    }

    /// Lets the next read continue from `recording`, except on a dedicated control plane, whose test may restore a backup.
    fn save_recording(&self, recording: &Recording) {
        if let Some(saved) = self.shared.recording.borrow_mut().as_mut() {
            saved.clone_from(recording);
        }
    }
}

impl TestNamespace {
    async fn delete_workloads(&self) {
        let background = DeleteParams::background();
        let all = ListParams::default();
        let jobs = self.api::<Job>();
        let deployments = self.api::<Deployment>();
        jobs.delete_collection(&background, &all).await.unwrap();
        let deleted = deployments.delete_collection(&background, &all).await;
        deleted.unwrap();
    }

    /// Terminates running pods and deletes waiting ones. Returns whether there were any.
    async fn stop_pods(&self) -> bool {
        let mut live = self.list_pods().await;
        live.retain(|pod| !pod.is_terminal());
        let ends = stream::iter(&live).for_each_concurrent(TEARDOWN_CONCURRENCY, async |pod| {
            self.stop_pod(pod).await;
        });
        ends.await;
        !live.is_empty()
    }

    async fn stop_pod(&self, pod: &Pod) {
        let name = pod.name_any();
        // A rejected write is retried in the next round.
        if pod.metadata.deletion_timestamp.is_some() || pod.annotation(RUN_FOR) == Some("0s") {
        } else if pod.is_bound() {
            let end = json!({"metadata": {"annotations": {(RUN_FOR): "0s"}}});
            let params = PatchParams::default();
            let end = Patch::Merge(end);
            let _ = self.pods().patch(&name, &params, &end).await;
        } else {
            let _ = self.pods().delete(&name, &DeleteParams::default()).await;
        }
    }

    async fn is_held(&self) -> bool {
        let limits = self.list_limits().await;
        limits.iter().any(|limit| !limit.holders().is_empty())
    }
}

fn report(violations: &[Violation], history: &History) -> String {
    let mut text = format!("{} violations\n", violations.len());
    for violation in violations.iter().take(MAX_VIOLATIONS) {
        let _ = writeln!(text, "{violation}");
    }
    let about: BTreeSet<&str> = violations
        .iter()
        .map(|it| it.object.name.as_str())
        .collect();
    for name in about.into_iter().take(MAX_TRANSCRIPTS) {
        let _ = writeln!(text, "--- history of {name}:\n{}", history.transcript(name));
    }
    text
}
