//! Tests `sluice run --pod`: a container's command holds its slots for the pod's lifetime, and a
//! restarted container recovers its claim.

use kube::ResourceExt as _;

use super::column;
use super::json as shown;
use super::no_overlap::finds;
use super::run::{DEAF, Running, UNTIL_GO, lives};
use crate::support::World;
use crate::support::tools::ended;

/// Starts `sluice run --pod` with a script, as a container of this pod would.
fn start(world: &World, uid: &str, script: &str) -> Running {
    let environment = [
        ("SLUICE_POD_NAME", "w"),
        ("SLUICE_POD_UID", uid),
        ("SLUICE_CONTAINER", "main"),
    ];
    Running::start_with(world, &environment, "run --pod --slots gpu", script)
}

#[tokio::test]
async fn a_container_that_starts_again_has_its_claim_and_its_former_command_is_dead() {
    let world = World::with_limit("cli-run-pod", "gpu", 1).await;
    world.pod("w").ungated().create().await;
    let uid = world.running("w").await.uid().unwrap();
    let mut first = start(&world, &uid, DEAF);
    let pid = first.wrote(&world, "pid").await;
    let holders = || shown(&world, "holders gpu");
    let claims = column(&holders(), "uid");
    assert_eq!(claims.len(), 1);
    first.signal("-KILL");
    first.child.wait().unwrap();
    // The container starts again while its former command is still being ended.
    let script = format!("{}; {UNTIL_GO}", finds(&pid));
    let again = start(&world, &uid, &script);
    assert_eq!(again.wrote(&world, "found").await, "dead");
    assert!(!lives(&pid));
    assert_eq!(column(&holders(), "uid"), claims, "the same claim");
    assert_eq!(again.go().0.code(), Some(0));
    world.holders("gpu", []).await;

    // The pod ends while the command still runs.
    let third = start(&world, &uid, "echo > held; sleep 600");
    third.wrote(&world, "held").await;
    world.end("w").await;
    let (status, _, said) = third.end();
    assert_eq!(status.code(), Some(122));
    assert!(said.contains("PodEnded"), "{said}");
    world.holders("gpu", []).await;
    world.finish().await;
}

#[tokio::test]
async fn run_with_pod_names_the_variable_that_is_missing() {
    let world = World::plan("cli-run-no-pod").controllers(0).begin().await;
    let mut command = world.sluice_command("run --pod --slots gpu -- true");
    command.env("SLUICE_POD_NAME", "w");
    let (code, _, said) = ended(command.env_remove("SLUICE_POD_UID"));
    assert_eq!(code, Some(2), "{said}");
    assert!(
        said.contains("--pod: failed to identify the pod: SLUICE_POD_UID is not set"),
        "{said}"
    );
}
