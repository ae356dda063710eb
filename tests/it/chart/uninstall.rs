//! Uninstall tests: no pod starts or stays gated unless the administrator chooses that, commands
//! keep running, limits are retained, and the release can be reinstalled.

use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams, PostParams};
use serde_json::json;

use super::helm::{NAMESPACE, RELEASE, wait_for};
use super::helm_cluster::{HelmCluster, requesting_pod};
use super::render::PLATFORM;
use super::running_release::{RunningRelease, run_failing_hook, run_hook, wait_for_hook_pod};
use crate::support::{PodFacts as _, Shell, dry_run, read_page};

impl HelmCluster {
    /// With one waiting pod, the uninstall fails without changes, and the release can be restored.
    pub(super) async fn uninstall_fails_with_too_many_waiting_pods(&self) {
        let flags = ["-n", NAMESPACE, "--timeout", "120s"];
        let mut uninstall = self
            .helm
            .start(&[&["uninstall", RELEASE][..], &flags].concat());
        let message =
            run_failing_hook(&self.plane, &wait_for_hook_pod(&self.plane.client()).await).await;
        for part in [
            "too many waiting pods (1):",
            "sluice ungate-all",
            "--no-hooks",
        ] {
            assert!(message.contains(part), "{message}");
        }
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
    }

    /// `helm uninstall` waits for the hook's Job.
    pub(super) async fn uninstall_ungates_every_pod(&self) {
        let one = "cleanup.maxWaitingPods=1";
        self.helm.upgrade(&[one]).await.unwrap();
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

    pub(super) async fn only_data_and_claimer_role_remain(&self) {
        let left = self.release_objects().await;
        let kept = [
            "ClusterRole sluice-claimer",
            "CustomResourceDefinition concurrencylimits.sluice.dev",
            "CustomResourceDefinition locks.sluice.dev",
            "CustomResourceDefinition slotclaims.sluice.dev",
        ];
        assert!(
            left.len() == kept.len()
                && left
                    .iter()
                    .zip(kept)
                    .all(|(line, object)| line.starts_with(object)),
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
        let section = read_page("docs/install.md").section("Delete the data");
        for line in section.blocks("sh").flat_map(str::lines) {
            shell.run(line).await;
        }
        assert!(self.release_objects().await.is_empty());
    }
}

mod long {
    use std::process::Stdio;

    use super::*;
    use crate::support::run_async;

    /// The namespace's administrator binds the role, as docs/scripts.md describes.
    #[tokio::test]
    async fn command_keeps_its_lock_through_an_uninstall_and_a_reinstall() {
        let mut release = RunningRelease::cluster_wide(1, &[]).await;
        let fixture = &release.fixture;
        fixture.create_lock("schema", json!({})).await;
        fixture.run_kubectl("create rolebinding lead --clusterrole=admin --user=lead");
        let shell = Shell::open(fixture.plane(), fixture.namespace()).await;
        let bind = "kubectl --as=lead create rolebinding ci --clusterrole=sluice-claimer --user=ci";
        wait_for("the administrator to bind the role", async || {
            let output = shell.run(&format!("{bind} 2>&1; true")).await;
            output.contains("ci created").then_some(()).ok_or(output)
        })
        .await;

        let kubeconfig = fixture.plane().kubeconfig_as("ci", &[]).unwrap();
        let as_ci = |release: &RunningRelease, line| {
            let mut command = tokio::process::Command::from(release.fixture.sluice_command(line));
            command.env("KUBECONFIG", &kubeconfig).kill_on_drop(true);
            command
        };
        let mut migration = as_ci(&release, "lock schema --lease 15s -- sh -c 'echo; cat'")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let started = migration.stdout.as_mut().unwrap();
        tokio::io::AsyncReadExt::read_u8(started).await.unwrap();
        let role = "get clusterrole sluice-claimer -o jsonpath={.metadata.uid}";
        let role_before = fixture.run_kubectl(role);
        // Without a controller, the claim of the next command remains too.
        let claim = fixture.run_kubectl("get slotclaims -o name");
        let sequence = format!("get {} -o jsonpath={{.spec.renew.seq}}", claim.trim());

        release.uninstall(true).await;
        let renewals = || {
            release
                .fixture
                .run_kubectl(&sequence)
                .parse()
                .unwrap_or(0_u32)
        };
        let before = renewals();
        let proceed = "lock schema --if-unavailable proceed --timeout 1s -- true";
        run_async(as_ci(&release, proceed))
            .await
            .expect_success(proceed);
        wait_for("more renewals than one lease has", async || {
            assert_eq!(migration.try_wait().unwrap(), None);
            let count = renewals() - before;
            (count > 3).then_some(()).ok_or(count.to_string())
        })
        .await;

        release.reinstall(&[]).await;
        assert_eq!(release.fixture.run_kubectl(role), role_before);
        // Waiting closes the command's input, so `cat` exits.
        assert_eq!(migration.wait().await.unwrap().code(), Some(0));
        let next = "lock schema --timeout 60s -- true";
        run_async(as_ci(&release, next)).await.expect_success(next);
    }
}
