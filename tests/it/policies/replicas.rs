//! The controller replicas of a release that gates pods by webhook.
//!
//! Each replica is a local process with the arguments and account of the release's pods. API
//! servers reach them through a [`Proxy`].

use std::net::SocketAddr;

use k8s_openapi::api::core::v1::Pod;
use kube::Client;
use kube::api::{Api, ListParams};
use serde_json::json;
use sluice_testenv::ControlPlane;

use super::cluster::{create_dry, is_gated, patch_at, requesting_pod};
use crate::chart::helm::{NAMESPACE, wait_for};
use crate::chart::process::{Process, Program};
use crate::support::Proxy;

/// API path of the webhook configuration.
pub(super) const CONFIGURATION: &str =
    "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations/sluice-gate";

/// The replicas and the proxy in front of them.
pub(super) struct Replicas {
    proxy: Proxy,
    program: Program,
    running: Vec<Process>,
}

impl Replicas {
    /// Replaces the Service with a [`Proxy`], and starts one replica.
    pub(super) async fn start(plane: &ControlPlane) -> Self {
        let proxy = Proxy::new();
        let client = plane.client();
        let service = format!("/api/v1/namespaces/{NAMESPACE}/services/sluice-webhook");
        let outside = json!({"spec": {"type": "ExternalName", "externalName": "localhost"}});
        patch_at(&client, &service, &outside, false).await.unwrap();
        let configuration = patch_at(&client, CONFIGURATION, &json!({}), true).await;
        let webhooks = configuration.unwrap().data["webhooks"]
            .as_array()
            .unwrap()
            .len();
        let ports = (0..webhooks).map(|index| {
            let path = format!("/webhooks/{index}/clientConfig/service/port");
            json!({"op": "replace", "path": path, "value": proxy.port()})
        });
        let ports = ports.collect();
        patch_at(&client, CONFIGURATION, &ports, false)
            .await
            .unwrap();
        let pod = controller_pod(&client).await;
        let mut replicas = Self {
            proxy,
            program: Program::of(plane, &pod).await,
            running: Vec::new(),
        };
        replicas.add(plane).await;
        replicas
    }

    /// Starts another replica, and routes requests to it once it is ready.
    pub(super) async fn add(&mut self, plane: &ControlPlane) {
        let mut process = self.program.clone().start(plane.directory());
        process.wait_for_ready().await;
        self.running.push(process);
        self.proxy.set_upstreams(&self.addresses());
    }

    /// Removes the oldest replica, which the caller must stop. It receives requests until [`Replicas::update_endpoints`].
    pub(super) fn oldest(&mut self) -> Process {
        self.running.remove(0)
    }

    /// Stops routing requests to the removed replicas.
    pub(super) fn update_endpoints(&self) {
        self.proxy.set_upstreams(&self.addresses());
    }

    /// Kills all replicas.
    pub(super) async fn kill(&mut self) {
        for process in self.running.drain(..) {
            process.kill().await;
        }
    }

    fn addresses(&self) -> Vec<SocketAddr> {
        self.running.iter().map(Process::webhook).collect()
    }
}

/// Returns a pod of the Deployment. It does not have to be scheduled.
async fn controller_pod(client: &Client) -> Pod {
    let pods: Api<Pod> = Api::namespaced(client.clone(), NAMESPACE);
    let ours = ListParams::default().labels("app.kubernetes.io/component=controller");
    wait_for("a pod of the Deployment with a webhook", async || {
        let found = pods.list(&ours).await.map_err(|error| error.to_string())?;
        let serves = |pod: &Pod| {
            let arguments = pod.spec.as_ref()?.containers[0].args.as_ref()?;
            Some(arguments.iter().any(|it| it == "--webhook-addr"))
        };
        let found = found.items.into_iter();
        let mut found = found.filter(|pod| serves(pod) == Some(true));
        found.next().ok_or_else(|| "no such pod".to_owned())
    })
    .await
}

/// Waits until the webhook gates a pod that requests slots.
pub(super) async fn wait_until_gating(client: &Client, namespace: &str) {
    let probe = requesting_pod("asking");
    wait_for("pods to be gated", async || {
        match create_dry(client, namespace, &probe).await? {
            created if is_gated(&created) => Ok(()),
            created => Err(format!("{created:?}")),
        }
    })
    .await;
}
