//! Tests that a request counts for the worker that its user chose.

use kube::ResourceExt as _;
use serde_json::{Value, json};

use super::cluster::{PolicyCluster, annotation, patch_at, pod, workload};
use super::grammar::whole_job;
use crate::support::run_to_exit;

by_policy_and_webhook! {
    copied_label_follows_the_pod_template,
}

const WORKER: &str = "sluice.dev/worker";

/// Builds a whole Job whose pod template has this label.
fn job_on(name: &str, label: &str, worker: &str) -> Value {
    let mut job = workload("Job", name, &json!({"labels": {(label): worker}}));
    job["metadata"]["annotations"] = json!({"sluice.dev/slots": "gpu"});
    job
}

fn job_path(cluster: &PolicyCluster, name: &str) -> String {
    let namespace = &cluster.namespace;
    format!("/apis/batch/v1/namespaces/{namespace}/jobs/{name}")
}

async fn copied_label_follows_the_pod_template(cluster: PolicyCluster) {
    let dev = cluster.dev();
    // Each row has the Job's own label at its creation, the template's new label, a label that the edit also sets on the Job, and
    // the Job's label afterwards. The template starts on w1.
    let rows = [
        ("copied", None, Some("w2"), None, Some("w2")),
        ("removed", None, None, None, None),
        ("different", Some("own"), Some("w2"), None, Some("own")),
        ("retained", Some("own"), None, None, Some("own")),
        ("both", None, Some("w2"), Some("own"), Some("own")),
    ];
    for (family, label) in [("default", WORKER), ("custom", "example.com/customer")] {
        for (row, created_with, template, edited_to, expected) in rows {
            let name = format!("{family}-{row}");
            let mut job = job_on(&name, label, "w1");
            if let Some(own) = created_with {
                job["metadata"]["labels"] = json!({(label): own});
            }
            let created = cluster.create(&dev, &job).await.unwrap();
            assert_eq!(created.labels()[label], created_with.unwrap_or("w1"));

            let mut edit =
                json!({"spec": {"template": {"metadata": {"labels": {(label): template}}}}});
            if let Some(own) = edited_to {
                edit["metadata"] = json!({"labels": {(label): own}});
            }
            let edited = patch_at(&dev, &job_path(&cluster, &name), &edit, false).await;
            let edited = edited.unwrap();
            let labels = edited.labels();
            assert_eq!(labels.get(label).map(String::as_str), expected, "{name}");
            assert_eq!(labels["sluice.dev/managed"], "true", "{name}");
            assert_eq!(annotation(&edited, "sluice.dev/attempt"), Some("1"));
        }
    }
}

#[tokio::test]
async fn moving_a_job_causes_a_warning_only_if_it_has_its_slots() {
    let cluster = PolicyCluster::with_warnings("hint-moved").await;
    let job = job_on("train", WORKER, "w1");
    cluster.create(&cluster.dev(), &job).await.unwrap();
    let move_job = || {
        let edit = json!({"spec": {"template": {"metadata": {"labels": {(WORKER): "w2"}}}}});
        let arguments = [
            "patch",
            "job/train",
            "--dry-run=server",
            "-n",
            &cluster.namespace,
        ];
        let mut kubectl = cluster.plane.kubectl(&arguments).unwrap();
        run_to_exit(kubectl.args(["-p", &edit.to_string()])).stderr
    };
    assert_eq!(move_job(), "");

    // Kubernetes lets only a suspended Job change its template.
    let grant = json!({"metadata": {"annotations": {"sluice.dev/granted": "{}"}}});
    let controller = cluster.controller().await;
    let granted = patch_at(&controller, &job_path(&cluster, "train"), &grant, false).await;
    granted.unwrap();
    let warning = move_job();
    assert!(
        warning.contains("counts for its previous worker"),
        "{warning}"
    );
}

#[tokio::test]
async fn count_after_a_colon_causes_a_warning_if_it_overrides_the_label() {
    let cluster = PolicyCluster::with_warnings("hint-colon").await;
    let advice = "ignores the label sluice.dev/worker=w1: for that many slots, write gpu=2. \
                  If you mean the name, write gpu:2=1";
    let metadata = |key: &str, request: &str, worker: Option<&str>| {
        let labels = worker.map_or(json!({}), |worker| json!({(WORKER): worker}));
        json!({"annotations": {(key): request}, "labels": labels})
    };

    for key in ["sluice.dev/slots", "sluice.dev/rate-limits"] {
        let mistake = metadata(key, "db, gpu:2", Some("w1"));
        let mut labelled_job = whole_job("CronJob", &mistake);
        labelled_job["spec"]["jobTemplate"]["metadata"]["labels"] = mistake["labels"].clone();
        let mut labelled_template = job_on("case", WORKER, "w1");
        labelled_template["metadata"]["annotations"] = mistake["annotations"].clone();
        for object in [
            pod("case", mistake.clone()),
            workload("Deployment", "case", &mistake),
            labelled_job,
            labelled_template,
        ] {
            let warnings = cluster.apply_warnings(&object);
            assert!(warnings.contains(advice), "{object}: {warnings}");
        }
    }

    for (request, worker) in [
        ("gpu:2", None),
        ("gpu:2", Some("2")),
        ("gpu:0", Some("w1")),
        ("gpu:w2", Some("w1")),
        ("gpu=2", Some("w1")),
        ("gpu:2=1", Some("w1")),
    ] {
        let pod = pod("case", metadata("sluice.dev/slots", request, worker));
        assert_eq!(cluster.apply_warnings(&pod), "", "{request} {worker:?}");
    }
}
