//! Runs the commands that `sluice why` suggests for a workload, and checks that it recovers.
//!
//! `why.rs` does the same for a corrected template, and `unhealthy.rs` for stuck holders.

use std::time::Duration;

use serde_json::{Value, json};

use super::output_json;
use crate::support::{Fixture, Output, PodFacts as _, Shell, run_to_exit};

/// Waits until `why` suggests a command that starts with `prefix`, then runs all such commands.
async fn follow(fixture: &Fixture, subject: &str, prefix: &str) {
    let commands = || -> Vec<String> {
        let Output { stdout, .. } =
            run_to_exit(&mut fixture.sluice_command(&format!("why {subject} -o json")));
        let explanation: Value = serde_json::from_str(&stdout).unwrap_or_default();
        let message = explanation["message"].as_str().unwrap_or_default();
        let quoted = message.split('`').skip(1).step_by(2);
        let all = quoted.chain(explanation["command"].as_str());
        all.filter(|it| it.starts_with(prefix))
            .map(str::to_owned)
            .collect()
    };
    fixture
        .wait_for(prefix, async || !commands().is_empty())
        .await;
    let shell = Shell::open(fixture.plane(), fixture.namespace()).await;
    for command in commands() {
        shell.run(&command).await;
    }
}

/// Waits until the workload has this many pods, and all are running.
async fn wait_for_recovery(fixture: &Fixture, count: usize) {
    let has_recovered = async || {
        let pods = fixture.list_pods().await;
        pods.len() == count && pods.iter().all(|it| it.phase() == "Running")
    };
    fixture.wait_for("all pods to run", has_recovered).await;
}

async fn delete(fixture: Fixture, workload: &str) {
    fixture.run_kubectl(&format!("delete {workload}"));
    fixture.wait_for_holders("db", []).await;
    fixture.finish().await;
}

#[tokio::test]
async fn stateful_set_recovers_after_a_later_pod_took_the_slot_of_the_first() {
    let fixture = Fixture::with_limit("advice-ordered", "db", 2).await;
    let mut template = fixture.pod("").slots("db").label("app", "db").template();
    template["spec"]["restartPolicy"] = "Always".into();
    let spec =
        json!({"replicas": 3, "selector": {"matchLabels": {"app": "db"}}, "template": template});
    let set = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"}, "spec": spec});
    fixture.apply_json(set).await;
    fixture.wait_for_held_and_waiting("db", 2, 1).await;
    fixture.run_kubectl("delete pod db-0");
    fixture.wait_for_holders("db", ["db-1", "db-2"]).await;
    follow(&fixture, "sts/db", "kubectl").await;
    wait_for_recovery(&fixture, 2).await;
    fixture.wait_for_holders("db", ["db-0", "db-1"]).await;
    delete(fixture, "statefulset/db").await;
}

#[tokio::test]
async fn deployment_with_too_many_replicas_recovers_either_way() {
    let fixture = Fixture::with_limit("advice-replicas", "db", 1).await;
    fixture
        .create_deployment("web", 2, fixture.pod("").slots("db"))
        .await;
    follow(&fixture, "deploy/web", "sluice set slots").await;
    wait_for_recovery(&fixture, 2).await;
    fixture.run_kubectl("scale deployment/web --replicas=3");
    follow(&fixture, "deploy/web", "kubectl scale").await;
    wait_for_recovery(&fixture, 2).await;
    delete(fixture, "deployment/web").await;
}

#[tokio::test]
async fn rollout_on_a_shared_limit_recovers_either_way() {
    let fixture = Fixture::with_limit("advice-shared", "db", 2).await;
    for name in ["web", "worker"] {
        fixture
            .create_deployment(name, 1, fixture.pod("").slots("db"))
            .await;
    }
    wait_for_recovery(&fixture, 2).await;

    fixture.run_kubectl("set env deployment/web VERSION=2");
    let problem = format!("the rollout of pod {}/web-", fixture.namespace());
    let is_reported = async || {
        // The command reads the whole cluster, which other tests share.
        tokio::time::sleep(Duration::from_secs(5)).await;
        run_to_exit(&mut fixture.bare_sluice_command("check"))
            .stdout
            .contains(&problem)
    };
    fixture
        .wait_for("the deadlock in the check", is_reported)
        .await;
    follow(&fixture, "deploy/web", "kubectl patch").await;
    wait_for_recovery(&fixture, 2).await;

    fixture.run_kubectl("set env deployment/worker VERSION=2");
    follow(&fixture, "deploy/worker", "sluice set slots db 3 ").await;
    wait_for_recovery(&fixture, 2).await;
    delete(fixture, "deployment --all").await;
}

#[tokio::test]
async fn annotation_of_a_job_that_has_no_effect_is_named() {
    let fixture = Fixture::with_limit("advice-misplaced", "db", 1).await;
    let with_request = fixture.pod("").slots("db");
    let with_option = fixture
        .pod("")
        .ungated()
        .annotation("sluice.dev/timeout", "1h");
    for (name, pod, expected) in [
        (
            "split",
            with_request,
            "sluice.dev/locks outside its pod template",
        ),
        (
            "whole",
            with_option,
            "sluice.dev/timeout in its pod template",
        ),
    ] {
        let metadata = json!({"name": name, "annotations": {"sluice.dev/locks": "repo"}});
        let spec = json!({"suspend": name == "whole", "template": pod.template()});
        fixture.apply_json(json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec})).await;
        let why = format!("why job/{name}");
        let is_named = async || {
            run_to_exit(&mut fixture.sluice_command(&why))
                .stdout
                .contains(expected)
        };
        fixture.wait_for(expected, is_named).await;
    }
    fixture.run_kubectl("delete jobs --all");
}

#[tokio::test]
async fn paused_deployment_with_a_corrected_template_recovers_step_by_step() {
    let fixture = Fixture::with_limit("advice-paused", "db", 1).await;
    fixture
        .create_deployment("web", 1, fixture.pod("").slots("typo"))
        .await;
    let has_pod = async || !fixture.list_pods().await.is_empty();
    fixture.wait_for("the first pod", has_pod).await;
    let patch = json!({"spec": {"paused": true, "template": {"metadata": {"annotations": {"sluice.dev/slots": "db"}}}}});
    fixture.run_kubectl(&format!("patch deployment/web -p '{patch}'"));
    follow(&fixture, "deploy/web", "kubectl rollout resume").await;
    wait_for_recovery(&fixture, 1).await;
    fixture.run_kubectl("set env deployment/web VERSION=2");
    follow(&fixture, "deploy/web", "kubectl patch").await;
    let is_updated = async || {
        let pods = fixture.list_pods().await;
        pods.iter()
            .all(|it| it.spec.as_ref().unwrap().containers[0].env.is_some())
    };
    fixture.wait_for("the update", is_updated).await;
    wait_for_recovery(&fixture, 1).await;
    delete(fixture, "deployment/web").await;
}

#[tokio::test]
async fn unfinished_manual_run_of_a_cron_job_is_explained() {
    let fixture = Fixture::with_limit("advice-manual", "db", 0).await;
    let spec = json!({"template": fixture.pod("").slots("db").template()});
    let cron = json!({"schedule": "0 0 1 1 *", "suspend": true, "jobTemplate": {"spec": spec}});
    let cron = json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "load"}, "spec": cron});
    fixture.apply_json(cron).await;
    let uid = fixture.run_kubectl("get cronjob/load -o jsonpath={.metadata.uid}");
    let owner = json!({"apiVersion": "batch/v1", "kind": "CronJob", "name": "load", "uid": uid});
    let metadata = json!({"name": "manual", "ownerReferences": [owner]});
    let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec});
    fixture.apply_json(job).await;
    fixture.wait_for_held_and_waiting("db", 0, 1).await;
    let explanation = output_json(&fixture, "why cronjob/load").to_string();
    assert!(explanation.contains("Job manual"), "{explanation}");
    delete(fixture, "cronjob/load").await;
}
