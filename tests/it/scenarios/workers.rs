//! Tests the names and settings of workers, as kubectl and the CLI present them.

use serde_json::json;

use crate::support::{Fixture, Output, run_to_exit};

const BIG_CO: &str = "gpu--big-co-4322f781";

#[tokio::test]
async fn original_name_is_accepted_and_displayed() {
    let fixture = Fixture::new("worker-names").await;
    fixture.run_sluice("create gpu --names 0..3 --slots 1 --per-worker --override big_co=3");
    fixture.run_sluice("pause gpu:big_co --name 0");
    fixture
        .wait_for_limit("gpu", "reconciled", |it| {
            it.number("observedGeneration") == 2
        })
        .await;
    let workers = ["big_co", "big-co", "Big_co", "big--co"];
    for (index, worker) in workers.into_iter().enumerate() {
        let name = format!("p{index}");
        fixture
            .pod(&name)
            .slots("gpu")
            .worker(worker)
            .create()
            .await;
        fixture.wait_for_granted(&name).await;
    }
    let names =
        fixture.run_sluice("run --slots gpu --worker big_co -- printenv SLUICE_SLOT_NAMES_GPU");
    assert_eq!(names.trim(), "2");
    fixture
        .claim("c")
        .worker_slots("gpu", "big_co", 1)
        .create()
        .await;
    fixture.wait_for_holders(BIG_CO, ["p0", "c"]).await;
    fixture
        .pod("late")
        .slots("gpu")
        .worker("big_co")
        .create()
        .await;
    fixture.wait_for_held_and_waiting("gpu", 5, 1).await;
    for view in [
        "limits",
        "get gpu",
        "get gpu:big_co",
        "holders gpu",
        "queue gpu",
        "why late",
    ] {
        let text = fixture.run_sluice(view);
        assert!(
            text.contains("big_co") && !text.contains(":big-co-"),
            "{view}: {text}"
        );
    }
    let row = fixture.run_kubectl("get climit -l sluice.dev/worker=big_co -o wide --no-headers");
    assert!(
        row.starts_with(BIG_CO) && row.trim().ends_with(" big_co"),
        "{row}"
    );
    fixture.run_sluice("resume gpu:big_co --name 0");
    fixture.wait_for_granted("late").await;
    fixture.finish().await;
}

#[tokio::test]
async fn command_finds_its_worker_and_reports_a_full_family() {
    let fixture = Fixture::with_limit("worker-command", "plain", 1).await;
    fixture
        .create_limit("gpu", json!({"perWorker": {"maxWorkers": 1}}))
        .await;
    fixture.pod("a").slots("gpu").worker("w").create().await;
    fixture.wait_for_granted("a").await;
    let run = |options: &str| {
        let mut command = fixture.sluice_command(&format!("run {options} -- true"));
        let Output { code, stderr, .. } = run_to_exit(command.env("SLUICE_WORKER", "big_co"));
        (code == Some(0), stderr)
    };
    let (succeeded, stderr) = run("--slots plain");
    assert!(succeeded && !stderr.contains("worker"), "{stderr}");
    for timeout in ["0", "4s"] {
        let (succeeded, stderr) = run(&format!("--slots gpu --timeout {timeout}"));
        assert!(!succeeded && stderr.contains("maxWorkers"), "{stderr}");
        assert!(!stderr.contains("does not exist"), "{stderr}");
    }
    fixture.terminate_pod("a").await;
    let (succeeded, stderr) = run("--slots gpu,plain --timeout 60s");
    assert!(succeeded, "{stderr}");
    assert!(fixture.get_limit_opt(BIG_CO).await.is_some());
    fixture.finish().await;
}

#[tokio::test]
async fn setting_applies_or_is_reported() {
    let fixture = Fixture::new("worker-settings").await;
    let family = json!({"slots": 2, "perWorker": {"overrides": {"gpu:w": 1}}});
    fixture.create_limit("gpu", family).await;
    let warning = fixture.wait_for_event("gpu", "UnmatchedSetting").await;
    assert!(warning.contains("\"gpu:w\""), "{warning}");
    let Output {
        stdout: findings, ..
    } = run_to_exit(&mut fixture.sluice_command("check"));
    assert!(findings.contains(&warning), "{findings}");

    fixture.pod("a").slots("gpu").worker("w").create().await;
    fixture.wait_for_granted("a").await;
    fixture
        .edit_limit("gpu--w", json!({"mode": "Paused", "slots": 1}))
        .await;
    let advice = fixture.wait_for_event("gpu--w", "EditReverted").await;
    assert!(advice.contains("sluice pause gpu:w "), "{advice}");
    fixture.pod("b").slots("gpu").worker("w").create().await;
    fixture.wait_for_queue_length("gpu--w", 1).await;
    // The override equals the family's count, and must still replace the manual one.
    fixture.run_sluice("set slots gpu:w 2");
    fixture.wait_for_granted("b").await;
    fixture.finish().await;
}
