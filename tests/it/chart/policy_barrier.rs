//! Waits until the API server enforces the validating policies that were written so far.
//!
//! The API server compiles validating policies in the background, separately from mutating ones,
//! and reports no status for it. When it is short of CPU time, pods can be gated many seconds before
//! the first invalid write is denied.

use std::sync::atomic::{AtomicU64, Ordering};

use kube::Client;
use kube::api::{DeleteParams, DynamicObject, PostParams};
use serde_json::{Value, json};

use super::helm::wait_for;
use super::helm_cluster::api;
use crate::support::dry_run;

const GROUP: &str = "admissionregistration.k8s.io";

/// Makes each barrier's name unique, because a deleted policy is still enforced for a while.
static BARRIERS: AtomicU64 = AtomicU64::new(0);

/// Creates one more policy and binding, waits until they deny a request, and deletes them. The API
/// server's watches deliver writes in order, so it then enforces all earlier ones too.
pub(super) async fn wait_for_validating_policies(client: &Client) {
    let name = format!("barrier-{}", BARRIERS.fetch_add(1, Ordering::Relaxed));
    let policy = json!({
        "matchConstraints": {"resourceRules": [{"apiGroups": [""], "apiVersions": ["v1"],
            "operations": ["CREATE"], "resources": ["namespaces"], "resourceNames": [name]}]},
        "validations": [{"expression": "false"}],
    });
    let binding = json!({"policyName": name, "validationActions": ["Deny"]});
    let barrier = [
        ("ValidatingAdmissionPolicy", policy),
        ("ValidatingAdmissionPolicyBinding", binding),
    ]
    .map(|(kind, spec)| (api(client.clone(), (GROUP, "v1", kind), None), spec));
    for (objects, spec) in &barrier {
        let object = object(&name, spec);
        let created = objects.create(&PostParams::default(), &object).await;
        created.unwrap();
    }

    let namespaces = api(client.clone(), ("", "v1", "Namespace"), None);
    let probe = object(&name, &json!({}));
    wait_for(
        "validating policies to be enforced",
        async || match namespaces.create(&dry_run(), &probe).await {
            Err(kube::Error::Api(status)) if status.code == 422 => Ok(()),
            other => Err(format!("{other:?}")),
        },
    )
    .await;

    for (objects, _) in &barrier {
        let deleted = objects.delete(&name, &DeleteParams::default()).await;
        deleted.unwrap();
    }
}

fn object(name: &str, spec: &Value) -> DynamicObject {
    serde_json::from_value(json!({"metadata": {"name": name}, "spec": spec})).unwrap()
}
