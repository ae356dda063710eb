//! The fixture of the acceptance tests: a namespace with a dedicated controller.

use std::cell::RefCell;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use kube::Api;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, Patch, PatchParams, PostParams};
use serde_json::{Value, json};
use sluice_checker::{Assumptions, Scope, Summary, check, check_quiescent};
use sluice_testenv::history::Recording;
use sluice_testenv::{
    ControlPlane, ControllerProcess, FakeNodes, NodeOptions, Options, RUN_FOR, eventually,
};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::sync::OnceCell;

pub(crate) const LIMIT: &str = "ConcurrencyLimit";
pub(crate) const LOCK: &str = "Lock";
const POD: &str = "Pod";

/// The deadline of every wait. It is generous, for busy machines.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
pub(crate) const POLL: Duration = Duration::from_millis(50);
const SLUICE: &str = env!("CARGO_BIN_EXE_sluice");

/// The control plane that all tests share.
struct Cluster {
    plane: ControlPlane,
    controller_kubeconfig: PathBuf,
    _nodes: FakeNodes,
}

impl Cluster {
    async fn shared() -> &'static Self {
        // A failure is stored too, so that each test does not repeat a download or a build.
        static CLUSTER: OnceCell<sluice_testenv::Result<Cluster>> = OnceCell::const_new();
        let started = CLUSTER.get_or_init(Self::start).await;
        started.as_ref().unwrap_or_else(|error| panic!("{error}"))
    }

    async fn start() -> sluice_testenv::Result<Self> {
        let plane = ControlPlane::start(Options::default().without_controller_manager()).await?;
        Ok(Self {
            _nodes: FakeNodes::start(&plane, &["node-1"], NodeOptions::default()).await?,
            controller_kubeconfig: plane.install_sluice().await?,
            plane,
        })
    }
}

/// A test's namespace, and the controller that serves it.
pub(crate) struct Namespace {
    cluster: &'static Cluster,
    client: kube::Client,
    name: String,
    controller: Option<ControllerProcess>,
}

impl Namespace {
    pub(crate) async fn create(prefix: &str) -> Self {
        let cluster = Cluster::shared().await;
        let mut namespace = Self {
            cluster,
            client: cluster.plane.client(),
            name: cluster.plane.namespace(prefix).await.unwrap(),
            controller: None,
        };
        namespace.start_controller().await;
        namespace
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Starts `sluice controller` with the permissions of its ServiceAccount, and waits until it is ready.
    pub(crate) async fn start_controller(&mut self) {
        let directory = self.cluster.plane.directory();
        let log = directory.join(format!("controller-{}.log", self.name));
        let controller = ControllerProcess::spawn(&log, |addresses| {
            let mut command = Command::new(SLUICE);
            command
                .args(["controller", "--leader-elect=false"])
                .args(["--namespaces", &self.name])
                .args(addresses.flags())
                .env("KUBECONFIG", &self.cluster.controller_kubeconfig);
            command
        });
        let controller = self.controller.insert(controller.unwrap());
        let is_ready = || async { controller.is_ready().await.then_some(()) };
        let ready = eventually("the controller to be ready", TIMEOUT, POLL, is_ready);
        ready.await.unwrap();
    }

    /// Kills the controller with SIGKILL.
    pub(crate) fn kill_controller(&mut self) {
        self.controller.take().unwrap().kill();
    }

    /// Creates a limit, and waits until the controller has reconciled it.
    pub(crate) async fn create_limit(&self, name: &str, spec: Value) {
        self.create_and_wait(LIMIT, name, spec).await;
    }

    /// Creates a lock, and waits until the controller has reconciled it.
    pub(crate) async fn create_lock(&self, name: &str) {
        self.create_and_wait(LOCK, name, json!({})).await;
    }

    async fn create_and_wait(&self, kind: &str, name: &str, spec: Value) {
        let object = json!({"metadata": {"name": name}, "spec": spec});
        self.try_create(kind, object).await.unwrap();
        let is_ready = |object: &Value| condition(object, "Ready").is_some();
        self.wait_for(kind, name, "ready", is_ready).await;
    }

    /// Creates a pod with these annotations, and returns it as the API server has stored it.
    pub(crate) async fn create_pod(&self, name: &str, annotations: Value) -> Value {
        self.create_labelled_pod(name, json!({}), annotations).await
    }

    pub(crate) async fn create_labelled_pod(
        &self,
        name: &str,
        labels: Value,
        annotations: Value,
    ) -> Value {
        let created = self.try_create_pod(name, labels, annotations).await;
        created.unwrap()
    }

    /// Creates a pod, or returns the message with which the API server denied it.
    pub(crate) async fn try_create_pod(
        &self,
        name: &str,
        labels: Value,
        annotations: Value,
    ) -> Result<Value, String> {
        let pod = json!({
            "metadata": {"name": name, "labels": labels, "annotations": annotations},
            "spec": {"restartPolicy": "Never", "containers": [{"name": "main", "image": "none"}]},
        });
        self.try_create(POD, pod).await
    }

    async fn try_create(&self, kind: &str, mut object: Value) -> Result<Value, String> {
        object["apiVersion"] = resource(kind).api_version.into();
        object["kind"] = kind.into();
        let object = serde_json::from_value(object).unwrap();
        match self.api(kind).create(&PostParams::default(), &object).await {
            Ok(created) => Ok(json!(created)),
            Err(kube::Error::Api(status)) => Err(status.message),
            Err(error) => panic!("failed to create a {kind}: {error}"),
        }
    }

    /// Makes a running pod exit with code 0.
    pub(crate) async fn terminate_pod(&self, name: &str) {
        let patch = Patch::Merge(json!({"metadata": {"annotations": {RUN_FOR: "0s"}}}));
        let pods = self.api(POD);
        let patched = pods.patch(name, &PatchParams::default(), &patch).await;
        patched.unwrap();
    }

    /// Runs kubectl from the repository's root, and asserts that it succeeds.
    pub(crate) fn run_kubectl(&self, line: &str) {
        let mut kubectl = self.cluster.plane.kubectl(&["-n", &self.name]).unwrap();
        let output = kubectl.args(line.split(' ')).output().unwrap();
        assert!(output.status.success(), "kubectl {line}: {output:?}");
    }

    /// Runs `sluice` to completion.
    pub(crate) fn run_sluice(&self, line: &str) -> Output {
        self.sluice(line).output().unwrap()
    }

    /// Starts `sluice` with `script` as its last argument.
    pub(crate) fn spawn_sluice(&self, line: &str, script: &str) -> RunningCommand {
        let mut command = tokio::process::Command::from(self.sluice(line));
        command.arg(script).kill_on_drop(true);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        RunningCommand(command.spawn().unwrap())
    }

    fn sluice(&self, line: &str) -> Command {
        let (subcommand, arguments) = line.split_once(' ').unwrap();
        let mut command = Command::new(SLUICE);
        command
            .args([subcommand, "--namespace", &self.name])
            .args(arguments.split(' '))
            .env("KUBECONFIG", self.cluster.plane.kubeconfig());
        command
    }

    fn api(&self, kind: &str) -> Api<DynamicObject> {
        Api::namespaced_with(self.client.clone(), &self.name, &resource(kind))
    }

    /// Returns an object, or null if it does not exist.
    pub(crate) async fn get(&self, kind: &str, name: &str) -> Value {
        json!(self.api(kind).get_opt(name).await.unwrap())
    }

    pub(crate) async fn assert_gated(&self, name: &str) {
        let pod = self.get(POD, name).await;
        assert!(is_gated(&pod), "pod {name} has no gate: {pod:#}");
    }

    /// Waits until an object is in the state that `what` describes, and returns the object.
    pub(crate) async fn wait_for(
        &self,
        kind: &str,
        name: &str,
        what: &str,
        is_reached: impl Fn(&Value) -> bool,
    ) -> Value {
        let latest = RefCell::new(Value::Null);
        let attempt = || async {
            latest.replace(self.get(kind, name).await);
            is_reached(&latest.borrow()).then_some(())
        };
        let what = format!("{kind} {name} to be {what}");
        if let Err(error) = eventually(&what, TIMEOUT, POLL, attempt).await {
            panic!("{error}: {:#}", latest.borrow());
        }
        latest.into_inner()
    }

    pub(crate) async fn wait_for_phase(&self, name: &str, phase: &str) {
        let has_phase = |pod: &Value| pod["status"]["phase"] == phase;
        self.wait_for(POD, name, phase, has_phase).await;
    }

    /// Waits until the controller has opened a pod's gate, and returns the pod.
    pub(crate) async fn wait_for_grant(&self, name: &str) -> Value {
        let is_granted = |pod: &Value| !is_gated(pod) && !grant_record(pod).is_null();
        self.wait_for(POD, name, "granted", is_granted).await
    }

    /// Waits until a limit or lock has this many slots in use and requests waiting, and returns it.
    pub(crate) async fn wait_for_usage(
        &self,
        kind: &str,
        name: &str,
        in_use: u64,
        waiting: u64,
    ) -> Value {
        let has_usage = |limit: &Value| {
            limit["status"]["inUse"] == in_use && limit["status"]["waiting"] == waiting
        };
        let what = format!("at {in_use} in use and {waiting} waiting");
        self.wait_for(kind, name, &what, has_usage).await
    }

    /// Waits until exactly these holders, in alphabetical order, have leases in the status of a limit or lock.
    pub(crate) async fn wait_for_holders(&self, kind: &str, name: &str, expected: &[&str]) {
        let has_holders = |limit: &Value| {
            let leases = limit["status"]["leases"].as_array().into_iter().flatten();
            let mut holders: Vec<&str> = leases.filter_map(|it| it["name"].as_str()).collect();
            holders.sort_unstable();
            holders == expected
        };
        let what = format!("held by {expected:?}");
        self.wait_for(kind, name, &what, has_holders).await;
    }

    /// Deletes all pods, and asserts that no stored version has violated an invariant. Returns a summary of those versions.
    pub(crate) async fn finish(self) -> Summary {
        let scope = Scope::namespace(&self.name);
        let mut recording = Recording::new(&self.cluster.plane.etcd_url(), scope);
        wait_for_quiescence(&mut recording).await;
        self.run_kubectl("delete pods --all --timeout=60s");
        wait_for_quiescence(&mut recording).await;

        let history = recording.into_history();
        if let Some(violation) = check(&history, &Assumptions::none()).first() {
            panic!(
                "{violation}\n{}",
                history.transcript(&violation.object.name)
            );
        }
        history.summary()
    }
}

/// Waits until exactly the live holders are counted, and no request is waiting for free slots.
async fn wait_for_quiescence(recording: &mut Recording) {
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    loop {
        recording.catch_up().await.unwrap();
        let history = recording.clone().into_history();
        let violations = check_quiescent(&history, &Assumptions::none());
        let Some(violation) = violations.first() else {
            return;
        };
        assert!(tokio::time::Instant::now() < deadline, "{violation}");
        tokio::time::sleep(POLL).await;
    }
}

/// A `sluice` process, which is killed on drop.
pub(crate) struct RunningCommand(tokio::process::Child);

impl RunningCommand {
    /// Returns the first line of its output.
    pub(crate) async fn read_line(&mut self) -> String {
        let mut lines = BufReader::new(self.0.stdout.as_mut().unwrap()).lines();
        let line = tokio::time::timeout(TIMEOUT, lines.next_line()).await;
        line.unwrap().unwrap().unwrap()
    }

    /// Closes its input, and returns its exit code.
    pub(crate) async fn close_stdin_and_wait(mut self) -> Option<i32> {
        drop(self.0.stdin.take());
        let status = tokio::time::timeout(TIMEOUT, self.0.wait()).await;
        status.unwrap().unwrap().code()
    }
}

fn resource(kind: &str) -> ApiResource {
    if kind == POD {
        return ApiResource::from_gvk(&GroupVersionKind::gvk("", "v1", POD));
    }
    ApiResource::from_gvk(&GroupVersionKind::gvk("sluice.dev", "v1alpha1", kind))
}

pub(crate) fn is_gated(pod: &Value) -> bool {
    pod["spec"]["schedulingGates"][0]["name"] == sluice::api::names::GATE
}

pub(crate) fn annotation<'a>(pod: &'a Value, key: &str) -> Option<&'a str> {
    pod["metadata"]["annotations"][key].as_str()
}

/// Returns the record of its leases that the controller has written to a pod, or null.
pub(crate) fn grant_record(pod: &Value) -> Value {
    let record = annotation(pod, "sluice.dev/granted").unwrap_or("null");
    serde_json::from_str(record).unwrap()
}

/// Returns the reason of a condition, if its status is `True`.
pub(crate) fn condition<'a>(object: &'a Value, kind: &str) -> Option<&'a str> {
    let mut conditions = object["status"]["conditions"].as_array()?.iter();
    let found = conditions.find(|it| it["type"] == kind && it["status"] == "True")?;
    found["reason"].as_str()
}
