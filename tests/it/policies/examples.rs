//! Tests that the server accepts the manifests in `examples/`, and that the example admin policy
//! works with Sluice's policies.

use serde_json::{Value, json};

use super::cluster::{
    PolicyCluster, annotated, annotation, create_dry, is_gated, patch, pod, policy_cluster,
};
use crate::chart::helm::eventually;
use crate::support::repository;

#[tokio::test]
async fn server_accepts_every_example() {
    let cluster = policy_cluster("examples").await;
    let mut seen = 0;
    for entry in std::fs::read_dir(repository().join("examples")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|extension| extension != "yaml") {
            continue;
        }
        seen += 1;
        let path = path.display().to_string();
        let arguments = [
            "apply",
            "--dry-run=server",
            "--validate=strict",
            "-n",
            &cluster.namespace,
            "-f",
            &path,
        ];
        let output = tokio::process::Command::from(cluster.plane.kubectl(&arguments).unwrap())
            .output()
            .await
            .unwrap();
        assert!(
            output.status.success(),
            "{path}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
    assert!(seen >= 4, "{seen} manifests");
}

#[tokio::test]
async fn slots_forced_by_an_admin() {
    let cluster = policy_cluster("forced").await;
    let dev = cluster.dev();
    let example = repository()
        .join("examples/force-slots-on-namespace.yaml")
        .display()
        .to_string();
    for arguments in [
        ["apply", "-f", &example].as_slice(),
        &[
            "label",
            "namespace",
            &cluster.namespace,
            "example.com/force-slots=batch",
        ],
    ] {
        let kubectl = cluster.plane.kubectl(arguments).unwrap();
        assert!(
            tokio::process::Command::from(kubectl)
                .status()
                .await
                .unwrap()
                .success(),
            "{arguments:?}"
        );
    }
    let created = eventually("the policy to be active", async || {
        let created = create_dry(&dev, &cluster.namespace, &pod("pod", json!({}))).await?;
        if annotation(&created, "sluice.dev/slots").is_some() {
            Ok(created)
        } else {
            Err("not forced".to_owned())
        }
    })
    .await;
    assert_eq!(annotation(&created, "sluice.dev/slots"), Some("batch"));
    assert!(is_gated(&created), "{created:?}");
    for (requested, expected) in [
        ("gpu=2", "gpu=2, batch"),
        ("batch=3", "batch=3"),
        ("a, batch", "a, batch"),
        ("batches", "batches, batch"),
    ] {
        let object = pod(
            "pod",
            json!({"annotations": {"sluice.dev/slots": requested}}),
        );
        let created = create_dry(&dev, &cluster.namespace, &object).await.unwrap();
        assert_eq!(annotation(&created, "sluice.dev/slots"), Some(expected));
        assert!(is_gated(&created), "{requested}");
    }
    forced_slot_cannot_be_removed(&cluster).await;
    // No pod can skip the scheduler, not even one that claims to be the mirror of a static pod.
    let mut placed = pod("pod", json!({}));
    placed["spec"]["nodeName"] = "node-1".into();
    create_dry(&dev, &cluster.namespace, &placed)
        .await
        .unwrap_err();
    placed["metadata"]["annotations"] = json!({"kubernetes.io/config.mirror": "abc"});
    create_dry(&dev, &cluster.namespace, &placed)
        .await
        .unwrap_err();
    // The policy does not apply to other namespaces.
    let other = cluster.plane.namespace("free").await.unwrap();
    let created = create_dry(&dev, &other, &pod("pod", json!({})))
        .await
        .unwrap();
    assert!(annotation(&created, "sluice.dev/slots").is_none());
}

/// The user may change the other slots of the request, but cannot remove the one that the policy adds.
async fn forced_slot_cannot_be_removed(cluster: &PolicyCluster) {
    let dev = cluster.dev();
    cluster.create(&dev, &pod("pod", json!({}))).await.unwrap();
    let edited = cluster
        .edited(&dev, "pod", &annotated("sluice.dev/slots", "db=2, batch"))
        .await;
    assert_eq!(annotation(&edited, "sluice.dev/attempt"), Some("1"));
    for removal in [
        annotated("sluice.dev/slots", "db=2"),
        annotated("sluice.dev/slots", Value::Null),
    ] {
        let error = eventually("the second policy to be active", async || {
            match patch(&dev, &cluster.namespace, "pod", "", &removal, true).await {
                Ok(_) => Err("allowed".to_owned()),
                Err(error) => Ok(error),
            }
        })
        .await;
        assert!(
            error.contains("pods of this namespace take a slot of the limit batch"),
            "{error}"
        );
    }
}
