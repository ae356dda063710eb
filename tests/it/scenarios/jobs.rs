//! Tests Jobs that request their slots as a whole.

use k8s_openapi::api::batch::v1::Job;
use kube::api::{DeleteParams, Patch, PatchParams, PropagationPolicy};
use serde_json::{Value, json};
use sluice_testenv::STOP_AFTER;

use crate::support::{Fault, PodFacts as _, Space, World};

/// What admission makes of a Job that asks for slots; `change` changes its spec.
async fn job(world: &Space, name: &str, asks: Value, change: impl FnOnce(&mut Value)) {
    let pod = world.pod("unused").ungated().run_for("100ms");
    let mut spec =
        json!({"suspend": true, "podReplacementPolicy": "Failed", "template": pod.template()});
    change(&mut spec);
    let labels = json!({"sluice.dev/managed": "true"});
    let job = json!({"apiVersion": "batch/v1", "kind": "Job",
        "metadata": {"name": name, "labels": labels, "annotations": asks}, "spec": spec});
    world.apply_json(job).await;
}

fn slots(text: &str) -> Value {
    json!({"sluice.dev/slots": text})
}

async fn is(world: &Space, name: &str, what: &str, condition: impl Fn(&Job) -> bool) {
    let jobs = world.api::<Job>();
    let read = async || jobs.get(name).await.is_ok_and(|job| condition(&job));
    let what = format!("job {name} to be {what}");
    world.within(60, &what, read).await;
}

fn has(job: &Job, condition: &str) -> bool {
    let status = job.status.as_ref();
    let conditions = status.and_then(|it| it.conditions.as_ref());
    let mut conditions = conditions.into_iter().flatten();
    conditions.any(|it| it.type_ == condition && it.status == "True")
}

async fn complete(world: &Space, name: &str) {
    is(world, name, "complete", |job| has(job, "Complete")).await;
}

async fn started(world: &Space, name: &str) {
    let is_started = |job: &Job| job.spec.as_ref().unwrap().suspend != Some(true);
    is(world, name, "started", is_started).await;
}

async fn still_waits(world: &Space, name: &str) {
    let job = world.api::<Job>().get(name).await.unwrap();
    assert_eq!(job.spec.unwrap().suspend, Some(true), "{name}");
}

async fn delete(world: &Space, name: &str, how: PropagationPolicy) {
    let params = DeleteParams {
        propagation_policy: Some(how),
        ..DeleteParams::default()
    };
    world.api::<Job>().delete(name, &params).await.unwrap();
}

/// Makes the pods of a Job stop slowly.
fn slow(spec: &mut Value) {
    let metadata = &mut spec["template"]["metadata"];
    metadata["annotations"][STOP_AFTER] = "4s".into();
    metadata["annotations"][sluice_testenv::RUN_FOR] = "1h".into();
}

#[tokio::test]
async fn a_job_starts_when_it_has_all_its_slots() {
    let world = World::with_limit("job-slots", "gpu", 8).await;
    world.lock("deploy").await;
    let asks = json!({"sluice.dev/slots": "gpu=6", "sluice.dev/locks": "deploy"});
    job(&world, "a", asks, slow).await;
    started(&world, "a").await;
    world.holders("gpu", ["a"]).await;
    let lease = world.limit_now("gpu").await.status()["leases"][0].clone();
    assert_eq!(
        (&lease["kind"], &lease["slots"]),
        (&json!("Job"), &json!(6))
    );
    assert_eq!(world.limit_now("gpu").await.status()["schema"], 2);
    // A Job that waits has no pod, and its deadline has not begun.
    let deadline = |spec: &mut Value| {
        spec["parallelism"] = 3.into();
        spec["completions"] = 3.into();
        spec["activeDeadlineSeconds"] = 8.into();
    };
    job(&world, "b", slots("gpu=3"), deadline).await;
    world.waiting("gpu", 1).await;
    let pods = world.all_pods().await;
    assert!(
        pods.iter()
            .all(|pod| pod.annotation("sluice.dev/slots").is_none())
    );
    let of_b = |pod: &k8s_openapi::api::core::v1::Pod| {
        let labels = pod.metadata.labels.as_ref().unwrap();
        labels
            .get("batch.kubernetes.io/job-name")
            .is_some_and(|it| it == "b")
    };
    assert!(!pods.iter().any(of_b), "it has pods");
    let why = world.sluice("why job/b");
    assert!(
        why.contains("has insufficient capacity for 3 more; 6 of 8 slots are held"),
        "{why}"
    );
    let queue = world.sluice("queue gpu");
    assert!(queue.contains("job/b"), "{queue}");
    let holders = world.sluice("holders gpu");
    assert!(holders.contains("job/a"), "{holders}");
    delete(&world, "a", PropagationPolicy::Background).await;
    complete(&world, "b").await;
    world.holders("gpu", [""; 0]).await;
    world.finish().await;
}

#[tokio::test]
async fn a_deleted_job_keeps_its_slots_while_its_pods_stop() {
    let world = World::new("job-deleted").await;
    let spec = json!({"slots": 1, "settleSeconds": 1});
    world.granting("gpu", spec).await;
    for (name, how) in [
        ("a", PropagationPolicy::Background),
        ("b", PropagationPolicy::Orphan),
    ] {
        job(&world, name, slots("gpu"), slow).await;
        world
            .eventually("its pod to run", async || {
                let pods = world.all_pods().await;
                pods.iter().any(|pod| {
                    pod.phase() == "Running" && pod.metadata.deletion_timestamp.is_none()
                })
            })
            .await;
        let next = format!("after-{name}");
        job(&world, &next, slots("gpu"), |_| {}).await;
        world.waiting("gpu", 1).await;
        delete(&world, name, how.clone()).await;
        if matches!(how, PropagationPolicy::Orphan) {
            // The controller restarts when the Job is gone, while the Job's orphaned pod still runs.
            world.restart_controller().await;
            world.holders("gpu", ["b"]).await;
            still_waits(&world, &next).await;
            for pod in world
                .all_pods()
                .await
                .iter()
                .filter(|pod| !pod.is_terminal())
            {
                world.delete(pod.metadata.name.as_ref().unwrap()).await;
            }
        }
        started(&world, &next).await;
        let runs = world.all_pods().await;
        let old = |pod: &k8s_openapi::api::core::v1::Pod| {
            let labels = pod.metadata.labels.as_ref().unwrap();
            labels
                .get("batch.kubernetes.io/job-name")
                .is_some_and(|it| it == name)
                && !pod.is_terminal()
        };
        assert!(!runs.iter().any(old), "a pod of {name} still runs");
        complete(&world, &next).await;
    }
    world.finish().await;
}

#[tokio::test]
async fn a_job_that_waits_too_long_fails_without_a_pod() {
    let world = World::with_limit("job-timeout", "gpu", 1).await;
    world.holder("a", "gpu").await;
    let asks = json!({"sluice.dev/slots": "gpu", "sluice.dev/timeout": "1s", "sluice.dev/on-timeout": "Fail"});
    job(&world, "b", asks, |spec| spec["parallelism"] = 3.into()).await;
    is(&world, "b", "failed", |job| has(job, "Failed")).await;
    assert_eq!(
        world.all_pods().await.len(),
        1,
        "a Job that gave up has no pods"
    );
    // The Job itself says only that its deadline has passed.
    world
        .eventually("an event that says why it failed", async || {
            let said = world.events("b", "SlotTimeout").await;
            said.iter().any(|it| it.contains("the Job fails"))
        })
        .await;
    let why = world.sluice("why job/b");
    assert!(why.contains("SlotTimeout: no slots within"), "{why}");
    world.waiting("gpu", 0).await;
    world.holders("gpu", ["a"]).await;
    world.finish().await;
}

#[tokio::test]
async fn a_job_that_is_suspended_keeps_its_slots() {
    let world = World::with_limit("job-suspended", "gpu", 1).await;
    job(&world, "a", slots("gpu"), slow).await;
    started(&world, "a").await;
    let suspend = async |suspend: bool| {
        let patch = json!({"spec": {"suspend": suspend}});
        let (jobs, params) = (world.api::<Job>(), PatchParams::default());
        jobs.patch("a", &params, &Patch::Merge(patch))
            .await
            .unwrap();
    };
    suspend(true).await;
    let message = world.event("a", "SlotsKept").await;
    assert!(message.contains("keeps its slots"), "{message}");
    job(&world, "b", slots("gpu"), |_| {}).await;
    world.waiting("gpu", 1).await;
    world.restart_controller().await;
    world.holders("gpu", ["a"]).await;
    still_waits(&world, "b").await;
    suspend(false).await;
    delete(&world, "a", PropagationPolicy::Foreground).await;
    complete(&world, "b").await;
    world.finish().await;
}

/// Admission sets `podReplacementPolicy`. This checks that the Job controller then waits in both cases.
#[tokio::test]
async fn a_stopping_pod_of_a_job_is_not_replaced() {
    let world = World::with_limit("job-replaced", "gpu", 1).await;
    job(&world, "a", slots("gpu"), slow).await;
    let only_pod = async |what: &str, is_wanted: &dyn Fn(&str, bool) -> bool| {
        let found = std::cell::RefCell::new(String::new());
        let is_found = async || {
            let mut pods = world.all_pods().await;
            pods.retain(|pod| !pod.is_terminal());
            assert!(pods.len() <= 1, "two pods use one slot: {pods:?}");
            pods.pop().is_some_and(|pod| {
                let is_running = pod.phase() == "Running";
                found.replace(pod.metadata.name.unwrap());
                is_running && is_wanted(&found.borrow(), pod.metadata.deletion_timestamp.is_some())
            })
        };
        world.within(60, what, is_found).await;
        found.into_inner()
    };
    let first = only_pod("the first pod", &|_, _| true).await;
    world.kubectl(&format!("delete pod {first} --wait=false"));
    let second = only_pod("the second pod", &|name, _| name != first).await;
    let suspend = async |suspend: bool| {
        let patch = Patch::Merge(json!({"spec": {"suspend": suspend}}));
        let (jobs, params) = (world.api::<Job>(), PatchParams::default());
        jobs.patch("a", &params, &patch).await.unwrap();
    };
    suspend(true).await;
    only_pod("the second pod to stop", &|_, is_stopping| is_stopping).await;
    suspend(false).await;
    only_pod("the third pod", &|name, _| name != second).await;
    world.finish().await;
}

#[tokio::test]
async fn a_job_whose_pods_cannot_be_created_says_so() {
    let world = World::with_limit("job-podless", "gpu", 1).await;
    let account = |spec: &mut Value| {
        spec["template"]["spec"]["serviceAccountName"] = "nobody".into();
    };
    job(&world, "a", slots("gpu"), account).await;
    let message = world.event("a", "NoPods").await;
    assert!(message.contains("ServiceAccount"), "{message}");
    let why = world.sluice("why job/a");
    assert!(why.contains("created none of its pods"), "{why}");
    delete(&world, "a", PropagationPolicy::Background).await;
    world.holders("gpu", [""; 0]).await;
    world.finish().await;
}

#[tokio::test]
async fn a_limit_that_asks_for_proof_does_not_serve_whole_jobs() {
    let world = World::new("job-proof").await;
    let spec = json!({"slots": 1, "releasePolicy": "Confirmed"});
    world.granting("gpu", spec).await;
    job(&world, "a", slots("gpu"), |_| {}).await;
    let message = world.event("a", "PodsOnly").await;
    assert!(message.contains("spec.template.metadata"), "{message}");
    still_waits(&world, "a").await;
    world
        .edit_limit("gpu", json!({"releasePolicy": "Presumed"}))
        .await;
    complete(&world, "a").await;
    world.finish().await;
}

#[tokio::test]
async fn jobs_are_granted_although_the_controller_dies_between_two_writes() {
    for writes in 1..=5 {
        let crash = Fault::CrashAfterWrites(writes);
        let world = World::plan("job-crash").fault(crash).begin().await;
        let spec = json!({"slots": 8});
        world.limit_with("gpu", spec).await;
        for name in ["a", "b", "c"] {
            job(&world, name, slots("gpu=4"), |_| {}).await;
        }
        world.within(60, "a crash", async || world.crashed()).await;
        world.heal();
        world.restart_controller().await;
        for name in ["a", "b", "c"] {
            complete(&world, name).await;
        }
        world.holders("gpu", [""; 0]).await;
        world.finish().await;
    }
}

#[tokio::test]
async fn jobs_wait_without_quota_and_in_the_order_of_their_priority() {
    let world = World::plan("job-quota").controllers(2).begin().await;
    world.limit("gpu", 3).await;
    let class = world.priority_class("urgent", 10).await;
    let quota = json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "few"},
        "spec": {"hard": {"pods": "3"}}});
    world.apply_json(quota).await;
    job(&world, "first", slots("gpu=3"), slow).await;
    started(&world, "first").await;
    let three = |spec: &mut Value| {
        spec["parallelism"] = 3.into();
        spec["completions"] = 3.into();
    };
    for name in ["a", "b", "c", "d"] {
        job(&world, name, slots("gpu=3"), three).await;
    }
    let urgent = |spec: &mut Value| {
        slow(spec);
        spec["template"]["spec"]["priorityClassName"] = class.as_str().into();
    };
    job(&world, "urgent", slots("gpu=3"), urgent).await;
    world.waiting("gpu", 5).await;
    delete(&world, "first", PropagationPolicy::Background).await;
    started(&world, "urgent").await;
    still_waits(&world, "a").await;
    delete(&world, "urgent", PropagationPolicy::Background).await;
    for name in ["a", "b", "c", "d"] {
        complete(&world, name).await;
    }
    world.finish().await;
}

#[tokio::test]
async fn the_newest_job_of_a_name_takes_the_place_of_one_that_waits() {
    let world = World::with_limit("job-latest", "gpu", 1).await;
    world.holder("holder", "gpu").await;
    let asks = json!({"sluice.dev/slots": "gpu", "sluice.dev/only-latest": "report"});
    job(&world, "old", asks.clone(), |_| {}).await;
    world.waiting("gpu", 1).await;
    job(&world, "new", asks, |_| {}).await;
    is(&world, "old", "failed", |job| has(job, "Failed")).await;
    world.event("old", "Superseded").await;
    still_waits(&world, "new").await;
    world.end("holder").await;
    complete(&world, "new").await;
    world.finish().await;
}
