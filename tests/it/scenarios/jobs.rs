//! Tests Jobs that request their slots as a whole.

use std::time::Duration;

use k8s_openapi::api::batch::v1::Job;
use kube::api::{DeleteParams, Patch, PatchParams, PropagationPolicy};
use serde_json::{Value, json};
use sluice_testenv::STOP_AFTER;

use crate::support::{Fault, Fixture, PodFacts as _, TestNamespace};

/// Creates a Job that requests slots, as admission would mutate it. `change` edits its spec.
async fn job(
    fixture: &TestNamespace,
    name: &str,
    annotations: Value,
    change: impl FnOnce(&mut Value),
) {
    let pod = fixture.pod("unused").ungated().run_for("100ms");
    let mut spec =
        json!({"suspend": true, "podReplacementPolicy": "Failed", "template": pod.template()});
    change(&mut spec);
    let labels = json!({"sluice.dev/managed": "true"});
    let job = json!({"apiVersion": "batch/v1", "kind": "Job",
        "metadata": {"name": name, "labels": labels, "annotations": annotations}, "spec": spec});
    fixture.apply_json(job).await;
}

fn slots(text: &str) -> Value {
    json!({"sluice.dev/slots": text})
}

async fn wait_for_job(
    fixture: &TestNamespace,
    name: &str,
    what: &str,
    condition: impl Fn(&Job) -> bool,
) {
    let jobs = fixture.api::<Job>();
    let read = async || jobs.get(name).await.is_ok_and(|job| condition(&job));
    let what = format!("job {name} to be {what}");
    fixture
        .wait_at_most(Duration::from_secs(60), &what, read)
        .await;
}

fn has_condition(job: &Job, condition: &str) -> bool {
    let status = job.status.as_ref();
    let conditions = status.and_then(|it| it.conditions.as_ref());
    let mut conditions = conditions.into_iter().flatten();
    conditions.any(|it| it.type_ == condition && it.status == "True")
}

async fn complete(fixture: &TestNamespace, name: &str) {
    wait_for_job(fixture, name, "complete", |job| {
        has_condition(job, "Complete")
    })
    .await;
}

async fn started(fixture: &TestNamespace, name: &str) {
    let is_started = |job: &Job| job.spec.as_ref().unwrap().suspend != Some(true);
    wait_for_job(fixture, name, "started", is_started).await;
}

async fn assert_suspended(fixture: &TestNamespace, name: &str) {
    let job = fixture.api::<Job>().get(name).await.unwrap();
    assert_eq!(job.spec.unwrap().suspend, Some(true), "{name}");
}

async fn delete(fixture: &TestNamespace, name: &str, propagation: PropagationPolicy) {
    let params = DeleteParams {
        propagation_policy: Some(propagation),
        ..DeleteParams::default()
    };
    fixture.api::<Job>().delete(name, &params).await.unwrap();
}

/// Makes the pods of a Job stop slowly.
fn slow(spec: &mut Value) {
    let metadata = &mut spec["template"]["metadata"];
    metadata["annotations"][STOP_AFTER] = "4s".into();
    metadata["annotations"][sluice_testenv::RUN_FOR] = "1h".into();
}

#[tokio::test]
async fn job_starts_when_it_has_all_its_slots() {
    let fixture = Fixture::with_limit("job-slots", "gpu", 8).await;
    fixture.create_ready_lock("deploy").await;
    let annotations = json!({"sluice.dev/slots": "gpu=6", "sluice.dev/locks": "deploy"});
    job(&fixture, "a", annotations, slow).await;
    started(&fixture, "a").await;
    fixture.wait_for_holders("gpu", ["a"]).await;
    let lease = fixture.get_limit("gpu").await.status()["leases"][0].clone();
    assert_eq!(
        (&lease["kind"], &lease["slots"]),
        (&json!("Job"), &json!(6))
    );
    assert_eq!(fixture.get_limit("gpu").await.status()["schema"], 2);
    // A waiting Job has no pods, and its deadline has not started.
    let deadline = |spec: &mut Value| {
        spec["parallelism"] = 3.into();
        spec["completions"] = 3.into();
        spec["activeDeadlineSeconds"] = 8.into();
    };
    job(&fixture, "b", slots("gpu=3"), deadline).await;
    fixture.wait_for_queue_length("gpu", 1).await;
    let pods = fixture.list_pods().await;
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
    assert!(!pods.iter().any(of_b), "the waiting Job has pods");
    let why = fixture.run_sluice("why job/b");
    assert!(
        why.contains("has insufficient capacity for 3 more; 6 of 8 slots are held"),
        "{why}"
    );
    let queue = fixture.run_sluice("queue gpu");
    assert!(queue.contains("job/b"), "{queue}");
    let holders = fixture.run_sluice("holders gpu");
    assert!(holders.contains("job/a"), "{holders}");
    delete(&fixture, "a", PropagationPolicy::Background).await;
    complete(&fixture, "b").await;
    let record =
        fixture.run_kubectl(r"get job b -o 'jsonpath={.metadata.annotations.sluice\.dev/granted}'");
    assert!(record.ends_with(r#","parallelPods":3}"#), "{record}");
    fixture.wait_for_holders("gpu", [""; 0]).await;
    fixture.finish().await;
}

#[tokio::test]
async fn deleted_job_keeps_its_slots_while_its_pods_stop() {
    let fixture = Fixture::new("job-deleted").await;
    let spec = json!({"slots": 1, "settleSeconds": 1});
    fixture.create_ready_limit_with("gpu", spec).await;
    for (name, propagation) in [
        ("a", PropagationPolicy::Background),
        ("b", PropagationPolicy::Orphan),
    ] {
        job(&fixture, name, slots("gpu"), slow).await;
        fixture
            .wait_for("its pod to run", async || {
                let pods = fixture.list_pods().await;
                pods.iter().any(|pod| {
                    pod.phase() == "Running" && pod.metadata.deletion_timestamp.is_none()
                })
            })
            .await;
        let next = format!("after-{name}");
        job(&fixture, &next, slots("gpu"), |_| {}).await;
        fixture.wait_for_queue_length("gpu", 1).await;
        delete(&fixture, name, propagation.clone()).await;
        if matches!(propagation, PropagationPolicy::Orphan) {
            // The controller restarts when the Job is gone, while the Job's orphaned pod still runs.
            fixture.restart_controller().await;
            fixture.wait_for_holders("gpu", ["b"]).await;
            assert_suspended(&fixture, &next).await;
            for pod in fixture
                .list_pods()
                .await
                .iter()
                .filter(|pod| !pod.is_terminal())
            {
                fixture
                    .delete_pod(pod.metadata.name.as_ref().unwrap())
                    .await;
            }
        }
        started(&fixture, &next).await;
        let runs = fixture.list_pods().await;
        let old = |pod: &k8s_openapi::api::core::v1::Pod| {
            let labels = pod.metadata.labels.as_ref().unwrap();
            labels
                .get("batch.kubernetes.io/job-name")
                .is_some_and(|it| it == name)
                && !pod.is_terminal()
        };
        assert!(!runs.iter().any(old), "a pod of {name} still runs");
        complete(&fixture, &next).await;
    }
    fixture.finish().await;
}

/// Both Jobs' pods have a grace period of ten minutes, and both are absent from the next list.
#[tokio::test]
async fn deleted_job_waits_for_a_grace_period_only_if_its_pod_was_force_deleted() {
    let fixture = Fixture::new("job-forced").await;
    for (name, stops_after) in [("forced", "1h"), ("ordinary", "4s")] {
        let spec = json!({"slots": 1, "settleSeconds": 1});
        fixture.create_ready_limit_with(name, spec).await;
        job(&fixture, name, slots(name), |spec| {
            slow(spec);
            spec["template"]["metadata"]["annotations"][STOP_AFTER] = stops_after.into();
            spec["template"]["spec"]["terminationGracePeriodSeconds"] = 600.into();
        })
        .await;
    }
    let both_run = async || {
        let pods = fixture.list_pods().await;
        pods.iter().filter(|pod| pod.phase() == "Running").count() == 2
    };
    fixture.wait_for("both pods to run", both_run).await;

    delete(&fixture, "forced", PropagationPolicy::Background).await;
    let is_recorded = async || {
        let limit = fixture.get_limit("forced").await;
        limit.status()["leases"][0]["lingerSeconds"].as_i64() > Some(500)
    };
    fixture.wait_for("the grace period", is_recorded).await;
    fixture.run_kubectl("delete pod -l job-name=forced --force");
    delete(&fixture, "ordinary", PropagationPolicy::Background).await;
    fixture.wait_for_holders("ordinary", []).await;

    fixture.wait_for_holders("forced", ["forced"]).await;
    let why = fixture.run_sluice("why climit/forced");
    let expected = "a deleted pod may still be running (released within ";
    assert!(why.contains(expected), "{why}");
    fixture.run_sluice("release forced --holder forced --force --reason test");
    fixture.wait_for_holders("forced", []).await;
    fixture.finish().await;
}

#[tokio::test]
async fn forcibly_released_job_keeps_running_beside_the_next_holder() {
    let fixture = Fixture::with_limit("job-released", "gpu", 1).await;
    job(&fixture, "a", slots("gpu"), slow).await;
    let has_ready_pod = |job: &Job| job.status.as_ref().and_then(|status| status.ready) == Some(1);
    wait_for_job(&fixture, "a", "running", has_ready_pod).await;
    fixture.pod("b").slots("gpu").create().await;
    fixture.wait_for_queue_length("gpu", 1).await;

    fixture.run_sluice("release gpu --holder job/a --reason drill --force");
    fixture.wait_for_running("b").await;
    fixture.wait_for_holders("gpu", ["b"]).await;
    let released = fixture.api::<Job>().get("a").await.unwrap();
    assert!(has_ready_pod(&released), "{released:?}");
    assert_ne!(released.spec.unwrap().suspend, Some(true));
    fixture.finish().await;
}

#[tokio::test]
async fn timed_out_job_fails_without_pods() {
    let fixture = Fixture::with_limit("job-timeout", "gpu", 1).await;
    fixture.create_granted_pod("a", "gpu").await;
    let annotations = json!({"sluice.dev/slots": "gpu", "sluice.dev/timeout": "1s", "sluice.dev/on-timeout": "Fail"});
    job(&fixture, "b", annotations, |spec| {
        spec["parallelism"] = 3.into()
    })
    .await;
    wait_for_job(&fixture, "b", "failed", |job| has_condition(job, "Failed")).await;
    assert_eq!(
        fixture.list_pods().await.len(),
        1,
        "a timed-out Job must have no pods"
    );
    // The Job itself reports only that its deadline has passed.
    fixture
        .wait_for("an event with the cause of the failure", async || {
            let messages = fixture.get_events("b", "SlotTimeout").await;
            messages.iter().any(|it| it.contains("the Job fails"))
        })
        .await;
    let why = fixture.run_sluice("why job/b");
    assert!(why.contains("SlotTimeout: no slots within"), "{why}");
    fixture.wait_for_queue_length("gpu", 0).await;
    fixture.wait_for_holders("gpu", ["a"]).await;
    fixture.finish().await;
}

#[tokio::test]
async fn suspended_job_keeps_its_slots() {
    let fixture = Fixture::with_limit("job-suspended", "gpu", 1).await;
    job(&fixture, "a", slots("gpu"), slow).await;
    started(&fixture, "a").await;
    let suspend = async |suspend: bool| {
        let patch = json!({"spec": {"suspend": suspend}});
        let (jobs, params) = (fixture.api::<Job>(), PatchParams::default());
        jobs.patch("a", &params, &Patch::Merge(patch))
            .await
            .unwrap();
    };
    suspend(true).await;
    let message = fixture.wait_for_event("a", "SlotsKept").await;
    assert!(message.contains("keeps its slots"), "{message}");
    job(&fixture, "b", slots("gpu"), |_| {}).await;
    fixture.wait_for_queue_length("gpu", 1).await;
    fixture.restart_controller().await;
    fixture.wait_for_holders("gpu", ["a"]).await;
    assert_suspended(&fixture, "b").await;
    suspend(false).await;
    delete(&fixture, "a", PropagationPolicy::Foreground).await;
    complete(&fixture, "b").await;
    fixture.finish().await;
}

/// Admission sets `podReplacementPolicy`. This checks that the Job controller then waits in both cases.
#[tokio::test]
async fn stopping_pod_of_a_job_is_not_replaced() {
    let fixture = Fixture::with_limit("job-replaced", "gpu", 1).await;
    job(&fixture, "a", slots("gpu"), slow).await;
    let only_pod = async |what: &str, is_wanted: &dyn Fn(&str, bool) -> bool| {
        let found = std::cell::RefCell::new(String::new());
        let is_found = async || {
            let mut pods = fixture.list_pods().await;
            pods.retain(|pod| !pod.is_terminal());
            assert!(pods.len() <= 1, "two pods use one slot: {pods:?}");
            pods.pop().is_some_and(|pod| {
                let is_running = pod.phase() == "Running";
                found.replace(pod.metadata.name.unwrap());
                is_running && is_wanted(&found.borrow(), pod.metadata.deletion_timestamp.is_some())
            })
        };
        fixture
            .wait_at_most(Duration::from_secs(60), what, is_found)
            .await;
        found.into_inner()
    };
    let first = only_pod("the first pod", &|_, _| true).await;
    fixture.run_kubectl(&format!("delete pod {first} --wait=false"));
    let second = only_pod("the second pod", &|name, _| name != first).await;
    let suspend = async |suspend: bool| {
        let patch = Patch::Merge(json!({"spec": {"suspend": suspend}}));
        let (jobs, params) = (fixture.api::<Job>(), PatchParams::default());
        jobs.patch("a", &params, &patch).await.unwrap();
    };
    suspend(true).await;
    only_pod("the second pod to stop", &|_, is_stopping| is_stopping).await;
    suspend(false).await;
    only_pod("the third pod", &|name, _| name != second).await;
    fixture.finish().await;
}

#[tokio::test]
async fn job_without_pods_gets_an_event() {
    let fixture = Fixture::with_limit("job-podless", "gpu", 1).await;
    let account = |spec: &mut Value| {
        spec["template"]["spec"]["serviceAccountName"] = "nobody".into();
    };
    job(&fixture, "a", slots("gpu"), account).await;
    let message = fixture.wait_for_event("a", "NoPods").await;
    assert!(message.contains("ServiceAccount"), "{message}");
    let why = fixture.run_sluice("why job/a");
    assert!(why.contains("created none of its pods"), "{why}");
    delete(&fixture, "a", PropagationPolicy::Background).await;
    fixture.wait_for_holders("gpu", [""; 0]).await;
    fixture.finish().await;
}

#[tokio::test]
async fn confirmed_limit_does_not_serve_whole_jobs() {
    let fixture = Fixture::new("job-proof").await;
    let spec = json!({"slots": 1, "releasePolicy": "Confirmed"});
    fixture.create_ready_limit_with("gpu", spec).await;
    job(&fixture, "a", slots("gpu"), |_| {}).await;
    let message = fixture.wait_for_event("a", "PodsOnly").await;
    assert!(message.contains("spec.template.metadata"), "{message}");
    assert_suspended(&fixture, "a").await;
    fixture
        .edit_limit("gpu", json!({"releasePolicy": "Presumed"}))
        .await;
    complete(&fixture, "a").await;
    fixture.finish().await;
}

#[tokio::test]
async fn jobs_wait_by_priority_without_using_quota() {
    let fixture = Fixture::builder("job-quota").controllers(2).start().await;
    fixture.create_ready_limit("gpu", 3).await;
    let class = fixture.create_priority_class("urgent", 10).await;
    let quota = json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "few"},
        "spec": {"hard": {"pods": "3"}}});
    fixture.apply_json(quota).await;
    job(&fixture, "first", slots("gpu=3"), slow).await;
    started(&fixture, "first").await;
    let three = |spec: &mut Value| {
        spec["parallelism"] = 3.into();
        spec["completions"] = 3.into();
    };
    for name in ["a", "b", "c", "d"] {
        job(&fixture, name, slots("gpu=3"), three).await;
    }
    let urgent = |spec: &mut Value| {
        slow(spec);
        spec["template"]["spec"]["priorityClassName"] = class.as_str().into();
    };
    job(&fixture, "urgent", slots("gpu=3"), urgent).await;
    fixture.wait_for_queue_length("gpu", 5).await;
    delete(&fixture, "first", PropagationPolicy::Background).await;
    started(&fixture, "urgent").await;
    assert_suspended(&fixture, "a").await;
    delete(&fixture, "urgent", PropagationPolicy::Background).await;
    for name in ["a", "b", "c", "d"] {
        complete(&fixture, name).await;
    }
    fixture.finish().await;
}

#[tokio::test]
async fn newer_job_supersedes_a_waiting_one() {
    let fixture = Fixture::with_limit("job-latest", "gpu", 1).await;
    fixture.create_granted_pod("holder", "gpu").await;
    let annotations = json!({"sluice.dev/slots": "gpu", "sluice.dev/only-latest": "report"});
    job(&fixture, "old", annotations.clone(), |_| {}).await;
    fixture.wait_for_queue_length("gpu", 1).await;
    job(&fixture, "new", annotations, |_| {}).await;
    wait_for_job(&fixture, "old", "failed", |job| {
        has_condition(job, "Failed")
    })
    .await;
    fixture.wait_for_event("old", "Superseded").await;
    assert_suspended(&fixture, "new").await;
    fixture.terminate_pod("holder").await;
    complete(&fixture, "new").await;
    fixture.finish().await;
}

#[tokio::test]
async fn worker_label_comes_from_the_job_or_its_template() {
    let fixture = Fixture::new("job-worker").await;
    fixture
        .create_limit("gpu", json!({"mode": "Paused", "perWorker": {}}))
        .await;
    for name in ["inherits", "overrides"] {
        job(&fixture, name, slots("gpu"), |spec| {
            spec["template"] = fixture.pod("").ungated().worker("Worker-3").template();
        })
        .await;
    }
    fixture.run_kubectl("label job overrides sluice.dev/worker=own");
    fixture.edit_limit("gpu", json!({"mode": "Active"})).await;
    for (name, limit) in [
        ("inherits", "gpu--worker-3-716j0c1"),
        ("overrides", "gpu--own"),
    ] {
        started(&fixture, name).await;
        fixture.wait_for_holders(limit, [name]).await;
    }
    for name in ["inherits", "overrides"] {
        delete(&fixture, name, PropagationPolicy::Background).await;
    }
    fixture.finish().await;
}

mod long {
    use super::*;

    #[tokio::test]
    async fn jobs_are_granted_despite_controller_crashes() {
        for writes in 1..=5 {
            let crash = Fault::CrashAfterWrites(writes);
            let fixture = Fixture::builder("job-crash").fault(crash).start().await;
            let spec = json!({"slots": 8});
            fixture.create_limit("gpu", spec).await;
            for name in ["a", "b", "c"] {
                job(&fixture, name, slots("gpu=4"), |_| {}).await;
            }
            fixture
                .wait_at_most(Duration::from_secs(60), "a crash", async || {
                    fixture.has_crashed()
                })
                .await;
            fixture.clear_controller_faults();
            fixture.restart_controller().await;
            for name in ["a", "b", "c"] {
                complete(&fixture, name).await;
            }
            fixture.wait_for_holders("gpu", [""; 0]).await;
            fixture.finish().await;
        }
    }
}
