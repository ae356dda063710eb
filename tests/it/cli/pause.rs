//! Tests the maintenance of a worker or limit: `sluice pause` with `--reason` and `--wait`, and
//! `sluice resume`.

use serde_json::{Value, json};
use sluice::api::names;

use super::http_proxy::{Fault, HttpProxy};
use crate::chart::helm::Helm;
use crate::support::{Fixture, Output, ProxyResponse, run_async, run_to_exit};

/// The exit code of `--wait` if its timeout expires.
const TIMED_OUT: Option<i32> = Some(124);

fn sluice(fixture: &Fixture, line: &str) -> Output {
    run_to_exit(&mut fixture.sluice_command(line))
}

#[track_caller]
fn assert_contains(text: &str, expected: &str) {
    assert!(text.contains(expected), "expected {expected:?} in:\n{text}");
}

/// Checks that the drain of `key` is incomplete, and returns the error.
fn assert_not_drained(fixture: &Fixture, key: &str) -> String {
    let output = sluice(fixture, &format!("pause {key} --wait --timeout 1s"));
    assert_eq!(output.code, TIMED_OUT, "{output}");
    output.stderr
}

async fn create_pod(fixture: &Fixture, name: &str, worker: &str) {
    fixture.pod(name).slots("gpu").worker(worker).create().await;
}

async fn run_pod(fixture: &Fixture, name: &str, worker: &str) {
    create_pod(fixture, name, worker).await;
    fixture.wait_for_running(name).await;
}

/// Checks that a new pod on `worker` waits because of a pause, and returns the event's message.
async fn assert_paused(fixture: &Fixture, pod: &str, worker: &str) -> String {
    create_pod(fixture, pod, worker).await;
    let message = fixture.wait_for_event(pod, "LimitPaused").await;
    fixture.assert_gated(pod).await;
    message
}

#[tokio::test]
async fn drain_beside_a_backlog_starts_nothing_on_its_worker_and_delays_no_other() {
    let fixture = Fixture::new("cli-drain").await;
    let spec = json!({"slots": 1, "order": "Strict", "perWorker": {"maxWorkers": 2}});
    fixture.create_limit("gpu", spec).await;
    // The backlog also needs this limit, so its reservation would block the other workers.
    let shared = json!({"slots": 2, "order": "Strict"});
    fixture.create_ready_limit_with("db", shared).await;
    let create = async |name, worker| {
        fixture
            .pod(name)
            .slots("gpu, db")
            .worker(worker)
            .create()
            .await
    };
    create("holder", "w1").await;
    fixture.wait_for_running("holder").await;
    let backlog = ["b1", "b2", "b3"];
    for name in backlog {
        create(name, "w1").await;
    }
    fixture.wait_for_queue_length("gpu--w1", 3).await;

    let command = fixture.sluice_command("pause gpu:w1 --reason 'new driver' --wait --timeout 10m");
    let drain = tokio::spawn(run_async(command));
    let event = fixture.wait_for_event("b1", "LimitPaused").await;
    assert_contains(&event, "\"new driver\"");
    assert_contains(&event, "`sluice resume gpu:w1 -n");
    create("other", "w2").await;
    fixture.wait_for_running("other").await;
    assert!(!drain.is_finished());

    fixture.terminate_pod("holder").await;
    fixture
        .wait_for("the drain to finish", async || drain.is_finished())
        .await;
    let output = drain.await.unwrap().expect_success("pause --wait");
    assert_contains(&output, "(1 held)");
    assert_contains(&output, "is drained");
    // The backlog does not occupy the second of the two workers.
    create("third", "w3").await;
    fixture.wait_for_running("third").await;
    for name in backlog {
        fixture.assert_gated(name).await;
    }

    for line in [
        "get gpu",
        "get gpu:w1",
        "why climit/gpu",
        "why climit/gpu:w1",
        "why b2",
        "check",
    ] {
        let text = sluice(&fixture, line).text();
        assert_contains(&text, "is paused (\"new driver\") (since ");
        assert_contains(&text, "sluice resume gpu:w1 -n");
    }
    assert!(!fixture.run_sluice("get gpu:w2").contains("paused"));
    let series = format!(
        "sluice_mode_timestamp_seconds{{kind=\"limit\",namespace=\"{}\",name=\"gpu--w1\",mode=\"Paused\"}}",
        fixture.namespace()
    );
    fixture.wait_for_metric(&series).await;
    assert_eq!(fixture.controllers()[0].metric("sluice_stuck_requests"), 0);

    fixture.terminate_pod("third").await;
    assert_contains(&fixture.run_sluice("resume gpu:w1"), "is resumed");
    fixture.wait_for_holders("gpu--w1", ["b1"]).await;
    fixture
        .wait_for("the record of the pause to end", async || {
            let family = fixture.get_limit("gpu").await;
            family.status()["pausedWorkers"].is_null()
                && fixture.controllers()[0].metric(&series) == 0
        })
        .await;
    fixture.finish().await;
}

#[tokio::test]
async fn worker_without_a_limit_is_paused_by_its_own_name() {
    let fixture = Fixture::new("cli-drain-idle").await;
    fixture.create_family("gpu", 1).await;
    let output = sluice(
        &fixture,
        "pause gpu:Big_co --reason fan --wait --timeout 5m",
    );
    assert_contains(&output.stderr, "worker Big_co has no limit at the moment");
    assert_contains(&output.expect_success("pause --wait"), "is drained");
    assert_paused(&fixture, "a", "Big_co").await;
    assert_eq!(fixture.list_limits().await.len(), 1);

    let paused = async || fixture.get_limit("gpu").await.spec()["pausedWorkers"].clone();
    assert_contains(&fixture.run_sluice("pause gpu:Big_co"), "is already paused");
    assert_eq!(paused().await, json!({"Big_co": "fan"}));
    let replaced = sluice(&fixture, "pause gpu:Big_co --reason disk");
    assert_contains(&replaced.stderr, "which was \"fan\"");
    assert_eq!(paused().await, json!({"Big_co": "disk"}));

    // Resuming the family leaves the worker paused, and a worker cannot leave its family's pause.
    fixture.run_sluice("pause gpu");
    let error = fixture.assert_sluice_fails("resume gpu:w2");
    assert_contains(&error, "`sluice resume gpu -n");
    assert_contains(
        &sluice(&fixture, "resume gpu").stderr,
        "worker Big_co is paused",
    );
    assert_contains(&fixture.run_sluice("resume gpu:w2"), "is not paused");
    fixture.assert_gated("a").await;

    // A manifest can list the worker a second time, by its key segment.
    let segment = sluice::api::worker::segment("Big_co").unwrap();
    fixture
        .edit_limit("gpu", json!({"pausedWorkers": {&*segment: ""}}))
        .await;
    fixture.run_sluice("resume gpu:Big_co");
    fixture.wait_for_granted("a").await;
    fixture.finish().await;
}

#[tokio::test]
async fn other_spelling_of_a_busy_machine_is_not_paused() {
    let fixture = Fixture::new("cli-drain-similar").await;
    let spec = json!({"slots": 1, "slotNames": ["0"], "perWorker": {}});
    fixture.create_limit("gpu", spec).await;
    run_pod(&fixture, "a", "node-1.example.com").await;
    run_pod(&fixture, "b", "GPU_2").await;

    for (arguments, active) in [
        ("node-1 --wait --timeout 5m", "node-1.example.com"),
        ("node-1 --name 0", "node-1.example.com"),
        ("gpu_2", "GPU_2"),
        ("gpu_2.example.com", "GPU_2"),
    ] {
        let error = fixture.assert_sluice_fails(&format!("pause gpu:{arguments}"));
        assert_contains(&error, &format!("the active worker {active} differs"));
    }
    let family = fixture.get_limit("gpu").await;
    assert!(family.spec()["pausedWorkers"].is_null() && family.spec()["pausedNames"].is_null());

    let unrelated = fixture.run_sluice("pause gpu:node-10 --wait --timeout 5m");
    assert_contains(&unrelated, "is drained");
    let similar = json!({"pausedWorkers": {"node-1": ""}});
    fixture.edit_limit("gpu", similar).await;
    assert_contains(&fixture.run_sluice("resume gpu:node-1"), "is resumed");
    fixture.finish().await;
}

#[tokio::test]
async fn pause_that_replaces_a_reason_prints_the_previous_one() {
    let fixture = Fixture::new("cli-drain-reason").await;
    let spec = json!({"slots": 1, "slotNames": ["amber"]});
    fixture.create_ready_limit_with("staging", spec).await;

    for target in ["staging --name amber", "staging"] {
        let pause = |flags: &str| sluice(&fixture, &format!("pause {target} {flags}")).text();
        for flags in ["--reason disk", "--reason disk", ""] {
            assert!(!pause(flags).contains("replaced"), "{target} {flags}");
        }
        assert_contains(&pause("--reason nightly"), "which was \"disk\"");
    }
    fixture.finish().await;
}

#[tokio::test]
async fn wait_retries_its_first_read() {
    let fixture = Fixture::with_limit("cli-drain-retry", "gpu", 1).await;
    let proxy = HttpProxy::start(&fixture);
    proxy.faults().once = Some((0, Fault::Replaced(ProxyResponse::Unavailable)));

    let drain = run_async(proxy.sluice(&fixture, "pause gpu --wait --timeout 5m")).await;
    assert_contains(&drain.expect_success("pause --wait"), "is drained");
    fixture.finish().await;
}

#[tokio::test]
async fn pause_and_holder_survive_the_deletion_of_the_workers_limit() {
    let fixture = Fixture::new("cli-drain-deleted").await;
    fixture.create_family("gpu", 2).await;
    run_pod(&fixture, "a", "w1").await;
    let output = sluice(&fixture, "pause gpu:w1");
    assert!(!output.stderr.contains("has no limit"), "{output}");
    assert_paused(&fixture, "b", "w1").await;

    // Without a controller, the limit stays absent although its holder is running.
    fixture.kill_controllers();
    fixture.delete_limit("gpu--w1").await;
    assert_not_drained(&fixture, "gpu:w1");
    fixture.start_controller();
    fixture.wait_for_holders("gpu--w1", ["a"]).await;
    assert_contains(&assert_not_drained(&fixture, "gpu:w1"), "/a)");

    fixture.terminate_pod("a").await;
    fixture.run_sluice("pause gpu:w1 --wait --timeout 5m");
    fixture.assert_gated("b").await;
    fixture.finish().await;
}

fn family_manifest(slots: i32) -> Value {
    json!({
        "apiVersion": names::API_VERSION, "kind": "ConcurrencyLimit", "metadata": {"name": "gpu"},
        "spec": {"slots": slots, "perWorker": {"overrides": {"w1": slots}}},
    })
}

#[tokio::test]
async fn pause_survives_kubectl_apply_and_helm_upgrade() {
    let fixture = Fixture::builder("cli-drain-apply")
        .namespaces(3)
        .start()
        .await;
    let chart = tempfile::tempdir().unwrap();
    let metadata = json!({"apiVersion": "v2", "name": "gpu", "version": "1.0.0"});
    std::fs::write(chart.path().join("Chart.yaml"), metadata.to_string()).unwrap();
    std::fs::create_dir(chart.path().join("templates")).unwrap();
    let manifest = chart.path().join("templates/gpu.yaml");
    let helm = Helm::on(fixture.plane()).await;

    for (index, tool) in ["apply", "apply --server-side", "helm"]
        .into_iter()
        .enumerate()
    {
        let team = fixture.nth_namespace(index);
        let deploy = async |slots| {
            std::fs::write(&manifest, family_manifest(slots).to_string()).unwrap();
            if tool == "helm" {
                let chart = chart.path().to_str().unwrap();
                let upgrade = ["upgrade", "--install", "gpu", chart, "-n", team.namespace()];
                helm.run(&upgrade).await.unwrap();
            } else {
                team.run_kubectl(&format!("{tool} -f {}", manifest.display()));
            }
        };
        deploy(1).await;
        team.run_sluice("pause gpu:w1 --reason fan");
        deploy(2).await;

        let family = team.get_limit("gpu").await;
        assert_eq!(family.spec()["slots"], 2, "{tool}");
        assert_eq!(
            family.spec()["pausedWorkers"],
            json!({"w1": "fan"}),
            "{tool}"
        );
        team.pod("a").slots("gpu").worker("w1").create().await;
        team.wait_for_event("a", "LimitPaused").await;
    }
    fixture.finish().await;
}

#[tokio::test]
async fn observed_generation_of_an_older_controller_is_no_acknowledgement() {
    let fixture = Fixture::new("cli-drain-older").await;
    fixture.create_family("gpu", 1).await;
    fixture.run_sluice("pause gpu:w1 --wait --timeout 5m");
    fixture.kill_controllers();
    fixture.run_sluice("resume gpu:w1");
    assert_contains(
        &assert_not_drained(&fixture, "gpu:w1"),
        "has not acknowledged",
    );

    // An older controller copies `status.pausedWorkers`, which lists this worker, as an unknown field.
    let family = fixture.get_limit("gpu").await;
    assert!(family.status()["pausedWorkers"]["since"]["w1"].is_string());
    let status = json!({"observedGeneration": family.object().metadata.generation});
    fixture.patch_limit_status("gpu", status).await;
    assert_contains(
        &assert_not_drained(&fixture, "gpu:w1"),
        "upgrade the controller",
    );

    fixture.start_controller();
    fixture.run_sluice("pause gpu:w1 --wait --timeout 5m");
    fixture.finish().await;
}

#[tokio::test]
async fn limit_lock_and_family_are_drained_with_a_reason() {
    let fixture = Fixture::new("cli-drain-limit").await;
    fixture.create_ready_limit("db", 2).await;
    fixture.create_ready_lock("door").await;
    fixture.create_family("gpu", 1).await;
    let holder = fixture.pod("a").slots("db, gpu").locks("door").worker("w1");
    holder.create().await;
    fixture.wait_for_running("a").await;

    let keys = ["climit/db", "lock/door", "climit/gpu"];
    for key in keys {
        fixture.run_sluice(&format!("pause {key} --reason backup"));
        assert_contains(&assert_not_drained(&fixture, key), "it has 1 holder (pod ");
        for command in ["get", "why"] {
            let text = fixture.run_sluice(&format!("{command} {key}"));
            assert_contains(&text, "is paused (\"backup\")");
        }
    }
    assert_contains(&assert_paused(&fixture, "b", "w1").await, "\"backup\"");
    fixture.terminate_pod("a").await;
    for key in keys {
        let output = fixture.run_sluice(&format!("pause {key} --wait --timeout 5m"));
        assert_contains(&output, "is drained");
    }

    // A later pause does not inherit a reason, however the previous one ended.
    fixture.edit_limit("db", json!({"mode": "Active"})).await;
    fixture.run_sluice("pause db");
    assert_eq!(
        fixture.get_limit("db").await.spec().get("pauseReason"),
        None
    );
    fixture.run_sluice("resume lock/door");
    assert_eq!(
        fixture.get_lock("door").await.spec().get("pauseReason"),
        None
    );
    fixture.finish().await;
}

#[tokio::test]
async fn wait_fails_if_the_worker_is_resumed() {
    let fixture = Fixture::new("cli-drain-resumed").await;
    fixture.create_family("gpu", 1).await;
    run_pod(&fixture, "a", "w1").await;
    let drain = tokio::spawn(run_async(
        fixture.sluice_command("pause gpu:w1 --wait --timeout 10m"),
    ));
    fixture
        .wait_for_limit("gpu--w1", "paused", |limit| {
            limit.spec()["mode"] == "Paused"
        })
        .await;

    fixture.run_sluice("resume gpu:w1");
    fixture
        .wait_for("the drain to fail", async || drain.is_finished())
        .await;
    let output = drain.await.unwrap();
    assert_eq!(output.code, Some(1), "{output}");
    assert_contains(&output.stderr, "it is no longer paused");
    fixture.finish().await;
}

#[tokio::test]
async fn pause_that_cannot_work_is_rejected() {
    let fixture = Fixture::new("cli-drain-rejected").await;
    let spec = json!({"mode": "Disabled", "perWorker": {}});
    fixture.create_limit("gpu", spec).await;
    let long = format!("pause gpu --reason {}", "x".repeat(201));
    for (line, expected) in [
        ("pause gpu:w1", "the family is Disabled"),
        ("pause cpu:w1", "does not exist"),
        ("pause gpu --timeout 1s", "--wait"),
        ("pause gpu --name a --wait", "cannot be used with"),
        (&long, "at most 200 characters"),
    ] {
        assert_contains(&fixture.assert_sluice_fails(line), expected);
    }
    let family = fixture.get_limit("gpu").await;
    assert_eq!(family.object().metadata.generation, Some(1));
    fixture.finish().await;
}
