//! Tests Jobs that request slots as a whole: mutation at admission, edits allowed to users, and
//! changes reserved for the controller.

use kube::Client;
use kube::api::DynamicObject;
use serde_json::{Value, json};

use super::cluster::{
    ApiResult, PolicyCluster, annotated, annotation, assert_denied, denial_message, labelled,
    patch_at, workload,
};
use super::manifests::restored;
use crate::chart::helm::RELEASE;

by_policy_and_webhook! {
    requesting_jobs_are_suspended,
    copied_job_makes_a_new_request,
    whole_job_replaces_only_failed_pods,
    reapplied_manifest_keeps_job_waiting,
    waiting_job_edits_increment_attempt,
    reapplied_suspend_does_not_stop_running_job,
}

/// The annotation in which kubectl and Argo CD store the applied manifest.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Builds a Job whose own metadata requests a slot of `gpu`.
fn job(name: &str) -> Value {
    let mut job = workload("Job", name, &json!({}));
    job["metadata"]["annotations"] = json!({"sluice.dev/slots": "gpu"});
    job
}

fn path(cluster: &PolicyCluster, name: &str) -> String {
    format!(
        "/apis/batch/v1/namespaces/{}/jobs/{name}",
        cluster.namespace
    )
}

async fn edit(cluster: &PolicyCluster, client: &Client, name: &str, edit: &Value) -> ApiResult {
    patch_at(client, &path(cluster, name), edit, false).await
}

/// Returns whether the Job is waiting, which means suspended and labelled.
fn is_waiting(job: &DynamicObject) -> bool {
    let labels = job.metadata.labels.as_ref();
    let is_labelled = labels.and_then(|it| it.get("sluice.dev/managed")).is_some();
    let is_suspended = job.data["spec"]["suspend"] == true;
    assert_eq!(is_labelled, is_suspended, "{job:?}");
    is_suspended
}

async fn requesting_jobs_are_suspended(cluster: PolicyCluster) {
    let cases: Vec<Value> =
        serde_yaml::from_str(include_str!("../../data/cases/jobs.yaml")).unwrap();
    for case in cases {
        let template = case.get("template").cloned().unwrap_or(json!({}));
        let mut job = workload("Job", case["name"].as_str().unwrap(), &template);
        for (key, value) in case["metadata"].as_object().unwrap() {
            job["metadata"][key] = value.clone();
        }
        // Some of the requests that are not for a whole Job are mistakes.
        if case["whole"] == false {
            job = restored(&job);
        }
        let created = cluster.create(&cluster.dev(), &job).await.unwrap();
        assert_eq!(is_waiting(&created), case["whole"], "{case}");
        assert_eq!(replaces_only_failed(&created), case["whole"], "{case}");
    }
}

fn replaces_only_failed(job: &DynamicObject) -> bool {
    job.data["spec"]["podReplacementPolicy"] == "Failed"
}

async fn whole_job_replaces_only_failed_pods(cluster: PolicyCluster) {
    let dev = cluster.dev();
    let mut explicit = job("explicit");
    explicit["spec"]["podReplacementPolicy"] = "TerminatingOrFailed".into();
    assert!(replaces_only_failed(
        &cluster.create(&dev, &explicit).await.unwrap()
    ));
    let reapplied = json!({"spec": {"podReplacementPolicy": "TerminatingOrFailed"}});
    let written = edit(&cluster, &dev, "explicit", &reapplied).await.unwrap();
    assert!(replaces_only_failed(&written) && is_waiting(&written));

    // The mutations for a new Job must not apply to a running one.
    let grant = json!({"metadata": {"annotations": {"sluice.dev/granted": "{}"}}, "spec": {"suspend": false}});
    let controller = cluster.controller().await;
    edit(&cluster, &controller, "explicit", &grant)
        .await
        .unwrap();
    for reset in [reapplied, json!({"spec": {"podReplacementPolicy": null}})] {
        let written = edit(&cluster, &dev, "explicit", &reset).await.unwrap();
        assert!(replaces_only_failed(&written), "{reset}");
        assert_eq!(written.data["spec"]["suspend"], false, "{reset}");
        assert_eq!(annotation(&written, "sluice.dev/granted"), Some("{}"));
    }

    let plain = workload("Job", "later", &json!({}));
    assert!(!replaces_only_failed(
        &cluster.create(&dev, &plain).await.unwrap()
    ));
    let mut whole = annotated("sluice.dev/slots", "gpu");
    whole["metadata"]["labels"] = json!({"sluice.dev/managed": "true"});
    let written = edit(&cluster, &dev, "later", &whole).await.unwrap();
    assert!(replaces_only_failed(&written));
}

async fn copied_job_makes_a_new_request(cluster: PolicyCluster) {
    let mut copy = job("copy");
    copy["metadata"]["annotations"]["sluice.dev/granted"] = r#"{"attempt":0,"leases":[]}"#.into();
    copy["metadata"]["annotations"]["sluice.dev/attempt"] = "7".into();
    let created = cluster.create(&cluster.dev(), &copy).await.unwrap();
    assert!(is_waiting(&created));
    for key in ["sluice.dev/granted", "sluice.dev/attempt"] {
        assert_eq!(annotation(&created, key), None, "{key}");
    }

    // Applying the manifest again would restore the record, and start the Job.
    copy["spec"] = json!({"suspend": false});
    for manager in ["kubectl-client-side-apply", "kubectl", "helm", ""] {
        let path = format!("{}?fieldManager={manager}", path(&cluster, "copy"));
        let applied = patch_at(&cluster.operator(), &path, &copy, false).await;
        assert_denied("job-guard", applied, "from the exported manifest");
    }
}

async fn reapplied_manifest_keeps_job_waiting(cluster: PolicyCluster) {
    let (dev, operator) = (cluster.dev(), cluster.operator());
    cluster.create(&dev, &job("again")).await.unwrap();
    let applied = json!({"spec": {"suspend": false}});
    for client in [&dev, &operator] {
        let written = edit(&cluster, client, "again", &applied).await.unwrap();
        assert!(is_waiting(&written));
        assert_eq!(annotation(&written, "sluice.dev/attempt"), None);
    }
    // A user who also removes the label wants the Job to start.
    let resumed =
        json!({"metadata": {"labels": {"sluice.dev/managed": null}}, "spec": {"suspend": false}});
    denial_message("job-guard", edit(&cluster, &dev, "again", &resumed).await).unwrap();
    let started = edit(&cluster, &operator, "again", &resumed).await.unwrap();
    assert!(!is_waiting(&started));
}

/// The manifest has `suspend: true`, as Kueue's documentation used to require. Reapplying it does not suspend a running Job, but
/// a user can still suspend the Job explicitly.
async fn reapplied_suspend_does_not_stop_running_job(cluster: PolicyCluster) {
    let dev = cluster.dev();
    let mut object = job("train");
    object["spec"]["suspend"] = true.into();
    let manifest = object.to_string();
    object["metadata"]["annotations"][LAST_APPLIED] = manifest.into();
    cluster.create(&dev, &object).await.unwrap();
    let grant = json!({"metadata": {"annotations": {"sluice.dev/granted": "{}"}}, "spec": {"suspend": false}});
    let controller = cluster.controller().await;
    edit(&cluster, &controller, "train", &grant).await.unwrap();
    let suspend = json!({"spec": {"suspend": true}});
    let changed = json!({"metadata": {"annotations": {(LAST_APPLIED): "{\"spec\":{\"suspend\":true,\"backoffLimit\":2}}"}},
        "spec": {"suspend": true, "backoffLimit": 2}});
    for (manager, change, suspends) in [
        ("kubectl-client-side-apply", &suspend, false),
        ("argocd-controller", &suspend, false),
        ("kubectl-patch", &suspend, true),
        ("kubectl-client-side-apply", &changed, true),
    ] {
        let path = format!("{}?fieldManager={manager}", path(&cluster, "train"));
        let written = patch_at(&dev, &path, change, false).await.unwrap();
        assert_eq!(
            written.data["spec"]["suspend"], suspends,
            "{manager} {change}"
        );
        let resume = json!({"spec": {"suspend": false}});
        edit(&cluster, &dev, "train", &resume).await.unwrap();
    }
}

async fn waiting_job_edits_increment_attempt(cluster: PolicyCluster) {
    let dev = cluster.dev();
    cluster.create(&dev, &job("edited")).await.unwrap();
    let slots = annotated("sluice.dev/slots", "gpu=2");
    let label = labelled("app", "y");
    let note = annotated("example.com/note", "x");
    for (change, attempt) in [(slots, "1"), (label, "2"), (note, "2")] {
        let written = edit(&cluster, &dev, "edited", &change).await.unwrap();
        assert_eq!(
            annotation(&written, "sluice.dev/attempt"),
            Some(attempt),
            "{change}"
        );
        assert!(is_waiting(&written));
    }
}

#[tokio::test]
async fn job_denials_explain_the_cause() {
    let cluster = super::cluster::policy_cluster("job-request").await;
    let dev = cluster.dev();
    let mut bad = job("bad");
    bad["metadata"]["annotations"]["sluice.dev/slots"] = "GPU".into();
    let result = cluster.create(&dev, &bad).await;
    assert_denied("job-request", result, "entry \"GPU\" is not of the form");
    let mut manual = job("manual");
    manual["spec"]["manualSelector"] = true.into();
    manual["spec"]["selector"] = json!({"matchLabels": {"app": "x"}});
    let result = cluster.create(&dev, &manual).await;
    assert_denied("job-request", result, "spec.manualSelector");
    for hook in [
        json!({"argocd.argoproj.io/hook": "PreSync"}),
        json!({"helm.sh/hook": "pre-upgrade", "argocd.argoproj.io/tracking-id": "shop:batch/Job:x/migrate"}),
    ] {
        let mut migrate = job("migrate");
        for (key, value) in hook.as_object().unwrap() {
            migrate["metadata"]["annotations"][key] = value.clone();
        }
        let result = cluster.create(&dev, &migrate).await;
        assert_denied(
            "job-request",
            result,
            "Argo CD treats a Job that was suspended as finished",
        );
    }
    // Helm waits for its hooks to finish.
    let mut hook = job("hook");
    hook["metadata"]["annotations"]["helm.sh/hook"] = "pre-upgrade".into();
    assert!(is_waiting(&cluster.create(&dev, &hook).await.unwrap()));
    // Only the pod template's request counts. The Job's own annotation is not even validated.
    let mut both = workload(
        "Job",
        "both",
        &json!({"annotations": {"sluice.dev/slots": "gpu"}}),
    );
    both["metadata"]["annotations"] = json!({"sluice.dev/slots": "whatever it says"});
    let created = cluster.create(&dev, &restored(&both)).await;
    assert!(!is_waiting(&created.unwrap()));
}

#[tokio::test]
async fn only_the_controller_starts_a_waiting_job() {
    let cluster = super::cluster::policy_cluster("job-guard").await;
    let (dev, operator) = (cluster.dev(), cluster.operator());
    // Otherwise the "template" policy would deny Kueue's label too, and the server would report either denial.
    cluster.create(&dev, &restored(&job("a"))).await.unwrap();
    let template =
        json!({"spec": {"template": {"metadata": {"annotations": {"sluice.dev/slots": "gpu"}}}}});
    let controllers = "only the Sluice controller";
    let stuck = "nothing would start it";
    for (change, expected) in [
        (annotated("sluice.dev/granted", "{}"), controllers),
        (annotated("sluice.dev/attempt", "5"), controllers),
        (
            labelled("sluice.dev/managed", Value::Null),
            "the label sluice.dev/managed",
        ),
        (labelled("kueue.x-k8s.io/queue-name", "q"), stuck),
        (annotated("sluice.dev/slots", Value::Null), stuck),
        (template, stuck),
    ] {
        let result = edit(&cluster, &dev, "a", &change).await;
        assert_denied("job-guard", result, expected);
    }
    let granted = annotated("sluice.dev/granted", "{}");
    let as_controller = format!("{}?fieldManager=sluice", path(&cluster, "a"));
    patch_at(&operator, &as_controller, &granted, false)
        .await
        .unwrap();
}

#[tokio::test]
async fn controller_changes_only_waiting_jobs() {
    let cluster = super::cluster::policy_cluster("job-cage").await;
    let controller = cluster.controller().await;
    for name in ["a", "b"] {
        cluster.create(&cluster.dev(), &job(name)).await.unwrap();
    }
    let fail = json!({"spec": {"suspend": false, "parallelism": 0, "activeDeadlineSeconds": 1}});
    let image = json!([{"op": "add", "path": "/spec/parallelism", "value": 9}]);
    let worker = labelled("sluice.dev/worker", "w1");
    let template = |metadata: Value| json!({"spec": {"template": {"metadata": metadata}}});
    let moved = template(json!({"labels": {"app": "y"}}));
    let requesting = template(json!({"annotations": {"sluice.dev/slots": "gpu"}}));
    for change in [&fail, &image, &worker, &moved, &requesting] {
        denial_message("job-cage", edit(&cluster, &controller, "a", change).await).unwrap();
    }
    // The controller starts a Job with this single write. Other policies and webhooks may add metadata to the Job and its pod
    // template in the same write.
    let marks =
        json!({"labels": {"cost-center": "none"}, "annotations": {"example.com/note": "x"}});
    let mut grant = template(marks.clone());
    grant["metadata"] = marks;
    grant["metadata"]["finalizers"] = json!(["example.com/mine"]);
    grant["metadata"]["annotations"]["sluice.dev/granted"] = "{}".into();
    grant["spec"]["suspend"] = false.into();
    edit(&cluster, &controller, "a", &grant).await.unwrap();
    let suspend = json!({"spec": {"suspend": true}});
    denial_message("job-cage", edit(&cluster, &controller, "a", &suspend).await).unwrap();
    // The controller uses two writes to fail a Job that has timed out.
    let timed_out = annotated("sluice.dev/attempt", "timed-out");
    edit(&cluster, &controller, "b", &timed_out).await.unwrap();
    let start = json!({"spec": {"suspend": false}});
    denial_message("job-cage", edit(&cluster, &controller, "b", &start).await).unwrap();
    edit(&cluster, &controller, "b", &fail).await.unwrap();
    let more = json!({"spec": {"parallelism": 1}});
    denial_message(
        "job-guard",
        edit(&cluster, &cluster.dev(), "b", &more).await,
    )
    .unwrap();
    let status = format!("{}/status", path(&cluster, "a"));
    let ended = json!({"status": {"active": 1}});
    // RBAC denies this write before the policy does.
    let error = patch_at(&controller, &status, &ended, false)
        .await
        .unwrap_err();
    assert!(
        error.contains("jobs/status") && error.contains(RELEASE),
        "{error}"
    );
}
