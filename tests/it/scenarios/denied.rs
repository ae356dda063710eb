//! Tests third-party admission policies and webhooks that deny the controller's pod patches.

use k8s_openapi::api::admissionregistration::v1::MutatingWebhookConfiguration;
use kube::Api;
use kube::api::DeleteParams;
use serde_json::{Value, json};

use crate::support::{Fixture, TestNamespace};

/// A fixture in which `a` and then `b` wait for the only slot of `gpu`, which is taken.
async fn two_wait(name: &str) -> Fixture {
    let fixture = Fixture::with_limit(name, "gpu", 1).await;
    fixture.holder("first", "gpu").await;
    let first = fixture.pod("a").slots("gpu").create().await;
    fixture.a_second_after(&first).await;
    fixture.pod("b").slots("gpu").create().await;
    fixture.waiting("gpu", 2).await;
    fixture
}

/// The slot stays with `a`, because a patch that starts it may still arrive. Its event and a metric say what is in its way.
async fn the_refuser_is_named(fixture: &TestNamespace, refuser: &str) {
    let told = fixture.event("a", "AbortRefused").await;
    assert!(told.contains(refuser), "{told}");
    let why = fixture.sluice("why a");
    assert!(
        why.contains("AbortRefused") && why.contains(refuser),
        "{why}"
    );
    let series = format!("sluice_refusals_total{{by=\"{refuser}\"}}");
    fixture
        .eventually("a metric that names it", async || {
            let controllers = fixture.controllers();
            controllers.iter().any(|it| it.metrics().contains(&series))
        })
        .await;
    for name in ["a", "b"] {
        fixture.is_gated(name).await;
    }
}

async fn one_of_them_runs(fixture: &TestNamespace) {
    fixture
        .eventually("one of them to run", async || {
            fixture.in_progress().await.len() == 1
        })
        .await;
}

#[tokio::test]
async fn a_pod_that_a_policy_refuses_to_change_keeps_its_slot_and_names_the_policy() {
    let fixture = two_wait("denied").await;
    let message = "hands off, says another team";
    let others = "object.metadata.name != 'a'";
    fixture.policy_of_edits("a", others, message).await;
    fixture.end("first").await;
    the_refuser_is_named(&fixture, fixture.namespace()).await;
    fixture.no_policy_of_edits("a").await;
    one_of_them_runs(&fixture).await;
    fixture.finish().await;
}

#[tokio::test]
async fn a_pod_names_the_webhook_of_a_mesh_that_is_down() {
    let fixture = two_wait("mesh").await;
    let webhook = mesh(fixture.namespace());
    fixture.apply_json(webhook).await;
    fixture.can_be_edited("a", false).await;
    fixture.end("first").await;
    the_refuser_is_named(&fixture, "injector.example.com").await;
    let webhooks: Api<MutatingWebhookConfiguration> = Api::all(fixture.client());
    let params = DeleteParams::default();
    let deleted = webhooks.delete(fixture.namespace(), &params).await;
    deleted.unwrap();
    one_of_them_runs(&fixture).await;
    fixture.finish().await;
}

/// A webhook that looks at updates of `a`, and whose Service does not exist.
fn mesh(namespace: &str) -> Value {
    let here = json!({"matchLabels": {"kubernetes.io/metadata.name": namespace}});
    json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration",
        "metadata": {"name": namespace}, "webhooks": [{
            "name": "injector.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": {"service": {"name": "injector", "namespace": namespace}}, "namespaceSelector": here,
            "matchConditions": [{"name": "a", "expression": "object.metadata.name == 'a'"}],
            "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["pods"]}]}]})
}
