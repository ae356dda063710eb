//! Tests the warnings that `kubectl apply` prints when a Sluice annotation, label or slot
//! name has no effect.
//!
//! The tests apply objects as an administrator, because the other policies restrict administrators
//! least. A manifest that proves its mistake gets only a warning if it is restored from a backup.

use std::io::Write as _;
use std::process::{Command, Stdio};

use kube::api::{Api, PostParams};
use serde_json::{Value, json};
use sluice::api::{Lock, LockSpec, names};

use super::cluster::{
    PolicyCluster, create, create_dry, grouping_cluster, pod, policy_cluster, workload,
};
use super::grammar::{WORKLOADS, whole_job};
use super::manifests::restored;
use crate::chart::helm::wait_for;
use crate::support::{Output, SLUICE, run_to_exit, words};

impl PolicyCluster {
    /// Applies an object as an administrator in a dry run, and returns kubectl's warnings.
    pub(super) fn apply_warnings(&self, object: &Value) -> String {
        self.apply_warnings_with("--server-side=false", object)
    }

    /// Like [`Self::apply_warnings`], with one more flag for kubectl.
    fn apply_warnings_with(&self, flag: &str, object: &Value) -> String {
        let arguments = [
            "apply",
            "--dry-run=server",
            flag,
            "-n",
            &self.namespace,
            "-f",
            "-",
        ];
        let mut kubectl = self.plane.kubectl(&arguments).unwrap();
        kubectl
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = kubectl.spawn().unwrap();
        let text = object.to_string();
        child
            .stdin
            .take()
            .unwrap()
            .write_all(text.as_bytes())
            .unwrap();
        let output = child.wait_with_output().unwrap();
        let warnings = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.success(), "{object}: {warnings}");
        warnings
    }

    /// Creates a namespace and waits until the warning policies are active.
    pub(super) async fn with_warnings(prefix: &str) -> Self {
        let cluster = policy_cluster(prefix).await;
        cluster.wait_for_warnings().await;
        cluster
    }

    /// Waits for the warning policies, which the API server loads shortly after the install.
    pub(super) async fn wait_for_warnings(&self) {
        let typo = pod("typo", json!({"annotations": {"sluice.dev/slot": "gpu"}}));
        let typo = restored(&typo);
        wait_for("warnings", async || match self.apply_warnings(&typo) {
            warnings if warnings.contains("Warning:") => Ok(()),
            warnings => Err(warnings),
        })
        .await;
    }
}

#[tokio::test]
async fn ineffective_pod_metadata_causes_a_warning() {
    let cluster = PolicyCluster::with_warnings("hint-pod").await;
    for (metadata, expected) in [
        (
            json!({"annotations": {"sluice.dev/slot": "gpu"}}),
            "annotation sluice.dev/slot is unknown and has no effect",
        ),
        (
            json!({"annotations": {"sluice.io/slots": "gpu"}}),
            "annotation sluice.io/slots is unknown and has no effect",
        ),
        (
            json!({"labels": {"sluice.dev/slots": "gpu"}}),
            "label sluice.dev/slots has no effect: use annotations to request slots and locks",
        ),
    ] {
        let warnings = cluster.apply_warnings(&restored(&pod("pod", metadata)));
        assert!(warnings.contains(expected), "{warnings}");
    }
    let valid =
        json!({"annotations": {"sluice.dev/slots": "gpu"}, "labels": {"sluice.dev/worker": "w1"}});
    for metadata in [valid, json!({"annotations": {"example.com/slot": "gpu"}})] {
        assert_eq!(cluster.apply_warnings(&pod("pod", metadata)), "");
    }
}

#[tokio::test]
async fn job_that_another_controller_runs_causes_a_warning() {
    let cluster = PolicyCluster::with_warnings("hint-managed").await;
    let mut job = whole_job("Job", &json!({"annotations": {"sluice.dev/slots": "gpu"}}));
    for (manager, warns) in [
        ("example.com/remote", true),
        ("kubernetes.io/job-controller", false),
    ] {
        job["spec"]["managedBy"] = manager.into();
        let warnings = cluster.apply_warnings(&job);
        assert_eq!(warnings.contains("spec.managedBy"), warns, "{warnings}");
    }
}

#[tokio::test]
async fn requests_of_a_scheduling_gang_cause_a_warning() {
    let cluster = grouping_cluster("gang").await;
    let plane = cluster.plane;

    let request = json!({"annotations": {"sluice.dev/slots": "gpu"}});
    let mut failing = request.clone();
    failing["annotations"]["sluice.dev/timeout"] = "1h".into();
    failing["annotations"]["sluice.dev/on-timeout"] = "Fail".into();
    let member = |metadata: &Value| {
        let mut member = pod("member", metadata.clone());
        member["spec"]["schedulingGroup"] = json!({"podGroupName": "train"});
        member
    };
    let with_policy = |mut job: Value, policy: Value| {
        job["spec"]["scheduling"] = json!({"schedulingPolicy": policy});
        job
    };
    let per_pod = workload("Job", "train", &request);
    let mut parallel = per_pod.clone();
    parallel["spec"]["parallelism"] = 2.into();
    let counted = json!({"gang": {"minCount": 1}});
    let deadlock = Some("can wait forever");
    for (object, expected) in [
        (
            with_policy(whole_job("Job", &failing), counted.clone()),
            Some("remove minCount"),
        ),
        (member(&request), deadlock),
        (with_policy(per_pod.clone(), json!({"gang": {}})), deadlock),
        (member(&json!({"labels": {"sluice.dev/worker": "w"}})), None),
        (
            with_policy(parallel.clone(), json!({"basic": {}})),
            deadlock,
        ),
        (parallel, None),
        (with_policy(per_pod, json!({"basic": {}})), None),
        (with_policy(whole_job("Job", &request), counted), None),
        (
            with_policy(whole_job("Job", &failing), json!({"gang": {}})),
            None,
        ),
    ] {
        wait_for("the expected warnings", async || {
            // Until the mutating policies are loaded, the validating ones may deny the object.
            create_dry(&plane.client(), &cluster.namespace, &object).await?;
            let warnings = cluster.apply_warnings(&object);
            let is_expected = expected.map_or(warnings.is_empty(), |it| warnings.contains(it));
            is_expected
                .then_some(())
                .ok_or(format!("{object}: {warnings}"))
        })
        .await;
    }
}

#[tokio::test]
async fn fail_on_timeout_in_replica_sets_causes_a_warning() {
    let cluster = PolicyCluster::with_warnings("hint-fail").await;
    let fail = json!({"annotations": {"sluice.dev/slots": "gpu", "sluice.dev/timeout": "1h",
        "sluice.dev/on-timeout": "Fail"}});
    for (kind, warns) in [("Deployment", true), ("ReplicaSet", true), ("Job", false)] {
        let warnings = cluster.apply_warnings(&restored(&workload(kind, "work", &fail)));
        assert_eq!(
            warnings.contains("leaves a failed pod behind"),
            warns,
            "{kind}: {warnings}"
        );
    }
}

#[tokio::test]
async fn metadata_outside_pod_template_causes_a_warning() {
    let cluster = PolicyCluster::with_warnings("hint-template").await;
    let requesting = json!({"annotations": {"sluice.dev/slots": "gpu"}});
    for kind in WORKLOADS {
        let location = match kind {
            "CronJob" => "spec.jobTemplate.spec.template.metadata.",
            _ => "spec.template.metadata.",
        };
        let mut outside = workload(kind, "outside", &json!({}));
        outside["metadata"]["annotations"] = requesting["annotations"].clone();
        let warnings = cluster.apply_warnings(&restored(&outside));
        let expected = format!(
            "annotation sluice.dev/slots has no effect outside the pod template: move it to {location}annotations of this {kind}"
        );
        // A request on the Job itself is valid: it covers all of the Job's pods.
        let is_whole = kind == "Job";
        assert_eq!(
            warnings.contains(&expected),
            !is_whole,
            "{kind}: {warnings}"
        );
        assert_eq!(warnings.is_empty(), is_whole, "{kind}: {warnings}");

        let mut label = workload(kind, "label", &json!({}));
        label["metadata"]["labels"] = json!({"sluice.dev/slots": "gpu"});
        let warnings = cluster.apply_warnings(&restored(&label));
        assert!(
            warnings.contains("label sluice.dev/slots has no effect outside"),
            "{warnings}"
        );
        let label = workload(
            kind,
            "label",
            &json!({"labels": {"sluice.dev/slots": "gpu"}}),
        );
        let warnings = cluster.apply_warnings(&restored(&label));
        assert!(
            warnings.contains("label sluice.dev/slots has no effect: "),
            "{warnings}"
        );

        // Some tools write the same annotations on the workload and on its pod template.
        let mut both = workload(kind, "both", &requesting);
        both["metadata"]["annotations"] = requesting["annotations"].clone();
        assert_eq!(cluster.apply_warnings(&both), "", "{kind}");
        // A controller ignores warnings.
        outside["metadata"]["ownerReferences"] = json!([{"apiVersion": "example.com/v1", "kind": "Owner",
            "name": "owner", "uid": "1", "controller": true}]);
        let warnings = cluster.apply_warnings(&restored(&outside));
        assert_eq!(
            warnings.contains("another controller starts"),
            is_whole,
            "{warnings}"
        );
        assert_eq!(warnings.is_empty(), !is_whole, "{kind}: {warnings}");
    }
    let mut job = workload("Job", "no-longer-asks", &json!({}));
    job["metadata"]["annotations"] = json!({"sluice.dev/attempt": "1"});
    assert_eq!(
        cluster.apply_warnings(&job),
        "",
        "the controller wrote this"
    );
    let mut jobs = workload("CronJob", "jobs", &json!({}));
    jobs["spec"]["jobTemplate"]["metadata"] = requesting;
    assert_eq!(
        cluster.apply_warnings(&jobs),
        "",
        "its Jobs request slots as a whole"
    );
}

#[tokio::test]
async fn misspelt_key_gets_the_same_hint_in_every_place() {
    let cluster = PolicyCluster::with_warnings("hint-misspelt").await;
    for key in ["sluice.dev/slot", "sluice.dev/timout", "sluice.io/slots"] {
        let metadata = json!({"annotations": {key: "gpu"}});
        let mut objects = vec![pod("pod", metadata.clone())];
        objects.extend(["Job", "CronJob"].map(|kind| whole_job(kind, &metadata)));
        for kind in ["Deployment", "CronJob"] {
            let mut outside = workload(kind, "outside", &json!({}));
            outside["metadata"]["annotations"] = metadata["annotations"].clone();
            objects.push(outside);
            // The "template" policy denies the other keys.
            objects.extend((key == "sluice.io/slots").then(|| workload(kind, "inside", &metadata)));
        }
        for object in objects {
            let warnings = cluster.apply_warnings(&restored(&object));
            let expected = format!("annotation {key} is unknown and has no effect; supported");
            assert!(warnings.contains(&expected), "{object}: {warnings}");
            assert_eq!(warnings.lines().count(), 1, "{object}: {warnings}");
        }
    }
}

#[tokio::test]
async fn parallel_pods_on_one_slot_cause_a_warning() {
    let cluster = PolicyCluster::with_warnings("hint-parallel").await;
    let expected = "up to 3 pods of this Job run in parallel on one slot of matlab";
    for (kind, pointer) in [("Job", "/spec"), ("CronJob", "/spec/jobTemplate/spec")] {
        for (slots, parallelism, completions, warns) in [
            ("matlab", 3, None, true),
            ("db=2, matlab", 8, Some(3), true),
            ("matlab=1", 3, None, false),
            ("matlab=3", 3, None, false),
            ("matlab", 3, Some(1), false),
            ("matlab", 1, Some(3), false),
        ] {
            let mut job = whole_job(kind, &json!({"annotations": {"sluice.dev/slots": slots}}));
            let spec = job.pointer_mut(pointer).unwrap();
            spec["parallelism"] = parallelism.into();
            spec["completions"] = completions.into();
            let warnings = cluster.apply_warnings(&restored(&job));
            assert_eq!(warnings.contains(expected), warns, "{job}: {warnings}");
            assert_eq!(warnings.is_empty(), !warns, "{job}: {warnings}");
            let denial = cluster.create_dry_run(&job).await.err();
            assert_eq!(denial.is_some(), warns, "{job}: {denial:?}");
        }
    }
}

#[tokio::test]
async fn chosen_slot_name_causes_a_warning_unless_the_pod_is_a_copy() {
    let cluster = PolicyCluster::with_warnings("hint-chosen").await;
    let annotations =
        json!({"sluice.dev/slots": "staging", "sluice.dev/slot-names.staging": "amber"});
    let mut chosen = pod("pod", json!({"annotations": annotations}));
    let warnings = cluster.apply_warnings(&chosen);
    let expected = "annotation sluice.dev/slot-names.staging was removed";
    assert!(warnings.contains(expected), "{warnings}");
    chosen["metadata"]["annotations"]["sluice.dev/granted"] = "{}".into();
    assert_eq!(cluster.apply_warnings(&chosen), "");
}

#[tokio::test]
async fn overridden_pod_replacement_policy_causes_a_warning() {
    let cluster = PolicyCluster::with_warnings("hint-replacement").await;
    let mut job = workload("Job", "train", &json!({}));
    job["metadata"]["annotations"] = json!({"sluice.dev/slots": "gpu"});
    assert_eq!(cluster.apply_warnings(&job), "");
    job["spec"]["podReplacementPolicy"] = "TerminatingOrFailed".into();
    let warnings = cluster.apply_warnings(&job);
    assert!(warnings.contains("Sluice has set that value"), "{warnings}");
}

/// Group and kind of third-party objects.
const THIRD_PARTY_KINDS: [(&str, &str); 3] = [
    ("jobset.x-k8s.io", "JobSet"),
    ("argoproj.io", "Workflow"),
    ("argoproj.io", "CronWorkflow"),
];

/// Builds a third-party object from three sets of metadata: its own, its Job's (if it has one), and its pods'.
fn third_party_object((group, kind): (&str, &str), metadata: [&Value; 3]) -> Value {
    let [own, job, pods] = metadata;
    let workflow = json!({"templates": [{"name": "main", "metadata": pods}]});
    let spec = match kind {
        "JobSet" => json!({"replicatedJobs": [
            {"name": "leader", "template": {"metadata": job, "spec": {"template": {"metadata": pods}}}}]}),
        "CronWorkflow" => json!({"workflowSpec": workflow}),
        _ => workflow,
    };
    let mut object =
        json!({"apiVersion": format!("{group}/v1"), "kind": kind, "metadata": own, "spec": spec});
    object["metadata"]["name"] = "train".into();
    object
}

#[tokio::test]
async fn misplaced_third_party_annotations_cause_a_warning() {
    let cluster = PolicyCluster::with_warnings("hint-tool").await;
    let admin = cluster.plane.client();
    let (nothing, requesting) = (
        json!({}),
        json!({"annotations": {"sluice.dev/slots": "gpu"}}),
    );
    for tool in THIRD_PARTY_KINDS {
        let (group, kind) = tool;
        let plural = format!("{}s", kind.to_lowercase());
        let free = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
        let crd = json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": format!("{plural}.{group}")},
            "spec": {"group": group, "scope": "Namespaced",
                "names": {"plural": plural, "kind": kind},
                "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": free}}]}});
        create(&admin, "", &crd).await.unwrap();
        wait_for("the third-party CRD to be served", async || {
            let object = third_party_object(tool, [&nothing, &nothing, &nothing]);
            create_dry(&admin, &cluster.namespace, &object)
                .await
                .map(drop)
        })
        .await;

        let warnings =
            cluster.apply_warnings(&third_party_object(tool, [&requesting, &nothing, &nothing]));
        let expected =
            format!("annotation sluice.dev/slots has no effect on a {kind}: move it to spec.");
        assert!(warnings.contains(&expected), "{warnings}");
        for valid in [
            [&nothing, &nothing, &requesting],
            [&requesting, &requesting, &requesting],
        ] {
            assert_eq!(
                cluster.apply_warnings(&third_party_object(tool, valid)),
                "",
                "{kind}"
            );
        }
    }
    let warnings = cluster.apply_warnings(&third_party_object(
        THIRD_PARTY_KINDS[0],
        [&nothing, &requesting, &nothing],
    ));
    let expected = "the sluice.dev annotations on the Job leader have no effect";
    assert!(warnings.contains(expected), "{warnings}");

    assert_only_argo_templates_without_pods_warn(&cluster, &requesting);
}

/// Puts a request on each type of Argo template. The CRDs must be installed.
fn assert_only_argo_templates_without_pods_warn(cluster: &PolicyCluster, requesting: &Value) {
    let nothing = json!({});
    for (kind, workflow, field, body, warns) in [
        ("Workflow", "/spec", "steps", json!([[{"name": "a"}]]), true),
        ("Workflow", "/spec", "dag", json!({"tasks": []}), true),
        ("Workflow", "/spec", "suspend", json!({}), true),
        ("Workflow", "/spec", "http", json!({"url": "x"}), true),
        ("Workflow", "/spec", "plugin", json!({"x": {}}), true),
        ("CronWorkflow", "/spec/workflowSpec", "dag", json!({}), true),
        ("Workflow", "/spec", "container", json!({}), false),
        ("Workflow", "/spec", "script", json!({}), false),
        ("Workflow", "/spec", "resource", json!({}), false),
    ] {
        let mut object = third_party_object(("argoproj.io", kind), [&nothing; 3]);
        object.pointer_mut(workflow).unwrap()["templates"] = json!([
            {"name": "entry", "steps": []},
            {"name": "main", "metadata": requesting, (field): body},
        ]);

        let warnings = cluster.apply_warnings(&object);
        let expected = format!("sluice.dev/slots has no effect on the {field} template \"main\"");
        assert_eq!(warnings.contains(&expected), warns, "{field}: {warnings}");
        assert_eq!(warnings.is_empty(), !warns, "{field}: {warnings}");
    }
}

fn limit(spec: &Value) -> Value {
    json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit", "metadata": {"name": "staging"}, "spec": spec})
}

#[tokio::test]
async fn slot_names_without_effect_cause_a_warning() {
    let cluster = policy_cluster("hint-names").await;
    let list = json!(["amber", "birch", "cedar"]);
    wait_for("the warning", async || {
        match cluster.apply_warnings(&limit(&json!({"slotNames": list}))) {
            text if text.contains("3 names but 1 slot: set spec.slots: 3") => Ok(()),
            text => Err(text),
        }
    })
    .await;
    let family = |paused: &str| json!({"slots": 4, "slotNames": ["1..8"], "perWorker": {"overrides": {"big": 8}}, "pausedNames": {paused: "x"}});
    for (spec, expected) in [
        (
            json!({"slots": 4, "slotNames": ["0..7"]}),
            "8 names but 4 slots: set spec.slots: 8",
        ),
        (
            json!({"slots": 3, "slotNames": list, "pausedNames": {"brich": "x"}}),
            "paused name brich has no effect",
        ),
        (family("w:0"), "paused name w:0 has no effect"),
        (family("9"), "paused name 9 has no effect"),
        (family("01"), "paused name 01 has no effect"),
    ] {
        let warning = cluster.apply_warnings(&limit(&spec));
        assert!(warning.contains(expected), "{spec}: {warning}");
    }
    let paused = json!({"slots": 3, "slotNames": list, "pausedNames": {"birch": "x"}});
    for spec in [json!({"slots": 2}), paused, family("w:8"), family("1")] {
        assert_eq!(cluster.apply_warnings(&limit(&spec)), "", "{spec}");
    }
}

#[tokio::test]
async fn pause_is_never_dropped_silently() {
    let cluster = policy_cluster("hint-pause").await;
    let mut spec = json!({"slots": 2, "slotNames": ["amber", "birch"]});
    let unpaused = limit(&spec);
    spec["pausedNames"] = json!({"amber": "a \"full\" disk", "birch": null});
    wait_for("the warning", async || {
        match cluster.apply_warnings(&limit(&spec)) {
            text if text.contains("an entry of spec.pausedNames has no value") => Ok(()),
            text => Err(text),
        }
    })
    .await;
    let stored = cluster.create(&cluster.dev(), &limit(&spec)).await.unwrap();
    assert_eq!(stored.data["spec"]["pausedNames"]["birch"], "");

    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), unpaused.to_string()).unwrap();
    let arguments = ["replace", "-n", &cluster.namespace, "-f"];
    let mut replace = cluster.plane.kubectl(&arguments).unwrap();
    let Output {
        stderr: warnings, ..
    } = run_to_exit(replace.arg(file.path()));
    assert!(
        warnings.contains("was paused, and is resumed"),
        "{warnings}"
    );
}

#[tokio::test]
async fn pause_of_a_worker_never_ends_silently() {
    let cluster = policy_cluster("hint-pause-worker").await;
    let family = |mode: &str, paused: Value| {
        limit(&json!({"mode": mode, "perWorker": {}, "pausedWorkers": paused}))
    };
    let without_reason = family("Active", json!({"w1": "a \"new\" fan", "w2": null}));
    wait_for("the warning", async || {
        match cluster.apply_warnings(&without_reason) {
            text if text.contains("an entry of spec.pausedWorkers has no value") => Ok(()),
            text => Err(text),
        }
    })
    .await;
    let paused = family("Active", json!({"w1": ""}));
    assert_eq!(cluster.apply_warnings(&paused), "");
    assert_eq!(cluster.apply_warnings(&family("Disabled", json!({}))), "");
    cluster.create(&cluster.dev(), &paused).await.unwrap();

    let replace = |manifest: &Value| {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), manifest.to_string()).unwrap();
        let arguments = ["replace", "-n", &cluster.namespace, "-f"];
        let mut replace = cluster.plane.kubectl(&arguments).unwrap();
        run_to_exit(replace.arg(file.path())).stderr
    };
    assert_eq!(replace(&paused), "");
    let disabled = family("Disabled", json!({"w1": ""}));
    let warnings = replace(&disabled);
    assert!(
        warnings.contains("a Disabled family starts every request"),
        "{warnings}"
    );
    assert_eq!(replace(&disabled), "");
    let warnings = replace(&limit(&json!({"perWorker": {}})));
    assert!(
        warnings.contains("worker w1 was paused, and is resumed"),
        "{warnings}"
    );
}

#[tokio::test]
async fn update_repeats_name_warning_only_if_cause_changes() {
    let cluster = policy_cluster("hint-names-update").await;
    let spec =
        json!({"slots": 2, "slotNames": ["amber", "birch", "cedar"], "pausedNames": {"old": "x"}});
    let mut stored = limit(&spec);
    // Without this annotation, kubectl adds its own warning.
    stored["metadata"]["annotations"] =
        json!({"kubectl.kubernetes.io/last-applied-configuration": stored.to_string()});
    cluster.create(&cluster.dev(), &stored).await.unwrap();
    let update = |field: &str, value: Value| {
        let mut spec = spec.clone();
        spec[field] = value;
        cluster.apply_warnings(&limit(&spec))
    };
    wait_for("the warning", async || match update("slots", json!(1)) {
        text if text.contains("3 names but 1 slot") => Ok(()),
        text => Err(text),
    })
    .await;
    assert_eq!(update("pausedNames", json!({"old": "x", "birch": "y"})), "");
    let warning = update("slotNames", json!(["amber", "birch"]));
    assert!(
        warning.contains("paused name old has no effect"),
        "{warning}"
    );
}

#[tokio::test]
async fn permanent_manifest_for_a_lock_created_on_demand_causes_a_warning() {
    let cluster = policy_cluster("hint-idle").await;
    let locks: Api<Lock> = Api::namespaced(cluster.plane.client(), &cluster.namespace);
    let as_sdk = PostParams {
        field_manager: Some(names::FIELD_MANAGER.to_owned()),
        ..PostParams::default()
    };
    let on_demand = LockSpec {
        idle_seconds: Some(3_600),
        ..LockSpec::default()
    };
    locks
        .create(&as_sdk, &Lock::new("main", on_demand))
        .await
        .unwrap();
    let lock = |spec: Value| json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "Lock", "metadata": {"name": "main"}, "spec": spec});
    let expected = "still has spec.idleSeconds";
    for flag in ["--server-side=false", "--server-side"] {
        let warnings = |spec| cluster.apply_warnings_with(flag, &lock(spec));
        wait_for("the warning", async || match warnings(json!({})) {
            text if text.contains(expected) => Ok(()),
            text => Err(text),
        })
        .await;
        for seconds in [60, 3_600] {
            // A server-side apply of another value is a conflict.
            if seconds == 3_600 || flag != "--server-side" {
                let text = warnings(json!({"idleSeconds": seconds}));
                assert!(!text.contains(expected), "{flag} {seconds}: {text}");
            }
        }
    }

    let advice = cluster.apply_warnings(&lock(json!({})));
    let (_, command) = advice.split_once("run: kubectl ").unwrap();
    let command = words(command.lines().next().unwrap());
    let mut kubectl = cluster.plane.kubectl(&[]).unwrap();
    run_to_exit(kubectl.args(command)).expect_success("the advised patch");
    assert_eq!(locks.get("main").await.unwrap().spec.idle_seconds, None);
    let warnings = cluster.apply_warnings(&lock(json!({})));
    assert!(!warnings.contains(expected), "{warnings}");
}

#[tokio::test]
async fn capped_priority_causes_a_warning() {
    let cluster = PolicyCluster::with_warnings("hint-priority").await;
    // No controller runs here, so the command times out after it has created its claim.
    let stderr = |priority: &str| {
        let mut sluice = Command::new(&*SLUICE);
        sluice.env("KUBECONFIG", cluster.plane.kubeconfig());
        sluice.args(["run", "-n", &cluster.namespace, "--slots", "gpu"]);
        sluice.args(["--timeout", "2s", "--priority", priority, "--", "true"]);
        run_to_exit(&mut sluice).stderr
    };
    wait_for("the warning", async || match stderr("10") {
        text if text.contains("warning: --priority:") && text.contains("lowered to 0") => Ok(()),
        text => Err(text),
    })
    .await;
    let text = stderr("-10");
    assert!(!text.contains("warning:"), "{text}");
}

#[tokio::test]
async fn unmatched_family_setting_has_the_same_warning_as_its_event() {
    let cluster = policy_cluster("hint-family").await;
    let warnings = |label: &str, worker: &str| {
        let mut family =
            limit(&json!({"perWorker": {"podLabel": label, "overrides": {worker: 1}}}));
        family["metadata"]["name"] = "gpu".into();
        let expected = sluice::api::worker::unmatched_setting("gpu", label, [worker]);
        (cluster.apply_warnings(&family), expected)
    };
    for (label, worker) in [
        ("customer", "gpu:worker-1"),
        ("customer", "gpu--w1"),
        ("customer", "big co"),
        ("my label", "w"),
        ("Example.com/worker", "w"),
        ("a/b/c", "w"),
        ("kubernetes.io/hostname", "w"),
    ] {
        wait_for("the warning", async || match warnings(label, worker) {
            (text, Some(expected)) if text.contains(&expected) => Ok(()),
            other => Err(format!("{other:?}")),
        })
        .await;
    }
    for (label, worker) in [("Customer_ID", "big_co"), ("a--b.c/node", "gke--X")] {
        assert_eq!(warnings(label, worker), (String::new(), None));
    }
}
