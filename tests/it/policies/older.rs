//! Tests webhook failures on a server older than 1.36.
//!
//! The release is then uninstalled, after which pods are created without gates. Finally it is
//! installed without the webhook, and users add the gates manually.

use std::process::Command;
use std::time::Duration;

use kube::Client;
use serde_json::{Value, json};
use sluice_testenv::{ControlPlane, Options};

use super::claims::claim;
use super::cluster::{
    ApiResult, GATE, annotated, annotation, create, create_dry, create_users, delete_at,
    denial_message, is_gated, patch, patch_at, pod, requesting_pod, workload,
};
use super::manifests::restored;
use super::replicas::{CONFIGURATION, Replicas, wait_until_gating};
use crate::chart::helm::{Helm, NAMESPACE, RELEASE, wait_for};
use crate::support::{Output, SLUICE, run_to_exit};

/// The last version without `v1` mutating policies.
const VERSION: &str = "1.35";
/// Minimum number of pods to create during a rolling update.
const CREATIONS: usize = 300;
/// How long a Service keeps routing requests to a terminating replica.
const SERVICE_LAG: Duration = Duration::from_secs(1);

/// A release on a server of that version, which needs the webhook, and a user's client.
struct WebhookRelease {
    plane: ControlPlane,
    helm: Helm,
    dev: Client,
    namespace: String,
}

impl WebhookRelease {
    async fn create_dry_run(&self, object: &Value) -> ApiResult {
        create_dry(&self.dev, &self.namespace, object).await
    }

    async fn create_waiting_pod(&self, name: &str) {
        let created = create(&self.dev, &self.namespace, &requesting_pod(name)).await;
        assert!(is_gated(&created.unwrap()));
    }

    /// The controller can patch the webhook configuration to set its certificate. A stolen token can change nothing else there.
    async fn controller_cannot_redirect_the_webhook(&self) {
        let account = self.plane.client_for_service_account(NAMESPACE, RELEASE);
        let account = account.await.unwrap();
        let replace =
            |path: &str, value: Value| json!([{"op": "replace", "path": path, "value": value}]);
        for edit in [
            replace("/webhooks/0/clientConfig/service/namespace", "eve".into()),
            replace("/webhooks/0/rules/0/resources/0", "secrets".into()),
            replace("/webhooks/0/matchConditions", json!([])),
            json!([{"op": "remove", "path": "/webhooks/2"}]),
            json!([{"op": "copy", "from": "/webhooks/0", "path": "/webhooks/-"},
                {"op": "replace", "path": "/webhooks/6/name", "value": "more.sluice.dev"}]),
        ] {
            wait_for(&format!("{edit} to be denied"), async || {
                let result = patch_at(&account, CONFIGURATION, &edit, true).await;
                denial_message("webhook-cage", result).map(|_| ())
            })
            .await;
        }
    }

    /// A user replaces `caBundle`. Pods that request slots are denied until a replica has repaired it.
    async fn replaced_ca_bundle_is_repaired(&self) {
        let authority = std::fs::read(self.plane.directory().join("ca.crt")).unwrap();
        let mut foreign = b"sluice: replica gone until 2020-01-01T00:00:00Z\n".to_vec();
        foreign.extend(&authority);
        let foreign = serde_json::to_value(k8s_openapi::ByteString(foreign)).unwrap();
        let edits = (0..6).map(|index| {
            let path = format!("/webhooks/{index}/clientConfig/caBundle");
            json!({"op": "replace", "path": path, "value": foreign})
        });
        let admin = self.plane.client();
        let edited = patch_at(&admin, CONFIGURATION, &edits.collect(), false).await;
        edited.unwrap();
        wait_for(
            "a denial due to the untrusted certificate",
            async || match self.create_dry_run(&requesting_pod("asking")).await {
                Err(error) if error.contains("failed calling webhook") => Ok(()),
                other => Err(format!("{other:?}")),
            },
        )
        .await;
        self.create_dry_run(&pod("plain", json!({}))).await.unwrap();
        wait_until_gating(&self.dev, &self.namespace).await;
        let repaired = patch_at(&admin, CONFIGURATION, &json!({}), true).await;
        for webhook in repaired.unwrap().data["webhooks"].as_array().unwrap() {
            assert_ne!(webhook["clientConfig"]["caBundle"], foreign);
        }
    }

    /// Both replicas are replaced while users create pods. Every pod that requests slots is still gated.
    async fn rolling_update_has_no_downtime(&self, replicas: &mut Replicas) {
        replicas.add(&self.plane).await;
        let (done, mut is_done) = tokio::sync::watch::channel(false);
        let rollout = async {
            for _ in 0..2 {
                replicas.add(&self.plane).await;
                let old = replicas.oldest();
                let endpoints_updated = async {
                    tokio::time::sleep(SERVICE_LAG).await;
                    replicas.update_endpoints();
                };
                let (status, ()) = tokio::join!(old.stop(), endpoints_updated);
                assert!(status.success(), "{status}");
            }
            done.send_replace(true);
        };
        let creations = async {
            let mut created = 0;
            while created < CREATIONS || !*is_done.borrow_and_update() {
                let result = self.create_dry_run(&requesting_pod("asking")).await;
                assert!(is_gated(&result.unwrap()), "after {created}");
                created += 1;
            }
            created
        };
        let ((), created) = tokio::join!(rollout, creations);
        eprintln!("{created} pods were created during the rolling update");
    }

    /// While all replicas are down, pods without a request can be created. A waiting pod can be deleted and edited, except for
    /// its request.
    async fn outage_denies_only_requesting_pods(&self, replicas: &mut Replicas) {
        replicas.kill().await;
        let error = self
            .create_dry_run(&requesting_pod("asking"))
            .await
            .unwrap_err();
        assert!(error.contains("gate.sluice.dev"), "{error}");
        create(&self.dev, &self.namespace, &pod("plain", json!({})))
            .await
            .unwrap();
        let edit = async |edit: Value| -> ApiResult {
            patch(&self.dev, &self.namespace, "waiting", "", &edit, true).await
        };
        edit(annotated("example.com/note", "x")).await.unwrap();
        let request = annotated("sluice.dev/slots", "db");
        let error = edit(request).await.unwrap_err();
        assert!(error.contains("attempt.sluice.dev"), "{error}");
        let path = format!("/api/v1/namespaces/{}/pods/waiting", self.namespace);
        delete_at(&self.dev, &path, true).await.unwrap();
        self.outage_denies_only_whole_jobs().await;
        self.check_reports_the_webhook_outage();
        replicas.add(&self.plane).await;
        wait_until_gating(&self.dev, &self.namespace).await;
        replicas.kill().await;
    }

    async fn outage_denies_only_whole_jobs(&self) {
        let request = json!({"annotations": {"sluice.dev/slots": "gpu"}});
        let annotated_job = |template: &Value| {
            let mut job = workload("Job", "train", template);
            job["metadata"]["annotations"] = request["annotations"].clone();
            job
        };
        let whole = annotated_job(&json!({}));
        let error = self.create_dry_run(&whole).await.unwrap_err();
        assert!(error.contains("job-gate.sluice.dev"), "{error}");

        let (mut queued, mut owned) = (whole.clone(), whole);
        queued["metadata"]["labels"] = json!({"kueue.x-k8s.io/queue-name": "default"});
        owned["metadata"]["ownerReferences"] = json!([{"apiVersion": "example.com/v1", "kind": "Owner",
            "name": "owner", "uid": "1", "controller": true}]);
        let per_pod = workload("Job", "train", &request);
        let (queued, owned) = (restored(&queued), restored(&owned));
        for ignored in [queued, owned, annotated_job(&request), per_pod] {
            let created = self.create_dry_run(&ignored).await;
            created.unwrap_or_else(|error| panic!("{ignored}: {error}"));
        }
    }

    fn check_reports_the_webhook_outage(&self) {
        let mut check = Command::new(&*SLUICE);
        check
            .arg("check")
            .env("KUBECONFIG", self.plane.kubeconfig());
        let Output { code, stdout, .. } = run_to_exit(&mut check);
        let is_admission = |line: &&str| line.split_whitespace().nth(1) == Some("admission");
        let line = stdout.lines().find(is_admission).unwrap();
        assert!(
            line.starts_with("FAILED") && line.contains("port 10250"),
            "{stdout}"
        );
        assert_eq!(code, Some(1));
    }

    /// Uninstalls the release without hooks while no replica is running. Nothing remains that could deny a pod.
    async fn uninstall_without_hooks_blocks_no_pods(&self) {
        let uninstall = ["uninstall", RELEASE, "-n", NAMESPACE, "--no-hooks"];
        self.helm.run(&uninstall).await.unwrap();
        wait_for("pods to be created without a gate", async || {
            match self.create_dry_run(&requesting_pod("asking")).await? {
                created if is_gated(&created) => Err("gated".to_owned()),
                _ => Ok(()),
            }
        })
        .await;
        let gone = patch_at(&self.plane.client(), CONFIGURATION, &json!({}), true).await;
        assert!(gone.unwrap_err().contains("not found"));
    }

    /// Without mutation, users write the gate, label, attempt and claim user themselves, and the denial messages explain how.
    async fn manual_gating(&self) {
        let values = [r#"admission.policy="disabled""#];
        let notes = self.helm.install(&values).await.unwrap();
        assert!(notes.contains("WARNING: admission.policy"), "{notes}");
        // A pod with a request but without a gate would start without being counted.
        let message = wait_for("the policies to be active", async || {
            denial_message("request", self.create_dry_run(&requesting_pod("pod")).await)
        })
        .await;
        assert!(
            message.contains("schedulingGates: [{name: sluice.dev/slots}]"),
            "{message}"
        );
        let mut manual = requesting_pod("pod");
        manual["spec"]["schedulingGates"] = json!([{"name": GATE}]);
        denial_message("request", self.create_dry_run(&manual).await).unwrap();
        manual["metadata"]["labels"] = json!({"sluice.dev/managed": "true"});
        let created = create(&self.dev, &self.namespace, &manual).await.unwrap();
        assert!(is_gated(&created));
        self.manual_edits().await;

        let mut manual = claim("claim", json!({"locks": [{"lock": "deploy"}]}));
        let message = wait_for("the claim policy to be active", async || {
            denial_message("claim", self.create_dry_run(&manual).await)
        })
        .await;
        assert!(
            message.starts_with("spec.user: must be the creator of the claim; set it to \"dev\""),
            "{message}"
        );
        manual["spec"]["user"] = "dev".into();
        create(&self.dev, &self.namespace, &manual).await.unwrap();
    }

    /// A user can increment the attempt only while editing the request, and only by one.
    async fn manual_edits(&self) {
        let edit = async |edit: Value, dry: bool| -> ApiResult {
            patch(&self.dev, &self.namespace, "pod", "", &edit, dry).await
        };
        let open = json!({"spec": {"schedulingGates": null}});
        wait_for("the guard to be active", async || {
            denial_message("guard", edit(open.clone(), true).await).map(|_| ())
        })
        .await;
        let request = |slots: &str, attempt: Option<&str>| {
            let mut annotations = json!({"sluice.dev/slots": slots});
            if let Some(attempt) = attempt {
                annotations["sluice.dev/attempt"] = attempt.into();
            }
            json!({"metadata": {"annotations": annotations}})
        };
        for (slots, attempt) in [("db", None), ("gpu", Some("1"))] {
            let edited = edit(request(slots, attempt), false).await.unwrap();
            assert_eq!(annotation(&edited, "sluice.dev/attempt"), attempt);
        }
        for forged in ["3", "0", "timed-out"] {
            let result = edit(request("db", Some(forged)), false).await;
            denial_message("guard", result).unwrap();
        }
    }
}

mod long {
    use super::*;

    #[tokio::test]
    async fn webhook_failures_and_manual_gating() {
        let options = Options::default()
            .emulated_version(VERSION)
            .without_scheduler();
        let plane = ControlPlane::start(options).await.unwrap();
        create_users(&plane.client()).await;
        let release = WebhookRelease {
            helm: Helm::on(&plane).await,
            dev: plane.client_as("dev", &[]).unwrap(),
            namespace: plane.namespace("older").await.unwrap(),
            plane,
        };
        // The chart installs the webhook by default, because this server has no mutating policies.
        release.helm.install(&[]).await.unwrap();
        let mut replicas = Replicas::start(&release.plane).await;
        wait_until_gating(&release.dev, &release.namespace).await;
        release.create_waiting_pod("waiting").await;
        release.controller_cannot_redirect_the_webhook().await;
        release.replaced_ca_bundle_is_repaired().await;
        release.rolling_update_has_no_downtime(&mut replicas).await;
        release
            .outage_denies_only_requesting_pods(&mut replicas)
            .await;
        release.uninstall_without_hooks_blocks_no_pods().await;
        release.manual_gating().await;
    }
}
