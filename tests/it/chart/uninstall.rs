//! Uninstall tests: no pod stays gated forever, limits are retained, and the release can be
//! reinstalled.

use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams, PostParams};
use serde_json::json;

use super::helm::{NAMESPACE, RELEASE, wait_for};
use super::helm_cluster::{HelmCluster, requesting_pod};
use super::render::PLATFORM;
use super::running_release::{run_failing_hook, run_hook, wait_for_hook_pod};
use crate::support::{PodFacts as _, Shell, commands, dry_run};

impl HelmCluster {
    /// With one waiting pod and a limit of zero, the uninstall fails without changes, and the release can be restored.
    pub(super) async fn uninstall_fails_with_too_many_waiting_pods(&self) {
        let none = "cleanup.maxWaitingPods=0";
        self.helm.upgrade(&[none]).await.unwrap();
        let flags = ["-n", NAMESPACE, "--timeout", "120s"];
        let mut uninstall = self
            .helm
            .start(&[&["uninstall", RELEASE][..], &flags].concat());
        let message =
            run_failing_hook(&self.plane, &wait_for_hook_pod(&self.plane.client()).await).await;
        assert!(message.contains("too many waiting pods (1):"), "{message}");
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
    pub(super) async fn uninstall_ungates_every_pod(&self) {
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

        let mut uninstall =
            self.helm
                .start(&["uninstall", RELEASE, "-n", NAMESPACE, "--timeout", "120s"]);
        let hook = wait_for_hook_pod(&self.plane.client()).await;
        self.hook_account_is_restricted().await;
        let printed = run_hook(&self.plane, &hook).await;
        assert!(printed.contains("finalizer from 1 pod\n"), "{printed}");
        self.new_pods_are_not_gated_after_uninstall().await;
        let status = uninstall.wait().await.unwrap();
        assert!(status.success(), "helm uninstall: {status}");
    }

    /// The hook's account can patch pods, but a policy restricts it to Sluice's own fields.
    async fn hook_account_is_restricted(&self) {
        let account = self
            .plane
            .client_for_service_account(NAMESPACE, "sluice-cleanup");
        let pods: Api<Pod> = Api::namespaced(account.await.unwrap(), &self.team);
        let shorten = Patch::Merge(json!({"spec": {"activeDeadlineSeconds": 5}}));
        let denied = pods.patch("first", &PatchParams::default(), &shorten).await;
        let error = denied.unwrap_err().to_string();
        assert!(error.contains("sluice-guard"), "{error}");
    }

    /// The API server keeps applying a policy for up to a second after its binding is deleted. A pod gated in that time would
    /// wait indefinitely, so the hook must not exit earlier.
    async fn new_pods_are_not_gated_after_uninstall(&self) {
        let after = requesting_pod("after", "gpu");
        let pod = self.pods().create(&dry_run(), &after).await.unwrap();
        assert!(
            !pod.is_gated(),
            "the hook has exited, but pods are still gated"
        );
    }

    pub(super) async fn only_crds_and_limits_remain(&self) {
        let left = self.release_objects().await;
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
        self.wait_for_running("first").await;
        self.pods()
            .delete("first", &DeleteParams::default())
            .await
            .unwrap();
        wait_for("the first pod to be deleted", async || {
            match self.pods().get_opt("first").await {
                Ok(None) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
    }

    /// Reinstalls for one namespace, with all platform values set. The policies and the controller's permissions apply only in
    /// that namespace.
    pub(super) async fn reinstall_for_one_namespace(&self) {
        let elsewhere = self.plane.namespace("elsewhere").await.unwrap();
        let served = format!(r#"controller.namespaces=["{}"]"#, self.team);
        let values = [&PLATFORM[..], &[&served]].concat();
        let notes = self.helm.install(&values).await.unwrap();
        assert!(
            notes.contains(&format!("serves the namespaces {}", self.team)),
            "{notes}"
        );
        self.wait_for_controller_pods().await;
        self.create_first_waiting_pod().await;
        let free = Api::<Pod>::namespaced(self.plane.client(), &elsewhere)
            .create(&PostParams::default(), &requesting_pod("free", "GPU"))
            .await;
        assert!(!free.unwrap().is_gated());
        let controller = self.controller().await;
        let all = ListParams::default();
        Api::<Pod>::namespaced(controller.clone(), &self.team)
            .list(&all)
            .await
            .unwrap();
        for denied in [
            Api::<Pod>::namespaced(controller.clone(), &elsewhere),
            Api::all(controller),
        ] {
            let error = denied.list(&all).await.unwrap_err().to_string();
            assert!(error.contains("forbidden"), "{error}");
        }
    }

    /// Uses the commands in docs/install.md.
    pub(super) async fn everything_can_be_deleted(&self) {
        let uninstall = ["uninstall", RELEASE, "-n", NAMESPACE, "--no-hooks"];
        self.helm.run(&uninstall).await.unwrap();
        let shell = Shell::open(&self.plane, &self.team).await;
        let mut lines = commands("docs/install.md");
        lines.retain(|it| it.starts_with("kubectl delete crd") || it.contains("delete namespace"));
        assert_eq!(lines.len(), 2, "{lines:?}");
        for line in lines {
            shell.run(&line).await;
        }
        assert!(self.release_objects().await.is_empty());
    }
}
