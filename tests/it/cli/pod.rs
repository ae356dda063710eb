//! Tests `sluice run --pod`: a container's command holds its slots for the pod's lifetime, and a
//! restarted container recovers its claim.

use kube::ResourceExt as _;

use super::column;
use super::json as shown;
use super::no_overlap::finds;
use super::run::{DEAF, Running, UNTIL_GO, lives};
use crate::support::Fixture;
use crate::support::tools::run_to_exit;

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
async fn a_container_that_starts_again_has_its_claim_and_its_former_command_is_dead() {
    let fixture = Fixture::with_limit("cli-run-pod", "gpu", 1).await;
    fixture.pod("w").ungated().create().await;
    let uid = fixture.running("w").await.uid().unwrap();
    let mut first = start(&fixture, &uid, DEAF);
    let pid = first.wrote(&fixture, "pid").await;
    let holders = || shown(&fixture, "holders gpu");
    let claims = column(&holders(), "uid");
    assert_eq!(claims.len(), 1);
    first.signal("-KILL");
    first.child.wait().unwrap();
    // The container starts again while its former command is still being ended.
    let script = format!("{}; {UNTIL_GO}", finds(&pid));
    let again = start(&fixture, &uid, &script);
    assert_eq!(again.wrote(&fixture, "found").await, "dead");
    assert!(!lives(&pid));
    assert_eq!(column(&holders(), "uid"), claims, "the same claim");
    assert_eq!(again.navigate().0.code(), Some(0));
    fixture.holders("gpu", []).await;

    // The pod ends while the command still runs.
    let third = start(&fixture, &uid, "echo > held; sleep 600");
    third.wrote(&fixture, "held").await;
    fixture.end("w").await;
    let (status, _, said) = third.end();
    assert_eq!(status.code(), Some(122));
    assert!(said.contains("PodEnded"), "{said}");
    fixture.holders("gpu", []).await;
    fixture.finish().await;
}

#[tokio::test]
async fn run_with_pod_names_the_variable_that_is_missing() {
    let fixture = Fixture::builder("cli-run-no-pod")
        .controllers(0)
        .start()
        .await;
    let mut command = fixture.sluice_command("run --pod --slots gpu -- true");
    command.env("SLUICE_POD_NAME", "w");
    let (code, _, said) = run_to_exit(command.env_remove("SLUICE_POD_UID"));
    assert_eq!(code, Some(2), "{said}");
    assert!(
        said.contains("--pod: failed to identify the pod: SLUICE_POD_UID is not set"),
        "{said}"
    );
}
