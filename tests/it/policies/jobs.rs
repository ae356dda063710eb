//! Tests Jobs that request slots as a whole: mutation at admission, edits allowed to users, and
//! changes reserved for the controller.

use kube::Client;
use kube::api::DynamicObject;
use serde_json::{Value, json};

use super::plane::{
    Answer, PolicyCluster, annotated, annotation, labelled, must_say, patch_at, refusal, workload,
};
use crate::chart::helm::RELEASE;

by_policy_and_webhook! {
    jobs_that_ask_are_suspended,
    a_copy_of_a_job_asks_anew,
    a_whole_job_replaces_only_failed_pods,
    a_manifest_that_is_applied_again_leaves_a_job_waiting,
    edits_of_a_waiting_job_raise_its_attempt,
    a_manifest_that_suspends_is_applied_again,
}

/// Where kubectl and Argo CD keep the manifest that they have applied.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// A Job with this metadata that asks for a slot of `gpu`.
fn job(name: &str) -> Value {
    let mut job = workload("Job", name, &json!({}));
    job["metadata"]["annotations"] = json!({"sluice.dev/slots": "gpu"});
    job
}

fn path(world: &PolicyCluster, name: &str) -> String {
    format!("/apis/batch/v1/namespaces/{}/jobs/{name}", world.namespace)
}

async fn edit(world: &PolicyCluster, client: &Client, name: &str, edit: &Value) -> Answer {
    patch_at(client, &path(world, name), edit, false).await
}

/// Whether the Job waits: it is then suspended and labelled.
fn waits(job: &DynamicObject) -> bool {
    let labels = job.metadata.labels.as_ref();
    let is_labelled = labels.and_then(|it| it.get("sluice.dev/managed")).is_some();
    let is_suspended = job.data["spec"]["suspend"] == true;
    assert_eq!(is_labelled, is_suspended, "{job:?}");
    is_suspended
}

async fn jobs_that_ask_are_suspended(world: PolicyCluster) {
    let cases: Vec<Value> = serde_yaml::from_str(include_str!("../../cases/jobs.yaml")).unwrap();
    for case in cases {
        let template = case.get("template").cloned().unwrap_or(json!({}));
        let mut job = workload("Job", case["name"].as_str().unwrap(), &template);
        for (key, value) in case["metadata"].as_object().unwrap() {
            job["metadata"][key] = value.clone();
        }
        let made = world.create(&world.dev(), &job).await.unwrap();
        assert_eq!(waits(&made), case["whole"], "{case}");
        assert_eq!(replaces_only_failed(&made), case["whole"], "{case}");
    }
}

fn replaces_only_failed(job: &DynamicObject) -> bool {
    job.data["spec"]["podReplacementPolicy"] == "Failed"
}

async fn a_whole_job_replaces_only_failed_pods(world: PolicyCluster) {
    let dev = world.dev();
    let mut explicit = job("explicit");
    explicit["spec"]["podReplacementPolicy"] = "TerminatingOrFailed".into();
    assert!(replaces_only_failed(
        &world.create(&dev, &explicit).await.unwrap()
    ));
    let reapplied = json!({"spec": {"podReplacementPolicy": "TerminatingOrFailed"}});
    let written = edit(&world, &dev, "explicit", &reapplied).await.unwrap();
    assert!(replaces_only_failed(&written) && waits(&written));

    // The mutations for a new Job must not apply to a running one.
    let grant = json!({"metadata": {"annotations": {"sluice.dev/granted": "{}"}}, "spec": {"suspend": false}});
    let controller = world.controller().await;
    edit(&world, &controller, "explicit", &grant).await.unwrap();
    for reset in [reapplied, json!({"spec": {"podReplacementPolicy": null}})] {
        let written = edit(&world, &dev, "explicit", &reset).await.unwrap();
        assert!(replaces_only_failed(&written), "{reset}");
        assert_eq!(written.data["spec"]["suspend"], false, "{reset}");
        assert_eq!(annotation(&written, "sluice.dev/granted"), Some("{}"));
    }

    let plain = workload("Job", "later", &json!({}));
    assert!(!replaces_only_failed(
        &world.create(&dev, &plain).await.unwrap()
    ));
    let mut whole = annotated("sluice.dev/slots", "gpu");
    whole["metadata"]["labels"] = json!({"sluice.dev/managed": "true"});
    let written = edit(&world, &dev, "later", &whole).await.unwrap();
    assert!(replaces_only_failed(&written));
}

async fn a_copy_of_a_job_asks_anew(world: PolicyCluster) {
    let mut copy = job("copy");
    copy["metadata"]["annotations"]["sluice.dev/granted"] = r#"{"attempt":0,"leases":[]}"#.into();
    copy["metadata"]["annotations"]["sluice.dev/attempt"] = "7".into();
    let made = world.create(&world.dev(), &copy).await.unwrap();
    assert!(waits(&made));
    for key in ["sluice.dev/granted", "sluice.dev/attempt"] {
        assert_eq!(annotation(&made, key), None, "{key}");
    }
}

async fn a_manifest_that_is_applied_again_leaves_a_job_waiting(world: PolicyCluster) {
    let (dev, operator) = (world.dev(), world.operator());
    world.create(&dev, &job("again")).await.unwrap();
    let applied = json!({"spec": {"suspend": false}});
    for client in [&dev, &operator] {
        let written = edit(&world, client, "again", &applied).await.unwrap();
        assert!(waits(&written));
        assert_eq!(annotation(&written, "sluice.dev/attempt"), None);
    }
    // A user who also removes the label wants the Job to start.
    let resumed =
        json!({"metadata": {"labels": {"sluice.dev/managed": null}}, "spec": {"suspend": false}});
    refusal("job-guard", edit(&world, &dev, "again", &resumed).await).unwrap();
    let started = edit(&world, &operator, "again", &resumed).await.unwrap();
    assert!(!waits(&started));
}

/// The manifest says `suspend: true`, as Kueue's documentation asked for. Applying it again leaves a running Job alone, and a
/// user who wants to suspend it can still do so.
async fn a_manifest_that_suspends_is_applied_again(world: PolicyCluster) {
    let dev = world.dev();
    let mut object = job("train");
    object["spec"]["suspend"] = true.into();
    let manifest = object.to_string();
    object["metadata"]["annotations"][LAST_APPLIED] = manifest.into();
    world.create(&dev, &object).await.unwrap();
    let grant = json!({"metadata": {"annotations": {"sluice.dev/granted": "{}"}}, "spec": {"suspend": false}});
    let controller = world.controller().await;
    edit(&world, &controller, "train", &grant).await.unwrap();
    let suspend = json!({"spec": {"suspend": true}});
    let changed = json!({"metadata": {"annotations": {(LAST_APPLIED): "{\"spec\":{\"suspend\":true,\"parallelism\":2}}"}},
        "spec": {"suspend": true, "parallelism": 2}});
    for (manager, change, suspends) in [
        ("kubectl-client-side-apply", &suspend, false),
        ("argocd-controller", &suspend, false),
        ("kubectl-patch", &suspend, true),
        ("kubectl-client-side-apply", &changed, true),
    ] {
        let path = format!("{}?fieldManager={manager}", path(&world, "train"));
        let written = patch_at(&dev, &path, change, false).await.unwrap();
        assert_eq!(
            written.data["spec"]["suspend"], suspends,
            "{manager} {change}"
        );
        let resume = json!({"spec": {"suspend": false}});
        edit(&world, &dev, "train", &resume).await.unwrap();
    }
}

async fn edits_of_a_waiting_job_raise_its_attempt(world: PolicyCluster) {
    let dev = world.dev();
    world.create(&dev, &job("edited")).await.unwrap();
    let slots = annotated("sluice.dev/slots", "gpu=2");
    let label = labelled("app", "y");
    let note = annotated("example.com/note", "x");
    for (change, attempt) in [(slots, "1"), (label, "2"), (note, "2")] {
        let written = edit(&world, &dev, "edited", &change).await.unwrap();
        assert_eq!(
            annotation(&written, "sluice.dev/attempt"),
            Some(attempt),
            "{change}"
        );
        assert!(waits(&written));
    }
}

#[tokio::test]
async fn refusals_of_jobs_say_what_is_wrong() {
    let world = super::plane::world("job-request").await;
    let dev = world.dev();
    let mut bad = job("bad");
    bad["metadata"]["annotations"]["sluice.dev/slots"] = "GPU".into();
    let answer = world.create(&dev, &bad).await;
    must_say("job-request", answer, "entry \"GPU\" is not of the form");
    let mut manual = job("manual");
    manual["spec"]["manualSelector"] = true.into();
    manual["spec"]["selector"] = json!({"matchLabels": {"app": "x"}});
    let answer = world.create(&dev, &manual).await;
    must_say("job-request", answer, "spec.manualSelector");
    for hook in [
        json!({"argocd.argoproj.io/hook": "PreSync"}),
        json!({"helm.sh/hook": "pre-upgrade", "argocd.argoproj.io/tracking-id": "shop:batch/Job:x/migrate"}),
    ] {
        let mut migrate = job("migrate");
        for (key, value) in hook.as_object().unwrap() {
            migrate["metadata"]["annotations"][key] = value.clone();
        }
        let answer = world.create(&dev, &migrate).await;
        must_say(
            "job-request",
            answer,
            "Argo CD treats a Job that was suspended as finished",
        );
    }
    // Helm waits for the end of its hooks.
    let mut hook = job("hook");
    hook["metadata"]["annotations"]["helm.sh/hook"] = "pre-upgrade".into();
    assert!(waits(&world.create(&dev, &hook).await.unwrap()));
    // The request of the pod template counts alone. The Job's own annotation is ignored, since it had no meaning before.
    let mut both = workload(
        "Job",
        "both",
        &json!({"annotations": {"sluice.dev/slots": "gpu"}}),
    );
    both["metadata"]["annotations"] = json!({"sluice.dev/slots": "whatever it says"});
    assert!(!waits(&world.create(&dev, &both).await.unwrap()));
}

#[tokio::test]
async fn only_the_controller_starts_a_waiting_job() {
    let world = super::plane::world("job-guard").await;
    let (dev, operator) = (world.dev(), world.operator());
    world.create(&dev, &job("a")).await.unwrap();
    let template =
        json!({"spec": {"template": {"metadata": {"annotations": {"sluice.dev/slots": "gpu"}}}}});
    let controllers = "only the Sluice controller";
    let stuck = "nothing would start it";
    for (change, said) in [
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
        let answer = edit(&world, &dev, "a", &change).await;
        must_say("job-guard", answer, said);
    }
    let granted = annotated("sluice.dev/granted", "{}");
    edit(&world, &operator, "a", &granted).await.unwrap();
}

#[tokio::test]
async fn the_controller_changes_a_job_only_while_it_waits() {
    let world = super::plane::world("job-cage").await;
    let controller = world.controller().await;
    for name in ["a", "b"] {
        world.create(&world.dev(), &job(name)).await.unwrap();
    }
    let fail = json!({"spec": {"suspend": false, "parallelism": 0, "activeDeadlineSeconds": 1}});
    let image = json!([{"op": "add", "path": "/spec/parallelism", "value": 9}]);
    let worker = labelled("sluice.dev/worker", "w1");
    let template = |metadata: Value| json!({"spec": {"template": {"metadata": metadata}}});
    let moved = template(json!({"labels": {"app": "y"}}));
    let asks = template(json!({"annotations": {"sluice.dev/slots": "gpu"}}));
    for change in [&fail, &image, &worker, &moved, &asks] {
        refusal("job-cage", edit(&world, &controller, "a", change).await).unwrap();
    }
    // The controller starts a Job with this one write. Other policies and webhooks may mark the Job and its pods in it.
    let marks =
        json!({"labels": {"cost-center": "none"}, "annotations": {"example.com/note": "x"}});
    let mut grant = template(marks.clone());
    grant["metadata"] = marks;
    grant["metadata"]["finalizers"] = json!(["example.com/mine"]);
    grant["metadata"]["annotations"]["sluice.dev/granted"] = "{}".into();
    grant["spec"]["suspend"] = false.into();
    edit(&world, &controller, "a", &grant).await.unwrap();
    let suspend = json!({"spec": {"suspend": true}});
    refusal("job-cage", edit(&world, &controller, "a", &suspend).await).unwrap();
    // The controller fails a Job that has waited too long with two writes.
    let give_up = annotated("sluice.dev/attempt", "timed-out");
    edit(&world, &controller, "b", &give_up).await.unwrap();
    let start = json!({"spec": {"suspend": false}});
    refusal("job-cage", edit(&world, &controller, "b", &start).await).unwrap();
    edit(&world, &controller, "b", &fail).await.unwrap();
    let more = json!({"spec": {"parallelism": 1}});
    refusal("job-guard", edit(&world, &world.dev(), "b", &more).await).unwrap();
    let status = format!("{}/status", path(&world, "a"));
    let ended = json!({"status": {"active": 1}});
    // RBAC refuses this write before the policy does.
    let refused = patch_at(&controller, &status, &ended, false)
        .await
        .unwrap_err();
    assert!(
        refused.contains("jobs/status") && refused.contains(RELEASE),
        "{refused}"
    );
}
