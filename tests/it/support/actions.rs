//! User actions: creating, editing and deleting objects, and running kubectl.

use std::path::PathBuf;
use std::process::Command;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ApiResource, DeleteParams, DynamicObject, Patch, PatchParams, PostParams};
use kube::core::GroupVersionKind;
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use sluice::api::{ConcurrencyLimit, Lock};
use sluice_checker::{Kind, ObjectRef};
use sluice_testenv::RUN_FOR;

use super::LONG_TIMER_SECONDS;
use super::fixture::TestNamespace;
use super::pod::PodBuilder;
use crate::support::{Output, SLUICE, run_to_exit, words};

/// The cluster-scoped kinds in test manifests.
const CLUSTER_KINDS: [&str; 7] = [
    "CustomResourceDefinition",
    "MutatingAdmissionPolicy",
    "MutatingAdmissionPolicyBinding",
    "MutatingWebhookConfiguration",
    "PriorityClass",
    "ValidatingAdmissionPolicy",
    "ValidatingAdmissionPolicyBinding",
];

impl TestNamespace {
    /// Returns a builder for a gated pod.
    pub(crate) fn pod(&self, name: &str) -> PodBuilder<'_> {
        PodBuilder::new(self, name)
    }

    /// Creates a running pod that requests nothing, and returns its identity for an SDK client in container `main`.
    pub(crate) async fn create_client_pod(&self, name: &str) -> sluice::client::Pod {
        self.pod(name).ungated().create().await;
        let uid = self.wait_for_running(name).await.uid().unwrap();
        sluice::client::Pod::new(name, uid, "main")
    }

    /// Creates a limit with this many slots, and waits until it can grant.
    pub(crate) async fn create_ready_limit(&self, name: &str, slots: i32) {
        self.create_ready_limit_with(name, json!({"slots": slots}))
            .await;
    }

    /// Creates a pod that requests these slots, and waits until it is granted.
    pub(crate) async fn create_granted_pod(&self, name: &str, slots: &str) -> Pod {
        self.pod(name).slots(slots).create().await;
        self.wait_for_granted(name).await
    }

    /// Creates a limit, and waits until it can grant.
    pub(crate) async fn create_ready_limit_with(&self, name: &str, spec: Value) {
        self.create_limit(name, spec).await;
        self.wait_for_recount(name).await;
    }

    /// Creates a limit, by default with a reservation delay that outlasts the test.
    pub(crate) async fn create_limit(&self, name: &str, mut spec: Value) {
        if spec.get("reserveAfterSeconds").is_none() {
            spec["reserveAfterSeconds"] = LONG_TIMER_SECONDS.into();
        }
        self.create_limit_with_api_defaults(name, spec).await;
    }

    /// Creates a limit with exactly this spec, for tests whose expectations assume the API's defaults.
    pub(crate) async fn create_limit_with_api_defaults(&self, name: &str, spec: Value) {
        self.create_object(&ApiResource::erase::<ConcurrencyLimit>(&()), name, spec)
            .await;
    }

    /// Creates a family whose workers have this many slots each.
    pub(crate) async fn create_family(&self, name: &str, slots: i32) {
        let spec = json!({"slots": slots, "perWorker": {}});
        self.create_limit(name, spec).await;
    }

    /// Creates a lock, and waits until it can grant.
    pub(crate) async fn create_ready_lock(&self, name: &str) {
        self.create_lock(name, json!({})).await;
        self.wait_for_lock(name, "fenced", super::limit::Limit::is_fenced)
            .await;
    }

    /// Creates a lock.
    pub(crate) async fn create_lock(&self, name: &str, spec: Value) {
        self.create_object(&ApiResource::erase::<Lock>(&()), name, spec)
            .await;
    }

    async fn create_object(&self, resource: &ApiResource, name: &str, spec: Value) {
        let object = DynamicObject::new(name, resource).data(json!({"spec": spec}));
        let objects = self.objects(resource);
        let created = objects.create(&PostParams::default(), &object).await;
        created.unwrap();
    }

    /// Creates a limit `gpu` with one slot, a running pod `a` that holds it, and a waiting pod `b`.
    pub(crate) async fn create_holder_and_waiter(&self) {
        self.create_ready_limit("gpu", 1).await;
        self.pod("a").slots("gpu").create().await;
        self.wait_for_running("a").await;
        self.pod("b").slots("gpu").create().await;
        self.wait_for_queue_length("gpu", 1).await;
    }

    /// Changes the spec of a limit.
    pub(crate) async fn edit_limit(&self, name: &str, spec: Value) {
        self.patch_limit(name, json!({"spec": spec})).await;
    }

    /// Applies a merge patch to a limit, and returns the new resourceVersion.
    pub(crate) async fn patch_limit(&self, name: &str, patch: Value) -> i64 {
        self.try_patch_limit(name, patch).await.unwrap()
    }

    /// Like [`TestNamespace::patch_limit`], but returns any error.
    pub(crate) async fn try_patch_limit(&self, name: &str, patch: Value) -> kube::Result<i64> {
        let params = PatchParams::default();
        let patch = Patch::Merge(patch);
        let patched = self.limits().patch(name, &params, &patch).await?;
        Ok(revision(&patched))
    }

    /// Applies a merge patch to a limit's status, as only the controller should, and returns the new resourceVersion.
    pub(crate) async fn patch_limit_status(&self, name: &str, status: Value) -> i64 {
        self.try_patch_limit_status(name, status).await.unwrap()
    }

    /// Like [`TestNamespace::patch_limit_status`], but returns any error.
    pub(crate) async fn try_patch_limit_status(
        &self,
        name: &str,
        status: Value,
    ) -> kube::Result<i64> {
        let params = PatchParams::default();
        let patch = json!({"status": status});
        let patch = Patch::Merge(patch);
        let patched = self.limits().patch_status(name, &params, &patch).await?;
        Ok(revision(&patched))
    }

    /// Overwrites a limit's leases in a new batch, as only a controller should, and returns the new resourceVersion.
    pub(crate) async fn forge_leases(&self, name: &str, leases: Value) -> i64 {
        let last = self.get_limit(name).await.status()["batch"].clone();
        let status = json!({"leases": leases, "previousBatch": last, "batch": "by-hand"});
        self.patch_limit_status(name, status).await
    }

    /// Changes the spec of a lock.
    pub(crate) async fn edit_lock(&self, name: &str, spec: Value) {
        let patch = Patch::Merge(json!({"spec": spec}));
        let patched = self
            .locks()
            .patch(name, &PatchParams::default(), &patch)
            .await;
        patched.unwrap();
    }

    /// Removes part of the spec schema from the limit CRD, to simulate an older version.
    pub(crate) fn remove_from_crd(&self, part: &str) {
        let spec = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties";
        let older = json!([{"op": "remove", "path": format!("{spec}/{part}")}]);
        let crd = "concurrencylimits.sluice.dev";
        self.run_kubectl(&format!("patch crd {crd} --type=json -p '{older}'"));
    }

    /// Deletes a limit.
    pub(crate) async fn delete_limit(&self, name: &str) {
        let deleted = self.limits().delete(name, &DeleteParams::default()).await;
        deleted.unwrap();
    }

    /// Applies a manifest of one or more documents.
    pub(crate) async fn apply(&self, yaml: &str) {
        for document in yaml.split("\n---\n") {
            let object: DynamicObject = serde_yaml::from_str(document).unwrap();
            self.apply_object(object).await;
        }
    }

    /// Applies an object.
    pub(crate) async fn apply_json(&self, object: Value) {
        self.apply_object(serde_json::from_value(object).unwrap())
            .await;
    }

    async fn apply_object(&self, object: DynamicObject) {
        let types = object.types.clone().unwrap();
        let kind = GroupVersionKind::try_from(&types).unwrap();
        let resource = ApiResource::from_gvk(&kind);
        let api: Api<DynamicObject> = match types.kind.as_str() {
            kind if CLUSTER_KINDS.contains(&kind) => Api::all_with(self.client(), &resource),
            _ => self.objects(&resource),
        };
        let manager = PatchParams::apply("sluice-tests").force();
        let name = object.name_any();
        if let Err(error) = api.patch(&name, &manager, &Patch::Apply(&object)).await {
            self.fail(&format!("{} {name} was rejected: {error}", types.kind));
        }
    }

    /// Creates a user with only these RBAC rules in this namespace, and returns its kubeconfig.
    pub(crate) async fn create_user_with_rules(&self, rules: Value) -> PathBuf {
        const GROUP: &str = "rbac.authorization.k8s.io";
        let version = format!("{GROUP}/v1");
        let user = format!("{}-user", self.namespace());
        let metadata = json!({"name": user});
        self.apply_json(json!({
            "apiVersion": version, "kind": "Role", "metadata": metadata, "rules": rules,
        }))
        .await;
        self.apply_json(json!({
            "apiVersion": version, "kind": "RoleBinding", "metadata": metadata,
            "roleRef": {"apiGroup": GROUP, "kind": "Role", "name": user},
            "subjects": [{"apiGroup": GROUP, "kind": "User", "name": user}],
        }))
        .await;
        self.plane().kubeconfig_as(&user, &[]).unwrap()
    }

    /// Returns whether the server accepts a dry-run creation of this Sluice object.
    pub(crate) async fn may_create(&self, object: Value) -> bool {
        let object: DynamicObject = serde_json::from_value(object).unwrap();
        let kind = GroupVersionKind::try_from(object.types.as_ref().unwrap()).unwrap();
        let objects = self.objects(&ApiResource::from_gvk(&kind));
        objects.create(&dry_run(), &object).await.is_ok()
    }

    /// Creates a Job of this many pods, which all run in parallel.
    pub(crate) async fn create_job(&self, name: &str, pods: u32, pod: PodBuilder<'_>) {
        let job = json!({
            "apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": name},
            "spec": {"completions": pods, "parallelism": pods, "template": pod.template()},
        });
        self.apply_json(job).await;
    }

    /// Creates a Deployment from this pod template, with the label `app`.
    pub(crate) async fn create_deployment(&self, name: &str, replicas: u32, pod: PodBuilder<'_>) {
        let mut template = pod.label("app", name).template();
        template["spec"]["restartPolicy"] = "Always".into();
        self.apply_json(json!({
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name},
            "spec": {"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": template},
        }))
        .await;
    }

    /// Creates a priority class and returns its name, which is prefixed with the namespace because the kind is cluster-scoped.
    pub(crate) async fn create_priority_class(&self, name: &str, value: i32) -> String {
        let name = format!("{}-{name}", self.namespace());
        let class = json!({
            "apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": name},
            "value": value, "preemptionPolicy": "Never",
        });
        self.apply_json(class).await;
        name
    }

    /// Applies a merge patch to a pod, and returns the new resourceVersion.
    pub(crate) async fn patch_pod(&self, pod: &str, patch: Value) -> i64 {
        let params = PatchParams::default();
        let patch = Patch::Merge(patch);
        revision(&self.pods().patch(pod, &params, &patch).await.unwrap())
    }

    /// Sets an annotation of a pod, or removes it.
    pub(crate) async fn annotate_pod(&self, pod: &str, name: &str, value: Option<&str>) -> i64 {
        self.patch_pod(pod, json!({"metadata": {"annotations": {(name): value}}}))
            .await
    }

    /// Removes all of a pod's gates except these.
    pub(crate) async fn remove_gates_except(&self, pod: &str, gates: &[&str]) -> i64 {
        let gates: Vec<Value> = gates.iter().map(|gate| json!({"name": gate})).collect();
        self.patch_pod(pod, json!({"spec": {"schedulingGates": gates}}))
            .await
    }

    /// Makes a pod exit.
    pub(crate) async fn terminate_pod(&self, pod: &str) {
        self.annotate_pod(pod, RUN_FOR, Some("0s")).await;
    }

    /// Deletes a pod.
    pub(crate) async fn delete_pod(&self, pod: &str) {
        let deleted = self.pods().delete(pod, &DeleteParams::default()).await;
        deleted.unwrap();
    }

    /// Waits until new pods get a later creation timestamp than this one. Timestamps have one-second resolution.
    pub(crate) async fn wait_for_second_after(&self, pod: &Pod) {
        let created = pod.creation_timestamp().unwrap().0;
        self.wait_for(
            &format!("the second after {}", pod.name_any()),
            async || Timestamp::now().as_second() > created.as_second(),
        )
        .await;
    }

    /// Runs kubectl in this namespace with this [command line](words), and returns its stdout.
    pub(crate) fn run_kubectl(&self, line: &str) -> String {
        let mut kubectl = self.plane().kubectl(&["-n", self.namespace()]).unwrap();
        let Output {
            code,
            stdout,
            stderr,
        } = run_to_exit(kubectl.args(words(line)));
        if code != Some(0) {
            self.fail(&format!("kubectl {line}: {stderr}"));
        }
        stdout
    }

    /// Runs `sluice` with only the admin's kubeconfig, and returns its stdout.
    pub(crate) fn run_sluice(&self, line: &str) -> String {
        let Output {
            code,
            stdout,
            stderr,
        } = run_to_exit(&mut self.sluice_command(line));
        if code != Some(0) {
            self.fail(&format!("sluice {line}: {stderr}"));
        }
        stdout
    }

    /// Runs `sluice`, asserts that it fails, and returns its stderr.
    pub(crate) fn assert_sluice_fails(&self, line: &str) -> String {
        let Output { code, stderr, .. } = run_to_exit(&mut self.sluice_command(line));
        if code == Some(0) {
            self.fail(&format!("sluice {line} did not fail"));
        }
        stderr
    }

    /// Returns a `sluice` command for this namespace, unless the line contains `--all`.
    pub(crate) fn sluice_command(&self, line: &str) -> Command {
        let (options, program) = line.split_at(line.find(" -- ").unwrap_or(line.len()));
        let mut command = self.bare_sluice_command(options);
        if !words(options)
            .iter()
            .any(|it| matches!(it.as_str(), "--all" | "-n"))
        {
            command.args(["--namespace", self.namespace()]);
        }
        command.args(words(program));
        command
    }

    /// Returns a `sluice` command with only these arguments and the admin's kubeconfig.
    pub(crate) fn bare_sluice_command(&self, line: &str) -> Command {
        let mut command = Command::new(&*SLUICE);
        command
            .args(words(line))
            .env("KUBECONFIG", self.plane().kubeconfig());
        command
    }

    /// Returns the checker's reference to a pod in this namespace.
    pub(crate) fn pod_ref(&self, name: &str) -> ObjectRef {
        ObjectRef::new(Kind::Pod, self.namespace(), name)
    }
}

/// Returns the parameters for a dry-run creation.
pub(crate) fn dry_run() -> PostParams {
    PostParams {
        dry_run: true,
        ..PostParams::default()
    }
}

/// Returns the etcd revision of the write that produced this object.
pub(crate) fn revision(object: &impl kube::ResourceExt) -> i64 {
    object.resource_version().unwrap().parse().unwrap()
}
