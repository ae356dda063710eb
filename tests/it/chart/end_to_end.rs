//! End-to-end test of a running release.
//!
//! The controller must perform all its functions with only the release's ServiceAccount, and no
//! request may be denied. The release is then upgraded while pods are holding and waiting, and
//! uninstalled while users keep creating pods.

use std::convert::Infallible;
use std::ops::Deref;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::{Api, DeleteParams, Patch, PatchParams, PostParams};
use serde_json::json;
use sluice::api::names;

use super::audit::Permissions;
use super::helm::{RELEASE, wait_for};
use super::helm_cluster::{api, requesting_pod};
use super::rbac;
use super::running_release::{HIGH_UNGATE_LIMIT, RunningRelease};
use super::scenarios;
use crate::cli::check::findings;
use crate::support::{Fixture, Output, PodFacts as _, TestNamespace, run_to_exit};

/// Number of user namespaces: one for each scenario, and one for the later steps.
const NAMESPACES: usize = scenarios::NAMESPACES + 1;
/// ServiceAccount of the uninstall hook.
const CLEANUP: &str = "sluice-cleanup";
/// Interval between pod creations during an uninstall.
const CREATE_INTERVAL: Duration = Duration::from_millis(50);

/// Starts a pod before the install, so that its slot is not counted.
async fn start_pod_before_install(fixture: &Fixture) {
    let ns = fixture.nth_namespace(scenarios::NAMESPACES);
    ns.create_limit("old", json!({"slots": 1})).await;
    ns.pod("old").ungated().slots("old").create().await;
    ns.wait_for_running("old").await;
}

impl RunningRelease {
    /// Returns the namespace for the steps that follow the scenarios.
    fn user_ns(&self) -> &<Fixture as Deref>::Target {
        self.fixture.nth_namespace(scenarios::NAMESPACES)
    }

    async fn preexisting_pod_is_counted(&self) {
        let user_ns = self.user_ns();
        user_ns.wait_for_holders("old", ["old"]).await;
        user_ns
            .wait_for_pod("old", "labelled", |it| {
                it.labels().contains_key(names::MANAGED)
            })
            .await;
    }

    /// Afterwards `first` and `second` hold slots, `third` and `fourth` are waiting, and `licensed` holds a `Confirmed` limit.
    async fn create_holders_and_waiters(&self) {
        let user_ns = self.user_ns();
        user_ns.create_ready_limit("gpu", 2).await;
        let confirmed = json!({"slots": 1, "releasePolicy": "Confirmed"});
        user_ns.create_limit("licence", confirmed).await;
        for (name, slots) in [
            ("first", "gpu"),
            ("second", "gpu"),
            ("third", "gpu"),
            ("fourth", "gpu"),
            ("licensed", "licence"),
            ("unlicensed", "licence"),
        ] {
            let pod = user_ns.pod(name).ungated().slots(slots).create().await;
            assert!(pod.is_gated(), "{name}: {:?}", pod.spec);
            if ["first", "second", "licensed"].contains(&name) {
                user_ns.wait_for_granted(name).await;
            }
        }
    }

    /// Runs `sluice check` on a healthy release, and with a quarantined limit.
    async fn check_reports_health_and_quarantine(&self) {
        let (passed, results) = findings(&self.fixture, "check");
        let checks = [
            "server",
            "crds",
            "admission",
            "guards",
            "controller",
            "leader",
            "rights",
            "limits",
            "pods",
        ];
        assert_eq!(results, checks.map(|it| format!("{it} ok")), "{results:?}");
        assert!(passed);
        let user_ns = self.user_ns();
        let namespace = user_ns.namespace();
        user_ns.run_sluice("quarantine climit/gpu");
        user_ns
            .wait_for_limit("gpu", "quarantined", |it| {
                it.true_condition_reason("Quarantined").is_some()
            })
            .await;
        let (passed, results) = findings(&self.fixture, "check");
        assert!(
            results.contains(&"limits failed".to_owned()) && !passed,
            "{results:?}"
        );
        let output = run_to_exit(&mut self.fixture.bare_sluice_command("check")).stdout;
        let named = format!("quarantined and not granting: {namespace}/gpu");
        assert!(output.contains(&named), "{output}");
        user_ns.run_sluice("quarantine climit/gpu --end");
        user_ns
            .wait_for_limit("gpu", "no longer quarantined", |it| {
                it.true_condition_reason("Quarantined").is_none()
            })
            .await;
    }

    /// If a user changes a binding to audit only or deletes it, every limit reports the missing policy within seconds. The
    /// following upgrade restores the last binding.
    async fn missing_policy_is_reported(&self) {
        let present = ["False", "PoliciesPresent"];
        self.wait_for_unguarded(present, "in force").await;
        let api = |kind| {
            let kind = ("admissionregistration.k8s.io", "v1", kind);
            api(self.fixture.client(), kind, None)
        };
        let validating = api("ValidatingAdmissionPolicyBinding");
        for (actions, expected) in [
            (["Audit"], ["True", "PoliciesMissing"]),
            (["Deny"], present),
        ] {
            let change = Patch::Merge(json!({"spec": {"validationActions": actions}}));
            let params = PatchParams::default();
            let changed = validating.patch("sluice-request", &params, &change);
            changed.await.unwrap();
            self.wait_for_unguarded(expected, "").await;
        }
        for (bindings, name) in [
            (api("MutatingAdmissionPolicyBinding"), "sluice-gate"),
            (validating, "sluice-guard"),
        ] {
            let mut binding = bindings.get(name).await.unwrap();
            let deleted = bindings.delete(name, &DeleteParams::default()).await;
            deleted.unwrap();
            self.wait_for_unguarded(["True", "PoliciesMissing"], name)
                .await;
            if name == "sluice-guard" {
                break;
            }
            binding.metadata.resource_version = None;
            binding.metadata.uid = None;
            let created = bindings.create(&PostParams::default(), &binding).await;
            created.unwrap();
            self.wait_for_unguarded(present, "").await;
        }
    }

    async fn wait_for_unguarded(&self, expected: [&str; 2], message: &str) {
        self.user_ns()
            .wait_for_limit("gpu", &format!("Unguarded={expected:?}"), |it| {
                it.has_condition("Unguarded", expected, message)
            })
            .await;
    }

    /// While no controller is running, one holder finishes, a `Confirmed` holder is deleted, a waiting pod is deleted, and a new
    /// pod arrives with a priority that only the new values allow. All other holders keep their slots.
    async fn upgrade_preserves_holders_and_waiters(&mut self) {
        let before = self.user_ns().get_limit("gpu").await;
        let user_ns = self.user_ns();
        let confirmed = json!({"releasePolicy": "Confirmed"});
        user_ns.create_lock("database", confirmed).await;
        for name in ["primary", "standby"] {
            user_ns.pod(name).ungated().locks("database").create().await;
        }
        user_ns.wait_for_running("primary").await;
        let values = ["controller.maxPriority=5", HIGH_UNGATE_LIMIT];
        self.upgrade(&values, async |fixture| {
            let user_ns = fixture.nth_namespace(scenarios::NAMESPACES);
            tenant_sees_controller_outage(user_ns);
            user_ns.terminate_pod("first").await;
            user_ns.wait_for_succeeded("first").await;
            user_ns.delete_pod("third").await;
            user_ns.wait_for_pod_deleted("third").await;
            // Its termination must be confirmed, which its kubelet does.
            user_ns.delete_pod("primary").await;
            user_ns.wait_for_pod_deleted("primary").await;
            let urgent = user_ns.pod("urgent").ungated().slots("gpu");
            let urgent = urgent.annotation(names::PRIORITY, "5").create().await;
            assert!(urgent.is_gated(), "{:?}", urgent.spec);
        })
        .await;
        let user_ns = self.user_ns();
        user_ns.wait_for_granted("urgent").await;
        user_ns.wait_for_granted("standby").await;
        user_ns.wait_for_holders("gpu", ["second", "urgent"]).await;
        user_ns.assert_gated("fourth").await;
        user_ns.assert_gated("unlicensed").await;
        let after = user_ns.get_limit("gpu").await;
        assert_eq!(after.lease("second"), before.lease("second"));
        self.wait_for_unguarded(["False", "PoliciesPresent"], "")
            .await;
        self.user_ns().terminate_pod("second").await;
        self.user_ns().wait_for_granted("fourth").await;
        let fifth = self.user_ns().pod("fifth").ungated().slots("gpu");
        fifth.create().await;
    }

    /// Asserts that the controller has used every permission that it has, and that none of its requests was denied.
    async fn assert_all_permissions_used(&self, granted: &[&[&str]]) {
        let granted = without_resource_names(granted);
        let rarely_used = without_resource_names(&[&rbac::RARELY_USED]);
        // A new controller polls the policies until their watches have started, which can take half a minute.
        wait_for("every permission to be used", async || {
            self.audit.assert_nothing_denied(RELEASE);
            let mut used = self.audit.used_by(RELEASE);
            used.extend(rarely_used.intersection(&granted).cloned());
            if used == granted {
                return Ok(());
            }
            let difference = &used ^ &granted;
            Err(format!(
                "used and granted permissions differ in {difference:?}"
            ))
        })
        .await;
    }

    /// Users keep creating pods during the uninstall. Afterwards, no pod has Sluice's gate or finalizer.
    async fn uninstall_leaves_no_waiting_pods(&mut self) {
        let queued = json!({"apiVersion": "batch/v1", "kind": "Job",
            "metadata": {"name": "queued", "annotations": {(names::SLOTS): "licence"}},
            "spec": {"template": self.user_ns().pod("unused").ungated().template()}});
        self.user_ns().apply_json(queued).await;
        let before = self.fixture.get_history().await.revision();
        let creator = create_pods_forever(self.user_ns().pods());
        let printed = tokio::select! {
            printed = self.uninstall(true) => printed.unwrap(),
            never = creator => match never {},
        };
        assert!(printed.contains("gate and finalizer from"), "{printed}");

        for index in 0..NAMESPACES {
            let ns = self.fixture.nth_namespace(index);
            for pod in ns.list_pods().await {
                let pod_name = format!("{}/{}", ns.namespace(), pod.name_any());
                assert!(!pod.is_gated(), "{pod_name} is still gated");
                // Kubernetes adds its own finalizer to Job pods.
                let finalizers = pod.metadata.finalizers.unwrap_or_default();
                let is_free = finalizers.iter().all(|it| it != names::FINALIZER);
                assert!(is_free, "{pod_name} still has the finalizer");
            }
        }
        let user_ns = self.user_ns();
        let queued = user_ns.run_kubectl("get job/queued -o jsonpath={.spec.suspend}");
        assert_eq!(queued, "false");
        user_ns.delete_pod("licensed").await;
        user_ns.wait_for_pod_deleted("licensed").await;
        user_ns.wait_for_running("unlicensed").await;
        self.check_invariants(before).await;

        let requests = self.audit.requests_by(CLEANUP);
        self.audit.assert_nothing_denied(CLEANUP);
        // The hook counts the waiting pods before it changes anything.
        let changed = requests.iter().find(|it| it.verb != "list").unwrap();
        let (verb, name) = (changed.verb.as_str(), changed.name.as_str());
        assert_eq!((verb, name), ("delete", "sluice-gate"), "{requests:?}");
        let granted: [&[&str]; 2] = [&rbac::CLEANUP, &rbac::CLEANUP_CLUSTER_SCOPED];
        assert_eq!(
            self.audit.used_by(CLEANUP),
            without_resource_names(&granted)
        );
    }
}

/// The tenant has only the built-in `view` role in one namespace.
fn tenant_sees_controller_outage(user_ns: &TestNamespace) {
    user_ns.run_kubectl("create rolebinding tenant --clusterrole=view --user=tenant");
    let tenant = user_ns.plane().kubeconfig_as("tenant", &[]).unwrap();
    let mut why = user_ns.sluice_command("why fourth");
    let Output {
        code,
        stdout,
        stderr,
    } = run_to_exit(why.env("KUBECONFIG", tenant));
    assert_eq!(code, Some(0), "{stderr}");
    assert!(
        stdout.contains("nothing has been granted since"),
        "{stdout}"
    );
}

/// Creates pods continuously. None may be denied.
async fn create_pods_forever(pods: Api<Pod>) -> Infallible {
    for count in 0_u64.. {
        let pod = requesting_pod(&format!("crowd-{count}"), "gpu");
        if let Err(error) = pods.create(&PostParams::default(), &pod).await {
            panic!("crowd-{count}: {error}");
        }
        tokio::time::sleep(CREATE_INTERVAL).await;
    }
    unreachable!("the pod counter overflowed")
}

/// Converts permissions to the audit log's format, which has no resource names.
fn without_resource_names(lists: &[&[&str]]) -> Permissions {
    let permissions = rbac::set(lists).into_iter();
    permissions
        .map(|permission| match permission.split_once('[') {
            Some((resource, names)) => format!("{resource}{}", names.split_once(']').unwrap().1),
            None => permission,
        })
        .collect()
}

mod long {
    use super::*;

    #[tokio::test]
    async fn cluster_wide() {
        let mut release = RunningRelease::cluster_wide(NAMESPACES, &[HIGH_UNGATE_LIMIT]).await;
        scenarios::all(&release.fixture, &release.audit).await;
        release.create_holders_and_waiters().await;
        let user_ns = release.user_ns().namespace().to_owned();
        release.ui_and_top_are_read_only(&user_ns, "third").await;
        release.check_reports_health_and_quarantine().await;
        release.missing_policy_is_reported().await;
        release.upgrade_preserves_holders_and_waiters().await;
        release.fixture.wait_for_quiescence().await;
        release
            .assert_all_permissions_used(&[
                &rbac::SERVED,
                &rbac::CLUSTER_WIDE,
                &rbac::CLUSTER_SCOPED,
                &rbac::LEADER_ELECTION,
            ])
            .await;
        release.uninstall_leaves_no_waiting_pods().await;
    }

    #[tokio::test]
    async fn in_listed_namespaces() {
        let mut release =
            RunningRelease::for_namespaces(NAMESPACES, start_pod_before_install).await;
        release.preexisting_pod_is_counted().await;
        scenarios::all(&release.fixture, &release.audit).await;
        release.create_holders_and_waiters().await;
        release.fixture.wait_for_quiescence().await;
        release
            .assert_all_permissions_used(&[
                &rbac::SERVED,
                &rbac::CLUSTER_SCOPED,
                &rbac::LEADER_ELECTION,
            ])
            .await;
        release.uninstall_leaves_no_waiting_pods().await;
    }
}
