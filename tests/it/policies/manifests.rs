//! Builders for user-written pods, workloads and edits.

use serde_json::{Value, json};

/// Builds a pod that requests a slot of `gpu`.
pub(super) fn requesting_pod(name: &str) -> Value {
    pod(
        name,
        annotated("sluice.dev/slots", "gpu")["metadata"].clone(),
    )
}

/// Returns a patch that sets or removes an annotation.
pub(super) fn annotated(name: &str, value: impl Into<Value>) -> Value {
    json!({"metadata": {"annotations": {(name): value.into()}}})
}

/// Returns a patch that sets or removes a label.
pub(super) fn labelled(name: &str, value: impl Into<Value>) -> Value {
    json!({"metadata": {"labels": {(name): value.into()}}})
}

/// The label of an object that Velero restores.
pub(super) const RESTORED: &str = "velero.io/restore-name";

/// Returns the object as a backup restores it, so that its mistakes are not denied.
pub(super) fn restored(object: &Value) -> Value {
    let mut object = object.clone();
    object["metadata"]["labels"][RESTORED] = "backup".into();
    object
}

/// Returns the object with a controller of this version and kind.
pub(super) fn owned_by(api_version: &str, kind: &str, object: &Value) -> Value {
    let mut object = object.clone();
    object["metadata"]["ownerReferences"] = json!([{"apiVersion": api_version, "kind": kind,
        "name": "owner", "uid": "1", "controller": true, "blockOwnerDeletion": true}]);
    object
}

/// Builds a pod with one container and this metadata.
pub(super) fn pod(name: &str, metadata: Value) -> Value {
    let mut object = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata,
        "spec": {"containers": [{"name": "main", "image": "none"}]}});
    object["metadata"]["name"] = name.into();
    object
}

/// Builds a workload of this kind, whose pods have this metadata and the label `app: x`.
pub(super) fn workload(kind: &str, name: &str, metadata: &Value) -> Value {
    let mut template = pod("unused", metadata.clone());
    for extra in ["apiVersion", "kind"] {
        template.as_object_mut().unwrap().remove(extra);
    }
    template["metadata"].as_object_mut().unwrap().remove("name");
    template["metadata"]["labels"]["app"] = "x".into();
    let selector = json!({"matchLabels": {"app": "x"}});
    let spec = match kind {
        "Job" | "CronJob" => {
            template["spec"]["restartPolicy"] = "Never".into();
            let job = json!({"template": template});
            if kind == "Job" {
                job
            } else {
                json!({"schedule": "0 0 1 1 *", "jobTemplate": {"spec": job}})
            }
        }
        "StatefulSet" => json!({"selector": selector, "serviceName": "x", "template": template}),
        _ => json!({"selector": selector, "template": template}),
    };
    let version = if kind.ends_with("Job") {
        "batch/v1"
    } else {
        "apps/v1"
    };
    json!({"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec})
}
