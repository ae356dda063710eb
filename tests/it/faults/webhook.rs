//! Tests that a webhook that hangs in one namespace, delaying every write there until its timeout,
//! does not delay ungating in other namespaces. Also covers a missing configuration for Sluice's
//! own webhook.

use std::net::TcpListener;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use k8s_openapi::api::admissionregistration::v1::{
    MutatingWebhookConfiguration, ValidatingWebhookConfiguration,
};
use kube::Api;
use kube::api::{DeleteParams, PostParams};
use serde_json::json;

use crate::support::{Fixture, PodFacts as _};

/// Number of pods whose writes hang: more than the controller's write concurrency across all namespaces.
const HANGING: usize = 200;
/// How long the API server waits for the webhook, in seconds.
const WEBHOOK_TIMEOUT_SECONDS: u64 = 10;
/// Deadline for ungating a pod in another namespace, in seconds.
const UNGATE_SECONDS: u64 = 3;

mod timed {
    use super::*;
    use crate::support::machine;

    /// The runbook switches gating off by deleting the configuration. Controllers must still be replaceable then.
    #[tokio::test]
    async fn controller_is_ready_without_its_webhook_configuration() {
        let _machine = machine::share().await;
        let name = "initially-missing";
        let fixture = Fixture::builder("unconfigured")
            .flag("--webhook-addr=127.0.0.1:0")
            .flag(&format!("--webhook-configuration={name}"))
            .flag("--webhook-host=localhost")
            .start()
            .await;
        // `start` has waited for readiness.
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
            .wait_at_most(
                Duration::from_secs(7),
                "the certificate to be published",
                async || {
                    let webhooks = api.get(name).await.unwrap().webhooks.unwrap();
                    webhooks[0].client_config.ca_bundle.is_some()
                },
            )
            .await;
        api.delete(name, &DeleteParams::default()).await.unwrap();
        fixture.finish().await;
    }
}

mod long {
    use super::*;

    mod timed {
        use super::*;
        use crate::support::machine;

        #[tokio::test]
        async fn hanging_webhook_does_not_delay_other_namespaces() {
            let _machine = machine::reserve().await;
            let fixture = Fixture::builder("webhook").namespaces(2).start().await;
            let (affected, other) = (fixture.nth_namespace(0), fixture.nth_namespace(1));
            affected.create_ready_limit("gpu", 0).await;
            other.create_ready_limit("gpu", 1).await;
            futures::stream::iter(0..HANGING)
                .for_each_concurrent(16, async |number| {
                    affected
                        .pod(&format!("p{number}"))
                        .slots("gpu")
                        .create()
                        .await;
                })
                .await;
            affected
                .wait_for_queue_length("gpu", i64::try_from(HANGING).unwrap())
                .await;
            // The kernel accepts connections to this listener, but nothing ever responds.
            let silent = TcpListener::bind("127.0.0.1:0").unwrap();
            let webhooks: Api<ValidatingWebhookConfiguration> = Api::all(fixture.client());
            let name = format!("hangs-in-{}", affected.namespace());
            let webhook = json!({
                "metadata": {"name": name},
                "webhooks": [{
                    "name": "hangs.example.com",
                    "clientConfig": {"url": format!("https://{}/", silent.local_addr().unwrap())},
                    "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"], "operations": ["UPDATE"]}],
                    "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": affected.namespace()}},
                    "failurePolicy": "Ignore",
                    "timeoutSeconds": WEBHOOK_TIMEOUT_SECONDS,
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
                .wait_for("writes to hang", async || {
                    let started = Instant::now();
                    affected
                        .annotate_pod("p0", "example.com/touched", Some("yes"))
                        .await;
                    started.elapsed().as_secs() >= WEBHOOK_TIMEOUT_SECONDS / 2
                })
                .await;
            affected
                .patch_limit("gpu", json!({"spec": {"slots": HANGING}}))
                .await;
            affected
                .wait_for_limit("gpu", "full", |limit| limit.number("inUse") > 100)
                .await;
            let started = Instant::now();
            other.pod("a").slots("gpu").create().await;
            other
                .wait_at_most(
                    Duration::from_secs(UNGATE_SECONDS),
                    "the pod in the other namespace to be ungated",
                    async || !other.get_pod("a").await.is_gated(),
                )
                .await;
            eprintln!(
                "ungating while a webhook hangs: {:.2} s",
                started.elapsed().as_secs_f64()
            );
            webhooks
                .delete(&name, &DeleteParams::default())
                .await
                .unwrap();
            fixture.finish().await;
        }
    }
}
