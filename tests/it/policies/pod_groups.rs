//! Tests which pods stay in their scheduling group, and that workloads run with every feature gate
//! of Kubernetes enabled.

use kube::Client;
use kube::api::DynamicObject;
use serde_json::{Value, json};

use super::cluster::{create, create_dry, grouping_cluster, patch_at, pod, workload};
use super::replicas::wait_until_gating;
use crate::chart::helm::wait_for;

const KEEP_GROUP: &str = "scheduling.sluice.dev/keep-group";

fn request() -> Value {
    json!({"annotations": {"sluice.dev/slots": "gpu"}})
}

/// Builds the Job `train`, whose pods have this metadata, as a gang.
fn gang(metadata: &Value) -> Value {
    let mut job = workload("Job", "train", metadata);
    job["spec"]["scheduling"] = json!({"schedulingPolicy": {"gang": {}}});
    job
}

fn pod_annotations(job: &DynamicObject) -> &Value {
    &job.data["spec"]["template"]["metadata"]["annotations"]
}

#[tokio::test]
async fn gated_pods_leave_only_an_implicit_group() {
    let cluster = grouping_cluster("groups").await;
    assert_groups(&cluster.plane.client(), &cluster.namespace).await;
}

async fn assert_groups(client: &Client, namespace: &str) {
    wait_until_gating(client, namespace).await;
    wait_for("gangs to be marked", async || {
        let job = create_dry(client, namespace, &gang(&request())).await?;
        let is_marked = pod_annotations(&job)[KEEP_GROUP] == "true";
        is_marked.then_some(()).ok_or(format!("{job:?}"))
    })
    .await;

    assert_pods_follow_their_job(client, namespace).await;
    assert_edits_retain_the_mark(client, namespace).await;
}

/// Admits each Job, and then a pod in the way that the Job controller creates it.
async fn assert_pods_follow_their_job(client: &Client, namespace: &str) {
    const GENERATED: &str = "train-5f-train-pgt-0-7c";
    let ordinary = workload("Job", "train", &request());
    let with = |pointer: &str, field: &str, value: Value| {
        let mut job = ordinary.clone();
        job.pointer_mut(pointer).unwrap()[field] = value;
        job
    };
    let basic = json!({"schedulingPolicy": {"basic": {}}});
    let basic = with("/spec", "scheduling", basic);
    let own = json!({"podGroupName": "train-own"});
    let own = with("/spec/template/spec", "schedulingGroup", own);
    let delegated = json!({"scheduling.k8s.io/workload-name": "train",
        "scheduling.k8s.io/group-template-name": "workers"});
    let delegated = with("/metadata", "annotations", delegated);
    let former_gang = with(
        "/spec/template/metadata/annotations",
        KEEP_GROUP,
        "true".into(),
    );
    let unlimited = workload("Job", "train", &json!({}));

    // Each row has the pod's group, whether the Job is marked, and whether the pod stays in the group.
    for (row, job, group, is_marked, stays) in [
        ("ordinary", &ordinary, GENERATED, false, false),
        ("copy of a gang", &former_gang, GENERATED, false, false),
        ("gang", &gang(&request()), GENERATED, true, true),
        ("basic policy", &basic, GENERATED, true, true),
        ("own group", &own, "train-own", true, true),
        ("owner's group", &delegated, GENERATED, true, true),
        ("another webhook's group", &ordinary, "team", false, true),
        ("no request", &unlimited, GENERATED, false, true),
        (
            "gang, no request",
            &gang(&json!({})),
            GENERATED,
            false,
            true,
        ),
    ] {
        let job = create_dry(client, namespace, job).await.unwrap();
        let annotations = pod_annotations(&job);
        assert_eq!(annotations[KEEP_GROUP] == "true", is_marked, "{row}");

        let owner = json!({"apiVersion": "batch/v1", "kind": "Job", "name": "train", "uid": "1", "controller": true});
        let metadata = json!({"annotations": annotations, "ownerReferences": [owner]});
        let mut member = pod("member", metadata);
        member["spec"]["schedulingGroup"] = json!({"podGroupName": group});
        let member = create_dry(client, namespace, &member).await.unwrap();
        let is_in_group = member.data["spec"]["schedulingGroup"].is_object();
        assert_eq!(is_in_group, stays, "{row}");
    }
}

/// The template of a suspended Job is mutable, so it can gain a request, or lose the mark.
async fn assert_edits_retain_the_mark(client: &Client, namespace: &str) {
    let mut job = gang(&json!({}));
    job["spec"]["suspend"] = true.into();
    create(client, namespace, &job).await.unwrap();

    let path = format!("/apis/batch/v1/namespaces/{namespace}/jobs/train");
    for metadata in [request(), json!({"annotations": {KEEP_GROUP: null}})] {
        let edit = json!({"spec": {"template": {"metadata": metadata}}});
        let edited = patch_at(client, &path, &edit, false).await.unwrap();
        assert_eq!(pod_annotations(&edited)[KEEP_GROUP], "true", "{edit}");
    }
}

mod long {
    use k8s_openapi::api::batch::v1::Job;
    use k8s_openapi::api::core::v1::Pod;
    use kube::api::{Api, ListParams};
    use sluice_testenv::{ControlPlane, FakeNodes, NodeOptions, Options, RUN_FOR};

    use super::*;
    use crate::chart::helm::{Helm, NAMESPACE};
    use crate::chart::process::Program;
    use crate::policies::replicas::Replicas;
    use crate::support::{Fixture, PodFacts as _, TestNamespace, repository};

    #[tokio::test]
    async fn workloads_run_with_every_feature_gate_by_policy() {
        let fixture = start("enabled").await;
        // The policies let only the release's account write the status of a limit.
        let pod = wait_for("a pod of the controller", async || {
            let pods: Api<Pod> = Api::namespaced(fixture.client(), NAMESPACE);
            let mut listed = pods.list(&ListParams::default()).await.unwrap();
            listed.items.pop().ok_or("no pod".to_owned())
        })
        .await;
        let program = Program::of(fixture.plane(), &pod).await;
        let mut controller = program.start(fixture.plane().directory());
        controller.wait_for_ready().await;
        run_workloads(fixture).await;
    }

    #[tokio::test]
    async fn workloads_run_with_every_feature_gate_by_webhook() {
        let fixture = start("webhook").await;
        let _replicas = Replicas::start(fixture.plane()).await;
        run_workloads(fixture).await;
    }

    /// Installs the chart with this value of `admission.policy`, and starts no controller.
    async fn start(mode: &str) -> Fixture {
        let options = Options::default().feature_gates("AllAlpha=true,AllBeta=true");
        let plane = ControlPlane::start(options).await.unwrap();
        let nodes = FakeNodes::start(&plane, &["node-1"], NodeOptions::default());
        let nodes = nodes.await.unwrap();
        let policy = format!("admission.policy={mode:?}");
        Helm::on(&plane).await.install(&[&policy]).await.unwrap();

        let builder = Fixture::builder("gates").namespaces(4).controllers(0);
        builder.on(plane, Some(nodes)).everywhere().start().await
    }

    /// Runs each kind of workload. It omits `finish`, because an alpha gate stores limits as CBOR,
    /// which the history checker cannot read.
    async fn run_workloads(fixture: Fixture) {
        assert_groups(&fixture.client(), fixture.namespace()).await;
        example_job_completes(fixture.nth_namespace(1)).await;
        jobs_complete(fixture.nth_namespace(2)).await;
        services_run(fixture.nth_namespace(3)).await;
    }

    async fn example_job_completes(ns: &TestNamespace) {
        ns.create_ready_limit("matlab", 3).await;
        let example = repository().join("examples/job.yaml");
        ns.run_kubectl(&format!("apply -f {}", example.display()));
        wait_for_pods(ns, 3, 21).await;

        let groups = ns.run_kubectl("get podgroups -o name");
        assert!(groups.contains("/simulate-"), "no implicit group: {groups}");
        ns.run_kubectl(&format!("annotate pods --all {RUN_FOR}=100ms"));
        ns.wait_for("all pods to succeed", async || {
            let pods = ns.list_pods().await;
            let is_started = |pod: &&Pod| !pod.is_gated() && !pod.is_terminal();
            assert!(pods.iter().filter(is_started).count() <= 3, "{pods:?}");
            pods.iter().all(|pod| pod.phase() == "Succeeded")
        })
        .await;
        wait_for_completion(ns, "simulate").await;
    }

    async fn jobs_complete(ns: &TestNamespace) {
        let pods = |limit: &str| ns.pod("unused").ungated().slots(limit).run_for("100ms");
        let job = |name: &str, count: u32, template: Value| {
            json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": name},
                "spec": {"completions": count, "parallelism": count, "template": template}})
        };
        let mut indexed = job("indexed", 4, pods("db").template());
        indexed["spec"]["completionMode"] = "Indexed".into();
        let mut gang = job("gang", 2, pods("gpu").template());
        gang["spec"]["scheduling"] = json!({"schedulingPolicy": {"gang": {}}});
        let unlimited = ns.pod("unused").ungated().run_for("100ms");
        let mut whole = job("whole", 2, unlimited.template());
        whole["metadata"]["annotations"] = json!({"sluice.dev/slots": "db=2"});
        let cron = json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "nightly"},
            "spec": {"schedule": "0 0 1 1 *", "suspend": true,
                "jobTemplate": {"spec": job("unused", 4, pods("db").template())["spec"]}}});

        for limit in ["db", "gpu"] {
            ns.create_ready_limit(limit, 2).await;
        }
        for object in [indexed, gang, whole, cron] {
            ns.apply_json(object).await;
        }
        ns.run_kubectl("create job scheduled --from=cronjob/nightly");
        for name in ["indexed", "gang", "whole", "scheduled"] {
            wait_for_completion(ns, name).await;
        }

        let groups = "-o=jsonpath={.items[*].spec.schedulingGroup.podGroupName}";
        let groups = ns.run_kubectl(&format!("get pods -l job-name=gang {groups}"));
        assert_eq!(groups.split_whitespace().count(), 2, "{groups}");
    }

    /// A pod, a Deployment and a StatefulSet each have a limit with one slot, so two pods are standbys.
    async fn services_run(ns: &TestNamespace) {
        for limit in ["pod", "deployment", "statefulset"] {
            ns.create_ready_limit(limit, 1).await;
        }
        ns.pod("bare").ungated().slots("pod").create().await;
        for kind in ["Deployment", "StatefulSet"] {
            let name = kind.to_lowercase();
            let metadata = json!({"annotations": {"sluice.dev/slots": name}});
            let mut object = workload(kind, &name, &metadata);
            object["spec"]["replicas"] = 2.into();
            ns.apply_json(object).await;
        }
        wait_for_pods(ns, 3, 2).await;
    }

    async fn wait_for_pods(ns: &TestNamespace, running: usize, gated: usize) {
        let what = format!("{running} pods to run and {gated} to wait");
        ns.wait_for(&what, async || {
            let pods = ns.list_pods().await;
            pods.iter().filter(|pod| pod.phase() == "Running").count() == running
                && pods.iter().filter(|pod| pod.is_gated()).count() == gated
        })
        .await;
    }

    async fn wait_for_completion(ns: &TestNamespace, name: &str) {
        ns.wait_for(&format!("Job {name} to complete"), async || {
            let status = ns.api::<Job>().get(name).await.unwrap().status;
            status.is_some_and(|status| status.completion_time.is_some())
        })
        .await;
    }
}
