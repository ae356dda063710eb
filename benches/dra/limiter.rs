//! The contenders behind one interface: a pool of slots in a new namespace, and pods that request them.

use std::fmt;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::resource::v1::{DeviceClass, ResourceClaimTemplate, ResourceSlice};
use kube::Api;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams};
use serde_json::{Value, from_value, json};
use sluice::api::names;
use sluice_testenv::kubelet::RUN_FOR;
use tokio::task::JoinSet;

use super::cluster::{BenchCluster, LIMIT, plain_pod};
use super::controller::{Controller, binary};
use super::{Result, bare_loop};

/// The only user that the admission policies allow to write a limit's status.
const CONTROLLER_USER: &str = "system:serviceaccount:sluice-system:sluice";
/// The `reserveAfterSeconds` of Sluice's limit.
const RESERVE_AFTER_SECONDS: u32 = 5;

/// A way to limit pods.
#[derive(Clone, Copy)]
pub(super) enum Tool {
    Sluice,
    Dra,
    /// See [`bare_loop`].
    BareLoop,
}

impl fmt::Display for Tool {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Sluice => "Sluice",
            Self::Dra => "DRA",
            Self::BareLoop => "bare loop",
        })
    }
}

/// A pool of slots. It grants nothing until [`Limiter::open`].
pub(super) struct Limiter<'a> {
    cluster: &'a BenchCluster,
    slots: usize,
    /// Also the name of the device class and of the resource slice.
    pub(super) namespace: String,
    state: State,
}

enum State {
    Sluice(Box<Controller>),
    Dra,
    BareLoop {
        /// The pods, in the order of their creation.
        queue: Vec<String>,
        task: Option<JoinSet<()>>,
    },
}

impl<'a> Limiter<'a> {
    /// Creates a pool whose pods can request one slot or all of them.
    pub(super) async fn create(
        cluster: &'a BenchCluster,
        tool: Tool,
        slots: usize,
    ) -> Result<Self> {
        let namespace = cluster.plane.namespace("pool").await?;
        let state = match tool {
            Tool::Sluice => State::Sluice(Box::new(create_limit(cluster, &namespace).await?)),
            Tool::Dra => {
                create_templates(cluster, &namespace, slots).await?;
                State::Dra
            }
            Tool::BareLoop => State::BareLoop {
                queue: Vec::new(),
                task: None,
            },
        };
        Ok(Self {
            cluster,
            slots,
            namespace,
            state,
        })
    }

    /// Makes the slots available. The bare loop serves only the pods that already exist.
    pub(super) async fn open(&mut self) -> Result<()> {
        match &mut self.state {
            State::Sluice(_) => self.cluster.resize(&self.namespace, self.slots).await,
            State::Dra => self.create_slice().await,
            State::BareLoop { queue, task } => {
                let pods = self.cluster.pods(&self.namespace);
                *task = Some(bare_loop::start(pods, std::mem::take(queue), self.slots));
                Ok(())
            }
        }
    }

    /// Returns the CPU time of Sluice's controller, which is zero for the other tools.
    pub(super) fn controller_cpu_seconds(&self) -> Result<f64> {
        match &self.state {
            State::Sluice(controller) => controller.cpu_seconds(),
            State::Dra | State::BareLoop { .. } => Ok(0.0),
        }
    }

    async fn create_slice(&self) -> Result<()> {
        let devices = (0..self.slots).map(|slot| json!({"name": format!("slot-{slot}")}));
        let slice: ResourceSlice = from_value(json!({
            "metadata": {"name": self.namespace},
            "spec": {
                "driver": driver(&self.namespace), "allNodes": true, "devices": devices.collect::<Value>(),
                "pool": {"name": "slots", "generation": 1, "resourceSliceCount": 1},
            },
        }))?;
        let slices = Api::all(self.cluster.client.clone());
        slices.create(&PostParams::default(), &slice).await?;
        Ok(())
    }

    /// Creates a pod that needs `slots` slots and runs for `run_for`, such as `500ms`.
    pub(super) async fn create_pod(
        &mut self,
        name: &str,
        slots: usize,
        run_for: &str,
    ) -> Result<()> {
        let mut pod = plain_pod();
        pod["metadata"] = json!({"name": name, "annotations": {RUN_FOR: run_for}});
        pod["spec"]["restartPolicy"] = "Never".into();
        match &mut self.state {
            State::Sluice(_) => {
                pod["metadata"]["annotations"][names::SLOTS] = format!("{LIMIT}={slots}").into();
            }
            State::Dra => {
                let claim = json!({"name": "slots", "resourceClaimTemplateName": template(slots)});
                pod["spec"]["resourceClaims"] = json!([claim]);
            }
            State::BareLoop { queue, .. } => {
                pod["spec"]["schedulingGates"] = json!([{"name": bare_loop::GATE}]);
                queue.push(name.to_owned());
            }
        }
        let pod: Pod = from_value(pod)?;
        let pods = self.cluster.pods(&self.namespace);
        pods.create(&PostParams::default(), &pod).await?;
        Ok(())
    }

    /// Deletes the pods and the devices, so that they cost later rounds nothing.
    pub(super) async fn remove(self) -> Result<()> {
        let (pods, now) = (
            self.cluster.pods(&self.namespace),
            DeleteParams::default().grace_period(0),
        );
        pods.delete_collection(&now, &ListParams::default()).await?;
        match self.state {
            State::Sluice(controller) => controller.kill().await,
            State::BareLoop { .. } => Ok(()),
            State::Dra => {
                let slices = Api::<ResourceSlice>::all(self.cluster.client.clone());
                slices.delete(&self.namespace, &now).await?;
                Ok(())
            }
        }
    }
}

/// Starts a controller with events enabled, as the chart does, and creates a limit without slots.
async fn create_limit(cluster: &BenchCluster, namespace: &str) -> Result<Controller> {
    let kubeconfig = cluster
        .plane
        .kubeconfig_as(CONTROLLER_USER, &["system:masters"])?;
    let environment = [("KUBECONFIG", &*kubeconfig.to_string_lossy())];
    let flags = ["--events=true", "--leader-elect=false"];
    let controller =
        Controller::launch_binary(&binary(), cluster, namespace, &flags, &environment)?;
    controller.ready().await?;
    cluster.create_limit(namespace, 0).await?;
    let patch = Patch::Merge(json!({"spec": {"reserveAfterSeconds": RESERVE_AFTER_SECONDS}}));
    let limits = cluster.limits(namespace);
    limits.patch(LIMIT, &PatchParams::default(), &patch).await?;
    Ok(controller)
}

/// Creates a device class, and claim templates for one device and for all of them.
async fn create_templates(cluster: &BenchCluster, namespace: &str, slots: usize) -> Result<()> {
    let expression = format!("device.driver == '{}'", driver(namespace));
    let class: DeviceClass = from_value(json!({
        "metadata": {"name": namespace},
        "spec": {"selectors": [{"cel": {"expression": expression}}]},
    }))?;
    let classes = Api::all(cluster.client.clone());
    classes.create(&PostParams::default(), &class).await?;
    let templates = Api::namespaced(cluster.client.clone(), namespace);
    for count in std::collections::BTreeSet::from([1, slots]) {
        let request =
            json!({"name": "slots", "exactly": {"deviceClassName": namespace, "count": count}});
        let template: ResourceClaimTemplate = from_value(json!({
            "metadata": {"name": template(count)},
            "spec": {"spec": {"devices": {"requests": [request]}}},
        }))?;
        templates.create(&PostParams::default(), &template).await?;
    }
    Ok(())
}

fn driver(namespace: &str) -> String {
    format!("{namespace}.example.com")
}

fn template(slots: usize) -> String {
    format!("slots-{slots}")
}
