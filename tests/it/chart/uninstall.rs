//! Uninstall tests: no pod stays gated forever, limits are retained, and the release can be
//! reinstalled.

use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams, PostParams};
use serde_json::json;

use super::helm::{NAMESPACE, RELEASE, eventually};
use super::render::PLATFORM;
use super::site::{hook_pod, refuse_hook, run_hook};
use super::stage::{Stage, asking};
use crate::support::{PodFacts as _, Shell, commands, dry_run};

impl Stage {
    /// One pod waits, and none may be started: nothing changes, and the release can be taken up again.
    pub(super) async fn an_uninstall_that_would_start_too_many_is_refused(&self) {
        let none = "cleanup.maxWaitingPods=0";
        self.helm.upgrade(&[none]).await.unwrap();
        let flags = ["-n", NAMESPACE, "--timeout", "120s"];
        let mut uninstall = self
            .helm
            .start(&[&["uninstall", RELEASE][..], &flags].concat());
        let told = refuse_hook(&self.plane, &hook_pod(&self.plane.client()).await).await;
        assert!(told.contains("too many waiting pods (1):"), "{told}");
        assert!(!uninstall.wait().await.unwrap().success());
        assert!(self.pods().get("first").await.unwrap().is_gated());
        let binding = "mutatingadmissionpolicybinding/sluice-gate";
        self.kubectl(&format!("get {binding}"));
        let history = ["history", RELEASE, "-n", NAMESPACE, "-o", "json"];
        let history = self.helm.run(&history).await.unwrap();
        let revisions: Vec<serde_json::Value> = serde_json::from_str(&history).unwrap();
        let last = revisions.last().unwrap()["revision"].to_string();
        let rollback = ["rollback", RELEASE, &last, "-n", NAMESPACE];
        self.helm.run(&rollback).await.unwrap();
        self.helm.upgrade(&[]).await.unwrap();
    }

    /// `helm uninstall` waits for the hook's Job.
    pub(super) async fn uninstall_opens_every_gate(&self) {
        let file = tempfile::NamedTempFile::new().unwrap();
        let limit = "{apiVersion: sluice.dev/v1alpha1, kind: ConcurrencyLimit, metadata: {name: gpu}, spec: {slots: 3}}";
        std::fs::write(file.path(), limit).unwrap();
        self.kubectl(&format!("create -f {}", file.path().display()));
        let confirmed =
            Patch::Merge(json!({"metadata": {"finalizers": ["sluice.dev/confirm-end"]}}));
        self.pods()
            .patch("first", &PatchParams::default(), &confirmed)
            .await
            .unwrap();
        // No controller runs here to create it.
        let leases: Api<Lease> = Api::namespaced(self.plane.client(), NAMESPACE);
        let lease = serde_json::from_value(json!({"metadata": {"name": RELEASE}})).unwrap();
        leases.create(&PostParams::default(), &lease).await.unwrap();

        let mut uninstall =
            self.helm
                .start(&["uninstall", RELEASE, "-n", NAMESPACE, "--timeout", "120s"]);
        let hook = hook_pod(&self.plane.client()).await;
        self.the_hook_is_caged().await;
        let printed = run_hook(&self.plane, &hook).await;
        assert!(printed.contains("finalizer from 1 pod\n"), "{printed}");
        self.no_pod_is_gated_after_an_uninstall().await;
        let ended = uninstall.wait().await.unwrap();
        assert!(ended.success(), "helm uninstall: {ended}");
        assert_eq!(leases.get_opt(RELEASE).await.unwrap(), None);
    }

    /// Its account may patch pods, and yet changes nothing of them that is not ours.
    async fn the_hook_is_caged(&self) {
        let account = self
            .plane
            .client_for_service_account(NAMESPACE, "sluice-cleanup");
        let pods: Api<Pod> = Api::namespaced(account.await.unwrap(), &self.team);
        let shorten = Patch::Merge(json!({"spec": {"activeDeadlineSeconds": 5}}));
        let refused = pods.patch("first", &PatchParams::default(), &shorten).await;
        let error = refused.unwrap_err().to_string();
        assert!(error.contains("sluice-guard"), "{error}");
    }

    /// The server drops a policy up to a second after its binding. A pod gated meanwhile would wait without an end, so
    /// the hook's work is not done before that is over.
    async fn no_pod_is_gated_after_an_uninstall(&self) {
        let after = asking("after", "gpu");
        let pod = self.pods().create(&dry_run(), &after).await.unwrap();
        assert!(
            !pod.is_gated(),
            "the hook has ended, and pods are still gated"
        );
    }

    pub(super) async fn nothing_is_left_but_limits(&self) {
        let left = self.release().await;
        let crds = [
            "CustomResourceDefinition concurrencylimits.sluice.dev",
            "CustomResourceDefinition locks.sluice.dev",
            "CustomResourceDefinition slotclaims.sluice.dev",
        ];
        assert!(
            left.len() == crds.len()
                && left
                    .iter()
                    .zip(crds)
                    .all(|(line, crd)| line.starts_with(crd)),
            "{left:?}"
        );
        self.kubectl("get climit/gpu");
        self.running("first").await;
        self.pods()
            .delete("first", &DeleteParams::default())
            .await
            .unwrap();
        eventually("nothing to hold the first pod", async || {
            match self.pods().get_opt("first").await {
                Ok(None) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
    }

    /// For one namespace, and with all that a platform team may set: the policies hold there and nowhere else, and so do the
    /// controller's rights.
    pub(super) async fn it_comes_back_for_one_namespace(&self) {
        let elsewhere = self.plane.namespace("elsewhere").await.unwrap();
        let served = format!(r#"controller.namespaces=["{}"]"#, self.team);
        let values = [&PLATFORM[..], &[&served]].concat();
        let notes = self.helm.install(&values).await.unwrap();
        assert!(
            notes.contains(&format!("serves the namespaces {}", self.team)),
            "{notes}"
        );
        self.its_pods_are_admitted().await;
        self.a_first_pod_waits().await;
        let free = Api::<Pod>::namespaced(self.plane.client(), &elsewhere)
            .create(&PostParams::default(), &asking("free", "GPU"))
            .await;
        assert!(!free.unwrap().is_gated());
        let controller = self.controller().await;
        let all = ListParams::default();
        Api::<Pod>::namespaced(controller.clone(), &self.team)
            .list(&all)
            .await
            .unwrap();
        for refused in [
            Api::<Pod>::namespaced(controller.clone(), &elsewhere),
            Api::all(controller),
        ] {
            let error = refused.list(&all).await.unwrap_err().to_string();
            assert!(error.contains("forbidden"), "{error}");
        }
    }

    /// By the commands of docs/operations.md.
    pub(super) async fn everything_can_be_deleted(&self) {
        let uninstall = ["uninstall", RELEASE, "-n", NAMESPACE, "--no-hooks"];
        self.helm.run(&uninstall).await.unwrap();
        let shell = Shell::open(&self.plane, &self.team).await;
        let mut typed = commands("docs/operations.md");
        typed.retain(|it| it.starts_with("kubectl delete crd") || it.contains("namespace sluice"));
        assert_eq!(typed.len(), 2, "{typed:?}");
        for line in typed {
            shell.run(&line).await;
        }
        assert!(self.release().await.is_empty());
    }
}
