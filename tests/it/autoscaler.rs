//! Tests the manifests in docs/capacity.md, which resize a limit with a
//! HorizontalPodAutoscaler or a CronJob.

use kube::api::{Api, ApiResource, GroupVersionKind, Patch, PatchParams};
use kube::core::DynamicObject;
use serde_json::{Value, json};

use crate::support::{Fixture, read_page, read_repository_file};

/// The metric in the example. With a CRD of this name, the API server responds like a metrics adapter.
const METRIC: &str = "warehouse-slots";

/// Returns the manifests in that page and its example files, each with its kind.
fn manifests() -> Vec<(String, Value)> {
    let page = read_page("docs/capacity.md");
    let cron_jobs = read_repository_file("examples/scaling-cronjobs.yaml");
    let autoscaler =
        read_repository_file("examples/scaling-hpa.yaml").replace("warehouse_slots", METRIC);
    let examples = [cron_jobs.as_str(), autoscaler.as_str()];
    let blocks = page.blocks("yaml").chain(examples);
    let documents = blocks.flat_map(|it| it.split("\n---\n"));
    let read = |text: &str| {
        let manifest: Value = serde_yaml::from_str(text).unwrap();
        (manifest["kind"].as_str().unwrap().to_owned(), manifest)
    };
    documents.map(read).collect()
}

/// The value that the external metrics API returns.
struct Metric(Api<DynamicObject>);

impl Metric {
    /// Serves the metric.
    async fn serve(fixture: &Fixture) -> Self {
        let schema = json!({"type": "object", "properties": {
            "metricName": {"type": "string"}, "metricLabels": {"type": "object"},
            "timestamp": {"type": "string", "format": "date-time"},
            "value": {"x-kubernetes-int-or-string": true}}});
        fixture
            .apply_json(json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
                "metadata": {"name": format!("{METRIC}.external.metrics.k8s.io"),
                    "annotations": {"api-approved.kubernetes.io": "unapproved, for a test"}},
                "spec": {"group": "external.metrics.k8s.io", "scope": "Namespaced",
                    "names": {"kind": "ExternalMetricValue", "plural": METRIC},
                    "versions": [{"name": "v1beta1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}]}}))
            .await;
        let kind =
            GroupVersionKind::gvk("external.metrics.k8s.io", "v1beta1", "ExternalMetricValue");
        let resource = ApiResource::from_gvk_with_plural(&kind, METRIC);
        let api = Api::namespaced_with(fixture.client(), fixture.namespace(), &resource);
        fixture
            .wait_for("the metric to be served", async || {
                api.list(&Default::default()).await.is_ok()
            })
            .await;
        Self(api)
    }

    async fn set(&self, value: u32) {
        let object = json!({"apiVersion": "external.metrics.k8s.io/v1beta1", "kind": "ExternalMetricValue",
            "metadata": {"name": METRIC}, "metricName": METRIC, "metricLabels": {},
            "timestamp": "2026-11-21T10:00:00Z", "value": value.to_string()});
        let manager = PatchParams::apply("sluice-tests").force();
        let apply = Patch::Apply(&object);
        self.0.patch(METRIC, &manager, &apply).await.unwrap();
    }
}

#[tokio::test]
async fn autoscaler_sets_slots_and_ignores_small_changes() {
    let fixture = Fixture::new("autoscaler").await;
    let metric = Metric::serve(&fixture).await;
    metric.set(50).await;
    for (kind, manifest) in manifests() {
        if ["ConcurrencyLimit", "HorizontalPodAutoscaler"].contains(&kind.as_str()) {
            fixture.apply_json(manifest).await;
        }
    }
    let slots = |count: i64| {
        fixture.wait_for_limit("warehouse", "resized", move |it| {
            it.spec()["slots"] == count && it.status()["slots"] == count
        })
    };
    slots(50).await;
    fixture.create_granted_pod("busy", "warehouse=46").await;
    // 49 is within 10 % of both 50 (the slots) and 46 (the slots in use). The autoscaler therefore keeps the replica count that
    // it reads, which must be 50.
    metric.set(49).await;
    let share = || {
        fixture.run_kubectl("get hpa/warehouse -o jsonpath={.status.currentMetrics[0].external.current.averageValue}")
    };
    fixture
        .wait_for("the autoscaler to read the new value", async || {
            share() == "980m"
        })
        .await;
    slots(50).await;
    fixture.finish().await;
}

#[tokio::test]
async fn cron_job_can_set_only_the_slots() {
    let fixture = Fixture::new("evening").await;
    let mut cron_command = None;
    for (kind, mut manifest) in manifests() {
        if kind == "RoleBinding" {
            manifest["subjects"][0]["namespace"] = fixture.namespace().into();
        }
        if kind == "CronJob" {
            let pod = &manifest["spec"]["jobTemplate"]["spec"]["template"]["spec"];
            cron_command = Some(pod["containers"][0]["command"].clone());
        }
        if !["ScaledObject", "HorizontalPodAutoscaler"].contains(&kind.as_str()) {
            fixture.apply_json(manifest).await;
        }
    }
    let plane = fixture.plane();
    let account = plane.kubeconfig_for_service_account(fixture.namespace(), "warehouse-scaler");
    let account = account.await.unwrap().display().to_string();
    let command: Vec<String> = serde_json::from_value(cron_command.unwrap()).unwrap();
    let kubectl = |arguments: &[&str]| {
        let cache = plane.directory().join("kubectl").display().to_string();
        let own = [
            "--kubeconfig",
            &account,
            "--cache-dir",
            &cache,
            "-n",
            fixture.namespace(),
        ];
        let mut command = plane.kubectl(arguments).unwrap();
        command.args(own).output().unwrap()
    };
    let arguments: Vec<&str> = command[1..].iter().map(String::as_str).collect();
    let done = kubectl(&arguments);
    assert!(done.status.success(), "{done:?}");
    fixture
        .wait_for_limit("warehouse", "50 slots", |it| it.spec()["slots"] == 50)
        .await;
    let pause = r#"{"spec":{"mode":"Paused"}}"#;
    let denied = kubectl(&["patch", "climit/warehouse", "--type=merge", "-p", pause]);
    assert!(!denied.status.success());
    fixture.finish().await;
}
