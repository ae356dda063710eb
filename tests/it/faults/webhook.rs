//! Tests that a webhook that hangs in one namespace, delaying every write there until its timeout,
//! does not delay ungating in other namespaces. Also covers a missing configuration for Sluice's
//! own webhook.

use std::net::TcpListener;
use std::time::Instant;

use futures::StreamExt as _;
use k8s_openapi::api::admissionregistration::v1::{
    MutatingWebhookConfiguration, ValidatingWebhookConfiguration,
};
use kube::Api;
use kube::api::{DeleteParams, PostParams};
use serde_json::json;

use crate::support::{Fixture, PodFacts as _};

/// Pods whose writes hang: more than the controller writes at the same time in all namespaces.
const HANGING: usize = 200;
/// How long the API server waits for the webhook, in seconds.
const HANGS_SECONDS: u64 = 10;
/// How soon the gate of a pod in another namespace opens, in seconds.
const PROMPT_SECONDS: u64 = 3;

#[tokio::test]
#[ignore = "takes long: .ci/long runs it"]
async fn a_webhook_that_hangs_in_one_namespace_delays_no_pod_in_another() {
    let fixture = Fixture::builder("webhook").namespaces(2).start().await;
    let (hangs, other) = (fixture.nth_namespace(0), fixture.nth_namespace(1));
    hangs.limit("gpu", 0).await;
    other.limit("gpu", 1).await;
    futures::stream::iter(0..HANGING)
        .for_each_concurrent(16, async |number| {
            hangs.pod(&format!("p{number}")).slots("gpu").create().await;
        })
        .await;
    hangs.waiting("gpu", i64::try_from(HANGING).unwrap()).await;
    let _alone = super::SECONDS_COUNT.lock().await;
    // The kernel accepts connections to this listener, and nothing ever answers them.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let webhooks: Api<ValidatingWebhookConfiguration> = Api::all(fixture.client());
    let name = format!("hangs-in-{}", hangs.namespace());
    let webhook = json!({
        "metadata": {"name": name},
        "webhooks": [{
            "name": "hangs.example.com",
            "clientConfig": {"url": format!("https://{}/", silent.local_addr().unwrap())},
            "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"], "operations": ["UPDATE"]}],
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": hangs.namespace()}},
            "failurePolicy": "Ignore",
            "timeoutSeconds": HANGS_SECONDS,
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
        }],
    });
    let webhook = serde_json::from_value(webhook).unwrap();
    webhooks
        .create(&PostParams::default(), &webhook)
        .await
        .unwrap();
    fixture
        .eventually("writes that hang", async || {
            let began = Instant::now();
            hangs
                .annotate("p0", "example.com/touched", Some("yes"))
                .await;
            began.elapsed().as_secs() >= HANGS_SECONDS / 2
        })
        .await;
    hangs
        .patch_limit("gpu", json!({"spec": {"slots": HANGING}}))
        .await;
    hangs
        .limit_is("gpu", "full", |limit| limit.number("inUse") > 100)
        .await;
    let began = Instant::now();
    other.pod("a").slots("gpu").create().await;
    other
        .within(
            PROMPT_SECONDS,
            "the pod of the other namespace to be let go",
            async || !other.get("a").await.is_gated(),
        )
        .await;
    eprintln!(
        "beside a webhook that hangs: {:.2} s",
        began.elapsed().as_secs_f64()
    );
    webhooks
        .delete(&name, &DeleteParams::default())
        .await
        .unwrap();
    fixture.finish().await;
}

/// The runbook switches gating off by deleting the configuration. Controllers must still be replaceable then.
#[tokio::test]
async fn a_controller_is_ready_without_its_webhook_configuration() {
    let name = "initially-missing";
    let fixture = Fixture::builder("unconfigured")
        .flag("--webhook-addr=127.0.0.1:0")
        .flag(&format!("--webhook-configuration={name}"))
        .flag("--webhook-host=localhost")
        .start()
        .await;
    // `begin` has waited for readiness.
    let log = std::fs::read_to_string(fixture.controllers()[0].log()).unwrap();
    let missing = "MutatingWebhookConfiguration not found";
    assert_eq!(log.matches(missing).count(), 1, "{log}");
    assert!(
        !log.contains("failed to write the webhook certificate"),
        "{log}"
    );

    // It has no rules, so the shared API server never calls it.
    let configuration = json!({"metadata": {"name": name}, "webhooks": [{
        "name": "unused.example.com", "clientConfig": {"url": "https://localhost/"},
        "sideEffects": "None", "admissionReviewVersions": ["v1"]}]});
    let configuration = serde_json::from_value(configuration).unwrap();
    let api: Api<MutatingWebhookConfiguration> = Api::all(fixture.client());
    let params = PostParams::default();
    api.create(&params, &configuration).await.unwrap();
    // Sooner than the regular check, which runs every ten seconds.
    fixture
        .within(7, "the certificate to be published", async || {
            let webhooks = api.get(name).await.unwrap().webhooks.unwrap();
            webhooks[0].client_config.ca_bundle.is_some()
        })
        .await;
    api.delete(name, &DeleteParams::default()).await.unwrap();
    fixture.finish().await;
}
