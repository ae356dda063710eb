//! Replays the objects that Argo Workflows, Tekton, KEDA and JobSet create, with their owners, against the policies.
//!
//! The objects have the metadata that these tools set: Argo in `workflow/controller/workflowpod.go`, Tekton in `pkg/pod/pod.go` and
//! `pkg/reconciler/pipelinerun/affinity_assistant.go`, KEDA in `pkg/scaling/executor/scale_jobs.go`, and JobSet in
//! `pkg/controllers/jobset_controller.go`. The tools have no "bypass".

use serde_json::{Value, json};

use super::cluster::{
    PolicyCluster, annotated, assert_denied, is_gated, labelled, patch_at, pod, workload,
};
use super::manifests::owned_by;

by_policy_and_webhook! {
    argo_workflows_is_not_denied,
    tekton_is_not_denied,
    keda_is_not_denied,
    jobset_is_not_denied,
    tool_is_denied_if_its_pods_would_run_uncounted,
}

/// Returns metadata that a user gives to a tool, and whether it makes a pod wait. The tool would fail its task on a denial, so
/// mistakes pass if the pods are counted.
fn user_metadata() -> [(Value, bool); 6] {
    let complete = json!({"sluice.dev/slots": "db=2, licences/matlab", "sluice.dev/locks": "deploy",
        "sluice.dev/timeout": "1h", "sluice.dev/on-timeout": "Fail"});
    let no_timeout = json!({"sluice.dev/slots": "db", "sluice.dev/on-timeout": "Fail"});
    let repeated = json!({"sluice.dev/slots": "db", "sluice.io/slots": "db"});
    let worker = json!({"sluice.dev/worker": "w1"});
    [
        (json!({}), false),
        (json!({"annotations": complete, "labels": worker}), true),
        (json!({"labels": worker}), false),
        (json!({"annotations": no_timeout}), true),
        (json!({"annotations": repeated}), true),
        (json!({"labels": {"sluice.dev/priority": "1"}}), false),
    ]
}

/// Adds a user's labels and annotations to those of a tool.
fn merged(mut tool: Value, user: &Value) -> Value {
    for field in ["labels", "annotations"] {
        for (key, value) in user[field].as_object().into_iter().flatten() {
            tool[field][key] = value.clone();
        }
    }
    tool
}

/// Replaces an object's metadata, except for its name.
fn with_metadata(mut object: Value, metadata: &Value) -> Value {
    let name = object["metadata"]["name"].take();
    object["metadata"] = metadata.clone();
    object["metadata"]["name"] = name;
    object
}

impl PolicyCluster {
    /// Creates a task's pod, and edits it as its tool does.
    async fn run_task(&self, pod: &Value, waits: bool, edits: &[Value]) {
        let created = self.create(&self.dev(), pod).await;
        let created = created.unwrap_or_else(|error| panic!("{pod}: {error}"));
        assert_eq!(is_gated(&created), waits, "{pod}");
        let name = created.metadata.name.unwrap();
        for edit in edits {
            self.edited(&self.dev(), &name, edit).await;
        }
    }
}

async fn argo_workflows_is_not_denied(cluster: PolicyCluster) {
    let argo = json!({
        "labels": {"workflows.argoproj.io/workflow": "train", "workflows.argoproj.io/completed": "false"},
        "annotations": {"workflows.argoproj.io/node-name": "train[0].fit"},
    });
    let complete = [labelled("workflows.argoproj.io/completed", "true")];
    for (index, (user, waits)) in user_metadata().into_iter().enumerate() {
        let step = pod(&format!("train-{index}"), merged(argo.clone(), &user));
        let step = owned_by("argoproj.io/v1alpha1", "Workflow", &step);
        cluster.run_task(&step, waits, &complete).await;

        // A resource template with `setOwnerReference` creates the user's manifest.
        let job = workload("Job", "fit", &user);
        let job = owned_by("argoproj.io/v1alpha1", "Workflow", &job);
        cluster.create_dry_run(&job).await.unwrap();
    }
}

async fn tekton_is_not_denied(cluster: PolicyCluster) {
    let tekton = json!({
        "labels": {"tekton.dev/pipelineRun": "release", "tekton.dev/taskRun": "release-test"},
        "annotations": {"pipeline.tekton.dev/release": "1"},
    });
    let ready = [annotated("tekton.dev/ready", "READY")];
    for (index, (user, waits)) in user_metadata().into_iter().enumerate() {
        let task = pod(&format!("test-{index}"), merged(tekton.clone(), &user));
        let task = owned_by("tekton.dev/v1", "TaskRun", &task);
        cluster.run_task(&task, waits, &ready).await;

        // The affinity assistant and its pod get the labels of the PipelineRun, but not its annotations.
        let labels = json!({"labels": {"app.kubernetes.io/component": "affinity-assistant"}});
        let labels = merged(labels, &json!({"labels": user["labels"]}));
        let assistant = with_metadata(workload("StatefulSet", "assistant", &labels), &labels);
        let assistant = owned_by("tekton.dev/v1", "PipelineRun", &assistant);
        cluster.create_dry_run(&assistant).await.unwrap();
        let replica = owned_by("apps/v1", "StatefulSet", &pod("assistant-0", labels));
        cluster.create_dry_run(&replica).await.unwrap();
    }
}

async fn keda_is_not_denied(cluster: PolicyCluster) {
    let keda = json!({"labels": {"scaledjob.keda.sh/name": "consume"}});
    for (user, waits) in user_metadata() {
        // A ScaledJob copies its labels and annotations to its Jobs, so they can be in both places.
        let metadata = merged(keda.clone(), &user);
        for own in [&metadata, &keda] {
            let mut job = with_metadata(workload("Job", "consume", &metadata), own);
            job["spec"]["parallelism"] = 3.into();
            let job = owned_by("keda.sh/v1alpha1", "ScaledJob", &job);
            let created = cluster.create_dry_run(&job).await.unwrap();
            assert_eq!(created.data["spec"]["suspend"], false, "{job}");
        }
        let consumer = owned_by("batch/v1", "Job", &pod("consume", metadata));
        let created = cluster.create_dry_run(&consumer).await.unwrap();
        assert_eq!(is_gated(&created), waits, "{consumer}");
    }

    // A ScaledObject scales from zero, beyond the replicas that the strategy can update.
    let lock = json!({"annotations": {"sluice.dev/locks": "queue"}});
    let mut idle = workload("Deployment", "consumer", &lock);
    idle["spec"]["replicas"] = 0.into();
    idle["spec"]["strategy"] = json!({"rollingUpdate": {"maxUnavailable": 1}});
    cluster.create(&cluster.dev(), &idle).await.unwrap();
    let namespace = &cluster.namespace;
    let path = format!("/apis/apps/v1/namespaces/{namespace}/deployments/consumer/scale");
    let scale = json!({"spec": {"replicas": 2}});
    patch_at(&cluster.dev(), &path, &scale, false)
        .await
        .unwrap();
}

async fn jobset_is_not_denied(cluster: PolicyCluster) {
    let names =
        json!({"jobset.sigs.k8s.io/jobset-name": "train", "jobset.sigs.k8s.io/job-index": "0"});
    let jobset = json!({"labels": names, "annotations": names});
    for (index, (user, waits)) in user_metadata().into_iter().enumerate() {
        let name = format!("train-{index}");
        let metadata = merged(jobset.clone(), &user);
        let mut job = with_metadata(workload("Job", &name, &metadata), &jobset);
        job["spec"]["completionMode"] = "Indexed".into();
        for field in ["parallelism", "completions"] {
            job["spec"][field] = 2.into();
        }
        job["spec"]["suspend"] = true.into();
        let job = owned_by("jobset.x-k8s.io/v1alpha2", "JobSet", &job);
        cluster.create(&cluster.dev(), &job).await.unwrap();

        // Resuming the JobSet resumes its Jobs, and resizing it edits them.
        let path = format!(
            "/apis/batch/v1/namespaces/{}/jobs/{name}",
            cluster.namespace
        );
        let resume = json!({"spec": {"suspend": false, "parallelism": 4, "completions": 4}});
        let resumed = patch_at(&cluster.dev(), &path, &resume, true)
            .await
            .unwrap();
        assert_eq!(resumed.data["spec"]["suspend"], false, "{job}");

        let member = owned_by("batch/v1", "Job", &pod(&name, metadata));
        let created = cluster.create_dry_run(&member).await.unwrap();
        assert_eq!(is_gated(&created), waits, "{member}");
    }
}

async fn tool_is_denied_if_its_pods_would_run_uncounted(cluster: PolicyCluster) {
    let request = json!({"annotations": {"sluice.dev/slots": "db"}});
    let job = with_metadata(workload("Job", "work", &json!({})), &request);
    for (version, kind) in [
        ("keda.sh/v1alpha1", "ScaledJob"),
        ("jobset.x-k8s.io/v1alpha2", "JobSet"),
        ("argoproj.io/v1alpha1", "Workflow"),
    ] {
        let created = cluster.create_dry_run(&owned_by(version, kind, &job)).await;
        let advice = "another controller starts: move it to spec.template.metadata.annotations";
        assert_denied("template", created, advice);
    }

    for metadata in [
        json!({"annotations": {"sluice.io/slots": "db"}}),
        json!({"labels": {"sluice.dev/slots": "db"}}),
    ] {
        let task = owned_by("tekton.dev/v1", "TaskRun", &pod("task", metadata));
        let created = cluster.create_dry_run(&task).await;
        assert_denied("request", created, "has no effect");
    }
}
