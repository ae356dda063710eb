//! Tests proof of pod termination: the pod's kubelet can confirm termination, with or without a
//! running controller, and no other account can.

use std::collections::BTreeSet;

use kube::api::DynamicObject;
use serde_json::{Value, json};
use sluice_testenv::kubelet::recordings;

use super::plane::{PolicyCluster, bind, delete_at, must_say, patch_at, refusal, world};
use crate::chart::helm::eventually;

const FINALIZER: &str = "sluice.dev/confirm-end";

fn status(phase: &str, state: &Value) -> Value {
    json!({"status": {"phase": phase, "containerStatuses": [{"name": "main", "image": "none", "imageID": "", "ready": false,
        "restartCount": 0, "state": state}]}})
}

fn terminated() -> Value {
    json!({"terminated": {"exitCode": 0}})
}

fn running() -> Value {
    json!({"running": {"startedAt": "2026-11-21T10:00:00Z"}})
}

impl PolicyCluster {
    /// Creates a pod whose gate the controller has opened and that is bound to a node. `by_kubelet`: the pod is marked as
    /// one whose end the kubelet confirms.
    async fn on_node(&self, name: &str, by_kubelet: bool) {
        self.waiting(name).await;
        let mut open_gate = json!({
            "metadata": {"annotations": {"sluice.dev/granted": "{}"}, "finalizers": ["example.com/mine", FINALIZER]},
            "spec": {"schedulingGates": null}
        });
        if by_kubelet {
            open_gate["metadata"]["annotations"]["sluice.dev/confirmed-by"] = "kubelet".into();
        }
        // The controller adds its finalizer to those that are there.
        let mine = json!({"metadata": {"finalizers": ["example.com/mine"]}});
        self.edit(&self.dev(), name, &mine).await.unwrap();
        let controller = self.controller().await;
        self.edit(&controller, name, &open_gate).await.unwrap();
        let binding = json!({"apiVersion": "v1", "kind": "Binding", "metadata": {"name": name},
            "target": {"kind": "Node", "name": "far"}});
        // The server answers with a Status, which cannot be read as a pod.
        let _ = bind(&self.plane.client(), &self.namespace, name, &binding).await;
    }

    /// Writes a status as the kubelet does; returns whether the pod still waits for proof.
    async fn reports(&self, name: &str, status: &Value) -> bool {
        let kubelet = self.plane.client_as("system:node:far", &["system:nodes"]);
        let pod = self.edit_status(&kubelet.unwrap(), name, status).await;
        is_kept(&pod.unwrap())
    }

    async fn delete(&self, name: &str, options: &str) {
        let path = format!("/api/v1/namespaces/{}/pods/{name}{options}", self.namespace);
        delete_at(&self.plane.client(), &path, false).await.unwrap();
    }
}

fn is_kept(pod: &DynamicObject) -> bool {
    let finalizers = pod.metadata.finalizers.clone().unwrap_or_default();
    assert!(finalizers.contains(&"example.com/mine".to_owned()));
    finalizers.contains(&FINALIZER.to_owned())
}

#[tokio::test]
async fn a_kubelet_confirms_the_end_of_a_pod() {
    let world = world("ends").await;
    world.on_node("succeeded", true).await;
    let succeeded = status("Succeeded", &terminated());
    // The server applies the policy a moment after its install.
    eventually("the end to be confirmed", async || {
        match world.reports("succeeded", &succeeded).await {
            true => Err("the finalizer stays".to_owned()),
            false => Ok(()),
        }
    })
    .await;
    world.on_node("deleted", true).await;
    assert!(
        world
            .reports("deleted", &status("Running", &running()))
            .await
    );
    world.delete("deleted", "").await;
    assert!(
        world
            .reports("deleted", &status("Running", &terminated()))
            .await
    );
    assert!(
        !world
            .reports("deleted", &status("Failed", &terminated()))
            .await
    );
}

/// Replays each terminal status of a real kubelet as a dry run, on a pod that is in the same state of deletion.
#[tokio::test]
async fn the_policy_accepts_exactly_the_proofs_of_real_kubelets() {
    let world = world("real-ends").await;
    for name in ["live", "deleted", "forced"] {
        world.on_node(name, true).await;
    }
    world.delete("deleted", "?gracePeriodSeconds=30").await;
    world.delete("forced", "?gracePeriodSeconds=0").await;
    let kubelet = world.plane.client_as("system:node:far", &["system:nodes"]);
    let kubelet = kubelet.unwrap();
    let dry_run = async |name: &str, status: &Value| {
        let path = format!("/api/v1/namespaces/{}/pods/{name}/status", world.namespace);
        patch_at(&kubelet, &path, status, true).await.unwrap()
    };
    eventually("the policy to be in force", async || {
        match is_kept(&dry_run("live", &status("Failed", &terminated())).await) {
            true => Err("the finalizer stays".to_owned()),
            false => Ok(()),
        }
    })
    .await;
    let generation = dry_run("live", &json!({})).await.metadata.generation;

    let mut replayed = BTreeSet::new();
    for recording in recordings().unwrap() {
        for version in &recording.versions {
            let (metadata, mut status) = (&version.pod["metadata"], version.pod["status"].clone());
            let (name, deletions) = match metadata["deletionGracePeriodSeconds"].as_u64() {
                None => ("live", 0),
                Some(0) => ("forced", 1),
                Some(_) => ("deleted", 1),
            };
            let offset = generation.unwrap() + deletions - metadata["generation"].as_i64().unwrap();
            for condition in status["conditions"].as_array_mut().unwrap() {
                if let Some(observed) = condition["observedGeneration"].as_i64() {
                    condition["observedGeneration"] = (observed + offset).max(0).into();
                }
            }
            let is_terminal = status["phase"] == "Failed" || status["phase"] == "Succeeded";
            if !is_terminal || !replayed.insert((name, status.to_string())) {
                continue;
            }
            let kept = is_kept(&dry_run(name, &json!({"status": status})).await);
            let context = format!("{} on {}: {status}", recording.scenario, recording.kubelet);
            if version.ran_later || name == "forced" {
                assert!(kept, "{context}");
            } else if recording.is_proof(version) {
                assert!(!kept, "{context}");
            }
        }
    }
    assert!(replayed.len() > 30, "{}", replayed.len());
}

/// No container of such a pod can run. The garbage collector of pods writes its status.
#[tokio::test]
async fn a_pod_without_a_node_needs_no_kubelet() {
    let world = world("no-node").await;
    world.waiting("pod").await;
    let open_gate = json!({
        "metadata": {"annotations": {"sluice.dev/granted": "{}", "sluice.dev/confirmed-by": "kubelet"},
            "finalizers": [FINALIZER]},
        "spec": {"schedulingGates": null}
    });
    let controller = world.controller().await;
    world.edited(&controller, "pod", &open_gate).await;
    world.delete("pod", "").await;
    let path = format!("/api/v1/namespaces/{}/pods/pod", world.namespace);
    eventually("the pod to be gone", async || {
        match patch_at(&world.plane.client(), &path, &json!({}), true).await {
            Ok(pod) => Err(format!("{:?}", pod.metadata.finalizers)),
            Err(_) => Ok(()),
        }
    })
    .await;
}

#[tokio::test]
async fn a_pod_keeps_the_finalizer_until_its_kubelet_confirms_the_end() {
    let world = world("no-end").await;
    // The garbage collector of pods writes such a status when the node is gone.
    world.on_node("collected", true).await;
    assert!(
        world
            .reports("collected", &status("Failed", &running()))
            .await
    );
    let mut collected = status("Failed", &terminated());
    collected["status"]["conditions"] =
        json!([{"type": "DisruptionTarget", "status": "True", "reason": "DeletionByPodGC"}]);
    assert!(world.reports("collected", &collected).await);
    // The server would delete the pod in the same write.
    world.on_node("forced", true).await;
    world.delete("forced", "?gracePeriodSeconds=0").await;
    assert!(
        world
            .reports("forced", &status("Failed", &terminated()))
            .await
    );
    // An older controller has opened the gate of this pod.
    world.on_node("older", false).await;
    assert!(
        world
            .reports("older", &status("Failed", &terminated()))
            .await
    );
    // No other account removes the finalizer, least of all from a running pod.
    world.on_node("runs", true).await;
    let strip = json!({"metadata": {"finalizers": ["example.com/mine"]}});
    let answer = world.edit_status(&world.dev(), "runs", &strip).await;
    must_say("guard", answer, FINALIZER);
    refusal("guard", world.edit(&world.dev(), "runs", &strip).await).unwrap();
}
