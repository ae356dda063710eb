//! Test fixture for releases: a control plane with one node, Helm, and common queries.

use k8s_openapi::api::core::v1::Pod;
use kube::Client;
use kube::api::{Api, ApiResource, DynamicObject, ListParams, PostParams};
use kube::core::GroupVersionKind;
use serde_json::json;
use sluice_testenv::{ControlPlane, FakeNodes, NodeOptions, Options};

use super::helm::{Helm, NAMESPACE, RELEASE, wait_for};
use crate::support::{Output, PodFacts, dry_run, run_to_exit, words};

/// Kinds that a release consists of.
const KINDS: [(&str, &str, &str); 16] = [
    ("", "v1", "ServiceAccount"),
    ("", "v1", "Service"),
    ("apps", "v1", "Deployment"),
    ("batch", "v1", "Job"),
    ("policy", "v1", "PodDisruptionBudget"),
    ("rbac.authorization.k8s.io", "v1", "ClusterRole"),
    ("rbac.authorization.k8s.io", "v1", "ClusterRoleBinding"),
    ("rbac.authorization.k8s.io", "v1", "Role"),
    ("rbac.authorization.k8s.io", "v1", "RoleBinding"),
    ("flowcontrol.apiserver.k8s.io", "v1", "FlowSchema"),
    ("apiextensions.k8s.io", "v1", "CustomResourceDefinition"),
    (
        "admissionregistration.k8s.io",
        "v1",
        "MutatingAdmissionPolicy",
    ),
    (
        "admissionregistration.k8s.io",
        "v1",
        "MutatingAdmissionPolicyBinding",
    ),
    (
        "admissionregistration.k8s.io",
        "v1",
        "ValidatingAdmissionPolicy",
    ),
    (
        "admissionregistration.k8s.io",
        "v1",
        "ValidatingAdmissionPolicyBinding",
    ),
    ("discovery.k8s.io", "v1", "EndpointSlice"),
];

/// A control plane with nodes, and Helm.
pub(crate) struct HelmCluster {
    pub(crate) plane: ControlPlane,
    _nodes: FakeNodes,
    pub(crate) helm: Helm,
    /// Namespace for user pods.
    pub(crate) team: String,
}

impl HelmCluster {
    /// Starts the cluster. The release namespace enforces the `restricted` Pod Security Standard.
    pub(crate) async fn start() -> Self {
        sluice_testenv::assets::prepare().await.unwrap();
        let plane = ControlPlane::start(Options::default()).await.unwrap();
        let nodes = FakeNodes::start(&plane, &["node-1"], NodeOptions::default())
            .await
            .unwrap();
        let helm = Helm::on(&plane).await;
        let team = plane.namespace("team").await.unwrap();
        let cluster = Self {
            plane,
            _nodes: nodes,
            helm,
            team,
        };
        // `restricted` is the strictest standard.
        cluster.kubectl(&format!("create namespace {NAMESPACE}"));
        let restricted = "pod-security.kubernetes.io/enforce=restricted";
        cluster.kubectl(&format!("label namespace {NAMESPACE} {restricted}"));
        cluster
    }

    /// Waits until the controller's pods are running, which shows that they passed Pod Security admission.
    pub(crate) async fn wait_for_controller_pods(&self) {
        let pods: Api<Pod> = Api::namespaced(self.plane.client(), NAMESPACE);
        let selector = ListParams::default().labels("app.kubernetes.io/component=controller");
        wait_for("the controller's pods to run", async || {
            let pods = pods
                .list(&selector)
                .await
                .map_err(|error| error.to_string())?;
            let phases: Vec<&str> = pods.items.iter().map(PodFacts::phase).collect();
            let all_run = phases == ["Running"; 2];
            all_run.then_some(()).ok_or(format!("{phases:?}"))
        })
        .await;
    }

    /// Returns a client that authenticates as the controller's ServiceAccount.
    pub(crate) async fn controller(&self) -> Client {
        let account = self.plane.client_for_service_account(NAMESPACE, RELEASE);
        account.await.unwrap()
    }

    /// Returns the pod API of the user namespace.
    pub(crate) fn pods(&self) -> Api<Pod> {
        Api::namespaced(self.plane.client(), &self.team)
    }

    /// Runs a kubectl [command line](words) as the admin in the user namespace. Returns its stdout.
    pub(crate) fn kubectl(&self, line: &str) -> String {
        let mut kubectl = self.plane.kubectl(&["-n", &self.team]).unwrap();
        let Output {
            code,
            stdout: printed,
            stderr,
        } = run_to_exit(kubectl.args(words(line)));
        assert_eq!(code, Some(0), "kubectl {line}: {stderr}");
        printed
    }

    /// Waits until a pod is running.
    pub(crate) async fn wait_for_running(&self, name: &str) {
        wait_for("the pod to run", async || {
            let pod = self.pods().get(name).await;
            match pod.map_err(|error| error.to_string())?.phase() {
                "Running" => Ok(()),
                other => Err(other.to_owned()),
            }
        })
        .await;
    }

    /// Waits until the policies are active, then creates the pod `first` and checks that it is gated.
    pub(crate) async fn create_first_waiting_pod(&self) {
        let object = requesting_pod("first", "gpu");
        wait_until_gating(&self.pods()).await;
        let pod = self.pods().create(&PostParams::default(), &object).await;
        assert!(pod.unwrap().is_gated());
    }

    /// Lists the release's objects, one line each, with a version. The version is the spec generation for objects that have other
    /// writers (of a status, or a bound subject).
    pub(crate) async fn release_objects(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for kind in KINDS {
            let selector = ListParams::default().labels("app.kubernetes.io/managed-by=Helm");
            let objects = api(self.plane.client(), kind, None)
                .list(&selector)
                .await
                .unwrap();
            for object in objects {
                let metadata = object.metadata;
                let version = metadata.generation.map(|generation| generation.to_string());
                let version = version.or(metadata.resource_version).unwrap();
                lines.push(format!("{} {} {version}", kind.2, metadata.name.unwrap()));
            }
        }
        lines
    }
}

pub(crate) fn api(
    client: Client,
    (group, version, kind): (&str, &str, &str),
    namespace: Option<&str>,
) -> Api<DynamicObject> {
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind));
    match namespace {
        Some(namespace) => Api::namespaced_with(client, namespace, &resource),
        None => Api::all_with(client, &resource),
    }
}

/// Builds a pod that requests slots, as a user writes it.
pub(super) fn requesting_pod(name: &str, slots: &str) -> Pod {
    let pod = json!({"metadata": {"name": name, "annotations": {"sluice.dev/slots": slots}},
        "spec": {"containers": [{"name": "main", "image": "none"}]}});
    serde_json::from_value(pod).unwrap()
}

/// Waits until a pod that requests slots would be gated. The API server loads policies shortly after their install.
pub(super) async fn wait_until_gating(pods: &Api<Pod>) {
    let probe = requesting_pod("probe", "probe");
    wait_for("pods to be gated", async || {
        match pods.create(&dry_run(), &probe).await {
            Ok(pod) if pod.is_gated() => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
}
