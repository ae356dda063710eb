//! Tests proof of pod termination: the pod's kubelet can confirm termination, with or without a
//! running controller, and no other account can.

use std::collections::BTreeSet;

use kube::api::DynamicObject;
use serde_json::{Value, json};
use sluice_testenv::kubelet::recordings;

use super::cluster::{
    PolicyCluster, assert_denied, bind, delete_at, denial_message, patch_at, policy_cluster,
};
use crate::chart::helm::wait_for;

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
    /// Creates a pod that the controller has ungated and that is bound to a node. If `by_kubelet` is set, the pod is annotated so
    /// that the kubelet confirms its termination.
    async fn create_bound_pod(&self, name: &str, by_kubelet: bool) {
        self.create_waiting_pod(name).await;
        let mut open_gate = json!({
            "metadata": {"annotations": {"sluice.dev/granted": "{}"}, "finalizers": ["example.com/mine", FINALIZER]},
            "spec": {"schedulingGates": null}
        });
        if by_kubelet {
            open_gate["metadata"]["annotations"]["sluice.dev/confirmed-by"] = "kubelet".into();
        }
        // The controller adds its finalizer to the existing ones.
        let mine = json!({"metadata": {"finalizers": ["example.com/mine"]}});
        self.edit(&self.dev(), name, &mine).await.unwrap();
        let controller = self.controller().await;
        self.edit(&controller, name, &open_gate).await.unwrap();
        let binding = json!({"apiVersion": "v1", "kind": "Binding", "metadata": {"name": name},
            "target": {"kind": "Node", "name": "far"}});
        // The server responds with a Status, which cannot be parsed as a pod.
        let _ = bind(&self.plane.client(), &self.namespace, name, &binding).await;
    }

    /// Writes a status as the kubelet. Returns whether the pod still has Sluice's finalizer.
    async fn has_finalizer_after_report(&self, name: &str, status: &Value) -> bool {
        let kubelet = self.plane.client_as("system:node:far", &["system:nodes"]);
        let pod = self.edit_status(&kubelet.unwrap(), name, status).await;
        has_finalizer(&pod.unwrap())
    }

    async fn delete(&self, name: &str, options: &str) {
        let path = format!("/api/v1/namespaces/{}/pods/{name}{options}", self.namespace);
        delete_at(&self.plane.client(), &path, false).await.unwrap();
    }
}

fn has_finalizer(pod: &DynamicObject) -> bool {
    let finalizers = pod.metadata.finalizers.clone().unwrap_or_default();
    assert!(finalizers.contains(&"example.com/mine".to_owned()));
    finalizers.contains(&FINALIZER.to_owned())
}

#[tokio::test]
async fn kubelet_confirms_pod_termination() {
    let cluster = policy_cluster("ends").await;
    cluster.create_bound_pod("succeeded", true).await;
    let succeeded = status("Succeeded", &terminated());
    // The API server loads the policy shortly after its install.
    wait_for("termination to be confirmed", async || {
        if cluster
            .has_finalizer_after_report("succeeded", &succeeded)
            .await
        {
            Err("the finalizer is still present".to_owned())
        } else {
            Ok(())
        }
    })
    .await;
    cluster.create_bound_pod("deleted", true).await;
    assert!(
        cluster
            .has_finalizer_after_report("deleted", &status("Running", &running()))
            .await
    );
    cluster.delete("deleted", "").await;
    assert!(
        cluster
            .has_finalizer_after_report("deleted", &status("Running", &terminated()))
            .await
    );
    assert!(
        !cluster
            .has_finalizer_after_report("deleted", &status("Failed", &terminated()))
            .await
    );
}

/// Replays each terminal status from a real kubelet as a dry run, on a pod with the same deletion state.
#[tokio::test]
async fn policy_accepts_only_proofs_from_kubelet_recordings() {
    let cluster = policy_cluster("real-ends").await;
    for name in ["live", "deleted", "forced"] {
        cluster.create_bound_pod(name, true).await;
    }
    cluster.delete("deleted", "?gracePeriodSeconds=30").await;
    cluster.delete("forced", "?gracePeriodSeconds=0").await;
    let kubelet = cluster
        .plane
        .client_as("system:node:far", &["system:nodes"]);
    let kubelet = kubelet.unwrap();
    let dry_run = async |name: &str, status: &Value| {
        let path = format!(
            "/api/v1/namespaces/{}/pods/{name}/status",
            cluster.namespace
        );
        patch_at(&kubelet, &path, status, true).await.unwrap()
    };
    wait_for("the policy to be active", async || {
        if has_finalizer(&dry_run("live", &status("Failed", &terminated())).await) {
            Err("the finalizer is still present".to_owned())
        } else {
            Ok(())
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
            let kept = has_finalizer(&dry_run(name, &json!({"status": status})).await);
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

/// A pod without a node cannot run containers. The pod garbage collector writes its status.
#[tokio::test]
async fn unscheduled_pod_needs_no_confirmation() {
    let cluster = policy_cluster("no-node").await;
    cluster.create_waiting_pod("pod").await;
    let open_gate = json!({
        "metadata": {"annotations": {"sluice.dev/granted": "{}", "sluice.dev/confirmed-by": "kubelet"},
            "finalizers": [FINALIZER]},
        "spec": {"schedulingGates": null}
    });
    let controller = cluster.controller().await;
    cluster.edited(&controller, "pod", &open_gate).await;
    cluster.delete("pod", "").await;
    let path = format!("/api/v1/namespaces/{}/pods/pod", cluster.namespace);
    wait_for("the pod to be gone", async || {
        match patch_at(&cluster.plane.client(), &path, &json!({}), true).await {
            Ok(pod) => Err(format!("{:?}", pod.metadata.finalizers)),
            Err(_) => Ok(()),
        }
    })
    .await;
}

#[tokio::test]
async fn finalizer_stays_until_kubelet_confirms_termination() {
    let cluster = policy_cluster("no-end").await;
    // The pod garbage collector writes this status when the node is gone.
    cluster.create_bound_pod("collected", true).await;
    assert!(
        cluster
            .has_finalizer_after_report("collected", &status("Failed", &running()))
            .await
    );
    let mut collected = status("Failed", &terminated());
    collected["status"]["conditions"] =
        json!([{"type": "DisruptionTarget", "status": "True", "reason": "DeletionByPodGC"}]);
    assert!(
        cluster
            .has_finalizer_after_report("collected", &collected)
            .await
    );
    // The server would delete the pod in the same write.
    cluster.create_bound_pod("forced", true).await;
    cluster.delete("forced", "?gracePeriodSeconds=0").await;
    assert!(
        cluster
            .has_finalizer_after_report("forced", &status("Failed", &terminated()))
            .await
    );
    // An older controller ungated this pod.
    cluster.create_bound_pod("older", false).await;
    assert!(
        cluster
            .has_finalizer_after_report("older", &status("Failed", &terminated()))
            .await
    );
    // No other account can remove the finalizer, especially from a running pod.
    cluster.create_bound_pod("runs", true).await;
    let strip = json!({"metadata": {"finalizers": ["example.com/mine"]}});
    let result = cluster.edit_status(&cluster.dev(), "runs", &strip).await;
    assert_denied("guard", result, FINALIZER);
    denial_message("guard", cluster.edit(&cluster.dev(), "runs", &strip).await).unwrap();
}
