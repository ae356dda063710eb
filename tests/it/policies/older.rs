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
use super::plane::{
    Answer, GATE, annotated, annotation, asking, create, create_dry, delete_at, is_gated, patch,
    patch_at, people, pod, refusal,
};
use super::replicas::{CONFIGURATION, Replicas, gates};
use crate::chart::helm::{Helm, NAMESPACE, RELEASE, eventually};
use crate::support::SLUICE;
use crate::support::tools::run_to_exit;

/// The last version without mutating policies of version v1.
const BEFORE: &str = "1.35";
/// Pods that are created during a rolling update, at least.
const CREATIONS: usize = 300;
/// How long a Service goes on sending requests to a replica that is told to end.
const SERVICE_LAG: Duration = Duration::from_secs(1);

/// A release on a server of that version, and its user.
struct Site {
    plane: ControlPlane,
    helm: Helm,
    dev: Client,
    namespace: String,
}

#[tokio::test]
#[ignore = "takes long: .ci/long runs it"]
async fn pods_are_gated_by_the_webhook_and_later_by_hand() {
    let options = Options::default()
        .emulated_version(BEFORE)
        .without_scheduler();
    let plane = ControlPlane::start(options).await.unwrap();
    people(&plane.client()).await;
    let site = Site {
        helm: Helm::on(&plane).await,
        dev: plane.client_as("dev", &[]).unwrap(),
        namespace: plane.namespace("older").await.unwrap(),
        plane,
    };
    // The chart installs the webhook by default, because this server has no mutating policies.
    site.helm.install(&[]).await.unwrap();
    let mut replicas = Replicas::start(&site.plane).await;
    gates(&site.dev, &site.namespace).await;
    site.waiting("waiting").await;
    site.the_controller_cannot_point_it_elsewhere().await;
    site.a_foreign_bundle_is_mended().await;
    site.a_rolling_update_is_not_noticed(&mut replicas).await;
    site.without_replicas_only_askers_are_refused(&mut replicas)
        .await;
    site.an_uninstall_without_hooks_leaves_nothing_in_the_way()
        .await;
    site.by_hand().await;
}

impl Site {
    async fn would_create(&self, object: &Value) -> Answer {
        create_dry(&self.dev, &self.namespace, object).await
    }

    async fn waiting(&self, name: &str) {
        let made = create(&self.dev, &self.namespace, &asking(name)).await;
        assert!(is_gated(&made.unwrap()));
    }

    /// The controller may patch the webhook's configuration, to set its certificate. A thief of its token can change nothing
    /// else there.
    async fn the_controller_cannot_point_it_elsewhere(&self) {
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
                {"op": "replace", "path": "/webhooks/5/name", "value": "more.sluice.dev"}]),
        ] {
            eventually(&format!("a refusal of {edit}"), async || {
                let answer = patch_at(&account, CONFIGURATION, &edit, true).await;
                refusal("webhook-cage", answer).map(|_| ())
            })
            .await;
        }
    }

    /// A person replaces `caBundle`: pods that ask for slots are refused until a replica has repaired it.
    async fn a_foreign_bundle_is_mended(&self) {
        let authority = std::fs::read(self.plane.directory().join("ca.crt")).unwrap();
        let mut foreign = b"sluice: replica gone until 2020-01-01T00:00:00Z\n".to_vec();
        foreign.extend(&authority);
        let foreign = serde_json::to_value(k8s_openapi::ByteString(foreign)).unwrap();
        let edits = (0..5).map(|index| {
            let path = format!("/webhooks/{index}/clientConfig/caBundle");
            json!({"op": "replace", "path": path, "value": foreign})
        });
        let admin = self.plane.client();
        let edited = patch_at(&admin, CONFIGURATION, &edits.collect(), false).await;
        edited.unwrap();
        eventually(
            "a refusal, as the webhook is not trusted",
            async || match self.would_create(&asking("asking")).await {
                Err(error) if error.contains("failed calling webhook") => Ok(()),
                other => Err(format!("{other:?}")),
            },
        )
        .await;
        self.would_create(&pod("plain", json!({}))).await.unwrap();
        gates(&self.dev, &self.namespace).await;
        let mended = patch_at(&admin, CONFIGURATION, &json!({}), true).await;
        for webhook in mended.unwrap().data["webhooks"].as_array().unwrap() {
            assert_ne!(webhook["clientConfig"]["caBundle"], foreign);
        }
    }

    /// Both replicas are replaced while users create pods. Every pod that asks for slots is still gated.
    async fn a_rolling_update_is_not_noticed(&self, replicas: &mut Replicas) {
        replicas.add(&self.plane).await;
        let (done, mut is_done) = tokio::sync::watch::channel(false);
        let rollout = async {
            for _ in 0..2 {
                replicas.add(&self.plane).await;
                let old = replicas.oldest();
                let forgotten = async {
                    tokio::time::sleep(SERVICE_LAG).await;
                    replicas.forget();
                };
                let (ended, ()) = tokio::join!(old.stop(), forgotten);
                assert!(ended.success(), "{ended}");
            }
            done.send_replace(true);
        };
        let creations = async {
            let mut created = 0;
            while created < CREATIONS || !*is_done.borrow_and_update() {
                let made = self.would_create(&asking("asking")).await;
                assert!(is_gated(&made.unwrap()), "after {created}");
                created += 1;
            }
            created
        };
        let ((), created) = tokio::join!(rollout, creations);
        eprintln!("{created} pods were created during the rolling update");
    }

    /// All replicas are down: pods that do not ask for slots are created, and a waiting pod can be deleted and edited, except
    /// for its request.
    async fn without_replicas_only_askers_are_refused(&self, replicas: &mut Replicas) {
        replicas.kill().await;
        let refused = self.would_create(&asking("asking")).await.unwrap_err();
        assert!(refused.contains("gate.sluice.dev"), "{refused}");
        create(&self.dev, &self.namespace, &pod("plain", json!({})))
            .await
            .unwrap();
        let edit = async |edit: Value| -> Answer {
            patch(&self.dev, &self.namespace, "waiting", "", &edit, true).await
        };
        edit(annotated("example.com/note", "x")).await.unwrap();
        let request = annotated("sluice.dev/slots", "db");
        let refused = edit(request).await.unwrap_err();
        assert!(refused.contains("attempt.sluice.dev"), "{refused}");
        let path = format!("/api/v1/namespaces/{}/pods/waiting", self.namespace);
        delete_at(&self.dev, &path, true).await.unwrap();
        self.a_check_says_what_to_do();
        replicas.add(&self.plane).await;
        gates(&self.dev, &self.namespace).await;
        replicas.kill().await;
    }

    fn a_check_says_what_to_do(&self) {
        let mut check = Command::new(&*SLUICE);
        check
            .arg("check")
            .env("KUBECONFIG", self.plane.kubeconfig());
        let (code, shown, _) = run_to_exit(&mut check);
        let mut admission = shown.lines().filter(|it| it.contains(" admission "));
        let line = admission.next().unwrap();
        assert!(
            line.starts_with("FAILED") && line.contains("port 10250"),
            "{shown}"
        );
        assert_eq!(code, Some(1));
    }

    /// The release is uninstalled without its hooks and while no replica runs. Nothing is left that could refuse a pod.
    async fn an_uninstall_without_hooks_leaves_nothing_in_the_way(&self) {
        let uninstall = ["uninstall", RELEASE, "-n", NAMESPACE, "--no-hooks"];
        self.helm.run(&uninstall).await.unwrap();
        eventually(
            "pods to be created as they are written",
            async || match self.would_create(&asking("asking")).await? {
                made if is_gated(&made) => Err("gated".to_owned()),
                _ => Ok(()),
            },
        )
        .await;
        let gone = patch_at(&self.plane.client(), CONFIGURATION, &json!({}), true).await;
        assert!(gone.unwrap_err().contains("not found"));
    }

    /// Nothing gates pods: users write the gate, the label, the attempt and the user themselves, and refusals tell them so.
    async fn by_hand(&self) {
        let values = [r#"admission.policy="disabled""#];
        let notes = self.helm.install(&values).await.unwrap();
        assert!(notes.contains("WARNING: admission.policy"), "{notes}");
        // A pod with a request but without a gate would start without being counted.
        let sentence = eventually("the policies to work", async || {
            refusal("request", self.would_create(&asking("pod")).await)
        })
        .await;
        assert!(
            sentence.contains("schedulingGates: [{name: sluice.dev/slots}]"),
            "{sentence}"
        );
        let mut by_hand = asking("pod");
        by_hand["spec"]["schedulingGates"] = json!([{"name": GATE}]);
        refusal("request", self.would_create(&by_hand).await).unwrap();
        by_hand["metadata"]["labels"] = json!({"sluice.dev/managed": "true"});
        let made = create(&self.dev, &self.namespace, &by_hand).await.unwrap();
        assert!(is_gated(&made));
        self.edits_by_hand().await;

        let mut by_hand = claim("claim", json!({"locks": [{"lock": "deploy"}]}));
        let sentence = eventually("the policy of claims to work", async || {
            refusal("claim", self.would_create(&by_hand).await)
        })
        .await;
        assert!(
            sentence.starts_with("spec.user: must be the creator of the claim; set it to \"dev\""),
            "{sentence}"
        );
        by_hand["spec"]["user"] = "dev".into();
        create(&self.dev, &self.namespace, &by_hand).await.unwrap();
    }

    /// Only the user who edits the request raises the attempt, and only by one.
    async fn edits_by_hand(&self) {
        let edit = async |edit: Value, dry: bool| -> Answer {
            patch(&self.dev, &self.namespace, "pod", "", &edit, dry).await
        };
        let open = json!({"spec": {"schedulingGates": null}});
        eventually("the guard to work", async || {
            refusal("guard", edit(open.clone(), true).await).map(|_| ())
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
            let answer = edit(request("db", Some(forged)), false).await;
            refusal("guard", answer).unwrap();
        }
    }
}
