//! Realistic pods: the tasks of a workflow engine in a service mesh.

use serde_json::{Value, json};
use sluice::api::names;

/// Returns a pod with 14 labels, an owner, and two containers of 35 variables.
pub(super) fn unrelated(name: &str) -> Value {
    let literals = (0..25).map(|it| json!({"name": format!("APP_SETTING_{it}"), "value": format!("value-of-setting-{it}")}));
    let secrets = (0..10).map(|it| {
        let secret = json!({"name": "app", "key": format!("key-{it}")});
        json!({"name": format!("APP_SECRET_{it}"), "valueFrom": {"secretKeyRef": secret}})
    });
    let variables: Vec<Value> = literals.chain(secrets).collect();
    let containers =
        ["task", "logs"].map(|name| json!({"name": name, "image": "none", "env": variables}));
    let labels = json!({
        "dag_id": "warehouse_nightly_load",
        "task_id": "extract.load_partition",
        "run_id": "scheduled__2026-12-29T0000000000-4c1d9e7ab",
        "try_number": "1",
        "map_index": "17",
        "airflow_version": "2.10.4",
        "airflow-worker": "48213",
        "kubernetes_executor": "True",
        "component": "worker",
        "release": "airflow",
        "tier": "airflow",
        "security.istio.io/tlsMode": "istio",
        "service.istio.io/canonical-name": "airflow-worker",
        "service.istio.io/canonical-revision": "latest",
    });
    let owner = json!({"apiVersion": "batch/v1", "kind": "Job", "name": "nightly-load", "uid": "1", "controller": true});
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": name, "labels": labels, "ownerReferences": [owner]},
        "spec": {"restartPolicy": "Never", "containers": containers},
    })
}

/// Like [`unrelated`], with a request for one slot. Admission adds the gate.
pub(super) fn requesting(name: &str, limit: &str) -> Value {
    let mut pod = unrelated(name);
    pod["metadata"]["annotations"][names::SLOTS] = limit.into();
    pod
}
