//! Waits until the API server enforces the validating policies that were written so far.
//!
//! The API server compiles validating policies in the background, separately from mutating ones,
//! and reports no status for it. When it is short of CPU time, pods can be gated many seconds before
//! the first invalid write is denied.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kube::api::{ApiResource, DeleteParams, DynamicObject, GroupVersionKind, PostParams};
use kube::{Api, Client};
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::wait::eventually;

const GROUP: &str = "admissionregistration.k8s.io";
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(100);

/// Makes each barrier's name unique, because a deleted policy is still enforced for a while.
static BARRIERS: AtomicU64 = AtomicU64::new(0);

/// Creates one more policy and binding, waits until they deny a request, and deletes them. The API
/// server's watches deliver writes in order, so it then enforces all earlier ones too.
///
/// # Errors
/// When a write fails, or the server does not enforce the policy in time.
pub async fn wait_for_validating_policies(client: &Client) -> Result<()> {
    let name = format!("barrier-{}", BARRIERS.fetch_add(1, Ordering::Relaxed));
    let with_api = |group: &str, kind: &str, spec: Value| {
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, "v1", kind));
        let api = Api::<DynamicObject>::all_with(client.clone(), &resource);
        let object = DynamicObject::new(&name, &resource).data(json!({"spec": spec}));
        (api, object)
    };

    let policy = json!({
        "matchConstraints": {"resourceRules": [{"apiGroups": [""], "apiVersions": ["v1"],
            "operations": ["CREATE"], "resources": ["namespaces"], "resourceNames": [name]}]},
        "validations": [{"expression": "false"}],
    });
    let binding = json!({"policyName": name, "validationActions": ["Deny"]});
    let barrier = [
        with_api(GROUP, "ValidatingAdmissionPolicy", policy),
        with_api(GROUP, "ValidatingAdmissionPolicyBinding", binding),
    ];
    for (api, object) in &barrier {
        let created = api.create(&PostParams::default(), object).await;
        created.map_err(Error::request("create the barrier policy"))?;
    }

    let (namespaces, probe) = with_api("", "Namespace", json!({}));
    let dry_run = PostParams {
        dry_run: true,
        ..PostParams::default()
    };
    let is_denied = || async {
        let created = namespaces.create(&dry_run, &probe).await;
        matches!(created, Err(kube::Error::Api(status)) if status.code == 422).then_some(())
    };
    let denied = eventually("the barrier policy's denial", TIMEOUT, POLL, is_denied).await;
    denied.map_err(|error| Error::because("wait for the validating policies", error))?;

    for (api, _) in &barrier {
        let deleted = api.delete(&name, &DeleteParams::default()).await;
        deleted.map_err(Error::request("delete the barrier policy"))?;
    }
    Ok(())
}
