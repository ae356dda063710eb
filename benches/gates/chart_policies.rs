//! Installs and removes the chart's admission policies.

use std::process::Stdio;

use kube::api::PostParams;
use serde::Deserialize as _;
use serde_json::{Value, json};
use sluice::api::names;
use sluice_testenv::assets;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use super::Result;
use super::cluster::{BenchCluster, eventually, gated_pod};

/// Returns all admission policies of the chart, and their bindings, as a JSON list.
pub(super) async fn render() -> Result<String> {
    let chart = concat!(env!("CARGO_MANIFEST_DIR"), "/charts/sluice");
    let output = Command::new(assets::helm().await?)
        .args(["template", "sluice", chart, "--namespace=sluice-system"])
        .args(["--kube-version=1.38.0", "--set=admission.policy=enabled"])
        .arg("--set=image.registry=registry.invalid")
        .output()
        .await?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into());
    }
    let text = String::from_utf8(output.stdout)?;
    let mut policies = Vec::new();
    for document in serde_yaml::Deserializer::from_str(&text) {
        let object = Value::deserialize(document)?;
        let kind = object["kind"].as_str().unwrap_or_default();
        if kind.contains("AdmissionPolicy") {
            policies.push(object);
        }
    }
    Ok(json!({"apiVersion": "v1", "kind": "List", "items": policies}).to_string())
}

/// Installs or removes the policies, and waits until the server has noticed.
pub(super) async fn set(
    cluster: &BenchCluster,
    namespace: &str,
    policies: &str,
    up: bool,
) -> Result<()> {
    let verb: &[&str] = if up {
        &["apply", "-f", "-"]
    } else {
        &["delete", "--ignore-not-found", "-f", "-"]
    };
    let mut kubectl: Command = cluster.plane.kubectl(verb)?.into();
    let mut child = kubectl
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(policies.as_bytes()).await?;
    }
    let output = child.wait_with_output().await?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into());
    }
    let what = if up {
        "policies to take effect"
    } else {
        "policies to be removed"
    };
    eventually(what, async || {
        Ok(gates(cluster, namespace).await == up && denies(cluster, namespace).await == up)
    })
    .await
}

/// Whether an annotated pod is gated.
async fn gates(cluster: &BenchCluster, namespace: &str) -> bool {
    let mut pod = gated_pod();
    pod["spec"]["schedulingGates"] = Value::Null;
    pod["metadata"]["labels"] = Value::Null;
    // The policy that denies pods without a gate may take effect before the one that adds it.
    let pod = create_dry(cluster, namespace, &pod).await.ok();
    let spec = pod.and_then(|pod| pod.spec);
    spec.is_some_and(|spec| spec.scheduling_gates.is_some())
}

/// Whether a pod with an invalid annotation is denied.
async fn denies(cluster: &BenchCluster, namespace: &str) -> bool {
    let mut pod = gated_pod();
    pod["metadata"]["annotations"][names::SLOTS] = "NONSENSE".into();
    create_dry(cluster, namespace, &pod).await.is_err()
}

async fn create_dry(
    cluster: &BenchCluster,
    namespace: &str,
    pod: &Value,
) -> Result<k8s_openapi::api::core::v1::Pod> {
    let dry_run = PostParams {
        dry_run: true,
        ..PostParams::default()
    };
    let pod = serde_json::from_value(pod.clone())?;
    Ok(cluster.pods(namespace).create(&dry_run, &pod).await?)
}
