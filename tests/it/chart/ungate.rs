//! Tests `sluice ungate-all` with a release installed, where the guard policies decide who can run
//! it, and after an uninstall that left pods gated.

use kube::ResourceExt as _;
use serde_json::json;
use sluice::api::names;

use super::helm::RELEASE;
use super::process::Program;
use super::running_release::RunningRelease;
use crate::support::PodFacts as _;

/// A ClusterRole that can list and patch pods. RBAC has no narrower permission for removing gates.
const POD_PATCHER_ROLE: &str = "over-pods";

impl RunningRelease {
    /// In both namespaces, `holder` holds a slot, `next` and `last` are waiting, and `licensed` holds a `Confirmed` limit.
    async fn set_up_both_namespaces(&self) {
        for ns in [self.fixture.nth_namespace(0), self.fixture.nth_namespace(1)] {
            ns.create_ready_limit("gpu", 1).await;
            let confirmed = json!({"slots": 1, "releasePolicy": "Confirmed"});
            ns.create_limit("licence", confirmed).await;
            for (name, slots) in [
                ("holder", "gpu"),
                ("licensed", "licence"),
                ("next", "gpu"),
                ("last", "gpu"),
            ] {
                let pod = ns.pod(name).ungated().slots(slots);
                assert!(pod.create().await.is_gated(), "{name}");
                if slots == "licence" || name == "holder" {
                    ns.wait_for_granted(name).await;
                }
            }
        }
        let permissions = "--verb=get,list,patch --resource=pods";
        self.fixture.run_kubectl(&format!(
            "create clusterrole {POD_PATCHER_ROLE} {permissions}"
        ));
        for (user, role) in [
            ("dev", POD_PATCHER_ROLE),
            ("operator", POD_PATCHER_ROLE),
            ("operator", "sluice-bypass"),
        ] {
            let name = format!("{user}-{role}");
            let (role, user) = (format!("--clusterrole={role}"), format!("--user={user}"));
            self.fixture
                .run_kubectl(&format!("create clusterrolebinding {name} {role} {user}"));
        }
    }

    /// Returns `sluice ungate-all` for the first namespace, run as `user`.
    fn ungate_first_namespace(&self, user: &str) -> Program {
        let kubeconfig = self.fixture.plane().kubeconfig_as(user, &[]).unwrap();
        let namespaces = format!("--namespaces={}", self.fixture.namespace());
        Program::by_hand(kubeconfig, &["ungate-all", &namespaces])
    }

    async fn user_without_bypass_is_denied(&self) {
        let message = self
            .ungate_first_namespace("dev")
            .wait_for_error("failed to update")
            .await;
        assert!(
            message.contains("sluice-guard") && message.contains("\"bypass\""),
            "{message}"
        );
        self.fixture.assert_gated("next").await;
    }

    /// The controller is still running: it counts the ungated pods as holders, and grants nothing else.
    async fn operator_ungates_one_namespace(&self) {
        let output = self.ungate_first_namespace("operator").run().await;
        // The operator does not have permission to list Jobs.
        assert!(output.stderr.contains("gets no slot name"), "{output}");
        let notices = output.stderr.matches("waiting Jobs stay suspended");
        assert_eq!(notices.count(), 1, "{output}");
        let printed = output.expect_success("ungate-all");
        assert_eq!(printed, "removed Sluice's gate and finalizer from 3 pods\n");
        let (first, second) = (self.fixture.nth_namespace(0), self.fixture.nth_namespace(1));
        first
            .wait_for_holders("gpu", ["holder", "next", "last"])
            .await;
        let over = first.get_limit("gpu").await;
        assert_eq!(
            over.true_condition_reason("OverCommitted"),
            Some("HoldersKept")
        );
        for name in ["next", "last"] {
            first.wait_for_running(name).await;
            second.assert_gated(name).await;
        }
        assert_eq!(first.get_pod("licensed").await.metadata.finalizers, None);
        assert!(
            second
                .get_pod("licensed")
                .await
                .metadata
                .finalizers
                .is_some()
        );
    }

    /// An uninstall without the hook ungates no pod. Deleted pods are removed, except those that need confirmed termination.
    async fn remaining_pods_stay_gated_and_deletable(&self) {
        let second = self.fixture.nth_namespace(1);
        second.assert_gated("next").await;
        second.assert_gated("last").await;
        for name in ["holder", "last"] {
            second.delete_pod(name).await;
            second.wait_for_pod_deleted(name).await;
        }
        second.delete_pod("licensed").await;
        second
            .wait_for_pod("licensed", "terminated, with its finalizer", |it| {
                it.is_terminal() && it.finalizers() == [names::FINALIZER]
            })
            .await;
    }

    /// Runs for the whole cluster. A second run changes nothing, and a missing binding is reported, but is not an error.
    async fn admin_ungates_all_namespaces(&self) {
        let binding = format!("{RELEASE}-gate");
        let arguments = ["ungate-all", "--remove-admission-binding", &binding];
        let admin = Program::by_hand(self.fixture.plane().kubeconfig(), &arguments);
        for freed in [2, 0] {
            let output = admin.run().await;
            let missing = format!("admission binding {binding} does not exist");
            assert!(output.stderr.contains(&missing), "{output}");
            let printed = output.expect_success("ungate-all");
            let expected = format!("removed Sluice's gate and finalizer from {freed} pods\n");
            assert_eq!(printed, expected);
        }
        let second = self.fixture.nth_namespace(1);
        second.wait_for_running("next").await;
        second.wait_for_pod_deleted("licensed").await;
    }
}

mod long {
    use super::*;

    #[tokio::test]
    async fn ungate_all_before_and_after_uninstall() {
        let mut release =
            RunningRelease::cluster_wide(2, &["cleanup.ungateOnUninstall=false"]).await;
        release.set_up_both_namespaces().await;
        let before = release.fixture.get_history().await.revision();
        release.user_without_bypass_is_denied().await;
        release.operator_ungates_one_namespace().await;
        release.uninstall(false).await;
        release.remaining_pods_stay_gated_and_deletable().await;
        release.admin_ungates_all_namespaces().await;
        release.check_invariants(before).await;
    }
}
