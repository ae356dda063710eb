//! Test fixture: a control plane with the release installed, and a client for each identity that
//! the policies distinguish.

use k8s_openapi::api::core::v1::Namespace;
use kube::api::{Api, ApiResource, DeleteParams, DynamicObject, Patch, PatchParams, PostParams};
use kube::core::GroupVersionKind;
use kube::{Client, Error, ResourceExt as _};
use serde_json::{Value, json};
use sluice_testenv::{ControlPlane, Options};
use tokio::sync::OnceCell;

use super::claims::claims_are_guarded;
pub(super) use super::manifests::{annotated, asking, labelled, pod, workload};
use super::replicas::Replicas;
use crate::chart::helm::{Helm, NAMESPACE, RELEASE, eventually};

/// The gate, as in a pod's spec.
pub(super) const GATE: &str = "sluice.dev/slots";

/// One test's view: a namespace, and clients.
pub(super) struct PolicyCluster {
    pub(super) plane: &'static ControlPlane,
    pub(super) namespace: String,
}

/// The server's answer: the object, or the text of the error.
pub(super) type Answer = Result<DynamicObject, String>;

/// Oldest version that a server can be made to behave like.
pub(super) const OLDEST: &str = "1.34";

static PLANE: OnceCell<ControlPlane> = OnceCell::const_new();
static PLANE_WITH_WEBHOOK: OnceCell<(ControlPlane, Replicas)> = OnceCell::const_new();

/// Gives a namespace on the control plane that all tests of the policies share. It ends with this process.
pub(super) async fn world(prefix: &str) -> PolicyCluster {
    PolicyCluster::on(PLANE.get_or_init(start).await, prefix).await
}

/// Gives a namespace on a control plane that serves no mutating policies: there a webhook gates pods.
pub(super) async fn world_with_webhook(prefix: &str) -> PolicyCluster {
    let (plane, _) = PLANE_WITH_WEBHOOK.get_or_init(start_with_webhook).await;
    PolicyCluster::on(plane, prefix).await
}

async fn start() -> ControlPlane {
    // For the tests in `beta`. The chart prefers v1.
    let options = Options::default()
        .type_checks()
        .apiserver_argument("--runtime-config=admissionregistration.k8s.io/v1beta1=true");
    let plane = ControlPlane::start(options.without_scheduler())
        .await
        .unwrap();
    Helm::on(&plane).await.install(&[]).await.unwrap();
    people(&plane.client()).await;
    active(&plane).await;
    plane
}

async fn start_with_webhook() -> (ControlPlane, Replicas) {
    let options = Options::default().emulated_version(OLDEST);
    let plane = ControlPlane::start(options.without_scheduler())
        .await
        .unwrap();
    let notes = Helm::on(&plane).await.install(&[]).await.unwrap();
    assert!(notes.contains("from a webhook inside"), "{notes}");
    people(&plane.client()).await;
    // Every replica serves the webhook, whether it leads or not. Here no replica may lead, because a leader would change the
    // pods and claims of these tests.
    let turns = format!(
        "/apis/rbac.authorization.k8s.io/v1/namespaces/{NAMESPACE}/rolebindings/{RELEASE}-lease"
    );
    delete_at(&plane.client(), &turns, false).await.unwrap();
    let replicas = Replicas::start(&plane).await;
    active(&plane).await;
    (plane, replicas)
}

/// Gives `dev` and `eve` every verb but `bypass` on everything, and `operator` also `bypass`.
pub(super) async fn people(admin: &Client) {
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

/// Waits until every policy of the release works: the server applies them a moment after they are written.
async fn active(plane: &ControlPlane) {
    let namespace = plane.namespace("active").await.unwrap();
    let dev = plane.client_as("dev", &[]).unwrap();
    let controller = plane
        .client_for_service_account(NAMESPACE, RELEASE)
        .await
        .unwrap();
    let limit = json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit",
        "metadata": {"name": "probe"}, "spec": {"slots": 1}});
    let waiting = asking("waiting");
    eventually("gates and labels", async || {
        let made = create_dry(&dev, &namespace, &waiting).await?;
        is_gated(&made).then_some(()).ok_or("not gated".to_owned())
    })
    .await;
    create(&dev, &namespace, &waiting).await.unwrap();
    create(&dev, &namespace, &limit).await.unwrap();
    eventually("attempts", async || {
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
    eventually("refusals", async || {
        refused(
            "request",
            create_dry(&dev, &namespace, &pod("bad", bad.clone())).await,
        )?;
        refused("template", create_dry(&dev, &namespace, &job).await)?;
        refused(
            "guard",
            patch(&dev, &namespace, "waiting", "", &open, true).await,
        )?;
        refused("binding", bind(&dev, &namespace, "waiting", &binding).await)?;
        refused(
            "guard",
            patch(&controller, &namespace, "waiting", "", &label, true).await,
        )?;
        refused(
            "status",
            limit_status(&dev, &namespace, "probe", &status).await,
        )
    })
    .await;
    claims_are_guarded(plane, &namespace, &controller).await;
}

impl PolicyCluster {
    async fn on(plane: &'static ControlPlane, prefix: &str) -> Self {
        let namespace = plane.namespace(prefix).await.unwrap();
        Self { plane, namespace }
    }

    /// A client of `dev`.
    pub(super) fn dev(&self) -> Client {
        self.plane.client_as("dev", &[]).unwrap()
    }

    /// A client of `operator`.
    pub(super) fn operator(&self) -> Client {
        self.plane.client_as("operator", &[]).unwrap()
    }

    /// A client with the token of the controller's ServiceAccount.
    pub(super) async fn controller(&self) -> Client {
        self.plane
            .client_for_service_account(NAMESPACE, RELEASE)
            .await
            .unwrap()
    }

    /// Deletes the namespace, and waits until it is gone.
    pub(super) async fn goes(&self) {
        let namespaces: Api<Namespace> = Api::all(self.plane.client());
        let deleted = namespaces
            .delete(&self.namespace, &DeleteParams::default())
            .await;
        deleted.unwrap();
        eventually("the end of the namespace", async || {
            let found = namespaces.get_opt(&self.namespace).await;
            let left = found.map_err(|error| error.to_string())?;
            left.map_or(Ok(()), |left| Err(format!("{:?}", left.status)))
        })
        .await;
    }

    /// Creates something as `dev` in a dry run; returns the object as it would be.
    pub(super) async fn would_create(&self, object: &Value) -> Answer {
        create_dry(&self.dev(), &self.namespace, object).await
    }

    /// Creates something.
    pub(super) async fn create(&self, client: &Client, object: &Value) -> Answer {
        create(client, &self.namespace, object).await
    }

    /// Patches a pod, as [`patch`] does.
    pub(super) async fn edit(&self, client: &Client, name: &str, edit: &Value) -> Answer {
        patch(client, &self.namespace, name, "", edit, false).await
    }

    /// Like `edit`, but the edit has to succeed.
    pub(super) async fn edited(&self, client: &Client, name: &str, edit: &Value) -> DynamicObject {
        let answer = self.edit(client, name, edit).await;
        answer.unwrap_or_else(|error| panic!("{edit}: {error}"))
    }

    /// Patches a pod's status.
    pub(super) async fn edit_status(&self, client: &Client, name: &str, edit: &Value) -> Answer {
        patch(client, &self.namespace, name, "status", edit, false).await
    }

    /// Creates, as `dev`, a pod that waits for a slot of `gpu`.
    pub(super) async fn waiting(&self, name: &str) -> DynamicObject {
        let made = self.create(&self.dev(), &asking(name)).await.unwrap();
        assert!(is_gated(&made), "{made:?}");
        made
    }

    /// Creates a pod whose gate the controller has opened.
    pub(super) async fn opened(&self, name: &str) {
        self.waiting(name).await;
        let open_gate = json!({
            "metadata": {"annotations": {"sluice.dev/granted": "{}", "sluice.dev/tokens": "gpu=1", "sluice.dev/slot-names.gpu": "2"},
                "finalizers": ["sluice.dev/confirm-end"]},
            "spec": {"schedulingGates": null}
        });
        self.edited(&self.controller().await, name, &open_gate)
            .await;
    }
}

/// Creates something.
pub(super) async fn create(client: &Client, namespace: &str, object: &Value) -> Answer {
    post(client, namespace, object, false).await
}

/// Creates something in a dry run; returns the object as it would be.
pub(super) async fn create_dry(client: &Client, namespace: &str, object: &Value) -> Answer {
    post(client, namespace, object, true).await
}

async fn post(client: &Client, namespace: &str, object: &Value, dry_run: bool) -> Answer {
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
    api.create(&params, &object).await.map_err(text)
}

/// Patches a pod, or its status: by JSON patch if it is a list, else by JSON merge patch.
pub(super) async fn patch(
    client: &Client,
    namespace: &str,
    name: &str,
    subresource: &str,
    patch: &Value,
    dry_run: bool,
) -> Answer {
    let slash = if subresource.is_empty() { "" } else { "/" };
    let path = format!("/api/v1/namespaces/{namespace}/pods/{name}{slash}{subresource}");
    patch_at(client, &path, patch, dry_run).await
}

/// Patches what is at this path.
pub(super) async fn patch_at(client: &Client, path: &str, patch: &Value, dry_run: bool) -> Answer {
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
    client.request(request).await.map_err(text)
}

/// Deletes what is at this path. An answer that is no object is read as an object without a name.
pub(super) async fn delete_at(client: &Client, path: &str, dry_run: bool) -> Answer {
    let dry_run = if dry_run { "?dryRun=All" } else { "" };
    let request = http::Request::delete(format!("{path}{dry_run}"));
    let request = request.body(Vec::new()).unwrap();
    client.request(request).await.map_err(text)
}

/// Binds a pod to a node.
pub(super) async fn bind(client: &Client, namespace: &str, name: &str, binding: &Value) -> Answer {
    let request = http::Request::post(format!(
        "/api/v1/namespaces/{namespace}/pods/{name}/binding"
    ))
    .header("content-type", "application/json")
    .body(serde_json::to_vec(binding).unwrap())
    .unwrap();
    client.request(request).await.map_err(text)
}

/// Patches the status of a limit.
pub(super) async fn limit_status(
    client: &Client,
    namespace: &str,
    name: &str,
    patch: &Value,
) -> Answer {
    let kind = GroupVersionKind::gvk("sluice.dev", "v1alpha1", "ConcurrencyLimit");
    let api: Api<DynamicObject> =
        Api::namespaced_with(client.clone(), namespace, &ApiResource::from_gvk(&kind));
    api.patch_status(name, &PatchParams::default(), &Patch::Merge(patch))
        .await
        .map_err(text)
}

/// Fails unless this policy of the release refused; gives its message.
pub(super) fn refused(policy: &str, answer: Answer) -> Result<(), String> {
    refusal(policy, answer).map(|_| ())
}

/// Gives the sentence with which this policy of the release refused; fails if it did not.
pub(super) fn refusal(policy: &str, answer: Answer) -> Result<String, String> {
    let error = match answer {
        Ok(object) => return Err(format!("{policy} let through: {:?}", object.metadata)),
        Err(error) => error,
    };
    let begin = format!(
        "ValidatingAdmissionPolicy '{RELEASE}-{policy}' with binding '{RELEASE}-{policy}' denied request: "
    );
    match error.split_once(&begin) {
        Some((_, sentence)) => Ok(sentence.to_owned()),
        None => Err(format!("not refused by {policy} but: {error}")),
    }
}

/// Fails unless this policy of the release refused, and said this.
#[track_caller]
pub(super) fn must_say(policy: &str, answer: Answer, says: &str) {
    let sentence = refusal(policy, answer).unwrap();
    assert!(sentence.contains(says), "it lacks {says:?}: {sentence}");
}

/// Whether a pod has our gate and label.
pub(super) fn is_gated(pod: &DynamicObject) -> bool {
    let gates = pod.data["spec"]["schedulingGates"].as_array();
    let gated = gates.is_some_and(|gates| gates.iter().any(|gate| gate["name"] == GATE));
    gated && pod.labels().get("sluice.dev/managed") == Some(&"true".to_owned())
}

/// The value of an annotation.
pub(super) fn annotation<'a>(object: &'a DynamicObject, name: &str) -> Option<&'a str> {
    object.annotations().get(name).map(String::as_str)
}

fn text(error: Error) -> String {
    match error {
        Error::Api(status) => status.message,
        other => other.to_string(),
    }
}
