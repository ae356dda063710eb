//! Test fixture: a control plane with the release installed, and a client for each identity that
//! the policies distinguish.

use k8s_openapi::api::core::v1::Namespace;
use kube::api::{Api, ApiResource, DeleteParams, DynamicObject, Patch, PatchParams, PostParams};
use kube::core::GroupVersionKind;
use kube::{Client, Error, ResourceExt as _};
use serde_json::{Value, json};
use sluice_testenv::{ControlPlane, Options};
use tokio::sync::OnceCell;

use super::claims::wait_for_claim_policies;
pub(super) use super::manifests::{annotated, labelled, pod, requesting_pod, workload};
use super::replicas::Replicas;
use crate::chart::helm::{Helm, NAMESPACE, RELEASE, wait_for};

/// Name of the scheduling gate.
pub(super) const GATE: &str = "sluice.dev/slots";

/// One test's namespace on a shared control plane, with a client for each identity.
pub(super) struct PolicyCluster {
    pub(super) plane: &'static ControlPlane,
    pub(super) namespace: String,
}

/// The API server's response: the object, or the error message.
pub(super) type ApiResult = Result<DynamicObject, String>;

/// Oldest version that the API server can emulate.
pub(super) const OLDEST: &str = "1.35";

static PLANE: OnceCell<ControlPlane> = OnceCell::const_new();
static PLANE_WITH_GROUPS: OnceCell<ControlPlane> = OnceCell::const_new();
static PLANE_WITH_WEBHOOK: OnceCell<(ControlPlane, Replicas)> = OnceCell::const_new();
static PLANE_WITH_BOTH: OnceCell<(ControlPlane, Replicas)> = OnceCell::const_new();

/// Creates a namespace on the control plane that all policy tests share. The control plane stops when this process exits.
pub(super) async fn policy_cluster(prefix: &str) -> PolicyCluster {
    PolicyCluster::on(PLANE.get_or_init(start).await, prefix).await
}

/// Creates a namespace on a control plane without mutating policies, where the webhook gates pods.
pub(super) async fn webhook_cluster(prefix: &str) -> PolicyCluster {
    let (plane, _) = PLANE_WITH_WEBHOOK.get_or_init(start_with_webhook).await;
    PolicyCluster::on(plane, prefix).await
}

/// Creates a namespace on a control plane where an upgrade has added the policies to the webhook.
pub(super) async fn cluster_with_both(prefix: &str) -> PolicyCluster {
    let (plane, _) = PLANE_WITH_BOTH.get_or_init(start_with_both).await;
    PolicyCluster::on(plane, prefix).await
}

/// Creates a namespace on an API server that supports scheduling groups.
pub(super) async fn grouping_cluster(prefix: &str) -> PolicyCluster {
    let plane = PLANE_WITH_GROUPS.get_or_init(start_with_groups).await;
    PolicyCluster::on(plane, prefix).await
}

async fn start_with_groups() -> ControlPlane {
    let options = Options::default()
        .feature_gates("GenericWorkload=true,WorkloadWithJob=true")
        .without_scheduler()
        .without_controller_manager();
    let plane = ControlPlane::start(options).await.unwrap();
    Helm::on(&plane).await.install(&[]).await.unwrap();
    plane
}

async fn start() -> ControlPlane {
    sluice_testenv::assets::prepare().await.unwrap();
    // For the tests in `beta`. The chart prefers v1.
    let options = Options::default()
        .type_checks()
        .apiserver_argument("--runtime-config=admissionregistration.k8s.io/v1beta1=true");
    let plane = ControlPlane::start(options.without_scheduler())
        .await
        .unwrap();
    Helm::on(&plane).await.install(&[]).await.unwrap();
    create_users(&plane.client()).await;
    wait_for_policies(&plane).await;
    plane
}

async fn start_with_webhook() -> (ControlPlane, Replicas) {
    let options = Options::default().emulated_version(OLDEST);
    let plane = ControlPlane::start(options.without_scheduler())
        .await
        .unwrap();
    let notes = Helm::on(&plane).await.install(&[]).await.unwrap();
    assert!(notes.contains("from a webhook inside"), "{notes}");
    serve_webhook(plane).await
}

async fn start_with_both() -> (ControlPlane, Replicas) {
    let options = Options::default().without_scheduler();
    let plane = ControlPlane::start(options).await.unwrap();
    let helm = Helm::on(&plane).await;
    let webhook = r#"admission.policy="webhook""#;
    helm.install(&[webhook]).await.unwrap();
    helm.upgrade(&[]).await.unwrap();
    serve_webhook(plane).await
}

async fn serve_webhook(plane: ControlPlane) -> (ControlPlane, Replicas) {
    create_users(&plane.client()).await;
    // Every replica serves the webhook, whether or not it is the leader. No replica may become the leader here, because it would
    // change the pods and claims of these tests.
    let lease_binding = format!(
        "/apis/rbac.authorization.k8s.io/v1/namespaces/{NAMESPACE}/rolebindings/{RELEASE}-lease"
    );
    delete_at(&plane.client(), &lease_binding, false)
        .await
        .unwrap();
    let replicas = Replicas::start(&plane).await;
    wait_for_policies(&plane).await;
    (plane, replicas)
}

/// Grants `dev` and `eve` every verb except `bypass` on all resources, and `operator` also `bypass`.
pub(super) async fn create_users(admin: &Client) {
    let everything = json!([{"apiGroups": ["*"], "resources": ["*"],
        "verbs": ["get", "list", "watch", "create", "update", "patch", "delete", "deletecollection"]}]);
    let role = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole",
        "metadata": {"name": "everything-but-bypass"}, "rules": everything});
    create(admin, "", &role).await.unwrap();
    let bypass = format!("{RELEASE}-bypass");
    for (user, role) in [
        ("dev", "everything-but-bypass"),
        ("eve", "everything-but-bypass"),
        ("operator", "everything-but-bypass"),
        ("operator", &bypass),
    ] {
        let binding = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding",
            "metadata": {"name": format!("{user}-{role}")},
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role},
            "subjects": [{"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": user}]});
        create(admin, "", &binding).await.unwrap();
    }
}

/// Waits until every policy of the release is active. The API server loads policies shortly after they are written.
async fn wait_for_policies(plane: &ControlPlane) {
    let namespace = plane.namespace("active").await.unwrap();
    let dev = plane.client_as("dev", &[]).unwrap();
    let controller = plane
        .client_for_service_account(NAMESPACE, RELEASE)
        .await
        .unwrap();
    let limit = json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit",
        "metadata": {"name": "probe"}, "spec": {"slots": 1}});
    let waiting = requesting_pod("waiting");
    wait_for("pods to be gated and labelled", async || {
        let created = create_dry(&dev, &namespace, &waiting).await?;
        is_gated(&created)
            .then_some(())
            .ok_or("not gated".to_owned())
    })
    .await;
    create(&dev, &namespace, &waiting).await.unwrap();
    create(&dev, &namespace, &limit).await.unwrap();
    wait_for("edits to increment the attempt", async || {
        let edit = annotated("sluice.dev/slots", "db");
        let edited = patch(&dev, &namespace, "waiting", "", &edit, true).await?;
        let attempt = annotation(&edited, "sluice.dev/attempt");
        attempt.map(drop).ok_or("no attempt".to_owned())
    })
    .await;
    let bad = json!({"annotations": {"sluice.dev/slots": "GPU"}});
    let job = workload("Job", "bad", &bad);
    let binding = json!({"apiVersion": "v1", "kind": "Binding",
        "metadata": {"name": "waiting", "annotations": {"sluice.dev/granted": "{}"}},
        "target": {"kind": "Node", "name": "none"}});
    let label = labelled("sluice.dev/worker", "x");
    let open = json!({"spec": {"schedulingGates": null}});
    let status = json!({"status": {"waiting": 1}});
    wait_for("invalid writes to be denied", async || {
        expect_denial(
            "request",
            create_dry(&dev, &namespace, &pod("bad", bad.clone())).await,
        )?;
        expect_denial("template", create_dry(&dev, &namespace, &job).await)?;
        expect_denial(
            "guard",
            patch(&dev, &namespace, "waiting", "", &open, true).await,
        )?;
        expect_denial("binding", bind(&dev, &namespace, "waiting", &binding).await)?;
        expect_denial(
            "guard",
            patch(&controller, &namespace, "waiting", "", &label, true).await,
        )?;
        expect_denial(
            "status",
            limit_status(&dev, &namespace, "probe", &status).await,
        )
    })
    .await;
    wait_for_claim_policies(plane, &namespace, &controller).await;
}

impl PolicyCluster {
    async fn on(plane: &'static ControlPlane, prefix: &str) -> Self {
        let namespace = plane.namespace(prefix).await.unwrap();
        Self { plane, namespace }
    }

    /// Returns a client for `dev`.
    pub(super) fn dev(&self) -> Client {
        self.plane.client_as("dev", &[]).unwrap()
    }

    /// Returns a client for `operator`.
    pub(super) fn operator(&self) -> Client {
        self.plane.client_as("operator", &[]).unwrap()
    }

    /// Returns a client that authenticates as the controller's ServiceAccount.
    pub(super) async fn controller(&self) -> Client {
        self.plane
            .client_for_service_account(NAMESPACE, RELEASE)
            .await
            .unwrap()
    }

    /// Deletes the namespace, and waits until it is gone.
    pub(super) async fn delete_namespace(&self) {
        let namespaces: Api<Namespace> = Api::all(self.plane.client());
        let deleted = namespaces
            .delete(&self.namespace, &DeleteParams::default())
            .await;
        deleted.unwrap();
        wait_for("the namespace to be deleted", async || {
            let found = namespaces.get_opt(&self.namespace).await;
            let left = found.map_err(|error| error.to_string())?;
            left.map_or(Ok(()), |left| Err(format!("{:?}", left.status)))
        })
        .await;
    }

    /// Creates an object as `dev` in a dry run, and returns the admitted object.
    pub(super) async fn create_dry_run(&self, object: &Value) -> ApiResult {
        create_dry(&self.dev(), &self.namespace, object).await
    }

    /// Creates an object.
    pub(super) async fn create(&self, client: &Client, object: &Value) -> ApiResult {
        create(client, &self.namespace, object).await
    }

    /// Patches a pod, as [`patch`] does.
    pub(super) async fn edit(&self, client: &Client, name: &str, edit: &Value) -> ApiResult {
        patch(client, &self.namespace, name, "", edit, false).await
    }

    /// Like `edit`, but panics on failure.
    pub(super) async fn edited(&self, client: &Client, name: &str, edit: &Value) -> DynamicObject {
        let result = self.edit(client, name, edit).await;
        result.unwrap_or_else(|error| panic!("{edit}: {error}"))
    }

    /// Patches a pod's status.
    pub(super) async fn edit_status(&self, client: &Client, name: &str, edit: &Value) -> ApiResult {
        patch(client, &self.namespace, name, "status", edit, false).await
    }

    /// Creates a pod as `dev` that waits for a slot of `gpu`.
    pub(super) async fn create_waiting_pod(&self, name: &str) -> DynamicObject {
        let created = self
            .create(&self.dev(), &requesting_pod(name))
            .await
            .unwrap();
        assert!(is_gated(&created), "{created:?}");
        created
    }

    /// Creates a pod, and removes its gate as the controller.
    pub(super) async fn create_granted_pod(&self, name: &str) {
        self.create_waiting_pod(name).await;
        let open_gate = json!({
            "metadata": {"annotations": {"sluice.dev/granted": "{}", "sluice.dev/tokens": "gpu=1", "sluice.dev/slot-names.gpu": "2"},
                "finalizers": ["sluice.dev/confirm-end"]},
            "spec": {"schedulingGates": null}
        });
        self.edited(&self.controller().await, name, &open_gate)
            .await;
    }
}

/// Creates an object.
pub(super) async fn create(client: &Client, namespace: &str, object: &Value) -> ApiResult {
    post(client, namespace, object, false).await
}

/// Creates an object in a dry run, and returns the admitted object.
pub(super) async fn create_dry(client: &Client, namespace: &str, object: &Value) -> ApiResult {
    post(client, namespace, object, true).await
}

async fn post(client: &Client, namespace: &str, object: &Value, dry_run: bool) -> ApiResult {
    let object: DynamicObject = serde_json::from_value(object.clone()).unwrap();
    let kind = GroupVersionKind::try_from(object.types.as_ref().unwrap()).unwrap();
    let resource = ApiResource::from_gvk(&kind);
    let api: Api<DynamicObject> = match namespace {
        "" => Api::all_with(client.clone(), &resource),
        namespace => Api::namespaced_with(client.clone(), namespace, &resource),
    };
    let params = PostParams {
        dry_run,
        ..PostParams::default()
    };
    api.create(&params, &object).await.map_err(error_message)
}

/// Patches a pod or its subresource. An array is sent as a JSON patch, anything else as a JSON merge patch.
pub(super) async fn patch(
    client: &Client,
    namespace: &str,
    name: &str,
    subresource: &str,
    patch: &Value,
    dry_run: bool,
) -> ApiResult {
    let slash = if subresource.is_empty() { "" } else { "/" };
    let path = format!("/api/v1/namespaces/{namespace}/pods/{name}{slash}{subresource}");
    patch_at(client, &path, patch, dry_run).await
}

/// Patches the object at this path.
pub(super) async fn patch_at(
    client: &Client,
    path: &str,
    patch: &Value,
    dry_run: bool,
) -> ApiResult {
    let kind = if patch.is_array() {
        "json-patch"
    } else {
        "merge-patch"
    };
    let dry_run = if dry_run { "?dryRun=All" } else { "" };
    let path = format!("{path}{dry_run}");
    let request = http::Request::patch(path)
        .header("content-type", format!("application/{kind}+json"))
        .body(serde_json::to_vec(patch).unwrap())
        .unwrap();
    client.request(request).await.map_err(error_message)
}

/// Deletes the object at this path. A `Status` response is parsed as an object without a name.
pub(super) async fn delete_at(client: &Client, path: &str, dry_run: bool) -> ApiResult {
    let dry_run = if dry_run { "?dryRun=All" } else { "" };
    let request = http::Request::delete(format!("{path}{dry_run}"));
    let request = request.body(Vec::new()).unwrap();
    client.request(request).await.map_err(error_message)
}

/// Binds a pod to a node.
pub(super) async fn bind(
    client: &Client,
    namespace: &str,
    name: &str,
    binding: &Value,
) -> ApiResult {
    let request = http::Request::post(format!(
        "/api/v1/namespaces/{namespace}/pods/{name}/binding"
    ))
    .header("content-type", "application/json")
    .body(serde_json::to_vec(binding).unwrap())
    .unwrap();
    client.request(request).await.map_err(error_message)
}

/// Patches the status of a limit.
pub(super) async fn limit_status(
    client: &Client,
    namespace: &str,
    name: &str,
    patch: &Value,
) -> ApiResult {
    let kind = GroupVersionKind::gvk("sluice.dev", "v1alpha1", "ConcurrencyLimit");
    let api: Api<DynamicObject> =
        Api::namespaced_with(client.clone(), namespace, &ApiResource::from_gvk(&kind));
    api.patch_status(name, &PatchParams::default(), &Patch::Merge(patch))
        .await
        .map_err(error_message)
}

/// Returns an error unless this policy of the release denied the request.
pub(super) fn expect_denial(policy: &str, result: ApiResult) -> Result<(), String> {
    denial_message(policy, result).map(|_| ())
}

/// Returns the denial message of this policy of the release, or an error if that policy did not deny the request.
pub(super) fn denial_message(policy: &str, result: ApiResult) -> Result<String, String> {
    let error = match result {
        Ok(object) => {
            return Err(format!(
                "{policy} allowed the request: {:?}",
                object.metadata
            ));
        }
        Err(error) => error,
    };
    let prefix = format!(
        "ValidatingAdmissionPolicy '{RELEASE}-{policy}' with binding '{RELEASE}-{policy}' denied request: "
    );
    match error.split_once(&prefix) {
        Some((_, message)) => Ok(message.to_owned()),
        None => Err(format!("expected a denial by {policy}, got: {error}")),
    }
}

/// Asserts that this policy of the release denied the request with a message that contains `expected`.
#[track_caller]
pub(super) fn assert_denied(policy: &str, result: ApiResult, expected: &str) {
    let message = denial_message(policy, result).unwrap();
    assert!(
        message.contains(expected),
        "expected {expected:?} in: {message}"
    );
}

/// Returns whether a pod has Sluice's gate and label.
pub(super) fn is_gated(pod: &DynamicObject) -> bool {
    let gates = pod.data["spec"]["schedulingGates"].as_array();
    let gated = gates.is_some_and(|gates| gates.iter().any(|gate| gate["name"] == GATE));
    gated && pod.labels().get("sluice.dev/managed") == Some(&"true".to_owned())
}

/// Returns the value of an annotation.
pub(super) fn annotation<'a>(object: &'a DynamicObject, name: &str) -> Option<&'a str> {
    object.annotations().get(name).map(String::as_str)
}

fn error_message(error: Error) -> String {
    match error {
        Error::Api(status) => status.message,
        other => other.to_string(),
    }
}
