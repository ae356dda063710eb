//! Tests the claim policies: creation ([`creation`]) and access to existing claims ([`owner`]).

mod creation;
mod owner;

use kube::Client;
use serde_json::{Value, json};
use sluice_testenv::ControlPlane;

use super::cluster::{
    ApiResult, PolicyCluster, create, create_dry, delete_at, expect_denial, patch_at,
};
use crate::chart::helm::wait_for;

/// Builds a claim as a user writes it.
pub(super) fn claim(name: &str, spec: Value) -> Value {
    json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "SlotClaim", "metadata": {"name": name}, "spec": spec})
}

/// Returns the spec that most of these tests use.
fn one_slot_spec() -> Value {
    json!({"slots": [{"limit": "gpu"}], "session": "s"})
}

/// Returns the patch with which a holder renews its claim.
fn renewal(seq: i64) -> Value {
    json!([
        {"op": "test", "path": "/spec/session", "value": "s"},
        {"op": "replace", "path": "/spec/renew", "value": {"seq": seq}},
    ])
}

/// Returns the patch with which a holder releases its claim.
fn release() -> Value {
    json!([
        {"op": "test", "path": "/spec/session", "value": "s"},
        {"op": "replace", "path": "/spec/release", "value": true},
    ])
}

/// Returns the patch with which the controller sets the phase.
fn phase(phase: &str) -> Value {
    json!([{"op": "replace", "path": "/status/phase", "value": phase}])
}

fn path(namespace: &str, name: &str) -> String {
    format!("/apis/sluice.dev/v1alpha1/namespaces/{namespace}/slotclaims/{name}")
}

impl PolicyCluster {
    async fn edit_claim(&self, client: &Client, name: &str, edit: &Value) -> ApiResult {
        patch_at(client, &path(&self.namespace, name), edit, false).await
    }

    /// Like `edit_claim`, but panics on failure.
    async fn edited_claim(&self, client: &Client, name: &str, edit: &Value) {
        let result = self.edit_claim(client, name, edit).await;
        result.unwrap_or_else(|error| panic!("{edit}: {error}"));
    }

    async fn edit_claim_status(&self, client: &Client, name: &str, edit: &Value) -> ApiResult {
        let path = format!("{}/status", path(&self.namespace, name));
        patch_at(client, &path, edit, false).await
    }

    async fn delete_claim(&self, client: &Client, name: &str) -> ApiResult {
        delete_at(client, &path(&self.namespace, name), false).await
    }

    /// Creates a claim as `dev` that waits for a slot of `gpu`.
    async fn create_claim(&self, name: &str) {
        let created = self
            .create(&self.dev(), &claim(name, one_slot_spec()))
            .await;
        assert_eq!(created.unwrap().data["spec"]["user"], "dev");
    }
}

/// Waits until the claim policies are active. The API server loads policies shortly after they are written.
pub(super) async fn wait_for_claim_policies(
    plane: &ControlPlane,
    namespace: &str,
    controller: &Client,
) {
    let dev = plane.client_as("dev", &[]).unwrap();
    let eve = plane.client_as("eve", &[]).unwrap();
    let probe = claim("probe", one_slot_spec());
    wait_for("admission to set spec.user of claims", async || {
        let created = create_dry(&dev, namespace, &probe).await?;
        match &created.data["spec"]["user"] {
            Value::String(user) if user == "dev" => Ok(()),
            other => Err(other.to_string()),
        }
    })
    .await;
    create(&dev, namespace, &probe).await.unwrap();
    let mut forged = claim("forged", one_slot_spec());
    forged["spec"]["user"] = "eve".into();
    let path = path(namespace, "probe");
    let status = format!("{path}/status");
    wait_for("invalid claim writes to be denied", async || {
        expect_denial("claim", create_dry(&dev, namespace, &forged).await)?;
        expect_denial("claim-guard", delete_at(&eve, &path, true).await)?;
        expect_denial("claim-cage", delete_at(controller, &path, true).await)?;
        expect_denial(
            "status",
            patch_at(&dev, &status, &phase("Granted"), true).await,
        )
    })
    .await;
}
