//! Tests that a request counts for the worker that its user chose.

use kube::ResourceExt as _;
use serde_json::{Value, json};

use super::cluster::{PolicyCluster, annotation, patch_at, pod, workload};
use super::grammar::whole_job;
use crate::support::run_to_exit;

by_policy_and_webhook! {
    copied_label_follows_the_pod_template,
    apply_overwrites_only_a_copy_that_can_select_a_worker,
    label_of_a_helm_release_is_no_copy,
    edit_of_a_template_label_moves_the_job_or_warns,
    administrator_who_removes_the_request_is_warned,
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
        ("removed", None, None, None, Some("w1")),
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

async fn apply_overwrites_only_a_copy_that_can_select_a_worker(cluster: PolicyCluster) {
    let (slots, locks) = ("sluice.dev/slots", "sluice.dev/locks");
    // Each row has the request, a label, whether the manifest also sets it on the Job, the template's new value, and the Job's
    // value afterwards. Both start as v1.
    let rows = [
        ("copy", slots, "customer", false, Some("v2"), "v2"),
        (
            "rate",
            "sluice.dev/rate-limits",
            "customer",
            false,
            Some("v2"),
            "v2",
        ),
        ("copy-removed", slots, "customer", false, None, "v1"),
        ("own", slots, "version", true, Some("v2"), "v1"),
        ("own-removed", slots, "version", true, None, "v1"),
        ("lock", locks, "version", false, Some("v2"), "v1"),
        ("worker", slots, WORKER, true, Some("v2"), "v2"),
    ];
    for is_server_side in [false, true] {
        for (row, request, label, is_own, edited_to, expected) in rows {
            let name = format!("{row}-{is_server_side}");
            let apply = |value: Option<&str>| {
                let labels = value.map_or(json!({}), |value| json!({(label): value}));
                let mut job = workload("Job", &name, &json!({"labels": labels}));
                job["metadata"]["annotations"] = json!({(request): "gpu"});
                if is_own {
                    job["metadata"]["labels"] = json!({(label): "v1"});
                }
                let file = tempfile::NamedTempFile::new().unwrap();
                std::fs::write(&file, job.to_string()).unwrap();

                let flag = format!("--server-side={is_server_side}");
                let arguments = [
                    "apply",
                    "--validate=false",
                    "-o=json",
                    &flag,
                    "-n",
                    &cluster.namespace,
                ];
                let mut kubectl = cluster.plane.kubectl(&arguments).unwrap();
                let stored = run_to_exit(kubectl.arg("-f").arg(file.path())).expect_success(&name);
                serde_json::from_str::<Value>(&stored).unwrap()
            };

            apply(Some("v1"));
            let edited = apply(edited_to);
            assert_eq!(edited["metadata"]["labels"][label], expected, "{name}");
        }
    }
}

async fn label_of_a_helm_release_is_no_copy(cluster: PolicyCluster) {
    let dev = cluster.dev();
    let mut job = job_on("report", "version", "v1");
    job["metadata"]["labels"] = json!({"version": "v1"});
    job["metadata"]["annotations"]["meta.helm.sh/release-name"] = "shop".into();
    cluster.create(&dev, &job).await.unwrap();

    let edit = json!({"spec": {"template": {"metadata": {"labels": {"version": "v2"}}}}});
    let edited = patch_at(&dev, &job_path(&cluster, "report"), &edit, false).await;
    assert_eq!(edited.unwrap().labels()["version"], "v1");
}

/// Runs kubectl as an administrator with a manifest, and returns the stored object and the warnings.
fn write(cluster: &PolicyCluster, verb: &[&str], manifest: &Value) -> (Value, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, manifest.to_string()).unwrap();
    let arguments = [
        verb,
        &["--validate=false", "-o=json", "-n", &cluster.namespace],
    ]
    .concat();
    let mut kubectl = cluster.plane.kubectl(&arguments).unwrap();
    let output = run_to_exit(kubectl.arg("-f").arg(file.path()));
    let stored = serde_json::from_str(&output.stdout).expect(&output.stderr);
    (stored, output.stderr)
}

async fn edit_of_a_template_label_moves_the_job_or_warns(cluster: PolicyCluster) {
    cluster.wait_for_warnings().await;
    let warning = "in the label customer. A per-worker limit with that podLabel";
    // Each row has the request, how the Job is written again, and whether that manifest is an export.
    for (name, request, verb, is_exported) in [
        ("original", "sluice.dev/slots", "apply", false),
        ("exported", "sluice.dev/slots", "apply", true),
        ("replaced", "sluice.dev/slots", "replace", true),
        ("rate", "sluice.dev/rate-limits", "apply", true),
        ("lock", "sluice.dev/locks", "apply", true),
    ] {
        let mut job = job_on(name, "customer", "acme");
        // The policy searches the last applied manifest as text, which this annotation confuses.
        job["metadata"]["annotations"] = json!({(request): "db", "customer": "acme"});
        write(&cluster, &["apply"], &job);
        let (stored, warnings) = write(&cluster, &["apply"], &job);
        assert_eq!(warnings, "", "{name}");

        let mut edited = if is_exported { stored } else { job };
        edited["metadata"]["resourceVersion"].take();
        edited["spec"]["template"]["metadata"]["labels"]["customer"] = "globex".into();
        let (stored, warnings) = write(&cluster, &[verb], &edited);
        let counts_for_acme = stored["metadata"]["labels"]["customer"] == "acme" && name != "lock";
        assert_eq!(
            warnings.contains(warning),
            counts_for_acme,
            "{name}: {warnings}"
        );

        let arguments = [
            "label",
            "job",
            name,
            "customer=initech",
            "--overwrite",
            "-n",
            &cluster.namespace,
        ];
        let output = run_to_exit(&mut cluster.plane.kubectl(&arguments).unwrap());
        assert_eq!(
            (output.code, output.stderr.as_str()),
            (Some(0), ""),
            "{name}"
        );
    }
}

async fn administrator_who_removes_the_request_is_warned(cluster: PolicyCluster) {
    cluster.wait_for_warnings().await;
    let request = json!({"sluice.dev/slots": "gpu"});
    let patch = |name: &str, patch: Value| {
        let arguments = [
            "patch",
            "job",
            name,
            "--type=merge",
            "-n",
            &cluster.namespace,
        ];
        let mut kubectl = cluster.plane.kubectl(&arguments).unwrap();
        let output =
            run_to_exit(kubectl.args(["-o=jsonpath={.spec.suspend}", "-p", &patch.to_string()]));
        (output.stdout, output.stderr)
    };
    let resumed = ("false".to_owned(), String::new());

    for (name, on_job, on_template) in [
        ("removed", json!({}), json!({})),
        ("moved", json!({}), request.clone()),
        ("both", request.clone(), request.clone()),
    ] {
        let mut job = job_on(name, "app", "load");
        write(&cluster, &["apply"], &job);
        job["metadata"]["annotations"] = on_job;
        job["spec"]["template"]["metadata"]["annotations"] = on_template;
        let (stored, warnings) = write(&cluster, &["apply"], &job);
        assert_eq!(stored["spec"]["suspend"], true, "{name}");
        assert!(
            warnings.contains("it stays suspended"),
            "{name}: {warnings}"
        );
        assert_eq!(
            patch(name, json!({"spec": {"suspend": false}})),
            resumed,
            "{name}"
        );
    }

    write(&cluster, &["apply"], &job_on("manual", "app", "load"));
    let start =
        json!({"metadata": {"labels": {"sluice.dev/managed": null}}, "spec": {"suspend": false}});
    assert_eq!(patch("manual", start), resumed);
}

#[tokio::test]
async fn moving_a_job_causes_a_warning_if_its_own_label_remains() {
    let cluster = PolicyCluster::with_warnings("hint-own-label").await;
    for (name, own, template, warns) in [
        ("follows", "w1", Some("w2"), false),
        ("agrees", "w2", Some("w2"), false),
        ("differs", "own", Some("w2"), true),
        ("removed", "w1", None, true),
    ] {
        let mut job = job_on(name, WORKER, "w1");
        job["metadata"]["labels"] = json!({(WORKER): own});
        cluster.create(&cluster.dev(), &job).await.unwrap();

        let edit = json!({"spec": {"template": {"metadata": {"labels": {(WORKER): template}}}}});
        let arguments = ["patch", "job", name, "-n", &cluster.namespace];
        let mut kubectl = cluster.plane.kubectl(&arguments).unwrap();
        let warnings = run_to_exit(kubectl.args(["-p", &edit.to_string()])).stderr;
        assert_eq!(
            warnings.contains("in its own label"),
            warns,
            "{name}: {warnings}"
        );
        assert_eq!(
            warnings.lines().count(),
            usize::from(warns),
            "{name}: {warnings}"
        );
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
