//! Creates, disconnects, reconnects and deletes fake nodes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Node;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use kube::{Api, Client, Config};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::report::time;
use super::runner::Runner;
use crate::control_plane::ControlPlane;
use crate::error::{Error, Result};

const UNREACHABLE: &str = "node.kubernetes.io/unreachable";
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

/// The capacity and labels of fake nodes. The default is large enough for any test.
#[derive(Clone, Debug)]
pub struct NodeOptions {
    /// CPUs per node, as a Kubernetes quantity.
    pub cpu: String,
    /// Memory per node, as a Kubernetes quantity.
    pub memory: String,
    /// The maximum number of pods per node.
    pub pods: u32,
    /// Labels in addition to `kubernetes.io/hostname` and `kubernetes.io/os`.
    pub labels: BTreeMap<String, String>,
}

impl Default for NodeOptions {
    fn default() -> Self {
        Self {
            cpu: "10k".into(),
            memory: "64Ti".into(),
            pods: 100_000,
            labels: BTreeMap::new(),
        }
    }
}

/// Whether each node is connected to the API server.
#[derive(Clone, Default)]
pub(super) struct Connectivity(Arc<Mutex<BTreeMap<String, watch::Sender<bool>>>>);

impl Connectivity {
    pub(super) fn of(&self, node: &str) -> Option<watch::Receiver<bool>> {
        self.lock().get(node).map(watch::Sender::subscribe)
    }

    fn set(&self, node: &str, online: bool) {
        self.lock()
            .entry(node.to_owned())
            .or_insert_with(|| watch::channel(online).0)
            .send_replace(online);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, watch::Sender<bool>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Nodes served by a fake kubelet. Dropping this stops the kubelet and leaves the Node objects.
pub struct FakeNodes {
    config: Config,
    options: NodeOptions,
    connectivity: Connectivity,
    _runner: Runner,
}

impl FakeNodes {
    /// Creates ready nodes and starts their fake kubelet.
    ///
    /// # Errors
    /// When the nodes cannot be created.
    pub async fn start(plane: &ControlPlane, names: &[&str], options: NodeOptions) -> Result<Self> {
        let nodes = Self::with_connectivity(plane, options, Connectivity::default())?;
        for name in names {
            nodes.add(name).await?;
        }
        Ok(nodes)
    }

    /// Starts the fake kubelet for existing nodes. Use this after restoring etcd: the previous kubelet must be stopped, because
    /// it has observed writes that are not in the backup.
    ///
    /// # Errors
    /// When the kubelet cannot be started.
    pub fn take_over(plane: &ControlPlane, names: &[&str], options: NodeOptions) -> Result<Self> {
        // The names have to be registered before the watch starts, because pods on unknown nodes are ignored.
        let connectivity = Connectivity::default();
        for name in names {
            connectivity.set(name, true);
        }
        Self::with_connectivity(plane, options, connectivity)
    }

    fn with_connectivity(
        plane: &ControlPlane,
        options: NodeOptions,
        connectivity: Connectivity,
    ) -> Result<Self> {
        Ok(Self {
            config: plane.config(),
            options,
            connectivity: connectivity.clone(),
            _runner: Runner::start(plane, connectivity)?,
        })
    }

    /// Creates a node, or recreates a deleted one along with the pods that are still bound to it.
    ///
    /// # Errors
    /// When a node with that name already exists.
    pub async fn add(&self, name: &str) -> Result<()> {
        self.connectivity.set(name, true);
        let mut labels = self.options.labels.clone();
        labels.insert("kubernetes.io/hostname".into(), name.into());
        labels.insert("kubernetes.io/os".into(), "linux".into());
        // Admission adds the taint not-ready, so no pod is scheduled here before the last line.
        let node = json!({"metadata": {"name": name, "labels": labels}});
        let node: Node = serde_json::from_value(node)
            .map_err(|error| Error::because(format!("describe node {name}"), error))?;
        self.api()?
            .create(&PostParams::default(), &node)
            .await
            .map_err(Error::request(format!("create node {name}")))?;
        let capacity = json!({
            "cpu": self.options.cpu,
            "memory": self.options.memory,
            "pods": self.options.pods.to_string(),
        });
        let status = json!({"status": {
            "capacity": capacity,
            "allocatable": capacity,
            "conditions": [ready("True", "KubeletReady")],
        }});
        self.patch_status(name, &status).await?;
        // The controller that removes admission's taint is not running.
        self.taint(name, &[]).await
    }

    /// Disconnects a node. Its pods keep running, but no status is reported, and deleted pods stay terminating. The node is
    /// marked as the node lifecycle controller would mark it: Ready=Unknown, with a taint that blocks new pods.
    ///
    /// # Errors
    /// When the node does not exist.
    pub async fn stop_responding(&self, name: &str) -> Result<()> {
        self.connectivity.set(name, false);
        let status = json!({"status": {"conditions": [ready("Unknown", "NodeStatusUnknown")]}});
        self.patch_status(name, &status).await?;
        self.taint(name, &[(UNREACHABLE, "NoSchedule")]).await
    }

    /// Reconnects a node, which then reports everything that happened while it was disconnected.
    ///
    /// # Errors
    /// When the node does not exist.
    pub async fn resume(&self, name: &str) -> Result<()> {
        let status = json!({"status": {"conditions": [ready("True", "KubeletReady")]}});
        self.patch_status(name, &status).await?;
        self.taint(name, &[]).await?;
        self.connectivity.set(name, true);
        Ok(())
    }

    /// Disconnects a node and adds the taint with which an admin confirms that the machine is off
    /// (`node.kubernetes.io/out-of-service`). The pod garbage collector then removes its terminating pods, within 20 s.
    ///
    /// # Errors
    /// When the node does not exist.
    pub async fn mark_out_of_service(&self, name: &str) -> Result<()> {
        self.stop_responding(name).await?;
        self.taint(
            name,
            &[(UNREACHABLE, "NoSchedule"), (OUT_OF_SERVICE, "NoExecute")],
        )
        .await
    }

    /// Disconnects a node and deletes its object. The pod garbage collector then removes its pods, after 40 to 60 s.
    ///
    /// # Errors
    /// When the node does not exist.
    pub async fn delete(&self, name: &str) -> Result<()> {
        self.connectivity.set(name, false);
        self.api()?
            .delete(name, &DeleteParams::default())
            .await
            .map(drop)
            .map_err(Error::request(format!("delete node {name}")))
    }

    /// Replaces all taints of a node.
    async fn taint(&self, name: &str, taints: &[(&str, &str)]) -> Result<()> {
        let taints = taints.iter();
        let taints = taints.map(|(key, effect)| json!({"key": key, "effect": effect}));
        let taints: Value = taints.collect();
        self.patch(name, &json!({"spec": {"taints": taints}})).await
    }

    async fn patch(&self, name: &str, patch: &Value) -> Result<()> {
        self.api()?
            .patch(name, &PatchParams::default(), &Patch::Merge(patch))
            .await
            .map(drop)
            .map_err(Error::request(format!("change node {name}")))
    }

    async fn patch_status(&self, name: &str, patch: &Value) -> Result<()> {
        self.api()?
            .patch_status(name, &PatchParams::default(), &Patch::Strategic(patch))
            .await
            .map(drop)
            .map_err(Error::request(format!("change the status of node {name}")))
    }

    fn api(&self) -> Result<Api<Node>> {
        self.client().map(Api::all)
    }

    /// Returns a client tied to the calling runtime.
    pub(super) fn client(&self) -> Result<Client> {
        Client::try_from(self.config.clone()).map_err(Error::request("create a client"))
    }
}

fn ready(status: &str, reason: &str) -> Value {
    let now = time(Timestamp::now());
    json!({
        "type": "Ready",
        "status": status,
        "reason": reason,
        "message": "set by the kubelet stand-in",
        "lastHeartbeatTime": now,
        "lastTransitionTime": now,
    })
}
