//! Tests the recipes that reorder and cancel waiting Jobs.

use k8s_openapi::api::batch::v1::Job;
use kube::ResourceExt as _;
use kube::api::ListParams;

use super::reader::{Reader, Recipe};
use crate::support::{Fixture, PodFacts as _};

pub(super) const URGENT: &str = "Move an urgent Job ahead of other Jobs";
pub(super) const CANCEL: &str = "Cancel waiting Jobs, but no running one";
/// The recipes that act on the reader's existing Jobs, and so do nothing in a new namespace.
pub(in crate::docs) const NEED_JOBS: [&str; 2] = [URGENT, CANCEL];

/// Creates Jobs of the limit `matlab` in this order, and waits until each has its pods.
async fn create_jobs(fixture: &Fixture, jobs: &[(&str, u32)]) {
    let mut total = 0;
    for (name, pods) in jobs {
        let pod = fixture.pod("unused").slots("matlab");
        fixture.create_job(name, *pods, pod).await;
        total += *pods as usize;

        let is_queued = async || {
            let pods = fixture.list_pods().await;
            pods.len() == total && pods.iter().any(|pod| pod.phase() == "Running")
        };
        fixture.wait_for(name, is_queued).await;
    }
}

/// Returns the names of the running pods.
async fn running_pods(fixture: &Fixture) -> Vec<String> {
    let pods = fixture.list_pods().await;
    pods.iter()
        .filter(|pod| pod.phase() == "Running")
        .map(|pod| pod.name_any())
        .collect()
}

#[tokio::test]
async fn urgent_job_starts_before_older_jobs() {
    let fixture = Fixture::with_limit("recipe-urgent", "matlab", 1).await;
    let reader = Reader::open(&fixture).await;
    create_jobs(&fixture, &[("first", 2), ("second", 2), ("urgent", 2)]).await;

    let [lower_others] = Recipe::named(URGENT).commands();
    reader.run(&lower_others).await;

    for _ in 0..2 {
        let [holder] = running_pods(&fixture).await.try_into().unwrap();
        fixture.terminate_pod(&holder).await;
        let has_successor = async || {
            let running = running_pods(&fixture).await;
            running.len() == 1 && running[0] != holder
        };
        fixture.wait_for("the next pod", has_successor).await;

        let running = running_pods(&fixture).await;
        assert!(running[0].starts_with("urgent-"), "{running:?}");
    }
    fixture.finish().await;
}

#[tokio::test]
async fn only_the_labelled_jobs_that_have_not_started_are_cancelled() {
    let fixture = Fixture::with_limit("recipe-cancel", "matlab", 1).await;
    let reader = Reader::open(&fixture).await;
    // The name of the started Job is a prefix of a waiting one's.
    let jobs = [("work", 2), ("work-2", 2), ("later", 1), ("unlabelled", 1)];
    create_jobs(&fixture, &jobs).await;
    fixture.run_kubectl("label jobs work work-2 later run=nightly");
    let running = running_pods(&fixture).await;

    let script = Recipe::named(CANCEL).lines().join("\n");
    reader.run(&format!("set -e; cd\n{script}")).await;

    let jobs = fixture.api::<Job>().list(&ListParams::default()).await;
    let remaining: Vec<String> = jobs.unwrap().iter().map(|job| job.name_any()).collect();
    assert_eq!(remaining, ["unlabelled", "work"]);
    assert_eq!(running_pods(&fixture).await, running);
    assert_eq!(fixture.get_limit("matlab").await.spec()["mode"], "Active");
    fixture.finish().await;
}
