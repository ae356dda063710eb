//! Scenario teardown: terminates everything that is still running, then verifies the invariants
//! against the etcd history.

use std::collections::BTreeSet;
use std::fmt::Write as _;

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

/// Pods or claims that are ended at the same time.
pub(super) const ENDED_AT_ONCE: usize = 16;
/// Most violations that a failed test tells.
const VIOLATIONS_TOLD: usize = 12;
/// Most objects whose story a failed test tells.
const STORIES_TOLD: usize = 3;

impl Fixture {
    /// Waits until no request waits for free slots, ends everything, waits until nothing is held, and proves from the
    /// history that no invariant was ever broken.
    pub(crate) async fn finish(self) {
        self.finish_with(&[]).await;
    }

    /// The same, and proves that the beliefs of holders fit into that history.
    pub(crate) async fn finish_with(self, beliefs: &[HolderInterval]) {
        self.quiescent().await;
        for space in self.namespaces() {
            space.end_workloads().await;
        }
        self.eventually("the end of all pods, claims and leases", async || {
            let mut left = false;
            for space in self.namespaces() {
                left |= space.end_claims().await;
                left |= space.end_pods().await || space.is_held().await;
            }
            !left
        })
        .await;
        self.quiescent().await;
        let history = self.history().await;
        let mut violations = check(&history, &self.shared.assumptions.borrow());
        if !beliefs.is_empty() {
            let assumptions = self.shared.assumptions.borrow();
            violations.extend(check_holder_intervals(&history, beliefs, &assumptions));
        }
        if !violations.is_empty() {
            self.fail(&report(&violations, &history));
        }
    }

    /// The history of all its namespaces, from etcd.
    pub(crate) async fn history(&self) -> History {
        let begun = self.shared.recording.borrow().clone();
        let goes_on = begun.is_some();
        let whole = || Recording::new(&self.plane().etcd_url(), self.scope());
        let mut recording = begun.unwrap_or_else(whole);
        recording.catch_up().await.unwrap();
        if goes_on {
            self.shared.recording.replace(Some(recording.clone()));
        }
        recording.into_history()
    }

    /// Waits until no ended holder is counted, every live holder is counted, and no request waits for free slots.
    pub(crate) async fn quiescent(&self) {
        let last = std::cell::RefCell::new(String::new());
        let quiet = async || {
            let history = self.history().await;
            let violations = check_quiescent(&history, &self.shared.assumptions.borrow());
            last.replace(report(&violations, &history));
            violations.is_empty()
        };
        let patience = std::time::Duration::from_secs(super::TIMEOUT_SECONDS);
        let deadline = std::time::Instant::now() + patience;
        while !quiet().await {
            if std::time::Instant::now() > deadline {
                self.fail(&format!("it does not come to rest:\n{}", last.borrow()));
            }
            tokio::time::sleep(std::time::Duration::from_millis(super::POLL_MILLIS)).await;
        }
    }
}

impl TestNamespace {
    async fn end_workloads(&self) {
        let (background, all) = (DeleteParams::background(), ListParams::default());
        let (jobs, deployments) = (self.api::<Job>(), self.api::<Deployment>());
        jobs.delete_collection(&background, &all).await.unwrap();
        let deleted = deployments.delete_collection(&background, &all).await;
        deleted.unwrap();
    }

    /// Ends running pods and deletes waiting ones; returns whether there were any.
    async fn end_pods(&self) -> bool {
        let mut live = self.all_pods().await;
        live.retain(|pod| !pod.is_terminal());
        let ends = stream::iter(&live).for_each_concurrent(ENDED_AT_ONCE, async |pod| {
            self.end_pod(pod).await;
        });
        ends.await;
        !live.is_empty()
    }

    async fn end_pod(&self, pod: &Pod) {
        let name = pod.name_any();
        // A refused change is tried again in the next round.
        if pod.metadata.deletion_timestamp.is_some() || pod.annotation(RUN_FOR) == Some("0s") {
        } else if pod.is_bound() {
            let end = json!({"metadata": {"annotations": {(RUN_FOR): "0s"}}});
            let (params, end) = (PatchParams::default(), Patch::Merge(end));
            let _ = self.pods().patch(&name, &params, &end).await;
        } else {
            let _ = self.pods().delete(&name, &DeleteParams::default()).await;
        }
    }

    async fn is_held(&self) -> bool {
        let limits = self.all_limits().await;
        limits.iter().any(|limit| !limit.holders().is_empty())
    }
}

fn report(violations: &[Violation], history: &History) -> String {
    let mut text = format!("{} violations\n", violations.len());
    for violation in violations.iter().take(VIOLATIONS_TOLD) {
        let _ = writeln!(text, "{violation}");
    }
    let about: BTreeSet<&str> = violations
        .iter()
        .map(|it| it.object.name.as_str())
        .collect();
    for name in about.into_iter().take(STORIES_TOLD) {
        let _ = writeln!(
            text,
            "--- what happened to {name}:\n{}",
            history.transcript(name)
        );
    }
    text
}
