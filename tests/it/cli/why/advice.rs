//! Follows the commands that `sluice why` suggests, and checks that the wait ends, that the block
//! does not return, and that another holder of the limit is unharmed.
//!
//! `rollouts.rs` does the same for a table of rollouts.

use std::time::Duration;

use serde_json::{Value, json};
use sluice_testenv::Page;

use crate::cli::output_json;
use crate::cli::views::view;
use crate::support::{Fixture, Output, PodFacts as _, Shell, run_to_exit};

/// Returns the message of `why`, and the commands in its output.
fn advice(fixture: &Fixture, subject: &str) -> (String, Vec<String>) {
    let context = fixture.run_kubectl("config current-context");
    let line = format!(
        "why {subject} -o json --kubeconfig {} --context {}",
        fixture.plane().kubeconfig().display(),
        context.trim()
    );
    let Output { stdout, stderr, .. } = run_to_exit(&mut fixture.sluice_command(&line));
    let explanation: Value = serde_json::from_str(&stdout).unwrap_or_default();
    let message = explanation["message"].as_str().unwrap_or(&stderr);
    let quoted = message.split('`').skip(1).step_by(2);
    let commands = quoted.chain(explanation["command"].as_str());
    (message.to_owned(), commands.map(str::to_owned).collect())
}

/// Waits until `why` suggests a command that starts with `prefix`, and runs it in a shell that has
/// no kubeconfig.
async fn follow(fixture: &Fixture, subject: &str, prefix: &str) {
    let find = || {
        let mut commands = advice(fixture, subject).1.into_iter();
        commands.find(|command| command.starts_with(prefix))
    };
    fixture.wait_for(prefix, async || find().is_some()).await;

    let command = find().unwrap();
    assert!(command.contains(" --context "), "{command}");
    let shell = Shell::open(fixture.plane(), fixture.namespace()).await;
    shell
        .run(&format!("KUBECONFIG=/nonexistent {command}"))
        .await;
}

/// Waits until the message of `why` contains `part`, and asserts that it suggests no command.
async fn assert_options(fixture: &Fixture, subject: &str, part: &str) {
    let is_reported = async || advice(fixture, subject).0.contains(part);
    fixture.wait_for(part, is_reported).await;
    let (message, commands) = advice(fixture, subject);
    assert!(commands.is_empty(), "{message}: {commands:?}");
}

/// Waits until `why` names `maxUnavailable` as the cause, and raises it as the manual advises.
async fn raise_max_unavailable(fixture: &Fixture, deployment: &str) {
    assert_options(fixture, deployment, "because maxUnavailable lets no").await;
    let patch = json!({"spec": {"strategy": {"rollingUpdate": {"maxUnavailable": 1}}}});
    fixture.run_kubectl(&format!("patch {deployment} -p '{patch}'"));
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
    assert_options(&fixture, "sts/db", "workloads.md#more-replicas-than-slots").await;
    fixture.run_kubectl("scale statefulset/db --replicas=2");
    assert_options(&fixture, "sts/db", "podManagementPolicy is OrderedReady").await;
    fixture.run_kubectl("delete pod db-2");
    wait_for_recovery(&fixture, 2).await;
    fixture.wait_for_holders("db", ["db-0", "db-1"]).await;
    delete(fixture, "statefulset/db").await;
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

    let neighbour = || fixture.run_kubectl("get pods -l app=worker -o name");
    let before = neighbour();
    let page = Page::open(&mut fixture.sluice_command("ui")).unwrap();
    let attention = async || view(&page, "").await["trouble"].to_string();

    fixture.run_kubectl("set env deployment/web VERSION=2");
    let problem = format!(
        "rollout of Deployment {}/web is blocked",
        fixture.namespace()
    );
    let is_reported = async || {
        // The command reads the whole cluster, which other tests share.
        tokio::time::sleep(Duration::from_secs(5)).await;
        run_to_exit(&mut fixture.bare_sluice_command("check"))
            .stdout
            .contains(&problem)
    };
    fixture
        .wait_for("the rollout in the check", is_reported)
        .await;
    let is_listed = async || attention().await.contains(&problem);
    fixture.wait_for("the rollout on the page", is_listed).await;
    raise_max_unavailable(&fixture, "deploy/web").await;
    wait_for_recovery(&fixture, 2).await;
    let is_empty = async || attention().await == "[]";
    fixture.wait_for("the page to list nothing", is_empty).await;

    fixture.run_kubectl("set env deployment/web VERSION=3");
    fixture.run_kubectl("rollout status deployment/web --timeout=60s");
    assert_eq!(neighbour(), before);

    fixture.run_kubectl("set env deployment/worker VERSION=2");
    assert_options(&fixture, "deploy/worker", "/worker is blocked").await;
    fixture.edit_limit("db", json!({"slots": 3})).await;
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
    let is_reported = async || {
        advice(&fixture, "deploy/web")
            .0
            .contains("resume its paused rollout")
    };
    fixture.wait_for("the paused rollout", is_reported).await;
    fixture.run_kubectl("rollout resume deployment/web");
    wait_for_recovery(&fixture, 1).await;
    fixture.run_kubectl("set env deployment/web VERSION=2");
    raise_max_unavailable(&fixture, "deploy/web").await;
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

mod long {
    use kube::api::{Patch, PatchParams};

    use super::*;

    /// Returns a limit `db` with two slots, of which the pod `neighbour` holds one.
    async fn with_neighbour(prefix: &str) -> Fixture {
        let fixture = Fixture::with_limit(prefix, "db", 2).await;
        fixture.create_granted_pod("neighbour", "db").await;
        fixture.wait_for_running("neighbour").await;
        fixture
    }

    /// Checks the neighbour, and removes all workloads.
    async fn finish(fixture: Fixture) {
        assert_eq!(fixture.get_pod("neighbour").await.phase(), "Running");
        assert!(
            fixture
                .get_limit("db")
                .await
                .holders()
                .contains("neighbour")
        );
        delete(fixture, "cronjobs,jobs,statefulsets,deployments,pods --all").await;
    }

    /// Asserts that the waiting pod `next` starts, and after it another one with the same request.
    async fn assert_unblocked(fixture: &Fixture) {
        let next = fixture.wait_for_running("next").await;
        fixture.terminate_pod("next").await;

        let annotations = next.metadata.annotations.unwrap();
        let mut later = fixture.pod("later");
        for key in ["sluice.dev/slots", "sluice.dev/locks"] {
            if let Some(value) = annotations.get(key) {
                later = later.annotation(key, value);
            }
        }
        later.create().await;
        fixture.wait_for_running("later").await;
    }

    /// Gives the only pod without a node an invalid image, and queues the pod `next` behind it.
    async fn break_holder(fixture: &Fixture) {
        let name =
            || fixture.run_kubectl("get pods -l broken -o jsonpath={.items[*].metadata.name}");
        fixture
            .wait_for("the holder", async || !name().is_empty())
            .await;
        fixture.wait_for_held_and_waiting("db", 2, 0).await;
        fixture
            .wait_for_pod(&name(), "ungated", |pod| !pod.is_gated())
            .await;

        let container = json!({"name": "main", "image": "none", "imageID": "", "ready": false, "restartCount": 0,
            "state": {"waiting": {"reason": "InvalidImageName"}}});
        let status = Patch::Merge(json!({"status": {"containerStatuses": [container]}}));
        let patched = fixture
            .pods()
            .patch_status(&name(), &PatchParams::default(), &status)
            .await;
        patched.unwrap();
        fixture.pod("next").slots("db").create().await;
    }

    #[tokio::test]
    async fn commands_for_a_halted_limit() {
        let cases: [(&[&str], &str); 3] = [
            (&["create x --slots 1", "pause x"], "sluice resume x -n"),
            (
                &["create x --names a", "pause x --name a"],
                "sluice resume x --name a",
            ),
            (
                &["create x --slots 1", "quarantine x"],
                "sluice quarantine x",
            ),
        ];
        let runs = cases.map(async |(setup, prefix)| {
            let fixture = with_neighbour("advice-limit").await;
            for line in setup {
                fixture.run_sluice(line);
            }
            fixture.pod("next").slots("db, x").create().await;

            follow(&fixture, "next", prefix).await;
            assert_unblocked(&fixture).await;
            finish(fixture).await;
        });
        for run in runs {
            run.await;
        }
    }

    /// These commands do what the user has requested, or undo it.
    #[tokio::test]
    async fn commands_in_responses_have_the_stated_effect() {
        let fixture = Fixture::new("advice-responses").await;
        let shell = Shell::open(fixture.plane(), "default").await;
        let follow_output = async |line: &str, prefix: &str| {
            let text = run_to_exit(&mut fixture.sluice_command(line)).to_string();
            let command = text.split('`').find(|part| part.starts_with(prefix));
            shell
                .run(&command.expect(&text).replace("NAMES", "a,b"))
                .await;
        };
        let spec = async |name| fixture.get_limit(name).await.spec().clone();

        follow_output("limits", "sluice create matlab").await;
        fixture.run_sluice("hold matlab --for 1h --id demo");
        follow_output("release demo", "sluice release claim/demo").await;
        fixture.wait_for_holders("matlab", []).await;
        follow_output("delete matlab", "kubectl delete").await;
        assert!(fixture.get_limit_opt("matlab").await.is_none());

        fixture.create_family("gpu", 1).await;
        follow_output("set slots gpu:w 2", "kubectl patch").await;
        assert!(spec("gpu").await["perWorker"]["overrides"]["w"].is_null());
        follow_output("pause gpu:w", "sluice resume").await;
        assert_eq!(spec("gpu").await["pausedWorkers"], json!({}));

        fixture.run_sluice("create env --names a");
        follow_output("set slots env 2", "sluice set names").await;
        assert_eq!(spec("env").await["slotNames"], json!(["a", "b"]));

        let page = Page::open(&mut fixture.sluice_command("ui")).unwrap();
        let shown = view(&page, &format!("limit/{}/env", fixture.namespace())).await;
        let mut changes = shown["changes"].as_array().unwrap().iter();
        let pause = changes
            .find(|change| change[0] == "Pause a slot name")
            .unwrap();
        shell
            .run(&pause[1].as_str().unwrap().replace("NAME", "a"))
            .await;
        assert_eq!(spec("env").await["pausedNames"], json!({"a": "WHY"}));
        fixture.finish().await;
    }

    #[tokio::test]
    async fn stuck_pod_is_deleted() {
        let fixture = with_neighbour("advice-stuck-pod").await;
        let pod = fixture.pod("broken").slots("db").label("broken", "true");
        pod.fits_no_node().create().await;
        break_holder(&fixture).await;
        follow(&fixture, "next", "kubectl delete pod broken").await;
        assert_unblocked(&fixture).await;
        finish(fixture).await;
    }

    #[tokio::test]
    async fn stuck_whole_job_is_deleted() {
        let fixture = with_neighbour("advice-stuck-whole").await;
        let pod = fixture
            .pod("")
            .ungated()
            .label("broken", "true")
            .fits_no_node();
        let metadata = json!({"name": "broken", "labels": {"sluice.dev/managed": "true"}, "annotations": {"sluice.dev/slots": "db"}});
        let spec = json!({"suspend": true, "template": pod.template()});
        fixture.apply_json(json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec})).await;
        break_holder(&fixture).await;

        let pod = fixture.run_kubectl("get pods -l broken -o name");
        let text = fixture.run_sluice(&format!("why {}", pod.trim()));
        assert!(text.contains("belongs to the whole Job broken"), "{text}");
        follow(&fixture, "next", "kubectl delete job broken").await;
        assert_unblocked(&fixture).await;
        finish(fixture).await;
    }

    #[tokio::test]
    async fn stuck_pod_of_a_job_leads_to_that_job() {
        let fixture = with_neighbour("advice-stuck-job").await;
        let pod = fixture.pod("").slots("db").label("broken", "true");
        fixture.create_job("broken", 1, pod.fits_no_node()).await;
        break_holder(&fixture).await;
        assert_options(
            &fixture,
            "next",
            "delete Job broken, which stops all its pods",
        )
        .await;
        fixture.run_kubectl("delete job broken");
        assert_unblocked(&fixture).await;
        finish(fixture).await;
    }

    #[tokio::test]
    async fn stuck_pod_of_a_deployment_is_deleted() {
        let fixture = with_neighbour("advice-stuck-service").await;
        let pod = fixture.pod("").slots("db").label("broken", "true");
        fixture
            .create_deployment("broken", 1, pod.fits_no_node())
            .await;
        break_holder(&fixture).await;
        assert_options(&fixture, "next", "delete the pod, which stops its work").await;
        fixture.run_kubectl("delete pod -l broken");
        fixture.wait_for_running("next").await;
        finish(fixture).await;
    }

    #[tokio::test]
    async fn holder_without_proof_of_termination_is_released() {
        let fixture = with_neighbour("advice-proof").await;
        fixture
            .edit_limit("db", json!({"releasePolicy": "Confirmed"}))
            .await;
        fixture.create_granted_pod("lost", "db").await;
        fixture.wait_for_running("lost").await;
        fixture.pod("next").slots("db").create().await;
        let failed = fixture
            .nodes()
            .fail_like_pod_gc(fixture.namespace(), "lost");
        failed.await.unwrap();

        follow(&fixture, "next", "sluice release db").await;
        assert_unblocked(&fixture).await;
        finish(fixture).await;
    }

    #[tokio::test]
    async fn requests_from_a_corrected_template_are_deleted() {
        let fixture = with_neighbour("advice-template").await;
        let apply = async |slots: &str| {
            let mut template = fixture.pod("").slots(slots).label("app", "db").template();
            let spec = json!({"schedule": "0 0 1 1 *", "suspend": true, "jobTemplate": {"spec": {"template": template}}});
            fixture.apply_json(json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "load"}, "spec": spec})).await;
            template["spec"]["restartPolicy"] = "Always".into();
            let spec = json!({"selector": {"matchLabels": {"app": "db"}}, "template": template});
            fixture.apply_json(json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"}, "spec": spec})).await;
        };
        apply("db=3").await;
        fixture.run_kubectl("create job first --from=cronjob/load");
        fixture.wait_for_queue_length("db", 2).await;

        apply("db").await;
        follow(&fixture, "sts/db", "kubectl delete pod db-0").await;
        follow(&fixture, "cronjob/load", "kubectl delete job first").await;
        fixture.wait_for_holders("db", ["db-0", "neighbour"]).await;

        // The next run waits normally, so another edit is no reason to delete it.
        fixture.run_kubectl("create job second --from=cronjob/load");
        let patch = json!({"spec": {"jobTemplate": {"spec": {"template": {"metadata": {"annotations": {"sluice.dev/priority": "-10"}}}}}}});
        fixture.run_kubectl(&format!("patch cronjob/load -p '{patch}'"));
        assert_options(&fixture, "cronjob/load", "applies only to later runs").await;
        fixture.run_kubectl("delete statefulset db");
        wait_for_recovery(&fixture, 2).await;
        finish(fixture).await;
    }

    #[tokio::test]
    async fn suspended_job_with_a_request_in_its_template_is_resumed() {
        let fixture = with_neighbour("advice-suspended").await;
        let spec = json!({"suspend": true, "template": fixture.pod("").slots("db").template()});
        fixture.apply_json(json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "load"}, "spec": spec})).await;
        follow(&fixture, "job/load", "kubectl patch job load").await;
        wait_for_recovery(&fixture, 2).await;
        fixture.wait_for_held_and_waiting("db", 2, 0).await;
        finish(fixture).await;
    }

    #[tokio::test]
    async fn rollout_names_the_workload_that_would_take_its_slot() {
        let fixture = Fixture::with_limit("advice-rival", "db", 2).await;
        let create = async |name| {
            fixture
                .create_deployment(name, 1, fixture.pod("").slots("db"))
                .await
        };
        create("web").await;
        create("worker").await;
        wait_for_recovery(&fixture, 2).await;

        fixture.run_kubectl("scale deployment/worker --replicas=2");
        fixture.wait_for_queue_length("db", 1).await;
        fixture.run_kubectl("set env deployment/web VERSION=2");
        let ahead = "free capacity: 1 pod of Deployment worker";
        assert_options(&fixture, "deploy/web", ahead).await;
        fixture.run_kubectl("scale deployment/worker --replicas=1");
        raise_max_unavailable(&fixture, "deploy/web").await;
        fixture.run_kubectl("rollout status deployment/web --timeout=60s");
        wait_for_recovery(&fixture, 2).await;
        delete(fixture, "deployment --all").await;
    }
}
