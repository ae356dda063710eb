//! Tests that `why`, `check`, `holders` and `release` report holders that are stuck or are awaiting
//! proof of termination.

use k8s_openapi::api::core::v1::Pod;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use crate::cli::output_json;
use crate::support::{Fixture, Output, PodFacts as _, run_to_exit};

/// Returns the arguments of the `sluice release` that is recommended for a holder of the limit `strict`.
fn release(fixture: &Fixture, holder: &Pod) -> String {
    format!(
        "release strict -n {} --holder {} --force --reason 'containers have stopped'",
        fixture.namespace(),
        holder.id()
    )
}

/// Returns the standard output and standard error of a command, whatever its exit code.
fn output(fixture: &Fixture, line: &str) -> String {
    let Output {
        stdout: out,
        stderr: error,
        ..
    } = run_to_exit(&mut fixture.sluice_command(line));
    out + &error
}

#[tokio::test]
async fn holder_awaiting_proof_is_reported_with_a_working_fix() {
    let fixture = Fixture::new("cli-awaiting-proof").await;
    let strict = json!({"slots": 1, "releasePolicy": "Confirmed"});
    fixture.create_ready_limit_with("strict", strict).await;
    let holder = fixture.pod("a").slots("strict").create().await;
    fixture.wait_for_running("a").await;
    fixture
        .create_deployment("web", 1, fixture.pod("web").slots("strict"))
        .await;
    fixture.wait_for_queue_length("strict", 1).await;
    let fix = release(&fixture, &holder);
    assert!(
        !fixture
            .run_sluice("why deploy/web")
            .contains("sluice release")
    );

    let all_report = |problem: &str| {
        let commands = [
            "why deploy/web",
            "why a",
            "why climit/strict",
            "holders strict",
            "check",
        ];
        for line in commands {
            let text = output(&fixture, line);
            for part in [problem, "AwaitingProof", &fix] {
                assert!(text.contains(part), "{line}: no {part:?} in {text}");
            }
        }
    };
    let nodes = fixture.nodes();
    nodes
        .fail_like_pod_gc(fixture.namespace(), "a")
        .await
        .unwrap();
    all_report("has terminated (Failed) without confirmation");
    assert_eq!(
        output_json(&fixture, "why climit/strict")["reason"],
        "AwaitingProof"
    );

    // A user who cannot read the pod learns nothing about its state.
    let rules =
        json!([{"apiGroups": ["sluice.dev"], "resources": ["*"], "verbs": ["get", "list"]}]);
    let kubeconfig = fixture.create_user_with_rules(rules).await;
    let mut why = fixture.sluice_command("why climit/strict");
    let Output {
        code,
        stdout: text,
        stderr: notes,
    } = run_to_exit(why.env("KUBECONFIG", kubeconfig));
    assert_eq!(code, Some(0), "{notes}");
    assert!(!text.contains("terminated"), "{text}");
    assert!(
        notes.contains("failed to read 1 holder pod: permission denied"),
        "{notes}"
    );

    fixture
        .patch_pod("a", json!({"metadata": {"finalizers": null}}))
        .await;
    fixture.delete_pod("a").await;
    fixture.wait_for_pod_deleted("a").await;
    all_report("no longer exists");

    // The test command already has `-n`.
    fixture.run_sluice(&fix.replace(&format!(" -n {}", fixture.namespace()), ""));
    fixture.wait_for_held_and_waiting("strict", 1, 0).await;
    // The check fails, because the shared control plane has no admission policies.
    let check = run_to_exit(&mut fixture.sluice_command("check"));
    assert_eq!(check.code, Some(1), "{check}");
    assert!(check.stdout.contains("limits"), "{check}");
    assert!(!check.to_string().contains(holder.id()), "{check}");
    fixture.finish().await;
}

#[tokio::test]
async fn why_reports_a_holders_image_pull_failure() {
    let fixture = Fixture::with_limit("cli-holder-image", "gpu", 1).await;
    // Without a node, no kubelet overwrites the status.
    fixture.pod("a").slots("gpu").fits_no_node().create().await;
    fixture.wait_for_granted("a").await;
    fixture.pod("b").slots("gpu").create().await;
    fixture.wait_for_queue_length("gpu", 1).await;
    let is_described = async || output(&fixture, "why b").contains("cannot be scheduled yet");
    fixture.wait_for("the holder's state", is_described).await;
    assert!(!output(&fixture, "why b").contains("kubectl delete"));
    let cause = fixture.run_kubectl("get pod a -o jsonpath={.status.conditions[0].message}");
    let text = output(&fixture, "why a");
    assert_eq!(text.matches(&cause).count(), 1, "{cause}: {text}");
    fixture.create_ready_limit("licence", 1).await;
    let pod_ref = json!({"name": "a", "uid": fixture.get_pod("a").await.id()});
    let claim = fixture.claim("c").slots("licence", 1);
    claim.with("podRef", pod_ref).create().await;
    fixture.wait_for_claim_granted("c").await;
    let container = json!({"name": "main", "image": "none", "imageID": "", "ready": false, "restartCount": 0,
        "state": {"waiting": {"reason": "InvalidImageName"}}});
    let status = Patch::Merge(json!({"status": {"containerStatuses": [container]}}));
    let (pods, params) = (fixture.pods(), PatchParams::default());
    pods.patch_status("a", &params, &status).await.unwrap();
    let why = output_json(&fixture, "why b");
    assert_eq!(why["reason"], "WaitingForSlots");
    let message = why["message"].as_str().unwrap();
    let problem = format!(
        "and cannot pull its image (InvalidImageName): fix the cause, or discard the unfinished work with `kubectl delete pod a -n {}`",
        fixture.namespace()
    );
    assert!(message.ends_with(&problem), "{message}");
    let text = fixture.run_sluice("why climit/licence");
    assert!(text.contains("for pod a, which cannot pull"), "{text}");
    assert!(text.contains("`kubectl delete pod a "), "{text}");
    fixture.run_kubectl("delete pod a");
    fixture.wait_for_holders("gpu", ["b"]).await;
    fixture.finish().await;
}

#[tokio::test]
async fn deleted_hold_is_reported_with_a_working_fix() {
    let fixture = Fixture::with_limit("cli-deleted-hold", "gpu", 1).await;
    fixture.run_sluice("hold gpu --for 4h --id freeze");
    let uid = fixture.get_claim("freeze").await.metadata.uid.unwrap();
    fixture.run_kubectl("delete slotclaim freeze");
    fixture.pod("b").slots("gpu").create().await;
    fixture.wait_for_queue_length("gpu", 1).await;
    let fix = format!("--holder {uid} --force --reason 'claim was deleted'");
    for line in [
        "why b",
        "why climit/gpu",
        "holders gpu",
        "release claim/freeze",
    ] {
        let text = output(&fixture, line);
        for part in ["was deleted without a release", "expires within"] {
            assert!(text.contains(part), "{line}: no {part:?} in {text}");
        }
        // The lease expires, so only a user who has asked for the release gets the command.
        assert_eq!(
            text.contains(&fix),
            line.starts_with("release"),
            "{line}: {text}"
        );
    }
    fixture.run_sluice(&format!("release gpu {fix}"));
    fixture.wait_for_holders("gpu", ["b"]).await;
    fixture.finish().await;
}

#[tokio::test]
async fn why_reports_the_problem_of_a_whole_jobs_pod() {
    let fixture = Fixture::with_limit("cli-stuck-job", "gpu", 1).await;
    let pod = json!({"restartPolicy": "Never", "nodeSelector": {"fits": "nowhere"},
        "containers": [{"name": "main", "image": "none"}]});
    let metadata = json!({"name": "train", "labels": {"sluice.dev/managed": "true"},
        "annotations": {"sluice.dev/slots": "gpu"}});
    let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata,
        "spec": {"suspend": true, "template": {"spec": pod}}});
    fixture.apply_json(job).await;
    let name =
        || fixture.run_kubectl("get pods -l job-name=train -o jsonpath={.items[*].metadata.name}");
    fixture
        .wait_for("the Job's pod", async || !name().is_empty())
        .await;
    let container = json!({"name": "main", "image": "none", "imageID": "", "ready": false, "restartCount": 0,
        "state": {"waiting": {"reason": "InvalidImageName"}}});
    let status = Patch::Merge(json!({"status": {"containerStatuses": [container]}}));
    let (pods, params, name) = (fixture.pods(), PatchParams::default(), name());
    pods.patch_status(&name, &params, &status).await.unwrap();
    fixture.pod("b").slots("gpu").create().await;
    fixture.wait_for_queue_length("gpu", 1).await;
    for line in ["why b", "why job/train"] {
        let text = output(&fixture, line);
        for part in [
            &format!("its pod {name} cannot pull its image"),
            "kubectl delete job train",
        ] {
            assert!(text.contains(part), "{line}: no {part:?} in {text}");
        }
    }
    fixture.run_kubectl("delete job train");
    fixture.wait_for_holders("gpu", ["b"]).await;
    fixture.finish().await;
}

#[tokio::test]
async fn released_holder_is_reported_while_it_runs() {
    let fixture = Fixture::with_limit("cli-released", "gpu", 1).await;
    fixture.pod("a").slots("gpu").create().await;
    fixture.wait_for_running("a").await;
    let fix = "stop its work";
    for line in [
        "release gpu --holder a --force --reason test",
        "holders gpu",
        "check",
    ] {
        let text = output(&fixture, line);
        assert!(text.contains(fix), "{line}: {text}");
    }
    fixture.run_kubectl("delete pod a");
    assert!(!output(&fixture, "holders gpu").contains(fix));
    fixture.finish().await;
}
