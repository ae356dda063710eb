//! Tests third-party admission policies and webhooks that deny the controller's pod patches.

use k8s_openapi::api::admissionregistration::v1::MutatingWebhookConfiguration;
use kube::Api;
use kube::api::DeleteParams;
use serde_json::{Value, json};

use crate::support::{Space, World};

/// A world in which `a` and then `b` wait for the only slot of `gpu`, which is taken.
async fn two_wait(name: &str) -> World {
    let world = World::with_limit(name, "gpu", 1).await;
    world.holder("first", "gpu").await;
    let first = world.pod("a").slots("gpu").create().await;
    world.a_second_after(&first).await;
    world.pod("b").slots("gpu").create().await;
    world.waiting("gpu", 2).await;
    world
}

/// The slot stays with `a`, because a patch that starts it may still arrive. Its event and a metric say what is in its way.
async fn the_refuser_is_named(world: &Space, refuser: &str) {
    let told = world.event("a", "AbortRefused").await;
    assert!(told.contains(refuser), "{told}");
    let why = world.sluice("why a");
    assert!(
        why.contains("AbortRefused") && why.contains(refuser),
        "{why}"
    );
    let series = format!("sluice_refusals_total{{by=\"{refuser}\"}}");
    world
        .eventually("a metric that names it", async || {
            let controllers = world.controllers();
            controllers.iter().any(|it| it.metrics().contains(&series))
        })
        .await;
    for name in ["a", "b"] {
        world.is_gated(name).await;
    }
}

async fn one_of_them_runs(world: &Space) {
    world
        .eventually("one of them to run", async || {
            world.in_progress().await.len() == 1
        })
        .await;
}

#[tokio::test]
async fn a_pod_that_a_policy_refuses_to_change_keeps_its_slot_and_names_the_policy() {
    let world = two_wait("denied").await;
    let message = "hands off, says another team";
    let others = "object.metadata.name != 'a'";
    world.policy_of_edits("a", others, message).await;
    world.end("first").await;
    the_refuser_is_named(&world, world.namespace()).await;
    world.no_policy_of_edits("a").await;
    one_of_them_runs(&world).await;
    world.finish().await;
}

#[tokio::test]
async fn a_pod_names_the_webhook_of_a_mesh_that_is_down() {
    let world = two_wait("mesh").await;
    let webhook = mesh(world.namespace());
    world.apply_json(webhook).await;
    world.can_be_edited("a", false).await;
    world.end("first").await;
    the_refuser_is_named(&world, "injector.example.com").await;
    let webhooks: Api<MutatingWebhookConfiguration> = Api::all(world.client());
    let params = DeleteParams::default();
    let deleted = webhooks.delete(world.namespace(), &params).await;
    deleted.unwrap();
    one_of_them_runs(&world).await;
    world.finish().await;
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
