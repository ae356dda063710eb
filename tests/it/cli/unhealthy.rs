//! Tests that `why`, `check` and `holders` report holders that are awaiting proof of termination or
//! cannot start.

use k8s_openapi::api::core::v1::Pod;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use super::json as shown;
use crate::support::tools::ended;
use crate::support::{PodFacts as _, World};

/// Returns the arguments of the `sluice release` that is recommended for a holder of the limit `strict`.
fn release(world: &World, holder: &Pod) -> String {
    format!(
        "release strict -n {} --holder {} --force --reason 'containers have stopped'",
        world.namespace(),
        holder.id()
    )
}

/// Returns the standard output and standard error of a command, whatever its exit code.
fn output(world: &World, line: &str) -> String {
    let (_, out, error) = ended(&mut world.sluice_here(line));
    out + &error
}

#[tokio::test]
async fn a_holder_awaiting_proof_is_reported_with_a_working_fix() {
    let world = World::new("cli-awaiting-proof").await;
    let strict = json!({"slots": 1, "releasePolicy": "Confirmed"});
    world.granting("strict", strict).await;
    let holder = world.pod("a").slots("strict").create().await;
    world.running("a").await;
    world
        .deployment("web", 1, world.pod("web").slots("strict"))
        .await;
    world.waiting("strict", 1).await;
    let fix = release(&world, &holder);
    assert!(!output(&world, "why deploy/web").contains("sluice release"));

    let all_report = |problem: &str| {
        let commands = [
            "why deploy/web",
            "why a",
            "why climit/strict",
            "holders strict",
            "check",
        ];
        for line in commands {
            let text = output(&world, line);
            for part in [problem, "AwaitingProof", &fix] {
                assert!(text.contains(part), "{line}: no {part:?} in {text}");
            }
        }
    };
    let nodes = world.nodes();
    nodes
        .fail_like_pod_gc(world.namespace(), "a")
        .await
        .unwrap();
    all_report("has terminated (Failed) without confirmation");
    assert_eq!(
        shown(&world, "why climit/strict")["reason"],
        "AwaitingProof"
    );

    // A user who cannot read the pod learns nothing about its state.
    let rules =
        json!([{"apiGroups": ["sluice.dev"], "resources": ["*"], "verbs": ["get", "list"]}]);
    let kubeconfig = world.user_who_may(rules).await;
    let mut why = world.sluice_here("why climit/strict");
    let (code, text, notes) = ended(why.env("KUBECONFIG", kubeconfig));
    assert_eq!(code, Some(0), "{notes}");
    assert!(!text.contains("terminated"), "{text}");
    assert!(
        notes.contains("failed to read 1 holder pod: permission denied"),
        "{notes}"
    );

    world
        .edit("a", json!({"metadata": {"finalizers": null}}))
        .await;
    world.delete("a").await;
    world.gone("a").await;
    all_report("no longer exists");

    // The test command already has `-n`.
    world.sluice(&fix.replace(&format!(" -n {}", world.namespace()), ""));
    world.used("strict", 1, 0).await;
    assert!(!output(&world, "check").contains(holder.id()));
    world.finish().await;
}

#[tokio::test]
async fn a_waiter_is_told_that_its_holder_cannot_pull_its_image() {
    let world = World::with_limit("cli-holder-image", "gpu", 1).await;
    // Without a node, no kubelet overwrites the status.
    world.pod("a").slots("gpu").fits_no_node().create().await;
    world.granted("a").await;
    world.pod("b").slots("gpu").create().await;
    world.waiting("gpu", 1).await;
    world.limit("licence", 1).await;
    let pod_ref = json!({"name": "a", "uid": world.get("a").await.id()});
    let claim = world.claim("c").slots("licence", 1);
    claim.with("podRef", pod_ref).create().await;
    world.claim_granted("c").await;
    let container = json!({"name": "main", "image": "none", "imageID": "", "ready": false, "restartCount": 0,
        "state": {"waiting": {"reason": "ImagePullBackOff"}}});
    let status = Patch::Merge(json!({"status": {"containerStatuses": [container]}}));
    let (pods, params) = (world.pods(), PatchParams::default());
    pods.patch_status("a", &params, &status).await.unwrap();
    let why = shown(&world, "why b");
    assert_eq!(why["reason"], "WaitingForSlots");
    let message = why["message"].as_str().unwrap();
    let problem = "and cannot pull its image (ImagePullBackOff)";
    assert!(message.ends_with(problem), "{message}");
    let text = world.sluice("why climit/licence");
    assert!(text.contains("for pod a, which cannot pull"), "{text}");
    world.finish().await;
}
