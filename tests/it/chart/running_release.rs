//! Test fixture: a release with a running controller and user namespaces, on a dedicated control
//! plane.
//!
//! The controller is a local process that uses the release's ServiceAccount. The Deployment's pod,
//! which a fake node only simulates, determines how the process is started and when it is stopped
//! or restarted.

use std::net::SocketAddr;

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams, PostParams};
use kube::{Client, ResourceExt as _};
use serde_json::json;
use sluice::api::names;
use sluice_checker::{Assumptions, check};
use sluice_testenv::{ControlPlane, EXIT_CODE, FakeNodes, NodeOptions, RUN_FOR};

use super::audit::Audit;
use super::claims::claim;
use super::helm::{Helm, NAMESPACE, RELEASE, wait_for};
use super::helm_cluster::{requesting_pod, wait_until_gating};
use super::process::{Process, Program};
use crate::support::{Fixture, Output, PodFacts as _, dry_run};

/// A node that a scenario deletes. It is tainted, so only pods with a toleration are scheduled there.
pub(super) const LOST_NODE: &str = "lost";
/// Label selectors for the pods of the Deployment and of the uninstall hook's Job.
const CONTROLLER_SELECTOR: &str = "app.kubernetes.io/component=controller";
const HOOK_SELECTOR: &str = "app.kubernetes.io/component=cleanup";

/// An installed release with a running controller.
pub(crate) struct RunningRelease {
    pub(crate) fixture: Fixture,
    pub(super) helm: Helm,
    pub(super) audit: Audit,
    /// The controller process, and the UID of the pod that it represents.
    controller: Option<(Process, String)>,
}

/// Lets an uninstall start the waiting pods.
pub(crate) const HIGH_UNGATE_LIMIT: &str = "cleanup.maxWaitingPods=10000";

impl RunningRelease {
    /// Installs a release that serves all namespaces.
    pub(crate) async fn cluster_wide(namespaces: usize, values: &[&str]) -> Self {
        let (audit, plane, nodes) = start_cluster().await;
        let helm = Helm::on(&plane).await;
        helm.install(values).await.unwrap();
        let fixture = fixture(namespaces, plane, nodes).await;
        Self::with_controller(fixture, helm, audit).await
    }

    /// Installs a release that serves `count` listed namespaces. `before` runs before the install.
    pub(crate) async fn for_namespaces(count: usize, before: impl AsyncFnOnce(&Fixture)) -> Self {
        let (audit, plane, nodes) = start_cluster().await;
        let helm = Helm::on(&plane).await;
        // The fixture installs the CRDs, as an administrator does for users who can only install into some namespaces.
        let fixture = fixture(count, plane, nodes).await;
        before(&fixture).await;
        let namespaces: Vec<&str> = (0..count)
            .map(|it| fixture.nth_namespace(it).namespace())
            .collect();
        let namespaces = format!("controller.namespaces={}", json!(namespaces));
        helm.install(&["crds.install=false", HIGH_UNGATE_LIMIT, &namespaces])
            .await
            .unwrap();
        Self::with_controller(fixture, helm, audit).await
    }

    /// Wraps an installed release, and starts its controller.
    pub(super) async fn with_controller(fixture: Fixture, helm: Helm, audit: Audit) -> Self {
        let mut release = Self::without_controller(fixture, helm, audit).await;
        release.start_controller().await;
        release
    }

    /// Wraps an installed release without starting its controller.
    pub(super) async fn without_controller(fixture: Fixture, helm: Helm, audit: Audit) -> Self {
        let release = Self {
            fixture,
            helm,
            audit,
            controller: None,
        };
        release.wait_for_admission().await;
        release
    }

    /// Waits until pods are gated and edits increment the attempt. The API server loads policies shortly after their install.
    async fn wait_for_admission(&self) {
        let pods = self.fixture.pods();
        wait_until_gating(&pods).await;
        let probe = requesting_pod("probe", "probe");
        pods.create(&PostParams::default(), &probe).await.unwrap();
        let edit = json!({"metadata": {"annotations": {(names::SLOTS): "edited"}}});
        let dry = PatchParams::default().dry_run();
        wait_for("edits to increment the attempt", async || {
            let pod = pods.patch("probe", &dry, &Patch::Merge(&edit)).await;
            match pod.map_err(|error| error.to_string())? {
                pod if pod.annotation(names::ATTEMPT) == Some("1") => Ok(()),
                pod => Err(format!("{:?}", pod.annotations())),
            }
        })
        .await;
        let now = DeleteParams::default().grace_period(0);
        pods.delete("probe", &now).await.unwrap();
        self.wait_for_claim_admission().await;
    }

    /// Waits until admission sets a claim's user. The API server rejects objects that a policy mutates until it has discovered
    /// their schema, up to a few seconds after the CRD is created.
    async fn wait_for_claim_admission(&self) {
        let claims = self.fixture.claims();
        let probe = claim("probe", json!({"slots": [{"limit": "probe"}]}));
        wait_for("admission to set spec.user of claims", async || {
            let created = claims.create(&dry_run(), &probe).await;
            match created.map_err(|error| error.to_string())?.spec.user {
                user if user.is_empty() => Err("spec.user is empty".to_owned()),
                _ => Ok(()),
            }
        })
        .await;
    }

    /// Starts the controller from the Deployment's pod spec, and waits until it is ready.
    async fn start_controller(&mut self) {
        assert!(self.controller.is_none(), "a controller is already running");
        let (program, pod) = self.program().await;
        let mut process = program.start(self.fixture.plane().directory());
        process.wait_for_ready().await;
        self.controller = Some((process, pod.uid().unwrap()));
    }

    /// Returns the program of the Deployment's newest template, and one of its pods.
    pub(super) async fn program(&self) -> (Program, Pod) {
        self.wait_for_rollout().await;
        let pod = wait_for_running_pod(&self.fixture.client(), CONTROLLER_SELECTOR).await;
        (Program::of(self.fixture.plane(), &pod).await, pod)
    }

    /// Waits until all replicas use the newest template and no old replica is left.
    async fn wait_for_rollout(&self) {
        let deployments: Api<Deployment> = Api::namespaced(self.fixture.client(), NAMESPACE);
        wait_for("the rollout to finish", async || {
            let found = deployments.get(RELEASE).await;
            let found = found.map_err(|error| error.to_string())?;
            let wanted = found.spec.and_then(|spec| spec.replicas);
            let generation = found.metadata.generation;
            let status = found.status.unwrap_or_default();
            let done = status.observed_generation == generation
                && [
                    status.replicas,
                    status.updated_replicas,
                    status.available_replicas,
                ] == [wanted; 3];
            done.then_some(()).ok_or(format!("{status:?}"))
        })
        .await;
    }

    /// Stops the controller, as a kubelet does when its pod is deleted.
    async fn stop_controller(&mut self) {
        let (process, _) = self.controller.take().unwrap();
        let status = process.stop().await;
        assert!(status.success(), "controller exit after SIGTERM: {status}");
    }

    /// Restarts the controller, and waits until it is ready.
    pub(super) async fn restart_controller(&mut self) {
        self.stop_controller().await;
        self.start_controller().await;
    }

    /// Returns the log of the running controller.
    pub(super) fn controller_log(&self) -> String {
        self.controller.as_ref().unwrap().0.log()
    }

    /// Returns the address of the running controller's metrics.
    pub(super) fn metrics_address(&self) -> SocketAddr {
        self.controller.as_ref().unwrap().0.metrics_address()
    }

    /// Upgrades the release to values that change the Deployment, and simulates the rollout: stops the controller, runs
    /// `meanwhile`, then starts a controller from the new pod.
    pub(crate) async fn upgrade(&mut self, values: &[&str], meanwhile: impl AsyncFnOnce(&Fixture)) {
        self.helm.upgrade(values).await.unwrap();
        self.wait_for_controller_pod_termination().await;
        self.stop_controller().await;
        meanwhile(&self.fixture).await;
        self.start_controller().await;
    }

    /// Runs `helm uninstall` and simulates the cluster's part in it. If `hook` is set, runs the hook and returns its stdout.
    pub(crate) async fn uninstall(&mut self, hook: bool) -> Option<String> {
        let command = ["uninstall", RELEASE, "-n", NAMESPACE, "--timeout", "120s"];
        let mut uninstall = self.helm.start(&command);
        let mut printed = None;
        if hook {
            let pod = wait_for_hook_pod(&self.fixture.client()).await;
            printed = Some(run_hook(self.fixture.plane(), &pod).await);
        }
        let status = uninstall.wait().await.unwrap();
        assert!(status.success(), "helm uninstall: {status}");
        self.wait_for_controller_pod_termination().await;
        self.stop_controller().await;
        printed
    }

    /// Waits until the controller's pod is terminating or gone.
    async fn wait_for_controller_pod_termination(&self) {
        let (_, uid) = self.controller.as_ref().unwrap();
        let client = self.fixture.client();
        wait_for("the controller's pod to terminate", async || {
            let live = list(&client, CONTROLLER_SELECTOR)
                .await?
                .into_iter()
                .find(|pod| {
                    pod.uid().as_deref() == Some(uid) && pod.metadata.deletion_timestamp.is_none()
                });
            live.map_or(Ok(()), |pod| {
                Err(format!("{} is still running", pod.name_any()))
            })
        })
        .await;
    }

    /// Reinstalls the release and starts its controller.
    pub(crate) async fn reinstall(&mut self, values: &[&str]) {
        self.helm.install(values).await.unwrap();
        self.wait_for_admission().await;
        self.start_controller().await;
    }

    /// Checks all invariants against the etcd history, ignoring gates that were removed from this revision on.
    pub(crate) async fn check_invariants(&self, gates_opened_from: i64) {
        let history = self.fixture.get_history().await;
        let assumptions = Assumptions::none().gates_opened_from(gates_opened_from);
        let violations = check(&history, &assumptions);
        if let Some(first) = violations.first() {
            self.fixture.fail(&format!(
                "{} violations: {violations:#?}\n{}",
                violations.len(),
                history.transcript(&first.object.name)
            ));
        }
    }
}

/// Starts a control plane with an audit log and fake nodes.
pub(super) async fn start_cluster() -> (Audit, ControlPlane, FakeNodes) {
    let audit = Audit::new();
    let plane = ControlPlane::start(audit.options()).await.unwrap();
    let nodes = FakeNodes::start(&plane, &["node-1", LOST_NODE], NodeOptions::default())
        .await
        .unwrap();
    let taint = json!({"spec": {"taints": [{"key": "example.com/lost", "effect": "NoSchedule"}]}});
    Api::<Node>::all(plane.client())
        .patch(LOST_NODE, &PatchParams::default(), &Patch::Merge(&taint))
        .await
        .unwrap();
    (audit, plane, nodes)
}

/// Creates the user namespaces. Starts no controller, because the release provides one.
pub(super) async fn fixture(namespaces: usize, plane: ControlPlane, nodes: FakeNodes) -> Fixture {
    Fixture::builder("team")
        .namespaces(namespaces)
        .everywhere()
        .controllers(0)
        .on(plane, Some(nodes))
        .start()
        .await
}

/// Runs the uninstall hook with its pod's ServiceAccount, and makes the pod succeed. Returns the hook's stdout.
pub(super) async fn run_hook(plane: &ControlPlane, pod: &Pod) -> String {
    let printed = Program::of(plane, pod).await.succeed().await;
    terminate_pod(plane, pod, 0).await;
    printed
}

/// Like [`run_hook`], but expects the hook to fail. Returns its stderr.
pub(super) async fn run_failing_hook(plane: &ControlPlane, pod: &Pod) -> String {
    let Output { code, stderr, .. } = Program::of(plane, pod).await.run().await;
    let code = code.unwrap();
    assert_ne!(code, 0);
    terminate_pod(plane, pod, code).await;
    stderr
}

/// Terminates a pod on a fake node with this exit code.
async fn terminate_pod(plane: &ControlPlane, pod: &Pod, code: i32) {
    let done = Patch::Merge(json!({"metadata": {"annotations": {
        RUN_FOR: "0s", EXIT_CODE: code.to_string()}}}));
    Api::<Pod>::namespaced(plane.client(), NAMESPACE)
        .patch(&pod.name_any(), &PatchParams::default(), &done)
        .await
        .unwrap();
}

/// Waits until the hook's pod is running, and returns it.
pub(super) async fn wait_for_hook_pod(client: &Client) -> Pod {
    wait_for_running_pod(client, HOOK_SELECTOR).await
}

/// Waits until a pod of the release with these labels is running, and returns it.
pub(super) async fn wait_for_running_pod(client: &Client, labels: &str) -> Pod {
    wait_for(&format!("a running pod with {labels}"), async || {
        let pods = list(client, labels).await?;
        let seen = format!("{} pods", pods.len());
        pods.into_iter()
            .find(|pod| pod.phase() == "Running" && pod.metadata.deletion_timestamp.is_none())
            .ok_or(seen)
    })
    .await
}

async fn list(client: &Client, labels: &str) -> Result<Vec<Pod>, String> {
    let pods: Api<Pod> = Api::namespaced(client.clone(), NAMESPACE);
    let found = pods.list(&ListParams::default().labels(labels)).await;
    found
        .map(|list| list.items)
        .map_err(|error| error.to_string())
}
