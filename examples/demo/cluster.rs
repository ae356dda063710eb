//! The demo environment: a control plane with three nodes, Sluice installed from `install.yaml`,
//! and the manifests in `examples/`.

use std::path::{Path, PathBuf};
use std::process::Command;

use futures::future::try_join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::api::PostParams;
use kube::{Api, Client};
use serde::Deserialize as _;
use serde_json::{Value, json};
use sluice_testenv::{
    ControlPlane, ControllerProcess, FakeNodes, NodeOptions, Options, Page, kubelet,
};

use super::{Result, cli};

/// The family's workers, one per node.
const NODES: [&str; 3] = ["worker-1", "worker-2", "worker-3"];

/// A control plane and the namespace for the demo pods.
pub(super) struct DemoCluster {
    pub(super) plane: ControlPlane,
    pub(super) client: Client,
    pub(super) namespace: String,
    /// The path of the `sluice` command.
    pub(super) sluice: PathBuf,
    _nodes: FakeNodes,
}

impl DemoCluster {
    /// Starts a control plane with three nodes.
    pub(super) async fn start(options: Options) -> Result<Self> {
        let plane = ControlPlane::start(options).await?;
        let nodes = FakeNodes::start(&plane, &NODES, NodeOptions::default()).await?;
        Ok(Self {
            client: plane.client(),
            namespace: plane.namespace_named("demo").await?,
            sluice: cli::install()?,
            plane,
            _nodes: nodes,
        })
    }

    /// Returns the path of the controller log.
    pub(super) fn log_path(&self) -> PathBuf {
        self.plane.directory().join("sluice.log")
    }

    /// Installs Sluice, and starts its controller with only the permissions of its ServiceAccount.
    pub(super) async fn install(&self) -> Result<ControllerProcess> {
        let kubeconfig = self.plane.install_sluice().await?;
        let controller = ControllerProcess::spawn(&self.log_path(), |addresses| {
            let mut command = Command::new(&self.sluice);
            command
                .arg("controller")
                .args(addresses.flags())
                .args(["--lease-namespace=sluice-system", "--lease-name=sluice"])
                .env("KUBECONFIG", kubeconfig);
            command
        });
        Ok(controller?)
    }

    /// Starts `sluice ui`.
    pub(super) fn start_ui(&self) -> Result<Page> {
        let mut command = Command::new(&self.sluice);
        command.arg("ui").env("KUBECONFIG", self.plane.kubeconfig());
        Ok(Page::open(&mut command)?)
    }

    /// Applies the objects in a file. Jobs are left to [`DemoCluster::create_pods`].
    pub(super) async fn apply(&self, path: &str) -> Result<()> {
        let mut objects = read_manifests(path)?;
        objects.retain(|object| !is_job(object));
        let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
        let arguments = ["--namespace", &self.namespace];
        self.plane.apply(&list.to_string(), &arguments).await?;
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
