//! The demo environment: a control plane with three nodes, Sluice installed from `install.yaml`,
//! and the manifests in `examples/`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::future::try_join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DynamicObject, GroupVersionKind, Patch, PatchParams, PostParams};
use kube::discovery::{Scope, pinned_kind};
use kube::{Api, Client, ResourceExt as _};
use serde::Deserialize as _;
use serde_json::{Value, json};
use sluice::api::names;
use sluice_testenv::{ControlPlane, FakeNodes, NodeOptions, Options, kubelet};

use super::Result;

/// The controller's namespace and ServiceAccount, as defined in `install.yaml`.
const SYSTEM: &str = "sluice-system";
const ACCOUNT: &str = "sluice";
/// The family's workers, one per node.
const NODES: [&str; 3] = ["worker-1", "worker-2", "worker-3"];
/// Timeout for the API server to serve a new kind or enforce a new policy. This normally takes
/// about a second.
const SERVER_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);
/// The first minor version that serves mutating admission policies as `v1`. On older versions, the
/// control plane enables the beta API.
const SERVES_MUTATING_POLICIES: u32 = 36;

/// A control plane and the namespace for the demo pods.
pub(super) struct Stage {
    pub(super) plane: ControlPlane,
    pub(super) client: Client,
    pub(super) namespace: String,
    _nodes: FakeNodes,
}

impl Stage {
    /// Starts a control plane with three nodes.
    pub(super) async fn set() -> Result<Self> {
        let plane = ControlPlane::start(Options::default().without_controller_manager()).await?;
        let nodes = FakeNodes::start(&plane, &NODES, NodeOptions::default()).await?;
        let namespace = plane.namespace("demo").await?;
        let stage = Self {
            client: plane.client(),
            plane,
            namespace,
            _nodes: nodes,
        };
        let log = std::fs::File::create(stage.log_path())?;
        tracing_subscriber::fmt()
            .with_writer(log)
            .with_ansi(false)
            .init();
        Ok(stage)
    }

    /// Returns the path of the controller log.
    pub(super) fn log_path(&self) -> PathBuf {
        self.plane.directory().join("sluice.log")
    }

    /// Installs Sluice. Its Deployment gets no pods, because this control plane has no controller
    /// manager; the controller runs in this process instead.
    pub(super) async fn install(&self) -> Result<()> {
        self.apply("install.yaml").await?;
        self.pods_are_gated().await
    }

    /// Returns a kubeconfig for the controller's ServiceAccount.
    pub(super) async fn controller_kubeconfig(&self) -> Result<PathBuf> {
        let plane = &self.plane;
        Ok(plane
            .kubeconfig_for_service_account(SYSTEM, ACCOUNT)
            .await?)
    }

    /// Applies the objects in a file, like `kubectl apply --server-side -f`. Jobs are left to
    /// [`Stage::create_pods`].
    pub(super) async fn apply(&self, path: &str) -> Result<()> {
        let version = self.client.apiserver_version().await?;
        let minor = version.minor.trim_end_matches('+').parse().unwrap_or(0);
        for object in read_manifests(path)?.into_iter().filter(|it| !is_job(it)) {
            let mut object: DynamicObject = serde_json::from_value(object)?;
            if let Some(types) = &mut object.types
                && minor < SERVES_MUTATING_POLICIES
                && types.kind.starts_with("MutatingAdmissionPolicy")
            {
                types.api_version = "admissionregistration.k8s.io/v1beta1".to_owned();
            }
            let api = self.api_of(&object).await?;
            api.patch(
                &object.name_any(),
                &PatchParams::apply("demo").force(),
                &Patch::Apply(&object),
            )
            .await?;
        }
        Ok(())
    }

    /// Creates the pods of each Job in `paths` concurrently, as the Job controller would, and
    /// returns the number of pods. Fake nodes do not run commands, so each pod runs for `run_for`
    /// instead.
    pub(super) async fn create_pods(&self, paths: &[&str], run_for: &str) -> Result<usize> {
        let pods = Api::<Pod>::namespaced(self.client.clone(), &self.namespace);
        let mut created = 0;
        for path in paths {
            for job in read_manifests(path)?.into_iter().filter(is_job) {
                let mut pod = job["spec"]["template"].clone();
                let name = job["metadata"]["name"].as_str().unwrap_or("pod");
                pod["metadata"]["generateName"] = format!("{name}-").into();
                pod["metadata"]["annotations"][kubelet::RUN_FOR] = run_for.into();
                let pod: Pod = serde_json::from_value(pod)?;
                let count = usize::try_from(job["spec"]["completions"].as_u64().unwrap_or(1))?;
                let parameters = PostParams::default();
                try_join_all((0..count).map(|_| pods.create(&parameters, &pod))).await?;
                created += count;
            }
        }
        Ok(created)
    }

    /// Returns the API for an object. Polls discovery, because a new kind is served only shortly
    /// after its CRD is created.
    async fn api_of(&self, object: &DynamicObject) -> Result<Api<DynamicObject>> {
        let types = object.types.as_ref().ok_or("manifest has no kind")?;
        let kind = GroupVersionKind::try_from(types)?;
        let found = async {
            loop {
                match pinned_kind(&self.client, &kind).await {
                    Ok(found) => return found,
                    Err(_) => tokio::time::sleep(POLL).await,
                }
            }
        };
        let (resource, capabilities) =
            tokio::time::timeout(SERVER_TIMEOUT, found)
                .await
                .map_err(|_| {
                    format!(
                        "timed out waiting for the API server to serve {}",
                        types.kind
                    )
                })?;
        let client = self.client.clone();
        Ok(match capabilities.scope {
            Scope::Cluster => Api::all_with(client, &resource),
            Scope::Namespaced => {
                let namespace = object.namespace().unwrap_or(self.namespace.clone());
                Api::namespaced_with(client, &namespace, &resource)
            }
        })
    }

    /// Waits until the API server enforces the policy that gates pods.
    async fn pods_are_gated(&self) -> Result<()> {
        let pod: Pod = serde_json::from_value(json!({
            "metadata": {"generateName": "probe-", "annotations": {names::SLOTS: "matlab"}},
            "spec": {"containers": [{"name": "probe", "image": "none"}]},
        }))?;
        let pods = Api::<Pod>::namespaced(self.client.clone(), &self.namespace);
        let dry_run = PostParams {
            dry_run: true,
            ..PostParams::default()
        };
        let gated = async {
            loop {
                // The API server denies the pod while only some of the policies are in effect.
                let response = pods.create(&dry_run, &pod).await;
                let spec = response.ok().and_then(|pod| pod.spec);
                if spec.is_some_and(|spec| spec.scheduling_gates.is_some()) {
                    return;
                }
                tokio::time::sleep(POLL).await;
            }
        };
        tokio::time::timeout(SERVER_TIMEOUT, gated)
            .await
            .map_err(|_| "no pod was gated within one minute of installing Sluice".into())
    }
}

fn is_job(object: &Value) -> bool {
    object["kind"] == "Job"
}

fn read_manifests(path: &str) -> Result<Vec<Value>> {
    let text = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path))?;
    let documents = serde_yaml::Deserializer::from_str(&text).map(Value::deserialize);
    // A document that contains only comments parses as null.
    let objects = documents.filter(|document| !matches!(document, Ok(Value::Null)));
    Ok(objects.collect::<Result<_, _>>()?)
}
