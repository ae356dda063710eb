//! Tests `sluice run --pod`: a container's command holds its slots for the pod's lifetime, and a
//! restarted container recovers its claim.

use kube::ResourceExt as _;

use crate::cli::column;
use crate::cli::output_json;
use crate::cli::run::no_overlap::liveness_probe;
use crate::cli::run::{IGNORES_SIGTERM, Running, UNTIL_GO, is_alive};
use crate::support::{Fixture, Output, run_to_exit};

/// Starts `sluice run --pod` with a script, as a container of this pod would.
fn start(fixture: &Fixture, uid: &str, script: &str) -> Running {
    let environment = [
        ("SLUICE_POD_NAME", "w"),
        ("SLUICE_POD_UID", uid),
        ("SLUICE_CONTAINER", "main"),
    ];
    Running::start_with(fixture, &environment, "run --pod --slots gpu", script)
}

#[tokio::test]
async fn restarted_container_recovers_its_claim_without_overlap() {
    let fixture = Fixture::with_limit("cli-run-pod", "gpu", 1).await;
    fixture.pod("w").ungated().create().await;
    let uid = fixture.wait_for_running("w").await.uid().unwrap();
    let mut first = start(&fixture, &uid, IGNORES_SIGTERM);
    let pid = first.wait_for_line(&fixture, "pid").await;
    let holders = || output_json(&fixture, "holders gpu");
    let claims = column(&holders(), "uid");
    assert_eq!(claims.len(), 1);
    first.signal("-KILL");
    first.child.wait().unwrap();
    // The container restarts while its previous command is still being killed.
    let script = format!("{}; {UNTIL_GO}", liveness_probe(&pid));
    let restarted = start(&fixture, &uid, &script);
    assert_eq!(restarted.wait_for_line(&fixture, "found").await, "dead");
    assert!(!is_alive(&pid));
    assert_eq!(column(&holders(), "uid"), claims, "the same claim");
    assert_eq!(restarted.unblock_and_wait().0.code(), Some(0));
    fixture.wait_for_holders("gpu", []).await;

    // The pod terminates while the command is still running.
    let third = start(&fixture, &uid, "echo > held; sleep 600");
    third.wait_for_line(&fixture, "held").await;
    fixture.terminate_pod("w").await;
    let (status, _, stderr) = third.wait();
    assert_eq!(status.code(), Some(122));
    assert!(stderr.contains("PodEnded"), "{stderr}");
    fixture.wait_for_holders("gpu", []).await;
    fixture.finish().await;
}

#[tokio::test]
async fn run_with_pod_names_the_missing_variable() {
    let fixture = Fixture::builder("cli-run-no-pod")
        .controllers(0)
        .start()
        .await;
    let mut command = fixture.bare_sluice_command("run --pod --slots gpu -- true");
    command.env("SLUICE_POD_NAME", "w");
    let Output { code, stderr, .. } = run_to_exit(command.env_remove("SLUICE_POD_UID"));
    assert_eq!(code, Some(2), "{stderr}");
    assert!(
        stderr.contains("--pod: failed to identify the pod: SLUICE_POD_UID is not set"),
        "{stderr}"
    );
}
