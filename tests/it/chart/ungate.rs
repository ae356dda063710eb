//! Tests `sluice ungate-all` with a release installed, where the guard policies decide who can run
//! it, and after an uninstall that left pods gated.

use kube::ResourceExt as _;
use serde_json::json;
use sluice::api::names;

use super::helm::RELEASE;
use super::process::Program;
use super::site::Site;
use crate::support::PodFacts as _;

/// What a person needs to go over pods: RBAC has no finer word for it.
const OVER_PODS: &str = "over-pods";

#[tokio::test]
#[ignore = "takes long: .ci/long runs it"]
async fn by_people() {
    let mut site = Site::cluster_wide(2, &["cleanup.ungateOnUninstall=false"]).await;
    site.both_hold_and_wait().await;
    let before = site.fixture.history().await.revision();
    site.people_without_the_right_to_bypass_read_so().await;
    site.an_operator_opens_one_namespace().await;
    site.uninstall(false).await;
    site.what_is_left_waits_and_can_be_deleted().await;
    site.an_admin_opens_the_rest().await;
    site.prove(before).await;
}

impl Site {
    /// In both namespaces `holder` holds, `next` and `last` wait, and `licensed` holds what only proof frees.
    async fn both_hold_and_wait(&self) {
        for space in [self.fixture.nth_namespace(0), self.fixture.nth_namespace(1)] {
            space.limit("gpu", 1).await;
            let confirmed = json!({"slots": 1, "releasePolicy": "Confirmed"});
            space.limit_with("licence", confirmed).await;
            for (name, slots) in [
                ("holder", "gpu"),
                ("licensed", "licence"),
                ("next", "gpu"),
                ("last", "gpu"),
            ] {
                let pod = space.pod(name).ungated().slots(slots);
                assert!(pod.create().await.is_gated(), "{name}");
                if slots == "licence" || name == "holder" {
                    space.granted(name).await;
                }
            }
        }
        let rights = "--verb=get,list,patch --resource=pods";
        self.fixture
            .kubectl(&format!("create clusterrole {OVER_PODS} {rights}"));
        for (user, role) in [
            ("dev", OVER_PODS),
            ("operator", OVER_PODS),
            ("operator", "sluice-bypass"),
        ] {
            let name = format!("{user}-{role}");
            let (role, user) = (format!("--clusterrole={role}"), format!("--user={user}"));
            self.fixture
                .kubectl(&format!("create clusterrolebinding {name} {role} {user}"));
        }
    }

    /// `--namespaces` of the first of them.
    fn first_only(&self, user: &str) -> Program {
        let kubeconfig = self.fixture.plane().kubeconfig_as(user, &[]).unwrap();
        let namespaces = format!("--namespaces={}", self.fixture.namespace());
        Program::by_hand(kubeconfig, &["ungate-all", &namespaces])
    }

    async fn people_without_the_right_to_bypass_read_so(&self) {
        let told = self.first_only("dev").complains("failed to update").await;
        assert!(
            told.contains("sluice-guard") && told.contains("\"bypass\""),
            "{told}"
        );
        self.fixture.is_gated("next").await;
    }

    /// The controller is at work meanwhile: pods that were let go count, and no other is granted.
    async fn an_operator_opens_one_namespace(&self) {
        let printed = self.first_only("operator").succeed().await;
        assert_eq!(printed, "removed Sluice's gate and finalizer from 3 pods\n");
        let (first, second) = (self.fixture.nth_namespace(0), self.fixture.nth_namespace(1));
        first.holders("gpu", ["holder", "next", "last"]).await;
        let over = first.limit_now("gpu").await;
        assert_eq!(over.holds("OverCommitted"), Some("HoldersKept"));
        for name in ["next", "last"] {
            first.running(name).await;
            second.is_gated(name).await;
        }
        assert_eq!(first.get("licensed").await.metadata.finalizers, None);
        assert!(second.get("licensed").await.metadata.finalizers.is_some());
    }

    /// The release is gone without a hook. No pod is let go by that; whatever is deleted goes, but for what waits for proof.
    async fn what_is_left_waits_and_can_be_deleted(&self) {
        let second = self.fixture.nth_namespace(1);
        second.is_gated("next").await;
        second.is_gated("last").await;
        for name in ["holder", "last"] {
            second.delete(name).await;
            second.gone(name).await;
        }
        second.delete("licensed").await;
        second
            .pod_is("licensed", "ended, and kept", |it| {
                it.is_terminal() && it.finalizers() == [names::FINALIZER]
            })
            .await;
    }

    /// Of the whole cluster. A second time there is nothing to do, and a binding that is gone is no mistake.
    async fn an_admin_opens_the_rest(&self) {
        let binding = format!("{RELEASE}-gate");
        let arguments = ["ungate-all", "--remove-admission-binding", &binding];
        let admin = Program::by_hand(self.fixture.plane().kubeconfig(), &arguments);
        for freed in [2, 0] {
            let printed = admin.succeed().await;
            let expected = format!("removed Sluice's gate and finalizer from {freed} pods\n");
            assert_eq!(printed, expected);
        }
        let second = self.fixture.nth_namespace(1);
        second.running("next").await;
        second.gone("licensed").await;
    }
}
