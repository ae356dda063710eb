//! Tests third-party admission policies and webhooks that deny the controller's pod patches.

use k8s_openapi::api::admissionregistration::v1::MutatingWebhookConfiguration;
use kube::Api;
use kube::api::DeleteParams;
use serde_json::{Value, json};

use crate::support::{Fixture, TestNamespace};

/// Sets up `a` and then `b` waiting for the only slot of `gpu`, which is held.
async fn two_waiters(name: &str) -> Fixture {
    let fixture = Fixture::with_limit(name, "gpu", 1).await;
    fixture.create_granted_pod("first", "gpu").await;
    let first = fixture.pod("a").slots("gpu").create().await;
    fixture.wait_for_second_after(&first).await;
    fixture.pod("b").slots("gpu").create().await;
    fixture.wait_for_queue_length("gpu", 2).await;
    fixture
}

/// `a` keeps the slot, because a patch that starts it may still arrive. An event and a metric name the denier.
async fn assert_denier_is_named(fixture: &TestNamespace, denier: &str) {
    let message = fixture.wait_for_event("a", "AbortRefused").await;
    assert!(message.contains(denier), "{message}");
    let why = fixture.run_sluice("why a");
    assert!(
        why.contains("AbortRefused") && why.contains(denier),
        "{why}"
    );
    let series = format!("sluice_refusals_total{{by=\"{denier}\"}}");
    fixture
        .wait_for("a metric that names the denier", async || {
            let controllers = fixture.controllers();
            controllers.iter().any(|it| it.metrics().contains(&series))
        })
        .await;
    for name in ["a", "b"] {
        fixture.assert_gated(name).await;
    }
}

async fn wait_for_one_running(fixture: &TestNamespace) {
    fixture
        .wait_for("one pod to run", async || {
            fixture.get_active_pods().await.len() == 1
        })
        .await;
}

#[tokio::test]
async fn pod_denied_by_a_policy_keeps_its_slot_and_names_it() {
    let fixture = two_waiters("denied").await;
    let message = "hands off, says another team";
    let others = "object.metadata.name != 'a'";
    fixture.create_edit_policy("a", others, message).await;
    fixture.terminate_pod("first").await;
    assert_denier_is_named(&fixture, fixture.namespace()).await;
    fixture.delete_edit_policy("a").await;
    wait_for_one_running(&fixture).await;
    fixture.finish().await;
}

#[tokio::test]
async fn unavailable_webhook_is_named_in_the_pods_event() {
    let fixture = two_waiters("mesh").await;
    let webhook = mesh(fixture.namespace());
    fixture.apply_json(webhook).await;
    fixture.wait_for_editable("a", false).await;
    fixture.terminate_pod("first").await;
    assert_denier_is_named(&fixture, "injector.example.com").await;
    let webhooks: Api<MutatingWebhookConfiguration> = Api::all(fixture.client());
    let params = DeleteParams::default();
    let deleted = webhooks.delete(fixture.namespace(), &params).await;
    deleted.unwrap();
    wait_for_one_running(&fixture).await;
    fixture.finish().await;
}

/// Returns a webhook that intercepts updates of `a`, and whose Service does not exist.
fn mesh(namespace: &str) -> Value {
    let here = json!({"matchLabels": {"kubernetes.io/metadata.name": namespace}});
    json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration",
        "metadata": {"name": namespace}, "webhooks": [{
            "name": "injector.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": {"service": {"name": "injector", "namespace": namespace}}, "namespaceSelector": here,
            "matchConditions": [{"name": "a", "expression": "object.metadata.name == 'a'"}],
            "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["pods"]}]}]})
}
