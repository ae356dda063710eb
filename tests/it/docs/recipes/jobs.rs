//! Tests the recipes that reorder and cancel waiting Jobs.

use k8s_openapi::api::batch::v1::Job;
use kube::ResourceExt as _;
use kube::api::ListParams;
use serde_json::json;

use super::reader::{Reader, Recipe};
use crate::support::{Fixture, PodFacts as _, TestNamespace};

const URGENT: &str = "Move an urgent Job ahead of other Jobs";
const CANCEL: &str = "Cancel waiting Jobs, but no running one";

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

/// Terminates the holder of `matlab` in either namespace, and returns the Job whose pod starts next.
async fn next_job(fixture: &Fixture) -> String {
    let running = async || {
        let mut pods = fixture.list_pods().await;
        pods.extend(fixture.nth_namespace(1).list_pods().await);
        pods.into_iter().find(|pod| pod.phase() == "Running")
    };
    let holder = running().await.unwrap();
    let is_ours = holder.namespace().unwrap() == fixture.namespace();
    let team = fixture.nth_namespace(usize::from(!is_ours));
    team.terminate_pod(&holder.name_any()).await;

    let has_successor = async || running().await.is_some_and(|pod| pod.uid() != holder.uid());
    fixture.wait_for("the next pod", has_successor).await;
    running().await.unwrap().labels()["job-name"].clone()
}

#[tokio::test]
async fn urgent_jobs_go_first_and_demote_nobody() {
    let builder = Fixture::builder("recipe-urgent").namespaces(2);
    let fixture = builder.flag("--max-priority=10").start().await;
    let spec = json!({"slots": 1, "allowedNamespaces": {"from": "All"}});
    fixture.create_ready_limit_with("matlab", spec).await;
    let reader = Reader::open(&fixture).await;
    let [create_class, annotate] = Recipe::on_page("docs/queueing.md", URGENT).commands();
    let (team, neighbour) = (fixture.nth_namespace(0), fixture.nth_namespace(1));
    let key = format!("{}/matlab", fixture.namespace());

    create_jobs(&fixture, &[("holder", 1)]).await;
    let mut waiting = 0;
    let mut enqueue = async |team: &TestNamespace, name: &str, class: Option<&str>| {
        let mut pod = team.pod("unused").slots(&key);
        if let Some(class) = class {
            pod = pod.priority_class(class);
        }
        team.create_job(name, 1, pod).await;
        waiting += 1;
        fixture.wait_for_queue_length("matlab", waiting).await;
        // Pods of the same second have no defined order.
        let pods = team.list_pods().await;
        let pod = pods.iter().find(|pod| pod.labels()["job-name"] == name);
        team.wait_for_second_after(pod.unwrap()).await;
    };
    enqueue(neighbour, "neighbour", None).await;
    enqueue(team, "routine", None).await;
    enqueue(team, "urgent", None).await;
    reader.run(&annotate).await;
    reader.run(&create_class).await;
    enqueue(team, "with-class", Some("urgent")).await;
    enqueue(neighbour, "neighbour-later", None).await;

    assert_eq!(next_job(&fixture).await, "urgent");
    // The command skips pods that have started.
    reader.run(&annotate).await;
    for expected in ["with-class", "neighbour", "routine", "neighbour-later"] {
        assert_eq!(next_job(&fixture).await, expected);
    }
    reader.run("kubectl delete priorityclass urgent").await;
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

    let recipe = Recipe::on_page("docs/workloads.md", CANCEL);
    let [list, delete] = recipe.blocks("sh").try_into().unwrap();
    let listed = reader.run(&format!("set -e; cd\n{list}")).await;
    assert!(
        listed.ends_with("\njob.batch/later\njob.batch/work-2\n"),
        "{listed}"
    );
    reader.run(&format!("set -e; cd\n{delete}")).await;

    let jobs = fixture.api::<Job>().list(&ListParams::default()).await;
    let remaining: Vec<String> = jobs.unwrap().iter().map(|job| job.name_any()).collect();
    assert_eq!(remaining, ["unlabelled", "work"]);
    assert_eq!(running_pods(&fixture).await, running);
    assert_eq!(fixture.get_limit("matlab").await.spec()["mode"], "Active");
    fixture.finish().await;
}
